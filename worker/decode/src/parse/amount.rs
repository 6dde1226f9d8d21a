//! Parses formatted numbers: a decimal comma, thousands separators, a currency symbol, a trailing minus or parentheses.
//!
//! Rewrites the text of a field into what the plain number parsers accept. Only formats that set DECIMAL_SEPARATOR = ',',
//! THOUSANDS_SEPARATOR or CURRENCY_SYMBOL use it in a load.

use std::borrow::Cow;

use stevedore_types::file_format::DecimalSeparator;

use super::notation::Notation;
use super::values::{Native, ValueText};
use super::{INVALID_NUMBER, Reason, trim};
use crate::Padded;

/// The reason for a number that is invalid with DECIMAL_SEPARATOR = ','.
pub(super) const NOT_GROUPED: Reason = "not a valid number with DECIMAL_SEPARATOR ',': a point must be followed by a group of three digits, \
     as in 1.234,56";

pub(super) const AMBIGUOUS: Reason = "the number is ambiguous";

/// The default thousands separators with a decimal comma. Spaces may be narrow or non-breaking.
const POINT_AND_SPACES: &[&[u8]] = &[b".", b" ", "\u{a0}".as_bytes(), "\u{202f}".as_bytes()];
const SPACES: &[&[u8]] = POINT_AND_SPACES.split_at(1).1;
const APOSTROPHES: &[&[u8]] = &[b"'", "’".as_bytes()];

/// Currencies that are recognized although they are written in letters.
const CURRENCY_WORDS: &[&str] = &[
    "USD", "EUR", "GBP", "CHF", "JPY", "CNY", "INR", "CAD", "AUD", "NZD", "SEK", "NOK", "DKK", "PLN", "CZK",
    "HUF", "BRL", "MXN", "ZAR", "SGD", "HKD", "kr", "zł", "Kč",
];

/// CURRENCY_SYMBOL, stored inline. The default is no symbol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Currency {
    bytes: [u8; 8],
    length: u8,
}

impl Currency {
    /// Returns `None` if the symbol is longer than a file format allows.
    pub fn new(symbol: &str) -> Option<Self> {
        let mut bytes = [0; 8];
        bytes.get_mut(..symbol.len())?.copy_from_slice(symbol.as_bytes());
        Some(Self { bytes, length: symbol.len() as u8 })
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }
}

/// Returns the well-known currency symbol of an amount, or the empty string.
pub(crate) fn currency_in(text: &str) -> &str {
    let symbol = text.trim_matches(|c: char| {
        c.is_ascii_digit()
            || c.is_whitespace()
            || matches!(c, '+' | '-' | '−' | '(' | ')' | '.' | ',' | '\'' | '’')
    });
    let is_sign = |c: char| matches!(c, '$' | '£' | '¥' | '￥' | '฿' | '\u{20a0}'..='\u{20c0}');
    let is_country = |prefix: &str| {
        ["", "US", "R", "A", "AU", "C", "CA", "HK", "NZ", "S", "MX", "NT", "CN"].contains(&prefix)
    };
    // Without a space or a fraction, `CAD100` is more likely a code.
    let is_word =
        || CURRENCY_WORDS.contains(&symbol) && !text.chars().all(|c| c.is_alphanumeric() || c == '-');
    if symbol.strip_suffix(is_sign).is_some_and(is_country) || is_word() { symbol } else { "" }
}

/// Whether an amount starts with a symbol that is normally written with a decimal point, as in `$1,234`.
pub(crate) fn implies_decimal_point(text: &str) -> bool {
    text.trim_start_matches([' ', '-', '(']).starts_with(['$', '£', '¥', '￥', '₹', '₩'])
}

/// A number, separated from its sign and currency symbol.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Amount<'a> {
    sign: Option<u8>,
    /// Whether the sign was a trailing minus or parentheses.
    pub(crate) has_accounting_sign: bool,
    /// The digits with their separators. They are not validated.
    pub(crate) digits: &'a [u8],
}

