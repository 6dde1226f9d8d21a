//! The files of a job that ON_WARNING = SKIP_FILE leaves out. Feature level 3.

use stevedore_types::Result;
use stevedore_types::diagnostic::Note;
use stevedore_types::ids::{FileIndex, JobId};

use crate::keys;
use crate::view::ReadView;
use crate::write_set::WriteSet;

pub(crate) fn put_listing_notes(
    writes: &mut WriteSet<'_>,
    job: JobId,
    notes: &[(String, Note)],
) -> Result<()> {
    notes.iter().try_for_each(|(path, note)| writes.put(keys::listing_notes(job).text(path), note))
}

/// The note for which a claimed file is skipped without being read.
pub fn listing_note(view: &dyn ReadView, job: JobId, path: &str) -> Result<Option<Note>> {
    keys::read(view, &keys::listing_notes(job).text(path))
}

pub(crate) fn put_skipped(writes: &mut WriteSet<'_>, job: JobId, files: &[FileIndex]) -> Result<()> {
    let mut count = skipped_files(writes.view(), job)?;
    for file in files {
        count += u64::from(!is_skipped(writes.view(), job, *file)?);
        writes.put(keys::skipped_for_warnings(job).u32(file.0), &())?;
    }
    writes.put(keys::skipped_for_warnings(job), &count)
}

pub fn is_skipped(view: &dyn ReadView, job: JobId, file: FileIndex) -> Result<bool> {
    Ok(view.get(&keys::skipped_for_warnings(job).u32(file.0))?.is_some())
}

/// Each has one error that is not a rejected row.
pub fn skipped_files(view: &dyn ReadView, job: JobId) -> Result<u64> {
    Ok(keys::read(view, &keys::skipped_for_warnings(job))?.unwrap_or_default())
}
