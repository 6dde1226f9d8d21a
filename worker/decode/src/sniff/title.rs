//! Detects title lines above a table. A line is skipped only if it cannot be a row: a header follows it, or it has words in a
//! column of numbers or dates.

use regex::Regex;
use stevedore_types::file_format::FileFormat;

use super::cells::{Class, class};
use super::records::{Record, skippable};
use super::table_top::{FirstRecord, first_of_table, first_record, text};

/// Words that are much more often column names than values.
const USUAL_NAMES: &[&str] = &[
    "address",
    "category",
    "city",
    "code",
    "comment",
    "company",
    "country",
    "date",
    "department",
    "description",
    "email",
    "id",
    "item",
    "key",
    "label",
    "name",
    "product",
    "region",
    "status",
    "title",
    "type",
    "value",
];

/// Returns the number of leading records that are titles. `has_header` means that the user declared a header. `is_prose` means
/// that the delimiters may be punctuation, so a line without them is not significant.
pub(super) fn records(records: &[Record<'_>], has_header: bool, is_prose: bool) -> usize {
    // The header record of a batch file: `HDR|20240501`.
    if let [first, second, ..] = records
        && matches!(&*text(first, 0), "H" | "HDR" | "HEADER")
        && first.cells.len() != second.cells.len()
        && first.cells.iter().any(|cell| cell.class() == Class::Value)
        && records[1..].iter().all(|row| row.cells.len() == second.cells.len())
    {
        return 1;
    }
    let (above, table) = records.split_at(first_of_table(records));
    let (Some(last), Some((top, below))) = (above.last(), table.split_first()) else { return 0 };
    let is_set_apart = last.filled() == 0 || top.position > last.position + 1;
    let is_above_header = has_header && !is_prose
        || match first_record(top, below) {
            FirstRecord::NamesAboveValues => true,
            FirstRecord::NamesByForm => has_usual_name(top) || is_set_apart && above.iter().any(has_words),
            FirstRecord::Data => false,
        };
    if is_above_header {
        return above.len();
    }
    if is_prose {
        return 0;
    }
    let skippable = above.iter().take_while(|record| record.filled() == 0 || cannot_be_data(record, table));
    // An empty record after the last title may be a row of NULLs.
    skippable.enumerate().filter(|(_, record)| record.filled() > 0).last().map_or(0, |(at, _)| at + 1)
}

/// Whether there is a header, if the user's options say so.
pub(super) fn stated_header(format: &FileFormat) -> Option<bool> {
    (format.is_explicit("PARSE_HEADER") || !format.header_pattern.is_empty()).then_some(format.parse_header)
}

/// The number of records above the one that HEADER_PATTERN selects.
pub(super) fn records_above_pattern(format: &FileFormat, text: &str) -> Option<u64> {
    let pattern = Regex::new(Some(&format.header_pattern).filter(|pattern| !pattern.is_empty())?).ok()?;
    (0..).zip(skippable(format, text)).find_map(|(above, record)| {
        let line = record.strip_suffix(&format.record_delimiter).unwrap_or(record);
        (above >= format.skip_header && pattern.is_match(line.trim_end_matches('\r'))).then_some(above)
    })
}

/// Returns the header and the rows of a table among the records that precede another.
pub(super) fn skipped_table<'a>(above: &'a [Record<'a>]) -> Option<&'a [Record<'a>]> {
    /// Report parameters, such as `Period,May`, rarely have this many values of one type, or this many lines.
    const MIN_TYPED_ROWS: usize = 3;
    const MIN_TEXT_ROWS: usize = 10;
    let blocks = above.chunk_by(|a, b| b.position == a.position + 1 && b.filled() > 0);
    let tables = blocks.filter_map(|block| {
        let table = &block[block.iter().position(|record| record.filled() > 1)?..];
        let min_rows = match first_record(&table[0], &table[1..]) {
            FirstRecord::NamesAboveValues => MIN_TYPED_ROWS,
            FirstRecord::NamesByForm if has_usual_name(&table[0]) => MIN_TEXT_ROWS,
            _ => return None,
        };
        let has_labels = table.iter().any(|row| text(row, 0).ends_with(':'));
        (table.len() > min_rows && !has_labels).then_some(table)
    });
    tables.max_by_key(|table| table.len())
}

/// Whether any field is text.
pub(super) fn has_words(record: &Record<'_>) -> bool {
    record.cells.iter().any(|cell| cell.class() == Class::Text)
}

pub(super) fn has_usual_name(record: &Record<'_>) -> bool {
    record.cells.iter().any(|cell| {
        let name = cell.text().to_lowercase();
        name.rsplit([' ', '_']).next().is_some_and(|word| USUAL_NAMES.contains(&word))
    })
}

fn cannot_be_data(record: &Record<'_>, table: &[Record<'_>]) -> bool {
    let words = |text: &str| text.split_whitespace().count();
    let has_no_delimiter = record.cells.len() == 1;
    record.cells.iter().enumerate().any(|(column, cell)| {
        let own = cell.text();
        if class(&own) != Class::Text {
            return false;
        }
        if is_typed(table, column) {
            // A single word may be a code among numbers.
            return words(&own) > 1
                || own.ends_with(':')
                || has_no_delimiter && !own.contains(char::is_numeric);
        }
        has_no_delimiter && table.iter().all(|row| words(&text(row, column)) + 1 < words(&own))
    })
}

/// Whether a column has numbers, dates or booleans, and no text.
pub(super) fn is_typed(table: &[Record<'_>], column: usize) -> bool {
    let classes = || table.iter().map(|record| record.class(column));
    classes().all(|class| class != Class::Text)
        && classes().any(|class| matches!(class, Class::Value | Class::Boolean))
}
