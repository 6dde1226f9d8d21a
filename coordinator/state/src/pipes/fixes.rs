//! The fixes of a pipe's held files. Feature level 5.
//!
//! A fix lasts until its file is retried, changes or is forgotten. A pipe retries its files whenever their table or its
//! statement changes, so no fix outlives the definitions that it was found for.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::drift::Fix;
use stevedore_types::file_identity::FileVersion;

use super::progress::Changes;
use super::{FileState, PipeFile, PipeId, keys};
use crate::keys::read;
use crate::view::ReadView;

const MAX_REASON_CHARS: usize = 1_000;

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
        let Some(mut file) = file.filter(|file| file.version().is_some()) else { return Ok(()) };
        self.writes.put(keys::fix(self.pipe.id, path), fix)?;
        let earlier_error = self.error_of(&file);
        if self.take_reason_from_fix(&mut file)? {
            let error = self.error_of(&file);
            if let Some((_, last)) =
                self.progress.last_error.as_mut().filter(|(_, last)| *last == earlier_error)
            {
                *last = error;
            }
            // Its revision stays, so that a running batch still records its result.
            self.writes.put(keys::file(self.pipe.id, path), &file)?;
        }
        Ok(())
    }

    /// The error of a load has advice about the file's first fault. Only the fix should advise, so its cause replaces that error.
    pub(super) fn take_reason_from_fix(&self, file: &mut PipeFile) -> Result<bool> {
        let is_held = file.state == FileState::Failed || file.state == FileState::Retrying;
        let stored = if is_held { file_fix(self.writes.view(), self.pipe.id, file)? } else { None };
        let Some(reason) = stored.and_then(|stored| stored.fix.reason()) else { return Ok(false) };
        file.reason = reason.chars().take(MAX_REASON_CHARS).collect();
        Ok(true)
    }

    pub(super) fn error_of(&self, file: &PipeFile) -> String {
        format!("file '{}': {}", self.pipe.scope.name_of(&file.path), file.reason)
    }

    pub(super) fn forget_fix(&mut self, path: &str) -> Result<()> {
        let key = keys::fix(self.pipe.id, path);
        if self.writes.view().get(&key)?.is_some() {
            self.writes.delete(key);
        }
        Ok(())
    }
}
