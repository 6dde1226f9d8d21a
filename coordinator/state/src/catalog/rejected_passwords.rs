//! The ids of the passwords that SFTP servers have rejected. Feature level 4.
//!
//! No process sends such a password again, even after a restart, because repeated attempts lock accounts.

use stevedore_types::Result;

use crate::keys;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};

/// Beyond this, the oldest are forgotten.
const MAX_IDS: usize = 1_000;

fn read_ids(view: &dyn ReadView) -> Result<Vec<String>> {
    Ok(keys::read(view, &keys::rejected_passwords())?.unwrap_or_default())
}

pub fn is_rejected(view: &dyn ReadView, id: &str) -> Result<bool> {
    Ok(read_ids(view)?.iter().any(|known| known == id))
}

pub(crate) fn record(writes: &mut WriteSet<'_>, id: &str) -> Outcome<CommandResult> {
    let mut ids = read_ids(writes.view())?;
    ids.retain(|known| known != id);
    ids.push(id.to_owned());
    if ids.len() > MAX_IDS {
        ids.remove(0);
    }
    writes.put(keys::rejected_passwords(), &ids)?;
    Ok(CommandResult::Done)
}
