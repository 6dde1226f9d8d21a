//! The Arrow types that Databend's drivers read, and their names.
//!
//! Takes results in the dialect's Arrow types (`SqlType::to_arrow`), which are the only types that workers return.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Field, FieldRef, Fields, Metadata, TimeUnit};
use stevedore_types::sql_type::{EXTENSION_NAME, JSON_EXTENSION};
use stevedore_types::{Error, Result};

/// A VARIANT is sent as the bytes of its JSON. Nothing else has this type.
pub(super) const VARIANT: DataType = DataType::LargeBinary;

/// Converts a result field to the type that is sent.
pub(super) fn sent_field(field: &Field) -> FieldRef {
    let is_json = field.metadata().get(EXTENSION_NAME).is_some_and(|name| name == JSON_EXTENSION);
    let (data_type, extension) = match field.data_type() {
        _ if is_json => (VARIANT, Some("Variant")),
        vector @ DataType::FixedSizeList(..) => (vector.clone(), Some("Vector")),
        // Drivers read decimals of up to 19 digits into 64 bits, but not every 19-digit value fits.
        DataType::Decimal128(19, scale) => (DataType::Decimal128(20, *scale), None),
        // The value is still the instant in UTC; drivers reject a time zone here.
        DataType::Timestamp(..) => (DataType::Timestamp(TimeUnit::Microsecond, None), None),
        DataType::List(item) => (DataType::List(sent_field(item)), None),
        DataType::Map(entries, is_sorted) => (DataType::Map(sent_field(entries), *is_sorted), None),
        DataType::Struct(fields) => {
            (DataType::Struct(fields.iter().map(|field| sent_field(field)).collect()), None)
        }
        other => (other.clone(), None),
    };
    let metadata: Metadata =
        extension.into_iter().map(|name| ("Extension".to_owned(), name.to_owned())).collect();
    Arc::new(Field::new(field.name(), data_type, field.is_nullable()).with_metadata(metadata))
}

/// Casts the columns of a batch to the types of `fields`, which come from [`sent_field`].
pub(super) fn sent_columns(fields: &Fields, batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
    let options = CastOptions { safe: false, ..CastOptions::default() };
    let cast = |(field, column): (&FieldRef, &ArrayRef)| {
        cast_with_options(column, field.data_type(), &options).map_err(|e| {
            Error::not_supported(format!("column '{}' over HTTP: {e}", field.name()))
                .hint("cast it to VARCHAR")
        })
    };
    fields.iter().zip(batch.columns()).map(cast).collect()
}

/// Databend's name for the type of a field from [`sent_field`].
pub(super) fn type_name(field: &Field) -> String {
    let members = |of: &Field| match of.data_type() {
        DataType::Struct(fields) => {
            fields.iter().map(|field| type_name(field)).collect::<Vec<_>>().join(", ")
        }
        _ => type_name(of),
    };
    let name = match field.data_type() {
        variant if *variant == VARIANT => "Variant".to_owned(),
        DataType::Utf8 => "String".to_owned(),
        DataType::Date32 => "Date".to_owned(),
        DataType::Timestamp(..) => "Timestamp".to_owned(),
        DataType::Decimal128(precision, scale) => {
            format!("Decimal({precision}, {scale})")
        }
        DataType::List(item) | DataType::FixedSizeList(item, _) => format!("Array({})", type_name(item)),
        DataType::Map(entries, _) => format!("Map({})", members(entries)),
        DataType::Struct(_) => format!("Tuple({})", members(field)),
        // Boolean, Binary and the numeric types have the same names in Arrow.
        other => other.to_string(),
    };
    if field.is_nullable() { format!("Nullable({name})") } else { name }
}
