//! The attributes of columns that tell a load how to read their fields: ALIASES, NULL_IF and PROVISIONAL.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde::{Deserialize, Serialize};

use super::TableSchema;
use super::aliases::Aliases;
use crate::{Error, Result, quote};

pub const NULL_IF_PREFIX: &str = "stevedore.null-if.";
/// Each string is compared with the fields of its column, and the plan of each load contains it.
const MAX_NULL_IF_BYTES: usize = 1024;

/// The table property that has a column's NULL_IF, as a JSON array.
pub fn null_if_property(field_id: i32) -> String {
    format!("{NULL_IF_PREFIX}{field_id}")
}

/// The table property that is `true` while a column waits for the type of its first values.
pub fn provisional_property(field_id: i32) -> String {
    format!("stevedore.field.{field_id}.provisional")
}

pub fn is_provisional(properties: &HashMap<String, String>, field_id: i32) -> bool {
    properties.get(&provisional_property(field_id)).is_some_and(|value| value == "true")
}

pub fn aliases_clause(names: &[String]) -> String {
    format!("ALIASES ({})", literals(names))
}

pub fn null_if_clause(markers: &[String]) -> String {
    format!("NULL_IF ({})", literals(markers))
}

fn literals(texts: &[String]) -> String {
    texts.iter().map(|text| quote::literal(text)).collect::<Vec<_>>().join(", ")
}

/// The strings that mean NULL in single columns, by their names in lower case.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NullMarkers(BTreeMap<String, Vec<String>>);

impl NullMarkers {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn set(&mut self, column: &str, markers: Vec<String>) {
        self.0.insert(column.to_lowercase(), markers);
    }

    pub(crate) fn of_all_columns(&self) -> impl Iterator<Item = &String> {
        self.0.values().flatten()
    }

    pub fn of_column(&self, column: &str) -> &[String] {
        if self.is_empty() {
            return &[];
        }
        self.0.get(&column.to_lowercase()).map_or(&[], Vec::as_slice)
    }
}

/// In a statement that changes a table, it has only the columns that change. An empty list removes the attribute.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldOptions {
    pub aliases: Aliases,
    pub null_markers: NullMarkers,
    /// The names of the PROVISIONAL columns, in lower case. Any statement that states another's type ends that.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub provisional: BTreeSet<String>,
}

impl FieldOptions {
    pub fn from_properties(properties: &HashMap<String, String>, table: &TableSchema) -> Self {
        let mut null_markers = NullMarkers::default();
        if properties.keys().any(|key| key.starts_with(NULL_IF_PREFIX)) {
            for column in &table.columns {
                let Some(json) = properties.get(&null_if_property(column.id)) else { continue };
                // Without its markers, a column rejects them, so a damaged property loses nothing.
                let markers: Vec<String> = serde_json::from_str(json).unwrap_or_default();
                if !markers.is_empty() {
                    null_markers.set(&column.name, markers);
                }
            }
        }
        let provisional = table.columns.iter().filter(|column| is_provisional(properties, column.id));
        let provisional = provisional.map(|column| column.name.to_lowercase()).collect();
        Self { aliases: Aliases::from_properties(properties, table), null_markers, provisional }
    }

    /// Adds the attributes of a new column.
    pub fn declare(&mut self, column: &str, null_markers: Vec<String>, is_provisional: bool) {
        if !null_markers.is_empty() {
            self.null_markers.set(column, null_markers);
        }
        if is_provisional {
            self.provisional.insert(column.to_lowercase());
        }
    }

    pub fn is_provisional(&self, column: &str) -> bool {
        self.provisional.contains(&column.to_lowercase())
    }

    pub fn is_empty(&self) -> bool {
        self.aliases.is_empty() && self.null_markers.is_empty() && self.provisional.is_empty()
    }

    /// The name of one attribute that is set.
    pub fn first_attribute(&self) -> Option<&'static str> {
        if !self.provisional.is_empty() {
            return Some("PROVISIONAL");
        }
        if !self.null_markers.is_empty() {
            return Some("NULL_IF on a column");
        }
        (!self.aliases.is_empty()).then_some("ALIASES")
    }

    /// The attributes of a column in SQL, each after a space.
    pub fn clauses(&self, column: &str) -> String {
        let mut text = String::new();
        if let names @ [_, ..] = self.aliases.of_column(column) {
            text += &format!(" {}", aliases_clause(names));
        }
        if let markers @ [_, ..] = self.null_markers.of_column(column) {
            text += &format!(" {}", null_if_clause(markers));
        }
        if self.is_provisional(column) {
            text += " PROVISIONAL";
        }
        text
    }

    /// The properties that replace the attributes of these columns in a table with the `current` properties.
    ///
    /// # Errors
    /// Invalid input if an alias would belong to two columns; resource exhausted for very long lists.
    pub fn to_properties(
        &self,
        current: &HashMap<String, String>,
        table: &TableSchema,
    ) -> Result<HashMap<String, String>> {
        let mut properties = self.aliases.to_properties(current, table)?;
        for column in &table.columns {
            if self.is_provisional(&column.name) {
                properties.insert(provisional_property(column.id), true.to_string());
            }
            let Some(markers) = self.null_markers.0.get(&column.name.to_lowercase()) else { continue };
            let json = serde_json::json!(markers).to_string();
            if json.len() > MAX_NULL_IF_BYTES {
                return Err(Error::exhausted(format!(
                    "the NULL_IF of column '{}' exceeds {MAX_NULL_IF_BYTES} bytes",
                    column.name
                )));
            }
            properties.insert(null_if_property(column.id), json);
        }
        Ok(properties)
    }
}