impl<'a> Amount<'a> {
    /// Removes at most one sign and one symbol, in either order.
    #[inline]
    pub(crate) fn split(text: &'a [u8], symbol: &[u8]) -> Self {
        let mut amount = Self { sign: None, has_accounting_sign: false, digits: trim(text) };
        if matches!(amount.digits, [b'0'..=b'9', .., b'0'..=b'9']) {
            return amount;
        }
        let had_symbol = amount.remove_symbol(symbol);
        if had_symbol && amount.digits == b"-" {
            // Excel's accounting format writes zero as `$ -`.
            amount.digits = b"0";
        } else if amount.digits.iter().any(u8::is_ascii_digit) {
            amount.remove_sign();
            if !had_symbol {
                amount.remove_symbol(symbol);
            }
        }
        amount
    }

    fn remove_symbol(&mut self, symbol: &[u8]) -> bool {
        let rest = self.digits.strip_prefix(symbol).or_else(|| self.digits.strip_suffix(symbol));
        let Some(rest) = rest.filter(|_| !symbol.is_empty()) else { return false };
        let unspaced =
            SPACES.iter().find_map(|space| rest.strip_prefix(*space).or_else(|| rest.strip_suffix(*space)));
        self.digits = trim(unspaced.unwrap_or(rest));
        true
    }

    fn remove_sign(&mut self) {
        let (sign, has_accounting_sign, rest) = match self.digits {
            [sign @ (b'-' | b'+'), rest @ ..] => (*sign, false, rest),
            // U+2212, the minus sign of Nordic locales.
            [0xe2, 0x88, 0x92, rest @ ..] => (b'-', false, rest),
            [b'(', rest @ .., b')'] | [rest @ .., b'-'] => (b'-', true, rest),
            _ => return,
        };
        *self = Self { sign: Some(sign), has_accounting_sign, digits: trim(rest) };
    }

    /// Writes the plain number and returns its length, which is at most that of the digits plus one.
    fn write(self, notation: &Notation, out: &mut [u8]) -> Option<usize> {
        let mut length = 0;
        let mut push = |bytes: &[u8]| -> Option<()> {
            out.get_mut(length..length + bytes.len())?.copy_from_slice(bytes);
            length += bytes.len();
            Some(())
        };
        push(self.sign.as_slice())?;
        let (first, mut rest) = split_digits(self.digits);
        push(first)?;
        if let Some(separator) =
            thousands_separators(notation).iter().find(|separator| rest.starts_with(separator))
        {
            // In 0.125, the point cannot be a thousands separator.
            if !(1..=3).contains(&first.len()) || first.starts_with(b"0") {
                return None;
            }
            // India groups by two before the last three digits: 1,23,45,678.
            let is_indian = *separator == b"," && first.len() < 3 && rest.get(3) == Some(&b',');
            while let Some(group) = rest.strip_prefix(*separator) {
                let (digits, after) = split_digits(group);
                let expected = if is_indian && after.starts_with(separator) { 2 } else { 3 };
                if digits.len() != expected {
                    return None;
                }
                push(digits)?;
                rest = after;
            }
        }
        if notation.separator == DecimalSeparator::Comma {
            if let Some(fraction) = rest.strip_prefix(b",") {
                push(b".")?;
                rest = fraction;
            }
            // A second separator would be read as a point.
            if rest.contains(&b'.') {
                return None;
            }
        }
        push(rest)?;
        Some(length)
    }
}

fn split_digits(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count())
}

fn thousands_separators(notation: &Notation) -> &'static [&'static [u8]] {
    match notation.thousands {
        None if notation.separator == DecimalSeparator::Comma => POINT_AND_SPACES,
        Some(',') => &[b","],
        Some('.') => &[b"."],
        Some('_') => &[b"_"],
        Some(' ') => SPACES,
        Some('\'' | '’') => APOSTROPHES,
        _ => &[],
    }
}

