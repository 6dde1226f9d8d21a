//! The files that existed when a pipe with START_WITH = NEW was created, as 64-bit hashes.
//!
//! A modification time alone cannot identify them: a file that is moved into a directory keeps its time, and a multipart
//! object has the time at which its upload began.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::StoreIdentity;

use super::progress::Changes;
use super::{PipeId, Scope, keys};
use crate::keys::scan_all;
use crate::view::ReadView;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    /// What was listed, regardless of PATTERN.
    pub store: StoreIdentity,
    pub prefix: String,
    /// Files that were modified later are not included.
    pub until_ms: UnixMillis,
}

impl Baseline {
    pub(super) fn covers(&self, scope: &Scope) -> bool {
        self.store == scope.store && scope.prefix.starts_with(&self.prefix)
    }
}

/// Sorted.
pub fn baseline_hashes(view: &dyn ReadView, pipe: PipeId) -> Result<Vec<u64>> {
    let mut hashes = Vec::new();
    for (_, page) in scan_all(view, &keys::baseline(pipe))? {
        hashes.extend(page.as_chunks().0.iter().copied().map(u64::from_be_bytes));
    }
    hashes.sort_unstable();
    Ok(hashes)
}

/// The number of pages that [`baseline_hashes`] reads.
pub fn baseline_pages(view: &dyn ReadView, pipe: PipeId) -> Result<u32> {
    Ok(scan_all(view, &keys::baseline(pipe))?.len() as u32)
}

impl Changes<'_, '_> {
    pub(super) fn record_baseline(
        &mut self,
        page: u32,
        hashes: &[u64],
        last: Option<&Baseline>,
    ) -> Result<()> {
        // The proposer has not seen a replacement of the pipe, or the work of another leader.
        if !self.progress.needs_baseline(&self.pipe) {
            return Ok(());
        }
        if page == 0 {
            self.discard_baseline()?;
        }
        let bytes: Vec<u8> = hashes.iter().flat_map(|hash| hash.to_be_bytes()).collect();
        self.writes.put_bytes(keys::baseline(self.pipe.id).u32(page), bytes);
        self.progress.baseline = last.cloned();
        Ok(())
    }

    pub(super) fn discard_baseline(&mut self) -> Result<()> {
        self.progress.baseline = None;
        for (key, _) in scan_all(self.writes.view(), &keys::baseline(self.pipe.id))? {
            self.writes.delete(key);
        }
        Ok(())
    }
}
