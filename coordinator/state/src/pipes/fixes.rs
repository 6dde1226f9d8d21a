//! The fixes of a pipe's held files. Feature level 5.
//!
//! A fix lasts until its file is retried, changes or is forgotten. A strict pipe retries its files whenever their table or its
//! statement changes, so no fix outlives the definitions that it was found for.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::drift::Fix;
use stevedore_types::file_identity::FileVersion;

use super::progress::Changes;
use super::{PipeFile, PipeId, keys};
use crate::keys::read;
use crate::view::ReadView;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileFix {
    pub version: FileVersion,
    /// As a name in SQL.
    pub table: String,
    pub fix: Fix,
}

pub fn file_fix(view: &dyn ReadView, pipe: PipeId, file: &PipeFile) -> Result<Option<FileFix>> {
    let stored: Option<FileFix> = read(view, &keys::fix(pipe, &file.path))?;
    Ok(stored.filter(|stored| file.version().is_some_and(|version| version.same_content(&stored.version))))
}

impl Changes<'_, '_> {
    /// Does nothing if the file has been retried or forgotten meanwhile.
    pub(super) fn record_fix(&mut self, path: &str, fix: &FileFix) -> Result<()> {
        let file = super::file(self.writes.view(), self.pipe.id, path)?;
        if file.is_some_and(|file| file.version().is_some()) {
            self.writes.put(keys::fix(self.pipe.id, path), fix)?;
        }
        Ok(())
    }

    pub(super) fn forget_fix(&mut self, path: &str) -> Result<()> {
        let key = keys::fix(self.pipe.id, path);
        if self.writes.view().get(&key)?.is_some() {
            self.writes.delete(key);
        }
        Ok(())
    }
}
