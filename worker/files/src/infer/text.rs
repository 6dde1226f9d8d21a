//! Infers the type of a text field.
//!
//! A type is inferred only if every value in the column parses as that type without changing its meaning. Digits with leading
//! zeros, integers beyond 64 bits, codes such as `12E3`, and times with nanoseconds remain strings.

use stevedore_decode::Padded;
use stevedore_decode::header::column_names;
use stevedore_decode::parse::binary::is_bytea;
use stevedore_decode::parse::inference::{Numbers, is_time_with_nanoseconds, iso_time_type, time_type};
use stevedore_decode::parse::notation::Notation;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::NAN;

use super::column_type::ColumnType;
use super::columns::FileColumn;
use super::postgres_arrays::Arrays;

/// Longer values are never numbers.
const MAX_NUMBER_LENGTH: usize = 64;
/// The maximum number of digits in an integer.
const MAX_DIGITS: usize = 18;

/// The type of the values of a field so far.
#[derive(Debug, Clone, Default)]
pub(super) struct FieldTypes {
    ty: ColumnType,
    /// The type if all values are dates. A pattern such as DDMMYYYY also matches some values of a column of numbers.
    dates: ColumnType,
}

impl FieldTypes {
    /// Like [`Self::add`] in the default notation. Returns false, and adds nothing, unless the value is a short number or an
    /// ISO time.
    #[inline]
    pub(super) fn add_if_usual(&mut self, field: Padded<'_>) -> bool {
        if self.ty.is_string() {
            return false;
        }
        let length = field.bytes().len();
        if let Some(number) = Numbers::of_short_field(field) {
            self.ty.add_number(number, length);
            return true;
        }
        iso_time_type(field.bytes()).map(|ty| self.ty.add_time(ty)).is_some()
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.ty.add(other.ty);
        self.dates.add(other.dates);
    }

    /// Adds a value that is not NULL.
    pub(super) fn add(&mut self, text: &str, nan: &str, notation: &Notation) {
        if notation.has_patterns() {
            self.dates.add_text(text);
        }
        if text != nan && !self.ty.add_text(text) || text.is_empty() {
            return;
        }
        if notation.has_patterns() && !self.dates.is_string() {
            self.dates.add(time_type(text.as_bytes(), *notation).unwrap_or(SqlType::String).into());
        }
        if !self.ty.is_string() {
            let ty = match text.starts_with('{') {
                // It loads as NULL into any other type.
                false if text.trim_ascii().is_empty() => {
                    Some(ColumnType::with_relaxed(SqlType::String, None))
                }
                true => {
                    Arrays::of(text, |element| type_of(element, nan, notation.nested())).map(ColumnType::from)
                }
                false => type_of(text, nan, *notation),
            };
            self.ty.add(ty.unwrap_or_else(|| SqlType::String.into()));
            self.ty.count_field(text);
        }
    }

    fn column_type(&self) -> ColumnType {
        let are_dates = self.dates.type_without_markers().is_some_and(|ty| ty != SqlType::String);
        if are_dates { self.dates.clone() } else { self.ty.clone() }
    }
}

/// Returns the type of a scalar, or `None` for a string.
pub(super) fn type_of(text: &str, nan: &str, notation: Notation) -> Option<ColumnType> {
    if is_bytea(text.as_bytes()) {
        return Some(SqlType::Binary.into());
    }
    let text = text.trim_ascii();
    let bytes = text.as_bytes();
    let time = || type_of_time(bytes, notation);
    let number = || Numbers::of_field(bytes, &notation).map(ColumnType::from);
    let digits = bytes.strip_prefix(b"-").unwrap_or(bytes);
    match digits {
        _ if bytes.is_empty() => None,
        // A leading zero rules out a number, but many dates have one.
        [b'0', b'0'..=b'9', ..] => time(),
        _ if bytes.len() > MAX_NUMBER_LENGTH => time(),
        // Account numbers and similar identifiers.
        _ if digits.len() > MAX_DIGITS && digits.iter().all(u8::is_ascii_digit) => None,
        [b'0'..=b'9' | b'.', ..] => number().or_else(time),
        _ if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") => {
            Some(SqlType::Boolean.into())
        }
        _ if text == "t" || text == "f" => Some(ColumnType::boolean_letter(text == "t")),
        _ if text == nan && nan == NAN => Some(ColumnType::nan()),
        _ if text == nan => Some(Numbers::NOT_FINITE.into()),
        _ if notation.has_amounts() => number().or_else(time),
        _ => time(),
    }
}

