//! PUT: uploads local files to a stage.

use std::collections::HashMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use sha2::{Digest, Sha256};
use stevedore_parser::ast::PutFiles;
use stevedore_proto::v1;
use stevedore_proto::v1::upload_stage_file_request::Part;
use stevedore_status::error_of_status;
use stevedore_types::file_format::Compression as Codec;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{Outcome, PIECE_BYTES, Progress, TransferredFile, each, retried, sha256_of, stage_path};
use crate::client::Client;
use crate::local_files::{LocalFile, about, find};
use crate::source::FileSource;

/// Maximum number of chunks queued for the network.
const WAITING_PIECES: usize = 4;
/// Further extensions of files that would not benefit from compression.
const COMPRESSED_WITHIN: &[&str] = &["lz4", "snappy", "parquet", "orc", "avro", "arrow"];

/// A local file and its destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Upload {
    pub(crate) local: PathBuf,
    /// Size in bytes.
    pub(crate) size: u64,
    pub(crate) to: v1::StagePath,
    /// Whether to compress the file during the upload.
    pub(crate) gzip: bool,
    /// The checksum that the uploaded bytes must have, if any.
    pub(crate) sha256: Option<Vec<u8>>,
}

pub(super) async fn run(client: &Client, put: &PutFiles, bar: &Progress) -> Result<Vec<TransferredFile>> {
    let to = stage_path(&put.location)?;
    let local = put.local.clone();
    let files = tokio::task::spawn_blocking(move || local_files(&local))
        .await
        .map_err(|e| Error::internal(format!("listing files failed: {e}")))??;
    if files.is_empty() {
        return Err(Error::not_found(format!("no local file matches '{}'", put.local)));
    }
    let uploads: Vec<Upload> =
        files.into_iter().map(|file| upload_of(file.path, file.size, &to, put.auto_compress)).collect();
    bar.expect(uploads.len(), uploads.iter().map(|upload| upload.size).sum());
    each(uploads, put.parallel, |upload| async move {
        let result = retried(|| send(client, &upload, bar)).await;
        result.map_err(|e| e.context(format!("local file '{}'", upload.local.display())))
    })
    .await
}

/// Each file keeps its name and goes into the location's directory.
fn upload_of(local: PathBuf, size: u64, to: &v1::StagePath, auto_compress: bool) -> Upload {
    let name = local.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let extension = Path::new(&name).extension().map(|e| e.to_string_lossy().to_ascii_lowercase());
    let is_small = Codec::of_path(&name) != Codec::None
        || extension.is_some_and(|extension| COMPRESSED_WITHIN.contains(&extension.as_str()));
    let gzip = auto_compress && !is_small;
    let folder = to.path.trim_end_matches('/');
    let slash = if folder.is_empty() { "" } else { "/" };
    let suffix = if gzip { ".gz" } else { "" };
    let path = format!("{folder}{slash}{name}{suffix}");
    Upload { local, size, to: v1::StagePath { stage: to.stage.clone(), path }, gzip, sha256: None }
}

/// Returns the regular files that match a path or glob, sorted by path. A directory with a trailing slash selects the files
/// directly in it.
fn local_files(url: &str) -> Result<Vec<LocalFile>> {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    // `file://a.csv` and `file://data/a.csv` are relative, but `file://localhost/a.csv` names a host.
    let is_relative =
        rest.split_once('/').is_none_or(|(first, _)| !first.is_empty() && Path::new(first).is_dir());
    let mut source = match is_relative {
        true => FileSource::parse(rest, &std::env::current_dir()?)?,
        false => FileSource::parse(&format!("fs://{rest}"), Path::new("/"))?,
    };
    if source.pattern.as_deref() == Some("") {
        let file = source.local.clone().unwrap_or_default().join(&source.path);
        if file.is_dir() {
            return Err(Error::invalid(format!("'{}' is a directory", file.display()))
                .hint(format!("use fs://{}/*", file.display())));
        }
    }
    source.pattern.get_or_insert_with(|| "[^/]*".to_owned());
    let found = find(&source, usize::MAX)?;
    let mut seen = HashMap::new();
    for LocalFile { path, .. } in &found {
        if let Some(other) = seen.insert(path.file_name(), path) {
            return Err(Error::invalid(format!(
                "'{}' and '{}' would have the same name in the stage",
                other.display(),
                path.display()
            ))
            .hint("upload them to separate directories"));
        }
    }
    Ok(found)
}

/// Whether the stage already has this file with the same content.
async fn is_there(client: &Client, upload: &Upload) -> Result<bool> {
    let ask = |with_sha256| v1::DescribeStageFileRequest { file: Some(upload.to.clone()), with_sha256 };
    match client.stages().describe_stage_file(ask(false)).await.map_err(|s| error_of_status(&s)) {
        Ok(there) if there.get_ref().size == upload.size => {}
        Ok(_) => return Ok(false),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    }
    let there = client.stages().describe_stage_file(ask(true)).await.map_err(|s| error_of_status(&s))?;
    Ok(there.into_inner().sha256 == sha256_of(&upload.local, upload.size).await?)
}

