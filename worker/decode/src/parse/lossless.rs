//! The rules of LOSSLESS: which values a type would change.
//!
//! | target | counts as a change | does not |
//! |---|---|---|
//! | integers, DECIMAL | digits that do not fit: `2.5` into INT, `10.495` into DECIMAL(10, 2) | `2.0`, `1.50`, `2e1` |
//! | DOUBLE | digits that do not round-trip: 9007199254740993, `1.000000000000000001`; a small number that becomes 0 | `0.1`, and a DOUBLE printed with any number of digits: `0.10000000000000001` |
//! | FLOAT | the same, for digits before the point | rounding of the fraction, unless the type was inferred |
//! | numbers, from strings | leading zeros (`007`, `-0`), `+`, and `12E3` into integers: the string is a code, not a number. A DOUBLE keeps the sign of `-0` | `0.5`, surrounding whitespace |
//! | BOOLEAN, from numbers | anything but 0 and 1 | |
//! | DATE | a time of day | midnight |
//! | TIMESTAMP | nanoseconds; a local time that the clocks skip | a local time that occurs twice |
//!
//! A load also accepts nanoseconds and binary noise, and treats every FLOAT like an inferred one. It rejects an integer
//! whose producer has evidently dropped digits: see `is_shortened`. Unless it states LOSSLESS, a column that the user has typed
//! takes numbers that are written like codes: see `as_ordinary_number`.
//!
//! An out-of-range number is an error with or without LOSSLESS. Strings are checked by their parsers (`values`), and arrays of
//! other types by the casts (`crate::cast`). Both call the functions here.

use std::borrow::Cow;

use stevedore_types::sql_type::SqlType;

use super::decimal::Digits;
use super::number::Float;
use super::{Reason, trim};

/// The reason for an element of a nested value. Messages for fields show the changed value instead.
pub(crate) const CHANGED: Reason = "an element cannot be stored exactly in its type";
pub(crate) const CUT_NANOSECONDS: Reason =
    "TIMESTAMP holds microseconds, so its nanoseconds would be truncated";
pub(crate) const SHORTENED: Reason = "its last digits were probably lost in a spreadsheet or a floating-point number; export it as text or as \
     an integer, or set LOSSLESS = FALSE if it is exact";
pub(crate) const SKIPPED_TIME: Reason =
    "this local time does not exist in the session's time zone; set timezone to the zone of the data";

/// Builds `INT would change it to 3`, with a remedy if schema evolution `inferred` the type.
pub(crate) fn would_change(ty: &SqlType, changed: &str, inferred: bool) -> String {
    let remedy = match inferred {
        true => {
            ", and schema evolution inferred that type; declare the column with a wider type, or cast the value in the \
             SELECT of the COPY"
        }
        false => "",
    };
    format!("{ty} would change it to {changed}{remedy}")
}

/// Whether a string is more likely a code than scientific notation: `12E3`, `7E2` and `12e3`, but not `1e3`, `1E+3` or `1.2E3`.
pub(crate) fn is_code(text: &[u8]) -> bool {
    let (mantissa, rest) = text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count());
    match (mantissa, rest) {
        ([_, ..], [b'E', exponent @ ..]) | ([_, _, ..], [b'e', exponent @ ..]) => {
            exponent.first().is_some_and(u8::is_ascii_digit)
        }
        _ => false,
    }
}

/// The same number without a plus sign and leading zeros, and with a sign in its exponent. `None` if it has that form already.
pub(crate) fn as_ordinary_number(text: &[u8]) -> Option<Cow<'_, [u8]>> {
    let text = trim(text);
    let is_negative = text.starts_with(b"-");
    let mut digits = text.strip_prefix(b"-").or(text.strip_prefix(b"+")).unwrap_or(text);
    while let [b'0', b'0'..=b'9', ..] = digits {
        digits = &digits[1..];
    }
    let mut number = Cow::Borrowed(digits);
    if is_code(digits) {
        let exponent = digits.iter().take_while(|byte| byte.is_ascii_digit()).count() + 1;
        number.to_mut().insert(exponent, b'+');
    }
    if is_negative && digits != b"0" {
        number.to_mut().insert(0, b'-');
    }
    (*number != *text).then_some(number)
}

/// Whether a numeric string is written as an ordinary number and not as a code.
#[inline(always)]
fn is_plain(text: &[u8]) -> bool {
    match text {
        // A phone number has no fraction.
        [b'+', digits @ ..] => is_signed_fraction(digits),
        [b'-', b'0'] | [b'-', b'0', b'0'..=b'9', ..] | [b'0', b'0'..=b'9', ..] => false,
        _ => true,
    }
}

