//! Converts Arrow results to text for display, and to typed records.

use arrow::array::RecordBatch;
use arrow::json::ArrayWriter;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use futures::TryStreamExt;
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use stevedore_coordinator::engine::Execution;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

/// The most text that the results of one request hold, apart from their last row.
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
            if self.rows.len() == limit.rows || limit.bytes == 0 {
                self.truncated = true;
                break;
            }
            let mut row = Vec::with_capacity(columns.len());
            for (formatter, nulls) in &columns {
                let is_valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(index));
                let text = is_valid.then(|| formatter.value(index).try_to_string()).transpose()?;
                limit.bytes =
                    limit.bytes.saturating_sub(VALUE_OVERHEAD + text.as_ref().map_or(0, String::len));
                row.push(text);
            }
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
