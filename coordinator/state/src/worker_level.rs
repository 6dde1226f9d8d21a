//! The highest feature level that all workers have supported at one time. Feature level 3.
//!
//! It decides the form of new data files. It never decreases, because the files remain when an older worker joins.

use stevedore_types::Result;

use crate::keys;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};

/// The feature level of workers that read unlisted columns.
pub const UNLISTED_COLUMNS: u32 = 3;

/// Whether data files may have unlisted columns.
pub fn has_unlisted_columns(view: &dyn ReadView) -> Result<bool> {
    Ok(worker_level(view)? >= UNLISTED_COLUMNS)
}

/// 0 until it is first raised.
pub fn worker_level(view: &dyn ReadView) -> Result<u32> {
    Ok(keys::read(view, &keys::worker_level())?.unwrap_or(0))
}

pub(crate) fn raise(writes: &mut WriteSet<'_>, level: u32) -> Outcome<CommandResult> {
    if level > worker_level(writes.view())? {
        writes.put(keys::worker_level(), &level)?;
    }
    Ok(CommandResult::Done)
}
