//! Classifies a cell by its appearance alone, without knowing its column.

use stevedore_types::type_policy::is_marker;

use crate::parse::month_names::{MONTHS, WEEKDAYS};

/// The classes that distinguish a name from a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    Empty,
    /// A missing-value marker.
    Missing,
    /// A number, date, time, amount or address: digits with punctuation between them.
    Value,
    /// `true`, `false`.
    Boolean,
    Text,
}

/// Letters that occur in dates, times and numbers.
const LETTERS_OF_VALUES: &[&str] =
    &["e", "t", "z", "am", "pm", "utc", "gmt", "kg", "eur", "usd", "gbp", "chf"];

/// Values are at most this many bytes long.
const MAX_VALUE: usize = 64;

pub(super) fn class(text: &str) -> Class {
    // Most cells are numbers or dates without letters.
    if let [b'0'..=b'9', rest @ ..] = text.as_bytes()
        && rest.len() < MAX_VALUE
        && rest.iter().all(|byte| *byte < b'A')
    {
        return Class::Value;
    }
    let text = text.trim();
    if text.is_empty() {
        return Class::Empty;
    }
    if is_marker(text) {
        return Class::Missing;
    }
    if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") {
        return Class::Boolean;
    }
    if is_value(text) { Class::Value } else { Class::Text }
}

fn is_value(text: &str) -> bool {
    if text.len() > MAX_VALUE {
        return false;
    }
    let infinite = text.trim_start_matches(['-', '+']);
    if infinite.eq_ignore_ascii_case("inf") || infinite.eq_ignore_ascii_case("infinity") {
        return true;
    }
    let amount = text.trim_start_matches(['-', '+', '(', '$', '€', '£', '¥', ' ', '#', '<', '>', '~', '=']);
    if !amount.starts_with(|c: char| c.is_numeric() || c == '.' || c == ',')
        || !amount.contains(char::is_numeric)
    {
        return false;
    }
    // Any words between the digits must be ones that occur in dates and amounts.
    amount.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty()).all(|word| {
        LETTERS_OF_VALUES.iter().any(|letters| word.eq_ignore_ascii_case(letters)) || is_month(word)
    })
}

/// `#DIV/0!`, `#NAME?`.
pub(super) fn is_error_value(text: &str) -> bool {
    text.starts_with('#') && text.ends_with(['!', '?'])
}

/// `Jan`, `January`.
fn is_month(word: &str) -> bool {
    let word = word.to_lowercase();
    word.len() >= 3 && MONTHS.iter().any(|month| month.starts_with(&word))
}

/// A month, a weekday, AM or PM, or a time zone.
pub(super) fn is_date_word(word: &str) -> bool {
    let word = word.trim_matches(|c: char| !c.is_alphanumeric());
    let lower = word.to_lowercase();
    let is_abbreviation = (3..=4).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_uppercase());
    is_month(word)
        || word.len() >= 3 && WEEKDAYS.iter().any(|day| day.starts_with(&lower))
        || matches!(lower.as_str(), "am" | "pm" | "at" | "utc")
        || is_abbreviation && word.ends_with('T')
        || ["Africa/", "America/", "Asia/", "Australia/", "Europe/", "Pacific/"]
            .iter()
            .any(|area| word.starts_with(area))
}

/// Whether a number's comma is a decimal comma. `None` if the text is not a number with a comma, or is ambiguous (`1,234`).
pub(super) fn decimal_comma(text: &str) -> Option<bool> {
    let digits = text.trim().trim_start_matches(['-', '+']);
    let (whole, fraction) = digits.rsplit_once(',')?;
    let all_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !all_digits(fraction) {
        // In `1,234.5`, the comma separates thousands.
        let (thousands, rest) = fraction.split_once('.')?;
        return (thousands.len() == 3 && all_digits(thousands) && all_digits(rest)).then_some(false);
    }
    let mut groups = whole.split(['.', ' ', '\u{a0}', '\u{202f}']);
    let first = groups.next()?;
    if !all_digits(first) || !groups.all(|group| group.len() == 3 && all_digits(group)) {
        return None;
    }
    (fraction.len() != 3 || whole != first || first == "0").then_some(true)
}

/// Returns the first two numbers of a date that ends with its year, and their separator: `31/12/2024`, `31.12.24 10:00`.
pub(super) fn day_and_month(text: &str) -> Option<(u8, u8, char)> {
    if text.len() < "1/1/24".len() || text.bytes().take(3).all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let date = text.trim().split([' ', 'T', ',']).next()?;
    let separator = date.chars().find(|c| matches!(c, '/' | '.' | '-'))?;
    let mut parts = date.split(separator);
    let short = |part: &str| {
        (1..=2)
            .contains(&part.len())
            .then(|| part.parse::<u8>().ok())
            .flatten()
            .filter(|n| (1..=31).contains(n))
    };
    let (first, second) = (short(parts.next()?)?, short(parts.next()?)?);
    let year = parts.next()?;
    let is_year = matches!(year.len(), 2 | 4) && year.bytes().all(|byte| byte.is_ascii_digit());
    (is_year && parts.next().is_none() && (first <= 12 || second <= 12)).then_some((first, second, separator))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_values_differ() {
        for value in [
            "1",
            "-2.5",
            "12,50",
            "$ 1,234.50",
            "50%",
            "2024-05-01",
            "1 May 2024",
            "10:30 PM",
            "192.168.0.1",
            "inf",
        ] {
            assert_eq!(class(value), Class::Value, "{value}");
        }
        for text in ["id", "Total (EUR)", "2nd name", "3f2a", "#id", "mayor", "price_2024", "e", "#DIV/0!"] {
            assert_eq!(class(text), Class::Text, "{text}");
        }
        assert_eq!([class(""), class("N/A"), class("TRUE")], [Class::Empty, Class::Missing, Class::Boolean]);
    }

    #[test]
    fn a_comma_is_decimal_where_it_cannot_be_thousands() {
        let cases = [("12,5", Some(true)), ("1.234,56", Some(true)), ("0,125", Some(true)), ("1,234", None)];
        for (text, expected) in
            cases.into_iter().chain([("1,234.5", Some(false)), ("12", None), ("a,5", None), ("1.2,5", None)])
        {
            assert_eq!(decimal_comma(text), expected, "{text}");
        }
    }

    #[test]
    fn dates_that_end_with_their_year() {
        assert_eq!(day_and_month("31.12.2024 10:00"), Some((31, 12, '.')));
        assert_eq!(day_and_month("5/13/2024, 3:05:00 PM"), Some((5, 13, '/')));
        assert_eq!(day_and_month("1/2/24"), Some((1, 2, '/')));
        for text in ["2024-05-01", "1.2", "13/13/2024", "10.0.0.1", "1/2/240"] {
            assert_eq!(day_and_month(text), None, "{text}");
        }
    }
}
