//! The highest feature level that all workers have supported at one time. Work that needs new workers waits for it.

use stevedore_types::Result;

use crate::keys;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};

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
