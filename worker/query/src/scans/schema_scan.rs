//! The table functions that inspect files: `infer_schema`, `infer_format` and `inspect_parquet`.
//!
//! Takes files and the kind of inspection. Returns a provider with the table function's columns, so that WHERE, ORDER BY and
//! CREATE TABLE AS work as on any table. Planning reads nothing. The files are read on the I/O runtime when the rows are
//! requested, and reading stops when the stream is dropped.

use std::fmt;
use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, BooleanArray, Int64Array, RecordBatch, StringArray};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::catalog::streaming::StreamingTable;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use futures::stream;
use stevedore_compute::error::{from_datafusion, to_datafusion};
use stevedore_files::infer::{FileDetection, InferredColumn, ParquetInfo};
use stevedore_proto::v1::{SchemaQuestion, SchemaScan, StageScan};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

use super::stage_scan::{StageReader, with_format};

/// The columns of `infer_schema`.
static COLUMNS: LazyLock<SchemaRef> = LazyLock::new(|| {
    Arc::new(Schema::new(vec![
        Field::new("column_name", DataType::Utf8, true),
        Field::new("type", DataType::Utf8, true),
        Field::new("nullable", DataType::Boolean, true),
        Field::new("filenames", DataType::Utf8, true),
        Field::new("order_id", DataType::Int64, true),
    ]))
});

/// The columns of `infer_format`.
static FORMATS: LazyLock<SchemaRef> = LazyLock::new(|| {
    let text = |name: &str| Field::new(name, DataType::Utf8, true);
    Arc::new(Schema::new(vec![
        text("filename"),
        text("file_format"),
        text("confidence"),
        text("header"),
        text("reasons"),
        text("notes"),
        text("first_record"),
        Field::new("field_count", DataType::Int64, true),
        text("problem"),
        text("diagnostics"),
    ]))
});

/// The columns of `inspect_parquet`.
static FACTS: LazyLock<SchemaRef> = LazyLock::new(|| {
    let number = |name: &str| Field::new(name, DataType::Int64, true);
    Arc::new(Schema::new(vec![
        Field::new("created_by", DataType::Utf8, true),
        number("num_columns"),
        number("num_rows"),
        number("num_row_groups"),
        number("serialized_size"),
        number("max_row_groups_size_compressed"),
        number("max_row_groups_size_uncompressed"),
    ]))
});

/// Builds the relation for a file inspection. With `wants_profile`, `infer_schema` has one row, whose name is the profile as JSON.
///
/// # Errors
/// Returns an internal error for an unknown kind of inspection.
pub(crate) fn provider(
    scan: SchemaScan,
    wants_profile: bool,
    reader: Arc<dyn StageReader>,
    io: Handle,
) -> Result<Arc<dyn TableProvider>> {
    let question = scan.question();
    let schema = match question {
        SchemaQuestion::InferSchema => Arc::clone(&COLUMNS),
        SchemaQuestion::InspectParquet => Arc::clone(&FACTS),
        SchemaQuestion::InferFormat => Arc::clone(&FORMATS),
        SchemaQuestion::Unspecified => {
            return Err(Error::internal("unknown kind of file inspection request"));
        }
    };
    let max_records = usize::try_from(scan.max_records_per_file).unwrap_or(usize::MAX).max(1);
    let files = scan.scan.ok_or_else(|| Error::internal("a file inspection request has no files"))?;
    let answer = LazyRows {
        files: Arc::new(files),
        question,
        max_records,
        wants_profile,
        schema: Arc::clone(&schema),
        reader,
        io,
    };
    let table = StreamingTable::try_new(schema, vec![Arc::new(answer)]).map_err(|e| from_datafusion(&e))?;
    Ok(Arc::new(table))
}

/// Produces the rows on demand.
struct LazyRows {
    files: Arc<StageScan>,
    question: SchemaQuestion,
    max_records: usize,
    wants_profile: bool,
    schema: SchemaRef,
    reader: Arc<dyn StageReader>,
    io: Handle,
}

impl fmt::Debug for LazyRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}({} files)", self.question.as_str_name(), self.files.files.len())
    }
}

impl PartitionStream for LazyRows {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let (files, reader) = (Arc::clone(&self.files), Arc::clone(&self.reader));
        let (question, max_records) = (self.question, self.max_records);
        let wants_profile = self.wants_profile;
        let task = AbortOnDropHandle::new(self.io.spawn(async move {
            match question {
                SchemaQuestion::InspectParquet => parquet_info_batch(&reader.inspect_parquet(&files).await?),
                SchemaQuestion::InferFormat => formats_batch(&reader.detect(&files, usize::MAX).await?),
                _ if wants_profile => {
                    let json = serde_json::json!(reader.profile(&files, max_records).await?).to_string();
                    columns_batch(&[InferredColumn::new(json, SqlType::Variant, std::iter::empty(), 0)])
                }
                _ => {
                    let (files, _) = with_format(&files, reader.as_ref()).await?;
                    columns_batch(&reader.describe(&files, max_records).await?)
                }
            }
        }));
        let batch = async move {
            let batch = match task.await {
                Ok(batch) => batch,
                Err(e) => Err(Error::internal(format!("inspecting files failed: {e}"))),
            };
            batch.map_err(to_datafusion)
        };
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), stream::once(batch)))
    }
}

fn columns_batch(columns: &[InferredColumn]) -> Result<RecordBatch> {
    let texts = |text: &dyn Fn(&InferredColumn) -> String| -> ArrayRef {
        Arc::new(StringArray::from_iter_values(columns.iter().map(text)))
    };
    let arrays: Vec<ArrayRef> = vec![
        texts(&|column| column.name.clone()),
        texts(&|column| column.ty.to_string()),
        Arc::new(BooleanArray::from_iter(columns.iter().map(|column| Some(column.nullable)))),
        texts(&|column| column.filenames.clone()),
        Arc::new(Int64Array::from_iter_values((0..).take(columns.len()))),
    ];
    Ok(RecordBatch::try_new(Arc::clone(&COLUMNS), arrays)?)
}

fn formats_batch(looks: &[FileDetection]) -> Result<RecordBatch> {
    let rows: Vec<[String; 10]> = looks.iter().map(FileDetection::row).collect();
    let mut arrays: Vec<ArrayRef> = Vec::new();
    for (index, field) in FORMATS.fields().iter().enumerate() {
        let texts = StringArray::from_iter_values(rows.iter().map(|row| &row[index]));
        arrays.push(arrow::compute::cast(&texts, field.data_type())?);
    }
    Ok(RecordBatch::try_new(Arc::clone(&FORMATS), arrays)?)
}

fn parquet_info_batch(facts: &[ParquetInfo]) -> Result<RecordBatch> {
    let numbers = |number: &dyn Fn(&ParquetInfo) -> u64| -> ArrayRef {
        let number = |facts| i64::try_from(number(facts)).unwrap_or(i64::MAX);
        Arc::new(Int64Array::from_iter_values(facts.iter().map(number)))
    };
    let created_by: StringArray = facts.iter().map(|facts| facts.created_by.as_deref()).collect();
    let arrays: Vec<ArrayRef> = vec![
        Arc::new(created_by),
        numbers(&|facts| facts.num_columns),
        numbers(&|facts| facts.num_rows),
        numbers(&|facts| facts.num_row_groups),
        numbers(&|facts| facts.serialized_size),
        numbers(&|facts| facts.max_row_groups_size_compressed),
        numbers(&|facts| facts.max_row_groups_size_uncompressed),
    ];
    Ok(RecordBatch::try_new(Arc::clone(&FACTS), arrays)?)
}
