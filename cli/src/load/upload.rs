//! Uploads local files that the server cannot read to the user's stage, and removes them after the load.
//!
//! The ledger identifies a file by its path. The upload path is derived from the file's local path and its content, so the same
//! file is loaded only once, wherever it is uploaded from, and a modified file gets a new path. Files that the load
//! would skip are not uploaded. A file appears in the stage completely or not at all. Files left by an aborted load are
//! removed by a later load after a day.
//!
//! Two loads may share a file in the stage, and one may remove it while the other still needs it. The server then reports an
//! error, nothing is loaded, and the file must be uploaded again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Included, Unbounded};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use futures::{StreamExt, TryStreamExt};
use stevedore_detect::plan::{Choice, Files, MAX_NAMES, MAX_PATTERN};
use stevedore_parser::quote::literal;
use stevedore_proto::v1::{self, LocalFileStatus};
use stevedore_status::error_of_status;
use stevedore_storage::{FileTally, SKIPPED_PARTIAL, SKIPPED_REVERTED, skipped_changed};
use stevedore_types::checksum::Checksum;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::OnChange;
use stevedore_types::uploaded_file::{UPLOAD_FOLDER as FOLDER, upload_path};
use stevedore_types::{Error, ErrorKind, Result};

use super::changes::{ChangeRule, changed_error};
use super::job::is_lost;
use super::loaded_files::LoadedFiles;
use super::{Load, rows_of};
use crate::client::Client;
use crate::local_files::LocalFile;
use crate::transfer::{self, Progress, Upload};

/// Number of concurrent uploads.
const PARALLEL: usize = 4;
/// Maximum number of attempts for a file that changes during its upload.
const ATTEMPTS: u32 = 3;
/// Number of files per ledger lookup.
const CHECK_BATCH_SIZE: usize = 200;
/// Maximum number of file names in one REMOVE pattern.
const REMOVE_BATCH_SIZE: usize = 50;
/// Bytes that a file takes in a statement in addition to its own name.
const OTHER_BYTES: usize = 60;

/// A file to upload.
#[derive(Debug, Clone)]
pub(super) struct Sending {
    pub(super) file: LocalFile,
    /// The name that the user knows.
    pub(super) shown: String,
    /// The file's identity in the ledger, apart from its content: its local path.
    pub(super) known_as: String,
    /// Other paths of the same file, through symbolic links.
    pub(super) other_paths: Vec<String>,
    /// As in [`super::Load::content_ids`].
    pub(super) content_ids: Vec<[u8; 32]>,
}

/// A load's files in the stage.
pub(super) struct Uploads<'a> {
    client: &'a Client,
    rule: ChangeRule,
    /// The files that this load uploaded, relative to [`FOLDER`].
    brought: Mutex<BTreeSet<String>>,
}

/// Files that are ready to be loaded.
#[derive(Debug, Default)]
pub(super) struct Ready {
    /// Maps each file's name under [`FOLDER`] to the name that the user knows.
    pub(super) names: BTreeMap<String, String>,
    /// Files that the table has loaded before.
    pub(super) known: u64,
    /// The `known` files that were loaded with errors.
    partial: FileTally,
    pub(super) skipped_changed: FileTally,
    pub(super) skipped_reverted: FileTally,
    /// Files whose earlier rows the load replaces.
    replacing: FileTally,
    /// The files in `names`, as they were looked up in the ledger.
    pub(super) sent: Vec<v1::LocalFile>,
}

/// The name of an upload, relative to [`FOLDER`].
fn upload_name(sending: &Sending, sha256: &[u8]) -> String {
    upload_path(&sending.known_as, sending.content_ids.first().map_or(sha256, |id| id))
        .split_off(FOLDER.len())
}

impl Sending {
    fn about(&self, error: Error) -> Error {
        error.context(format!("local file '{}'", self.shown))
    }

    /// All identities under which the ledger may have the file. The first is the one that a load records.
    fn identities(&self, hashed: &v1::LocalFile) -> Vec<v1::LocalFile> {
        let by_id = self.content_ids.iter().map(|id| v1::LocalFile { sha256: id.to_vec(), ..hashed.clone() });
        let by_path =
            self.other_paths.iter().map(|path| v1::LocalFile { path: path.clone(), ..hashed.clone() });
        by_id.chain([hashed.clone()]).chain(by_path).collect()
    }

    async fn hashed(&self) -> Result<v1::LocalFile> {
        let LocalFile { path, size, modified_ms } = &self.file;
        let mut checksum = Checksum::default();
        let sha256 = transfer::sha256_inspecting(path, u64::MAX, |bytes| checksum.update(bytes)).await;
        Ok(v1::LocalFile {
            path: self.known_as.clone(),
            given_path: path.to_string_lossy().into_owned(),
            size: *size,
            last_modified_ms: *modified_ms,
            checksum: Some(checksum.value()),
            sha256: sha256.map_err(|error| self.about(error))?,
        })
    }
}

