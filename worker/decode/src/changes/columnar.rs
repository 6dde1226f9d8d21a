//! Flattens the change records of formats with typed columns: DMS's Parquet and Datastream's Avro. The arrays of the source row
//! are passed on without being copied.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanBuilder, RecordBatch, StringArray, StringBuilder};
use arrow::compute;
use arrow::datatypes::{DataType, Field};
use stevedore_types::error::{Error, Result};
use stevedore_types::file_format::{ChangeFormat, FileFormat};

use super::datastream::{self, METADATA, PAYLOAD, SORT_KEYS, describe_missing};
use super::{FIELDS, check_field_name, dms, reads_resync};
use crate::columnar::{FileColumn, normalized_field, settle};
use crate::fault::Fault;
use crate::spec::{CastOptions, DecodeSpec};
use crate::variant::JsonWriter;

/// Where a file's columns hold the parts of a change.
pub(crate) enum ChangeLayout {
    Dms(dms::Envelope),
    Datastream { payload: usize, sort_keys: usize, metadata: usize },
}

pub(crate) struct FlatBatch {
    pub(crate) batch: RecordBatch,
    /// The rows of the batch that are not valid changes.
    pub(crate) faults: Vec<(usize, Fault)>,
}

/// Replaces the columns of a change file with those of its flat records. Does nothing without CHANGE_FORMAT.
///
/// # Errors
/// The file is not from this producer, or a source column has a reserved name.
pub(crate) fn flatten_columns(
    columns: &mut Vec<FileColumn>,
    format: &FileFormat,
) -> Result<Option<ChangeLayout>> {
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    let layout = match format.change_format {
        None => return Ok(None),
        Some(ChangeFormat::Dms) => {
            let envelope = dms::Envelope::locate(&names)?;
            *columns = without_envelope(columns, &envelope);
            ChangeLayout::Dms(envelope)
        }
        Some(ChangeFormat::Datastream) => {
            let find =
                |field| names.iter().position(|name| *name == field).ok_or_else(|| not_an_event(field));
            let payload = find(PAYLOAD)?;
            let sort_keys = find(SORT_KEYS)?;
            let metadata = find(METADATA)?;
            let Some(DataType::Struct(fields)) = columns[payload].raw.as_ref().map(Field::data_type) else {
                return Err(not_an_event(PAYLOAD));
            };
            *columns = fields.iter().map(|field| FileColumn::settled(field.as_ref().clone())).collect();
            ChangeLayout::Datastream { payload, sort_keys, metadata }
        }
        Some(_) => return Err(Error::not_supported("this CHANGE_FORMAT in files other than JSON")),
    };
    for column in columns.iter_mut() {
        check_field_name(&column.name).map_err(Error::bad_data)?;
        // A delete may have only the key.
        column.field.set_nullable(true);
    }
    let added = FIELDS.map(|(name, ty)| ty.to_field(name, name == ChangeFormat::RESYNC));
    columns.extend(added.map(|field| FileColumn::unchecked(field, None)));
    Ok(Some(layout))
}

/// Removes `_resync`, the last flat column, unless it is read by name. A table may lack it.
pub(crate) fn omit_unread_resync(columns: &mut Vec<FileColumn>, spec: &DecodeSpec) {
    if !spec.matched_columns().iter().any(|column| reads_resync(column, spec)) {
        columns.pop();
    }
}

fn not_an_event(field: &str) -> Error {
    Error::bad_data(describe_missing(field))
        .hint("check that Datastream wrote the file, or remove CHANGE_FORMAT")
}

fn without_envelope<T: Clone>(columns: &[T], envelope: &dms::Envelope) -> Vec<T> {
    let kept = (0..columns.len()).filter(|index| !envelope.positions().contains(&Some(*index)));
    kept.map(|index| columns[index].clone()).collect()
}