async fn send(client: &Client, upload: &Upload, bar: &Progress) -> Result<TransferredFile> {
    let moved = |outcome, size| TransferredFile { file: upload.local.display().to_string(), outcome, size };
    if !upload.gzip && is_there(client, upload).await? {
        bar.add(upload.size);
        return Ok(moved(Outcome::Skipped, upload.size));
    }
    Ok(moved(Outcome::Success, upload_file(client, upload, bar).await?.size))
}

/// Uploads a file, replacing any existing one.
pub(crate) async fn upload_file(client: &Client, upload: &Upload, bar: &Progress) -> Result<v1::StageFile> {
    let (parts, sent) = mpsc::channel(WAITING_PIECES);
    let message = |part| v1::UploadStageFileRequest { part: Some(part) };
    let read = async move {
        let gone = |_| Error::unavailable("the server closed the upload stream");
        parts.send(message(Part::File(upload.to.clone()))).await.map_err(gone)?;
        let mut file = tokio::fs::File::open(&upload.local).await.map_err(about(&upload.local))?;
        let mut packed = upload.gzip.then(|| GzEncoder::new(Vec::new(), Compression::default()));
        let (mut hash, mut size) = (Sha256::new(), 0u64);
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            let read = file.read(&mut piece).await.map_err(about(&upload.local))?;
            let bytes = piece.get(..read).unwrap_or_default();
            let data = match &mut packed {
                None => bytes.to_vec(),
                Some(encoder) if read > 0 => {
                    encoder.write_all(bytes)?;
                    std::mem::take(encoder.get_mut())
                }
                Some(encoder) => {
                    encoder.try_finish()?;
                    std::mem::take(encoder.get_mut())
                }
            };
            if !data.is_empty() {
                hash.update(&data);
                size += data.len() as u64;
                parts.send(message(Part::Data(data))).await.map_err(gone)?;
            }
            if read == 0 {
                break;
            }
            bar.add(read as u64);
        }
        let sha256 = hash.finalize().to_vec();
        // The file does not appear in the stage unless the end message is sent.
        if upload.sha256.as_ref().is_some_and(|expected| *expected != sha256) {
            return Err(Error::conflict("the file changed during the upload")
                .hint("load files only after they are completely written"));
        }
        let end = v1::TransferEnd { size, sha256 };
        parts.send(message(Part::End(end))).await.map_err(gone)?;
        Ok::<_, Error>(())
    };
    let mut stages = client.stages();
    let uploaded = stages.upload_stage_file(ReceiverStream::new(sent));
    tokio::pin!(uploaded, read);
    // If the request stream closes early, the server's response has the more informative error.
    let answer = tokio::select! {
        answer = &mut uploaded => answer,
        read = &mut read => match read {
            Ok(()) => uploaded.await,
            Err(error) if error.kind() == ErrorKind::Unavailable => uploaded.await,
            Err(error) => return Err(error),
        },
    };
    Ok(answer.map_err(|s| error_of_status(&s))?.into_inner())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_folder_is_the_files_in_it() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("b")).unwrap();
        for name in ["a1.csv", "x.txt", "b/a3.csv"] {
            std::fs::write(folder.path().join(name), name).unwrap();
        }
        let found = local_files(&format!("fs://{}/", folder.path().display())).unwrap();
        let names: Vec<_> = found.iter().filter_map(|file| file.path.file_name()).collect();
        assert_eq!(names, ["a1.csv", "x.txt"]);
        assert!(local_files(&format!("fs://{}/nothing", folder.path().display())).is_err());
        assert!(local_files(&format!("fs://{}/b", folder.path().display())).is_err());
    }

    #[test]
    fn two_files_of_one_name_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["a", "b"] {
            std::fs::create_dir(folder.path().join(name)).unwrap();
            std::fs::write(folder.path().join(name).join("same.csv"), name).unwrap();
        }
        let error = local_files(&format!("fs://{}/**/*.csv", folder.path().display())).unwrap_err();
        assert!(error.to_string().contains("would have the same name"), "{error}");
    }

    #[test]
    fn files_keep_their_names_below_the_location() {
        let to = |path: &str| v1::StagePath { stage: "s".into(), path: path.into() };
        let path = |at: &str, gzip| upload_of(PathBuf::from("/d/a.csv"), 1, &to(at), gzip).to.path;
        assert_eq!(path("", false), "a.csv");
        assert_eq!(path("in/", false), "in/a.csv");
        assert_eq!(path("in", true), "in/a.csv.gz");
        for name in ["a.PARQUET", "a.csv.gz", "a.csv.zl"] {
            assert!(!upload_of(PathBuf::from(name), 1, &to(""), true).gzip, "{name}");
        }
    }

    #[test]
    fn a_path_without_a_root_is_relative() {
        for (url, path) in [("file://Cargo.toml", "Cargo.toml"), ("fs://src/li?.rs", "src/lib.rs")] {
            let found: Vec<_> = local_files(url).unwrap().into_iter().map(|file| file.path).collect();
            assert_eq!(found, [std::env::current_dir().unwrap().join(path)]);
        }
    }
}
