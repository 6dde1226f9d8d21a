//! How a text file writes numbers and dates, and the parsers for DATE_ORDER, DATE_FORMAT and TIMESTAMP_FORMAT.
//!
//! Only formats with these options use the parsers, which also accept the dates that need no option. [`is_number`] and
//! [`is_date`] serve format detection, which runs before the options are known.

use arrow::datatypes::{Date32Type, TimestampMicrosecondType};
use stevedore_types::datetime_pattern::{DateTimePattern, Element};
use stevedore_types::file_format::{BinaryFormat, DateOrder, DecimalSeparator, FileFormat, FormatKind};
use stevedore_types::sql_type::SqlType;

pub use super::amount::Currency;
use super::amount::with_plain;
use super::datetime::{DateParts, INVALID_DATE, INVALID_TIMESTAMP, days_from_date, digits, full_year};
use super::decimal::Digits;
use super::epoch_unit::Epochs;
use super::pattern::{self, Fields};
use super::values::{DateText, TimestampText, ValueText};
use super::{Reason, short, trim};
use crate::Padded;

pub(super) const NOT_IN_DATE_FORMAT: Reason = "not a valid date in the DATE_FORMAT";
pub(super) const NOT_IN_TIMESTAMP_FORMAT: Reason = "not a valid timestamp in the TIMESTAMP_FORMAT";
const DAY_SERIAL: Reason =
    "the cell is a number, not a date; give it a date format, or set EPOCH_UNIT if it counts from 1970";
/// Excel's number for the day after 9999-12-31.
const MAX_DAY_SERIAL: f64 = 2_958_466.0;

/// How numbers and dates are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Notation {
    pub separator: DecimalSeparator,
    pub thousands: Option<char>,
    pub currency: Currency,
    pub date_order: DateOrder,
    pub date_format: Option<DateTimePattern>,
    pub timestamp_format: Option<DateTimePattern>,
    /// The type of the text file that the values come from. Errors suggest its options.
    pub source: Option<FormatKind>,
    /// How a cast to BINARY decodes a string. `None` takes its own bytes.
    pub binary: Option<BinaryFormat>,
    /// Whether a number is invalid if its point could separate thousands.
    pub rejects_ambiguous: bool,
}

impl Notation {
    pub fn of(format: &FileFormat) -> Self {
        // The options were validated when the format was created.
        let pattern = |text: &str| if text.is_empty() { None } else { DateTimePattern::parse("", text).ok() };
        Self {
            separator: format.decimal_separator,
            thousands: format.thousands_separator.chars().next(),
            currency: Currency::new(&format.currency_symbol).unwrap_or_default(),
            date_order: format.date_order,
            date_format: pattern(&format.date_format),
            timestamp_format: pattern(&format.timestamp_format),
            source: Some(format.kind).filter(|kind| !kind.says_columns()),
            binary: None,
            rejects_ambiguous: format.error_on_ambiguous_number && !format.is_explicit("DECIMAL_SEPARATOR"),
        }
    }

    /// The notation inside ARRAY, MAP and TUPLE. Commas separate the values there, so numbers are plain.
    #[must_use]
    pub fn nested(&self) -> Self {
        Self {
            separator: DecimalSeparator::Point,
            thousands: None,
            currency: Currency::default(),
            source: None,
            rejects_ambiguous: false,
            ..*self
        }
    }

    /// Whether an option for formatted numbers is set.
    #[inline]
    pub fn has_amounts(&self) -> bool {
        self.separator != DecimalSeparator::Point
            || self.thousands.is_some()
            || !self.currency.as_bytes().is_empty()
    }

    /// Whether a date that has lost its display format appears as a number of days.
    pub fn has_day_serials(&self) -> bool {
        self.source == Some(FormatKind::Xlsx)
    }

    /// Whether DATE_FORMAT or TIMESTAMP_FORMAT is set.
    pub fn has_patterns(&self) -> bool {
        self.date_format.is_some() || self.timestamp_format.is_some()
    }

    /// Calls `read` with a number in SQL's notation. Returns `None` if a separator is misplaced.
    pub fn with_plain_number<R>(&self, text: &str, read: impl FnOnce(&str) -> R) -> Option<R> {
        with_plain(text.as_bytes(), self, |plain| std::str::from_utf8(plain).ok().map(read))?
    }