/// Whether the digits after a plus sign are a fraction, and not a phone number as registrars write it: `+49.301234567`.
#[cold]
fn is_signed_fraction(digits: &[u8]) -> bool {
    const MIN_PHONE_DIGITS: usize = 7;
    let Some(point) = digits.iter().position(|byte| *byte == b'.') else { return false };
    match digits {
        [b'0', b'0'..=b'9', ..] => false,
        [b'0', ..] => true,
        _ if digits.iter().any(|byte| byte.eq_ignore_ascii_case(&b'e')) => true,
        _ => digits.len() - point - 1 < MIN_PHONE_DIGITS,
    }
}

/// Whether a DECIMAL with this scale, or an integer for scale 0, preserves `text`, which must be a valid number.
#[inline]
pub(crate) fn decimal_keeps(text: &[u8], scale: u32) -> bool {
    let text = trim(text);
    let last_digits = text.iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
    let is_short = match text[..text.len() - last_digits] {
        [] | [b'-'] => true,
        [.., b'.'] => last_digits <= scale as usize,
        _ => false,
    };
    is_plain(text) && (is_short || Digits::parse(text).is_ok_and(|digits| digits.fits_scale(scale)))
}

/// Whether an integer type preserves a numeric string.
#[inline]
pub(crate) fn integer_keeps(text: &[u8]) -> bool {
    if text.iter().all(u8::is_ascii_digit) {
        return is_plain(text);
    }
    decimal_keeps(text, 0) && !is_code(trim(text))
}

/// Up to this, a DOUBLE holds every integer.
pub(crate) const MAX_EXACT_DOUBLE: u64 = 1 << f64::MANTISSA_DIGITS;

/// Whether a type has no fraction, as those of identifiers.
pub(crate) fn is_whole(ty: &SqlType) -> bool {
    ty.is_integer() || matches!(ty, SqlType::Decimal(_, 0))
}

/// Whether a whole number is written as a spreadsheet shortens it (`9.91214E+15`), or as a DOUBLE that is too large to hold every
/// integer (`1.2345678901234568e+18`, `9912140633506420.0`). Round numbers such as `1e18` are not.
#[inline]
pub(crate) fn is_shortened(text: &[u8]) -> bool {
    const MAX_EXPONENT_LENGTH: usize = "e+123".len();
    !text.iter().rev().take(MAX_EXPONENT_LENGTH).all(u8::is_ascii_digit) && is_shortened_float(trim(text))
}

#[inline(never)]
fn is_shortened_float(text: &[u8]) -> bool {
    /// Spreadsheets write shorter numbers in full.
    const MIN_LENGTH: usize = 12;
    const SPREADSHEET_DIGITS: usize = 6;
    const ROUND_DIGITS: usize = 3;
    let integer = |digits: &[u8]| lexical_core::parse::<u128>(digits).ok();
    let text = text.strip_prefix(b"-").or(text.strip_prefix(b"+")).unwrap_or(text);
    let Some(place) = text.iter().position(|byte| byte.eq_ignore_ascii_case(&b'e')) else {
        let whole = text.strip_suffix(b".0").and_then(integer);
        return whole.is_some_and(|whole| whole > MAX_EXACT_DOUBLE.into() && whole as f64 as u128 == whole);
    };
    let (mantissa, exponent) = text.split_at(place);
    let digits = mantissa.iter().copied().filter(u8::is_ascii_digit);
    let significant =
        digits.clone().count() - digits.clone().rev().take_while(|digit| *digit == b'0').count();
    let before_point = mantissa.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let length = integer(&exponent[1..]).map_or(0, |shift| shift.min(100) as usize + before_point);
    let first_digits = digits.chain(std::iter::repeat(b'0')).take(length.min(17));
    let exceeds_double =
        first_digits.fold(0, |sum, digit| 10 * sum + u64::from(digit - b'0')) > MAX_EXACT_DOUBLE;
    let is_round = significant <= ROUND_DIGITS && !exponent.starts_with(b"E+");
    length >= MIN_LENGTH && !is_round && (significant <= SPREADSHEET_DIGITS || exceeds_double)
}

/// Whether a FLOAT or DOUBLE preserves a numeric string. See [`float_is`].
#[inline]
pub(crate) fn float_keeps<T: Float + Into<f64>>(text: &[u8], value: T, inferred: bool) -> bool {
    let text = trim(text);
    (is_plain(text) || text == b"-0") && float_is(value, text, inferred)
}

