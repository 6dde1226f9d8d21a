//! ORC's version 1.9999 stores a decimal of up to 18 digits like a BIGINT. The library does not know that, so it is told that such a
//! column is a BIGINT, and the integers get their type afterwards.

use std::sync::Arc;

use arrow::array::{Array, ArrayData, Int64Array, RecordBatch, make_array};
use arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef, Schema, SchemaRef};
use arrow::error::ArrowError;

use super::footer::{DECIMAL, PRECISION};
use super::message::{field, write_bytes, write_number};
use super::types::{KIND, TYPES};
use crate::columnar::{child_types, map_fields};

const MAX_PRECISION: u8 = 18;
const LONG: u64 = 4;

/// Takes a footer that has been checked.
pub(super) fn footer_with_integers(mut footer: &[u8]) -> Vec<u8> {
    let mut patched = Vec::with_capacity(footer.len());
    while let Some(part) = field(&mut footer) {
        let number = |wanted: u64| {
            let mut rest = part.bytes();
            let found = std::iter::from_fn(|| field(&mut rest)).filter(|found| found.number == wanted).last();
            found.map_or(0, |found| found.number_value())
        };
        if part.number == TYPES && number(KIND) == DECIMAL && number(PRECISION) <= MAX_PRECISION.into() {
            let mut ty = Vec::new();
            write_number(KIND, LONG, &mut ty);
            write_bytes(TYPES, &ty, &mut patched);
        } else {
            patched.extend_from_slice(part.written);
        }
    }
    patched
}

pub(super) fn schema_with_integers(schema: &Schema) -> SchemaRef {
    Arc::new(Schema::new(Vec::from_iter(schema.fields().iter().map(with_integers))))
}

fn with_integers(field: &FieldRef) -> FieldRef {
    let data_type = match field.data_type() {
        DataType::Decimal128(..=MAX_PRECISION, _) => DataType::Int64,
        DataType::Union(fields, mode) => {
            DataType::Union(fields.iter().map(|(id, field)| (id, with_integers(field))).collect(), *mode)
        }
        other => map_fields(other, with_integers).unwrap_or_else(|| other.clone()),
    };
    Arc::new(Field::clone(field).with_data_type(data_type))
}

/// Undoes [`schema_with_integers`] for a batch.
pub(super) fn restore(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch, ArrowError> {
    let columns = batch.columns().iter().zip(schema.fields());
    let columns =
        columns.map(|(column, field)| with_type(column.to_data(), field.data_type()).map(make_array));
    RecordBatch::try_new(Arc::clone(schema), columns.collect::<Result<_, _>>()?)
}

fn with_type(data: ArrayData, ty: &DataType) -> Result<ArrayData, ArrowError> {
    if (data.data_type(), ty.is_decimal()) == (&DataType::Int64, true) {
        let decimals = Int64Array::from(data).unary::<_, Decimal128Type>(i128::from);
        return Ok(decimals.with_data_type(ty.clone()).into_data());
    }
    let Some(types) = child_types(ty) else { return Ok(data) };
    let children = data.child_data().iter().zip(types).map(|(child, ty)| with_type(child.clone(), ty));
    let children = children.collect::<Result<_, _>>()?;
    data.into_builder().data_type(ty.clone()).child_data(children).build()
}
