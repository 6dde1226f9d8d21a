//! Detects THOUSANDS_SEPARATOR and CURRENCY_SYMBOL. An option is set only if it reads a whole column in one way.

use std::collections::BTreeSet;

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{DecimalSeparator, FileFormat, quoted};
use stevedore_types::remedy;

use super::{Column, is_unset, values_of};
use crate::parse::amount::{Amount, Currency, currency_in, implies_decimal_point};
use crate::parse::notation::Notation;
use crate::sniff::cells::decimal_comma;
use crate::sniff::guesses::guess;
use crate::sniff::records::Record;
use crate::sniff::set;

/// How the numbers of a column are formatted.
#[derive(Debug, Default)]
pub(super) struct Amounts {
    /// Some value is not a number in any notation, so the other fields are incomplete.
    has_other: bool,
    currencies: BTreeSet<String>,
    has_accounting_sign: bool,
    /// Some value cannot be a tuple or a point, such as `(1,2)`.
    has_scalar: bool,
    /// The first character between digits that is not a point.
    separator: Option<char>,
    /// Some value rules out a decimal comma.
    has_decimal_point: bool,
}

impl Amounts {
    /// Returns the value without its sign and currency symbol, if the column has only numbers so far.
    pub(super) fn add<'a>(&mut self, text: &'a str) -> Option<&'a str> {
        if self.has_other {
            return None;
        }
        if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
            self.has_scalar = true;
            return Some(text);
        }
        let symbol = currency_in(text);
        let amount = Amount::split(text.as_bytes(), symbol.as_bytes());
        let digits = std::str::from_utf8(amount.digits).ok()?;
        if !digits.chars().all(|c| c.is_ascii_digit() || c.is_whitespace() || ".,'’".contains(c)) {
            self.has_other = true;
            return None;
        }
        if !symbol.is_empty() {
            self.currencies.insert(symbol.to_owned());
        }
        self.has_accounting_sign |= amount.has_accounting_sign;
        self.has_decimal_point |= implies_decimal_point(text) && decimal_comma(digits) != Some(true);
        if let Some(separator) = digits.chars().find(|c| !c.is_ascii_digit() && *c != '.') {
            self.separator.get_or_insert(if separator.is_whitespace() { ' ' } else { separator });
            // `101,102,103` may be a list, and `555 123 456` a phone number.
            let is_millions = digits.matches(',').count() > 1
                && digits.find(',') < Some(3)
                && digits.split(',').skip(1).all(|group| group.len() == 3);
            let is_amount = matches!(separator, '\'' | '’') || !symbol.is_empty() && !digits.contains(',');
            self.has_decimal_point |= digits.rfind('.') > digits.rfind(separator) || is_millions || is_amount;
        }
        let is_scalar = !text.starts_with('(') || !symbol.is_empty();
        self.has_scalar |= is_scalar;
        is_scalar.then_some(digits)
    }

    fn are_numbers(&self) -> bool {
        self.has_scalar && !self.has_other
    }

    pub(super) fn has_currency(&self) -> bool {
        !self.currencies.is_empty()
    }
}

