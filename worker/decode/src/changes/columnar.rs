//! Flattens the change records of Avro and Parquet files. The arrays of the source row are passed on without being copied, if
//! possible.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanBuilder, RecordBatch, StringArray, StringBuilder};
use arrow::compute;
use arrow::datatypes::{DataType, Field};
use serde_json::Value;
use stevedore_types::error::{Error, Result};
use stevedore_types::file_format::{ChangeFormat, FileFormat};
use stevedore_types::sql_type::SqlType;

use super::datastream::{self, METADATA, PAYLOAD, SORT_KEYS, describe_missing};
use super::json::Change;
use super::{added_fields, check_field_name, debezium, dms, reads_field};
use crate::columnar::{FileColumn, normalized_field, settle};
use crate::fault::Fault;
use crate::spec::{CastOptions, DecodeSpec, OutputColumn};
use crate::variant::JsonWriter;
use crate::variant::scan::unescape;

/// Where a file's columns hold the parts of a change.
pub(crate) enum ChangeLayout {
    Debezium(debezium::columnar::Layout),
    Dms(dms::Envelope),
    Datastream { payload: usize, sort_keys: usize, metadata: usize },
}

pub(crate) struct FlatBatch {
    pub(crate) batch: RecordBatch,
    /// The rows of the batch that are not valid changes.
    pub(crate) faults: Vec<(usize, Fault)>,
}

