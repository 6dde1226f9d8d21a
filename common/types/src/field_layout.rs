//! What the first lines of a file that loads by position show about its fields. The next file is compared with it.

use serde::{Deserialize, Serialize};

/// The feature level from which the ledger keeps the layout of the last file from each location.
pub const LEVEL: u32 = 7;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldLayout {
    /// The number of fields in the first record. 0 if the file has no records.
    pub fields: usize,
    /// The names in the header. Empty if the file has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
}

/// The layout of the last file that a statement has loaded from a location.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedLayout {
    /// A digest of the statement's columns and SELECT. A statement that reads other fields may expect another layout.
    pub statement: u64,
    pub layout: FieldLayout,
}