impl<'a> Uploads<'a> {
    pub(super) fn new(client: &'a Client, rule: ChangeRule) -> Self {
        Self { client, rule, brought: Mutex::new(BTreeSet::new()) }
    }

    /// Uploads the files that are to be loaded. `table` is `None` if it does not exist.
    pub(super) async fn send(&self, files: &[Sending], table: Option<&str>, bar: &Progress) -> Result<Ready> {
        let bytes = |file: &Sending| OTHER_BYTES + file.known_as.rsplit('/').next().map_or(0, str::len);
        if files.iter().map(bytes).sum::<usize>() > MAX_NAMES {
            return Err(Error::exhausted(format!(
                "too many files to upload in one load: {}",
                files.len()
            ))
            .hint("load them in batches or from a bucket, or let the server read the directory (--allow-fs)"));
        }
        bar.expect(files.len(), files.iter().map(|file| file.file.size).sum());
        let (mut ready, mut loaded) = (Ready::default(), LoadedFiles::new(self.client, table));
        for files in files.chunks(CHECK_BATCH_SIZE) {
            let hashed = futures::stream::iter(files).map(Sending::hashed).buffered(PARALLEL);
            let hashed: Vec<v1::LocalFile> = hashed.try_collect().await?;
            let identities: Vec<_> =
                files.iter().zip(&hashed).map(|(file, hashed)| file.identities(hashed)).collect();
            let statuses = loaded.statuses_by_any(&identities).await?;
            let mut uploads = Vec::new();
            for ((file, hashed), status) in files.iter().zip(hashed).zip(statuses) {
                match ready.note(&file.shown, status, self.rule)? {
                    true => {
                        uploads.push(self.send_one(file, hashed.sha256.clone(), bar));
                        ready.sent.extend(file.identities(&hashed).into_iter().take(1));
                    }
                    false => bar.add(file.file.size),
                }
            }
            let names: Vec<_> = futures::stream::iter(uploads).buffered(PARALLEL).try_collect().await?;
            ready.names.extend(names);
        }
        Ok(ready)
    }

    /// Checks the ledger again, because the server may have started to read the files in place during the upload.
    ///
    /// # Errors
    /// A conflict if it has.
    pub(super) async fn confirm(&self, ready: &Ready, table: &str) -> Result<()> {
        let mut loaded = LoadedFiles::new(self.client, Some(table));
        for files in ready.sent.chunks(CHECK_BATCH_SIZE) {
            let statuses = loaded.statuses(files).await?;
            if let Some((file, _)) = files.iter().zip(statuses).find(|(_, status)| !self.rule.loads(*status))
            {
                return Err(Error::conflict(format!(
                    "another job loaded '{}' in the meantime",
                    file.given_path
                ))
                .hint("run the command again"));
            }
        }
        Ok(())
    }

    /// Returns the name of the upload and the name that the user knows.
    async fn send_one(
        &self,
        sending: &Sending,
        mut sha256: Vec<u8>,
        bar: &Progress,
    ) -> Result<(String, String)> {
        let LocalFile { path, size, .. } = &sending.file;
        let mut attempt = 1;
        loop {
            let name = upload_name(sending, &sha256);
            let to = v1::StagePath { stage: "~".to_owned(), path: format!("{FOLDER}{name}") };
            if self.is_there(&to, path).await.map_err(|error| sending.about(error))? {
                bar.add(*size);
                return Ok((name, sending.shown.clone()));
            }
            // Record it first: the upload may succeed even if its response is lost.
            self.brought.lock().unwrap_or_else(PoisonError::into_inner).insert(name.clone());
            let upload = Upload { local: path.clone(), size: *size, to, gzip: false, sha256: Some(sha256) };
            match transfer::retried(|| transfer::upload_file(self.client, &upload, bar)).await {
                Ok(_) => return Ok((name, sending.shown.clone())),
                // The file changed after its checksum was computed.
                Err(error) if error.kind() == ErrorKind::Conflict && attempt < ATTEMPTS => attempt += 1,
                Err(error) => return Err(sending.about(error)),
            }
            sha256 = sending.hashed().await?.sha256;
        }
    }

