//! The changes that a restore makes to the pipes of a backup.

use stevedore_types::Result;

use super::{Pipe, define, keys, pipes};
use crate::write_set::{Outcome, WriteSet};

/// Skips the ids of pipes that are newer than the backup, which load records still name.
pub(crate) fn leave_gap(writes: &mut WriteSet<'_>, gap: u64) -> Result<()> {
    let last: u64 = writes.read(&keys::last_id())?.unwrap_or_default();
    writes.put(keys::last_id(), &last.saturating_add(gap))
}

/// Makes pipes retry their held files, which may have been corrected, loaded and purged since the backup.
pub(crate) fn forget_strict_digests(writes: &mut WriteSet<'_>) -> Result<()> {
    for pipe in pipes(writes.view())? {
        writes.delete(keys::strict_digest(pipe.id));
    }
    Ok(())
}

pub(crate) fn set_paused(writes: &mut WriteSet<'_>, mut pipe: Pipe, is_paused: bool) -> Outcome<()> {
    pipe.definition.is_paused = is_paused;
    pipe.version += 1;
    Ok(define::put(writes, &pipe)?)
}

pub(crate) fn remove(writes: &mut WriteSet<'_>, pipe: &Pipe) -> Outcome<()> {
    define::drop(writes, &pipe.name, false).map(drop)
}
