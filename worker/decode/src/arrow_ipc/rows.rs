//! Matches the requested columns to a file or stream, and decodes its record batches.

use std::sync::Arc;

use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Schema, SchemaRef};
use arrow::ipc::reader::read_record_batch;
use stevedore_types::error::{Error, Result};

use super::body::{check_claims, unpack, wanted_buffers};
use super::file::batch;
use super::message::{BatchMessage, damaged, parse};
use super::size_estimate::{may_grow, rows_within};
use crate::columnar::{ColumnPlan, FileColumn, HeldRows, guarded};
use crate::spec::{DecodeSpec, DecodedBatch};

/// Values that are stored once but shared by many rows are expanded in batches of about this size.
const BATCH_BYTES: u64 = 64 << 20;

pub fn columns(schema: &Schema) -> Vec<FileColumn> {
    schema.fields().iter().map(|field| FileColumn::foreign(field.as_ref().clone())).collect()
}

/// A file or stream that is ready for decoding. It is immutable, so it is cheap to share.
pub struct ArrowFile {
    schema: SchemaRef,
    columns: ColumnPlan,
    limit: u64,
    /// Whether a column that is read may store a value once for many rows.
    may_grow: bool,
}

impl ArrowFile {
    /// Matches the columns of a spec to a schema. A record batch may use `limit` bytes of memory.
    ///
    /// # Errors
    /// A requested column is missing (MISSING_FIELD_AS = ERROR), is ambiguous, has no SQL type, or cannot be cast to the
    /// requested type.
    pub fn open(schema: &SchemaRef, spec: &DecodeSpec, limit: u64) -> Result<Self> {
        let columns = ColumnPlan::new(columns(schema), spec)?;
        let may_grow = columns.read.iter().any(|column| may_grow(schema.field(*column).data_type()));
        Ok(Self { schema: Arc::clone(schema), columns, limit, may_grow })
    }

    /// The schema of the output batches.
    pub fn schema(&self) -> &SchemaRef {
        &self.columns.schema
    }

    /// Decodes a record batch.
    pub fn decode(self: &Arc<Self>, message: BatchMessage) -> BatchDecoder {
        let rows = HeldRows::new(message.first_row, message.rows, message.input_bytes);
        BatchDecoder { file: Arc::clone(self), message, rows }
    }

    /// Reads the needed columns of a record batch.
    fn rows(&self, message: &BatchMessage) -> Result<RecordBatch> {
        let part = batch(message.number);
        let read = &self.columns.read;
        if read.is_empty() {
            check_claims(&message.metadata, &message.body, self.limit, &part)?;
            let rows = usize::try_from(message.rows).map_err(|_| damaged(&part, "invalid row count"))?;
            let options = RecordBatchOptions::new().with_row_count(Some(rows));
            return RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &options)
                .map_err(|error| Error::internal(error.to_string()));
        }
        let wanted = {
            let parsed = parse(&message.metadata, &part)?;
            let header = parsed.header_as_record_batch().ok_or_else(|| damaged(&part, "it has no header"))?;
            wanted_buffers(&header, &self.schema, read, parsed.version())
        };
        let limit = self.limit.saturating_sub(message.dictionaries.bytes());
        let unpacked = unpack(&message.metadata, message.body.clone(), Some(&wanted), limit, &part)?;
        let parsed = parse(&unpacked.metadata, &part)?;
        let header = parsed.header_as_record_batch().ok_or_else(|| damaged(&part, "it has no header"))?;
        let (schema, arrays) = (Arc::clone(&self.schema), &message.dictionaries.arrays);
        let rows = guarded(
            || part.clone(),
            || {
                read_record_batch(&unpacked.body, header, schema, arrays, Some(read), &parsed.version())
                    .map_err(|error| damaged(&part, error))
            },
        )?;
        if rows.num_rows() as u64 != message.rows {
            return Err(damaged(&part, "it has fewer rows than it claims"));
        }
        Ok(rows)
    }
}

/// Yields the output batches of one record batch, in order. Stops after an error.
pub struct BatchDecoder {
    file: Arc<ArrowFile>,
    message: BatchMessage,
    rows: HeldRows,
}

impl Iterator for BatchDecoder {
    type Item = Result<DecodedBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        let Self { file, message, rows } = self;
        let number = message.number;
        let read = || {
            let all = file.rows(message)?;
            message.body.clear();
            Ok(all)
        };
        let most = |all: &RecordBatch, first, rows| {
            if file.may_grow { rows_within(all, first, rows, BATCH_BYTES) } else { rows }
        };
        rows.next(&file.columns, || batch(number), read, most)
    }
}
