//! Determines which types can hold a string's value unchanged. Inference applies the LOSSLESS checks, so a load accepts every
//! value that the type was inferred from.

use std::ops::RangeInclusive;

use stevedore_types::drift;
use stevedore_types::file_format::DecimalSeparator;
use stevedore_types::merged_type::MAX_DIGITS;
use stevedore_types::sql_type::SqlType;

use super::amount::{Amount, with_plain};
use super::datetime::{Zone, has_nanoseconds};
use super::decimal::Digits;
use super::epoch_unit::Epochs;
use super::lossless::{decimal_keeps, float_keeps, is_code, safe_digits};
use super::notation::{FormattedTimestamp, Notation, day_type};
use super::number::{parse_float, plain_integer};
use super::short;
use super::values::{DateText, TimestampText, ValueText};
use crate::Padded;

/// A summary of all numbers in a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Numbers {
    /// Whether all values are plain digits, without a point or exponent.
    are_integers: bool,
    fit_bigint: bool,
    fit_double: bool,
    /// Digits before and after the point, or `None` if some value fits no DECIMAL.
    width: Option<(u32, u32)>,
    /// Some value could be a code, such as `12E3`.
    has_code: bool,
    /// Some value is neither an integer nor such a code.
    has_float: bool,
    /// Some value has a trailing minus or parentheses. Among plain integers, `(1)` and `1990-` are probably not negative.
    has_accounting_sign: bool,
    /// Some value has a separator or a currency symbol.
    has_amount: bool,
    /// All values could be tuples or points, such as `(1,2)`.
    are_tuples: bool,
    /// The places after the point, including trailing zeros, if all values with a point have as many. 0 for integers.
    written_scale: Option<u32>,
}

/// One place is as typical of measurements, and more than nine are the digits of a float.
const AMOUNT_SCALES: RangeInclusive<u32> = 2..=9;
/// A DECIMAL of this precision is stored in 64 bits.
const SMALL_PRECISION: u32 = 18;
/// The digits before the point by which amounts may grow.
const SPARE_DIGITS: u32 = 6;

impl Numbers {
    /// NaN or an infinity.
    pub const NOT_FINITE: Self = Self {
        are_integers: false,
        fit_bigint: false,
        fit_double: true,
        width: None,
        has_code: false,
        has_float: true,
        has_accounting_sign: false,
        has_amount: false,
        are_tuples: false,
        written_scale: None,
    };

    /// Summarizes a CSV or TSV field. Returns `None` if it is not a number.
    pub fn of_field(text: &[u8], notation: &Notation) -> Option<Self> {
        let number = with_plain(text, notation, Self::of_json)??;
        // With a decimal comma, `1.840` is an integer, but it is formatted like the amounts around it.
        let are_integers =
            number.are_integers && (notation.separator == DecimalSeparator::Point || is_integer(text));
        let has_code = is_code(text);
        let amount = Amount::split(text, b"");
        let may_be_tuple = matches!(text, [b'(', b'0'..=b'9' | b'.', .., b'0'..=b'9', b')']);
        Some(Self {
            are_integers,
            has_code,
            has_float: !are_integers && !has_code,
            has_accounting_sign: amount.has_accounting_sign,
            has_amount: !is_integer(amount.digits),
            are_tuples: may_be_tuple,
            ..number
        })
    }

    /// Like [`Self::of_field`] in the default notation, but only for short numbers in their usual form.
    #[inline]
    pub fn of_short_field(field: Padded<'_>) -> Option<Self> {
        let text = field.bytes();
        let is_usual =
            text.len() <= safe_digits::<f64>() && text.last() != Some(&b'.') && short::is_plain(field);
        let short::Fraction { mut mantissa, places, .. } = short::fraction(field).filter(|_| is_usual)?;
        let places = places as u32;
        let whole = mantissa.checked_ilog10().map_or(0, |log| (log + 1).saturating_sub(places));
        let mut scale = places;
        while scale > 0 && mantissa.is_multiple_of(10) {
            (mantissa, scale) = (mantissa / 10, scale - 1);
        }
        let are_integers = places == 0;
        Some(Self {
            are_integers,
            fit_bigint: are_integers,
            width: Some((whole, scale)),
            has_float: !are_integers,
            has_amount: !are_integers,
            written_scale: Some(places),
            ..Self::NOT_FINITE
        })
    }

