//! Tables and INSERT.

use std::fmt;

use serde::{Deserialize, Serialize};
use stevedore_types::options::table;
use stevedore_types::schema::checks::Check;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::schema::{Column, ColumnChange};
use stevedore_types::sql_type::SqlType;

use super::{AnalyzedQuery, CreateMode, ObjectRef};

/// What OPTIMIZE TABLE does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OptimizeWhat {
    /// COMPACT: merges small files.
    Compact,
    /// PURGE: expires old snapshots and deletes files that no version references.
    Purge,
    All,
}

#[derive(Debug, Clone, PartialEq)]
pub struct CreateTable {
    pub table: ObjectRef,
    pub mode: CreateMode,
    pub transient: bool,
    /// The columns, all with id 0. Empty if AS SELECT defines them.
    pub columns: Vec<Column>,
    pub partition_by: Vec<PartitionField>,
    /// CLUSTER BY: expressions, as written.
    pub cluster_by: Vec<String>,
    /// Names in lower case, in the statement's order, without the comment.
    pub options: Vec<(String, String)>,
    pub comment: Option<String>,
    /// AS SELECT.
    pub as_query: Option<AnalyzedQuery>,
    /// LIKE: the table to copy columns, partitioning and options from. If set, the statement has none of its own.
    pub like: Option<ObjectRef>,
    pub checks: Vec<Check>,
    /// ALIASES and NULL_IF of all columns.
    pub field_options: FieldOptions,
}

impl CreateTable {
    /// Whether a boolean option, named in lower case, is true, as stated or through a shorthand.
    pub fn is_enabled(&self, option: &str) -> bool {
        table::is_enabled(&self.options.iter().cloned().collect(), option)
    }
}

/// What ALTER TABLE does to CHECK constraints, to the options of fields and with USING.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConstraintChange {
    Add(Check),
    AddColumn {
        column: Column,
        if_not_exists: bool,
        checks: Vec<Check>,
        field_options: FieldOptions,
    },
    ModifyColumns {
        changes: Vec<ColumnChange>,
        field_options: FieldOptions,
        /// The columns with USING, whose values may change as in CAST. A statement has either these or options of fields.
        lossy_columns: Vec<String>,
    },
    Drop {
        name: String,
        if_exists: bool,
    },
}

impl ConstraintChange {
    /// Whether it adds a constraint.
    pub fn adds(&self) -> bool {
        match self {
            Self::Add(_) => true,
            Self::AddColumn { checks, .. } => !checks.is_empty(),
            Self::ModifyColumns { .. } | Self::Drop { .. } => false,
        }
    }

    pub fn field_options(&self) -> Option<&FieldOptions> {
        match self {
            Self::AddColumn { field_options, .. } | Self::ModifyColumns { field_options, .. } => {
                Some(field_options)
            }
            Self::Add(_) | Self::Drop { .. } => None,
        }
    }

    pub(super) fn statement_name(&self) -> &'static str {
        match self {
            Self::Add(_) => "ALTER TABLE ADD CONSTRAINT",
            Self::AddColumn { .. } => "ALTER TABLE ADD COLUMN",
            Self::ModifyColumns { .. } => "ALTER TABLE MODIFY COLUMN",
            Self::Drop { .. } => "ALTER TABLE DROP CONSTRAINT",
        }
    }
}

/// One field of PARTITION BY.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PartitionField {
    /// The column, as it is named in the table.
    pub column: String,
    pub transform: PartitionTransform,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PartitionTransform {
    /// The value itself.
    Identity,
    Year,
    Month,
    Day,
    Hour,
    /// bucket(n, col).
    Bucket(u32),
    /// truncate(n, col).
    Truncate(u32),
}

impl PartitionTransform {
    /// Whether this is a time transform: year, month, day or hour.
    pub fn is_time(self) -> bool {
        matches!(self, Self::Year | Self::Month | Self::Day | Self::Hour)
    }
}

impl fmt::Display for PartitionField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let column = &self.column;
        match self.transform {
            PartitionTransform::Identity => f.write_str(column),
            PartitionTransform::Year => write!(f, "year({column})"),
            PartitionTransform::Month => write!(f, "month({column})"),
            PartitionTransform::Day => write!(f, "day({column})"),
            PartitionTransform::Hour => write!(f, "hour({column})"),
            PartitionTransform::Bucket(n) => write!(f, "bucket({n}, {column})"),
            PartitionTransform::Truncate(n) => write!(f, "truncate({n}, {column})"),
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Insert {
    pub table: ObjectRef,
    /// The columns as written; `None` means all columns.
    pub columns: Option<Vec<String>>,
    /// The rows.
    pub source: InsertSource,
    /// INSERT OVERWRITE.
    pub overwrite: bool,
}

/// Where an INSERT's rows come from. Both are queries for a worker.
#[derive(Debug, Clone, PartialEq)]
pub enum InsertSource {
    /// VALUES: every row has this many values.
    Values {
        /// `VALUES (…), …`.
        query: AnalyzedQuery,
        /// The number of values per row.
        width: usize,
        rows: usize,
        /// For each parameter, the 0-based column whose value it is. `None` if the parameter is part of an expression.
        places: Vec<Option<usize>>,
    },
    Select(AnalyzedQuery),
}

impl InsertSource {
    pub fn query(&self) -> &AnalyzedQuery {
        match self {
            Self::Values { query, .. } | Self::Select(query) => query,
        }
    }
}

/// `ADD COLUMN column.parents.name type`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewField {
    pub column: String,
    pub parents: Vec<String>,
    pub name: String,
    pub ty: SqlType,
}