    /// Whether another load has already uploaded this exact file.
    async fn is_there(&self, to: &v1::StagePath, local: &Path) -> Result<bool> {
        let request = v1::DescribeStageFileRequest { file: Some(to.clone()), with_sha256: false };
        match self.client.stages().describe_stage_file(request).await.map_err(|s| error_of_status(&s)) {
            // The name contains the content hash, so comparing sizes is enough.
            Ok(there) => Ok(there.get_ref().size == tokio::fs::metadata(local).await?.len()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Removes this load's uploads and those abandoned by other loads. If the server is unreachable, the next call tries again.
    pub(super) async fn clear(&self) -> Result<()> {
        let brought = std::mem::take(&mut *self.brought.lock().unwrap_or_else(PoisonError::into_inner));
        if brought.is_empty() {
            return Ok(());
        }
        let removed = self.remove(brought.clone()).await;
        if removed.as_ref().is_err_and(is_lost) {
            self.brought.lock().unwrap_or_else(PoisonError::into_inner).extend(brought);
        }
        removed
    }

    async fn remove(&self, brought: BTreeSet<String>) -> Result<()> {
        let old = format!(
            "SELECT name FROM list_stage(location => '@~/{FOLDER}') WHERE last_modified < now() - INTERVAL '1 day'"
        );
        let old = rows_of(&self.client.query(&old).await.map_err(Error::without_position)?)?;
        let old = old.into_iter().flatten().filter_map(|name| name.strip_prefix(FOLDER).map(str::to_owned));
        let all: Vec<String> = brought.into_iter().chain(old).map(|name| regex::escape(&name)).collect();
        let mut rest = all.as_slice();
        while !rest.is_empty() {
            let mut bytes = 0;
            let fits = |name: &&String| {
                bytes += name.len() + 1;
                bytes <= MAX_PATTERN
            };
            let count = rest.iter().take(REMOVE_BATCH_SIZE).take_while(fits).count().max(1);
            let (now, later) = rest.split_at(count);
            let pattern = literal(&now.join("|"));
            self.client
                .query(&format!("REMOVE '@~/{FOLDER}' PATTERN = {pattern}"))
                .await
                .map_err(Error::without_position)?;
            rest = later;
        }
        Ok(())
    }
}

impl Ready {
    /// Records a file's status in the ledger. Returns whether the file should be loaded.
    fn note(&mut self, name: &str, status: LocalFileStatus, rule: ChangeRule) -> Result<bool> {
        let loads = rule.loads(status);
        match status {
            LocalFileStatus::Unspecified | LocalFileStatus::New => {}
            _ if loads && rule.on_change == Some(OnChange::Replace) => self.replacing.add(name),
            _ if loads => {}
            LocalFileStatus::Loaded => self.known += 1,
            LocalFileStatus::PartiallyLoaded => {
                self.known += 1;
                self.partial.add(name);
            }
            LocalFileStatus::NewContent | LocalFileStatus::Changed => match rule.on_change {
                Some(OnChange::Error) => return Err(changed_error(name)),
                _ => self.skipped_changed.add(name),
            },
            LocalFileStatus::Reverted => self.skipped_reverted.add(name),
        }
        Ok(loads)
    }

    /// Whether there were files, and all of them are skipped. The ledger never records the empty ones.
    pub(super) fn is_all_skipped(&self) -> bool {
        self.sent.iter().all(|file| file.size == 0)
            && self.replacing.count() == 0
            && (self.known > 0 || self.skipped_changed.count() + self.skipped_reverted.count() > 0)
    }

    /// Notes for the user about replaced and skipped files.
    pub(super) fn notes(&self, load: &Load) -> Vec<Note> {
        let notes = [
            self.replacing
                .noted(Code::REPLACED_ROWS, "would replace the rows of an earlier version", str::to_owned)
                .filter(|_| load.dry_run),
            self.partial.noted(Code::SKIPPED_PARTIAL, SKIPPED_PARTIAL, str::to_owned),
            self.skipped_changed.noted(Code::SKIPPED_CHANGE, skipped_changed(), str::to_owned),
            self.skipped_reverted.noted(Code::SKIPPED_REVERTED, SKIPPED_REVERTED, str::to_owned),
        ];
        notes.into_iter().flatten().collect()
    }

    /// The uploaded files, for use in statements.
    pub(super) fn files(&self) -> Files {
        let names = self.names.keys().cloned().collect();
        Files { location: format!("@~/{FOLDER}"), choice: Choice::Named(names) }
    }

    pub(super) fn shown_in(&self, diagnostic: &Diagnostic) -> Diagnostic {
        Diagnostic { file: diagnostic.file.as_deref().map(|file| self.shown(file)), ..diagnostic.clone() }
    }

    /// Replaces upload paths in `text` with the names that the user knows.
    pub(super) fn shown(&self, text: &str) -> String {
        let mut text = text.to_owned();
        while let Some(at) = text.find(FOLDER) {
            let rest = &text[at + FOLDER.len()..];
            // No name is a prefix of another, because each starts with the hashes of its path and content.
            let below = self
                .names
                .range::<str, _>((Unbounded, Included(rest)))
                .next_back()
                .filter(|(name, _)| rest.starts_with(*name));
            match below {
                Some((name, shown)) => text.replace_range(at..at + FOLDER.len() + name.len(), shown),
                None => break,
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_call_files_as_the_user_does() {
        let names = [("11.aa.x.csv", "j/x.csv"), ("22.bb.y.csv", "y.csv")];
        let names = names.map(|(name, shown)| (name.to_owned(), shown.to_owned()));
        let ready = Ready { names: names.into(), ..Ready::default() };
        assert_eq!(
            ready.shown("file 'stevedore-load/22.bb.y.csv', line 3; stevedore-load/11.aa.x.csv too"),
            "file 'y.csv', line 3; j/x.csv too"
        );
        assert_eq!(ready.shown("stevedore-load/other"), "stevedore-load/other");
    }
}
