//! Detects how numbers, dates and missing values are written, from all columns of a table.
//!
//! An option applies to every column, but the evidence for it may come from one. Each other column that it would change gets a
//! note with its name: either that it stays text, which the load planner enforces with its type, or a warning.

mod amounts;
mod dates;
mod lookalikes;
mod patterns;

use std::borrow::Cow;
use std::collections::BTreeSet;

use stevedore_types::diagnostic::{Code, Diagnostic, Note, Remedy};
use stevedore_types::file_format::{DecimalSeparator, FileFormat, FormatKind};
use stevedore_types::remedy;
use stevedore_types::type_policy;

use self::amounts::Amounts;
use super::cells::{Class, class, day_and_month, decimal_comma};
use super::records::{Cell, Record};
use super::set;
use crate::csv::header::column_names;
use crate::parse::notation::{self, Notation};
use crate::parse::null_markers::{is_zero_date, null_if_option};
use crate::sniff::guesses::guess;

/// Statistics of a column's values.
#[derive(Debug, Default)]
struct Column {
    /// The name that schema inference gives it.
    name: String,
    place: usize,
    values: usize,
    texts: usize,
    /// Numbers with a decimal comma.
    decimal_commas: usize,
    /// Numbers whose comma could be a decimal or thousands separator.
    either_commas: usize,
    /// Whether its commas more likely separate the items of lists.
    has_lists: bool,
    /// Numbers with a decimal point.
    decimal_points: usize,
    /// Numbers whose point could be a thousands separator: `1.840`.
    either_points: usize,
    /// Integers without any separator.
    whole: usize,
    /// Dates that end with their year.
    dates: usize,
    /// Such dates separated by dots, a style that is never used with the month first.
    dates_with_points: usize,
    /// The first such date with a two-digit year.
    short_year: Option<String>,
    /// Such dates that could also start with the year: `24-12-25`.
    maybe_year_first: usize,
    first_above_12: bool,
    second_above_12: bool,
    /// Missing-value markers.
    missing: BTreeSet<String>,
    has_quoted_missing: bool,
    amounts: Amounts,
}

impl Column {
    fn add(&mut self, cell: Cell<'_>) {
        let whole_text = cell.text();
        let text = whole_text.trim();
        if text.is_empty() {
            return;
        }
        if is_marker(text) {
            self.missing.insert(text.to_owned());
            self.has_quoted_missing |= cell.is_quoted();
            return;
        }
        let text = self.amounts.add(text).unwrap_or(text);
        let class = if text.len() == whole_text.len() { cell.class() } else { class(text) };
        match class {
            Class::Empty | Class::Missing => return,
            Class::Text | Class::Boolean => {
                self.texts += 1;
                return;
            }
            Class::Value => self.values += 1,
        }
        if text.bytes().all(|byte| byte.is_ascii_digit()) {
            self.whole += 1;
            return;
        }
        if text.contains(',') {
            let is_decimal = decimal_comma(text);
            self.decimal_commas += usize::from(is_decimal == Some(true));
            self.either_commas += usize::from(is_decimal.is_none());
        }
        let number = text.trim().trim_start_matches('-');
        match number.rsplit_once('.').filter(|_| number.parse::<f64>().is_ok()) {
            Some((whole, fraction))
                if fraction.len() != 3 || matches!(whole, "" | "0") || whole.len() > 3 =>
            {
                self.decimal_points += 1;
            }
            Some(_) => self.either_points += 1,
            None => self.whole += usize::from(number.bytes().all(|byte| byte.is_ascii_digit())),
        }
        if let Some((first, second, separator)) = day_and_month(text) {
            self.dates += 1;
            self.dates_with_points += usize::from(separator == '.');
            let date = text.trim().split([' ', 'T', ',']).next().unwrap_or_default();
            if let Some((_, year)) = date.rsplit_once(separator).filter(|(_, year)| year.len() == 2) {
                self.short_year.get_or_insert_with(|| date.to_owned());
                self.maybe_year_first +=
                    usize::from(separator == '-' && second <= 12 && ("01"..="31").contains(&year));
            }
            self.first_above_12 |= first > 12;
            self.second_above_12 |= second > 12;
        }
    }

