//! Fast paths that parse short numbers and booleans in their usual form, eight bytes at a time.
//!
//! `None` does not mean that the text is invalid. The type's full parser handles everything that is not parsed here.

use std::hint::select_unpredictable;

use crate::Padded;

const ZEROS: u64 = u64::from_le_bytes([b'0'; 8]);
const POINT: u8 = b'.' ^ b'0';

/// Sets the highest bit of each byte that is greater than 9.
#[inline(always)]
fn above_nine(digits: u64) -> u64 {
    (((digits & 0x7f7f_7f7f_7f7f_7f7f) + 0x7676_7676_7676_7676) | digits) & 0x8080_8080_8080_8080
}

/// Combines eight digits from 0 to 9 into a number. The first digit is in the lowest byte.
#[inline(always)]
fn value_of(digits: u64) -> u64 {
    let pairs = digits.wrapping_mul(1 + (10 << 8)) >> 8 & 0x00ff_00ff_00ff_00ff;
    let fours = pairs.wrapping_mul(1 + (100 << 16)) >> 16 & 0x0000_ffff_0000_ffff;
    fours.wrapping_mul(1 + (10_000 << 32)) >> 32
}

/// Parses eight ASCII digits. Returns `None` if any byte is not a digit.
#[inline(always)]
pub(crate) fn eight_digits(text: &[u8; 8]) -> Option<u64> {
    let digits = u64::from_le_bytes(*text) ^ ZEROS;
    (above_nine(digits) == 0).then(|| value_of(digits))
}

/// `12:34:56`, with any separator.
#[inline(always)]
pub(crate) fn three_pairs(text: &[u8; 8], separator: u8) -> Option<[u32; 3]> {
    let zeros = u64::from_le_bytes([b'0', b'0', separator, b'0', b'0', separator, b'0', b'0']);
    let digits = u64::from_le_bytes(*text) ^ zeros;
    let pairs = digits.wrapping_mul(10).wrapping_add(digits >> 8).to_le_bytes();
    let wrong = above_nine(digits) | digits & u64::from_le_bytes([0, 0, 0xff, 0, 0, 0xff, 0, 0]);
    (wrong == 0).then_some([pairs[0].into(), pairs[3].into(), pairs[6].into()])
}

/// Counts the leading ASCII digits.
#[inline(always)]
pub(crate) fn leading_digits(text: &[u8; 8]) -> usize {
    above_nine(u64::from_le_bytes(*text) ^ ZEROS).trailing_zeros() as usize / 8
}

/// Returns whether a field has a minus sign, the number of bytes after it (at most 16), and those bytes as zero-padded digits:
/// the first eight if there are more than eight, and the last eight.
#[inline(always)]
fn words(field: Padded<'_>) -> Option<(bool, usize, Option<u64>, u64)> {
    let (text, len) = field.within::<17>()?;
    let sign = usize::from(text[0] == b'-');
    let word = |at: usize| Some(u64::from_le_bytes(*text.get(at..)?.first_chunk()?) ^ ZEROS);
    match len.wrapping_sub(sign) {
        bytes @ 1..=8 => Some((sign == 1, bytes, None, word(sign)? << (8 * (8 - bytes)))),
        bytes @ 9..=16 => Some((sign == 1, bytes, Some(word(sign)? << (8 * (16 - bytes))), word(len - 8)?)),
        _ => None,
    }
}

/// Whether a number that is valid here has no leading zero and is not `-0`. Many numbers start with a zero, so no branch may
/// depend on that.
#[inline(always)]
pub(crate) fn is_plain(field: Padded<'_>) -> bool {
    let Some(text) = field.first::<3>() else { return false };
    let sign = usize::from(text[0] == b'-');
    let instead_of_second = b".0"[sign];
    let second = select_unpredictable(field.bytes().len() > sign + 1, text[sign + 1], instead_of_second);
    u16::from_be_bytes([text[sign], second]).wrapping_sub(u16::from_be_bytes(*b"00")) > 9
}

/// `[-]digits`
#[inline(always)]
pub(crate) fn integer(field: Padded<'_>) -> Option<i64> {
    let Some((negative, _, first, last)) = words(field) else { return long_integer(field.bytes()) };
    let value = first.map_or(Some(0), checked_value)? * 100_000_000 + checked_value(last)?;
    Some(select_unpredictable(negative, -(value as i64), value as i64))
}

#[inline(always)]
fn checked_value(digits: u64) -> Option<u64> {
    (above_nine(digits) == 0).then(|| value_of(digits))
}

