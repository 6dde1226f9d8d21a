//! An index from a file's content to its path, which finds copies without a pass over the ledger. Feature level 3.
//!
//! A file is indexed when a worker reports it as loaded, and from level 4 when its load is adopted: by the hash that its listing
//! shows, or else by its checksum. The index only names candidates. The path's own loads tell whether the rows are in the table, so
//! aborts and reverts need not update it.

use stevedore_types::Result;
use stevedore_types::checksum::Checksum;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::FileIndex;
use stevedore_types::uploaded_file::content_of_upload;

use super::{Checksums, Claim, LoadOutcome, LoadedBy, TableLedger};
use crate::jobs::{self, Job};
use crate::keys::{self, Key};
use crate::view::ReadView;
use crate::write_set::WriteSet;

/// The paths examined for one content.
const MAX_CANDIDATES: usize = 16;
/// The digest under which a restore indexes a file whose checksum it has not replayed.
const UNKNOWN: u64 = 0;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Content {
    pub size: u64,
    /// The checksum of the listed hash, or else of the file.
    pub digest: u64,
}

impl Content {
    /// Known for an upload, and for an ETag that is a hash: MD5, also of several parts, or SHA.
    pub fn of_listed(path: &str, version: &FileVersion) -> Option<Self> {
        let is_hash = |etag: &&str| {
            let hash = etag.split_once('-').map_or(*etag, |(hash, _)| hash);
            matches!(hash.len(), 32 | 40 | 64) && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
        };
        let hash = content_of_upload(path).or_else(|| version.etag.as_deref().filter(is_hash))?;
        Some(Self { size: version.size, digest: Checksum::of(hash.as_bytes()) })
    }
}

/// A file whose rows are in the table, or were reverted.
#[derive(Debug)]
pub struct Original {
    pub path: String,
    pub load: LoadedBy,
    pub is_reverted: bool,
    /// Of the jobs that are loading the path again.
    pub claims: Vec<Claim>,
}

#[doc(hidden)]
impl TableLedger {
    fn size_key(self, size: u64) -> Key {
        keys::contents(self.table, self.generation).u64(size)
    }

    fn index(self, writes: &mut WriteSet<'_>, content: Content, store: u32, path: &str) -> Result<()> {
        writes.put(self.size_key(content.size).u64(content.digest).text(path).end().u32(store), &())
    }

    fn content_of(self, view: &dyn ReadView, path: &str, load: &LoadedBy) -> Result<Content> {
        match Content::of_listed(path, &load.version) {
            Some(content) => Ok(content),
            None => Ok(Content {
                size: load.version.size,
                digest: self.checksum(view, load.id())?.unwrap_or(UNKNOWN),
            }),
        }
    }

    pub(crate) fn index_restored(
        self,
        writes: &mut WriteSet<'_>,
        store: u32,
        path: &str,
        load: &LoadedBy,
    ) -> Result<()> {
        if writes.level()? < 3 {
            return Ok(());
        }
        self.index(writes, self.content_of(writes.view(), path, load)?, store, path)
    }

    pub fn has_contents(self, view: &dyn ReadView) -> Result<bool> {
        Ok(!view.scan(&keys::contents(self.table, self.generation), None, 1)?.is_empty())
    }

    pub fn has_content_of_size(self, view: &dyn ReadView, size: u64) -> Result<bool> {
        Ok(!view.scan(&self.size_key(size), None, 1)?.is_empty())
    }

    /// The first file with this content that `counts`.
    pub fn original(
        self,
        view: &dyn ReadView,
        content: Content,
        counts: &mut dyn FnMut(&Original) -> bool,
    ) -> Result<Option<Original>> {
        for prefix in [content.digest, UNKNOWN].map(|digest| self.size_key(content.size).u64(digest)) {
            for (key, _) in view.scan(&prefix, None, MAX_CANDIDATES)? {
                let path = String::from_utf8_lossy(&key[prefix.len()..key.len() - 1 - size_of::<u32>()]);
                let originals = self.originals_at(view, keys::last_u32(&key)?, &path, content)?;
                let found = originals.into_iter().find(&mut *counts);
                if found.is_some() {
                    return Ok(found);
                }
            }
        }
        Ok(None)
    }

    fn originals_at(
        self,
        view: &dyn ReadView,
        store: u32,
        path: &str,
        content: Content,
    ) -> Result<Vec<Original>> {
        let (history, mut found) = (self.history(view, store, path)?, Vec::new());
        for (by, outcome) in history.loads.into_iter().filter(|(by, _)| by.version.size == content.size) {
            if outcome == LoadOutcome::Loaded
                && self.content_of(view, path, &by)? == content
                && let Some(load) = self.file_load(view, by, outcome)?
            {
                found.push(Original {
                    path: path.to_owned(),
                    load: load.by,
                    is_reverted: load.is_reverted,
                    claims: history.claims.clone(),
                });
            }
        }
        Ok(found)
    }
}

/// Indexes those of a job's loaded files that have a listed hash.
pub(crate) fn index_listed(
    writes: &mut WriteSet<'_>,
    job: &Job,
    files: impl Iterator<Item = FileIndex>,
) -> Result<()> {
    index_files(writes, job, files.map(|file| (file, None)))
}

/// Indexes the others.
pub(super) fn index_checksums(writes: &mut WriteSet<'_>, job: &Job, checksums: &Checksums) -> Result<()> {
    index_files(writes, job, checksums.iter().map(|(file, checksum)| (FileIndex(*file), Some(*checksum))))
}

fn index_files(
    writes: &mut WriteSet<'_>,
    job: &Job,
    files: impl Iterator<Item = (FileIndex, Option<u64>)>,
) -> Result<()> {
    let (Some(ledger), 3..) = (TableLedger::of_job(job), writes.level()?) else { return Ok(()) };
    for (index, checksum) in files {
        let Some(file) = jobs::job_file(writes.view(), job.id, index)? else { continue };
        let content = match (Content::of_listed(&file.path, &file.version), checksum) {
            (Some(content), None) => content,
            (None, Some(digest)) => Content { size: file.version.size, digest },
            _ => continue,
        };
        ledger.index(writes, content, job.store, &file.path)?;
    }
    Ok(())
}