    fn is_of_numbers_with_commas(&self) -> bool {
        self.texts == 0 && self.decimal_commas > 0 && self.decimal_points == 0 && !self.has_lists
    }

    fn is_of_numbers_with_points(&self) -> bool {
        self.texts == 0 && self.decimal_points > 0 && self.dates == 0
    }

    /// Whether the column has integers as written in a decimal-comma locale: `250`, `1.840`.
    fn is_of_thousands(&self) -> bool {
        self.texts == 0 && self.either_points > 0 && self.whole > 0 && self.decimal_points == 0
    }

    /// The note for a column that stays text unless the user sets `option`. `doubt` follows "values like …".
    fn kept_as_text(&self, value: &str, doubt: &str, option: &str) -> Note {
        let name = &self.name;
        Note::suggesting(
            Diagnostic::from(Code::TEXT_BECAUSE_OF_VALUE).with_column(name).with_value(value),
            remedy!(
                "column '{}' stays text, because values like {} {}; use `{}` to convert them",
                name,
                value,
                doubt,
                option
            ),
        )
    }

    /// The warning for a column that is converted although its own values do not show how.
    fn ambiguous(&self, code: Code, value: &str, reading: Remedy) -> Note {
        Note::new(
            Diagnostic::from(code).with_column(&self.name).with_value(value),
            remedy!(
                "values like {} in column '{}' are ambiguous, and are read {}",
                value,
                self.name,
                reading
            ),
        )
    }

    fn is_of_dates(&self) -> bool {
        self.texts == 0
            && self.dates > 0
            && self.dates == self.values
            && !(self.first_above_12 && self.second_above_12)
    }
}

fn is_marker(text: &str) -> bool {
    !matches!(text.as_bytes(), [b'1'..=b'9', ..]) && (type_policy::is_marker(text) || is_zero_date(text))
}

