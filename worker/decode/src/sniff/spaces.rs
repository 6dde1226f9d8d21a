//! Decides whether spaces separate the fields of a log or the words of one value.

use super::cells::{Class, class, is_date_word};
use super::records::Record;
use super::separators::{separates_values, usual_width};
use super::table_top::{FirstRecord, first_record};

/// A line with at least this many fields is unlikely to be a phrase that happens to contain numbers.
const LOG_FIELDS: usize = 6;

fn is_majority<'a>(records: &[Record<'a>], test: impl Fn(&Record<'a>) -> bool) -> bool {
    2 * records.iter().filter(|record| test(record)).count() > records.len()
}

/// Whether at least one in `n` fields is a number, date or address. Markers of missing values are not counted.
fn has_values(records: &[Record<'_>], n: usize) -> bool {
    let classes = || records.iter().flat_map(|record| &record.cells).map(|cell| cell.class());
    let values = classes().filter(|class| *class == Class::Value).count();
    values > 0 && n * values >= classes().filter(|class| *class != Class::Missing).count()
}

/// `1 May 2024`, `+49 30 1234567`.
fn is_one_value(record: &Record<'_>) -> bool {
    let texts = || record.cells.iter().map(|cell| cell.text());
    let words = || texts().filter(|text| class(text) == Class::Text);
    let is_date = words().next().is_some() && words().all(|word| is_date_word(&word));
    let is_phone = words().next().is_none()
        && texts().next().is_some_and(|first| first.starts_with(['+', '(']) && !first.contains('.'));
    record.cells.len() <= LOG_FIELDS && (is_date || is_phone)
}

/// Whether records that were split at spaces are a table.
pub(super) fn separate_fields(records: &[Record<'_>]) -> bool {
    let (width, share) = usual_width(records);
    let Some((first, below)) = records.split_first() else { return false };
    let is_padded = |record: &Record<'_>| {
        record.cells.iter().take(record.width()).any(|cell| cell.text().is_empty() && !cell.is_quoted())
    };
    if is_majority(records, is_padded) || is_majority(records, is_one_value) {
        return false;
    }
    // Access logs quote the request and the user agent, and gain fields over time.
    let has_quoted = |record: &Record<'_>| record.cells.iter().skip(1).any(|cell| cell.is_quoted());
    if width >= LOG_FIELDS && is_majority(records, has_quoted) && has_values(records, 4) {
        return true;
    }
    if share < 0.95 {
        return false;
    }
    if width >= 3 && first_record(first, below) == FirstRecord::NamesAboveValues {
        return has_values(below, 3);
    }
    records.len() >= if width >= LOG_FIELDS { 2 } else { 3 } && separates_values(records, width, " ")
}

/// Whether most records were split inside a quoted field of a space-separated line: `200 "Mozilla/5.0 (X11`.
pub(super) fn is_cut_inside_quotes(records: &[Record<'_>]) -> bool {
    is_majority(records, |record| {
        let first = record.cells.first().filter(|cell| !cell.is_quoted()).map(|cell| cell.text());
        first.is_some_and(|text| text.contains(" \"") && text.matches('"').count() % 2 == 1)
    })
}

/// Whether the delimiter occurs, and always with a space after it.
pub(super) fn follow_every(delimiter: &str, text: &str) -> bool {
    let spaced = memchr::memmem::find_iter(text.as_bytes(), &format!("{delimiter} ")).count();
    spaced > 0 && text.matches(delimiter).take(spaced + 1).count() == spaced
}

/// Whether the commas of a text are punctuation: sentences, or `Smith, John` below one column name.
pub(super) fn are_sentences(records: &[Record<'_>], text: &str, delimiter: &str) -> bool {
    let cells = || records.iter().flat_map(|record| &record.cells);
    let is_punctuation = matches!(delimiter, "," | ";")
        && records.iter().any(|record| record.cells.len() > 1)
        && follow_every(delimiter, text)
        && cells().all(|cell| !cell.is_quoted());
    if !is_punctuation || has_values(records, 5) {
        return false;
    }
    let ends_sentence =
        |record: &Record<'_>| record.cells.last().is_some_and(|cell| cell.text().ends_with(['.', '!', '?']));
    match records.first() {
        Some(first) if first.cells.len() == 1 => true,
        Some(first) => {
            usual_width(records).0 == 1 || ends_sentence(first) && is_majority(records, ends_sentence)
        }
        None => false,
    }
}
