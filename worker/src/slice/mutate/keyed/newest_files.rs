//! Decides the refresh of a table of snapshots by the statistics of its files, without reading a row.
//!
//! Such a table has no key, and keeps all changes with the greatest sequence. Usually these fill whole data files, and are newer
//! than every row of the table. Other cases take the general path.

use iceberg::spec::Datum;
use stevedore_query::scans::positions::Positions;
use stevedore_query::scans::table_scan::DataFileInfo;

use super::Keyed;
use super::scans::Table;

/// The statistics of the sequence column in one data file.
struct SequenceBounds<'a> {
    /// Set if the file has no NULL and no deleted row.
    least: Option<&'a Datum>,
    greatest: &'a Datum,
}

/// `None` unless every file has an upper bound.
fn bounds_of_files<'a>(table: &'a Table, column: &str) -> Option<Vec<SequenceBounds<'a>>> {
    let id = table.column_like(column)?.id;
    let bounds = |file: &'a DataFileInfo| {
        let statistics = file.file.entry.data_file();
        let is_whole =
            file.deletes.is_empty() && file.rows > 0 && statistics.null_value_counts().get(&id) == Some(&0);
        let least = statistics.lower_bounds().get(&id).filter(|_| is_whole);
        Some(SequenceBounds { least, greatest: statistics.upper_bounds().get(&id)? })
    };
    table.files.iter().map(bounds).collect()
}

impl Keyed<'_> {
    /// The winners in the slice's share, if statistics prove that they replace all rows of the table.
    pub(super) fn winners_by_statistics(&self) -> Option<Positions> {
        let rules = &self.rules;
        let [sequence] = rules.sequence.as_slice() else { return None };
        let has_conditions = !self.work.delete_when.is_empty() || !self.work.filter.is_empty();
        // Bounds leave out NaN.
        if !rules.with_ties
            || !rules.keys.is_empty()
            || has_conditions
            || sequence.ty.to_arrow().is_floating()
        {
            return None;
        }
        let changes = bounds_of_files(&self.changes, &sequence.name)?;
        let newest = changes.iter().map(|bounds| bounds.greatest).reduce(|a, b| if b > a { b } else { a })?;
        let old_rows = bounds_of_files(&self.target, &sequence.name)?;
        let are_counted = self.target.files.iter().all(|file| file.live_rows().is_some());
        if !are_counted || !old_rows.iter().all(|bounds| bounds.greatest < newest) {
            return None;
        }
        let mut winners = Positions::default();
        for ((index, file), bounds) in (0..).zip(&self.changes.files).zip(changes) {
            let loses = bounds.greatest < newest;
            if !loses && bounds.least != Some(newest) {
                return None;
            }
            if !loses && self.share.has(index) {
                winners.insert_rows(index, 0..file.rows);
            }
        }
        Some(winners)
    }
}