/// The fields of a column that are neither empty nor missing-value markers.
fn values_of<'a>(table: &'a [Record<'a>], place: usize) -> impl Iterator<Item = Cow<'a, str>> {
    let texts = table.iter().filter_map(move |record| Some(record.cells.get(place)?.text()));
    texts.filter(|text| {
        let text = text.trim();
        !text.is_empty() && !is_marker(text)
    })
}

/// Whether the format has the option, and it is not set yet.
fn is_unset(format: &FileFormat, option: &str) -> bool {
    !format.is_explicit(option) && FileFormat::allowed_options(format.kind).contains(&option)
}

fn columns(header: &[String], table: &[Record<'_>]) -> Vec<Column> {
    let mut columns: Vec<Column> = Vec::new();
    for record in table {
        if columns.len() < record.cells.len() {
            columns.resize_with(record.cells.len(), Column::default);
        }
        for (column, cell) in columns.iter_mut().zip(&record.cells) {
            column.add(*cell);
        }
    }
    let names = column_names(header, columns.len(), false);
    for (place, (column, name)) in columns.iter_mut().zip(names).enumerate() {
        (column.place, column.name) = (place, name);
    }
    columns
}

/// Sets the options for numbers and dates if the columns agree, and adds notes for ambiguous cases. `header` is the first record.
pub(super) fn number_and_date_options(
    format: &mut FileFormat,
    header: &[String],
    table: &[Record<'_>],
    reasons: &mut Vec<String>,
    notes: &mut Vec<Note>,
) {
    let mut columns = columns(if format.parse_header { header } else { &[] }, table);
    let is_stated = format.is_explicit("DECIMAL_SEPARATOR") || format.is_explicit("THOUSANDS_SEPARATOR");
    if is_unset(format, "DECIMAL_SEPARATOR") && format.thousands_separator != "," {
        lookalikes::find_lists(format, table, &mut columns, notes);
        decimal_separator(format, &columns, reasons, notes);
    }
    amounts::detect(format, table, &columns, notes);
    if !is_stated {
        notes.extend(columns.iter().filter_map(|column| lookalikes::unproven(format, table, column)));
    }
    dates::detect(format, table, &columns, reasons, notes);
    patterns::detect(format, table, &columns, notes);
    text_column_notes(format, table, &columns, notes);
    for option in required_options(table, &columns) {
        let reason = remedy!("the values require `{}`", option);
        reasons.push(reason.text().to_owned());
        notes.push(Note::suggesting(Code::REQUIRED_OPTION, reason));
    }
}

/// The options that the values prove, whether or not they are set. `stevedore load` prefers them to a table's saved format.
fn required_options(table: &[Record<'_>], columns: &[Column]) -> impl Iterator<Item = &'static str> {
    let has_commas = columns.iter().any(Column::is_of_numbers_with_commas);
    let has_points = columns.iter().enumerate().any(|(place, column)| {
        column.is_of_numbers_with_points() || amounts::has_grouped_decimal_points(table, place, column)
    });
    let dates =
        || columns.iter().filter(|column| column.is_of_dates() && !dates::may_be_versions(table, column));
    let day_first = dates().any(|column| column.first_above_12 && column.maybe_year_first < column.dates);
    let month_first = dates().any(|column| column.second_above_12);
    [
        (has_commas != has_points).then_some(if has_commas {
            "DECIMAL_SEPARATOR = ','"
        } else {
            "DECIMAL_SEPARATOR = '.'"
        }),
        (day_first != month_first).then_some(if day_first { "DATE_ORDER = DMY" } else { "DATE_ORDER = MDY" }),
    ]
    .into_iter()
    .flatten()
}

fn decimal_separator(
    format: &mut FileFormat,
    columns: &[Column],
    reasons: &mut Vec<String>,
    notes: &mut Vec<Note>,
) {
    let with_thousands = format.field_delimiter == ";" && columns.iter().any(Column::is_of_thousands);
    let with_commas = columns.iter().any(Column::is_of_numbers_with_commas) || with_thousands;
    let with_points =
        columns.iter().any(|column| column.is_of_numbers_with_points() && !column.amounts.has_currency());
    if with_commas {
        if with_points {
            notes.push(Note::new(
                Code::FORMAT_GUESS,
                "some numbers have a decimal comma and others a decimal point; those with a comma are loaded \
                 as text",
            ));
        } else {
            format.decimal_separator = DecimalSeparator::Comma;
            set(format, "DECIMAL_SEPARATOR");
            reasons.push("numbers have a decimal comma".to_owned());
            if with_thousands {
                notes.push(guess(remedy!("the point in numbers like 1.840 is read as a thousands separator; use `DECIMAL_SEPARATOR \
                     = '.'` to read it as a decimal point")));
            }
        }
    }
    let has_either_points = columns
        .iter()
        .any(|column| column.texts == 0 && column.either_points > 0 && !column.amounts.has_currency());
    if format.field_delimiter == ";"
        && has_either_points
        && !with_points
        && !format.is_explicit("DECIMAL_SEPARATOR")
    {
        notes.push(guess(remedy!("the point in numbers like 1.840 is read as a decimal point; use `DECIMAL_SEPARATOR = ','` to read \
             it as a thousands separator")));
    }
}

/// Explains why columns that mostly have numbers or dates are text.
fn text_column_notes(format: &FileFormat, table: &[Record<'_>], columns: &[Column], notes: &mut Vec<Note>) {
    let notation = Notation::of(format);
    let is_read = |word: &&String| {
        **word == format.null_display || **word == format.nan_display || format.null_if.contains(*word)
    };
    // Every note has the same list, so that following one of them is enough.
    let typed = || columns.iter().filter(|column| column.values > 0 && column.texts == 0);
    let markers =
        typed().flat_map(|column| &column.missing).filter(|word| !is_read(word)).chain(&format.null_if);
    let mut markers: Vec<&str> = markers.map(String::as_str).collect();
    let is_plain = |column: &&Column| column.values > 0 && column.either_commas == 0 && !column.has_lists;
    let odd: Vec<(&Column, OddValues)> = (columns.iter().filter(is_plain))
        .filter_map(|column| Some((column, OddValues::of(format, table, column.place, notation)?)))
        .collect();
    for (column, values) in odd.iter().filter(|(_, values)| values.may_be_missing()) {
        markers.extend(
            values
                .words
                .iter()
                .chain(column.missing.iter().filter(|word| !is_read(word)))
                .map(String::as_str),
        );
    }
    let are_quoted = format.kind == FormatKind::Csv
        && (typed().any(|column| column.has_quoted_missing)
            || odd.iter().any(|(_, values)| values.are_quoted));
    let null_if = null_if_option(markers, are_quoted);
    for column in columns.iter().filter(|column| column.values > 0) {
        let of_column =
            if format.parse_header { format!(" in column '{}'", column.name) } else { String::new() };
        let marker = column.missing.iter().find(|word| column.texts == 0 && !is_read(word));
        let values = odd.iter().find(|(own, _)| own.place == column.place).map(|(_, values)| values);
        let Some(value) = values.map(|values| &values.first).or(marker) else { continue };
        let remedy = match values {
            Some(values) if values.words.is_empty() => {
                remedy!("declare a numeric type to drop its leading zero")
            }
            Some(values) if !values.may_be_missing() => {
                remedy!("if such values are errors, declare the column's type, and reject their rows")
            }
            _ => remedy!("use `{}` to read that value as NULL", null_if),
        };
        notes.push(Note::suggesting(
            Diagnostic::from(Code::TEXT_BECAUSE_OF_VALUE).with_value(value),
            remedy!(
                "field {} is read as text because of the value '{}'{}; {}",
                column.place + 1,
                value,
                of_column,
                remedy
            ),
        ));
    }
}

/// The values of a column that are not numbers or dates, although most are.
struct OddValues {
    first: String,
    /// The first distinct ones, except for amounts with a leading zero.
    words: BTreeSet<String>,
    are_quoted: bool,
}

impl OddValues {
    /// A column has only a few spellings for a missing value.
    const MAX_MARKERS: usize = 3;

    fn of(format: &FileFormat, table: &[Record<'_>], place: usize, notation: Notation) -> Option<Self> {
        let (mut read, mut others, mut found) = (0, 0, None);
        for cell in table.iter().filter_map(|record| record.cells.get(place)) {
            let text = cell.text();
            if text.trim().is_empty()
                || is_marker(text.trim())
                || format.null_if.iter().any(|null| *null == text)
            {
                continue;
            }
            // Codes such as `007` are meant to be text, but hardly `09.91`.
            let is_padded_amount = matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..])
                && text.contains('.')
                && notation.is_number(text.as_bytes());
            if notation::type_of(text.as_bytes(), notation).is_some() && !is_padded_amount {
                read += 1;
                continue;
            }
            others += 1;
            let odd = found.get_or_insert_with(|| Self {
                first: text.to_string(),
                words: BTreeSet::new(),
                are_quoted: false,
            });
            if !is_padded_amount && odd.words.len() <= Self::MAX_MARKERS {
                odd.are_quoted |= cell.is_quoted();
                odd.words.insert(text.into_owned());
            }
        }
        found.filter(|_| read > others)
    }

    /// A value with digits, such as `9.95%`, says something, and must not become NULL.
    fn may_be_missing(&self) -> bool {
        (1..=Self::MAX_MARKERS).contains(&self.words.len())
            && !self.words.iter().any(|word| word.contains(char::is_numeric))
    }
}
