//! DELETE, UPDATE and MERGE INTO: statements that change a table's rows.
//!
//! Each runs as one query over the target and the source, if there is one. This crate renders the parts of that query. The
//! caller, which knows the target's columns, assembles them.

use super::{Insert, ObjectRef, RelationRef};

/// A DELETE, UPDATE or MERGE INTO statement.
#[derive(Debug, Clone, PartialEq)]
pub struct Mutation {
    /// The table whose rows change.
    pub table: ObjectRef,
    /// The target's relation name in the rendered SQL. Other references to the same table are separate relations.
    pub target: String,
    /// The rendered qualifier of the target's columns.
    pub alias: String,
    /// The relations that the query reads, including the target.
    pub relations: Vec<RelationRef>,
    /// The number of `?` parameters.
    pub parameters: usize,
    /// Whether the sources return the same rows on every read. If not, only one worker may read them.
    pub repeatable: bool,
    /// What happens to the rows.
    pub change: Change,
}

impl Mutation {
    /// Returns all rendered SQL fragments that may refer to a relation.
    pub(crate) fn pieces_mut(&mut self) -> Vec<&mut String> {
        fn values(set: &mut [Assignment]) -> impl Iterator<Item = &mut String> {
            set.iter_mut().filter_map(|assignment| assignment.value.as_mut())
        }
        match &mut self.change {
            Change::Delete { from, filter } => filter.iter_mut().chain([from]).collect(),
            Change::Update { from, filter, set } => values(set).chain(filter).chain([from]).collect(),
            Change::Merge { source, source_alias: _, on, clauses } => {
                let mut pieces = vec![source, on];
                for MergeClause { condition, action } in clauses {
                    pieces.extend(condition);
                    match action {
                        MergeAction::Update(set) => pieces.extend(values(set)),
                        MergeAction::Insert { columns: _, values } => {
                            pieces.extend(values.iter_mut().flatten())
                        }
                        MergeAction::Delete | MergeAction::UpdateAll | MergeAction::InsertAll => {}
                    }
                }
                pieces
            }
        }
    }

    /// Whether it may insert rows.
    pub fn inserts(&self) -> bool {
        match &self.change {
            Change::Merge { clauses, .. } => clauses.iter().any(|clause| clause.action.inserts()),
            Change::Delete { .. } | Change::Update { .. } => false,
        }
    }
}

/// REPLACE INTO. The caller, which knows the columns, turns it into a [`Mutation`].
#[derive(Debug, Clone, PartialEq)]
pub struct Replace {
    pub insert: Insert,
    /// The columns after ON, as written.
    pub keys: Vec<String>,
    /// DELETE WHEN, rendered.
    pub delete_when: Option<String>,
    /// The source columns that it reads, in lower case.
    pub delete_columns: Vec<String>,
    /// As [`Mutation::repeatable`].
    pub repeatable: bool,
}

/// What happens to the rows of a table.
#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    Delete {
        /// FROM, rendered.
        from: String,
        /// WHERE, rendered.
        filter: Option<String>,
    },
    Update {
        /// The rendered FROM clause: the target plus the statement's own FROM.
        from: String,
        /// WHERE, rendered.
        filter: Option<String>,
        /// The SET assignments. Never empty.
        set: Vec<Assignment>,
    },
    /// MERGE INTO.
    Merge {
        /// The source, rendered with its alias.
        source: String,
        /// The rendered qualifier of the source's columns.
        source_alias: String,
        /// ON, rendered.
        on: String,
        /// WHEN …, in the statement's order.
        clauses: Vec<MergeClause>,
    },
}

/// `column = value`.
#[derive(Debug, Clone, PartialEq)]
pub struct Assignment {
    /// The column, as written.
    pub column: String,
    /// The rendered value; `None` means DEFAULT.
    pub value: Option<String>,
}

/// `WHEN [NOT] MATCHED [AND condition] THEN action`.
#[derive(Debug, Clone, PartialEq)]
pub struct MergeClause {
    /// AND, rendered.
    pub condition: Option<String>,
    /// An insert applies to unmatched source rows. The other actions apply to matched pairs.
    pub action: MergeAction,
}

/// What a clause of MERGE does.
#[derive(Debug, Clone, PartialEq)]
pub enum MergeAction {
    Delete,
    /// UPDATE SET.
    Update(Vec<Assignment>),
    /// `UPDATE *`: sets every column from the source column with the same name.
    UpdateAll,
    Insert {
        /// The columns as written; `None` means all columns.
        columns: Option<Vec<String>>,
        /// The rendered values; `None` means DEFAULT.
        values: Vec<Option<String>>,
    },
    InsertAll,
}

impl MergeAction {
    /// Whether this applies to unmatched source rows.
    pub fn inserts(&self) -> bool {
        matches!(self, Self::Insert { .. } | Self::InsertAll)
    }
}