    pub(crate) fn is_number(&self, text: &[u8]) -> bool {
        with_plain(text, self, |text| Digits::parse(text).is_ok()).unwrap_or(false)
    }

    /// Reads a value by the pattern of its type, by the other pattern, or by DATE_ORDER. Returns `None` if it has none of these
    /// shapes, and `Some(None)` if it has one but is invalid, in which case it must not be read in another way.
    fn declared_date(&self, text: &[u8], is_timestamp: bool) -> Option<Option<DateParts>> {
        let text = trim(text);
        let (own, other) = match is_timestamp {
            true => (&self.timestamp_format, &self.date_format),
            false => (&self.date_format, &self.timestamp_format),
        };
        if let Some(fields) = own.iter().chain(other).find_map(|pattern| Fields::read(pattern, text)) {
            return Some(fields.validate());
        }
        // A value that lost its leading zero is not a count since 1970.
        let is_numeric =
            |element: &Element| pattern::is_number(element) || *element == Element::OptionalFraction;
        if own.as_ref().is_some_and(|own| own.elements().iter().all(is_numeric))
            && Digits::parse(text).is_ok()
        {
            return Some(None);
        }
        ordered_day(text, self.date_order).map(|(days, rest)| DateParts::with_time(days, rest))
    }

    /// The order in which a DATE of three numbers with this separator is read, if the options simply state one.
    #[inline(always)]
    fn order_with_separator(&self, separator: u8) -> Option<DateOrder> {
        use Element::{Day, Literal, Month, Year};
        if !matches!(separator, b'/' | b'.' | b'-') {
            return None;
        }
        let Some(pattern) = &self.date_format else {
            return self.timestamp_format.is_none().then_some(self.date_order);
        };
        match *pattern.elements() {
            [Day, Literal(a), Month, Literal(b), Year] if [a, b] == [separator; 2] => Some(DateOrder::Dmy),
            [Month, Literal(a), Day, Literal(b), Year] if [a, b] == [separator; 2] => Some(DateOrder::Mdy),
            _ => None,
        }
    }

    /// Reads a date or timestamp. Numbers count only if a pattern describes them.
    pub(super) fn date_parts(&self, text: &[u8]) -> Option<DateParts> {
        self.declared_date(text, false).unwrap_or_else(|| DateParts::parse(trim(text)))
    }
}

/// Whether a string is a number with this decimal separator. Thousands separators are accepted only with a decimal comma.
pub fn is_number(text: &[u8], separator: DecimalSeparator) -> bool {
    Notation { separator, ..Notation::default() }.is_number(text)
}

/// Returns `None` if a string is not a date in this order, and otherwise whether a time follows it. ISO dates match every order.
pub fn is_date(text: &[u8], order: DateOrder) -> Option<bool> {
    Notation { date_order: order, ..Notation::default() }.date_parts(text).map(DateParts::has_time)
}

/// Returns the type of a fractional number, date or timestamp in this notation, or `None` for anything else.
pub fn type_of(text: &[u8], notation: Notation) -> Option<SqlType> {
    if notation.is_number(text) {
        return Some(SqlType::Float64);
    }
    day_type(text, notation)
}

/// Returns the type of a date or timestamp in this notation, or `None` for anything else.
pub(crate) fn day_type(text: &[u8], notation: Notation) -> Option<SqlType> {
    let as_timestamp = || notation.declared_date(text, true)?.filter(|parts| parts.has_time());
    let parts = notation.date_parts(text).or_else(as_timestamp)?;
    Some(if parts.has_time() { SqlType::Timestamp } else { SqlType::Date })
}

/// Parses a date that starts with the day or month, and also returns the remaining text. Two-digit years map to 1970 to 2069.
fn ordered_day(text: &[u8], order: DateOrder) -> Option<(i32, &[u8])> {
    if order == DateOrder::Ymd {
        return None;
    }
    let (first, rest) = digits(text, 1, 2)?;
    let (separator, rest) = rest.split_first()?;
    if !matches!(separator, b'/' | b'.' | b'-') {
        return None;
    }
    let (second, rest) = digits(rest, 1, 2)?;
    let rest = rest.strip_prefix(std::slice::from_ref(separator))?;
    let (year, rest) = match digits(rest, 4, 4) {
        Some(year) => year,
        None => {
            let (year, rest) = digits(rest, 2, 2)?;
            (full_year(year), rest)
        }
    };
    if rest.first().is_some_and(u8::is_ascii_digit) {
        return None;
    }
    let (day, month) = if order == DateOrder::Dmy { (first, second) } else { (second, first) };
    Some((days_from_date(year, month, day)?, rest))
}

