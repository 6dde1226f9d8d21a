//! Sort keys: strings whose byte order is the order of VARIANT values, and which are equal exactly if the values are.
//!
//! The order is that of [`stevedore_decode::variant::compare`], with exact numbers of any length. No key is a prefix of another.
//! Keys exist only while a query runs.

use std::fmt::Write;

use stevedore_decode::variant::scan::{self, Kind};
use stevedore_decode::variant::{MAX_NESTING, canonical_into, push_escaped};

/// Ends a string, number, array or object, and sorts before any continuation.
pub(super) const END: char = '\0';
/// An exponent is written as four digits of six bits.
const MAX_EXPONENT: i64 = (1 << 23) - 1;

/// The first character of a key.
#[derive(Clone, Copy)]
#[repr(u8)]
enum Tag {
    /// Text from another writer that is not JSON, or is nested too deeply.
    Invalid = b'a',
    Null,
    False,
    True,
    Negative,
    Zero,
    Positive,
    String,
    Array,
    Object,
}

impl Tag {
    fn push(self, out: &mut String) {
        out.push(char::from(self as u8));
    }
}

pub(super) fn push_key(json: &str, depth: usize, out: &mut String) {
    let json = json.trim_ascii();
    match scan::kind(json).filter(|_| depth <= MAX_NESTING) {
        None => push_string(Tag::Invalid, json, out),
        Some(Kind::Null) => Tag::Null.push(out),
        Some(Kind::Bool) if json == "true" => Tag::True.push(out),
        Some(Kind::Bool) => Tag::False.push(out),
        Some(Kind::Number) => Number::parse(json).push_key(out),
        Some(Kind::String) => push_string(Tag::String, &scan::string_of(json).unwrap_or_default(), out),
        Some(Kind::Array) => {
            Tag::Array.push(out);
            scan::elements(json).for_each(|element| push_key(element, depth + 1, out));
            out.push(END);
        }
        Some(Kind::Object) => {
            Tag::Object.push(out);
            for_sorted_members(json, |name, value| {
                push_string(Tag::String, &scan::unescape(name), out);
                push_key(value, depth + 1, out);
            });
            out.push(END);
        }
    }
}

/// Appends the one JSON text that all equal values share.
pub(super) fn push_normal(json: &str, depth: usize, out: &mut String) {
    let (json, start) = (json.trim_ascii(), out.len());
    let separate = |out: &mut String| out.extend((out.len() > start + 1).then_some(','));
    match scan::kind(json).filter(|_| depth <= MAX_NESTING) {
        None | Some(Kind::Null | Kind::Bool) => out.push_str(json),
        Some(Kind::Number) => Number::parse(json).push_normal(out),
        Some(Kind::String) => push_normal_string(scan::content_of(json).unwrap_or_default(), out),
        Some(Kind::Array) => {
            out.push('[');
            for element in scan::elements(json) {
                separate(out);
                push_normal(element, depth + 1, out);
            }
            out.push(']');
        }
        Some(Kind::Object) => {
            out.push('{');
            for_sorted_members(json, |name, value| {
                separate(out);
                push_normal_string(name, out);
                out.push(':');
                push_normal(value, depth + 1, out);
            });
            out.push('}');
        }
    }
}

/// An unpaired surrogate must stay an escape.
fn push_normal_string(raw: &str, out: &mut String) {
    match scan::try_unescape(raw, &mut String::new()) {
        Ok(text) => push_escaped(text, out),
        Err(_) if canonical_into(&format!("\"{raw}\""), 0, out).is_ok() => {}
        Err(_) => out.extend(["\"", raw, "\""]),
    }
}

/// Visits [`scan::sorted_members`], without collecting members that are already in order.
fn for_sorted_members(object: &str, mut visit: impl FnMut(&str, &str)) {
    if scan::members(object).map(|(name, _)| scan::unescape(name)).is_sorted_by(|a, b| a < b) {
        return scan::members(object).for_each(|(name, value)| visit(name, value));
    }
    scan::sorted_members(object).into_iter().for_each(|(name, value)| visit(name, value));
}

