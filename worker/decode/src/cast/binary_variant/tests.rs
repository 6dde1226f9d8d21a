#![allow(clippy::unwrap_used)]

use arrow::array::{BinaryArray, Int64Array, StructArray};
use arrow::buffer::NullBuffer;
use chrono::DateTime;
use parquet_variant::{Variant, VariantBuilder};
use proptest::prelude::*;

use super::*;
use crate::variant::MAX_NESTING;

/// The names `a` and `b`.
const METADATA: &[u8] = &[0x11, 2, 0, 1, 2, b'a', b'b'];
const TRUE: &[u8] = &[0x04];

fn group(columns: Vec<(&str, ArrayRef)>, nulls: Option<NullBuffer>) -> ArrayRef {
    let fields: Vec<_> =
        columns.iter().map(|(name, column)| Field::new(*name, column.data_type().clone(), true)).collect();
    Arc::new(StructArray::new(fields.into(), columns.into_iter().map(|(_, column)| column).collect(), nulls))
}

fn binary(values: &[Option<&[u8]>]) -> ArrayRef {
    Arc::new(BinaryArray::from(values.to_vec()))
}

/// A rejected row gives its reason.
fn json(array: &ArrayRef) -> Vec<String> {
    let mut rejects = Vec::new();
    let texts = to_json(array, Zone::Utc, &mut rejects).unwrap();
    let mut texts: Vec<String> =
        texts.as_string::<i32>().iter().map(|text| text.unwrap_or("NULL").to_owned()).collect();
    rejects.into_iter().for_each(|reject| texts[reject.row] = reject.reason.into_owned());
    texts
}

fn json_of_bytes(metadata: &[u8], value: &[u8]) -> String {
    json(&group(vec![("metadata", binary(&[Some(metadata)])), ("value", binary(&[Some(value)]))], None))
        .remove(0)
}

#[test]
fn scalars_are_written_as_valid_json() {
    let instant = DateTime::from_timestamp(1_772_000_000, 123_456_789).unwrap();
    for (value, expected) in [
        (Variant::Double(f64::NAN), r#""NaN""#),
        (Variant::Double(2.0), "2.0"),
        (Variant::Binary(&[1, 171]), r#""01ab""#),
        (Variant::String("a\"b"), r#""a\"b""#),
        (Variant::Date(instant.date_naive()), r#""2026-02-25""#),
        (Variant::TimestampNanos(instant), r#""2026-02-25 06:13:20.123456789""#),
    ] {
        let (metadata, value) = VariantBuilder::new().with_value(value).finish();
        assert_eq!(json_of_bytes(&metadata, &value), expected);
    }
}

#[test]
fn shredded_rows_are_joined_and_only_the_invalid_one_is_rejected() {
    let only_b: &[u8] = &[0x02, 1, 1, 0, 1, 0x04];
    let numbers = Arc::new(Int64Array::from(vec![Some(1), None, None, None, None, Some(6)]));
    let field = group(vec![("value", binary(&[None; 6])), ("typed_value", numbers)], None);
    let typed = group(vec![("a", field)], Some(vec![true, true, false, false, false, true].into()));
    let values = binary(&[Some(only_b), None, Some(TRUE), None, None, Some(TRUE)]);
    let columns = vec![("typed_value", typed), ("value", values), ("metadata", binary(&[Some(METADATA); 6]))];
    let texts = json(&group(columns, Some(vec![true, true, true, true, false, true].into())));
    assert_eq!(texts[..5], [r#"{"a":1,"b":true}"#, "{}", "true", "null", "NULL"]);
    assert!(texts[5].contains("is not valid"), "{}", texts[5]);
}

#[test]
fn keys_may_be_empty_and_in_any_order() {
    let true_and_false = [0x02, 2, 0, 1, 0, 1, 2, 0x04, 0x08];
    // DuckDB 1.5.2 claims that these are sorted.
    assert_eq!(json_of_bytes(&[0x11, 2, 0, 1, 2, b'b', b'a'], &true_and_false), r#"{"a":false,"b":true}"#);
    assert_eq!(json_of_bytes(&[0x01, 2, 0, 1, 1, b'b'], &true_and_false), r#"{"":false,"b":true}"#);
    assert!(json_of_bytes(&[0x01, 2, 0, 1, 2, b'a', b'a'], &true_and_false).contains("a key twice"));
}

#[test]
fn deep_and_overlapping_values_are_rejected() {
    let nested = |depth: usize, header: &[u8]| {
        (0..depth)
            .fold(TRUE.to_vec(), |inner, _| [header, &(inner.len() as u32).to_le_bytes(), &inner].concat())
    };
    let array = [0x0f, 1, 0, 0, 0, 0];
    assert!(json_of_bytes(METADATA, &nested(MAX_NESTING, &array)).starts_with("[[["));
    assert!(json_of_bytes(METADATA, &nested(MAX_NESTING + 1, &array)).contains("nested too deeply"));
    let two_names_for_one_value = [0x0e, 2, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0];
    assert!(json_of_bytes(METADATA, &nested(60, &two_names_for_one_value)).contains("overlap"));
}

proptest! {
    #[test]
    fn any_bytes_give_json_or_a_reject(value in proptest::collection::vec(0u8..24, 0..12)) {
        let text = json_of_bytes(METADATA, &value);
        prop_assert!(text.contains("VARIANT value") || serde_json::from_str::<serde_json::Value>(&text).is_ok(), "{}", text);
    }
}
