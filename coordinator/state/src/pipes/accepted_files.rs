//! What users have accepted about the bad rows of single files. It outlives their loads, so that a reload honors it. Feature level 6.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::drift::Acceptance;
use stevedore_types::file_identity::{FileEntry, FileVersion};

use super::progress::Changes;
use super::{PipeId, keys};
use crate::keys::read;
use crate::view::ReadView;

/// The answers that [`all_accepted`] considers.
const MAX_MERGED: usize = 1_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct AcceptedFile {
    version: FileVersion,
    acceptance: Acceptance,
}

/// `None` for another version of the file.
pub fn acceptance(view: &dyn ReadView, pipe: PipeId, file: &FileEntry) -> Result<Option<Acceptance>> {
    let stored: Option<AcceptedFile> = read(view, &keys::accepted_files(pipe).text(&file.path))?;
    Ok(stored.filter(|stored| stored.version.same_content(&file.version)).map(|stored| stored.acceptance))
}

pub fn has_accepted_files(view: &dyn ReadView, pipe: PipeId) -> Result<bool> {
    Ok(!view.scan(&keys::accepted_files(pipe), None, 1)?.is_empty())
}

/// The answers for the pipe's first files, as one.
pub fn all_accepted(view: &dyn ReadView, pipe: PipeId) -> Result<Acceptance> {
    let mut all = Acceptance::default();
    for (key, _) in view.scan(&keys::accepted_files(pipe), None, MAX_MERGED)? {
        if let Some(stored) = read::<AcceptedFile>(view, &key)? {
            all.merge(&stored.acceptance);
        }
    }
    Ok(all)
}

impl Changes<'_, '_> {
    /// Adds to an earlier answer for the same version, and queues the file again.
    pub(super) fn accept(&mut self, file: &FileEntry, new: &Acceptance) -> Result<()> {
        let mut acceptance = acceptance(self.writes.view(), self.pipe.id, file)?.unwrap_or_default();
        acceptance.merge(new);
        let accepted = AcceptedFile { version: file.version.clone(), acceptance };
        self.writes.put(keys::accepted_files(self.pipe.id).text(&file.path), &accepted)?;
        self.retry_file(&file.path)
    }
}
