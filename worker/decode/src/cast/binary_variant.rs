//! Converts Parquet's VARIANT, a binary encoding that may be shredded into typed columns, to JSON text.

mod encoding;
mod shredding;
mod writer;

use std::fmt::Display;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, StringBuilder, StructArray};
use arrow::datatypes::{DataType, Field};
use stevedore_types::error::{Error, Result};
use stevedore_types::sql_type::{EXTENSION_NAME, SqlType};

use self::shredding::{Group, binary_column};
use self::writer::Writer;
use super::Reject;
use crate::columnar::{guarded, map_fields};
use crate::limits::TextLimits;
use crate::parse::datetime::Zone;

/// Arrow's canonical extension for it.
pub(crate) const VARIANT_EXTENSION: &str = "arrow.parquet.variant";

pub(super) fn is_encoded(field: &Field) -> bool {
    matches!(field.data_type(), DataType::Struct(_))
        && field.metadata().get(EXTENSION_NAME).is_some_and(|name| name == VARIANT_EXTENSION)
}

/// Replaces the encoded fields, at any depth.
fn map_encoded(field: &Field, change: fn(&Field) -> Field) -> Field {
    if is_encoded(field) {
        return change(field);
    }
    let nested = map_fields(field.data_type(), |field| Arc::new(map_encoded(field, change)));
    field.clone().with_data_type(nested.unwrap_or_else(|| field.data_type().clone()))
}

/// The field as it is after the conversion.
pub(crate) fn decoded(field: &Field) -> Field {
    map_encoded(field, |field| SqlType::Variant.to_field(field.name(), true))
}

/// The field with ordinary structs in place of the encoded ones.
pub(crate) fn as_structs(field: &Field) -> Field {
    map_encoded(field, |field| Field::new(field.name(), field.data_type().clone(), field.is_nullable()))
}

pub(crate) fn has_encoded(field: &Field) -> bool {
    field.data_type().is_nested() && as_structs(field) != *field
}

/// Whether a type is declared to hold the encoding itself.
pub(crate) fn holds_encoding(ty: &SqlType) -> bool {
    let is_part = |(name, ty): &(String, SqlType)| match name.as_str() {
        "metadata" | "value" => *ty == SqlType::Binary,
        other => other == "typed_value",
    };
    match ty {
        SqlType::Array(inner) | SqlType::Map(_, inner) => holds_encoding(inner),
        SqlType::Tuple(fields) => {
            fields.iter().all(|(_, ty)| *ty == SqlType::Binary)
                || fields.iter().any(|field| is_part(field) || holds_encoding(&field.1))
        }
        _ => false,
    }
}

/// Rejects the rows whose encoding is invalid.
pub(super) fn to_json(array: &ArrayRef, zone: Zone, rejects: &mut Vec<Reject>) -> Result<ArrayRef> {
    let mut texts = StringBuilder::with_capacity(array.len(), 0);
    let describe = || "the file's VARIANT value".to_owned();
    let parts = guarded(describe, || parts_of(array.as_struct()));
    let mut writer = Writer::new(zone);
    for row in 0..array.len() {
        if array.is_null(row) {
            texts.append_null();
            continue;
        }
        let written = match &parts {
            Ok((metadata, group)) => guarded(describe, || writer.write_row(group, row, metadata.value(row))),
            Err(error) => Err(error.clone()),
        };
        if texts.values_slice().len() + writer.out.len() > TextLimits::LARGEST_RECORD {
            return Err(Error::bad_data("the VARIANT values of one batch exceed 1 GiB as JSON"));
        }
        texts.append_option(written.is_ok().then_some(&writer.out));
        if let Err(error) = written {
            let reason = error.message().to_owned().into();
            rejects.push(Reject { row, value: "(binary)".to_owned(), reason, hint: None });
        }
    }
    Ok(Arc::new(texts.finish()))
}

fn invalid(cause: impl Display) -> Error {
    Error::bad_data(format!("the file's VARIANT value is not valid ({cause}); write the column as JSON text"))
}

/// The dictionary of each row, and the values.
fn parts_of(variants: &StructArray) -> Result<(BinaryViewArray, Group)> {
    let metadata = binary_column(variants, "metadata")?.ok_or_else(|| invalid("it has no metadata"))?;
    Ok((metadata, Group::new(variants)?))
}

#[cfg(test)]
mod tests;
