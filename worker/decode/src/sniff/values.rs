//! Detects decimal commas, date order and missing-value markers from all columns of a table.

use std::borrow::Cow;
use std::collections::BTreeSet;

use stevedore_types::file_format::{DateOrder, DecimalSeparator, FileFormat};

use super::cells::{Class, class, day_and_month, decimal_comma};
use super::records::Record;
use super::{is_explicit, set};
use crate::parse::notation::{self, Notation};

/// Statistics of a column's values.
#[derive(Debug, Default)]
struct Column {
    values: usize,
    texts: usize,
    /// Numbers with a decimal comma.
    decimal_commas: usize,
    /// Numbers whose comma could be a decimal or thousands separator.
    either_commas: usize,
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
}

impl Column {
    fn add(&mut self, text: &str) {
        match class(text) {
            Class::Empty => return,
            Class::Missing => {
                self.missing.insert(text.trim().to_owned());
                return;
            }
            Class::Text | Class::Boolean => {
                self.texts += 1;
                return;
            }
            Class::Value => self.values += 1,
        }
        match decimal_comma(text) {
            Some(true) => self.decimal_commas += 1,
            None if text.contains(',') => self.either_commas += 1,
            _ => {}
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
            let date = text.trim().split([' ', 'T']).next().unwrap_or_default();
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
        self.texts == 0 && self.decimal_commas > 0 && self.decimal_points == 0
    }

    /// Whether the column has integers as written in a decimal-comma locale: `250`, `1.840`.
    fn is_of_thousands(&self) -> bool {
        self.texts == 0 && self.either_points > 0 && self.whole > 0 && self.decimal_points == 0
    }

    fn is_of_dates(&self) -> bool {
        self.texts == 0
            && self.dates > 0
            && self.dates == self.values
            && !(self.first_above_12 && self.second_above_12)
    }
}

/// Sets DECIMAL_SEPARATOR and DATE_ORDER if the columns agree, and adds notes for ambiguous cases.
pub(super) fn number_and_date_options(
    format: &mut FileFormat,
    table: &[Record<'_>],
    reasons: &mut Vec<String>,
    notes: &mut Vec<String>,
) {
    let mut columns: Vec<Column> = Vec::new();
    for record in table {
        if columns.len() < record.cells.len() {
            columns.resize_with(record.cells.len(), Column::default);
        }
        for (column, cell) in columns.iter_mut().zip(&record.cells) {
            let text: Cow<'_, str> = cell.text();
            column.add(&text);
        }
    }
    let with_thousands = format.field_delimiter == ";" && columns.iter().any(Column::is_of_thousands);
    let with_commas = columns.iter().any(Column::is_of_numbers_with_commas) || with_thousands;
    let with_points =
        columns.iter().any(|column| column.texts == 0 && column.decimal_points > 0 && column.dates == 0);
    if !is_explicit(format, "DECIMAL_SEPARATOR") && with_commas {
        if with_points {
            notes.push(
                "some numbers have a decimal comma and others a decimal point; those with a comma are loaded \
                 as text"
                    .to_owned(),
            );
        } else {
            format.decimal_separator = DecimalSeparator::Comma;
            set(format, "DECIMAL_SEPARATOR");
            reasons.push("numbers have a decimal comma".to_owned());
            if with_thousands {
                notes.push(
                    "the point in numbers like 1.840 is read as a thousands separator; use DECIMAL_SEPARATOR \
                     = '.' to read it as a decimal point".to_owned(),
                );
            }
        }
    } else if !is_explicit(format, "DECIMAL_SEPARATOR")
        && columns.iter().any(|column| column.texts == 0 && column.either_commas > 0)
    {
        notes.push(
            "numbers like 1,234 are ambiguous (thousands separator or decimal comma), so they stay text; \
             DECIMAL_SEPARATOR = ',' reads them as decimals"
                .to_owned(),
        );
    }
    let has_either_points = columns.iter().any(|column| column.texts == 0 && column.either_points > 0);
    if format.field_delimiter == ";"
        && has_either_points
        && !with_points
        && !is_explicit(format, "DECIMAL_SEPARATOR")
    {
        notes.push(
            "the point in numbers like 1.840 is read as a decimal point; use DECIMAL_SEPARATOR = ',' to read \
             it as a thousands separator"
                .to_owned(),
        );
    }
    date_order(format, &columns, reasons, notes);
    for (place, column) in columns.iter().enumerate().filter(|(_, column)| column.values > 0) {
        if column.either_commas == 0
            && let Some(odd) = odd_one(table, place, Notation::of(format))
        {
            notes.push(format!("field {} is read as text because of the value '{odd}'", place + 1));
            continue;
        }
        if column.texts > 0 {
            continue;
        }
        let null = &format.null_display;
        let words: Vec<&String> = column
            .missing
            .iter()
            .filter(|word| *word != null && **word != format.nan_display && !format.null_if.contains(*word))
            .collect();
        if let Some(word) = words.first() {
            notes.push(format!(
                "field {} is read as text because of the value '{word}'; use NULL_IF = ('{word}') to read \
                 that value as NULL",
                place + 1
            ));
        }
    }
}

/// Returns the first value that is not a number or date, if most values in the column are.
fn odd_one(table: &[Record<'_>], place: usize, notation: Notation) -> Option<String> {
    let (mut read, mut others, mut first) = (0, 0, None);
    for cell in table.iter().filter_map(|record| record.cells.get(place)) {
        let text = cell.text();
        match class(&text) {
            Class::Empty | Class::Missing => {}
            _ if notation::type_of(text.as_bytes(), notation).is_some() => read += 1,
            _ => {
                others += 1;
                first.get_or_insert(text);
            }
        }
    }
    first.filter(|_| read > others).map(Cow::into_owned)
}

fn date_order(
    format: &mut FileFormat,
    columns: &[Column],
    reasons: &mut Vec<String>,
    notes: &mut Vec<String>,
) {
    if is_explicit(format, "DATE_ORDER") {
        return;
    }
    let dates: Vec<&Column> = columns.iter().filter(|column| column.is_of_dates()).collect();
    if dates.is_empty() {
        return;
    }
    let short_year = dates.iter().find_map(|column| column.short_year.as_ref());
    if let Some(date) =
        short_year.filter(|_| dates.iter().all(|column| column.maybe_year_first == column.dates))
    {
        return notes.push(format!(
            "dates like {date} are ambiguous (the year may come first), so they stay text; DATE_ORDER = DMY \
             or MDY reads them as dates"
        ));
    }
    let day_first = dates.iter().any(|column| column.first_above_12);
    let month_first = dates.iter().any(|column| column.second_above_12);
    let with_points = dates.iter().all(|column| column.dates_with_points == column.dates);
    let (order, said) = match (day_first, month_first) {
        (true, false) => (DateOrder::Dmy, "dates begin with the day"),
        (false, false) if with_points => (DateOrder::Dmy, "dates separated by dots begin with the day"),
        (false, true) => (DateOrder::Mdy, "dates begin with the month"),
        _ => {
            notes.push(
                "dates like 01/02/2024 are ambiguous (day or month first), so they stay text; DATE_ORDER = \
                 DMY or MDY reads them as dates"
                    .to_owned(),
            );
            return;
        }
    };
    format.date_order = order;
    set(format, "DATE_ORDER");
    reasons.push(said.to_owned());
    notes.extend(short_year.map(|date| {
        format!(
            "values like {date} are assumed to be dates from 1970 to 2069; use DATE_ORDER = YMD to keep them \
             as text"
        )
    }));
}
