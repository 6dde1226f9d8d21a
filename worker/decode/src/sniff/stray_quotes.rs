//! Detects dumps whose writer never quotes, so that a quote at the start of a value is data: `"Weird Al" Yankovic`.

use stevedore_types::file_format::{FileFormat, FormatKind};

use super::records::records;

/// Delimiters that are chosen because values do not contain them. With others, a stray quote is more likely a damaged row.
const DUMP_DELIMITERS: [&str; 4] = ["\t", "|", "\u{1}", "\u{1f}"];

/// Whether the text is a regular table without quoting, and quoting would break or merge its rows.
pub(super) fn has_stray_quotes(format: &FileFormat, text: &str, is_whole: bool) -> bool {
    let is_dump = DUMP_DELIMITERS.contains(&format.field_delimiter.as_str()) || format.skip_rule_lines;
    if !is_dump
        || format.kind != FormatKind::Csv
        || format.is_explicit("QUOTE")
        || !text.contains(format.quote)
    {
        return false;
    }
    let unquoted = FileFormat { quoting_disabled: true, ..format.clone() };
    let lines = records(&unquoted, text, is_whole, usize::MAX).records;
    let width = lines.first().map_or(0, |first| first.cells.len());
    if width < 2 || lines.iter().any(|line| line.cells.len() != width) {
        return false;
    }
    let quoted = records(format, text, is_whole, usize::MAX);
    let cells = || quoted.records.iter().flat_map(|record| &record.cells);
    let merged = quoted.records.iter().filter(|record| record.cells.len() != width).count()
        + cells().filter(|cell| cell.is_quoted() && cell.text().contains(&format.record_delimiter)).count();
    let broken = merged + usize::from(quoted.is_unclosed) + cells().filter(|cell| cell.is_broken()).count();
    // A writer that quotes does so in many values, and one of them may be damaged.
    broken > 0 && 2 * broken >= cells().filter(|cell| cell.is_quoted()).count()
}