/// An integer of 17 to 19 digits, such as a hash.
#[inline(never)]
fn long_integer(text: &[u8]) -> Option<i64> {
    let sign = usize::from(*text.first()? == b'-');
    let digits = &text[sign..];
    let leading = digits.len().checked_sub(16).filter(|leading| (1..=3).contains(leading))?;
    let first = checked_value((u64::from_le_bytes(*digits.first_chunk()?) ^ ZEROS) << (8 * (8 - leading)))?;
    let middle = eight_digits(digits[leading..].first_chunk()?)?;
    let last = eight_digits(digits.last_chunk()?)?;
    let value = i64::try_from((first * 100_000_000 + middle) * 100_000_000 + last).ok()?;
    Some(select_unpredictable(sign == 1, -value, value))
}

/// `[-]digits[.digits]`
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fraction {
    pub(crate) negative: bool,
    /// All digits, as one integer.
    pub(crate) mantissa: u64,
    /// The number of digits after the point.
    pub(crate) places: usize,
}

/// Returns the value of digits that may contain one point, and the number of digits after the point.
#[inline(always)]
fn around_point(digits: u64) -> Option<(u64, Option<usize>)> {
    // The lowest bit of each byte that is not a digit.
    let others = above_nine(digits) >> 7;
    let before = others.wrapping_sub(1);
    if (others & before) | ((digits & others.wrapping_mul(0xff)) ^ others.wrapping_mul(POINT.into())) != 0 {
        return None;
    }
    let has_point = others != 0;
    let joined = select_unpredictable(has_point, (digits & before) << 8 | digits & !before << 8, digits);
    Some((value_of(joined), has_point.then_some(others.leading_zeros() as usize / 8)))
}

#[inline(always)]
pub(crate) fn fraction(field: Padded<'_>) -> Option<Fraction> {
    let (negative, bytes, first, last) = words(field)?;
    let (last, places) = around_point(last)?;
    let Some(first) = first else {
        let has_digits = bytes > usize::from(places.is_some());
        return has_digits.then_some(Fraction { negative, mantissa: last, places: places.unwrap_or(0) });
    };
    let (mantissa, places) = match (around_point(first)?, places) {
        ((first, None), Some(places)) => (first * 10_000_000 + last, places),
        ((first, places), None) => (first * 100_000_000 + last, places.map_or(0, |places| places + 8)),
        _ => return None,
    };
    Some(Fraction { negative, mantissa, places })
}