    /// Summarizes a JSON number, which is never a code. Returns `None` if it is not a number.
    pub fn of_json(text: &[u8]) -> Option<Self> {
        let (whole, scale) = Digits::parse(text).ok()?.width();
        // A number column accepts `+0.75`, but the sign is no reason to infer one.
        let has_plus = text.trim_ascii_start().starts_with(b"+");
        let is_decimal = !has_plus && decimal_keeps(text, scale);
        let are_integers = is_decimal && is_integer(text);
        Some(Self {
            are_integers,
            fit_bigint: are_integers && plain_integer(text).is_some(),
            fit_double: !has_plus
                && parse_float::<f64>(text, b"NaN").is_ok_and(|value| float_keeps(text, value, true)),
            width: is_decimal.then_some((whole, scale)),
            has_code: false,
            has_float: !are_integers,
            has_accounting_sign: false,
            has_amount: false,
            are_tuples: false,
            written_scale: (!text.iter().any(u8::is_ascii_alphabetic)).then(|| written_scale(text)),
        })
    }

    /// Summarizes a number that its source declares to be a decimal. Trailing zeros count towards the scale.
    pub fn of_decimal(text: &[u8]) -> Option<Self> {
        let number = Self::of_json(text)?;
        let width = number.width.map(|(whole, scale)| (whole, scale.max(written_scale(text))));
        Some(Self { fit_bigint: false, fit_double: false, width, ..number })
    }

    /// `None` if some value fits no DECIMAL, such as a code with leading zeros.
    pub(crate) fn digits(self) -> Option<drift::Digits> {
        let (whole, scale) = self.width?;
        Some(drift::Digits { whole, scale, are_integers: self.are_integers })
    }

    /// Combines two summaries.
    #[must_use]
    #[inline]
    pub fn merge(self, other: Self) -> Self {
        Self {
            are_integers: self.are_integers && other.are_integers,
            fit_bigint: self.fit_bigint && other.fit_bigint,
            fit_double: self.fit_double && other.fit_double,
            width: self.width.zip(other.width).map(|(a, b)| (a.0.max(b.0), a.1.max(b.1))),
            has_code: self.has_code || other.has_code,
            has_float: self.has_float || other.has_float,
            has_accounting_sign: self.has_accounting_sign || other.has_accounting_sign,
            has_amount: self.has_amount || other.has_amount,
            are_tuples: self.are_tuples && other.are_tuples,
            written_scale: match (self.written_scale, other.written_scale) {
                (Some(0), scale) | (scale, Some(0)) => scale,
                (scale, other) => scale.filter(|_| scale == other),
            },
        }
    }

    /// A DECIMAL with room to grow, if the numbers are written with a fixed scale.
    pub fn amount_type(self) -> Option<SqlType> {
        let scale = self.written_scale.filter(|scale| AMOUNT_SCALES.contains(scale))?;
        let (whole, _) = self.width.filter(|_| self.sql_type().is_numeric())?;
        let precision =
            if whole + SPARE_DIGITS + scale <= SMALL_PRECISION { SMALL_PRECISION as u8 } else { MAX_DIGITS };
        (whole + scale <= u32::from(MAX_DIGITS)).then_some(SqlType::Decimal(precision, scale as u8))
    }

    /// The first of BIGINT, DOUBLE (not for integers), DECIMAL and VARCHAR that holds them all.
    pub fn sql_type(self) -> SqlType {
        match self.width {
            _ if self.has_code && !self.has_float => SqlType::String,
            _ if self.has_accounting_sign && !self.has_amount || self.are_tuples => SqlType::String,
            _ if self.are_integers && self.fit_bigint => SqlType::Int64,
            _ if !self.are_integers && self.fit_double => SqlType::Float64,
            Some((whole, scale)) if whole.saturating_add(scale) <= u32::from(MAX_DIGITS) => {
                SqlType::Decimal(MAX_DIGITS, scale as u8)
            }
            _ => SqlType::String,
        }
    }
}