/// The number of significant digits that a FLOAT or DOUBLE always reproduces.
#[inline(always)]
pub(super) fn safe_digits<T: Float>() -> usize {
    if size_of::<T>() == size_of::<f64>() { f64::DIGITS as usize } else { f32::DIGITS as usize }
}

/// Whether a FLOAT or DOUBLE reproduces `number` when printed with the same number of digits. Declaring a FLOAT accepts rounded
/// fractions, so they count as a change only if the type was `inferred`.
#[inline]
pub(crate) fn float_is<T: Float + Into<f64>>(value: T, number: &[u8], inferred: bool) -> bool {
    let is_double = size_of::<T>() == size_of::<f64>();
    let safe_digits = safe_digits::<T>();
    let least = if is_double { f64::MIN_POSITIVE } else { f64::from(f32::MIN_POSITIVE) };
    let wide: f64 = value.into();
    let is_normal = wide.abs() >= least;
    if number.len() <= safe_digits && is_normal
        || !is_double && !inferred && value.rounds_fractions_only()
        || prints_as(wide, number) == Some(true)
    {
        return true;
    }
    // Text that is not digits is NaN or infinity, and so is the value.
    let (text, Ok(number)) = (number, Digits::parse(number)) else { return true };
    let is_number = |text: String| Digits::parse(text.as_bytes()).is_ok_and(|digits| digits.is_same(&number));
    match number.precision() {
        0 => true,
        digits if digits <= safe_digits && is_normal => true,
        // Trailing zeros of an integer count as digits.
        _ if !text.iter().any(|byte| matches!(byte, b'.' | b'e' | b'E')) => {
            is_number(value.exact_digits()) || is_number(value.shortest())
        }
        digits => {
            is_number(format!("{wide:.*e}", digits.min(MAX_DOUBLE_DIGITS) - 1)) || is_number(value.shortest())
        }
    }
}

/// The maximum number of significant decimal digits in a DOUBLE.
const MAX_DOUBLE_DIGITS: usize = 767;

/// Whether `value` equals `number` when rounded to the same decimal places. Avoids formatting in the common case. Returns
/// `None` if there is an exponent or the integer arithmetic would overflow.
#[inline]
fn prints_as(value: f64, number: &[u8]) -> Option<bool> {
    let (mut digits, mut places) = (0u64, None);
    for byte in number.strip_prefix(b"-").unwrap_or(number) {
        match byte {
            b'0'..=b'9' => {
                digits = digits.checked_mul(10)?.checked_add(u64::from(byte - b'0'))?;
                places = places.map(|places: u32| places + 1);
            }
            b'.' => places = Some(0),
            _ => return None,
        }
    }
    if value == 0.0 {
        return Some(digits == 0);
    }
    // The value is mantissa × 2^(exponent - 1075), and 10^places is 5^places × 2^places.
    let (bits, places) = (value.abs().to_bits(), places.unwrap_or(0));
    let (mantissa, exponent) = (bits & ((1 << 52) - 1) | (1 << 52), (bits >> 52) as u32);
    let scaled = u128::from(mantissa) * u128::from(5u64.checked_pow(places)?);
    let shift = 1075u32.checked_sub(exponent + places).filter(|shift| (1..128).contains(shift))?;
    Some((scaled + (1 << (shift - 1))) >> shift == u128::from(digits))
}

/// Whether a fraction differs from the `stored` number only beyond the digits that a DOUBLE guarantees, as `0.30000000000000004` does
/// from `0.3`. A number that needs nearly all of those digits itself does not count.
#[cold]
pub(crate) fn is_float_noise(number: &[u8], stored: &str) -> bool {
    const DOUBLE_DIGITS: usize = f64::DIGITS as usize;
    const MIN_NOISE_PLACES: usize = 7;
    let Ok(number) = std::str::from_utf8(trim(number)) else { return false };
    let places = number.split_once(['.', ',']).map_or(0, |(_, fraction)| fraction.len());
    let Ok(value) = number.replace(',', ".").parse::<f64>() else { return false };
    is_plain(number.as_bytes())
        && places >= MIN_NOISE_PLACES
        && float_is(value, number.replace(',', ".").as_bytes(), true)
        && is_same_number(&format!("{value:.*e}", DOUBLE_DIGITS - 1), stored)
}