/// Parses DATE in a notation.
pub(crate) struct FormattedDate(pub(crate) Notation);

impl ValueText for FormattedDate {
    type Arrow = Date32Type;

    fn parse(&self, text: &[u8]) -> Result<i32, Reason> {
        let days = match self.0.declared_date(text, false) {
            Some(parts) => parts.map(|parts| parts.days),
            None => DateText.parse(text).ok(),
        };
        days.ok_or(if self.0.date_format.is_some() { NOT_IN_DATE_FORMAT } else { INVALID_DATE })
    }

    /// Reads dates like `31.12.2024` and `12/31/2024`.
    #[inline(always)]
    fn parse_exact(&self, text: Padded<'_>) -> Option<i32> {
        let text: &[u8; 10] = text.bytes().try_into().ok()?;
        let separator = text[2];
        let [first, second, century] = short::three_pairs(text.first_chunk()?, separator)?;
        let year = 100 * century + digits(&text[8..], 2, 2)?.0;
        match self.0.order_with_separator(separator)? {
            DateOrder::Dmy => days_from_date(year, second, first),
            DateOrder::Mdy => days_from_date(year, first, second),
            DateOrder::Ymd => None,
        }
    }

    fn keeps(&self, text: &[u8], _: i32) -> bool {
        self.0.date_parts(text).is_none_or(DateParts::is_midnight)
    }
}

/// Parses TIMESTAMP in a notation.
pub(crate) struct FormattedTimestamp {
    pub(crate) notation: Notation,
    /// The fallback for values that the options do not describe.
    pub(crate) iso: TimestampText,
}

impl FormattedTimestamp {
    /// A workbook's dates count from 1900 or from 1904, so such a number is ambiguous. As seconds, it would be in early 1970.
    fn is_day_serial(&self, text: &[u8]) -> bool {
        let is_in_range = |plain: &[u8]| {
            lexical_core::parse(trim(plain)).is_ok_and(|days: f64| days.abs() < MAX_DAY_SERIAL)
        };
        self.notation.has_day_serials()
            && !matches!(self.iso.epochs, Epochs::Stated { .. })
            && (is_in_range(text) || with_plain(text, &self.notation, is_in_range) == Some(true))
    }
}

impl ValueText for FormattedTimestamp {
    type Arrow = TimestampMicrosecondType;

    fn parse(&self, text: &[u8]) -> Result<i64, Reason> {
        let instant = match self.notation.declared_date(text, true) {
            Some(parts) => parts.ok_or(INVALID_TIMESTAMP).and_then(|parts| parts.instant(self.iso.zone)),
            None if self.is_day_serial(text) => Err(DAY_SERIAL),
            None => self.iso.parse(text),
        };
        match instant {
            Err(INVALID_TIMESTAMP) if self.notation.timestamp_format.is_some() => {
                Err(NOT_IN_TIMESTAMP_FORMAT)
            }
            other => other,
        }
    }

    #[inline(always)]
    fn parse_exact(&self, text: Padded<'_>) -> Option<i64> {
        if self.notation.has_patterns() { None } else { self.iso.parse_exact(text) }
    }

    fn keeps(&self, text: &[u8], value: i64) -> bool {
        match self.notation.declared_date(text, true).flatten() {
            Some(parts) => parts.loss(self.iso.zone).is_none(),
            None => self.iso.keeps(text, value),
        }
    }

