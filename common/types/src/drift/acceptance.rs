//! What a user has accepted about the bad rows of one version of a file.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::quote::identifier;
use crate::schema::field_options::null_if_clause;

/// The names of columns may be in any case.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Acceptance {
    /// The strings that load as NULL, by column.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub null_values: BTreeMap<String, Vec<String>>,
    /// A row is rejected if one of these columns cannot take its value.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub rejecting_columns: BTreeSet<String>,
    /// A row is rejected for a fault that is not a column's value, such as its number of fields.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rejects_records: bool,
}

impl Acceptance {
    pub fn merge(&mut self, other: &Self) {
        for (column, values) in &other.null_values {
            let known = self.null_values.entry(column.clone()).or_default();
            for value in values {
                if !known.contains(value) {
                    known.push(value.clone());
                }
            }
        }
        self.rejecting_columns.extend(other.rejecting_columns.iter().cloned());
        self.rejects_records |= other.rejects_records;
    }

    pub fn columns(&self) -> impl Iterator<Item = &String> {
        self.null_values.keys().chain(&self.rejecting_columns)
    }

    /// What follows WITH in ALTER PIPE … ACCEPT FILES.
    pub fn to_sql(&self) -> String {
        let mut items = Vec::new();
        for (column, values) in &self.null_values {
            items.push(format!("{} {}", identifier(column), null_if_clause(values)));
        }
        items.extend(
            self.rejecting_columns.iter().map(|column| format!("{} REJECT ROWS", identifier(column))),
        );
        if self.rejects_records {
            items.push("REJECT ROWS".to_owned());
        }
        items.join(", ")
    }
}