pub(super) fn type_of_time(text: &[u8], notation: Notation) -> Option<ColumnType> {
    match time_type(text, notation) {
        Some(ty) => Some(ty.into()),
        None if is_time_with_nanoseconds(text, notation) => {
            Some(ColumnType::with_relaxed(SqlType::String, Some(SqlType::Timestamp)))
        }
        None => None,
    }
}

/// How a load matches the columns of text files.
#[derive(Debug, Clone, Copy)]
pub(super) enum Matching {
    ByPosition,
    ByName { case_sensitive: bool },
}

/// Builds the columns, named from the header if there is one and otherwise `c1`, `c2`, …
pub(super) fn columns(names: &[String], fields: &[FieldTypes], matching: Matching) -> Vec<FileColumn> {
    let ty = |index: usize| fields.get(index).map(FieldTypes::column_type).unwrap_or_default();
    let mut count = names.len().max(fields.len());
    let case_sensitive = match matching {
        Matching::ByPosition => false,
        Matching::ByName { case_sensitive } => {
            // A trailing delimiter does not add a column.
            let is_open_end = |index: usize| {
                names.get(index).is_none_or(String::is_empty) && ty(index).sql_type().is_none()
            };
            if count > 1 && count <= names.len() + 1 && is_open_end(count - 1) {
                count -= 1;
            }
            case_sensitive
        }
    };
    let names = column_names(names, count, case_sensitive).into_iter().enumerate();
    names.map(|(index, name)| FileColumn { name, ty: ty(index), nullable: true }).collect()
}

#[cfg(test)]
mod tests {
    use stevedore_types::file_format::{DateOrder, DecimalSeparator};

    use super::*;

    fn column(values: &[&str]) -> String {
        let mut field = FieldTypes::default();
        values.iter().for_each(|value| field.add(value, "NaN", &Notation::default()));
        field.ty.sql_type().map_or("-".to_owned(), |ty| ty.to_string())
    }

    #[test]
    fn values_of_one_kind_have_its_type() {
        assert_eq!(column(&["1", "-20", "", "0", " 7 "]), "BIGINT");
        assert_eq!(column(&["1", "2.5", "-.5", "1e3", "NaN"]), "DOUBLE");
        assert_eq!(column(&["true", "FALSE"]), "BOOLEAN");
        assert_eq!(column(&["2024-05-01", "1999-12-31"]), "DATE");
        assert_eq!(column(&["2024-05-01 10:00:00", "2024-05-01T10:00:00.5Z", "2024-05-01"]), "TIMESTAMP");
        assert_eq!(column(&["", ""]), "-");
    }

    #[test]
    fn only_numbers_with_a_fixed_scale_last_as_decimals() {
        for (values, expected) in [
            (&["10.50", "3", "-0.25", "NA"][..], "DECIMAL(18, 2)"),
            (&["12345678901.0001"], "DECIMAL(38, 4)"),
            (&["10.5", "0.25"], "DOUBLE"),
            (&["10.5", "0.2"], "DOUBLE"),
            (&["1.25e3", "0.25"], "DOUBLE"),
            (&["0.25", "NaN"], "DOUBLE"),
            (&["0.25", "free"], "VARCHAR"),
            (&["7", "NULL"], "BIGINT"),
            (&["0000-00-00", "2024-05-01"], "DATE"),
        ] {
            let mut field = FieldTypes::default();
            values.iter().for_each(|value| field.add(value, "NaN", &Notation::default()));
            assert_eq!(field.ty.values().lasting_type.map(|ty| ty.to_string()).as_deref(), Some(expected));
        }
        assert_eq!(column(&["7", "NULL"]), "VARCHAR");
    }

    #[test]
    fn nanoseconds_and_nan_do_not_decide_the_relaxed_type() {
        for (values, expected) in [
            (&["2024-05-01 10:00:00.1234567", "2024-05-01"][..], Some(SqlType::Timestamp)),
            (&["9999-12-31T23:59:59.999999999Z", "NaN"], Some(SqlType::Timestamp)),
            (&["2024-05-01 10:00:00.1234567", "soon"], Some(SqlType::String)),
            (&["2024-13-01 10:00:00.1234567"], Some(SqlType::String)),
            (&["NaN", "7"], Some(SqlType::Float64)),
            (&["NaN"], None),
        ] {
            let mut field = FieldTypes::default();
            values.iter().for_each(|value| field.add(value, "NaN", &Notation::default()));
            assert_eq!(field.ty.values().relaxed_type, expected, "{values:?}");
        }
    }

