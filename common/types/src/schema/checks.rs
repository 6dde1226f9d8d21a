//! CHECK constraints. Each is stored as JSON in the table property `stevedore.check.<name>`.
//!
//! A constraint refers to columns by field id, so it follows a rename by any engine.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use super::{Column, TableSchema};
use crate::checksum::Checksum;
use crate::error::{Error, Result};
use crate::quote;

pub const PREFIX: &str = "stevedore.check.";
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// Empty for an unnamed constraint that no table has yet.
    pub name: String,
    /// The condition as workers evaluate it.
    pub sql: String,
    /// The condition as the user wrote it.
    pub text: Vec<Piece>,
    pub columns: Vec<CheckColumn>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckColumn {
    /// The field id; 0 until the constraint is bound to a table.
    pub id: i32,
    /// Its lower-case name in [`Check::sql`], which a rename does not change.
    pub name: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Piece {
    Text(String),
    /// An index in [`Check::columns`], and the name as written.
    Column(usize, String),
}

pub fn key(name: &str) -> String {
    format!("{PREFIX}{name}")
}

/// The hint of an error that a constraint causes.
pub fn drop_hint(name: &str) -> String {
    format!("ALTER TABLE … DROP CONSTRAINT {} removes the constraint", quote::identifier(name))
}

/// The constraints of a table, ordered by name.
///
/// # Errors
/// Invalid input for a damaged property.
pub fn stored(properties: &HashMap<String, String>) -> Result<Vec<Check>> {
    let parse = |(name, json): (&str, &String)| match serde_json::from_str(json) {
        Ok(check) => Ok(Check { name: name.to_owned(), ..check }),
        Err(e) => Err(Error::invalid(format!(
            "the table property '{}' is not a valid CHECK constraint: {e}",
            key(name)
        ))
        .hint(drop_hint(name))),
    };
    let named = properties.iter().filter_map(|(key, json)| Some((key.strip_prefix(PREFIX)?, json)));
    let mut checks = named.map(parse).collect::<Result<Vec<_>>>()?;
    checks.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(checks)
}

/// The constraints that can be evaluated on rows of this schema, which may be an earlier one of the table.
///
/// # Errors
/// As [`stored`].
pub fn applicable(properties: &HashMap<String, String>, table: &TableSchema) -> Result<Vec<Check>> {
    let mut checks = stored(properties)?;
    checks.retain(|check| check.columns.iter().all(|column| column.find(table).is_some()));
    Ok(checks)
}

/// The properties to set when columns get other field ids. Damaged constraints are reported by the next write.
pub fn renumbered(
    properties: &HashMap<String, String>,
    new_id: impl Fn(i32) -> Option<i32>,
) -> HashMap<String, String> {
    let changed = |old: Check| {
        let new = old.clone().with_ids(&new_id);
        (new != old).then(|| new.property())
    };
    stored(properties).into_iter().flatten().filter_map(changed).collect()
}

impl CheckColumn {
    /// The column and its position.
    pub fn find<'a>(&self, table: &'a TableSchema) -> Option<(usize, &'a Column)> {
        table.columns.iter().enumerate().find(|(_, column)| column.id == self.id)
    }
}

impl Check {
    #[must_use]
    pub fn with_ids(mut self, new_id: impl Fn(i32) -> Option<i32>) -> Self {
        self.columns.iter_mut().for_each(|column| column.id = new_id(column.id).unwrap_or(column.id));
        self
    }

    pub fn property(&self) -> (String, String) {
        (key(&self.name), serde_json::json!(self).to_string())
    }

    /// Identifies the condition and its columns.
    pub fn digest(&self) -> u64 {
        Checksum::of(serde_json::json!([self.sql, self.columns]).to_string().as_bytes())
    }

    /// The condition with the table's current column names. `quote` is applied to the names that have changed.
    pub fn condition(&self, table: &TableSchema, quote: fn(&str) -> String) -> String {
        let new_name = |index: usize| {
            let own = self.columns.get(index)?;
            let (_, column) = own.find(table)?;
            (column.name.to_lowercase() != own.name).then(|| quote(&column.name))
        };
        let text = |piece: &Piece| match piece {
            Piece::Text(text) => text.clone(),
            Piece::Column(index, written) => new_name(*index).unwrap_or_else(|| written.clone()),
        };
        self.text.iter().map(text).collect()
    }
}
