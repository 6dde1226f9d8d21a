//! Converts schemas and arrays to and from the older version of Arrow that iceberg and orc-rust use.
//!
//! Schemas cross as Arrow IPC. Arrays share their buffers, and are validated on the other side, so no unsafe code is needed.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{Schema, SchemaRef};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use bytes::Bytes;
use older_arrow as older;
use stevedore_types::{Error, Result};

/// Rebuilds a batch of the library `$from` with the library `$to`, which has converted its `$schema`.
macro_rules! crossed {
    ($batch:expr, $schema:expr, $from:ident => $to:ident) => {{
        use $to::array::{ArrayData, RecordBatchOptions, make_array};
        use $to::buffer::{BooleanBuffer, Buffer, NullBuffer};

        fn shared(buffer: &$from::buffer::Buffer) -> Buffer {
            Bytes::from_owner($from::buffer::ScalarBuffer::<u8>::from(buffer.clone())).into()
        }

        /// `empty` has the types of the array and of its children.
        fn rebuilt(data: &$from::array::ArrayData, empty: &ArrayData) -> Result<ArrayData> {
            let children = data.child_data().iter().zip(empty.child_data());
            let nulls = data
                .nulls()
                .map(|nulls| BooleanBuffer::new(shared(nulls.buffer()), nulls.offset(), nulls.len()));
            ArrayData::builder(empty.data_type().clone())
                .len(data.len())
                .offset(data.offset())
                .nulls(nulls.map(NullBuffer::new))
                .buffers(data.buffers().iter().map(shared).collect())
                .child_data(children.map(|(child, empty)| rebuilt(child, empty)).collect::<Result<_>>()?)
                .build()
                .map_err(failed)
        }

        let schema = $schema;
        let columns = $batch.columns().iter().zip(schema.fields()).map(|(column, field)| {
            rebuilt(&column.to_data(), &ArrayData::new_empty(field.data_type())).map(make_array)
        });
        let columns = columns.collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some($batch.num_rows()));
        $to::array::RecordBatch::try_new_with_options(schema, columns, &options).map_err(failed)
    }};
}

pub(crate) fn batch_from_older(batch: &older::array::RecordBatch) -> Result<RecordBatch> {
    crossed!(batch, schema_from_older(batch.schema_ref())?, older => arrow)
}

pub fn batch_to_older(batch: &RecordBatch) -> Result<older::array::RecordBatch> {
    crossed!(batch, schema_to_older(batch.schema_ref())?, arrow => older)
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::array::{BooleanArray, DictionaryArray, ListArray, StringViewArray, StructArray};
    use arrow::datatypes::Int32Type;

    use super::*;

    #[test]
    fn slices_of_nested_arrays_with_nulls_cross_unchanged() {
        let texts = [Some("a"), None, Some("longer than an inline view"), Some("")];
        let lists = [Some(vec![Some(1)]), Some(vec![None, Some(2)]), None, Some(vec![])];
        let inner = RecordBatch::try_from_iter([
            ("view", Arc::new(StringViewArray::from_iter(texts)) as ArrayRef),
            ("dictionary", Arc::new(DictionaryArray::<Int32Type>::from_iter(texts))),
            ("list", Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(lists))),
            ("flag", Arc::new(BooleanArray::from(vec![Some(true), Some(false), None, Some(true)]))),
        ]);
        let nested: ArrayRef = Arc::new(StructArray::from(inner.unwrap()));
        for (offset, rows) in [(0, 4), (1, 3), (2, 1), (4, 0)] {
            let slice = nested.slice(offset, rows);
            assert_eq!(&through_older(&slice, Ok).unwrap(), &slice);
        }
    }
}