/// Whether two strings are the same number.
pub(crate) fn is_same_number(one: &str, other: &str) -> bool {
    match (Digits::parse(one.as_bytes()), Digits::parse(other.as_bytes())) {
        (Ok(one), Ok(other)) => one.is_same(&other),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;
    use crate::parse::number::parse_float;

    #[test]
    fn integers_and_decimals_keep_their_digits_only() {
        for (text, scale, keeps) in [
            ("2", 0, true),
            (" -20 ", 0, true),
            ("2.0", 0, true),
            ("2e1", 0, true),
            ("25e-1", 0, false),
            ("2.5", 0, false),
            ("0", 0, true),
            ("0.0", 0, true),
            ("-0.5", 1, true),
            ("-0", 0, false),
            ("00", 0, false),
            ("007", 0, false),
            ("-01.5", 1, false),
            ("+7", 0, false),
            ("1.50", 1, true),
            ("10.495", 2, false),
            ("1e-400", 2, false),
            ("0e-400", 2, true),
        ] {
            assert_eq!(decimal_keeps(text.as_bytes(), scale), keeps, "{text}");
        }
    }

    #[test]
    fn a_number_shows_that_its_producer_has_shortened_it() {
        let shortened = [
            "9.91214E+15",
            " -9,91214E+15 ",
            "1.23457e+11",
            "1E+12",
            "1.2345678901234568e+18",
            "9.912140633506420E15",
            "9912140633506420.0",
        ];
        for text in shortened {
            assert!(is_shortened(text.as_bytes()), "{text}");
        }
        let exact = [
            "9912140633506421",
            "9912140633506421.0",
            "20.0",
            "1e+05",
            "1.5E+7",
            "1e18",
            "1.71455760001E12",
            "1e-20",
        ];
        for text in exact {
            assert!(!is_shortened(text.as_bytes()), "{text}");
        }
    }

    #[test]
    fn floats_keep_the_digits_that_they_give_back() {
        for (text, double, single) in [
            ("0.1", true, true),
            ("0.12345678901234567890", false, true),
            ("1.000000000000000001", false, true),
            ("0.10000000000000001", true, true),
            ("1.000000000000000056e-01", true, true),
            ("0.250000000000000000000000", true, true),
            ("99999999999999.99", false, false),
            ("9007199254740992", true, true),
            ("9007199254740993", false, false),
            ("12345678901234567000", true, false),
            ("12345678901234567168", true, false),
            ("16777217", true, false),
            ("1e23", true, true),
            ("1.7976931348623157e308", true, true),
            ("1e-400", false, false),
            ("0", true, true),
            ("-0", true, true),
            ("-0.0", true, true),
            ("0.5", true, true),
            ("00.5", false, false),
            ("+0.5", true, true),
            ("+49", false, false),
            ("+49.3012345", false, false),
            ("+2.5000000000000000e+04", true, true),
            ("NaN", true, true),
            ("-inf", true, true),
        ] {
            let keeps =
                float_keeps::<f64>(text.as_bytes(), parse_float(text.as_bytes(), b"NaN").unwrap(), false);
            assert_eq!(keeps, double, "{text}");
            if let Ok(value) = parse_float::<f32>(text.as_bytes(), b"NaN") {
                assert_eq!(float_keeps(text.as_bytes(), value, false), single, "{text} as FLOAT");
            }
        }
    }

    proptest! {
        #[test]
        fn what_a_float_writes_is_kept(value in any::<f64>()) {
            for text in [format!("{value}"), format!("{value:e}"), format!("{value:.16e}")] {
                prop_assert!(float_keeps(text.as_bytes(), value, false), "{}", text);
            }
        }

        #[test]
        fn the_arithmetic_agrees_with_printing(whole in 0u64..100_000, fraction in 0u64..100_000_000_000_000) {
            let text = format!("{whole}.{fraction:014}");
            let value: f64 = text.parse().unwrap();
            prop_assert_eq!(prints_as(value, text.as_bytes()), Some(format!("{value:.14}") == text));
        }

        #[test]
        fn whole_numbers_are_kept_where_they_come_back(value in any::<i64>(), shift in 0u32..60) {
            let value = value >> shift;
            let text = value.to_string();
            prop_assert!(decimal_keeps(text.as_bytes(), 0));
            let double = value as f64;
            let comes_back = double as i128 == i128::from(value) || format!("{double}") == text;
            prop_assert_eq!(float_keeps(text.as_bytes(), double, false), comes_back);
        }
    }
}
