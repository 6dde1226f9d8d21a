//! Parses localized numbers and dates in CSV and TSV, according to DECIMAL_SEPARATOR and DATE_ORDER.
//!
//! Takes the text of a field. Returns text that the number parsers accept, or a date and the remaining text. Only columns with
//! these options use this module, through the parsers `CommaNumber`, `OrderedDate` and `OrderedTimestamp`. ISO dates are always
//! accepted. [`is_number`] and [`is_date`] serve format detection, which runs before the options are known. `hint` suggests the
//! option for a value that was read without it.

use std::borrow::Cow;

use arrow::datatypes::{Date32Type, TimestampMicrosecondType};
use stevedore_types::file_format::{DateOrder, DecimalSeparator, FileFormat};
use stevedore_types::sql_type::SqlType;

use super::datetime::{
    INVALID_DATE, INVALID_TIMESTAMP, MICROS_PER_DAY, days_from_date, digits, instant, is_skipped, time_of_day,
};
use super::decimal::Digits;
use super::lossless::SKIPPED_TIME;
use super::values::{DateText, Native, TimestampText, ValueText};
use super::{INVALID_DIGIT, Reason, trim};

/// The reason for a number that is invalid with DECIMAL_SEPARATOR = ','.
const NOT_GROUPED: Reason = "not a valid number with DECIMAL_SEPARATOR = ',': a point must be followed by a group of three digits, \
     as in 1.234,56";

/// How numbers and dates are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Notation {
    pub separator: DecimalSeparator,
    pub date_order: DateOrder,
}

impl Notation {
    pub fn of(format: &FileFormat) -> Self {
        Self { separator: format.decimal_separator, date_order: format.date_order }
    }
}

/// Whether a string is a number with this decimal separator. Thousands separators are accepted only with a decimal comma.
pub fn is_number(text: &[u8], separator: DecimalSeparator) -> bool {
    let is_plain = |text: &[u8]| Digits::parse(trim(text)).is_ok();
    match separator {
        DecimalSeparator::Point => is_plain(text),
        DecimalSeparator::Comma => with_point(text, |text| is_plain(text)).unwrap_or(false),
    }
}

/// Returns `None` if a string is not a date in this order, and otherwise whether a time follows it. ISO dates match every order.
pub fn is_date(text: &[u8], order: DateOrder) -> Option<bool> {
    let text = trim(text);
    let (_, rest) = ordered_day(text, order).or_else(|| super::datetime::loose_date(text))?;
    if rest.is_empty() { Some(false) } else { ordered_time(rest).map(|_| true) }
}

/// Returns the type of a fractional number, date or timestamp in this notation, or `None` for anything else.
pub fn type_of(text: &[u8], notation: Notation) -> Option<SqlType> {
    if is_number(text, notation.separator) {
        return Some(SqlType::Float64);
    }
    day_type(text, notation)
}

/// Returns the type of a date or timestamp in this notation, or `None` for anything else.
pub fn day_type(text: &[u8], notation: Notation) -> Option<SqlType> {
    is_date(text, notation.date_order)
        .map(|has_time| if has_time { SqlType::Timestamp } else { SqlType::Date })
}

/// Suggests an option for a field that failed to parse but looks like a valid value to a person.
#[cold]
pub(crate) fn hint(text: &[u8], ty: &SqlType, reason: Reason) -> Option<String> {
    let text = trim(text);
    if ty.is_numeric() && matches!(reason, INVALID_DIGIT | super::INVALID_NUMBER) {
        if is_number(text, DecimalSeparator::Comma) {
            return Some("use DECIMAL_SEPARATOR = ',' to read it".to_owned());
        }
        let without_commas: Vec<u8> = text.iter().copied().filter(|byte| *byte != b',').collect();
        return (without_commas.len() < text.len() && is_number(&without_commas, DecimalSeparator::Point)).then(|| {
            "commas as thousands separators are not supported; remove them in the SELECT of the COPY, as in \
             replace($1, ',', '')"
                .to_owned()
        });
    }
    if !matches!(reason, INVALID_DATE | INVALID_TIMESTAMP) {
        return None;
    }
    let reads = |order: DateOrder| is_date(text, order).is_some();
    match (reads(DateOrder::Dmy), reads(DateOrder::Mdy)) {
        (true, true) => {
            Some("use DATE_ORDER = DMY or DATE_ORDER = MDY to specify which number is the day".to_owned())
        }
        (true, false) => Some("use DATE_ORDER = DMY to read it".to_owned()),
        (false, true) => Some("use DATE_ORDER = MDY to read it".to_owned()),
        (false, false) => None,
    }
}

