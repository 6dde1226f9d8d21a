//! What schema evolution changes about reading files: new columns do not relate a file to the table, and some are not written.

use std::collections::{BTreeMap, HashMap};

use parking_lot::Mutex;
use stevedore_decode::spec::SharedColumn;
use stevedore_files::read::ReadOptions;
use stevedore_proto::v1::{CopySource, FileReport, FileTask, TableTarget};
use stevedore_types::diagnostic::{Code, Diagnostic};
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::evolution::EvolutionScope;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::{Error, Result};

use super::Ready;

pub(super) struct Evolving {
    pub(super) shared: SharedColumn,
    /// See [`EvolutionScope::new`].
    pub(super) new_columns: Vec<String>,
    /// See [`EvolutionScope::is_unexamined`].
    pub(super) is_unexamined: bool,
    /// See [`EvolutionScope::unwritten`].
    unwritten: Vec<Column>,
    /// For the index of a file, an unwritten column in which it has a value.
    dropped: Mutex<BTreeMap<usize, usize>>,
}

impl Evolving {
    pub(super) fn new(
        source: &CopySource,
        target: &TableTarget,
        settings: &HashMap<String, String>,
    ) -> Result<Self> {
        let scope = EvolutionScope::of(&target.properties)?.filter(|_| source.evolves);
        let rules = PlanOptions::from_settings(settings)?.load_rules;
        let shared = match &scope {
            _ if rules.allows_unrelated_files => SharedColumn::Optional,
            Some(scope) if scope.has_rows => SharedColumn::Besides(scope.new.iter().cloned().collect()),
            Some(_) => SharedColumn::Besides(Default::default()),
            None => SharedColumn::UnlessEvolving,
        };
        let EvolutionScope { new: new_columns, unwritten, is_unexamined, .. } = scope.unwrap_or_default();
        Ok(Self { shared, new_columns, is_unexamined, unwritten, dropped: Mutex::default() })
    }

    /// The columns that are decoded.
    pub(super) fn extended(&self, table: &TableSchema) -> TableSchema {
        TableSchema { columns: [&table.columns[..], &self.unwritten].concat() }
    }

    /// Rows must not bypass [`Self::written`]. Joined files would count as related by a value in a new column, and each file is
    /// examined for a renamed field.
    pub(super) fn read_options(&self, options: ReadOptions) -> ReadOptions {
        if !self.unwritten.is_empty() {
            return ReadOptions { stored: None, joining: None, defaults: None, ..options };
        }
        if self.new_columns.is_empty() { options } else { ReadOptions { joining: None, ..options } }
    }

    /// Removes the unwritten columns from rows.
    pub(super) fn written(&self, file: usize, mut event: Ready) -> Ready {
        if let Ready::Rows(rows) = &mut event {
            for column in (0..self.unwritten.len()).rev() {
                let values = rows.batch.remove_column(rows.batch.num_columns() - 1);
                if values.logical_null_count() < values.len() {
                    self.dropped.lock().insert(file, column);
                }
            }
        }
        event
    }

    /// Fails if a file would be loaded without some of its values.
    pub(super) fn check(&self, tasks: &[FileTask], reports: &[FileReport]) -> Result<()> {
        let dropped = self.dropped.lock();
        let Some((file, column)) = dropped.iter().find(|(file, _)| reports[**file].rows > 0) else {
            return Ok(());
        };
        let name = &self.unwritten[*column].name;
        Err(Error::invalid(format!(
            "field '{name}' is not a column of the table, and schema evolution found it only in files that did not load"
        ))
        .diagnosed(Diagnostic::from(Code::UNKNOWN_FIELD).with_value(name))
        .in_file(&tasks[*file].name)
        .hint(
            "add the column with ALTER TABLE … ADD COLUMN",
        ))
    }
}