/// Calls `read` with the number in plain notation. Returns `None` if a separator is misplaced. Other errors are left to `read`.
#[inline]
pub(super) fn with_plain<R>(text: &[u8], notation: &Notation, read: impl FnOnce(&[u8]) -> R) -> Option<R> {
    if !notation.has_amounts() || text.iter().all(u8::is_ascii_digit) {
        return Some(read(trim(text)));
    }
    let mut short = [0; 64];
    let mut long;
    let plain: &mut [u8] = if text.len() <= short.len() {
        &mut short
    } else {
        long = vec![0; text.len()];
        &mut long
    };
    let length = Amount::split(text, notation.currency.as_bytes()).write(notation, plain)?;
    plain.get(..length).map(read)
}

/// Whether a number like `1.250` would also be valid with a decimal comma.
#[inline]
pub(crate) fn may_have_thousands(text: &[u8]) -> bool {
    let [whole @ .., b'.', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9'] = text else { return false };
    matches!(split_digits(Amount::split(whole, b"").digits), ([b'1'..=b'9', rest @ ..], []) if rest.len() < 3)
}

/// Parses a numeric type in a notation.
pub(crate) struct FormattedNumber<P>(pub(crate) P, pub(crate) Notation);

impl<P: ValueText> ValueText for FormattedNumber<P> {
    type Arrow = P::Arrow;

    #[inline]
    fn parse(&self, text: &[u8]) -> Result<Native<P>, Reason> {
        if self.1.rejects_ambiguous && may_have_thousands(trim(text)) {
            return Err(AMBIGUOUS);
        }
        let has_points =
            self.1.separator == DecimalSeparator::Comma && matches!(self.1.thousands, None | Some('.'));
        with_plain(text, &self.1, |text| self.0.parse(text)).ok_or(if has_points {
            NOT_GROUPED
        } else {
            INVALID_NUMBER
        })?
    }

    /// Reads short numbers that have no other formatting than their decimal separator.
    #[inline(always)]
    fn parse_exact(&self, text: Padded<'_>) -> Option<Native<P>> {
        if self.1.rejects_ambiguous && may_have_thousands(text.bytes()) {
            return None;
        }
        if self.1.separator == DecimalSeparator::Point {
            return self.0.parse_exact(text);
        }
        // Commas become points, and points become commas, which no plain number has.
        let (bytes, length) = text.within::<16>()?;
        let mut swapped = [0; 32];
        for (new, old) in swapped.iter_mut().zip(bytes) {
            *new = old ^ if matches!(old, b',' | b'.') { b',' ^ b'.' } else { 0 };
        }
        self.0.parse_exact(Padded::new(&swapped, 0..length))
    }

    fn keeps(&self, text: &[u8], value: Native<P>) -> bool {
        with_plain(text, &self.1, |text| self.0.keeps(text, value)).unwrap_or(false)
    }

    fn in_words(&self, text: &[u8], reason: Reason) -> Cow<'static, str> {
        self.0.in_words(text, reason)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::parse::values::DecimalText;

    fn cents(text: &str) -> Option<i128> {
        let notation =
            Notation { thousands: Some(','), currency: Currency::new("$").unwrap(), ..Notation::default() };
        FormattedNumber(DecimalText::new(12, 2), notation).parse(text.as_bytes()).ok()
    }

    #[test]
    fn the_sign_and_the_symbol_come_in_any_order() {
        for text in [
            "-$1,234.50",
            "$-1,234.5",
            "($1,234.50)",
            " $  (1,234.50)",
            "1234.50-",
            "1,234.50- $",
            "−1,234.50\u{a0}$",
        ] {
            assert_eq!(cents(text), Some(-123_450), "{text}");
        }
        assert_eq!(cents("1,23,45,678"), Some(1_234_567_800));
        assert_eq!(cents(" $ -   "), Some(0));
    }

    #[test]
    fn anything_else_is_an_error() {
        for text in [
            "€5",
            "$5$",
            "$",
            "-",
            "()",
            "(-5)",
            "-5-",
            "--5",
            "-+5",
            "(5",
            "12,50",
            "1,2345",
            "0,125",
            "1,234,56,789",
            "1.234,5",
        ] {
            assert_eq!(cents(text), None, "{text}");
        }
    }
}
