//! Marks the start of a full load of AWS DMS, which only the name of a file shows, and checks its times.

use arrow::array::{AsArray, BooleanArray, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::compute::nullif;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_format::{ChangeFormat, FullLoadFile};
use stevedore_types::uploaded_file::split_upload_path;

use super::{reads_field, report_unsafe_setting};
use crate::spec::{DecodeSpec, DecodedBatch};

/// `name` is a file's name in its stage or location, or the path of an archive member.
fn full_load_file(name: &str) -> Option<FullLoadFile> {
    FullLoadFile::from_path(split_upload_path(name).map_or(name, |(_, local)| local))
}

/// If the batch's file or archive member is from a full load, also returns the number of its first record.
fn origin_of(decoded: &DecodedBatch, name: &str) -> Option<(FullLoadFile, u64)> {
    let Some(member) = &decoded.member else { return Some((full_load_file(name)?, 0)) };
    // A label keeps the end of a long path.
    let (_, path) = member.label.split_once('\'')?;
    Some((full_load_file(path)?, member.first_row))
}

fn columns_for<'a>(field: &'a str, spec: &'a DecodeSpec) -> impl Iterator<Item = usize> + 'a {
    (0..spec.columns.len()).filter(move |index| reads_field(&spec.columns[*index], field, spec))
}

/// The warning for a file without records, if it is a full load. It has no time that `_resync` could be set to.
pub fn empty_full_load_note(spec: &DecodeSpec, name: &str) -> Option<Note> {
    let sets_resync = spec.format.change_format == Some(ChangeFormat::Dms)
        && columns_for(ChangeFormat::RESYNC, spec).next().is_some();
    if !sets_resync || !full_load_file(name).is_some_and(|file| file.is_first && !file.is_segment) {
        return None;
    }
    let text = format!(
        "the full load '{name}' is empty, so a keyed table keeps any earlier rows; to remove them, insert a row into the \
         change table with any key, _sequence '', _deleted TRUE, and the full load's start in _resync, as 'YYYY-MM-DD HH:MM:SS'"
    );
    Some(Note::new(Diagnostic::from(Code::STALE_KEYED_TABLE).with_file(name), text))
}

/// Reports a full load whose times differ. Keeps `_resync` only in its first record, which the decoders cannot identify.
///
/// `name` is `None` for a part that does not start its file.
pub fn examine_full_load(decoded: &mut DecodedBatch, spec: &DecodeSpec, name: Option<&str>) -> Result<()> {
    let origin = name.and_then(|name| origin_of(decoded, name));
    if origin.is_some() && has_several_times(&decoded.batch, spec) {
        report_unsafe_setting(spec, ChangeFormat::DIFFERENT_TIMES);
    }
    let first = origin.filter(|(file, _)| file.is_first).map(|(_, record)| record);
    for index in columns_for(ChangeFormat::RESYNC, spec) {
        let numbers = &decoded.row_numbers;
        let cleared = BooleanBuffer::collect_bool(numbers.len(), |row| first != Some(numbers[row]));
        let mut arrays = decoded.batch.columns().to_vec();
        arrays[index] = nullif(&arrays[index], &BooleanArray::from(cleared))?;
        decoded.batch = RecordBatch::try_new(decoded.batch.schema(), arrays)?;
    }
    Ok(())
}

fn has_several_times(batch: &RecordBatch, spec: &DecodeSpec) -> bool {
    let column =
        columns_for(ChangeFormat::SEQUENCE, spec).next().and_then(|index| batch.columns().get(index));
    let Some(sequences) = column.and_then(|column| column.as_string_opt::<i32>()) else { return false };
    let mut times = sequences.iter().flatten().map(|sequence| sequence.get(..ChangeFormat::TIME_LENGTH));
    times.next().is_some_and(|first| times.any(|time| time != first))
}
