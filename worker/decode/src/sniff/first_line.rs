//! Decides whether the first line of a table is its header, and reports every doubt about that.

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::remedy;

use super::FoundHeader;
use super::cells::{Class, is_error_value};
use super::guesses::doubt;
use super::records::{Above, Cell, Record};
use super::table_top::{FirstRecord, first_record, has_mostly_values, may_be_name, text};
use super::title::{has_usual_name, is_typed};

/// A column needs this many values to show what kind they are.
const MIN_ROWS: usize = 3;
/// The lines after the first that may be the real header.
const MAX_LATER_HEADERS: usize = 3;

/// Decides whether `top` is a header. `is_skipped` means that SKIP_HEADER already skips one.
pub(super) fn guess_header(
    top: &Record<'_>,
    rest: &[Record<'_>],
    above: Above,
    is_skipped: bool,
    reasons: &mut Vec<String>,
    notes: &mut Vec<Note>,
) -> FoundHeader {
    let (line, shown) = (above.line_of(top), top.shown());
    let code = match first_record(top, rest) {
        FirstRecord::NamesAboveValues if may_be_odd_row(top, rest) => Code::HEADER_GUESS,
        FirstRecord::NamesAboveValues if has_recurring_words(top, rest) => Code::LAYOUT_GUESS,
        FirstRecord::NamesAboveValues => return FoundHeader::Yes,
        _ if is_skipped => return FoundHeader::No,
        FirstRecord::NamesByForm => {
            reasons.push("all values are text, and the first line has short, distinct names".to_owned());
            Code::HEADER_GUESS
        }
        FirstRecord::Data => {
            let text = remedy!(
                "line {} ('{}') is assumed to be a data row; use `PARSE_HEADER = TRUE` to read it as the header",
                line,
                shown
            );
            if has_names(top, rest) {
                notes.push(Note::suggesting(Code::HEADER_GUESS, text));
            } else if differs_in_kind(top, rest) || counts_columns(top, rest) {
                notes.push(doubt(text));
            }
            return FoundHeader::No;
        }
    };
    let text = remedy!(
        "line {} ('{}') is assumed to be the header; use `PARSE_HEADER = FALSE` to load it as a row",
        line,
        shown
    );
    notes.push(Note::suggesting(code, text));
    FoundHeader::Likely
}

/// The note for one of the first rows that has words above all numbers and dates, as a header or a line of units has.
pub(super) fn later_header(table: &[Record<'_>], header: FoundHeader, above: Above) -> Option<Note> {
    // Below a proven header, one word in a column of numbers is more likely a missing value.
    let min_columns = if header == FoundHeader::Yes { 2 } else { 1 };
    let is_header = |at: &usize| {
        let (names, below) = (&table[*at], &table[at + 1..]);
        let typed: Vec<usize> = (0..names.cells.len()).filter(|column| is_typed(below, *column)).collect();
        let words = typed.iter().filter(|column| is_word(names, **column)).count();
        words >= min_columns && 2 * words > typed.len() && !has_value(names) && !names.repeats(&table[0])
    };
    let candidates = 1..table.len().saturating_sub(MIN_ROWS).min(MAX_LATER_HEADERS + 1);
    let names = &table[candidates.rev().find(is_header)?];
    Some(doubt(remedy!(
        "line {} ('{}') looks like a header, but is loaded as a row; use `SKIP_HEADER = {}` to start there",
        above.line_of(names),
        names.shown(),
        above.records_before(names)
    )))
}

fn is_word(record: &Record<'_>, column: usize) -> bool {
    record.class(column) == Class::Text && !is_error_value(&text(record, column))
}

fn has_value(record: &Record<'_>) -> bool {
    record.cells.iter().any(|cell| matches!(cell.class(), Class::Value | Class::Boolean))
}

/// Whether each word above a column of numbers or dates is also among them, as `n.d.` may be.
fn has_recurring_words(top: &Record<'_>, below: &[Record<'_>]) -> bool {
    let rows = || below.iter().filter(|row| !row.repeats(top) && !row.has_cells_of(top));
    let mut typed = (0..top.cells.len())
        .filter(|column| is_word(top, *column) && has_mostly_values(rows(), *column))
        .peekable();
    typed.peek().is_some() && typed.all(|column| rows().any(|row| text(row, column) == text(top, column)))
}

/// Whether all words above typed columns could be unusual values instead of names: codes (`A100` above `1002`) or placeholders.
fn may_be_odd_row(top: &Record<'_>, below: &[Record<'_>]) -> bool {
    const PLACEHOLDERS: [&str; 6] = ["unknown", "missing", "pending", "undefined", "tbd", "n.a."];
    let is_odd = |text: &str| {
        let digits = text.bytes().filter(u8::is_ascii_digit).count();
        digits >= 2 && 2 * digits >= text.len() || PLACEHOLDERS.contains(&text.to_lowercase().as_str())
    };
    let cells = top.cells.iter().enumerate().filter(|(column, _)| is_typed(below, *column));
    let names: Vec<_> = cells.map(|(_, cell)| cell.text()).collect();
    !names.is_empty()
        && names.iter().all(|name| may_be_name(name) && is_odd(name.trim()))
        && !has_usual_name(top)
}