/// Calls `read` with the number rewritten to use a decimal point and no thousands separators. Returns `None` if a separator is
/// misplaced. Text without separators is passed on unchanged.
#[inline]
pub(super) fn with_point<R>(text: &[u8], read: impl FnOnce(&[u8]) -> R) -> Option<R> {
    let text = trim(text);
    if !text.iter().any(|byte| matches!(byte, b',' | b'.' | b' ' | 0x80..)) {
        return Some(read(text));
    }
    let mut short = [0; 64];
    let mut long;
    let plain: &mut [u8] = if text.len() <= short.len() {
        &mut short
    } else {
        long = vec![0; text.len()];
        &mut long
    };
    let length = write_with_point(text, plain)?;
    plain.get(..length).map(read)
}

/// Thousands separators. Much of Europe uses spaces, which may be narrow or non-breaking.
const THOUSANDS: [&[u8]; 4] = [b".", b" ", "\u{a0}".as_bytes(), "\u{202f}".as_bytes()];

/// Writes the rewritten number and returns its length, which never exceeds that of `text`.
fn write_with_point(text: &[u8], out: &mut [u8]) -> Option<usize> {
    let mut length = 0;
    let mut push = |bytes: &[u8]| -> Option<()> {
        out.get_mut(length..length + bytes.len())?.copy_from_slice(bytes);
        length += bytes.len();
        Some(())
    };
    let (sign, number) = text.split_at(usize::from(matches!(text.first(), Some(b'-' | b'+'))));
    push(sign)?;
    let run = |text: &[u8]| text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (first, mut rest) = number.split_at(run(number));
    push(first)?;
    if let Some(separator) = THOUSANDS.iter().find(|separator| rest.starts_with(separator)) {
        // In 0.125, the point cannot be a thousands separator.
        if !(1..=3).contains(&first.len()) || first.starts_with(b"0") {
            return None;
        }
        while let Some(group) = rest.strip_prefix(*separator) {
            let (digits, after) = group.split_at(run(group));
            if digits.len() != 3 {
                return None;
            }
            push(digits)?;
            rest = after;
        }
    }
    if let Some(fraction) = rest.strip_prefix(b",") {
        push(b".")?;
        rest = fraction;
    }
    // A second separator would be read as a point.
    if rest.contains(&b'.') {
        return None;
    }
    push(rest)?;
    Some(length)
}

/// Parses a numeric type with a decimal comma.
pub(crate) struct CommaNumber<P>(pub(crate) P);

impl<P: ValueText> ValueText for CommaNumber<P> {
    type Arrow = P::Arrow;

    #[inline]
    fn parse(&self, text: &[u8]) -> Result<Native<P>, Reason> {
        with_point(text, |text| self.0.parse(text)).ok_or(NOT_GROUPED)?
    }

    fn keeps(&self, text: &[u8], value: Native<P>) -> bool {
        with_point(text, |text| self.0.keeps(text, value)).unwrap_or(false)
    }

    fn in_words(&self, text: &[u8], reason: Reason) -> Cow<'static, str> {
        self.0.in_words(text, reason)
    }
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
            (if year < 70 { 2000 + year } else { 1900 + year }, rest)
        }
    };
    if rest.first().is_some_and(u8::is_ascii_digit) {
        return None;
    }
    let (day, month) = if order == DateOrder::Dmy { (first, second) } else { (second, first) };
    Some((days_from_date(year, month, day)?, rest))
}

/// Parses the time after such a date. Spreadsheets may put a comma between them.
fn ordered_time(text: &[u8]) -> Option<(i64, Option<i32>)> {
    time_of_day(text.strip_prefix(b",").unwrap_or(text))
}

/// Parses DATE with DATE_ORDER.
pub(crate) struct OrderedDate(pub(crate) DateOrder);

impl ValueText for OrderedDate {
    type Arrow = Date32Type;

    fn parse(&self, text: &[u8]) -> Result<i32, Reason> {
        match ordered_day(trim(text), self.0) {
            Some((days, rest)) if rest.is_empty() || ordered_time(rest).is_some() => Ok(days),
            Some(_) => Err(INVALID_DATE),
            None => DateText.parse(text),
        }
    }

    fn keeps(&self, text: &[u8], value: i32) -> bool {
        match ordered_day(trim(text), self.0) {
            Some((_, rest)) => ordered_time(rest).is_none_or(|(micros, _)| micros == 0),
            None => DateText.keeps(text, value),
        }
    }
}

/// Parses TIMESTAMP with DATE_ORDER.
pub(crate) struct OrderedTimestamp {
    pub(crate) order: DateOrder,
    /// The fallback for values that are not in that order.
    pub(crate) iso: TimestampText,
}

impl ValueText for OrderedTimestamp {
    type Arrow = TimestampMicrosecondType;