/// Parses `true` or `false`, ignoring case.
#[inline(always)]
pub(crate) fn boolean(field: Padded<'_>) -> Option<bool> {
    const WORDS: [u64; 2] = [u64::from_le_bytes(*b"\0\0\0\0true"), u64::from_le_bytes(*b"\0\0\0false")];
    let (text, len) = field.within::<8>()?;
    let word = WORDS.get(len.wrapping_sub(4))?;
    let lower_case = u64::from_le_bytes(*text) | u64::from_le_bytes([0x20; 8]);
    (lower_case << (8 * (8 - len)) == *word).then_some(len == 4)
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{Float32Type, Float64Type, Int16Type, Int64Type, UInt64Type};
    use proptest::prelude::*;
    use proptest::sample::select;
    use stevedore_types::datetime_pattern::DateTimePattern;
    use stevedore_types::file_format::{DateOrder, DecimalSeparator};

    use super::*;
    use crate::parse::amount::FormattedNumber;
    use crate::parse::datetime::Zone;
    use crate::parse::epoch_unit::Epochs;
    use crate::parse::notation::{Currency, FormattedDate, Notation};
    use crate::parse::parse_boolean;
    use crate::parse::values::{DateText, DecimalText, FloatText, IntegerText, TimestampText, ValueText};

    fn is_as_parsed(parser: &impl ValueText, field: Padded<'_>) -> bool {
        // Compare as strings, because 0 and -0 compare equal.
        let parsed = format!("{:?}", parser.parse(field.bytes()));
        let is_kept = |value| format!("Ok({value:?})") == parsed && parser.keeps(field.bytes(), value);
        format!("{:?}", parser.parse_padded(field)) == parsed && parser.parse_exact(field).is_none_or(is_kept)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]

        #[test]
        fn values_are_those_of_the_parsers_whatever_follows(
            text in r"-?[0-9]{0,21}|-?922337203685477580[0-9]|-?[0-9]{0,10}\.[0-9]{0,10}|[-.0]{0,4}|[-+0-9.e/: ®]{0,17}|(?i:true|false).?",
            behind in "[-0-9.,e]{0,24}",
            scale in 0..20u8,
        ) {
            let buffer = format!("{text}{behind}");
            let field = Padded::new(buffer.as_bytes(), 0..text.len());
            prop_assert!(is_as_parsed(&IntegerText::<Int16Type>::new(false), field));
            prop_assert!(is_as_parsed(&IntegerText::<Int64Type>::new(false), field));
            prop_assert!(is_as_parsed(&IntegerText::<UInt64Type>::new(true), field));
            prop_assert!(is_as_parsed(&FloatText::<Float32Type>::new(b"NaN"), field));
            prop_assert!(is_as_parsed(&FloatText::<Float64Type>::new(b"NaN"), field));
            let decimal = DecimalText::new(scale + 6, scale);
            prop_assert!(is_as_parsed(&decimal, field));
            prop_assert!(boolean(field).is_none_or(|value| parse_boolean(field.bytes()) == Ok(value)));
        }

        #[test]
        fn formatted_numbers_are_those_of_the_parsers(
            text in "-?[0-9]{0,17}|-?[0-9]{0,9}[.,][0-9]{0,8}|[-+019.,e $]{0,9}",
            behind in "[-0-9.,e]{0,24}",
            (separator, thousands) in select(vec![
                (DecimalSeparator::Comma, None),
                (DecimalSeparator::Comma, Some(' ')),
                (DecimalSeparator::Point, None),
                (DecimalSeparator::Point, Some(',')),
            ]),
            currency in "[$]?",
            rejects_ambiguous in any::<bool>(),
        ) {
            let currency = Currency::new(&currency).unwrap_or_default();
            let notation = Notation { separator, thousands, currency, rejects_ambiguous, ..Notation::default() };
            let buffer = format!("{text}{behind}");
            let field = Padded::new(buffer.as_bytes(), 0..text.len());
            prop_assert!(is_as_parsed(&FormattedNumber(IntegerText::<Int64Type>::new(false), notation), field));
            prop_assert!(is_as_parsed(&FormattedNumber(FloatText::<Float64Type>::new(b"NaN"), notation), field));
            prop_assert!(is_as_parsed(&FormattedNumber(DecimalText::new(10, 3), notation), field));
        }

        #[test]
        fn formatted_dates_are_those_of_the_parser(
            text in "[0-3][0-9][./][01][0-9][./][0-9]{4}|[01][0-9]-[0-3][0-9]-[0-9x ]{4}|[01 ./]{10}",
            date_order in select(vec![DateOrder::Ymd, DateOrder::Dmy, DateOrder::Mdy]),
            date_format in select(vec!["", "DD.MM.YYYY", "MM/DD/YYYY", "MM-DD-YYYY", "DD.MM/YYYY", "DD.MM.YY"]),
            timestamp_format in select(vec!["", "MM.DD.YYYY"]),
        ) {
            let pattern = |text: &str| DateTimePattern::parse("", text).ok().filter(|_| !text.is_empty());
            let notation = Notation {
                date_order,
                date_format: pattern(date_format),
                timestamp_format: pattern(timestamp_format),
                ..Notation::default()
            };
            prop_assert!(is_as_parsed(&FormattedDate(notation), Padded::from(text.as_bytes())));
        }

        #[test]
        fn exact_timestamps_lose_nothing(
            text in r"2026-03-29[ T]0[1-3]:30:0[0-9]([.,][0-9]{1,9})?(Z|\+01:00)?",
            zone in prop::sample::select(vec!["UTC", "+08:00", "Europe/Berlin"]),
        ) {
            prop_assert!(is_as_parsed(&DateText, Padded::from(&text.as_bytes()[..10])));
            let parser = TimestampText { zone: Zone::parse(zone)?, epochs: Epochs::default() };
            prop_assert!(is_as_parsed(&parser, Padded::from(text.as_bytes())));
        }
    }

    #[test]
    fn usual_spellings_are_read_here() {
        let line = b"-1234567890,12.50,False,                ";
        assert_eq!(integer(Padded::new(line, 0..11)), Some(-1_234_567_890));
        assert_eq!(fraction(Padded::new(line, 12..17)).map(|n| (n.mantissa, n.places)), Some((1250, 2)));
        assert_eq!(boolean(Padded::new(line, 18..23)), Some(false));

        let german = Notation {
            separator: DecimalSeparator::Comma,
            date_order: DateOrder::Dmy,
            ..Notation::default()
        };
        let line = b"12,50;01.02.1970;";
        assert_eq!(
            FormattedNumber(DecimalText::new(9, 2), german).parse_exact(Padded::new(line, 0..5)),
            Some(1250)
        );
        assert_eq!(FormattedDate(german).parse_exact(Padded::new(line, 6..16)), Some(31));
    }
}