/// Whether a line has only words, words above numbers, or years above other numbers.
fn has_names(top: &Record<'_>, below: &[Record<'_>]) -> bool {
    let mut names = top.cells.iter().enumerate().filter(|(_, cell)| may_be_name(&cell.text()));
    let has_only_names = top.filled() > 0 && names.clone().count() == top.filled();
    has_only_names || has_years_as_names(top, below) || names.any(|(column, _)| is_typed(below, column))
}

/// `region,2024` or `region,2024-05`.
fn has_years_as_names(top: &Record<'_>, below: &[Record<'_>]) -> bool {
    let has_year = |record: &Record<'_>, column: usize| {
        text(record, column).split(['-', '/', ' ']).any(|part| matches!(part.parse(), Ok(1900..=2100_u16)))
    };
    let is_value = |column: &usize| !top.cells[*column].is_empty() && !may_be_name(&text(top, *column));
    let mut values = (0..top.cells.len()).filter(is_value).peekable();
    values.peek().is_some()
        && values.all(|column| {
            has_year(top, column)
                && 2 * below.iter().filter(|row| has_year(row, column)).count() < below.len()
        })
}

/// The class of a cell, and for a value the symbols between its digits: none in `2024`, and a point in `-1.5`.
fn kind_of(cell: Cell<'_>) -> (Class, String) {
    let mut symbols = String::new();
    if cell.class() == Class::Value {
        symbols.extend(cell.text().trim_start_matches(['-', '+']).chars().filter(char::is_ascii_punctuation));
    }
    (cell.class(), symbols)
}

/// Whether nothing shows that a line is a row: it has no value of a kind that its column has.
fn differs_in_kind(top: &Record<'_>, below: &[Record<'_>]) -> bool {
    if !has_value(top) {
        return (0..top.cells.len()).any(|column| is_word(top, column));
    }
    let (mut values, mut above_text) = (Vec::new(), 0);
    for (column, cell) in top.cells.iter().enumerate() {
        if !matches!(cell.class(), Class::Value | Class::Boolean) {
            continue;
        }
        let cells = below.iter().filter_map(|row| row.cells.get(column).copied());
        let cells = cells.filter(|cell| !matches!(cell.class(), Class::Empty | Class::Missing));
        let kind = kind_of(*cell);
        if cells.clone().any(|other| kind_of(other) == kind) {
            return false;
        }
        if cells.clone().count() < MIN_ROWS {
            continue;
        }
        above_text += usize::from(cells.clone().all(|other| other.class() == Class::Text));
        values.push(cell.text());
    }
    // A series often starts with whole numbers, or with zeros.
    above_text > 0 || values.len() > 1 && values.windows(2).all(|pair| pair[0] != pair[1])
}

/// Whether the numbers of a line count up, as in `item,1,2,3`, and those of no row below do.
fn counts_columns(top: &Record<'_>, below: &[Record<'_>]) -> bool {
    const MIN_NUMBERS: usize = 3;
    let counts = |record: &Record<'_>| {
        let values = record.cells.iter().filter(|cell| cell.class() == Class::Value);
        let numbers: Option<Vec<u32>> = values.map(|cell| cell.text().parse().ok()).collect();
        numbers.is_some_and(|numbers| {
            numbers.len() >= MIN_NUMBERS
                && numbers.windows(2).all(|pair| pair[1].checked_sub(pair[0]) == Some(1))
        })
    };
    below.len() >= MIN_ROWS && counts(top) && !below.iter().any(counts)
}
