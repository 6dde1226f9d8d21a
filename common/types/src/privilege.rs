//! Privileges: the operations that a user may perform on an object. Statements, the replicated state and messages use the same
//! names.

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[derive(IntoStaticStr, VariantArray, strum::Display)]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
pub enum Privilege {
    /// Read the rows of a table or a stream.
    Select,
    /// Add rows to a table.
    Insert,
    /// Change rows of a table.
    Update,
    /// Delete rows of a table.
    Delete,
    /// Create tables and streams in a database.
    Create,
    /// Change the columns, the name and the options of a table.
    Alter,
    /// Drop a table, a stream or a database.
    Drop,
    /// Read the files of a stage.
    Read,
    /// Write and remove files of a stage.
    Write,
    /// Use a connection.
    #[strum(serialize = "ACCESS CONNECTION")]
    AccessConnection,
    /// Use the workers of a warehouse; run a task.
    Usage,
    #[strum(serialize = "CREATE DATABASE")]
    CreateDatabase,
    #[strum(serialize = "CREATE CONNECTION")]
    CreateConnection,
    /// Create stages and file formats.
    #[strum(serialize = "CREATE STAGE")]
    CreateStage,
    #[strum(serialize = "CREATE TASK")]
    CreateTask,
    #[strum(serialize = "CREATE USER")]
    CreateUser,
    #[strum(serialize = "DROP USER")]
    DropUser,
    #[strum(serialize = "CREATE ROLE")]
    CreateRole,
    #[strum(serialize = "DROP ROLE")]
    DropRole,
    /// Grant privileges and roles to others.
    Grant,
    /// Administer the cluster: view and cancel other users' work, and optimise tables.
    Super,
    /// Own an object: hold all privileges on it and grant them. It is never granted together with other privileges, and an
    /// object has one owner.
    Ownership,
    #[strum(serialize = "CREATE PIPE")]
    CreatePipe,
    /// Pause and resume a pipe, and queue files in it.
    Operate,
    /// See the files and errors of a pipe.
    Monitor,
}

impl Privilege {
    /// The privileges of feature level 1. [`Privilege::KNOWN`] also has the later ones.
    pub const ALL: [Self; 22] = *Self::VARIANTS.first_chunk().unwrap();

    pub const KNOWN: &[Self] = Self::VARIANTS;

    /// The name as written in statements.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_privilege_stands_once_among_all_under_a_name_of_its_own() {
        let names: BTreeSet<&str> = Privilege::KNOWN.iter().copied().map(Privilege::as_str).collect();
        assert_eq!(names.len(), Privilege::KNOWN.len());
        assert_eq!(Privilege::ALL.last(), Some(&Privilege::Ownership), "add new privileges at the end");
    }
}