    fn parse(&self, text: &[u8]) -> Result<i64, Reason> {
        let Some((days, rest)) = ordered_day(trim(text), self.order) else {
            return self.iso.parse(text);
        };
        let (micros, offset) = match rest {
            [] => (0, None),
            rest => ordered_time(rest).ok_or(INVALID_TIMESTAMP)?,
        };
        instant(i64::from(days) * MICROS_PER_DAY + micros, offset, self.iso.zone)
    }

    fn keeps(&self, text: &[u8], value: i64) -> bool {
        self.loss(text).is_none() && self.iso.keeps(text, value)
    }

    fn loss(&self, text: &[u8]) -> Option<Reason> {
        match ordered_day(trim(text), self.order) {
            Some((days, rest)) if is_skipped(days, ordered_time(rest), self.iso.zone) => Some(SKIPPED_TIME),
            _ => self.iso.loss(text),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::datatypes::Float64Type;
    use proptest::prelude::*;

    use super::*;
    use crate::parse::datetime::Zone;
    use crate::parse::values::{DecimalText, FloatText};

    #[test]
    fn a_comma_begins_the_fraction_and_points_stand_between_thousands() {
        let double = CommaNumber(FloatText::<Float64Type>::new(b"NaN"));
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
        let date = |text: &str, order| OrderedDate(order).parse(text.as_bytes());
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
        assert!(!OrderedDate(DateOrder::Dmy).keeps(b"31.12.2024 23:59", 0));
        assert!(OrderedDate(DateOrder::Dmy).keeps(b"31.12.2024 00:00", 0));
    }

    #[test]
    fn times_follow_days_in_any_order() {
        let berlin = Zone::parse("Europe/Berlin").unwrap();
        let in_berlin = || TimestampText { zone: berlin, epochs: Default::default() };
        let time = |text: &str, order| OrderedTimestamp { order, iso: in_berlin() }.parse(text.as_bytes());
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
        let german = Notation { separator: DecimalSeparator::Comma, date_order: DateOrder::Dmy };
        for (text, ours, plain) in [
            ("12,50", Some(SqlType::Float64), None),
            ("1.234", Some(SqlType::Float64), Some(SqlType::Float64)),
            ("12.5", None, Some(SqlType::Float64)),
            ("31.12.2024", Some(SqlType::Date), None),
            ("31.12.2024 23:59", Some(SqlType::Timestamp), None),
            ("2024-12-31", Some(SqlType::Date), Some(SqlType::Date)),
            ("192.168.0.1", None, None),
        ] {
            assert_eq!(type_of(text.as_bytes(), german), ours, "{text}");
            assert_eq!(type_of(text.as_bytes(), Notation::default()), plain, "{text}");
        }
    }

    #[test]
    fn a_hint_names_the_option_that_reads_a_value() {
        let of = |text: &str, ty: SqlType, reason| hint(text.as_bytes(), &ty, reason).unwrap_or_default();
        assert_eq!(of("12,50", SqlType::Int32, INVALID_DIGIT), "use DECIMAL_SEPARATOR = ',' to read it");
        assert!(of("1,234.56", SqlType::Decimal(9, 2), INVALID_DIGIT).contains("replace($1, ',', '')"));
        assert_eq!(of("31/12/2024", SqlType::Date, INVALID_DATE), "use DATE_ORDER = DMY to read it");
        assert_eq!(of("12/31/2024", SqlType::Date, INVALID_DATE), "use DATE_ORDER = MDY to read it");
        assert!(
            of("05/06/2024 10:00", SqlType::Timestamp, INVALID_TIMESTAMP).contains("DMY or DATE_ORDER = MDY")
        );
        for (text, ty, reason) in [
            ("x", SqlType::Int32, INVALID_DIGIT),
            ("x,y", SqlType::Int32, INVALID_DIGIT),
            ("12,50", SqlType::Int32, super::super::OUT_OF_RANGE),
            ("31/31/2024", SqlType::Date, INVALID_DATE),
        ] {
            assert_eq!(of(text, ty, reason), "", "{text}");
        }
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
            let decimal = CommaNumber(DecimalText { precision: 20, scale: 2 });
            prop_assert_eq!(decimal.parse(text.as_bytes()), Ok(i128::from(value)), "{}", text);
        }

        #[test]
        fn any_bytes_are_an_answer(text in proptest::collection::vec(any::<u8>(), 0..80)) {
            for order in [DateOrder::Dmy, DateOrder::Mdy] {
                let _ = is_date(&text, order);
                let iso = TimestampText { zone: Zone::Utc, epochs: Default::default() };
                let _ = OrderedTimestamp { order, iso }.parse(&text);
            }
            let _ = is_number(&text, DecimalSeparator::Comma);
            let _ = hint(&text, &SqlType::Int32, INVALID_DIGIT);
        }
    }
}
