//! What a load needs to know about an existing table.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_parser::Statement;
use stevedore_parser::ast::{CreateKeyed, KeyedAction, ObjectRef};
use stevedore_types::Result;
use stevedore_types::schema::Column;
use stevedore_types::schema::checks::Piece;
use stevedore_types::schema::field_options::FieldOptions;

use crate::{FormatOptions, remembered};

/// Clients of other releases read this as JSON, so fields are never removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableDescription {
    pub columns: Vec<Column>,
    pub field_options: FieldOptions,
    /// As stored, by their names in lower case.
    pub options: BTreeMap<String, String>,
    /// `None` unless the table follows a change table.
    pub key: Option<TableKey>,
}

impl TableDescription {
    pub fn flattens_objects(&self) -> bool {
        self.options.get(remembered::LOAD_FORMAT).and_then(|format| remembered::flattens_objects(format))
            == Some(true)
    }

    pub(crate) fn remembered_format(&self) -> Result<Option<FormatOptions>> {
        let Some(options) = self.options.get(remembered::LOAD_FORMAT) else { return Ok(None) };
        FormatOptions::parse(options, None).map_err(|error| error.context("the table's LOAD_FORMAT"))
    }
}

/// How a keyed table or a follower selects the rows of its change table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableKey {
    pub change_table: ObjectRef,
    /// The names after ON.
    pub columns: Vec<String>,
    pub sequence_by: Vec<String>,
    pub with_ties: bool,
    /// The condition, with the current names of its columns.
    pub delete_when: Option<String>,
}

impl TableKey {
    /// `None` unless the statement creates a keyed table.
    pub fn from_statement(statement: Statement) -> Option<Self> {
        let action = match statement {
            Statement::WithSettings { statement, .. } => return Self::from_statement(*statement),
            Statement::Keyed(statement) => statement.action,
            _ => return None,
        };
        let KeyedAction::Create(create) = action else { return None };
        let CreateKeyed { changes, key, sequence, with_ties, delete_when, .. } = *create;
        let delete_when = delete_when.map(|check| {
            check.text.into_iter().map(|(Piece::Text(text) | Piece::Column(_, text))| text).collect()
        });
        Some(Self { change_table: changes, columns: key, sequence_by: sequence, with_ties, delete_when })
    }

    /// Whether the table is a follower, which has every row of its change table.
    pub fn follows_all_rows(&self) -> bool {
        self.columns.is_empty() && !self.with_ties
    }
}
