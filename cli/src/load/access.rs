//! Chooses the connection with which the server reads a URL.
//!
//! An AWS profile comes last: it is used only if the server cannot read the files without keys, anonymously or as its machine.
//! So a profile that the bucket refuses breaks nothing, and personal keys are sent only where they are needed. A profile with
//! an endpoint comes first, because AWS may have a public bucket of the same name.

use stevedore_proto::v1;
use stevedore_status::error_of_status;
use stevedore_types::diagnostic::Code;
use stevedore_types::error::ResultExt;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, ErrorKind, Result};

use super::aws_profile::{self, Profile};
use super::environment::{Connection, process_variable};
use super::scratch::Scratch;
use super::sources::stage_path;
use super::{blocking, print_note};

/// What a command is going to read, relative to its URL.
#[derive(Clone, Copy)]
pub(crate) enum Wanted<'a> {
    File(&'a str),
    Prefix(&'a str),
}

/// The named connection, or else the one that the environment or the user's AWS profile has for the URL.
pub(crate) async fn choose_connection(
    scratch: &Scratch<'_>,
    name: Option<&str>,
    url: &str,
    wanted: Wanted<'_>,
) -> Result<Connection> {
    let without_profile = Connection::choose(name, url)?;
    if name.is_some() || without_profile.has_secret() || !matches!(StoreKind::of_uri(url), Ok(StoreKind::S3))
    {
        return Ok(without_profile);
    }
    let Some(profile_name) = aws_profile::name(&process_variable) else { return Ok(without_profile) };
    if !without_profile.has_endpoint() && blocking(|| Ok(aws_profile::has_endpoint())).await? {
        let profile = blocking(Profile::fetch).await;
        return Connection::of_profile(&profile.context(|| format!("the AWS profile '{profile_name}'"))?);
    }
    let Err(first_error) = try_reading(scratch, &without_profile, url, wanted).await else {
        return Ok(without_profile);
    };
    let with_profile = async {
        let connection = Connection::of_profile(&blocking(Profile::fetch).await?)?;
        match try_reading(scratch, &connection, url, wanted).await {
            // The command reports the missing file, which a bucket hides from those who may not list it.
            Err(error)
                if error.has_code(&Code::MISSING_FILE)
                    && first_error.kind() == ErrorKind::PermissionDenied => {}
            result => result.map_err(|error| connection.masked(error))?,
        }
        Ok(connection)
    };
    // The command may not need the file that was tried, and otherwise reports its own error.
    Ok(with_profile.await.unwrap_or_else(|error: Error| {
        print_note(&format!("the AWS profile '{profile_name}' is not used: {error}"));
        without_profile
    }))
}

/// Asks for one file, because a bucket may let anyone list it, and only some read it.
async fn try_reading(
    scratch: &Scratch<'_>,
    connection: &Connection,
    url: &str,
    wanted: Wanted<'_>,
) -> Result<()> {
    let stage = scratch.stage(url, connection).await?;
    let requests = async {
        let path = match wanted {
            Wanted::File(path) => path.to_owned(),
            Wanted::Prefix(prefix) => {
                let location = Some(stage_path(&stage, prefix));
                let request = v1::ListStageFilesRequest { location, pattern: String::new(), one_file: false };
                let mut files = scratch.client().stages().list_stage_files(request).await?.into_inner();
                let Some(first) = files.message().await? else { return Ok(()) };
                first.path
            }
        };
        let request =
            v1::DescribeStageFileRequest { file: Some(stage_path(&stage, &path)), with_sha256: false };
        scratch.client().stages().describe_stage_file(request).await.map(drop)
    };
    requests.await.map_err(|status| error_of_status(&status))
}