fn written_scale(text: &[u8]) -> u32 {
    let fraction = text.iter().skip_while(|byte| **byte != b'.').skip(1);
    fraction.take_while(|byte| byte.is_ascii_digit()).count() as u32
}

fn is_integer(text: &[u8]) -> bool {
    text.strip_prefix(b"-").unwrap_or(text).iter().all(u8::is_ascii_digit)
}

/// Returns DATE or TIMESTAMP if the string is one and the type can hold it exactly.
pub fn time_type(text: &[u8], notation: Notation) -> Option<SqlType> {
    let iso = if notation.has_patterns() { None } else { iso_time_type(text) };
    iso.or_else(|| any_time_type(text, notation))
}

/// Like [`time_type`] without patterns, but only for the usual form of ISO 8601.
pub fn iso_time_type(text: &[u8]) -> Option<SqlType> {
    if DateText.parse_exact(text.into()).is_some() {
        return Some(SqlType::Date);
    }
    let parser = TimestampText { zone: Zone::Utc, epochs: Epochs::ByMagnitude };
    parser.parse_exact(text.into()).map(|_| SqlType::Timestamp)
}

/// Whether the string is a TIMESTAMP once its digits below a microsecond are cut.
pub fn is_time_with_nanoseconds(text: &[u8], notation: Notation) -> bool {
    let iso = TimestampText { zone: Zone::Utc, epochs: Epochs::ByMagnitude };
    has_nanoseconds(text)
        && day_type(text, notation).is_some()
        && FormattedTimestamp { notation, iso }.parse(text).is_ok()
}

fn any_time_type(text: &[u8], notation: Notation) -> Option<SqlType> {
    let ty = day_type(text, notation)?;
    let iso = TimestampText { zone: Zone::Utc, epochs: Epochs::ByMagnitude };
    let parser = FormattedTimestamp { notation, iso };
    parser.parse(text).is_ok_and(|value| parser.keeps(text, value)).then_some(ty)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::array::{ArrayRef, StringArray};
    use proptest::prelude::*;

    use super::*;
    use crate::cast::try_cast;
    use crate::spec::CastOptions;

    proptest! {
        #[test]
        fn short_values_are_summarized_like_all_others(
            number in r"-?[0-9]{0,9}(\.[0-9]{0,8})?|-?[01]{0,3}(\.[01]{0,4})?",
            time in r"(0001|2024)-0[12]-[0-3][019]([ T][0-2]0:00:00(\.[01]{1,8})?(Z|\+01:00)?)?",
        ) {
            let padded = format!("{number}{time}{time}");
            if let Some(short) = Numbers::of_short_field(Padded::new(padded.as_bytes(), 0..number.len())) {
                prop_assert_eq!(Some(short), Numbers::of_field(number.as_bytes(), &Notation::default()));
            }
            let (time, notation) = (time.as_bytes(), Notation::default());
            prop_assert_eq!(time_type(time, notation), any_time_type(time, notation));
        }

        #[test]
        fn a_lossless_load_accepts_the_values_that_its_type_was_inferred_from(
            texts in prop::collection::vec("-?[0-9]{1,22}(\\.[0-9]{0,22})?([eE]-?[0-9]{1,3})?", 1..4),
        ) {
            let numbers = texts.iter().map(|text| Numbers::of_field(text.as_bytes(), &Notation::default()).unwrap());
            let ty = numbers.reduce(Numbers::merge).unwrap().sql_type();
            let array: ArrayRef = std::sync::Arc::new(StringArray::from(texts));
            let options = CastOptions { lossless: true, ..CastOptions::default() };
            let values = try_cast(&array, &SqlType::String.to_field("", true), &ty, &options).unwrap();
            prop_assert_eq!(values.null_count(), 0, "{}", ty);
        }
    }
}
