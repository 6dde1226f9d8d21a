//! Finds a column that is renamed within a JSON change file. A change has all columns of its row, so one record is evidence enough.

use stevedore_types::diagnostic::{Code, Note};

use super::Unbound;
use crate::changes::json::is_delete;
use crate::ndjson::records::Records;
use crate::spec::DecodeSpec;

/// Reports the first record that lacks a column, and has one that schema evolution adds. `slots` has the field of each column.
pub(crate) fn report_renamed_column(
    records: &Records<'_>,
    bytes: &[u8],
    slots: &[Option<usize>],
    spec: &DecodeSpec,
) {
    if !spec.of_table || !spec.contract.has_new_columns() {
        return;
    }
    let mut unbound = Unbound::default();
    for row in (0..records.rows()).filter(|row| records.record(*row).is_some()) {
        let is_missing =
            |column: &usize| slots[*column].is_some_and(|slot| records.value(row, slot).is_none());
        let missing = || (0..slots.len()).filter(is_missing);
        if missing().eq(unbound.columns.iter().copied()) || is_delete(records, row, bytes) {
            continue;
        }
        unbound.columns = missing().collect();
        let mut notes = unbound.mismatches(spec).into_iter().map(|mismatch| mismatch.note(spec));
        if let Some(note) = notes.find(|note| note.diagnostic.code == Code::PROBABLE_RENAME) {
            let line = records.lines()[row];
            return spec.report_note(Note::new(
                note.diagnostic.with_line(line),
                format!("at line {line}, {}", note.text),
            ));
        }
    }
}
