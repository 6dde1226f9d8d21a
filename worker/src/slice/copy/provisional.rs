//! Finds the files that have values for a PROVISIONAL column, which must get its type before they load.

use std::collections::{BTreeSet, HashMap};

use parking_lot::Mutex;
use stevedore_files::read::ReadOptions;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::load_rules::LoadRules;
use stevedore_types::schema::TableSchema;

use super::Ready;

pub(super) struct FirstValues {
    /// The position of each such column in the table, and its name.
    columns: Vec<(usize, String)>,
    /// By the index of a file.
    found: Mutex<HashMap<usize, BTreeSet<String>>>,
}

impl FirstValues {
    pub(super) fn new(table: &TableSchema, rules: &LoadRules) -> Self {
        let names = table.columns.iter().map(|column| column.name.clone()).enumerate();
        let columns = names.filter(|(_, name)| rules.provisional.contains(&name.to_lowercase())).collect();
        Self { columns, found: Mutex::default() }
    }

    /// Rows must not bypass [`Self::examine`].
    pub(super) fn read_options(&self, options: ReadOptions) -> ReadOptions {
        if self.columns.is_empty() {
            return options;
        }
        ReadOptions { stored: None, joining: None, defaults: None, ..options }
    }

    pub(super) fn examine(&self, file: usize, event: &Ready) {
        let Ready::Rows(rows) = event else { return };
        for (position, name) in &self.columns {
            let values = rows.batch.columns().get(*position);
            if values.is_some_and(|values| values.logical_null_count() < values.len()) {
                self.found.lock().entry(file).or_default().insert(name.clone());
            }
        }
    }

    pub(super) fn columns_of(&self, file: usize) -> BTreeSet<String> {
        self.found.lock().get(&file).cloned().unwrap_or_default()
    }

    pub(super) fn note(&self, file: usize) -> Option<Note> {
        let column = self.columns_of(file).pop_first()?;
        let text = format!(
            "the PROVISIONAL column '{column}' has its first values; state its type with ALTER TABLE … MODIFY COLUMN"
        );
        Some(Note::new(Diagnostic::from(Code::FIRST_VALUES).with_column(&column), text))
    }
}