    #[test]
    fn values_of_postgresql_have_their_types() {
        assert_eq!(column(&["t", "f"]), "BOOLEAN");
        assert_eq!(column(&[r"\x6869", r"\x"]), "BINARY");
        assert_eq!(column(&["{{1,NULL},{2.5,3}}", "{}"]), "ARRAY(ARRAY(DOUBLE))");
        assert_eq!(column(&["{1,007}"]), "ARRAY(VARCHAR)");
    }

    #[test]
    fn numbers_are_doubles_only_if_no_digit_is_lost() {
        for values in [
            &["0.30000000000000004", "0.10000000000000001"][..],
            &["1.000000000000000056e-01", "6.02214076e23", "1E-7", "1E5"],
            &["1e5", "2e10"],
            &["-0", "1"],
        ] {
            assert_eq!(column(values), "DOUBLE", "{values:?}");
        }
        assert_eq!(column(&["1.50", "1.000000000000000001"]), "DECIMAL(38, 18)");
        assert_eq!(column(&["12345678901234567.89"]), "DECIMAL(38, 2)");
        assert_eq!(column(&["9007199254740993", "0.5"]), "DECIMAL(38, 1)");
        assert_eq!(column(&["2024-05-01 10:00:00.123456000"]), "TIMESTAMP");
    }

    #[test]
    fn numbers_and_dates_are_those_of_the_format() {
        let notation = Notation {
            separator: DecimalSeparator::Comma,
            date_order: DateOrder::Dmy,
            ..Notation::default()
        };
        for (text, ty) in [
            ("12,50", SqlType::Float64),
            ("7", SqlType::Int64),
            ("31.12.2024", SqlType::Date),
            ("01.02.2024", SqlType::Date),
            ("01.02.2024 10:00", SqlType::Timestamp),
            ("12.5", SqlType::String),
            ("007,5", SqlType::String),
            ("100,00-", SqlType::Float64),
            ("1990-", SqlType::String),
            ("(1,2)", SqlType::String),
        ] {
            let found = type_of(text, "NaN", notation).and_then(|ty| ty.sql_type());
            assert_eq!(found.unwrap_or(SqlType::String), ty, "{text}");
        }
    }

    #[test]
    fn values_that_would_convert_lossily_stay_strings() {
        for values in [
            &["007"][..],
            &["-01.5"],
            &["12345678901234567890"],
            &["+49123"],
            &["t"],
            &["{name}", "{}"],
            &["{a=1,b=2}"],
            &["{a, b}"],
            &["{1,2}", "{{1,2}}"],
            &["{1,2}", "3"],
            &["{1,{}}"],
            &[r#"{"a":1,"b":2}"#],
            &[r"\x686"],
            &["1", "x"],
            &["1", "true"],
            &["2024-13-01"],
            &["2024-05-01", "3"],
            &["inf"],
            &["192.168.0.1"],
            &["1-2"],
            &["12E3", "7E2", "450"],
            &["2024-05-01 10:00:00.123456789"],
            &["0001-01-01 00:00:00+01"],
            &["1e400"],
            &["1.000000000000000001", "NaN"],
            &["1.000000000000000001", "1e30"],
        ] {
            assert_eq!(column(values), "VARCHAR", "{values:?}");
        }
    }

    #[test]
    fn column_names_are_filled_in_and_unique() {
        let header = ["id", "", "ID"].map(str::to_owned);
        let fields: Vec<FieldTypes> = (0..4).map(|_| FieldTypes::default()).collect();
        let names = |matching: Matching| -> Vec<String> {
            columns(&header, &fields, matching).into_iter().map(|column| column.name).collect()
        };
        assert_eq!(names(Matching::ByPosition), ["id", "c2", "ID_2", "c4"]);
        // The last one has neither a name nor a value.
        assert_eq!(names(Matching::ByName { case_sensitive: false }), ["id", "c2", "ID_2"]);
        assert_eq!(names(Matching::ByName { case_sensitive: true }), ["id", "c2", "ID"]);
    }
}
