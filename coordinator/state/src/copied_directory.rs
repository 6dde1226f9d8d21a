//! Records that the data directory is a copy of one that still existed at its first start. Feature level 6.
//!
//! Both have the same pipes and followers. So until an administrator deletes this record, the copy neither purges source files nor
//! refreshes external tables.

use serde::{Deserialize, Serialize};
use stevedore_types::ids::NodeId;
use stevedore_types::{Result, quote};

use crate::keys::{self, Key};
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};

pub const PROBLEM_CODE: &str = "copied_data_directory";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopiedDirectory {
    pub coordinator_id: NodeId,
    pub coordinator_name: String,
    /// The data directory of the original.
    pub original: String,
    pub shares_warehouse: bool,
}

impl CopiedDirectory {
    /// For administrators, because it names a directory of the server.
    pub fn describe(&self) -> String {
        let mut text = format!(
            "this data directory is a copy of '{}', so it purges no files and refreshes no external tables",
            self.original
        );
        if self.shares_warehouse {
            text.push_str(
                "; both use the same warehouse, so each can delete the other's table files: use only one of them, or copy \
                 the warehouse too and give the copy to --warehouse",
            );
        }
        text
    }

    pub fn remedy(&self) -> String {
        format!("ACKNOWLEDGE {PROBLEM_CODE} ON COORDINATOR {}", quote::identifier(&self.coordinator_name))
    }

    /// For a user whose work is restricted.
    pub fn hint(&self) -> String {
        format!("if the original is no longer used, an administrator can run {}", self.remedy())
    }
}

fn key() -> Key {
    Key::new(b"Md")
}

pub fn copied_directory(view: &dyn ReadView) -> Result<Option<CopiedDirectory>> {
    keys::read(view, &key())
}

pub(crate) fn record(writes: &mut WriteSet<'_>, copy: Option<&CopiedDirectory>) -> Outcome<CommandResult> {
    match copy {
        Some(copy) => writes.put(key(), copy)?,
        None => writes.delete(key()),
    }
    Ok(CommandResult::Done)
}
