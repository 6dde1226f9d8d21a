//! The files of workers and coordinators that are inside an allowed directory. Feature level 6.
//!
//! Any coordinator may list, rename or delete files for a statement, so all of them hide these, also while their owner is stopped.

use std::collections::BTreeSet;

use stevedore_types::Result;

use crate::keys::{self, Key};
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};

fn key() -> Key {
    Key::new(b"Mf")
}

pub fn protected_paths(view: &dyn ReadView) -> Result<BTreeSet<String>> {
    Ok(keys::read(view, &key())?.unwrap_or_default())
}

pub(crate) fn add(writes: &mut WriteSet<'_>, paths: &BTreeSet<String>) -> Outcome<CommandResult> {
    let mut all = protected_paths(writes.view())?;
    all.extend(paths.iter().cloned());
    writes.put(key(), &all)?;
    Ok(CommandResult::Done)
}
