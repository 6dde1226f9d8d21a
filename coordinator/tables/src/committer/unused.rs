//! Delays the deletion of files that no table version needs any more, until no reader can still be using them.
//!
//! Each coordinator tracks the files that its own commits made unused, in memory and on disk. Files that it has not deleted
//! when it stops are deleted after it restarts. Orphan file cleanup finds any that are missed.

use std::collections::{HashSet, VecDeque};
use std::io;
use std::path::PathBuf;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use tokio::io::AsyncWriteExt;

use super::Committer;
use super::history::Moment;

/// The maximum number of tracked files.
const MAX_FILES: usize = 1 << 20;
/// This many obsolete lines are tolerated before the journal is rewritten.
const FEW_LINES: usize = 1_000;

/// The files, oldest first.
#[derive(Debug, Default)]
pub(super) struct Unused(Mutex<VecDeque<Batch>>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Batch {
    since_ms: UnixMillis,
    keep_ms: i64,
    locations: Vec<String>,
    /// Whether the journal has it.
    #[serde(skip)]
    is_saved: bool,
}

impl Batch {
    /// Whether their minimum retention time has passed.
    fn is_over(&self, now_ms: UnixMillis) -> bool {
        self.since_ms + self.keep_ms <= now_ms
    }
}

impl Committer {
    /// Schedules files that have become unused for deletion, after `keep_ms` at the earliest.
    pub fn note_unused(&self, since_ms: UnixMillis, keep_ms: i64, locations: Vec<String>) {
        let mut noted = self.unused.0.lock();
        let count: usize = noted.iter().map(|batch| batch.locations.len()).sum();
        if !locations.is_empty() && count + locations.len() <= MAX_FILES {
            noted.push_back(Batch { since_ms, keep_ms, locations, is_saved: false });
        }
    }

    /// The locations under `folder` that are already scheduled for deletion.
    pub fn scheduled_for_deletion(&self, folder: &str) -> HashSet<String> {
        let noted = self.unused.0.lock();
        let locations = noted.iter().flat_map(|batch| &batch.locations);
        locations.filter(|location| location.starts_with(folder)).cloned().collect()
    }

    /// Whether any files can be deleted as soon as they have no readers.
    pub fn has_unused(&self, now_ms: UnixMillis) -> bool {
        self.unused.0.lock().iter().any(|batch| batch.is_over(now_ms))
    }

    /// Deletes the files that have no readers left, and returns their number. Best effort: orphan file cleanup deletes the rest.
    pub async fn delete_unused(&self, moment: Moment) -> u64 {
        let due: Vec<String> = {
            let mut noted = self.unused.0.lock();
            let is_due = |batch: &Batch| batch.since_ms < moment.unread_ms && batch.is_over(moment.now_ms);
            let (due, rest) = std::mem::take(&mut *noted).into_iter().partition::<Vec<_>, _>(is_due);
            noted.extend(rest);
            due.into_iter().flat_map(|batch| batch.locations).collect()
        };
        let count = due.len() as u64;
        self.discard_files(&due).await;
        count
    }
}

/// The on-disk journal of a coordinator's unused files, with one line of JSON per batch.
///
/// File names are never reused, so a line that outlives its files is harmless.
#[derive(Debug)]
pub struct UnusedJournal {
    path: PathBuf,
    lines: usize,
}

impl UnusedJournal {
    /// Loads the entries of an earlier process into a committer. If the journal cannot be read, orphan file cleanup finds its
    /// files.
    pub async fn open(path: PathBuf, committer: &Committer) -> Self {
        let text = tokio::fs::read(&path).await.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(path = %path.display(), %error, "the saved list of unused files cannot be read");
            }
            Vec::new()
        });
        let lines: Vec<&[u8]> = text.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()).collect();
        // The last line may be truncated.
        let batches = lines.iter().filter_map(|line| serde_json::from_slice::<Batch>(line).ok());
        let batches = batches.map(|batch| Batch { is_saved: true, ..batch });
        committer.unused.0.lock().extend(batches);
        // The file may end in a partial line, so the next save rewrites it.
        Self { path, lines: if text.is_empty() { 0 } else { usize::MAX } }
    }

    /// Saves the batches that were added since the last call.
    ///
    /// # Errors
    /// Disk errors, after which the next call rewrites the whole journal.
    pub async fn save(&mut self, committer: &Committer) -> io::Result<()> {
        let (mut text, mut added) = (Vec::new(), 0);
        let is_anew = {
            let mut noted = committer.unused.0.lock();
            let is_anew = self.lines > noted.len().saturating_mul(2).saturating_add(FEW_LINES)
                || (noted.is_empty() && self.lines > 0);
            for batch in noted.iter_mut().filter(|batch| is_anew || !batch.is_saved) {
                serde_json::to_writer(&mut text, batch)?;
                text.push(b'\n');
                batch.is_saved = true;
                added += 1;
            }
            is_anew
        };
        if !is_anew && added == 0 {
            return Ok(());
        }
        let before = std::mem::replace(&mut self.lines, usize::MAX);
        if is_anew {
            let new = self.path.with_extension("new");
            tokio::fs::write(&new, text).await?;
            tokio::fs::rename(&new, &self.path).await?;
            self.lines = added;
        } else {
            let mut file = tokio::fs::OpenOptions::new().create(true).append(true).open(&self.path).await?;
            file.write_all(&text).await?;
            file.flush().await?;
            self.lines = before + added;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use iceberg::io::FileIO;

    use super::*;

    fn locations(committer: &Committer) -> Vec<String> {
        committer.unused.0.lock().iter().flat_map(|batch| batch.locations.clone()).collect()
    }

    #[tokio::test]
    async fn pending_deletions_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("unused-files");
        let new = || Committer::new(FileIO::new_with_fs());
        let first = new();
        let mut journal = UnusedJournal::open(path.clone(), &first).await;
        first.note_unused(1, 0, vec!["/none/a".to_owned()]);
        journal.save(&first).await.unwrap();
        first.note_unused(5, 0, vec!["/none/b".to_owned(), "/none/c".to_owned()]);
        journal.save(&first).await.unwrap();
        // The process stops in the middle of a line.
        let mut text = tokio::fs::read(&path).await.unwrap();
        text.extend(b"{\"since_ms\":7,\"lo");
        tokio::fs::write(&path, text).await.unwrap();

        let second = new();
        let mut journal = UnusedJournal::open(path.clone(), &second).await;
        assert_eq!(locations(&second), ["/none/a", "/none/b", "/none/c"]);
        assert_eq!(second.delete_unused(Moment { now_ms: 9, unread_ms: 3 }).await, 1);
        second.note_unused(8, 0, vec!["/none/d".to_owned()]);
        journal.save(&second).await.unwrap();

        let third = new();
        let mut journal = UnusedJournal::open(path.clone(), &third).await;
        assert_eq!(locations(&third), ["/none/b", "/none/c", "/none/d"]);
        third.delete_unused(Moment { now_ms: 9, unread_ms: 9 }).await;
        journal.save(&third).await.unwrap();
        assert!(tokio::fs::read(&path).await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn unreadable_journal_does_not_prevent_startup() {
        let folder = tempfile::tempdir().unwrap();
        let committer = Committer::new(FileIO::new_with_fs());
        UnusedJournal::open(folder.path().to_owned(), &committer).await;
        assert!(locations(&committer).is_empty());
    }
}
