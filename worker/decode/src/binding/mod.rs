//! Matches the fields of a file to the columns of a table and to what a SELECT reads, for every format.
//!
//! A header or a schema is bound before its rows are read. JSON has neither, so its decoder collects the same `Unbound` names,
//! which are judged when the file ends. The result is a list of mismatches. This module only describes them: ON_WARNING
//! decides whether the file loads.

mod contract;
mod edges;
mod misfits;
mod mismatch;
mod nested_misfits;
mod paths;
mod preview;
mod selection;
#[cfg(test)]
mod tests;
mod whole_rows;

use stevedore_types::{Error, Result, remedy};

pub use self::contract::Contract;
pub(crate) use self::contract::Need;
pub(crate) use self::edges::{EDGE_RECORDS, Edges};
pub use self::misfits::{add_fault, doubt_fractions, is_accepted};
pub use self::mismatch::unmatched_keys_note;
pub(crate) use self::mismatch::{
    Unbound, missing_columns_note, missing_nested_fields_note, newly_repeated_name,
};
pub use self::nested_misfits::add_nested_misfits;
pub(crate) use self::paths::{PathSearch, Sighting, sightings_in_schema};
pub use self::preview::{Preview, Source, check_file, unmatched_names};
pub use self::selection::{Read, Selection, Step};
pub(crate) use self::whole_rows::report_renamed_column;
use crate::errors::some_names;
use crate::names::{NameIndex, are_of_old_hive};
use crate::spec::{ColumnSource, DecodeSpec};

/// Where the requested columns are among the fields of a header or schema.
#[derive(Debug)]
pub(crate) struct Binding {
    /// For each requested column. `None` if the file lacks it, and for the whole row.
    pub(crate) positions: Vec<Option<usize>>,
    /// The positions of the fields that no column takes.
    pub(crate) unread: Vec<usize>,
}

impl Binding {
    /// A column's own name takes precedence over its aliases.
    ///
    /// # Errors
    /// Bad data if the file has none of the table's columns, lacks a required one, or has several fields for one.
    pub(crate) fn new(fields: &[&str], index: &NameIndex<'_>, spec: &DecodeSpec) -> Result<Self> {
        let mut positions = Vec::with_capacity(spec.columns.len());
        for column in spec.matched_columns() {
            positions.push(match &column.source {
                ColumnSource::Name(name) => find_field(name, fields, index, spec)?,
                ColumnSource::Position(position) => Some(*position),
                ColumnSource::WholeRow => None,
            });
        }
        let mut is_read = vec![false; fields.len()];
        for position in positions.iter().flatten().filter(|position| **position < fields.len()) {
            is_read[*position] = true;
        }
        let unread = (0..fields.len()).filter(|position| !is_read[*position]).collect();
        let binding = Self { positions, unread };
        binding.check(fields, spec)?;
        Ok(binding)
    }

    /// For the fields of several records or files together, in which a column may have several spellings.
    fn of_merged_fields(fields: &[&str], spec: &DecodeSpec) -> Self {
        let index = NameIndex::new(fields.iter().copied());
        let mut positions = Vec::new();
        let mut names = Vec::new();
        for column in spec.matched_columns() {
            positions.push(match &column.source {
                ColumnSource::Name(name) => {
                    names.push(name.as_str());
                    matching_fields(name, &index, spec).first().copied()
                }
                ColumnSource::Position(position) => {
                    Some(*position).filter(|position| *position < fields.len())
                }
                ColumnSource::WholeRow => None,
            });
        }
        let mut unread = spec.contract.fields_besides(&names, fields, spec.case_sensitive);
        unread.retain(|field| !positions.contains(&Some(*field)));
        Self { positions, unread }
    }

    fn check(&self, fields: &[&str], spec: &DecodeSpec) -> Result<()> {
        if !fields.is_empty() && spec.is_unrelated(|column| !self.lacks(column, spec)) {
            return Err(spec.nothing_shared(fields.iter().copied()));
        }
        self.check_required(fields, spec)
    }

