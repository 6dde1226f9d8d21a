//! Rewrites the locations of data files in a position delete file.

use std::sync::Arc;

use arrow::array::{AsArray as _, RecordBatch, StringArray, StringBuilder};
use bytes::Bytes;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_reader::{ArrowReaderOptions, ParquetRecordBatchReaderBuilder};
use parquet::basic::{Compression, ZstdLevel};
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::WriterProperties;
use stevedore_iceberg::relocation::Relocation;

/// `None` if no location changes.
pub(super) fn relocate(file: Bytes, relocation: &dyn Relocation) -> Result<Option<Vec<u8>>> {
    let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
    let reader = ParquetRecordBatchReaderBuilder::try_new_with_options(file, options)?;
    let schema = reader.schema().clone();
    let index = schema.index_of("file_path")?;
    let properties = WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default()));
    let mut writer = ArrowWriter::try_new(Vec::new(), schema.clone(), Some(properties.build()))?;
    let mut has_changed = false;
    for batch in reader.build()? {
        let mut columns = batch?.columns().to_vec();
        let not_text = || ParquetError::General("'file_path' is not a string".to_owned());
        let old = columns[index].as_string_opt().ok_or_else(not_text)?;
        let new = relocate_column(old, relocation);
        has_changed |= new != *old;
        columns[index] = Arc::new(new);
        writer.write(&RecordBatch::try_new(schema.clone(), columns)?)?;
    }
    has_changed.then(|| writer.into_inner()).transpose()
}

/// The column is sorted, so each location is converted once.
fn relocate_column(locations: &StringArray, relocation: &dyn Relocation) -> StringArray {
    let mut column = StringBuilder::new();
    let (mut previous, mut moved) = (None, None);
    for location in locations {
        if location != previous {
            previous = location;
            moved = location.and_then(|location| relocation.moved(location));
        }
        column.append_option(moved.as_deref().or(location));
    }
    column.finish()
}
