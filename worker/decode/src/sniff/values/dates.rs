//! Detects DATE_ORDER.

use std::borrow::Cow;
use std::ops::Range;

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{DateOrder, FileFormat, FormatKind};
use stevedore_types::remedy;

use super::{Column, is_unset, values_of};
use crate::parse::notation::{Notation, day_type};
use crate::sniff::cells::day_and_month;
use crate::sniff::guesses::guess;
use crate::sniff::records::Record;
use crate::sniff::set;

/// Two-digit years are read as 1970 to 2069, but these more often mean the previous century.
pub(super) const UNLIKELY_YEARS: Range<i32> = 2040..2070;
pub(super) const UNKNOWN_CENTURY: &str = "do not show their century (they would be read as 2040 to 2069)";

pub(super) fn detect(
    format: &mut FileFormat,
    table: &[Record<'_>],
    columns: &[Column],
    reasons: &mut Vec<String>,
    notes: &mut Vec<Note>,
) {
    if !is_unset(format, "DATE_ORDER") {
        return;
    }
    let notation = Notation::of(format);
    let dates: Vec<&Column> = columns.iter().filter(|column| needs_order(table, column, notation)).collect();
    // Only the columns that are most clearly dates decide.
    let doubts = |column: &&Column| (may_be_versions(table, column), !column.is_of_dates());
    let Some(fewest) = dates.iter().map(doubts).min() else { return };
    let deciding: Vec<&Column> = dates.iter().copied().filter(|column| doubts(column) == fewest).collect();
    let Some((order, reason)) = order(&deciding, notes) else { return };
    let option = format!("DATE_ORDER = {order}");
    let mut converted = Vec::new();
    for column in dates {
        match kept_as_text(table, column, &option) {
            Some(note) => notes.push(note),
            None => converted.push(column),
        }
    }
    if converted.is_empty() {
        return;
    }
    format.date_order = order;
    set(format, "DATE_ORDER");
    reasons.push(reason.to_owned());
    notes.extend(converted.iter().filter_map(|column| unproven(format, table, column, &option)));
    notes.extend(converted.iter().find_map(|column| column.short_year.as_ref()).map(|date| {
        guess(remedy!(
            "values like {} are assumed to be dates from 1970 to 2069; use `DATE_ORDER = YMD` to keep them \
             as text",
            date
        ))
    }));
}

/// Whether some values are dates that need DATE_ORDER, and all others are dates that do not.
fn needs_order(table: &[Record<'_>], column: &Column, notation: Notation) -> bool {
    column.dates > 0
        && !(column.first_above_12 && column.second_above_12)
        && values_of(table, column.place)
            .all(|text| day_and_month(&text).is_some() != day_type(text.as_bytes(), notation).is_some())
}

/// Returns the order that the columns show and the reason for it, or adds a note.
fn order(dates: &[&Column], notes: &mut Vec<Note>) -> Option<(DateOrder, &'static str)> {
    let short_year = dates.iter().find_map(|column| column.short_year.as_deref());
    let year_first =
        short_year.filter(|_| dates.iter().all(|column| column.maybe_year_first == column.dates));
    let day_first = dates.iter().any(|column| column.first_above_12);
    let month_first = dates.iter().any(|column| column.second_above_12);
    let with_points = dates.iter().all(|column| column.dates_with_points == column.dates);
    let (date, doubt) = match (year_first, day_first, month_first) {
        (Some(date), ..) => (date, "the year may come first"),
        (_, true, false) => return Some((DateOrder::Dmy, "dates begin with the day")),
        (_, false, true) => return Some((DateOrder::Mdy, "dates begin with the month")),
        (_, false, false) if with_points => {
            return Some((DateOrder::Dmy, "dates separated by dots begin with the day"));
        }
        _ => ("01/02/2024", "day or month first"),
    };
    let text = remedy!(
        "dates like {} are ambiguous ({}), so they stay text; `DATE_ORDER = DMY` or MDY reads them as dates",
        date,
        doubt
    );
    notes.push(Note::suggesting(Code::AMBIGUOUS_DATES, text));
    None
}

/// Whether all values are like `1.2.10`, without the leading zeros or the long year of a date.
pub(super) fn may_be_versions(table: &[Record<'_>], column: &Column) -> bool {
    let values = || values_of(table, column.place);
    values().all(|text| text.split('.').all(|part| part.len() <= 2 && !part.starts_with('0')))
        && values().any(|text| text.len() < "31.12.24".len())
}

fn kept_as_text(table: &[Record<'_>], column: &Column, option: &str) -> Option<Note> {
    let first = column.short_year.as_ref()?;
    if may_be_versions(table, column) {
        return Some(column.kept_as_text(first, "may be version numbers", option));
    }
    let is_unlikely = |text: &Cow<'_, str>| {
        let year = text.trim().split(|c: char| !c.is_ascii_digit()).nth(2);
        year.and_then(|year| year.parse::<u8>().ok())
            .is_some_and(|year| UNLIKELY_YEARS.contains(&(2000 + i32::from(year))))
    };
    let value = values_of(table, column.place).find(is_unlikely)?;
    Some(column.kept_as_text(&value, UNKNOWN_CENTURY, option))
}

/// The warning for a column whose own values do not show that the order is right for all of them.
fn unproven(format: &FileFormat, table: &[Record<'_>], column: &Column, option: &str) -> Option<Note> {
    let value = values_of(table, column.place).find(|text| day_and_month(text).is_some())?;
    // Excel converts the dates that are valid in its own order, and leaves the others as text.
    if format.kind == FormatKind::Xlsx && !column.is_of_dates() {
        return Some(Note::new(
            Code::CELL_VALUES,
            format!(
                "column '{}' has both date cells and text such as {value}; check that the date cells do not have \
             their day and month swapped",
                column.name
            ),
        ));
    }
    let is_proven = column.first_above_12
        || column.second_above_12
        || format.date_order == DateOrder::Dmy && column.dates_with_points == column.dates;
    let reading = remedy!("like those of other columns; set `{}` to confirm that", option);
    (!is_proven).then(|| column.ambiguous(Code::AMBIGUOUS_DATES, &value, reading))
}
