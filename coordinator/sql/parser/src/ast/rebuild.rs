//! Statements about rebuilt tables.

use super::{ListFiles, ObjectRef};

/// ALTER TABLE … ADOPT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableAdoption {
    pub table: ObjectRef,
    pub if_exists: bool,
    pub adopted: TableAdopted,
    /// BEFORE: a timestamp.
    pub before: Option<String>,
}

/// Which files a table already has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TableAdopted {
    /// Those that were loaded into the tables whose rows it has copied.
    History,
    /// Those that exist at a location.
    Files(Box<ListFiles>),
    Nothing,
}
