//! Avro types that the library decodes in one form and SQL sees in another. The simplified schema marks them with an attribute,
//! which the library passes on as field metadata.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array, StringArray, StringBuilder, StructArray};
use arrow::buffer::NullBuffer;
use arrow::compute;
use arrow::datatypes::{DataType, Field, Int64Type, TimeUnit, TimestampMicrosecondType};
use stevedore_types::error::{Error, Result};
use stevedore_types::sql_type::SqlType;

use crate::changes::times::write_time;
use crate::spec::CastOptions;
use crate::variant::to_json;

const MICROS_PER_DAY: i64 = 86_400_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Conversion {
    /// A record that contains itself becomes a VARIANT object.
    Recursive,
    /// Datastream declares an offset from UTC as a time of day, although it can be negative. It becomes text.
    ZoneOffset,
    /// Datastream's record of either a nested array or an element becomes a VARIANT array.
    NestedArray,
    /// Datastream's record of an instant and an offset becomes the instant.
    Instant,
    /// Datastream's record of a date and a time becomes a timestamp without a zone.
    DateTime,
    /// Datastream's microseconds for a TIME of MySQL become text.
    TimeInterval,
}

impl Conversion {
    pub(super) fn attribute(self) -> &'static str {
        match self {
            Self::Recursive => "stevedore.recursive",
            Self::ZoneOffset => "stevedore.zone_offset",
            Self::NestedArray => "stevedore.nested_array",
            Self::Instant => "stevedore.instant",
            Self::DateTime => "stevedore.date_time",
            Self::TimeInterval => "stevedore.time_interval",
        }
    }

    pub(crate) fn from_field(field: &Field) -> Option<Self> {
        [
            Self::Recursive,
            Self::ZoneOffset,
            Self::NestedArray,
            Self::Instant,
            Self::DateTime,
            Self::TimeInterval,
        ]
        .into_iter()
        .find(|conversion| field.metadata().contains_key(conversion.attribute()))
    }

    /// Recognizes the record in which Datastream wraps a column's value.
    pub(super) fn from_datastream_fields(names: &[&str]) -> Option<Self> {
        match names {
            ["nestedArray", "elementValue"] => Some(Self::NestedArray),
            ["timestamp", "offset"] => Some(Self::Instant),
            ["date", "time"] => Some(Self::DateTime),
            _ => None,
        }
    }

    pub(crate) fn output_field(self, name: &str) -> Field {
        let timestamp = |zone| Field::new(name, DataType::Timestamp(TimeUnit::Microsecond, zone), true);
        match self {
            Self::Recursive | Self::NestedArray => SqlType::Variant.to_field(name, true),
            Self::ZoneOffset | Self::TimeInterval => Field::new(name, DataType::Utf8, true),
            Self::Instant => timestamp(Some("UTC".into())),
            Self::DateTime => timestamp(None),
        }
    }

    /// Converts an array whose children are converted already.
    pub(crate) fn apply(self, array: &ArrayRef, options: &CastOptions) -> Result<ArrayRef> {
        let pair = || array.as_struct_opt().filter(|pair| pair.num_columns() == 2).ok_or_else(wrong_type);
        Ok(match self {
            Self::Recursive => {
                Arc::new(to_json(array, &Field::new("", array.data_type().clone(), true), options)?)
            }
            Self::ZoneOffset => Arc::new(format_times(&to_integers(array)?, 1_000)),
            Self::TimeInterval => Arc::new(format_times(&to_integers(array)?, 1_000_000)),
            Self::NestedArray => Arc::new(array_or_element(pair()?, options)?),
            Self::Instant => {
                let micros = integer_field(pair()?, 0)?;
                Arc::new(micros.reinterpret_cast::<TimestampMicrosecondType>().with_timezone("UTC"))
            }
            Self::DateTime => {
                let days = integer_field(pair()?, 0)?;
                let times = integer_field(pair()?, 1)?;
                // The cast rejects a saturated value.
                let add = |day: i64, time: i64| day.saturating_mul(MICROS_PER_DAY).saturating_add(time);
                let micros = compute::binary::<_, _, _, TimestampMicrosecondType>(&days, &times, add);
                Arc::new(micros.map_err(|_| wrong_type())?)
            }
        })
    }
}

fn wrong_type() -> Error {
    Error::bad_data("its fields do not have the types that Datastream writes")
}

/// Returns days or microseconds, or the milliseconds of an offset.
fn to_integers(array: &ArrayRef) -> Result<Int64Array> {
    let integers = match array.data_type() {
        DataType::Date32 | DataType::Time32(TimeUnit::Millisecond) => {
            compute::cast(array, &DataType::Int32).and_then(|narrow| compute::cast(&narrow, &DataType::Int64))
        }
        DataType::Int32
        | DataType::Int64
        | DataType::Time64(TimeUnit::Microsecond)
        | DataType::Timestamp(TimeUnit::Microsecond, _) => compute::cast(array, &DataType::Int64),
        _ => return Err(wrong_type()),
    };
    Ok(integers.map_err(|_| wrong_type())?.as_primitive::<Int64Type>().clone())
}

/// The field is NULL where its record is.
fn integer_field(records: &StructArray, index: usize) -> Result<Int64Array> {
    let (_, values, nulls) = to_integers(records.column(index))?.into_parts();
    Ok(Int64Array::new(values, NullBuffer::union(nulls.as_ref(), records.nulls())))
}

fn format_times(times: &Int64Array, units_per_second: i64) -> StringArray {
    let mut texts = StringBuilder::new();
    let mut text = String::new();
    for time in times {
        text.clear();
        time.into_iter().for_each(|units| write_time(units, units_per_second, &mut text));
        texts.append_option(time.map(|_| &text));
    }
    texts.finish()
}

fn array_or_element(records: &StructArray, options: &CastOptions) -> Result<StringArray> {
    let arrays = to_json(records.column(0), &records.fields()[0], options)?;
    let elements = to_json(records.column(1), &records.fields()[1], options)?;
    let values = arrays.iter().zip(&elements).map(|(array, element)| array.or(element));
    Ok(values.enumerate().map(|(row, value)| value.filter(|_| records.is_valid(row))).collect())
}
