//! Encodes one column of a row group, from values in SQL types to the column chunks that the table stores.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::take;
use arrow::datatypes::FieldRef;
use parquet::basic::Encoding;
use stevedore_decode::parquet::{ColumnEncoder, ColumnEncoders, EncodedChunk, EncodedColumn};
use stevedore_encode::{ColumnWriter, FileLayout, is_compatible, is_text_in_dictionary};
use stevedore_types::{Error, Result};

use super::stats::{NanCounts, count_nans};
use super::storage_arrays::to_storage;

pub(super) struct TableColumn {
    field: FieldRef,
    pub(super) writer: ColumnWriter,
    nans: NanCounts,
}

impl TableColumn {
    /// `sample` contains the column's first values, which this call does not write.
    pub(super) fn begin(layout: &FileLayout, column: usize, sample: &[ArrayRef]) -> Result<Box<Self>> {
        let missing = || Error::internal(format!("the table has no column {column}"));
        let field = layout.schema().fields().get(column).ok_or_else(missing)?.clone();
        let sample = sample.iter().map(|array| as_stored(array, &field)).collect::<Result<Vec<_>>>()?;
        Ok(Box::new(Self { writer: layout.begin(column, &sample)?, field, nans: NanCounts::default() }))
    }

    /// Returns the approximate encoded size and the memory in use, in bytes.
    pub(super) fn sizes(&self) -> (usize, usize) {
        (self.writer.encoded_bytes(), self.writer.memory_bytes())
    }
}

/// Converts a column's values to their storage type, or to a form that the column writer accepts for that type.
pub(super) fn as_stored(array: &ArrayRef, field: &FieldRef) -> Result<ArrayRef> {
    if is_text_in_dictionary(array.data_type(), field.data_type()) {
        return Ok(array.clone());
    }
    in_storage_type(array, field)
}

pub(super) fn in_storage_type(array: &ArrayRef, field: &FieldRef) -> Result<ArrayRef> {
    let stored = match array.as_any_dictionary_opt() {
        Some(entries) => to_storage(&take(entries.values(), entries.keys(), None)?, field.data_type()),
        None => to_storage(array, field.data_type()),
    };
    stored.map_err(|e| e.context(format!("column '{}'", field.name())))
}

impl ColumnEncoder for TableColumn {
    fn encode(&mut self, values: &ArrayRef) -> Result<()> {
        let array = as_stored(values, &self.field)?;
        if !self.field.is_nullable() && array.null_count() > 0 {
            return Err(Error::bad_data(format!("NULL value in NOT NULL column '{}'", self.field.name())));
        }
        // A flat column's chunk reports its own NaN count.
        if self.field.data_type().is_nested() {
            count_nans(&self.field, &array, None, &mut self.nans);
        }
        self.writer.write(&array)
    }

    fn finish(self: Box<Self>) -> Result<EncodedColumn> {
        let Self { writer, mut nans, field } = *self;
        let chunks = writer.finish()?;
        for chunk in chunks.iter().filter(|_| !field.data_type().is_nested()) {
            if let EncodedChunk::Pages { metadata, nans: count, .. } = chunk {
                nans.add_chunk(metadata.column_descr(), *count);
            }
        }
        Ok(EncodedColumn { chunks, nans: nans.into_counts() })
    }
}

/// Encodes the remaining columns of row groups whose other columns are copied. Runs on the decoding threads.
pub(super) struct TableEncoders {
    pub(super) layout: Arc<FileLayout>,
    pub(super) compatible_encodings: bool,
    pub(super) recompress: bool,
}

impl ColumnEncoders for TableEncoders {
    fn allow(&self, encoding: Encoding) -> bool {
        // The only newer encoding that the vectorized reader of Iceberg 1.10, Spark's default, can read.
        is_compatible(encoding) || !self.compatible_encodings && encoding == Encoding::DELTA_BINARY_PACKED
    }

    fn allow_version_2(&self) -> bool {
        !self.compatible_encodings
    }

    fn recompress(&self) -> bool {
        self.recompress
    }

    fn begin(&self, column: usize, sample: &[ArrayRef]) -> Result<Box<dyn ColumnEncoder>> {
        Ok(TableColumn::begin(&self.layout, column, sample)?)
    }
}
