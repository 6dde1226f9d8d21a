//! Converts Arrow results to text for display, and to typed records.

use std::fmt;

use arrow::array::RecordBatch;
use arrow::buffer::NullBuffer;
use arrow::json::ArrayWriter;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use futures::TryStreamExt;
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use stevedore_bind::execution::Execution;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

/// The most text that the results of one request hold.
const MAX_BYTES: usize = 8 << 20;
/// What a value takes in memory and in a response, in addition to its text.
const VALUE_OVERHEAD: usize = 32;
const TIMESTAMP: Option<&str> = Some("%Y-%m-%d %H:%M:%S%.f");
const FORMAT: FormatOptions<'static> = FormatOptions::new()
    .with_null("NULL")
    .with_timestamp_format(TIMESTAMP)
    .with_timestamp_tz_format(TIMESTAMP);

#[derive(Debug, Clone, Default, Serialize, JsonSchema)]
pub(crate) struct Column {
    pub(crate) name: String,
    /// The SQL type.
    pub(crate) data_type: String,
}

/// The result of a statement.
#[derive(Debug, Clone, Default, Serialize, JsonSchema)]
pub(crate) struct Rows {
    pub(crate) columns: Vec<Column>,
    /// Values are strings, so that no number loses precision.
    pub(crate) rows: Vec<Vec<Option<String>>>,
    /// Whether the statement has more rows than were returned.
    pub(crate) truncated: bool,
    /// What the user should know although the statement succeeded, such as fields that were not loaded.
    pub(crate) notes: Vec<String>,
}

/// The rows that each result may have, and the bytes that remain for all of them.
pub(crate) struct Limit {
    rows: usize,
    bytes: usize,
}

impl Limit {
    pub(crate) fn new(rows: usize) -> Self {
        Self { rows, bytes: MAX_BYTES }
    }

    /// Formats a row and deducts its size. Returns `None` if it does not fit.
    fn take_row(
        &mut self,
        columns: &[(ArrayFormatter<'_>, Option<NullBuffer>)],
        index: usize,
    ) -> Result<Option<Vec<Option<String>>>> {
        let mut text =
            BoundedText { text: String::new(), room: self.bytes.checked_sub(VALUE_OVERHEAD * columns.len()) };
        let mut row = Vec::with_capacity(columns.len());
        for (formatter, nulls) in columns {
            let is_valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(index));
            let written = is_valid.then(|| formatter.value(index).write(&mut text)).transpose();
            if text.room.is_none() {
                return Ok(None);
            }
            row.push(written?.map(|()| std::mem::take(&mut text.text)));
        }
        self.bytes = text.room.unwrap_or(0);
        Ok(Some(row))
    }
}

/// Accepts text while its JSON encoding fits.
struct BoundedText {
    text: String,
    /// `None` once some text did not fit.
    room: Option<usize>,
}

impl fmt::Write for BoundedText {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let encoded_bytes = |byte| match byte {
            b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
            ..b' ' => 6,
            _ => 1,
        };
        self.room =
            self.room.and_then(|room| text.bytes().map(encoded_bytes).try_fold(room, usize::checked_sub));
        self.room.ok_or(fmt::Error)?;
        self.text.push_str(text);
        Ok(())
    }
}

impl Rows {
    pub(crate) async fn read(execution: &mut Execution, limit: &mut Limit) -> Result<Self> {
        let columns = execution.schema.fields().iter().map(|field| Column {
            name: field.name().clone(),
            data_type: SqlType::from_arrow_field(field)
                .map_or_else(|_| field.data_type().to_string(), |ty| ty.to_string()),
        });
        let mut rows = Self { columns: columns.collect(), ..Self::default() };
        while !rows.truncated
            && let Some(batch) = execution.batches.try_next().await?
        {
            rows.append(&batch, limit)?;
        }
        Ok(rows)
    }

    fn append(&mut self, batch: &RecordBatch, limit: &mut Limit) -> Result<()> {
        let columns = batch
            .columns()
            .iter()
            .map(|array| Ok((ArrayFormatter::try_new(array, &FORMAT)?, array.logical_nulls())));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        for index in 0..batch.num_rows() {
            let row = if self.rows.len() < limit.rows { limit.take_row(&columns, index)? } else { None };
            let Some(row) = row else {
                self.truncated = true;
                break;
            };
            self.rows.push(row);
        }
        Ok(())
    }
}

/// One record for each row, with its fields matched to the columns by name.
pub(crate) fn records<T: DeserializeOwned>(batches: &[RecordBatch]) -> Result<Vec<T>> {
    serde_json::from_slice(&json_array(batches)?)
        .map_err(|e| Error::internal(format!("a result has unexpected columns: {e}")))
}

fn json_array(batches: &[RecordBatch]) -> Result<Vec<u8>> {
    let mut writer = ArrayWriter::new(Vec::new());
    batches.iter().try_for_each(|batch| writer.write(batch))?;
    writer.finish()?;
    Ok(writer.into_inner())
}
