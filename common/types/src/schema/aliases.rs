//! ALIASES: the other names that a column has in files. They are stored as a JSON array in `stevedore.aliases.<field id>`.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::{Deserialize, Serialize};

use super::TableSchema;
use crate::{Error, Result};

pub const PREFIX: &str = "stevedore.aliases.";
/// For all columns of a table together. The plan of each load contains them.
const MAX_TOTAL_BYTES: usize = 256 << 10;

pub fn property(field_id: i32) -> String {
    format!("{PREFIX}{field_id}")
}

/// The aliases of columns, by their names in lower case.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Aliases(BTreeMap<String, Vec<String>>);

impl Aliases {
    /// Omits an alias that has become the name of another column, which then takes the field.
    pub fn from_properties(properties: &HashMap<String, String>, table: &TableSchema) -> Self {
        let mut aliases = Self::default();
        if !properties.keys().any(|key| key.starts_with(PREFIX)) {
            return aliases;
        }
        let taken: HashSet<String> = table.columns.iter().map(|column| column.name.to_lowercase()).collect();
        for column in &table.columns {
            let Some(json) = properties.get(&property(column.id)) else { continue };
            let mut names: Vec<String> = serde_json::from_str(json).unwrap_or_default();
            names.retain(|name| {
                name.to_lowercase() == column.name.to_lowercase() || !taken.contains(&name.to_lowercase())
            });
            if !names.is_empty() {
                aliases.set(&column.name, names);
            }
        }
        aliases
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn set(&mut self, column: &str, names: Vec<String>) {
        self.0.insert(column.to_lowercase(), names);
    }

    pub fn of_column(&self, column: &str) -> &[String] {
        if self.is_empty() {
            return &[];
        }
        self.0.get(&column.to_lowercase()).map_or(&[], Vec::as_slice)
    }

    /// The names that the field of a column may have, in order of precedence.
    pub fn names_of<'a>(&'a self, column: &'a str) -> impl Iterator<Item = &'a str> {
        std::iter::once(column).chain(self.of_column(column).iter().map(String::as_str))
    }

    /// The properties that replace the aliases of these columns in a table with the `current` properties.
    ///
    /// # Errors
    /// Invalid input if a name would belong to two columns.
    pub fn to_properties(
        &self,
        current: &HashMap<String, String>,
        table: &TableSchema,
    ) -> Result<HashMap<String, String>> {
        if self.is_empty() {
            return Ok(HashMap::new());
        }
        let mut all = Self::from_properties(current, table);
        all.0.extend(self.0.clone());
        all.validate(table)?;
        let properties = table.columns.iter().filter_map(|column| {
            let names = self.0.get(&column.name.to_lowercase())?;
            Some((property(column.id), serde_json::json!(names).to_string()))
        });
        Ok(properties.collect())
    }

    fn validate(&self, table: &TableSchema) -> Result<()> {
        if self.0.values().flatten().map(String::len).sum::<usize>() > MAX_TOTAL_BYTES {
            return Err(Error::exhausted(format!(
                "the aliases of a table exceed {} KiB",
                MAX_TOTAL_BYTES >> 10
            )));
        }
        let mut owners: HashMap<String, &str> =
            table.columns.iter().map(|column| (column.name.to_lowercase(), column.name.as_str())).collect();
        for column in &table.columns {
            for alias in self.of_column(&column.name) {
                let owner = *owners.entry(alias.to_lowercase()).or_insert(&column.name);
                if owner != column.name {
                    let message = format!(
                        "the alias '{alias}' of column '{}' already names column '{owner}'",
                        column.name
                    );
                    return Err(Error::invalid(message)
                        .hint("a field loads into one column; to merge two columns, copy the values with UPDATE and drop one"));
                }
            }
        }
        Ok(())
    }
}
