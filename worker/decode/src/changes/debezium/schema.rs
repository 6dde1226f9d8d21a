//! Maps the types of a Kafka Connect schema to SQL types, and to the encodings of their values.

use std::collections::HashMap;

use serde_json::Value;
use stevedore_types::file_format::{BinaryFormat, FileFormat};
use stevedore_types::merged_type::MAX_DIGITS;
use stevedore_types::sql_type::SqlType;

/// The scale for a NUMERIC that declares none. PostgreSQL gives 1.0 / 3 this many digits.
const VARIABLE_SCALE: u8 = 20;
/// PostgreSQL's BIT VARYING declares a far greater length than its values have.
const MAX_PADDED_BITS: usize = 4096;
const MILLIS: i64 = 1_000;
const MICROS: i64 = 1_000_000;
const NANOS: i64 = 1_000_000_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Encoding {
    /// The JSON decoder reads the value as it is.
    Plain,
    Base64,
    /// A big-endian two's complement integer in Base64.
    Decimal {
        scale: i16,
    },
    /// An object with such an integer and its scale, or a plain number.
    VariableDecimal,
    /// Little-endian bytes in Base64.
    Bits {
        length: usize,
    },
    /// Days since 1970.
    Date,
    Time {
        units_per_second: i64,
    },
    Timestamp {
        units_per_second: i64,
    },
    /// A string that contains JSON.
    Json,
    Array(Box<Encoding>),
}

impl Encoding {
    /// What the column's type shows about a value without a schema. It shows no unit, and a scale only if the format says so.
    pub(super) fn from_target(target: Option<&SqlType>, format: &FileFormat) -> Self {
        let has_binary_decimals = format.binary_format == BinaryFormat::Base64;
        match target {
            Some(SqlType::Date) if format.date_format.is_empty() => Self::Date,
            Some(SqlType::Binary) if !format.is_explicit("BINARY_FORMAT") => Self::Base64,
            Some(SqlType::Decimal(_, scale)) if has_binary_decimals => {
                Self::Decimal { scale: (*scale).into() }
            }
            Some(SqlType::Decimal(..)) => Self::VariableDecimal,
            Some(SqlType::Array(element)) => Self::Array(Box::new(Self::from_target(Some(element), format))),
            _ => Self::Plain,
        }
    }
}

/// The columns of the source table.
pub(super) struct RowSchema {
    pub(super) encodings: HashMap<String, Encoding>,
    /// A JSON array of pairs of a name and a SQL type.
    pub(super) declared_types: String,
}

impl RowSchema {
    /// Takes the schema of the whole envelope.
    pub(super) fn parse(text: &str, format: &FileFormat) -> Result<Self, String> {
        let envelope: Value =
            serde_json::from_str(text).map_err(|error| format!("the event's schema is invalid: {error}"))?;
        let after =
            envelope["fields"].as_array().into_iter().flatten().find(|field| field["field"] == "after");
        let fields = after
            .and_then(|after| after["fields"].as_array())
            .ok_or("the event's schema does not describe 'after'")?;
        let mut encodings = HashMap::new();
        let mut types = Vec::new();
        for field in fields {
            let name = field["field"].as_str().ok_or("the event's schema has a field without a name")?;
            let (ty, encoding) = map_type(field, format).ok_or_else(|| {
                format!("the event's schema has an invalid type for field '{}'", crate::errors::cut(name))
            })?;
            encodings.insert(name.to_owned(), encoding);
            types.push((name, ty));
        }
        Ok(Self { encodings, declared_types: serde_json::json!(types).to_string() })
    }
}

fn map_type(schema: &Value, format: &FileFormat) -> Option<(SqlType, Encoding)> {
    match schema["name"].as_str().unwrap_or_default() {
        "org.apache.kafka.connect.data.Decimal" => map_decimal(&schema["parameters"]),
        name => map_logical_type(name, &schema["parameters"], format)
            .or_else(|| map_physical_type(schema, format)),
    }
}

pub(super) fn variable_decimal() -> (SqlType, Encoding) {
    (SqlType::Decimal(MAX_DIGITS, VARIABLE_SCALE), Encoding::VariableDecimal)
}

/// `None` if the name does not change the meaning of the values.
pub(super) fn map_logical_type(
    name: &str,
    parameters: &Value,
    format: &FileFormat,
) -> Option<(SqlType, Encoding)> {
    const PACKAGES: [&str; 3] = ["org.apache.kafka.connect.data.", "io.debezium.time.", "io.debezium.data."];
    let logical_type = PACKAGES.iter().find_map(|package| name.strip_prefix(package))?;
    let time = |units_per_second| (SqlType::String, Encoding::Time { units_per_second });
    let timestamp = |units_per_second| (SqlType::Timestamp, Encoding::Timestamp { units_per_second });
    Some(match logical_type {
        "VariableScaleDecimal" => variable_decimal(),
        "Bits" if !format.has_old_change_notations() => {
            let length = parameters["length"].as_str().and_then(|length| length.parse().ok());
            let length = length.filter(|length| *length <= MAX_PADDED_BITS).unwrap_or_default();
            (SqlType::String, Encoding::Bits { length })
        }
        "Date" => (SqlType::Date, Encoding::Date),
        "Time" => time(MILLIS),
        "MicroTime" => time(MICROS),
        "NanoTime" => time(NANOS),
        "Timestamp" => timestamp(MILLIS),
        "MicroTimestamp" => timestamp(MICROS),
        "NanoTimestamp" => timestamp(NANOS),
        "ZonedTimestamp" | "IsoTimestamp" => (SqlType::Timestamp, Encoding::Plain),
        "Json" => (SqlType::Variant, Encoding::Json),
        _ => return None,
    })
}

fn map_physical_type(schema: &Value, format: &FileFormat) -> Option<(SqlType, Encoding)> {
    let ty = match schema["type"].as_str()? {
        "boolean" => SqlType::Boolean,
        "int8" => SqlType::Int8,
        "int16" => SqlType::Int16,
        "int32" => SqlType::Int32,
        "int64" => SqlType::Int64,
        "float" => SqlType::Float32,
        "double" => SqlType::Float64,
        "string" => SqlType::String,
        "struct" | "map" => SqlType::Variant,
        "bytes" => return Some((SqlType::Binary, Encoding::Base64)),
        "array" => {
            let (ty, encoding) = map_type(&schema["items"], format)?;
            return Some((SqlType::Array(Box::new(ty)), Encoding::Array(Box::new(encoding))));
        }
        _ => return None,
    };
    Some((ty, Encoding::Plain))
}

/// A type with more digits than DECIMAL has becomes VARCHAR.
pub(super) fn map_decimal(parameters: &Value) -> Option<(SqlType, Encoding)> {
    let parameter = |name: &str| parameters[name].as_str()?.parse::<i16>().ok();
    let scale = parameter("scale")?;
    let precision = parameter("connect.decimal.precision").unwrap_or(MAX_DIGITS.into());
    let digits = precision.saturating_sub(scale.min(0)).max(scale);
    let ty = match u8::try_from(digits) {
        Ok(digits @ 1..=MAX_DIGITS) => SqlType::Decimal(digits, scale.max(0) as u8),
        _ => SqlType::String,
    };
    Some((ty, Encoding::Decimal { scale }))
}