/// Runs after the decimal separator is known.
pub(super) fn detect(
    format: &mut FileFormat,
    table: &[Record<'_>],
    columns: &[Column],
    notes: &mut Vec<Note>,
) {
    let has_decimal_commas = columns.iter().any(Column::is_of_numbers_with_commas);
    let numeric =
        || columns.iter().enumerate().filter(|(_, column)| column.amounts.are_numbers() && !column.has_lists);
    for (place, column) in numeric() {
        if is_unset(format, "THOUSANDS_SEPARATOR")
            && format.decimal_separator == DecimalSeparator::Point
            && !has_decimal_commas
            && let Some(separator) = thousands_separator(column)
            && reads_all(table, place, column, Notation { thousands: Some(separator), ..Notation::default() })
        {
            format.thousands_separator = separator.to_string();
            set(format, "THOUSANDS_SEPARATOR");
            if column.amounts.has_accounting_sign && !column.amounts.has_currency() {
                let note = remedy!(
                    "numbers in parentheses or with a trailing minus are read as negative; use `THOUSANDS_SEPARATOR = ''` \
                            to keep them as text"
                );
                notes.push(guess(note));
            }
        }
    }
    for (place, column) in numeric() {
        notes.extend(currency(format, table, place, column));
    }
    if is_unset(format, "DECIMAL_SEPARATOR")
        && is_unset(format, "THOUSANDS_SEPARATOR")
        && !has_decimal_commas
        && numeric().any(|(_, column)| column.either_commas > 0)
    {
        notes.push(
            Note::suggesting(Code::AMBIGUOUS_NUMBERS, remedy!("numbers like 1,234 are ambiguous, so they stay text; `DECIMAL_SEPARATOR = ','` reads them as decimals, and \
             `THOUSANDS_SEPARATOR = ','` as integers")),
        );
    }
}

/// Whether the column has a number such as `1,234.50`, which a decimal comma cannot read.
pub(super) fn has_grouped_decimal_points(table: &[Record<'_>], place: usize, column: &Column) -> bool {
    let grouped = Notation { thousands: Some(','), ..Notation::default() };
    column.amounts.are_numbers()
        && column.amounts.separator == Some(',')
        && column.amounts.has_decimal_point
        && reads_all(table, place, column, grouped)
}

pub(super) fn thousands_separator(column: &Column) -> Option<char> {
    let amounts = &column.amounts;
    // The option also enables accounting signs, and larger amounts may follow the sample.
    let implied = (amounts.has_accounting_sign || amounts.has_currency()).then_some(',');
    amounts.separator.or(implied).filter(|_| amounts.has_decimal_point || column.decimal_points > 0)
}

/// Whether every value is a number in the notation, with the column's first currency symbol.
fn reads_all(table: &[Record<'_>], place: usize, column: &Column, notation: Notation) -> bool {
    let currency =
        column.amounts.currencies.first().and_then(|symbol| Currency::new(symbol)).unwrap_or_default();
    let notation = Notation { currency, ..notation };
    values_of(table, place).all(|text| notation.is_number(text.as_bytes()))
}

/// Sets CURRENCY_SYMBOL for the first column that has exactly one. Returns a note about the column.
fn currency(format: &mut FileFormat, table: &[Record<'_>], place: usize, column: &Column) -> Option<Note> {
    let (field, currencies) = (place + 1, &column.amounts.currencies);
    let symbol = currencies.first()?;
    if let Some(other) = currencies.iter().nth(1) {
        return Some(Note::new(
            Code::FORMAT_GUESS,
            format!("field {field} is read as text because it has amounts in both {symbol} and {other}"),
        ));
    }
    if !is_unset(format, "CURRENCY_SYMBOL") {
        let used = &format.currency_symbol;
        return (!used.is_empty() && used != symbol).then(|| {
            Note::new(
                Code::FORMAT_GUESS,
                format!("field {field} is read as text because its currency is {symbol}, not {used}"),
            )
        });
    }
    let notation = Notation::of(format);
    let is_ambiguous = match notation.separator {
        DecimalSeparator::Point => {
            column.either_points > 0 && notation.thousands.is_none() && is_unset(format, "DECIMAL_SEPARATOR")
        }
        DecimalSeparator::Comma => {
            column.amounts.has_decimal_point
                && column.decimal_commas == 0
                && column.either_commas + column.either_points > 0
        }
    };
    if is_ambiguous {
        let advice = match notation.separator {
            DecimalSeparator::Point => {
                remedy!("`DECIMAL_SEPARATOR = ','` or `DECIMAL_SEPARATOR = '.'` reads them as numbers")
            }
            DecimalSeparator::Comma => {
                remedy!("`CURRENCY_SYMBOL = {}` reads them with a decimal comma", quoted(symbol))
            }
        };
        let text = remedy!("the amounts in field {} are ambiguous, so they stay text; {}", field, advice);
        return Some(Note::suggesting(Code::AMBIGUOUS_NUMBERS, text));
    }
    reads_all(table, place, column, notation).then(|| {
        format.currency_symbol.clone_from(symbol);
        set(format, "CURRENCY_SYMBOL");
        guess(remedy!(
            "amounts in {} are read as numbers; use `CURRENCY_SYMBOL = ''` to keep them as text",
            symbol
        ))
    })
}
