//! Converts schemas and arrays to and from the older version of Arrow that iceberg and orc-rust use.
//!
//! They cross as Arrow IPC, which costs one copy and needs no unsafe code.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{Schema, SchemaRef};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use older_arrow as older;
use stevedore_types::{Error, Result};

/// Writes the batch with one version of the library, and reads it with the other.
macro_rules! crossed {
    ($batch:expr, $writer:ty, $reader:ty) => {{
        let bytes = Vec::with_capacity($batch.get_array_memory_size());
        let mut writer = <$writer>::try_new(bytes, $batch.schema_ref()).map_err(failed)?;
        writer.write($batch).map_err(failed)?;
        let mut reader = <$reader>::try_new(writer.get_ref().as_slice(), None).map_err(failed)?;
        reader.next().ok_or_else(|| failed("no batch"))?.map_err(failed)
    }};
}

pub(crate) fn batch_from_older(batch: &older::array::RecordBatch) -> Result<RecordBatch> {
    crossed!(batch, older::ipc::writer::StreamWriter<_>, StreamReader<_>)
}

pub fn batch_to_older(batch: &RecordBatch) -> Result<older::array::RecordBatch> {
    crossed!(batch, StreamWriter<_>, older::ipc::reader::StreamReader<_>)
}

pub fn schema_from_older(schema: &older::datatypes::Schema) -> Result<SchemaRef> {
    let writer = older::ipc::writer::StreamWriter::try_new(Vec::new(), schema).map_err(failed)?;
    Ok(StreamReader::try_new(writer.get_ref().as_slice(), None)?.schema())
}

pub(crate) fn schema_to_older(schema: &Schema) -> Result<older::datatypes::SchemaRef> {
    let writer = StreamWriter::try_new(Vec::new(), schema)?;
    Ok(older::ipc::reader::StreamReader::try_new(writer.get_ref().as_slice(), None).map_err(failed)?.schema())
}

/// Applies a function of the older version to an array.
pub fn through_older(
    array: &ArrayRef,
    function: impl FnOnce(older::array::ArrayRef) -> Result<older::array::ArrayRef>,
) -> Result<ArrayRef> {
    let given = batch_to_older(&RecordBatch::try_from_iter([("value", Arc::clone(array))])?)?;
    let result = function(Arc::clone(given.column(0)))?;
    let result = older::array::RecordBatch::try_from_iter([("value", result)]).map_err(failed)?;
    Ok(Arc::clone(batch_from_older(&result)?.column(0)))
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::internal(format!("converting between versions of Arrow: {error}"))
}