fn push_string(tag: Tag, mut text: &str, out: &mut String) {
    tag.push(out);
    while let Some(at) = text.bytes().position(|byte| byte <= 1) {
        out.extend([&text[..at], if text[at..].starts_with(END) { "\x01\x01" } else { "\x01\x02" }]);
        text = &text[at + 1..];
    }
    out.push_str(text);
    out.push(END);
}

/// The number `0.digits × 10^exponent`.
struct Number<'a> {
    is_negative: bool,
    /// Without leading and trailing zeros. May contain the decimal point, which has no meaning.
    digits: &'a str,
    exponent: i64,
}

impl<'a> Number<'a> {
    fn parse(json: &'a str) -> Self {
        let unsigned = json.trim_start_matches('-');
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let exponent =
            exponent.parse().unwrap_or(if exponent.starts_with('-') { i64::MIN } else { i64::MAX });
        let digits = mantissa.trim_start_matches(['0', '.']);
        let (point, first) = (mantissa.find('.').unwrap_or(mantissa.len()), mantissa.len() - digits.len());
        let shift = point as i64 - first as i64 + i64::from(first > point);
        Self {
            is_negative: json.starts_with('-'),
            digits: digits.trim_end_matches(['0', '.']),
            exponent: exponent.saturating_add(shift).clamp(-MAX_EXPONENT, MAX_EXPONENT),
        }
    }

    fn digits(&self) -> impl Iterator<Item = u8> {
        self.digits.bytes().filter(u8::is_ascii_digit)
    }

    fn push_key(&self, out: &mut String) {
        if self.digits.is_empty() {
            return Tag::Zero.push(out);
        }
        // Inverting the bytes of a negative number reverses the order of magnitudes.
        let (tag, inversion) = if self.is_negative { (Tag::Negative, 0x7f) } else { (Tag::Positive, 0) };
        tag.push(out);
        let exponent = [18, 12, 6, 0].map(|bits| b'0' + ((self.exponent + MAX_EXPONENT) >> bits & 63) as u8);
        let bytes = exponent.into_iter().chain(self.digits()).chain([END as u8]);
        out.extend(bytes.map(|byte| char::from(byte ^ inversion)));
    }

    fn push_normal(&self, out: &mut String) {
        if self.digits.is_empty() {
            return out.push('0');
        }
        out.extend(self.is_negative.then_some('-'));
        let point = if self.exponent.abs() <= 40 { self.exponent } else { 1 };
        let mut digits = self.digits().map(char::from).peekable();
        out.extend((point <= 0).then_some('0'));
        out.extend((0..point).map(|_| digits.next().unwrap_or('0')));
        out.extend(digits.peek().map(|_| '.'));
        out.extend((point..0).map(|_| '0').chain(digits));
        if point != self.exponent {
            let _ = write!(out, "e{}", self.exponent - point);
        }
    }
}

#[cfg(test)]
mod tests {
    use stevedore_decode::variant::compare;

    use super::*;

    #[test]
    fn keys_and_normal_forms_agree_with_the_order_of_values() {
        let values = r#"null false true -1e50 -10 -9.5 -9 -0.051 -0.05 -0 0 0.00 1e-50 0.05 5E-2 0.5 1 1.0 1.01 9 10 1e1 100.5
            9007199254740993 9007199254740994 1.5e+50 "" "\u0000" "\u0001" "a" "\u0061" "a\u0000" "a!" "é" [] [[]] [1] [1.0]
            [1,2] [10] [-1,2] [-1.5] ["a","b"] {} {"":1} {"a":1} {"a":1,"b":2} {"b":2.0,"a":1} {"b":0}
            {"a":0,"a":1} {"b":5,"a":1,"b":2} "\ud83d" "\uD83D" "\ud83e" {"\ud83d":1}"#;
        let written = |push: fn(&str, usize, &mut String), json| {
            let mut out = String::new();
            push(json, 0, &mut out);
            out
        };
        for a in values.split_whitespace() {
            assert!(compare(a, &written(push_normal, a)).is_eq(), "{a}");
            for b in values.split_whitespace() {
                assert_eq!(written(push_key, a).cmp(&written(push_key, b)), compare(a, b), "{a} {b}");
                assert_eq!(
                    written(push_normal, a) == written(push_normal, b),
                    compare(a, b).is_eq(),
                    "{a} {b}"
                );
            }
        }
    }
}
