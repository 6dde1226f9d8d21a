//! The last step of every query: converts results to the dialect's natural Arrow types.
//!
//! Takes any type that an expression can have in DataFusion (string views, nanoseconds without a zone, dictionaries, nulls).
//! Returns exactly the type of `SqlType::to_arrow`, with the `arrow.json` extension on VARIANT. Types that the dialect lacks
//! (intervals) are returned as strings.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::storage_types::convert;

/// Converts a result field to its natural type.
pub fn natural_field(field: &Field) -> Field {
    match SqlType::from_arrow_field(field) {
        Ok(ty) => ty.to_field(field.name(), field.is_nullable()),
        Err(_) => Field::new(field.name(), DataType::Utf8, field.is_nullable()),
    }
}

/// Converts a result schema to natural types.
pub fn natural_schema(schema: &Schema) -> SchemaRef {
    Arc::new(Schema::new(schema.fields().iter().map(|field| natural_field(field)).collect::<Vec<_>>()))
}

/// Converts a batch to a schema returned by [`natural_schema`].
pub fn natural_batch(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let columns = batch
        .columns()
        .iter()
        .zip(schema.fields())
        .map(|(column, field)| natural_array(column, field.data_type()))
        .collect::<Result<Vec<_>>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)
        .map_err(|e| Error::internal(format!("a result does not match its schema: {e}")))
}

pub(crate) fn natural_array(array: &ArrayRef, target: &DataType) -> Result<ArrayRef> {
    if array.data_type() == target {
        return Ok(Arc::clone(array));
    }
    if *target == DataType::Utf8 && !array.data_type().is_nested() {
        let options = CastOptions { safe: false, ..CastOptions::default() };
        return cast_with_options(array, target, &options).map_err(|e| Error::invalid(e.to_string()));
    }
    convert(array, target)
}
