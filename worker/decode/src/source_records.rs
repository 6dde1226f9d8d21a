//! Keeps the source records of a batch, so that a row can be shown as it is in its file if the decoder or a later step rejects
//! it.
//!
//! With [`DecodeSpec::keeps_records`], each batch has an extra last column: a dictionary whose values are all records of the
//! batch, including the rejected ones. Its keys are NULL, so it adds no value to any row. The records share the memory of the
//! text block or of the file's columns, and only those that are asked for are formatted.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, DictionaryArray, LargeStringArray, LargeStringBuilder,
    RecordBatch, StructArray, UInt8Array,
};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{Field, Schema};
use bytes::Bytes;
use stevedore_types::{Error, Result};

use crate::cast;
use crate::csv::dialect::Dialect;
use crate::spec::{CastOptions, DecodeSpec, DecodedBatch, RowError};
use crate::variant::{JsonWriter, push_escaped};

/// The maximum size of a formatted record, including [`TRUNCATED`].
const MAX_BYTES: usize = 64 << 10;
/// Ends a record that exceeds the maximum size.
pub const TRUNCATED: &str = "…[truncated]";

/// The records of one batch.
#[derive(Debug)]
pub struct SourceRecords {
    /// A struct of the file's columns, or pieces of text in which records alternate with the gaps between them.
    values: ArrayRef,
    /// The row number of each record, ascending.
    rows: Vec<u64>,
}

impl SourceRecords {
    /// Removes the records from a batch that was decoded with [`DecodeSpec::keeps_records`].
    ///
    /// # Errors
    /// Internal if the batch has no records.
    pub fn detach(decoded: &mut DecodedBatch) -> Result<Self> {
        let last = decoded.batch.num_columns().checked_sub(1).ok_or_else(not_kept)?;
        let column = decoded.batch.remove_column(last);
        let values = Arc::clone(column.as_any_dictionary_opt().ok_or_else(not_kept)?.values());
        let mut rows = decoded.row_numbers.clone();
        rows.extend(decoded.errors.iter().map(|error| error.row));
        rows.sort();
        Ok(Self { values, rows })
    }

    /// Formats the record of each error in at most 64 KiB. Text is returned without its record delimiter, and with `\xNN` for
    /// bytes that are not UTF-8. A row of a binary format becomes a JSON object.
    ///
    /// # Errors
    /// Internal if a row is not in the batch.
    pub fn format(&self, errors: &[RowError], spec: &DecodeSpec) -> Result<Vec<String>> {
        let rows: Vec<u64> = errors.iter().map(|error| error.row).collect();
        Ok(self.format_rows(&rows, spec)?.iter().flatten().map(str::to_owned).collect())
    }

    /// Like [`Self::format`], for row numbers.
    pub fn format_rows(&self, rows: &[u64], spec: &DecodeSpec) -> Result<LargeStringArray> {
        // Several rows of one record may be rejected.
        let by_record = rows.chunk_by(|a, b| a == b);
        let indexes = by_record.clone().map(|rows| self.index_of(rows[0])).collect::<Result<Vec<_>>>()?;
        let mut texts = LargeStringBuilder::with_capacity(rows.len(), 0);
        let mut append = |text: &str, rows: &[u64]| rows.iter().for_each(|_| texts.append_value(text));
        if let Some(columns) = self.values.as_struct_opt() {
            for (object, rows) in json_objects(columns, &indexes, &spec.cast).into_iter().zip(by_record) {
                append(&object, rows);
            }
        } else {
            let pieces = self.values.as_binary_opt::<i32>().ok_or_else(not_kept)?;
            let dialect = spec.format.kind.is_delimited().then(|| Dialect::new(&spec.format));
            for (index, rows) in indexes.into_iter().zip(by_record) {
                append(&escaped(first_record(pieces.value(2 * index), dialect.as_ref())), rows);
            }
        }
        Ok(texts.finish())
    }

    fn index_of(&self, row: u64) -> Result<usize> {
        // Rows are consecutive unless the decoder filters them.
        let guess = self.rows.first().map_or(0, |first| row.saturating_sub(*first)) as usize;
        if self.rows.get(guess) == Some(&row) {
            return Ok(guess);
        }
        self.rows.binary_search(&row).map_err(|_| not_kept())
    }
}

fn not_kept() -> Error {
    Error::internal("the decoder did not keep the source record of a row")
}

