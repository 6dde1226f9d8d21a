//! Finds the values that look encoded in Debezium's events without schemas.

use std::ops::Range;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use stevedore_parser::quote;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::settings::rows_if_readable;
use crate::client::Client;
use crate::init::sample::{CHANGE_FIELDS, Sample};
use crate::load::remedies::types_word;

const SAMPLED_ROWS: usize = 1_000;
/// From 1980 to 2040.
const DAYS: Range<i64> = 3_650..25_570;
const MILLIS_PER_DAY: i64 = 86_400_000;
const DATE_WORDS: [&str; 6] = ["date", "day", "on", "dt", "dob", "birthday"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Encoded {
    Base64,
    /// An object with the scale.
    Numeric,
    Days,
    Epoch,
}

impl Encoded {
    /// What it looks like, and an example of its type.
    fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::Base64 => ("a decimal or binary value in Base64", "DECIMAL(12,2)"),
            Self::Numeric => ("an encoded decimal", "DECIMAL(38,20)"),
            Self::Days => ("a date in days", "DATE"),
            Self::Epoch => ("a timestamp", "TIMESTAMP"),
        }
    }
}

/// Refuses a column that looks encoded unless its type is `declared`. Returns whether a DECIMAL column has Base64.
pub(in crate::init) async fn check(
    client: &Client,
    sample: &Sample,
    declared: &[String],
    paths: &[&str],
) -> Result<bool> {
    let columns: Vec<&Column> =
        sample.columns.list.iter().filter(|column| !CHANGE_FIELDS.contains(&column.name.as_str())).collect();
    let names: Vec<String> = columns.iter().map(|column| quote::name(&column.name)).collect();
    let sql = format!(
        "SELECT {} FROM {} WHERE NOT _deleted LIMIT {SAMPLED_ROWS}",
        names.join(", "),
        sample.relation(paths)
    );
    let rows = rows_if_readable(client, &sql).await?;
    let mut has_binary_decimals = false;
    let mut findings = Vec::new();
    let mut types = Vec::new();
    for (index, column) in columns.iter().enumerate() {
        let name = &column.name;
        let values: Vec<&str> = rows
            .iter()
            .filter_map(|row| row.get(index))
            .map(String::as_str)
            .filter(|value| *value != "NULL")
            .collect();
        let Some(encoded) = recognize(name, &values) else { continue };
        if declared.iter().any(|name| column.has_name(name)) {
            has_binary_decimals |= encoded == Encoded::Base64 && matches!(column.ty, SqlType::Decimal(..));
        } else {
            let (meaning, ty) = encoded.describe();
            findings.push(format!("{:.40} in '{name}' looks like {meaning}", values[0]));
            types.push((name.as_str(), ty));
        }
    }
    if findings.is_empty() {
        return Ok(has_binary_decimals);
    }
    Err(Error::bad_data(format!("the events have no schemas, and {}", findings.join(", "))).hint(format!(
        "let the sink write Avro or Parquet, which keep the types; or declare the source's types, with the exact scale of a \
         decimal, as in --types {} (with decimal.handling.mode=string, any scale is safe)",
        types_word(types)
    )))
}

/// `values` has no NULL.
fn recognize(name: &str, values: &[&str]) -> Option<Encoded> {
    let first = values.first()?;
    let are_within = |unit: i64| {
        values.iter().all(|value| value.parse::<i64>().is_ok_and(|number| DAYS.contains(&(number / unit))))
    };
    let is_named_like_date = name.to_lowercase().split('_').any(|word| DATE_WORDS.contains(&word));
    if first.starts_with(r#"{"scale":"#) && first.contains(r#""value":"#) {
        Some(Encoded::Numeric)
    } else if is_named_like_date && are_within(1) {
        Some(Encoded::Days)
    } else if are_within(MILLIS_PER_DAY) || are_within(1_000 * MILLIS_PER_DAY) {
        Some(Encoded::Epoch)
    } else {
        let are_valid = values.iter().all(|value| BASE64_STANDARD.decode(value).is_ok());
        (are_valid && values.iter().any(|value| is_no_word(value))).then_some(Encoded::Base64)
    }
}

/// `Oslo`, `OPEN` and `2026` are valid Base64 too.
fn is_no_word(text: &str) -> bool {
    const UNPADDED_DECIMAL_LENGTH: usize = 4;
    let has_mixed_case = text.bytes().any(|byte| byte.is_ascii_lowercase())
        && text.bytes().skip(1).any(|byte| byte.is_ascii_uppercase());
    text.ends_with('=') || text.len() == UNPADDED_DECIMAL_LENGTH && has_mixed_case
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_that_are_unlikely_as_they_are_count_as_encoded() {
        for (name, values, expected) in [
            ("amount", "BBo= AeJA", Some(Encoded::Base64)),
            ("salary", "AeJA", Some(Encoded::Base64)),
            ("city", "Oslo OPEN 2026", None),
            ("note", "BBo= a", None),
            ("rate", r#"{"scale":2,"value":"BBo="}"#, Some(Encoded::Numeric)),
            ("order_date", "20514", Some(Encoded::Days)),
            ("quantity", "20514", None),
            ("seen", "1772452800000", Some(Encoded::Epoch)),
            ("seen", "1772452800000000", Some(Encoded::Epoch)),
            ("id", "7 1772452800000", None),
            ("id", "", None),
        ] {
            assert_eq!(recognize(name, &Vec::from_iter(values.split_whitespace())), expected, "{values}");
        }
    }
}
