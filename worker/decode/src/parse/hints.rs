//! Suggests the format options that read a field which failed to parse. Each suggestion is first tried on the value.

use std::sync::Arc;

use stevedore_types::diagnostic::Remedy;
use stevedore_types::file_format::{
    BinaryFormat, DateOrder, DecimalSeparator, FileFormat, FormatKind, quoted,
};
use stevedore_types::remedy;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::is_marker;

use super::amount::{
    AMBIGUOUS, Amount, Currency, NOT_GROUPED, currency_in, implies_decimal_point, with_plain,
};
use super::binary::parse_binary;
use super::datetime::{INVALID_DATE, INVALID_TIMESTAMP};
use super::epoch::DAYS as RECENT_DAYS;
use super::notation::{NOT_IN_DATE_FORMAT, NOT_IN_TIMESTAMP_FORMAT, Notation, is_date};
use super::null_markers::{is_zero_date, null_if_option};
use super::pattern::KnownPattern;
use super::{INVALID_DIGIT, INVALID_NUMBER};
use crate::errors::VALUE_CHARS;

/// Finds the hints for one column. It remembers the last, because a marker such as `N/A` tends to repeat.
#[derive(Debug, Default)]
pub(crate) struct ColumnHints {
    /// The text, its reason and the result.
    last: Option<(Vec<u8>, String, Arc<Remedy>)>,
}

impl ColumnHints {
    /// If there is a hint, returns the reason why a field is invalid followed by the hint.
    pub(crate) fn explain(
        &mut self,
        text: &[u8],
        ty: &SqlType,
        reason: &str,
        notation: &Notation,
    ) -> Option<&Arc<Remedy>> {
        if !self.last.as_ref().is_some_and(|(known, why, _)| known == text && why == reason) {
            let explanation = remedy!("{}; {}", reason, hint(text, ty, reason, notation)?);
            self.last = Some((text.to_vec(), reason.to_owned(), Arc::new(explanation)));
        }
        self.last.as_ref().map(|(.., hint)| hint)
    }
}

fn read_with(options: &str) -> Remedy {
    remedy!("use `{}` to read it", options)
}

pub(super) fn hint(text: &[u8], ty: &SqlType, reason: &str, notation: &Notation) -> Option<Remedy> {
    let kind = notation.source?;
    let text = std::str::from_utf8(text).ok()?;
    let is_bad_date =
        matches!(reason, INVALID_DATE | INVALID_TIMESTAMP | NOT_IN_DATE_FORMAT | NOT_IN_TIMESTAMP_FORMAT);
    let value = text.trim_ascii();
    let is_no_date = is_zero_date(value) || matches!(value, "00000000" | "infinity" | "-infinity" | "NaT");
    if is_marker(value) || is_bad_date && is_no_date {
        // Whether the field was quoted is no longer known, so the hint covers both cases.
        return Some(remedy!("use `{}` to read it as NULL", null_if_option([text], kind == FormatKind::Csv)));
    }
    match reason {
        _ if is_bad_date => date_hint(value.as_bytes(), ty, notation),
        AMBIGUOUS => Some(remedy!(
            "use `DECIMAL_SEPARATOR = ','` if the point separates thousands, and otherwise `DECIMAL_SEPARATOR = '.'`"
        )),
        INVALID_DIGIT | INVALID_NUMBER | NOT_GROUPED if ty.is_numeric() && value.len() <= VALUE_CHARS => {
            number_hint(value, ty, notation)
        }
        _ if *ty == SqlType::Binary && text.len().is_multiple_of(4) => {
            let decoded = parse_binary(text.as_bytes(), BinaryFormat::Base64, &mut Vec::new());
            decoded.ok().map(|()| read_with("BINARY_FORMAT = BASE64"))
        }
        _ => None,
    }
}

fn allows(notation: &Notation, option: &str) -> bool {
    notation.source.is_some_and(|kind| FileFormat::allowed_options(kind).contains(&option))
}

fn date_hint(text: &[u8], ty: &SqlType, notation: &Notation) -> Option<Remedy> {
    let orders = [DateOrder::Dmy, DateOrder::Mdy].into_iter().filter(|order| is_date(text, *order).is_some());
    let mut options: Vec<String> = orders.map(|order| format!("DATE_ORDER = {order}")).collect();
    // A pattern that has the value's shape takes precedence over DATE_ORDER.
    if options.is_empty() || notation.has_patterns() || !allows(notation, "DATE_ORDER") {
        let option = if *ty == SqlType::Date { "DATE_FORMAT" } else { "TIMESTAMP_FORMAT" };
        // Eight digits often match a pattern by accident, with a year such as 1301.
        let is_recent = |known: &&KnownPattern| {
            known.read(text).is_some_and(|parts| RECENT_DAYS.contains(&i64::from(parts.days)))
        };
        let patterns = KnownPattern::matching(text)
            .filter(|known| !text.iter().all(u8::is_ascii_digit) || is_recent(known));
        options = patterns.map(|known| format!("{option} = {}", quoted(&known.text))).collect();
    }
    match options.as_slice() {
        [] => None,
        [option] => Some(read_with(option)),
        [first, others @ ..] => {
            let choices =
                others.iter().fold(remedy!("`{}`", first), |all, other| remedy!("{} or `{}`", all, other));
            Some(remedy!("use {} to specify which number is the day", choices))
        }
    }
}