    fn loss(&self, text: &[u8]) -> Option<Reason> {
        match self.notation.declared_date(text, true) {
            Some(parts) => parts?.loss(self.iso.zone),
            None => self.iso.loss(text),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::datatypes::Float64Type;
    use proptest::prelude::*;

    use super::*;
    use crate::parse::amount::FormattedNumber;
    use crate::parse::datetime::Zone;
    use crate::parse::values::{DecimalText, FloatText};

    fn ordered(date_order: DateOrder) -> Notation {
        Notation { date_order, ..Notation::default() }
    }

    fn german() -> Notation {
        Notation { separator: DecimalSeparator::Comma, ..ordered(DateOrder::Dmy) }
    }

    #[test]
    fn a_comma_begins_the_fraction_and_points_stand_between_thousands() {
        let double = FormattedNumber(FloatText::<Float64Type>::new(b"NaN"), german());
        for (text, value) in [
            ("12,50", 12.5),
            ("-0,5", -0.5),
            (",5", 0.5),
            ("1.234,56", 1234.56),
            ("1.234", 1234.0),
            ("-12.345.678", -12_345_678.0),
            ("1 234,5", 1234.5),
            ("1\u{a0}234\u{a0}567,5", 1_234_567.5),
            ("1\u{202f}234", 1234.0),
            (" 7 ", 7.0),
            ("1,5e3", 1500.0),
            ("1234,5", 1234.5),
        ] {
            assert_eq!(double.parse(text.as_bytes()), Ok(value), "{text}");
            assert!(is_number(text.as_bytes(), DecimalSeparator::Comma), "{text}");
        }
        for text in [
            "12.5",
            "1.23,4",
            "0.125",
            "1.2345",
            "1,234.56",
            "1,2,3",
            "1.234 567",
            "1234.567",
            ".5",
            "1.234,5.6",
            "x,5",
            "1..234",
            "",
        ] {
            assert!(double.parse(text.as_bytes()).is_err(), "{text}");
            assert!(!is_number(text.as_bytes(), DecimalSeparator::Comma), "{text}");
        }
        let long = format!("{},5", "1".repeat(100));
        assert!(double.parse(long.as_bytes()).is_ok());
        assert!(double.parse(b"NaN").unwrap().is_nan());
        assert!(
            !is_number(b"12,50", DecimalSeparator::Point) && is_number(b"12.50", DecimalSeparator::Point)
        );
    }

    #[test]
    fn days_are_read_in_their_order_and_iso_ones_always() {
        let date = |text: &str, order| FormattedDate(ordered(order)).parse(text.as_bytes());
        let iso = |text: &str| DateText.parse(text.as_bytes());
        for (text, order, day) in [
            ("31/12/2024", DateOrder::Dmy, "2024-12-31"),
            ("31.12.2024", DateOrder::Dmy, "2024-12-31"),
            ("1-2-24", DateOrder::Dmy, "2024-02-01"),
            ("31-12-69", DateOrder::Dmy, "2069-12-31"),
            ("31-12-70", DateOrder::Dmy, "1970-12-31"),
            ("12/31/2024", DateOrder::Mdy, "2024-12-31"),
            ("12/31/2024 11:59 PM", DateOrder::Mdy, "2024-12-31"),
            ("2024-12-31", DateOrder::Mdy, "2024-12-31"),
            ("20241231", DateOrder::Dmy, "2024-12-31"),
        ] {
            assert_eq!(date(text, order), iso(day), "{text}");
        }
        for (text, order) in [
            ("31/12/2024", DateOrder::Mdy),
            ("12/31/2024", DateOrder::Dmy),
            ("31/12/2024", DateOrder::Ymd),
            ("31/12-2024", DateOrder::Dmy),
            ("31/12/20245", DateOrder::Dmy),
            ("31/12/204", DateOrder::Dmy),
            ("31/12/2024x", DateOrder::Dmy),
            ("31 12 2024", DateOrder::Dmy),
            ("192.168.0.1", DateOrder::Dmy),
        ] {
            assert!(date(text, order).is_err(), "{text}");
            assert_eq!(is_date(text.as_bytes(), order), None, "{text}");
        }
        assert_eq!(is_date(b"31.12.2024, 23:59", DateOrder::Dmy), Some(true));
        assert_eq!(is_date(b"2024-12-31", DateOrder::Dmy), Some(false));
        assert!(!FormattedDate(ordered(DateOrder::Dmy)).keeps(b"31.12.2024 23:59", 0));
        assert!(FormattedDate(ordered(DateOrder::Dmy)).keeps(b"31.12.2024 00:00", 0));
    }

    #[test]
    fn times_follow_days_in_any_order() {
        let berlin = Zone::parse("Europe/Berlin").unwrap();
        let in_berlin = || TimestampText { zone: berlin, epochs: Default::default() };
        let time = |text: &str, order| {
            FormattedTimestamp { notation: ordered(order), iso: in_berlin() }.parse(text.as_bytes())
        };
        let iso = |text: &str| in_berlin().parse(text.as_bytes());
        for (text, order, instant) in [
            ("31.12.2024 23:59", DateOrder::Dmy, "2024-12-31 23:59:00"),
            ("31.12.2024, 23:59:07", DateOrder::Dmy, "2024-12-31 23:59:07"),
            ("31.12.2024", DateOrder::Dmy, "2024-12-31 00:00:00"),
            ("12/31/2024 11:59 PM", DateOrder::Mdy, "2024-12-31 23:59:00"),
            ("12/31/2024 12:05:01 am", DateOrder::Mdy, "2024-12-31 00:05:01"),
            ("2024-12-31T23:59:00Z", DateOrder::Dmy, "2024-12-31 23:59:00Z"),
            ("31/12/24 23:59+05:00", DateOrder::Dmy, "2024-12-31 23:59:00+05:00"),
        ] {
            assert_eq!(time(text, order), iso(instant), "{text}");
        }
        for text in ["31.12.2024 25:00", "31.12.2024 13:00 PM", "31.12.2024 0:30 AM", "31.12.2024 noon"] {
            assert_eq!(time(text, DateOrder::Dmy), Err(INVALID_TIMESTAMP), "{text}");
        }
    }

    #[test]
    fn types_go_by_the_notation() {
        for (text, ours, plain) in [
            ("12,50", Some(SqlType::Float64), None),
            ("1.234", Some(SqlType::Float64), Some(SqlType::Float64)),
            ("12.5", None, Some(SqlType::Float64)),
            ("31.12.2024", Some(SqlType::Date), None),
            ("31.12.2024 23:59", Some(SqlType::Timestamp), None),
            ("2024-12-31", Some(SqlType::Date), Some(SqlType::Date)),
            ("192.168.0.1", None, None),
        ] {
            assert_eq!(type_of(text.as_bytes(), german()), ours, "{text}");
            assert_eq!(type_of(text.as_bytes(), Notation::default()), plain, "{text}");
        }
    }

    #[test]
    fn a_value_that_is_invalid_in_its_pattern_gets_no_second_reading() {
        let pattern = |text| DateTimePattern::parse("", text).ok();
        let notation = Notation {
            date_format: pattern("YYYY-DD-MM"),
            timestamp_format: pattern("DDMMYYYY"),
            ..Notation::default()
        };
        assert_eq!(FormattedDate(notation).parse(b"1970-02-01"), Ok(1));
        assert_eq!(FormattedDate(notation).parse(b"1970-01-13"), Err(NOT_IN_DATE_FORMAT));
        let time = FormattedTimestamp {
            notation,
            iso: TimestampText { zone: Zone::Utc, epochs: Default::default() },
        };
        assert_eq!(time.parse(b"01011970"), Ok(0));
        assert_eq!(time.parse(b"1970-01-01 00:00:00"), Ok(0));
        assert_eq!(time.parse(b"1011970"), Err(NOT_IN_TIMESTAMP_FORMAT));
    }

    proptest! {
            #[test]
            fn numbers_of_spreadsheets_come_back(value in -1_000_000_000_000i64..1_000_000_000_000, grouped in any::<bool>()) {
                let digits = (value.abs() / 100).to_string();
                let mut whole = String::new();
                for (i, digit) in digits.chars().enumerate() {
                    if grouped && i > 0 && (digits.len() - i).is_multiple_of(3) {
                        whole.push('.');
                    }
                    whole.push(digit);
                }
                let text = format!("{}{whole},{:02}", if value < 0 { "-" } else { "" }, value.abs() % 100);
                let decimal = FormattedNumber(DecimalText::new(20, 2), german());
                prop_assert_eq!(decimal.parse(text.as_bytes()), Ok(i128::from(value)), "{}", text);
            }

            #[test]
            fn any_bytes_are_an_answer(text in proptest::collection::vec(any::<u8>(), 0..80)) {
                for order in [DateOrder::Dmy, DateOrder::Mdy] {
                    let _ = is_date(&text, order);
                    let iso = TimestampText { zone: Zone::Utc, epochs: Default::default() };
                    let _ = FormattedTimestamp { notation: ordered(order), iso }.parse(&text);
                }
                let _ = is_number(&text, DecimalSeparator::Comma);
                let csv = Notation { source: Some(FormatKind::Csv), ..Notation::default() };
    let _ = crate::parse::hints::hint(&text, &SqlType::Int32, crate::parse::INVALID_DIGIT, &csv);
            }
        }
}
