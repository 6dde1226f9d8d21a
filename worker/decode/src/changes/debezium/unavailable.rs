//! Normalizes the placeholders that Debezium sends for the unchanged large values of PostgreSQL, so that a keyed table can
//! recognize them.

use stevedore_types::sql_type::SqlType;

use super::Operation;
use crate::variant::scan::{elements, members};

const TEXT: &str = r#""__debezium_unavailable_value""#;
const ARRAY: &str = r#"["__debezium_unavailable_value"]"#;
const BYTEA: &str = r#""\\x5f5f646562657a69756d5f756e617661696c61626c655f76616c7565""#;
const HEX: &str = r#""5f5f646562657a69756d5f756e617661696c61626c655f76616c7565""#;
const BASE64: &str = r#""X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==""#;
const HSTORE: &str = r#""{\"__debezium_unavailable_value\":\"__debezium_unavailable_value\"}""#;
/// The name-based UUID of the text.
const UUID: &str = r#""b68a35a7-17ad-35b3-af2a-ae46edb4545a""#;

/// For the content of a string or binary value.
pub(super) fn is_raw_placeholder(value: &[u8]) -> bool {
    value == TEXT.trim_matches('"').as_bytes()
}

pub(super) fn is_placeholder(value: &str) -> bool {
    let text = || TEXT.trim_matches('"');
    match value.as_bytes().first() {
        Some(b'"') => [TEXT, BASE64, HEX, HSTORE].contains(&value),
        Some(b'[') => {
            [TEXT, BASE64, UUID].into_iter().any(|only| elements(value).eq([only]))
                || elements(value).map(|element| element.parse::<u8>().ok()).eq(text().bytes().map(Some))
        }
        Some(b'{') => members(value).eq([(text(), TEXT)]),
        _ => false,
    }
}

/// The JSON value that marks a column of this type as unchanged.
pub(super) fn marker(target: Option<&SqlType>, operation: Operation) -> Result<&'static str, &'static str> {
    match target {
        Some(_) if operation == Operation::Create => Err(
            "it is a placeholder, and a changed key has no earlier value to keep; set REPLICA IDENTITY FULL on the source table, skip this event with ON_ERROR = CONTINUE, and update the row again",
        ),
        None | Some(SqlType::String | SqlType::Variant) => Ok(TEXT),
        Some(SqlType::Binary) => Ok(BYTEA),
        Some(SqlType::Array(element)) if **element == SqlType::String => Ok(ARRAY),
        Some(_) => Err(
            "it is a placeholder, which the column's type cannot hold; set REPLICA IDENTITY FULL on the source table, skip this event with ON_ERROR = CONTINUE, and update the row again",
        ),
    }
}
