//! Privileges: the operations that a user may perform on an object. Statements, the replicated state and messages use the same
//! names.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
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
    AccessConnection,
    /// Use the workers of a warehouse; run a task.
    Usage,
    CreateDatabase,
    CreateConnection,
    /// Create stages and file formats.
    CreateStage,
    CreateTask,
    CreateUser,
    DropUser,
    CreateRole,
    DropRole,
    /// Grant privileges and roles to others.
    Grant,
    /// Administer the cluster: view and cancel other users' work, and optimise tables.
    Super,
    /// Own an object: hold all privileges on it and grant them. It is never granted together with other privileges, and an
    /// object has one owner.
    Ownership,
    CreatePipe,
    /// Pause and resume a pipe, and queue files in it.
    Operate,
    /// See the files and errors of a pipe.
    Monitor,
}

impl Privilege {
    /// The privileges of feature level 1. [`Privilege::KNOWN`] also has the later ones.
    pub const ALL: [Self; 22] = [
        Self::Select,
        Self::Insert,
        Self::Update,
        Self::Delete,
        Self::Create,
        Self::Alter,
        Self::Drop,
        Self::Read,
        Self::Write,
        Self::AccessConnection,
        Self::Usage,
        Self::CreateDatabase,
        Self::CreateConnection,
        Self::CreateStage,
        Self::CreateTask,
        Self::CreateUser,
        Self::DropUser,
        Self::CreateRole,
        Self::DropRole,
        Self::Grant,
        Self::Super,
        Self::Ownership,
    ];

    pub const KNOWN: &[Self] = &{
        let mut known = [Self::Select; 25];
        let (released, later) = known.split_at_mut(Self::ALL.len());
        released.copy_from_slice(&Self::ALL);
        later.copy_from_slice(&[Self::CreatePipe, Self::Operate, Self::Monitor]);
        known
    };

    /// The feature level from which it can be granted.
    pub fn level(self) -> u32 {
        if Self::ALL.contains(&self) { 1 } else { 2 }
    }

    /// The name as written in statements.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Select => "SELECT",
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Create => "CREATE",
            Self::Alter => "ALTER",
            Self::Drop => "DROP",
            Self::Read => "READ",
            Self::Write => "WRITE",
            Self::AccessConnection => "ACCESS CONNECTION",
            Self::Usage => "USAGE",
            Self::CreateDatabase => "CREATE DATABASE",
            Self::CreateConnection => "CREATE CONNECTION",
            Self::CreateStage => "CREATE STAGE",
            Self::CreateTask => "CREATE TASK",
            Self::CreateUser => "CREATE USER",
            Self::DropUser => "DROP USER",
            Self::CreateRole => "CREATE ROLE",
            Self::DropRole => "DROP ROLE",
            Self::Grant => "GRANT",
            Self::Super => "SUPER",
            Self::Ownership => "OWNERSHIP",
            Self::CreatePipe => "CREATE PIPE",
            Self::Operate => "OPERATE",
            Self::Monitor => "MONITOR",
        }
    }
}

impl fmt::Display for Privilege {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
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
        assert_eq!(Privilege::KNOWN.len(), Privilege::Monitor as usize + 1, "a new one is missing in KNOWN");
    }
}