/// Replaces the columns of a change file with those of its flat records. Does nothing without CHANGE_FORMAT.
/// `avro_schema` describes the file's records, or is null.
///
/// # Errors
/// The file is not from this producer, or a source column has a reserved name.
pub(crate) fn flatten_columns(
    columns: &mut Vec<FileColumn>,
    avro_schema: &Value,
    format: &FileFormat,
) -> Result<Option<ChangeLayout>> {
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    let layout = match format.change_format {
        None => return Ok(None),
        Some(ChangeFormat::Dms) => {
            let envelope = dms::Envelope::locate(&names, format)?;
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
        Some(ChangeFormat::Debezium) => {
            ChangeLayout::Debezium(debezium::columnar::Layout::new(columns, avro_schema, format)?)
        }
    };
    for column in columns.iter_mut() {
        check_field_name(&column.name).map_err(Error::bad_data)?;
        // A delete may have only the key.
        column.field.set_nullable(true);
    }
    let added = added_fields(format).map(|(name, ty)| ty.to_field(name, name == ChangeFormat::RESYNC));
    columns.extend(added.map(|field| FileColumn::unchecked(field, None)));
    Ok(Some(layout))
}

/// Removes the added fields that a table may lack, unless they are read by name. Returns the positions of the remaining columns.
pub(crate) fn omit_unread_fields(columns: &mut Vec<FileColumn>, spec: &DecodeSpec) -> Vec<usize> {
    let is_kept = |FileColumn { name, .. }: &FileColumn| {
        !spec.format.is_optional_change_field(name)
            || spec.matched_columns().iter().any(|column| reads_field(column, name, spec))
    };
    let positions = (0..columns.len()).filter(|position| is_kept(&columns[*position])).collect();
    columns.retain(is_kept);
    positions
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
    /// Converts a batch of all columns of the file to the columns of [`flatten_columns`], and removes the numbers of tombstones.
    /// `readers` has, for each of those columns, the requested one that takes it and its type.
    pub(crate) fn flatten(
        &self,
        batch: &RecordBatch,
        row_numbers: &mut Vec<u64>,
        readers: &[Option<(&OutputColumn, &SqlType)>],
        spec: &DecodeSpec,
    ) -> Result<FlatBatch> {
        match self {
            Self::Debezium(layout) => {
                let Some(is_event) = layout.events_in(batch) else {
                    return layout.flatten(batch, readers, spec);
                };
                let mut flags = is_event.values().iter();
                row_numbers.retain(|_| flags.next().unwrap_or_default());
                layout.flatten(&compute::filter_record_batch(batch, &is_event)?, readers, spec)
            }
            Self::Dms(envelope) => flatten_dms(batch, envelope, row_numbers, &spec.format),
            Self::Datastream { payload, sort_keys, metadata } => {
                let writer =
                    |position: usize| json_writer(batch.column(position), batch.schema_ref().field(position));
                flatten_datastream(
                    batch.column(*payload),
                    &writer(*sort_keys)?,
                    &writer(*metadata)?,
                    &spec.format,
                )
            }
        }
    }
}

fn flatten_dms(
    batch: &RecordBatch,
    envelope: &dms::Envelope,
    row_numbers: &[u64],
    format: &FileFormat,
) -> Result<FlatBatch> {
    let [operations, times, counters] = envelope.positions().map(|position| text_column(batch, position));
    let columns = [operations?, times?, counters?];
    let mut added = AddedColumns::new(format);
    let mut change = Change::default();
    for (row, number) in row_numbers.iter().enumerate() {
        let values = columns.each_ref().map(|texts| if texts.is_valid(row) { texts.value(row) } else { "" });
        change.clear();
        change.resync.extend(envelope.resync(values).filter(|_| *number == 0));
        let read = envelope.read(values, &mut change.sequence).map(|is_delete| change.is_delete = is_delete);
        added.push(read.map(|()| &change));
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
    format: &FileFormat,
) -> Result<FlatBatch> {
    let payload = payload.as_struct_opt().ok_or_else(|| not_an_event(PAYLOAD))?;
    let mut added = AddedColumns::new(format);
    let mut change = Change::default();
    let mut json = String::new();
    for row in 0..payload.len() {
        json.clear();
        sort_keys.write(row, &mut json);
        let keys_end = json.len();
        metadata.write(row, &mut json);
        change.clear();
        let is_delete = match payload.is_valid(row) {
            true => datastream::read_envelope(&json[..keys_end], &json[keys_end..], &mut change.sequence),
            false => Err(describe_missing(PAYLOAD)),
        };
        let read = is_delete.map(|is_delete| change.is_delete = is_delete);
        added.push(read.map(|()| &change));
    }
    added.finish(payload.columns().to_vec())
}

pub(super) fn json_writer(array: &ArrayRef, field: &Field) -> Result<JsonWriter> {
    let options = CastOptions::default();
    JsonWriter::new(&settle(array, field, &options)?, &normalized_field(field), &options)
}

/// Builds the columns that follow the source row.
#[derive(Default)]
pub(super) struct AddedColumns {
    rows: usize,
    sequences: StringBuilder,
    deleted: BooleanBuilder,
    resyncs: StringBuilder,
    source_tables: Option<StringBuilder>,
    faults: Vec<(usize, Fault)>,
}

impl AddedColumns {
    pub(super) fn new(format: &FileFormat) -> Self {
        Self { source_tables: format.has_source_table().then(StringBuilder::new), ..Self::default() }
    }

    /// Adds a row, or the reason why it is not a valid change.
    pub(super) fn push(&mut self, change: Result<&Change, String>) {
        let change = change.map_err(|reason| self.reject(self.rows, reason)).ok();
        self.rows += 1;
        self.sequences.append_option(change.map(|change| &change.sequence));
        self.deleted.append_option(change.map(|change| change.is_delete));
        self.resyncs.append_option(change.map(|change| &change.resync).filter(|resync| !resync.is_empty()));
        if let Some(tables) = &mut self.source_tables {
            tables.append_option(change.map(|change| unescape(&change.source_table)));
        }
    }

    pub(super) fn reject(&mut self, row: usize, reason: String) {
        self.faults.push((row, Fault::malformed(reason)));
    }

    pub(super) fn finish(mut self, mut columns: Vec<ArrayRef>) -> Result<FlatBatch> {
        columns.push(Arc::new(self.sequences.finish()));
        columns.push(Arc::new(self.deleted.finish()));
        columns.push(Arc::new(self.resyncs.finish()));
        columns.extend(self.source_tables.map(|mut tables| Arc::new(tables.finish()) as ArrayRef));
        let batch = RecordBatch::try_from_iter(columns.into_iter().map(|column| ("", column)))
            .map_err(|error| Error::internal(format!("change records cannot be flattened: {error}")))?;
        Ok(FlatBatch { batch, faults: self.faults })
    }
}
