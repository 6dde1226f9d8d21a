//! Converts scalar values in Iceberg metadata (bounds, partition values, defaults) to query values.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use iceberg::spec::{Datum, Literal, NestedField, PrimitiveLiteral, PrimitiveType, Type};
use stevedore_compute::storage_types::convert;
use stevedore_types::Result;

/// Converts a bound to its natural type. Returns `None` if it cannot be compared with the column's values.
pub(crate) fn bound(datum: &Datum) -> Option<ScalarValue> {
    match datum.data_type() {
        // These columns are strings in SQL.
        PrimitiveType::Uuid | PrimitiveType::Time => None,
        ty => natural_value(ty, datum.literal()),
    }
}

/// Converts a value to its column's SQL type.
///
/// # Errors
/// Returns a bad-data error if the value does not fit.
pub(crate) fn column_value(
    ty: &PrimitiveType,
    value: &PrimitiveLiteral,
    to: &DataType,
) -> Result<Option<ScalarValue>> {
    let Some(value) = natural_value(ty, value) else { return Ok(None) };
    let array = convert(&value.to_array().map_err(arrow_error)?, to)?;
    Ok(Some(ScalarValue::try_from_array(&array, 0).map_err(arrow_error)?))
}

/// The value of a field in rows that were written before it was added.
///
/// # Errors
/// Fails like [`column_value`].
pub(crate) fn initial_value(field: &NestedField, to: &DataType) -> Result<ScalarValue> {
    let default = match (field.field_type.as_ref(), &field.initial_default) {
        (Type::Primitive(ty), Some(Literal::Primitive(value))) => column_value(ty, value, to)?,
        _ => None,
    };
    match default {
        Some(default) => Ok(default),
        None => ScalarValue::try_from(to).map_err(arrow_error),
    }
}

fn arrow_error(error: datafusion::error::DataFusionError) -> stevedore_types::Error {
    stevedore_compute::error::from_datafusion(&error)
}

fn natural_value(ty: &PrimitiveType, value: &PrimitiveLiteral) -> Option<ScalarValue> {
    let utc: Option<Arc<str>> = Some(Arc::from("UTC"));
    Some(match (ty, value) {
        (PrimitiveType::Boolean, PrimitiveLiteral::Boolean(v)) => ScalarValue::Boolean(Some(*v)),
        (PrimitiveType::Date, PrimitiveLiteral::Int(v)) => ScalarValue::Date32(Some(*v)),
        (PrimitiveType::Int, PrimitiveLiteral::Int(v)) => ScalarValue::Int32(Some(*v)),
        // Manifests keep the type that a column had when they were written.
        (PrimitiveType::Long, PrimitiveLiteral::Int(v)) => ScalarValue::Int64(Some(i64::from(*v))),
        (PrimitiveType::Double, PrimitiveLiteral::Float(v)) => ScalarValue::Float64(Some(f64::from(v.0))),
        (PrimitiveType::Timestamp | PrimitiveType::Timestamptz, PrimitiveLiteral::Long(v)) => {
            ScalarValue::TimestampMicrosecond(Some(*v), utc)
        }
        (PrimitiveType::Time, PrimitiveLiteral::Long(v)) => ScalarValue::Time64Microsecond(Some(*v)),
        (PrimitiveType::Long, PrimitiveLiteral::Long(v)) => ScalarValue::Int64(Some(*v)),
        (PrimitiveType::Float, PrimitiveLiteral::Float(v)) => ScalarValue::Float32(Some(v.0)),
        (PrimitiveType::Double, PrimitiveLiteral::Double(v)) => ScalarValue::Float64(Some(v.0)),
        (PrimitiveType::String, PrimitiveLiteral::String(v)) => ScalarValue::Utf8(Some(v.clone())),
        (PrimitiveType::Uuid, PrimitiveLiteral::UInt128(v)) => {
            ScalarValue::FixedSizeBinary(16, Some(v.to_be_bytes().to_vec()))
        }
        (PrimitiveType::Binary | PrimitiveType::Fixed(_), PrimitiveLiteral::Binary(v)) => {
            ScalarValue::Binary(Some(v.clone()))
        }
        (PrimitiveType::Decimal { precision, scale }, PrimitiveLiteral::Int128(v)) => {
            ScalarValue::Decimal128(Some(*v), u8::try_from(*precision).ok()?, i8::try_from(*scale).ok()?)
        }
        _ => return None,
    })
}