/// Adds the text of its records to a batch. `bounds` has the start and the end of each record in `block`. A CSV or TSV record
/// may extend to the start of the next one.
pub(crate) fn attach_text(batch: &RecordBatch, block: &Bytes, bounds: &[usize]) -> Result<RecordBatch> {
    let (Some(&start), Some(&end)) = (bounds.first(), bounds.last()) else {
        return attach(batch, Arc::new(BinaryArray::new_null(0)));
    };
    let offsets = OffsetBuffer::new(bounds.iter().map(|at| (at - start) as i32).collect());
    attach(batch, Arc::new(BinaryArray::try_new(offsets, block.slice(start..end).into(), None)?))
}

/// Adds the file's columns to a batch. They have `rows` rows, including the rejected ones.
pub(crate) fn attach_columns(
    batch: &RecordBatch,
    columns: impl Iterator<Item = (Field, ArrayRef)>,
    rows: usize,
) -> Result<RecordBatch> {
    let (fields, arrays): (Vec<Field>, Vec<ArrayRef>) = columns
        .map(|(field, array)| (field.with_data_type(array.data_type().clone()).with_nullable(true), array))
        .unzip();
    attach(batch, Arc::new(StructArray::try_new_with_length(fields.into(), arrays, None, rows)?))
}

fn attach(batch: &RecordBatch, records: ArrayRef) -> Result<RecordBatch> {
    let column = DictionaryArray::try_new(UInt8Array::new_null(batch.num_rows()), records)?;
    let (mut fields, mut columns) = (batch.schema_ref().fields().to_vec(), batch.columns().to_vec());
    fields.push(Arc::new(Field::new("records", column.data_type().clone(), true)));
    columns.push(Arc::new(column));
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)
}

/// Removes the record delimiter, and any blank lines and comments after it.
fn first_record<'a>(text: &'a [u8], dialect: Option<&Dialect>) -> &'a [u8] {
    let Some(dialect) = dialect else { return text.strip_suffix(b"\r").unwrap_or(text) };
    if let Some(record) = dialect.plain_record(text) {
        return record;
    }
    let mut end = 0;
    dialect.walk(text, 0, |field_end| end = field_end);
    &text[..end]
}

fn escaped(record: &[u8]) -> Cow<'_, str> {
    if record.len() <= MAX_BYTES
        && let Ok(text) = std::str::from_utf8(record)
    {
        return text.into();
    }
    let mut text = String::new();
    for chunk in record[..record.len().min(MAX_BYTES + 1)].utf8_chunks() {
        text.push_str(chunk.valid());
        for byte in chunk.invalid() {
            let _ = write!(text, "\\x{byte:02X}");
        }
    }
    truncated(text).into()
}

fn truncated(mut text: String) -> String {
    if text.len() > MAX_BYTES {
        text.truncate(text.floor_char_boundary(MAX_BYTES - TRUNCATED.len()));
        text.push_str(TRUNCATED);
        text.shrink_to_fit();
    }
    text
}

/// Writes some rows as objects whose members are in the order of the file's columns.
fn json_objects(rows: &StructArray, indexes: &[usize], options: &CastOptions) -> Vec<String> {
    let (Some(first), Some(last)) = (indexes.iter().min(), indexes.iter().max()) else { return Vec::new() };
    let mut objects = vec![String::from("{"); indexes.len()];
    for (field, column) in rows.fields().iter().zip(rows.columns()) {
        let column = column.slice(*first, last + 1 - first);
        let (writer, nulls) = (JsonWriter::new(&column, field, options).ok(), column.logical_nulls());
        for (object, index) in objects.iter_mut().zip(indexes).filter(|(object, _)| object.len() <= MAX_BYTES)
        {
            if object.len() > 1 {
                object.push(',');
            }
            push_escaped(field.name(), object);
            object.push(':');
            let (start, row) = (object.len(), index - first);
            match &writer {
                Some(writer) => writer.write(row, object),
                None => object.push_str("null"),
            }
            // A value that its own SQL type cannot hold is likely the reason for the rejection, so it must not appear as NULL.
            if object.get(start..) == Some("null") && nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) {
                object.truncate(start);
                push_escaped(&cast::show(&column, row), object);
            }
        }
    }
    objects.into_iter().map(|object| truncated(object + "}")).collect()
}