impl ChangeLayout {
    /// Converts a batch of all columns of the file to the columns of [`flatten_columns`].
    pub(crate) fn flatten(&self, batch: &RecordBatch, row_numbers: &[u64]) -> Result<FlatBatch> {
        match self {
            Self::Dms(envelope) => flatten_dms(batch, envelope, row_numbers),
            Self::Datastream { payload, sort_keys, metadata } => {
                let sort_keys = json_writer(batch, *sort_keys)?;
                let metadata = json_writer(batch, *metadata)?;
                flatten_datastream(batch.column(*payload), &sort_keys, &metadata)
            }
        }
    }
}

fn flatten_dms(batch: &RecordBatch, envelope: &dms::Envelope, row_numbers: &[u64]) -> Result<FlatBatch> {
    let [operations, times, counters] = envelope.positions().map(|position| text_column(batch, position));
    let columns = [operations?, times?, counters?];
    let mut added = AddedColumns::default();
    for (row, number) in row_numbers.iter().enumerate() {
        let values = columns.each_ref().map(|texts| if texts.is_valid(row) { texts.value(row) } else { "" });
        let resync = envelope.resync(values).filter(|_| *number == 0);
        added.push(row, resync, |sequence| envelope.read(values, sequence));
    }
    added.finish(without_envelope(batch.columns(), envelope))
}

fn text_column(batch: &RecordBatch, position: Option<usize>) -> Result<StringArray> {
    let Some(position) = position else { return Ok(StringArray::new_null(batch.num_rows())) };
    let texts = compute::cast(batch.column(position), &DataType::Utf8).map_err(|_| {
        let name = batch.schema_ref().field(position).name();
        Error::bad_data(format!("column '{name}' of the DMS file is not a string"))
    })?;
    Ok(texts.as_string::<i32>().clone())
}

fn flatten_datastream(
    payload: &ArrayRef,
    sort_keys: &JsonWriter,
    metadata: &JsonWriter,
) -> Result<FlatBatch> {
    let payload = payload.as_struct_opt().ok_or_else(|| not_an_event(PAYLOAD))?;
    let mut added = AddedColumns::default();
    let mut json = String::new();
    for row in 0..payload.len() {
        json.clear();
        sort_keys.write(row, &mut json);
        let keys_end = json.len();
        metadata.write(row, &mut json);
        added.push(row, None, |sequence| match payload.is_valid(row) {
            true => datastream::read_envelope(&json[..keys_end], &json[keys_end..], sequence),
            false => Err(describe_missing(PAYLOAD)),
        });
    }
    added.finish(payload.columns().to_vec())
}

fn json_writer(batch: &RecordBatch, position: usize) -> Result<JsonWriter> {
    let options = CastOptions::default();
    let field = batch.schema_ref().field(position);
    let values = settle(batch.column(position), field, &options)?;
    JsonWriter::new(&values, &normalized_field(field), &options)
}

/// Builds the columns that follow the source row.
#[derive(Default)]
struct AddedColumns {
    sequences: StringBuilder,
    deleted: BooleanBuilder,
    resyncs: StringBuilder,
    faults: Vec<(usize, Fault)>,
    buffer: String,
}

impl AddedColumns {
    /// `read` writes the sequence, and returns whether the row is a delete.
    fn push(
        &mut self,
        row: usize,
        resync: Option<&str>,
        read: impl FnOnce(&mut String) -> Result<bool, String>,
    ) {
        self.buffer.clear();
        match read(&mut self.buffer) {
            Ok(is_deleted) => {
                self.sequences.append_value(&self.buffer);
                self.deleted.append_value(is_deleted);
                self.resyncs.append_option(resync);
            }
            Err(reason) => {
                self.sequences.append_null();
                self.deleted.append_null();
                self.resyncs.append_null();
                self.faults.push((row, Fault::malformed(reason)));
            }
        }
    }

    fn finish(mut self, mut columns: Vec<ArrayRef>) -> Result<FlatBatch> {
        columns.push(Arc::new(self.sequences.finish()));
        columns.push(Arc::new(self.deleted.finish()));
        columns.push(Arc::new(self.resyncs.finish()));
        let batch = RecordBatch::try_from_iter(columns.into_iter().map(|column| ("", column)))
            .map_err(|error| Error::internal(format!("change records cannot be flattened: {error}")))?;
        Ok(FlatBatch { batch, faults: self.faults })
    }
}