    fn lacks(&self, column: usize, spec: &DecodeSpec) -> bool {
        self.positions[column].is_none() && spec.columns[column].source != ColumnSource::WholeRow
    }

    pub(crate) fn unbound(&self, fields: &[&str], spec: &DecodeSpec) -> Unbound {
        let columns = (0..self.positions.len()).filter(|column| self.lacks(*column, spec));
        let unread = self.unread.iter().map(|position| fields[*position].to_owned());
        Unbound::new(columns.collect(), unread.collect(), spec)
    }

    fn check_required(&self, fields: &[&str], spec: &DecodeSpec) -> Result<()> {
        let is_missing =
            |column: &usize| self.lacks(*column, spec) && spec.is_required(&spec.columns[*column]);
        let Some(column) = (0..self.positions.len()).find(is_missing) else { return Ok(()) };
        let name = spec.field_name(column);
        // A single unknown field suggests another delimiter or an error page, and no change to the table.
        let is_unsplit = spec.format.kind.is_delimited() && fields.len() == 1 && self.unread.len() == 1;
        if spec.contract.is_of_load() && is_unsplit {
            return Err(spec.nothing_shared(fields.iter().copied()));
        }
        if let Some(explanation) = self.unbound(fields, spec).explain_required(spec) {
            return Err(Error::bad_data(format!("column '{name}' needs a value, but {explanation}")));
        }
        let fill = match spec.format.kind.is_delimited() {
            true => remedy!("`MISSING_FIELD_AS = NULL` or FIELD_DEFAULT"),
            false => remedy!("`MISSING_FIELD_AS = FIELD_DEFAULT`"),
        };
        let mut hint = remedy!("use {} in the file format to fill in missing columns", fill);
        if spec.of_table && !self.unread.is_empty() {
            hint = remedy!(
                "if it was renamed, add its new name with ALTER TABLE … MODIFY COLUMN … ALIASES ('…'); otherwise {}",
                hint
            );
        }
        let message =
            format!("column '{name}' is not in the file, which has: {}", some_names(fields.iter().copied()));
        Err(Error::bad_data(message).suggest(hint))
    }
}

fn find_field(
    name: &str,
    fields: &[&str],
    index: &NameIndex<'_>,
    spec: &DecodeSpec,
) -> Result<Option<usize>> {
    match matching_fields(name, index, spec) {
        [] => Ok(None),
        [position] => Ok(Some(*position)),
        several => {
            let names = some_names(several.iter().map(|position| fields[*position]));
            Err(Error::bad_data(format!("column '{name}' is ambiguous in the file, which has: {names}"))
                .hint("use COLUMN_MATCH_MODE = CASE_SENSITIVE to distinguish names by case"))
        }
    }
}

/// The fields that have a column's name or, if there are none, its first alias that some field has.
fn matching_fields<'a>(column: &str, index: &'a NameIndex<'_>, spec: &DecodeSpec) -> &'a [usize] {
    let mut matches = spec.contract.names_of(column).map(|name| index.find(name, spec.case_sensitive));
    matches.find(|positions| !positions.is_empty()).unwrap_or_default()
}

/// Old Hive versions wrote ORC files with placeholder names, which load by position. Returns the column for each of the first
/// fields of such a file, and nothing for any other file.
pub(crate) fn columns_for_old_hive<'a>(fields: &[&str], spec: &'a DecodeSpec) -> Vec<&'a str> {
    if !spec.must_share() || !are_of_old_hive(fields.iter().copied()) {
        return Vec::new();
    }
    let binding = Binding::of_merged_fields(fields, spec);
    if (0..binding.positions.len()).any(|column| !binding.lacks(column, spec)) {
        return Vec::new();
    }
    let mut columns: Vec<usize> = (0..spec.matched_columns().len()).collect();
    if fields.len() < columns.len() {
        // Hive stores partition columns only in the path.
        columns.retain(|column| !spec.said_elsewhere.contains(&spec.columns[*column].name));
    }
    columns.into_iter().map(|column| spec.field_name(column)).collect()
}
