//! Marks the start of a full load of AWS DMS, which only the name of a file shows.

use arrow::array::{BooleanArray, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::compute::nullif;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_format::ChangeFormat;
use stevedore_types::uploaded_file::split_upload_path;

use super::reads_resync;
use crate::spec::{DecodeSpec, DecodedBatch};

const FIRST_FILE: &str = "LOAD00000001.";

/// `name` is a file's name in its stage or location, or the path of an archive member.
fn is_first_file(name: &str) -> bool {
    let original = split_upload_path(name).map_or(name, |(_, local)| local);
    original.rsplit('/').next().is_some_and(|base| base.starts_with(FIRST_FILE))
}

/// The number of the record that starts a full load, if the batch's file or archive member has it.
fn first_record(decoded: &DecodedBatch, name: &str) -> Option<u64> {
    let Some(member) = decoded.member() else { return is_first_file(name).then_some(0) };
    // A label keeps the end of a long path.
    let (_, path) = member.label.split_once('\'')?;
    is_first_file(path).then_some(member.first_row)
}

/// The warning for a file without records, if it is a full load. It has no time that `_resync` could be set to.
pub fn empty_full_load_note(spec: &DecodeSpec, name: &str) -> Option<Note> {
    let sets_resync = spec.format.change_format == Some(ChangeFormat::Dms)
        && spec.columns.iter().any(|column| reads_resync(column, spec));
    if !sets_resync || !is_first_file(name) {
        return None;
    }
    let text = format!(
        "the full load '{name}' is empty, so a keyed table keeps any earlier rows; to remove them, insert a row into the \
         change table with any key, _sequence '', _deleted TRUE, and the full load's start in _resync, as 'YYYY-MM-DD HH:MM:SS'"
    );
    Some(Note::new(Diagnostic::from(Code::STALE_KEYED_TABLE).with_file(name), text))
}

/// Keeps `_resync` only in the first record of a full load, which the decoders cannot identify. The times of
/// its other records may be later, and would void the records before them.
///
/// `name` is `None` for a part that does not start its file.
pub fn keep_first_resync(decoded: &mut DecodedBatch, spec: &DecodeSpec, name: Option<&str>) -> Result<()> {
    let first = name.and_then(|name| first_record(decoded, name));
    for (index, _) in spec.columns.iter().enumerate().filter(|(_, column)| reads_resync(column, spec)) {
        let numbers = &decoded.row_numbers;
        let cleared = BooleanBuffer::collect_bool(numbers.len(), |row| first != Some(numbers[row]));
        let mut arrays = decoded.batch.columns().to_vec();
        arrays[index] = nullif(&arrays[index], &BooleanArray::from(cleared))?;
        decoded.batch = RecordBatch::try_new(decoded.batch.schema(), arrays)?;
    }
    Ok(())
}
