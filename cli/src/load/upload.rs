//! Local files that the server may not read: sent to the user's own stage, loaded from there, removed.
//!
//! The ledger knows a file by its path. The path that a file gets here is made of the place where it lies on this
//! machine and of its content, so the same file is loaded once, from wherever it is sent again, and one that has
//! changed is another file. What the table has loaded already is not sent. A file appears in the stage whole or not
//! at all; what a broken-off load has left there goes with the next load, a day later.
//!
//! Two loads may share a file in the stage, and one remove it while the other needs it. Then the server says so,
//! nothing is loaded, and the file has to be sent again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Included, Unbounded};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use futures::{StreamExt, TryStreamExt};
use stevedore_proto::v1::{self, LocalFileStatus};
use stevedore_status::error_of_status;
use stevedore_storage::{FileTally, SKIPPED_CHANGED, SKIPPED_PARTIAL};
use stevedore_types::uploaded_file::{UPLOAD_FOLDER as FOLDER, upload_path};
use stevedore_types::{Error, ErrorKind, Result};

use super::files::{Choice, Files, MAX_NAMES};
use super::loaded_files::LoadedFiles;
use super::{rows_of, unplaced};
use crate::client::Client;
use crate::local_files::LocalFile;
use crate::sql_text::literal;
use crate::transfer::{self, Progress, Upload};

/// Files on their way at a time.
const PARALLEL: usize = 4;
/// How often a file is tried that changes while it is sent.
const ATTEMPTS: u32 = 3;
/// Files that are looked up in the ledger at a time.
const CHECK_BATCH_SIZE: usize = 200;
/// Names of removed files that a pattern holds.
const REMOVE_BATCH_SIZE: usize = 50;
/// Bytes of a name in a statement beside the file's own.
const OTHER_BYTES: usize = 60;

/// A file that is to be sent.
#[derive(Debug, Clone)]
pub(super) struct Sending {
    pub(super) file: LocalFile,
    /// What the user calls it.
    pub(super) shown: String,
    /// What it is called to the ledger, whatever it holds: its path on this machine.
    pub(super) known_as: String,
}

/// The files of a load in the stage.
pub(super) struct Uploads<'a> {
    client: &'a Client,
    /// Those that this load has brought there, below [`FOLDER`].
    brought: Mutex<BTreeSet<String>>,
}

/// Files that are ready to be loaded.
#[derive(Debug, Default)]
pub(super) struct Ready {
    /// What the user calls each file, by its name below [`FOLDER`].
    pub(super) names: BTreeMap<String, String>,
    /// Files that the table has loaded before.
    pub(super) known: u64,
    /// Those of them that were loaded with errors.
    partial: FileTally,
    /// Files that the server has read in place before, and that have changed since. They are skipped.
    pub(super) skipped_changed: FileTally,
    /// Files of which the table has loaded an upload with other content. They are loaded as new files.
    reloaded: Vec<String>,
    /// The files of `names`, as they were looked up.
    sent: Vec<v1::LocalFile>,
}

/// The name of an upload below [`FOLDER`].
fn upload_name(sending: &Sending, sha256: &[u8]) -> String {
    upload_path(&sending.known_as, sha256).split_off(FOLDER.len())
}

fn is_to_be_loaded(status: LocalFileStatus) -> bool {
    matches!(status, LocalFileStatus::Unspecified | LocalFileStatus::New | LocalFileStatus::NewContent)
}

impl Sending {
    fn about(&self, error: Error) -> Error {
        error.context(format!("local file '{}'", self.shown))
    }

    async fn hashed(&self) -> Result<v1::LocalFile> {
        let LocalFile { path, size, modified_ms } = &self.file;
        Ok(v1::LocalFile {
            path: self.known_as.clone(),
            given_path: path.to_string_lossy().into_owned(),
            size: *size,
            last_modified_ms: *modified_ms,
            sha256: transfer::sha256_of(path, u64::MAX).await.map_err(|error| self.about(error))?,
        })
    }
}

impl<'a> Uploads<'a> {
    pub(super) fn new(client: &'a Client) -> Self {
        Self { client, brought: Mutex::new(BTreeSet::new()) }
    }

