//! The names that the user gives to the fields of files without a header.
//!
//! Inference calls them `c1`, `c2` and so on. They get their names when the plan is finished.

use stevedore_types::drift::SampleProfile;
use stevedore_types::schema::Column;
use stevedore_types::wording::counted;
use stevedore_types::{Error, Result};

use super::Plan;
use crate::Detected;

const RAGGED_ROWS: &str = "ERROR_ON_COLUMN_COUNT_MISMATCH";

/// Empty if the user has named no field.
#[derive(Debug, Clone, Copy)]
pub struct FieldNames<'a>(pub &'a [String]);

impl FieldNames<'_> {
    /// Each name that inference gives, with the user's.
    fn pairs(&self) -> impl Iterator<Item = (String, &String)> {
        self.0.iter().zip(1..).map(|(name, position)| (format!("c{position}"), name))
    }

    /// The name that inference gives to the field.
    pub(super) fn inferred(self, name: &str) -> String {
        let found = self.pairs().find(|(_, own)| own.to_lowercase() == name.to_lowercase());
        found.map_or_else(|| name.to_owned(), |(inferred, _)| inferred)
    }

    fn rename(self, inferred: &mut String) {
        if let Some((_, name)) = self.pairs().find(|(own, _)| own == inferred) {
            inferred.clone_from(name);
        }
    }

    pub fn rename_in(self, profile: &mut SampleProfile) {
        let names = profile.fields.iter_mut().map(|field| &mut field.name).chain(&mut profile.partial);
        names.for_each(|name| self.rename(name));
    }

    /// # Errors
    /// The files have names of their own, or another number of fields.
    pub(super) fn check(self, detected: &Detected) -> Result<()> {
        let (format, count) = (&detected.format, self.0.len());
        if count == 0 {
            return Ok(());
        }
        if !format.kind.is_delimited() || format.has_header() {
            return Err(Error::invalid("column names were given, but the files name their own fields")
                .hint("give names only for text or sheets without a header"));
        }
        for file in detected.sample.iter().filter(|file| file.field_count > 0 && !format.allows_ragged_rows())
        {
            if file.field_count != count && !file.has_open_end_after(count) {
                return Err(Error::invalid(format!(
                    "file '{}' has {} ({}), but {} given",
                    file.base_name(),
                    counted(file.field_count as u64, "field"),
                    file.display_record(),
                    if count == 1 {
                        "1 column name was".to_owned()
                    } else {
                        format!("{count} column names were")
                    }
                ))
                .hint("give one name for each field, in their order"));
            }
        }
        Ok(())
    }

    /// Lets a delimiter end each line, if the field after it has no column. A value there is then a warning.
    ///
    /// `known` has the columns of an existing table. Returns the name that inference gives to that field.
    pub(super) fn allow_open_end(self, detected: &mut Detected, known: &[Column]) -> Option<String> {
        let count = if self.0.is_empty() { known.len() } else { self.0.len() };
        let mut files = detected.sample.iter().filter(|file| file.field_count > 0).peekable();
        let has_open_end = files.peek().is_some() && files.all(|file| file.has_open_end_after(count));
        let format = &mut detected.format;
        if count == 0 || !has_open_end || format.has_header() || format.has_any(&[RAGGED_ROWS, "FIELD_COUNT"])
        {
            return None;
        }
        *format = format.clone().or(RAGGED_ROWS, "FALSE");
        Some(format!("c{}", count + 1))
    }

    /// `known` has the columns of an existing table.
    pub(super) fn apply(self, plan: &mut Plan, known: &[Column]) {
        if self.0.is_empty() {
            return;
        }
        let Some(columns) = &mut plan.new_columns else {
            let is_same = |(column, name): (&Column, &String)| column.has_name(name);
            if known.len() != self.0.len() || !known.iter().zip(self.0).all(is_same) {
                let in_table = |name: &String| {
                    known
                        .iter()
                        .find(|column| column.has_name(name))
                        .map_or(name.clone(), |column| column.name.clone())
                };
                plan.target_columns = self.0.iter().map(in_table).collect();
            }
            return;
        };
        let inferred = std::mem::take(&mut plan.field_options);
        for column in columns {
            let markers = inferred.null_markers.of_column(&column.name).to_vec();
            let is_provisional = inferred.is_provisional(&column.name);
            self.rename(&mut column.name);
            plan.field_options.declare(&column.name, markers, is_provisional);
        }
        plan.profile.iter_mut().for_each(|profile| self.rename_in(profile));
        for note in &mut plan.notes {
            note.diagnostic.column.iter_mut().for_each(|name| self.rename(name));
            for (inferred, name) in self.pairs() {
                note.text = note.text.replace(&format!("'{inferred}'"), &format!("'{name}'"));
            }
        }
    }
}
