//! Writes a position delete file for one data file.

use std::io::Write;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray};
use arrow::datatypes::{DataType, Field, Schema};
use iceberg::metadata_columns::{delete_file_path_field, delete_file_pos_field};
use iceberg::spec::NestedField;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::arrow::{ArrowWriter, PARQUET_FIELD_ID_META_KEY};
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::schema::types::ColumnPath;
use stevedore_iceberg::position_deletes::ReportedDeletes;
use stevedore_types::{Error, Result};

use super::file_writer::parquet_failed;
use super::table_writer::WriteContext;
use super::{WrittenFile, upload};

const BATCH_ROWS: usize = 1024;

/// All deleted rows of a data file.
pub struct DeletedRows {
    pub data_file: String,
    /// Strictly ascending.
    pub positions: Box<dyn Iterator<Item = u64> + Send>,
}

/// Returns once the file is durable. It is encoded in memory, where a position takes about a byte.
pub(super) async fn write(
    context: Arc<WriteContext>,
    name: String,
    rows: DeletedRows,
) -> Result<WrittenFile> {
    let deletes_from = rows.data_file.clone();
    let encoding = if context.compatible_encodings { Encoding::PLAIN } else { Encoding::DELTA_BINARY_PACKED };
    let (content, record_count) =
        context.encoders.run(move || encode(rows, encoding).map_err(|e| parquet_failed(&e))).await?;
    let bytes = content.len() as u64;
    let (mut sink, upload) = upload::start(&context.output, &name, &context.part_buffers);
    let send = move || {
        sink.write_all(&content).map_err(|e| Error::storage(e.to_string()))?;
        sink.complete()
    };
    let sent = tokio::task::spawn_blocking(send).await;
    // The upload has the more precise reason for a failure.
    upload.finished().await?;
    sent.map_err(|e| Error::internal(format!("writing a delete file failed: {e}")))??;
    let file_path = format!("{}/{name}", context.data_location);
    let reported = ReportedDeletes { deletes_from, file_path, record_count, file_size_in_bytes: bytes };
    Ok(WrittenFile { json: reported.to_json()?, location: reported.file_path, rows: 0, bytes })
}

/// Returns the file and its number of positions.
fn encode(mut rows: DeletedRows, encoding: Encoding) -> parquet::errors::Result<(Vec<u8>, u64)> {
    let field = |field: &NestedField, ty| {
        Field::new(&field.name, ty, false)
            .with_metadata([(PARQUET_FIELD_ID_META_KEY.to_owned(), field.id.to_string())])
    };
    let (path, position) = (delete_file_path_field(), delete_file_pos_field());
    let schema = Arc::new(Schema::new(vec![field(path, DataType::Utf8), field(position, DataType::Int64)]));
    let position = ColumnPath::from(position.name.as_str());
    let properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_statistics_truncate_length(None)
        .set_column_dictionary_enabled(position.clone(), false)
        .set_column_encoding(position, encoding);
    let options =
        ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true);
    let mut writer = ArrowWriter::try_new_with_options(Vec::new(), Arc::clone(&schema), options)?;
    let paths = StringArray::from_iter_values(std::iter::repeat_n(&rows.data_file, BATCH_ROWS));
    let mut count = 0;
    loop {
        let positions: Vec<i64> = rows.positions.by_ref().take(BATCH_ROWS).map(u64::cast_signed).collect();
        if positions.is_empty() {
            return Ok((writer.into_inner()?, count));
        }
        count += positions.len() as u64;
        let columns: Vec<ArrayRef> =
            vec![Arc::new(paths.slice(0, positions.len())), Arc::new(Int64Array::from(positions))];
        writer.write(&RecordBatch::try_new(Arc::clone(&schema), columns)?)?;
    }
}