    /// Sends what `table` has not loaded yet; `None`: there is no table.
    ///
    /// # Errors
    /// What a file or the server says.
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
            let statuses = loaded.statuses(&hashed).await?;
            let mut uploads = Vec::new();
            for ((file, hashed), status) in files.iter().zip(hashed).zip(statuses) {
                match ready.note(file, status) {
                    true => {
                        uploads.push(self.send_one(file, hashed.sha256.clone(), bar));
                        ready.sent.push(hashed);
                    }
                    false => bar.add(file.file.size),
                }
            }
            let names: Vec<_> = futures::stream::iter(uploads).buffered(PARALLEL).try_collect().await?;
            ready.names.extend(names);
        }
        Ok(ready)
    }

    /// Looks the files up once more, since the server may have begun to read them in place while they were sent.
    ///
    /// # Errors
    /// A conflict if it has.
    pub(super) async fn confirm(&self, ready: &Ready, table: &str) -> Result<()> {
        let mut loaded = LoadedFiles::new(self.client, Some(table));
        for files in ready.sent.chunks(CHECK_BATCH_SIZE) {
            let statuses = loaded.statuses(files).await?;
            if let Some((file, _)) = files.iter().zip(statuses).find(|(_, status)| !is_to_be_loaded(*status))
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

    /// Returns the name of the upload, and what the user calls the file.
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
            // Noted first: it may be there although nobody heard of it.
            self.brought.lock().unwrap_or_else(PoisonError::into_inner).insert(name.clone());
            let upload = Upload { local: path.clone(), size: *size, to, gzip: false, sha256: Some(sha256) };
            match transfer::retried(|| transfer::upload_file(self.client, &upload, bar)).await {
                Ok(_) => return Ok((name, sending.shown.clone())),
                // It has changed since its checksum was taken.
                Err(error) if error.kind() == ErrorKind::Conflict && attempt < ATTEMPTS => attempt += 1,
                Err(error) => return Err(sending.about(error)),
            }
            sha256 = sending.hashed().await?.sha256;
        }
    }

    /// Whether another load has brought this very file there.
    async fn is_there(&self, to: &v1::StagePath, local: &Path) -> Result<bool> {
        let request = v1::DescribeStageFileRequest { file: Some(to.clone()), with_sha256: false };
        match self.client.stages().describe_stage_file(request).await.map_err(|s| error_of_status(&s)) {
            // Its name says its content.
            Ok(there) => Ok(there.get_ref().size == tokio::fs::metadata(local).await?.len()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Removes what this load has brought, and what others have left long ago.
    ///
    /// # Errors
    /// What the server says.
    pub(super) async fn clear(&self) -> Result<()> {
        let brought = std::mem::take(&mut *self.brought.lock().unwrap_or_else(PoisonError::into_inner));
        if brought.is_empty() {
            return Ok(());
        }
        let old = format!(
            "SELECT name FROM list_stage(location => '@~/{FOLDER}') WHERE last_modified < now() - INTERVAL '1 day'"
        );
        let old = rows_of(&self.client.query(&old).await.map_err(unplaced)?)?;
        let old = old.into_iter().flatten().filter_map(|name| name.strip_prefix(FOLDER).map(str::to_owned));
        let all: Vec<String> = brought.into_iter().chain(old).map(|name| regex::escape(&name)).collect();
        let mut rest = all.as_slice();
        while !rest.is_empty() {
            let mut bytes = 0;
            let fits = |name: &&String| {
                bytes += name.len() + 1;
                bytes <= super::files::MAX_PATTERN
            };
            let count = rest.iter().take(REMOVE_BATCH_SIZE).take_while(fits).count().max(1);
            let (now, later) = rest.split_at(count);
            let pattern = literal(&now.join("|"));
            self.client
                .query(&format!("REMOVE '@~/{FOLDER}' PATTERN = {pattern}"))
                .await
                .map_err(unplaced)?;
            rest = later;
        }
        Ok(())
    }
}

impl Ready {
    /// Records what the ledger says of a file. Returns whether it is to be loaded.
    fn note(&mut self, file: &Sending, status: LocalFileStatus) -> bool {
        match status {
            LocalFileStatus::Unspecified | LocalFileStatus::New => {}
            LocalFileStatus::NewContent => self.reloaded.push(file.shown.clone()),
            LocalFileStatus::Loaded => self.known += 1,
            LocalFileStatus::PartiallyLoaded => {
                self.known += 1;
                self.partial.add(&file.shown);
            }
            LocalFileStatus::Changed => self.skipped_changed.add(&file.shown),
        }
        is_to_be_loaded(status)
    }

    /// Whether there were files, and all of them are skipped.
    pub(super) fn is_all_skipped(&self) -> bool {
        self.names.is_empty() && (self.known > 0 || self.skipped_changed.count() > 0)
    }

    /// What the user should know of the files.
    pub(super) fn notes(&self) -> Vec<String> {
        let reloaded = |name| {
            format!(
                "'{name}' has changed since it was last loaded; it was loaded as a new file, and the earlier \
                 rows remain"
            )
        };
        let skipped = [
            self.partial.note(SKIPPED_PARTIAL, str::to_owned),
            self.skipped_changed.note(SKIPPED_CHANGED, str::to_owned),
        ];
        self.reloaded.iter().map(reloaded).chain(skipped.into_iter().flatten()).collect()
    }

    /// The files as statements name them; `shown` is what the user named.
    pub(super) fn files(&self, shown: String) -> Files {
        let names = self.names.keys().cloned().collect();
        Files { shown, location: format!("@~/{FOLDER}"), choice: Choice::Named(names) }
    }

    /// A text with files as the user calls them.
    pub(super) fn shown(&self, text: &str) -> String {
        let mut text = text.to_owned();
        while let Some(at) = text.find(FOLDER) {
            let rest = &text[at + FOLDER.len()..];
            // No name begins like another, since each has its own place and content in front.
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
