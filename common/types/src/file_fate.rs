//! The states of a source file that users see: in the console, the CLI and the column `file_state`.
//!
//! Jobs, pipes and the ledger keep finer statuses of their own, each of which maps to one of these.

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[derive(IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum FileFate {
    /// A pipe or a later load will take it, or its load has not committed yet.
    Pending,
    Loaded,
    /// Loaded without its rejected rows.
    PartiallyLoaded,
    /// It has no records.
    Empty,
    /// It does not load until someone corrects the file, the table or the statement.
    Held,
    /// A user has told its pipe to give up on it.
    Dismissed,
    /// Its rows were reverted or replaced.
    Removed,
}

impl FileFate {
    pub const ALL: [Self; 7] = *Self::VARIANTS.as_array().unwrap();

    pub fn as_str(self) -> &'static str {
        self.into()
    }
}
