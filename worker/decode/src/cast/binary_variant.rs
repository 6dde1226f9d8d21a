//! Converts Parquet's VARIANT, a binary encoding that may be shredded into typed columns, to JSON text.

mod shape;

use std::fmt::{Display, Write};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, StringBuilder, UInt32Array};
use arrow::compute;
use arrow::datatypes::{DataType, Field};
use chrono::{DateTime, Utc};
use parquet_variant::Variant;
use parquet_variant_compute::{VariantArray, unshred_variant};
use stevedore_types::error::{Error, Result};
use stevedore_types::sql_type::{EXTENSION_NAME, SqlType};

use super::temporal::push_timestamp;
use super::{Reject, arrow_error};
use crate::columnar::{guarded, map_fields};
use crate::limits::TextLimits;
use crate::parse::datetime::Zone;
use crate::variant::{push_escaped, push_float};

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
    let mut writer = Writer { zone, max_bytes: TextLimits::default().record_bytes(), out: String::new() };
    // The library fails as a whole, so the rows at fault are found one by one.
    let all = Unshredded::new(array).ok();
    for row in 0..array.len() {
        if array.is_null(row) {
            texts.append_null();
            continue;
        }
        let written = match &all {
            Some(all) => all.write(row, &mut writer),
            None => Unshredded::of_row(array, row).and_then(|one| one.write(0, &mut writer)),
        };
        if texts.values_slice().len() + writer.out.len() > TextLimits::LARGEST_RECORD {
            return Err(Error::bad_data("the VARIANT values of one batch exceed 1 GiB as JSON"));
        }
        texts.append_option(written.is_ok().then_some(&writer.out));
        if let Err(error) = written {
            let reason = error.message().to_owned().into();
            rejects.push(Reject { row, value: "(binary)".to_owned(), reason, option: None });
        }
    }
    Ok(Arc::new(texts.finish()))
}

fn invalid(cause: impl Display) -> Error {
    Error::bad_data(format!("the file's VARIANT value is not valid ({cause}); write the column as JSON text"))
}

fn guard<T>(run: impl FnOnce() -> Result<T>) -> Result<T> {
    guarded(|| "the file's VARIANT value".to_owned(), run)
}

struct Unshredded {
    metadata: BinaryViewArray,
    values: BinaryViewArray,
}

impl Unshredded {
    fn new(array: &ArrayRef) -> Result<Self> {
        shape::check_values(array).map_err(invalid)?;
        let variants =
            guard(|| VariantArray::try_new(array).and_then(|all| unshred_variant(&all)).map_err(invalid))?;
        let values = variants.value_field().ok_or_else(|| invalid("it has no value"))?;
        let views = |bytes: &ArrayRef| -> Result<BinaryViewArray> {
            Ok(compute::cast(bytes, &DataType::BinaryView).map_err(invalid)?.as_binary_view().clone())
        };
        Ok(Self { metadata: views(variants.metadata_field())?, values: views(values)? })
    }

    fn of_row(array: &ArrayRef, row: usize) -> Result<Self> {
        Self::new(&compute::take(array, &UInt32Array::from(vec![row as u32]), None).map_err(arrow_error)?)
    }

    fn write(&self, row: usize, writer: &mut Writer) -> Result<()> {
        writer.out.clear();
        if self.values.is_null(row) {
            return writer.write(&Variant::Null);
        }
        guard(|| {
            writer
                .write(&Variant::try_new(self.metadata.value(row), self.values.value(row)).map_err(invalid)?)
        })
    }
}

/// Writes values as [`crate::variant::to_json`] does for columns of their types.
struct Writer {
    zone: Zone,
    max_bytes: usize,
    out: String,
}

impl Writer {
    fn write(&mut self, value: &Variant<'_, '_>) -> Result<()> {
        match value {
            Variant::Object(object) => {
                self.out.push('{');
                for (place, (key, member)) in object.iter().enumerate() {
                    self.out.push_str(if place > 0 { "," } else { "" });
                    push_escaped(key, &mut self.out);
                    self.out.push(':');
                    self.write(&member)?;
                }
                self.out.push('}');
            }
            Variant::List(list) => {
                self.out.push('[');
                for (place, element) in list.iter().enumerate() {
                    self.out.push_str(if place > 0 { "," } else { "" });
                    self.write(&element)?;
                }
                self.out.push(']');
            }
            scalar => self.write_scalar(scalar),
        }
        if self.out.len() > self.max_bytes {
            return Err(Error::bad_data(format!("the value exceeds {} bytes as JSON", self.max_bytes)));
        }
        Ok(())
    }

    fn write_scalar(&mut self, value: &Variant<'_, '_>) {
        let out = &mut self.out;
        match value {
            Variant::Null | Variant::Object(_) | Variant::List(_) => out.push_str("null"),
            Variant::BooleanTrue => out.push_str("true"),
            Variant::BooleanFalse => out.push_str("false"),
            Variant::Int8(number) => out.push_str(itoa::Buffer::new().format(*number)),
            Variant::Int16(number) => out.push_str(itoa::Buffer::new().format(*number)),
            Variant::Int32(number) => out.push_str(itoa::Buffer::new().format(*number)),
            Variant::Int64(number) => out.push_str(itoa::Buffer::new().format(*number)),
            Variant::Float(number) => push_float(*number, (*number).into(), out),
            Variant::Double(number) => push_float(*number, *number, out),
            Variant::Decimal4(number) => _ = write!(out, "{number}"),
            Variant::Decimal8(number) => _ = write!(out, "{number}"),
            Variant::Decimal16(number) => _ = write!(out, "{number}"),
            Variant::String(text) => push_escaped(text, out),
            Variant::ShortString(text) => push_escaped(text.as_str(), out),
            Variant::Binary(bytes) => {
                out.push('"');
                bytes.iter().for_each(|byte| _ = write!(out, "{byte:02x}"));
                out.push('"');
            }
            Variant::Uuid(uuid) => _ = write!(out, "\"{uuid}\""),
            Variant::Date(date) => _ = write!(out, "\"{date}\""),
            Variant::Time(time) => _ = write!(out, "\"{time}\""),
            Variant::TimestampMicros(instant) | Variant::TimestampNanos(instant) => {
                push_instant(instant, self.zone, out)
            }
            Variant::TimestampNtzMicros(local) | Variant::TimestampNtzNanos(local) => {
                push_instant(&local.and_utc(), Zone::Utc, out)
            }
        }
    }
}

fn push_instant(instant: &DateTime<Utc>, zone: Zone, out: &mut String) {
    out.push('"');
    push_timestamp(instant.timestamp_micros(), zone, out);
    let nanoseconds = instant.timestamp_subsec_nanos() % 1_000;
    if nanoseconds > 0 {
        _ = write!(out, "{nanoseconds:03}");
    }
    out.push('"');
}

#[cfg(test)]
mod tests;
