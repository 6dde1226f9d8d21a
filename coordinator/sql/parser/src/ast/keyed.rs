//! Keyed tables.

use stevedore_types::schema::checks::Check;

use super::{CreateTable, GivenName, ObjectRef};

#[derive(Debug, Clone, PartialEq)]
pub struct KeyedStatement {
    pub table: ObjectRef,
    /// ALTER TABLE IF EXISTS.
    pub if_exists: bool,
    pub action: KeyedAction,
}

#[derive(Debug, Clone, PartialEq)]
pub enum KeyedAction {
    Create(Box<CreateKeyed>),
    Refresh {
        is_full: bool,
    },
    /// SET and UNSET.
    Set(Vec<KeyedOption>),
    Detach,
    Verify,
    AddDeleteWhen(Box<Check>),
}

/// CREATE TABLE … FROM CHANGES.
#[derive(Debug, Clone, PartialEq)]
pub struct CreateKeyed {
    /// Without columns.
    pub table: CreateTable,
    pub changes: ObjectRef,
    /// Column names as written.
    pub key: Vec<String>,
    pub sequence: Vec<String>,
    pub with_ties: bool,
    /// It has the same restrictions as the condition of a constraint.
    pub delete_when: Option<Check>,
    pub resync_by: Option<String>,
    /// The column after FOR EACH.
    pub resync_scope: Option<String>,
    pub unchanged_value: Option<String>,
    pub options: Vec<KeyedOption>,
}

impl CreateKeyed {
    /// Whether the table is a follower, which has every row of its change table.
    pub fn follows_all_rows(&self) -> bool {
        self.key.is_empty() && !self.with_ties
    }
}

/// `None` restores the default. Durations are in milliseconds.
#[derive(Debug, Clone, PartialEq)]
pub enum KeyedOption {
    MaxDelay(Option<u64>),
    ChangeRetention(Option<u64>),
    ErrorIntegration(Option<GivenName>),
    Warehouse(String),
}

impl KeyedOption {
    pub(crate) const NAMES: [&str; 4] = ["MAX_DELAY", "CHANGE_RETENTION", "ERROR_INTEGRATION", "WAREHOUSE"];
}

impl KeyedAction {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Create(_) => "CREATE TABLE FROM CHANGES",
            Self::Refresh { .. } => "ALTER TABLE REFRESH",
            Self::Set(_) => "ALTER TABLE SET",
            Self::Detach => "ALTER TABLE DETACH CHANGES",
            Self::Verify => "VERIFY",
            Self::AddDeleteWhen(_) => "ALTER TABLE ADD DELETE WHEN",
        }
    }

    pub fn options(&self) -> &[KeyedOption] {
        match self {
            Self::Create(create) => &create.options,
            Self::Set(options) => options,
            Self::Refresh { .. } | Self::Detach | Self::Verify | Self::AddDeleteWhen(_) => &[],
        }
    }
}
