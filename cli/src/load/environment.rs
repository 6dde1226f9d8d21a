//! Reads object store credentials from their standard environment variables, for one load or for a script.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use stevedore_parser::quote::literal;
use stevedore_types::error::ResultExt;
use stevedore_types::location::azure::AzureUri;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

use super::aws_profile::{self, Profile};
use super::remedies::client_text;

/// Returns the value of an environment variable.
pub(crate) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

pub(super) fn process_variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

/// The CONNECTION clause that follows the URL in CREATE STAGE. It contains secrets, so it does not implement `Debug`.
#[derive(Default)]
pub(crate) struct Connection {
    sql: String,
    options: Vec<ConnectionOption>,
    source: KeySource,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum KeySource {
    #[default]
    Stated,
    LastingProfile,
    ExpiringProfile,
}

/// Each entry is a connection option, whether it is secret, and its variables. The first variable that is set wins.
type Variables = &'static [(&'static str, bool, &'static [&'static str])];

const S3: Variables = &[
    ("ACCESS_KEY_ID", false, &["AWS_ACCESS_KEY_ID"]),
    ("SECRET_ACCESS_KEY", true, &["AWS_SECRET_ACCESS_KEY"]),
    ("SESSION_TOKEN", true, &["AWS_SESSION_TOKEN"]),
    ("REGION", false, &["AWS_REGION", "AWS_DEFAULT_REGION"]),
    ("ENDPOINT_URL", false, &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
];
const AZBLOB: Variables = &[
    ("ACCOUNT_NAME", false, &["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"]),
    ("ACCOUNT_KEY", true, &["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"]),
];
const HUB: Variables = &[("TOKEN", true, &["HF_TOKEN"]), ("ENDPOINT_URL", false, &["HF_ENDPOINT"])];
/// Its value is the path of the key.
const GOOGLE_KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";
const GCS: Variables = &[("CREDENTIAL", true, &[GOOGLE_KEY_FILE])];
/// Its value is the path of the key.
const SFTP_KEY_FILE: &str = "SFTP_PRIVATE_KEY_FILE";
const SFTP: Variables = &[
    ("USER", false, &["SFTP_USER"]),
    ("PASSWORD", true, &["SFTP_PASSWORD"]),
    ("PRIVATE_KEY", true, &[SFTP_KEY_FILE]),
    ("PASSPHRASE", true, &["SFTP_PASSPHRASE"]),
    ("HOST_KEY", false, &["SFTP_HOST_KEY"]),
];

/// It may contain a secret, so it does not implement `Debug`.
#[derive(Clone)]
pub(crate) struct ConnectionOption {
    pub(crate) name: &'static str,
    pub(crate) value: String,
    pub(crate) is_secret: bool,
    /// Set for a credential, which a script refers to by this environment variable.
    pub(crate) variable: Option<&'static str>,
}

impl ConnectionOption {
    fn plain(name: &'static str, value: &str) -> Self {
        Self { name, value: value.to_owned(), is_secret: false, variable: None }
    }
}

/// The options for the named connection, or else those that the environment has for the URL.
///
/// # Errors
/// Fails if a key file cannot be read.
fn connection_options(name: Option<&str>, url: &str) -> Result<Vec<ConnectionOption>> {
    match name {
        Some(name) => Ok(vec![ConnectionOption::plain("CONNECTION_NAME", name)]),
        None => options_for_url(url, &process_variable),
    }
}

/// The option that a standard credential variable supplies to a script, if it is set or a profile has it. Blocks.
pub(crate) fn credential(variable: &str, environment: Environment<'_>) -> Result<Option<ConnectionOption>> {
    let value = match profile_for_script(variable, environment)? {
        Some(profile) => profile.variable(variable, environment),
        None => environment(variable),
    };
    let only_this = |name: &str| value.clone().filter(|_| name == variable);
    let mut options = Vec::new();
    for variables in [S3, AZBLOB, GCS, HUB, SFTP] {
        options.extend(read_options(variables, &only_this)?);
    }
    Ok(options.into_iter().find(|option| option.variable.is_some()))
}

/// A script stores its keys in a stage. So they come only from a profile that the user has selected, and must not expire.
fn profile_for_script(variable: &str, environment: Environment<'_>) -> Result<Option<Profile>> {
    const KEYS: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
    if !KEYS.contains(&variable) || KEYS.into_iter().filter_map(environment).any(|value| !value.is_empty()) {
        return Ok(None);
    }
    let Some(name) = aws_profile::selected_name(environment) else { return Ok(None) };
    let profile = Profile::fetch().map_err(|error| error.context(format!("the AWS profile '{name}'")))?;
    if profile.expires() {
        return Err(Error::invalid(format!("the keys of the AWS profile '{name}' expire, so a script cannot store them"))
            .hint("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to lasting keys, or use a CONNECTION_NAME in the script"));
    }
    Ok(Some(profile))
}

fn read_options(variables: Variables, environment: Environment<'_>) -> Result<Vec<ConnectionOption>> {
    let mut options = Vec::new();
    for &(name, is_secret, candidates) in variables {
        let mut values = candidates.iter().filter_map(|variable| Some((*variable, environment(variable)?)));
        let Some((variable, mut value)) = values.find(|(_, value)| !value.is_empty()) else { continue };
        if variable == GOOGLE_KEY_FILE {
            let key = std::fs::read(&value).context(|| format!("file '{value}' of {GOOGLE_KEY_FILE}"))?;
            value = BASE64.encode(key);
        } else if variable == SFTP_KEY_FILE {
            value =
                std::fs::read_to_string(&value).context(|| format!("file '{value}' of {SFTP_KEY_FILE}"))?;
        }
        // The id of a key changes with the key.
        let variable = (is_secret || name == "ACCESS_KEY_ID").then_some(variable);
        options.push(ConnectionOption { name, value, is_secret, variable });
    }
    Ok(options)
}

fn options_for_url(url: &str, environment: Environment<'_>) -> Result<Vec<ConnectionOption>> {
    // The server reports invalid URLs.
    let Ok(store_kind) = StoreKind::of_uri(url) else { return Ok(Vec::new()) };
    let variables = match store_kind {
        StoreKind::S3 => S3,
        StoreKind::Azblob => AZBLOB,
        StoreKind::Hf => HUB,
        StoreKind::Gcs => GCS,
        StoreKind::Sftp => SFTP,
        StoreKind::Oss
        | StoreKind::Cos
        | StoreKind::Ipfs
        | StoreKind::Https
        | StoreKind::Http
        | StoreKind::Fs
        | StoreKind::Memory => return Ok(Vec::new()),
    };
    let mut options = read_options(variables, environment)?;
    if store_kind == StoreKind::Sftp && options.is_empty() {
        return Err(Error::invalid("an SFTP URL needs credentials").hint(client_text!(
            "use `--connection`, or set SFTP_USER, SFTP_HOST_KEY, and {} or SFTP_PASSWORD",
            SFTP_KEY_FILE
        )));
    }
    if let Some(azure) = AzureUri::parse(url)
        && options.iter().all(|option| option.name != "ACCOUNT_NAME")
    {
        options.push(ConnectionOption::plain("ACCOUNT_NAME", azure.account));
    }
    // An id without its key, or a key without its id, is part of some other configuration, so it is ignored.
    let has = |name: &str| options.iter().any(|option| option.name == name);
    let pairs = [("ACCESS_KEY_ID", "SECRET_ACCESS_KEY"), ("ACCOUNT_NAME", "ACCOUNT_KEY")];
    for (name, key) in pairs {
        if has(name) != has(key) {
            options.retain(|option| ![name, key, "SESSION_TOKEN"].contains(&option.name));
            break;
        }
    }
    Ok(options)
}

impl Connection {
    /// The named connection, or else the one that the environment has for the URL.
    pub(super) fn choose(name: Option<&str>, url: &str) -> Result<Self> {
        Ok(Self::of_options(connection_options(name, url)?))
    }

    pub(super) fn of_profile(profile: &Profile) -> Result<Self> {
        let options = read_options(S3, &|name| profile.variable(name, &process_variable))?;
        let source = if profile.expires() { KeySource::ExpiringProfile } else { KeySource::LastingProfile };
        Ok(Self { source, ..Self::of_options(options) })
    }

    fn of_options(options: Vec<ConnectionOption>) -> Self {
        let mut sql = String::new();
        for option in &options {
            let _ = write!(sql, " {} = {}", option.name, literal(&option.value));
        }
        if !sql.is_empty() {
            sql = format!(" CONNECTION = ({})", sql.trim_start());
        }
        Self { sql, options, source: KeySource::Stated }
    }

    pub(super) fn has_endpoint(&self) -> bool {
        self.options.iter().any(|option| option.name == "ENDPOINT_URL")
    }

    pub(super) fn has_secret(&self) -> bool {
        self.options.iter().any(|option| option.is_secret)
    }

    /// The options of a lasting stage. A profile's keys are replaced by variables, and its session token has none.
    pub(crate) fn script_options(&self) -> Vec<ConnectionOption> {
        let mut options = self.options.clone();
        if self.source == KeySource::ExpiringProfile {
            options.retain(|option| option.name != "SESSION_TOKEN");
        }
        options
    }

    /// What the user must know before a lasting stage gets these credentials.
    pub(crate) fn script_note(&self) -> Option<&'static str> {
        match self.source {
            KeySource::ExpiringProfile => Some(
                "the keys of the AWS profile expire, so the pipes cannot use them; set AWS_ACCESS_KEY_ID and \
                 AWS_SECRET_ACCESS_KEY to lasting keys for apply, or use --connection",
            ),
            KeySource::LastingProfile => Some(
                "the files were read with an AWS profile; if AWS_PROFILE names it, apply stores its keys in the stage",
            ),
            KeySource::Stated if self.options.iter().any(|option| option.name == "SESSION_TOKEN") => Some(
                "the credentials in the environment are temporary, and the pipes stall when they expire; use --connection with lasting ones",
            ),
            KeySource::Stated => None,
        }
    }

    /// The clause for CREATE STAGE, which may be empty.
    pub(crate) fn in_sql(&self) -> &str {
        &self.sql
    }

    /// Masks any secret that ended up in the error.
    pub(crate) fn masked(&self, error: Error) -> Error {
        let text = |text: &str| {
            let secrets = self.options.iter().filter(|option| option.is_secret);
            secrets.fold(text.to_owned(), |text, secret| text.replace(secret.value.as_str(), "***"))
        };
        error.without_position().reworded(text)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn connection(url: &str, variables: &[(&str, &str)]) -> Connection {
        let variable = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        Connection::of_options(options_for_url(url, &variable).unwrap())
    }

    #[test]
    fn keys_come_from_the_usual_variables() {
        let variables = [
            ("AWS_ACCESS_KEY_ID", "AKIA"),
            ("AWS_SECRET_ACCESS_KEY", "it's"),
            ("AWS_SESSION_TOKEN", ""),
            ("AWS_DEFAULT_REGION", "eu-west-1"),
            ("AWS_ENDPOINT_URL", "http://localhost:9000"),
        ];
        let s3 = connection("s3://b/x.csv", &variables);
        assert_eq!(
            s3.in_sql(),
            " CONNECTION = (ACCESS_KEY_ID = 'AKIA' SECRET_ACCESS_KEY = 'it''s' REGION = 'eu-west-1' \
             ENDPOINT_URL = 'http://localhost:9000')"
        );
        assert_eq!(
            s3.masked(Error::invalid("no it's").hint("it's")).to_string(),
            Error::invalid("no ***").hint("***").to_string()
        );
        assert_eq!(connection("https://h/x.csv", &variables).in_sql(), "");
        let half = connection("s3://b/x.csv", &[("AWS_ACCESS_KEY_ID", "AKIA"), ("AWS_REGION", "r")]);
        assert_eq!(half.in_sql(), " CONNECTION = (REGION = 'r')");
        let azure = [("AZURE_STORAGE_ACCOUNT", "a"), ("AZURE_STORAGE_KEY", "k")];
        assert_eq!(
            connection("azblob://c/x", &azure).in_sql(),
            " CONNECTION = (ACCOUNT_NAME = 'a' ACCOUNT_KEY = 'k')"
        );
    }
}
