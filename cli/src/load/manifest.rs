//! Redshift manifests: recognizes them, and resolves one that is named alone to the files that it lists.
//!
//! The client does this instead of COPY's MANIFEST option, because detection and uploads need the names too. A manifest never
//! selects a file outside its bucket or, if it is local, outside its directory.

use std::collections::HashMap;
use std::path::Path;

use stevedore_detect::plan::{Choice, is_manifest_name};
use stevedore_proto::v1;
use stevedore_proto::v1::download_stage_file_response::Part;
use stevedore_status::error_of_status;
use stevedore_storage::FileTally;
use stevedore_storage::manifests::check_entry;
use stevedore_types::manifest::{self, MAX_BYTES, ManifestEntry};
use stevedore_types::{Error, Result};

use super::access::{Wanted, choose_connection};
use super::environment::Connection;
use super::scratch::Scratch;
use super::sources::{Sources, StageFiles, below_one_folder, named, stage_path};
use super::{Load, blocking, print_note};
use crate::client::Client;
use crate::local_files::LocalFile;
use crate::transfer;

/// Returns the entries if the file is a manifest. Blocks.
pub(super) fn read_local(file: &LocalFile) -> Option<Vec<ManifestEntry>> {
    let path = file.path.to_str().filter(|path| is_manifest_name(path) && file.size <= MAX_BYTES)?;
    manifest::parse(&std::fs::read(path).ok()?).ok()
}

/// Returns the entries if the file is a manifest.
pub(super) async fn read_staged(
    client: &Client,
    stage: &str,
    path: &str,
) -> Result<Option<Vec<ManifestEntry>>> {
    if !is_manifest_name(path) {
        return Ok(None);
    }
    let location = Some(stage_path(stage, path));
    let download = async {
        let request = v1::DescribeStageFileRequest { file: location.clone(), with_sha256: false };
        let file = client.stages().describe_stage_file(request).await?.into_inner();
        let mut bytes = Vec::new();
        if file.size <= MAX_BYTES {
            let request = v1::DownloadStageFileRequest { location, file: Some(file), offset: 0 };
            let mut parts = client.stages().download_stage_file(request).await?.into_inner();
            while let Some(Part::Data(data)) = parts.message().await?.and_then(|message| message.part) {
                bytes.extend_from_slice(&data);
            }
        }
        Ok::<_, tonic::Status>(bytes)
    };
    Ok(manifest::parse(&download.await.map_err(|status| error_of_status(&status))?).ok())
}

/// Returns the listed files if `sources` is one manifest, and otherwise `sources`.
pub(super) async fn expand(
    client: &Client,
    scratch: &Scratch<'_>,
    load: &Load,
    sources: Sources,
) -> Result<Sources> {
    let target = match &sources {
        Sources::Local(local) => &local.target,
        Sources::Server(target) | Sources::Stage(_, target) => target,
        Sources::Input => return Ok(sources),
    };
    let (url, name) = match &target.choice {
        Choice::Named(names) if names.len() == 1 && is_manifest_name(&names[0]) => {
            (target.url.clone(), &names[0])
        }
        _ => return Ok(sources),
    };
    let listed = match &sources {
        Sources::Local(local) => {
            let file = local.sample.first().cloned();
            blocking(move || {
                file.as_ref().and_then(read_local).map(|entries| local_files(&url, &entries)).transpose()
            })
            .await
        }
        Sources::Stage(stage, _) => match read_staged(client, stage, name).await? {
            Some(_) => Err(Error::not_supported("a manifest in a stage")
                .hint("give its URL, or use COPY INTO with its MANIFEST option")),
            None => Ok(None),
        },
        _ => {
            let connection =
                choose_connection(scratch, load.connection.as_deref(), &url, Wanted::File(name)).await?;
            staged_files(client, scratch, &connection, &url, name)
                .await
                .map_err(|error| connection.masked(error))
        }
    };
    Ok(listed.map_err(|error| error.context(format!("manifest '{name}'")))?.unwrap_or(sources))
}

fn local_files(url: &str, entries: &[ManifestEntry]) -> Result<Sources> {
    let (url, names) = resolve(url, entries)?;
    let folder = Path::new(url.trim_start_matches("fs://"));
    let size =
        |name: &str| folder.join(name).metadata().ok().filter(|file| file.is_file()).map(|file| file.len());
    let paths: Vec<String> = existing(entries, names, size)?.iter().map(|name| format!("./{name}")).collect();
    Sources::parse(&paths, folder)
}

async fn staged_files(
    client: &Client,
    scratch: &Scratch<'_>,
    connection: &Connection,
    url: &str,
    name: &str,
) -> Result<Option<Sources>> {
    let Some(entries) = read_staged(client, &scratch.stage(url, connection).await?, name).await? else {
        return Ok(None);
    };
    let (url, names) = resolve(url, &entries)?;
    let location = v1::StagePath { stage: scratch.stage(&url, connection).await?, path: String::new() };
    let listed = transfer::list(client, &location, None).await?;
    let sizes: HashMap<String, u64> = listed.into_iter().map(|file| (file.path, file.size)).collect();
    let names = existing(&entries, names, |name| sizes.get(name).copied())?;
    let choice = named(names, "use COPY INTO with its MANIFEST option")?;
    Ok(Some(Sources::Server(StageFiles { url, path: String::new(), choice, spelled: None })))
}

/// Returns a directory and the paths of the entries in it. `folder` is the URL of the manifest's directory.
fn resolve(folder: &str, entries: &[ManifestEntry]) -> Result<(String, Vec<String>)> {
    let urls: Vec<String> = entries.iter().map(|entry| entry.url.clone()).collect();
    let is_local = folder.starts_with("fs://");
    let root: String = folder.split_inclusive('/').take(if is_local { usize::MAX } else { 3 }).collect();
    let (mut url, names) = below_one_folder(&urls);
    if let Some(names) = urls.iter().map(|url| url.strip_prefix(folder).map(str::to_owned)).collect() {
        return checked(folder.to_owned(), names);
    }
    if is_local {
        // The manifest was downloaded with its files.
        folder.clone_into(&mut url);
    } else if let Some(other) = urls.iter().find(|url| !url.starts_with(&root)) {
        return Err(Error::invalid(format!("'{other}' is not in {root}")).hint("load that location instead"));
    }
    checked(url, names)
}

fn checked(url: String, names: Vec<String>) -> Result<(String, Vec<String>)> {
    match names.iter().find(|name| name.split('/').any(|part| matches!(part, "" | ".."))) {
        Some(name) => Err(Error::invalid(format!("'{name}' is not a file in {url}"))),
        None => Ok((url, names)),
    }
}

/// Checks the files against their entries, and drops the optional ones that are missing.
fn existing(
    entries: &[ManifestEntry],
    names: Vec<String>,
    size: impl Fn(&str) -> Option<u64>,
) -> Result<Vec<String>> {
    let (mut found, mut missing) = (Vec::new(), FileTally::default());
    for (entry, name) in entries.iter().zip(names) {
        let size = size(&name);
        check_entry(entry, &name, size)?;
        if size.is_some() { found.push(name) } else { missing.add(&name) }
    }
    if let Some(note) = missing.note("of the manifest not found", str::to_owned) {
        print_note(&note);
    }
    if found.is_empty() {
        return Err(Error::not_found("it lists no file that exists"));
    }
    found.sort();
    found.dedup();
    Ok(found)
}
