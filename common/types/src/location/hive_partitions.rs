//! Hive partition directories, such as `year=2024/month=01/`, as Hive, Spark and others write them.
//!
//! Takes a file's path relative to the location's root. Returns the unescaped names and values, and infers a type that fits all
//! values of a name.

use std::borrow::Cow;

use super::percent_decoded;
use crate::sql_type::SqlType;

/// The value that represents NULL.
pub const NULL: &str = "__HIVE_DEFAULT_PARTITION__";

/// The contents of a `name=value` directory name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HivePartitionValue {
    /// The name of the column.
    pub name: String,
    /// The column's value for all rows under the directory. `None` is NULL.
    pub value: Option<String>,
}

/// Returns the partition values in a file's path, outermost first. If a name occurs twice, ignoring case, the inner one wins.
pub fn folder_values(path: &str) -> Vec<HivePartitionValue> {
    let path = path.split('?').next().unwrap_or(path);
    let mut values: Vec<HivePartitionValue> = Vec::new();
    let Some((folders, _)) = path.rsplit_once('/') else { return values };
    for folder in folders.split('/') {
        let Some((name, value)) = folder.split_once('=').filter(|(name, _)| !name.is_empty()) else {
            continue;
        };
        let name = unescaped(name).into_owned();
        values.retain(|above| above.name.to_lowercase() != name.to_lowercase());
        let value = Some(value).filter(|value| !value.is_empty() && *value != NULL);
        values.push(HivePartitionValue { name, value: value.map(|value| unescaped(value).into_owned()) });
    }
    values
}

/// Appends the value of a directory, so that [`folder_values`] and other engines read it back.
pub fn push_escaped(value: &str, out: &mut String) {
    let looks_null = value == NULL || value.eq_ignore_ascii_case("NULL");
    for (at, c) in value.char_indices() {
        match c.is_ascii_control() || "%/\\=?".contains(c) || looks_null && at == 0 {
            true => out.push_str(&format!("%{:02X}", u32::from(c))),
            false => out.push(c),
        }
    }
}

fn unescaped(text: &str) -> Cow<'_, str> {
    if text.contains('%') { Cow::Owned(percent_decoded(text)) } else { Cow::Borrowed(text) }
}

/// The type of a partition column, inferred value by value: BIGINT or DATE if all values fit, otherwise VARCHAR.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum HivePartitionType {
    /// Only NULLs so far.
    #[default]
    Unknown,
    /// Integers. A leading zero is padding in two digits, as in `month=01`, but part of a longer value.
    Integer,
    /// `YYYY-MM-DD`.
    Date,
    /// Any other values.
    Text,
}

impl HivePartitionType {
    /// Widens the type to fit one more value.
    #[must_use]
    pub fn with(self, value: Option<&str>) -> Self {
        let Some(value) = value.filter(|_| self != Self::Text) else { return self };
        let seen = if is_integer(value) {
            Self::Integer
        } else if is_date(value) {
            Self::Date
        } else {
            Self::Text
        };
        if self == Self::Unknown || self == seen { seen } else { Self::Text }
    }

    pub fn sql_type(self) -> SqlType {
        match self {
            Self::Integer => SqlType::Int64,
            Self::Date => SqlType::Date,
            Self::Unknown | Self::Text => SqlType::String,
        }
    }
}

fn is_integer(value: &str) -> bool {
    let digits = value.trim_start_matches('-');
    let is_code = digits.len() > 2 && digits.starts_with('0');
    !is_code && !value.starts_with('+') && value.parse::<i64>().is_ok()
}

fn is_date(value: &str) -> bool {
    value.len() == 10 && chrono::NaiveDate::parse_from_str(value, "%Y-%m-%d").is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(path: &str) -> Vec<(String, Option<String>)> {
        folder_values(path).into_iter().map(|folder| (folder.name, folder.value)).collect()
    }

    fn value(name: &str, value: &str) -> (String, Option<String>) {
        (name.into(), Some(value.into()))
    }

    #[test]
    fn folders_say_names_and_values() {
        assert_eq!(said("t/year=2024/x/month=01/a=b.csv"), [value("year", "2024"), value("month", "01")]);
        assert_eq!(said("at=12%3A30%2f5/c=%zz/x"), [value("at", "12:30/5"), value("c", "%zz")]);
        assert_eq!(said("a%20b=1=2/x"), [value("a b", "1=2")]);
        assert_eq!(said("a=__HIVE_DEFAULT_PARTITION__/b=/x"), [("a".into(), None), ("b".into(), None)]);
        assert_eq!(said("A=1/b=2/a=3/x"), [value("b", "2"), value("a", "3")]);
        assert_eq!(said("=1/a.csv?sig=/x=1/y"), []);
        assert_eq!(said("a=1"), []);
    }

    #[test]
    fn a_type_goes_with_all_values() {
        let of = |values: &[Option<&str>]| {
            values.iter().fold(HivePartitionType::default(), |ty, value| ty.with(*value)).sql_type()
        };
        assert_eq!(of(&[Some("01"), None, Some("-12")]), SqlType::Int64);
        assert_eq!(of(&[Some("2024-02-29"), Some("2024-01-01")]), SqlType::Date);
        assert_eq!(of(&[Some("2024-02-30")]), SqlType::String);
        assert_eq!(of(&[Some("1"), Some("2024-01-01")]), SqlType::String);
        assert_eq!(of(&[Some("1"), Some("x"), Some("2")]), SqlType::String);
        assert_eq!(of(&[Some("112"), Some("012")]), SqlType::String);
        assert_eq!(of(&[Some("+1")]), SqlType::String);
        assert_eq!(of(&[Some("9223372036854775808")]), SqlType::String);
        assert_eq!(of(&[None]), SqlType::String);
    }
}