fn number_hint(text: &str, ty: &SqlType, used: &Notation) -> Option<Remedy> {
    let symbol = currency_in(text);
    let mut base = *used;
    if used.currency.as_bytes().is_empty() {
        base.currency = Currency::new(symbol)?;
    } else if !symbol.is_empty() && symbol.as_bytes() != used.currency.as_bytes() {
        return Some(remedy!(
            "its currency differs from CURRENCY_SYMBOL; load a column with several currencies as VARCHAR"
        ));
    }
    // No separator explains a letter, and trying them all costs far more than loading a row.
    let digits = Amount::split(text.as_bytes(), base.currency.as_bytes()).digits;
    if digits.iter().any(|byte| byte.is_ascii_alphabetic() && !byte.eq_ignore_ascii_case(&b'e')) {
        return None;
    }
    // Returns the options that differ from those in use, and the value that they give.
    let reading = |notation: Notation| {
        if !notation.is_number(text.as_bytes()) {
            return None;
        }
        let value =
            with_plain(text.as_bytes(), &notation, |plain| String::from_utf8_lossy(plain).into_owned())?;
        let thousands = notation.thousands.map(String::from).unwrap_or_default();
        let options = [
            ("DECIMAL_SEPARATOR", notation.separator.as_str(), notation.separator != used.separator),
            ("THOUSANDS_SEPARATOR", thousands.as_str(), notation.thousands != used.thousands),
            ("CURRENCY_SYMBOL", symbol, notation.currency != used.currency),
        ];
        let changed = options.iter().filter(|(.., differs)| *differs);
        let options: Option<Vec<String>> = changed
            .map(|(name, value, _)| allows(used, name).then(|| format!("{name} = {}", quoted(value))))
            .collect();
        Some((options?.join(" "), value))
    };
    if used.separator == DecimalSeparator::Comma {
        let with_point =
            |thousands| reading(Notation { separator: DecimalSeparator::Point, thousands, ..base });
        return reading(base)
            .or_else(|| [None, Some(',')].into_iter().find_map(with_point))
            .map(|(options, _)| read_with(&options));
    }
    // Larger amounts in a column with `$5.00` usually have thousands separators.
    let first = used.thousands.or(text.contains('.').then_some(','));
    let mut separators = [first].into_iter().chain([',', '\'', ' ', '_'].map(Some));
    let with_point = separators.find_map(|thousands| reading(Notation { thousands, ..base }));
    let with_comma = reading(Notation { separator: DecimalSeparator::Comma, ..base })
        .filter(|_| used.thousands != Some(','));
    let has_fractions = matches!(ty, SqlType::Float32 | SqlType::Float64 | SqlType::Decimal(_, 1..));
    let prefers_point = implies_decimal_point(text) || !has_fractions && text.contains(',');
    match (with_point, with_comma) {
        (Some(one), Some(other)) if one.1 != other.1 && !prefers_point => Some(remedy!(
            "use `{}` to read it as {}, or `{}` to read it as {}",
            one.0,
            one.1,
            other.0,
            other.1
        )),
        (one, other) => one.or(other).map(|(options, _)| read_with(&options)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str, ty: SqlType, reason: &str, kind: FormatKind) -> String {
        hint(text.as_bytes(), &ty, reason, &Notation::of(&FileFormat::defaults(kind)))
            .unwrap_or_default()
            .text()
            .to_owned()
    }

    #[test]
    fn a_hint_names_the_options_that_read_a_number() {
        for (text, expected) in [
            ("12,50", "use DECIMAL_SEPARATOR = ',' to read it"),
            ("1,234.56", "use THOUSANDS_SEPARATOR = ',' to read it"),
            ("1.234,56 €", "use DECIMAL_SEPARATOR = ',' CURRENCY_SYMBOL = '€' to read it"),
            ("$1,234", "use THOUSANDS_SEPARATOR = ',' CURRENCY_SYMBOL = '$' to read it"),
            (
                "1,234",
                "use THOUSANDS_SEPARATOR = ',' to read it as 1234, or DECIMAL_SEPARATOR = ',' to read it as 1.234",
            ),
            ("1,5E3", "use DECIMAL_SEPARATOR = ',' to read it"),
            ("5 USD", "use CURRENCY_SYMBOL = 'USD' to read it"),
            ("x", ""),
            ("x,y", ""),
            ("5 kg", ""),
        ] {
            assert_eq!(of(text, SqlType::Float64, INVALID_NUMBER, FormatKind::Csv), expected);
        }
        assert_eq!(of("12,50", SqlType::Int32, crate::parse::OUT_OF_RANGE, FormatKind::Csv), "");
        assert_eq!(of("12,50", SqlType::Int32, INVALID_DIGIT, FormatKind::Ndjson), "");
        assert_eq!(of("$5", SqlType::Int32, INVALID_DIGIT, FormatKind::Parquet), "");
    }

    #[test]
    fn a_hint_names_the_option_that_reads_a_date() {
        for (text, expected) in [
            ("31/12/2024", "use DATE_ORDER = DMY to read it"),
            ("12/31/2024", "use DATE_ORDER = MDY to read it"),
            (
                "05/06/2024 10:00",
                "use DATE_ORDER = DMY or DATE_ORDER = MDY to specify which number is the day",
            ),
            ("01-MAY-24", "use DATE_FORMAT = 'DD-MON-YY' to read it"),
            ("31/31/2024", ""),
            ("20121301", ""),
        ] {
            assert_eq!(of(text, SqlType::Date, INVALID_DATE, FormatKind::Csv), expected);
        }
    }
}
