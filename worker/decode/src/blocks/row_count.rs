//! Compares the number of rows that a footer states, such as `TRAILER,5`, with the rows of its file.

use std::collections::VecDeque;

use stevedore_types::diagnostic::{Code, Diagnostic, Note};

use super::TextBlock;
use crate::csv::dialect::Dialect;
use crate::csv::report_lines::{is_rule, stated_counts};
use crate::errors::cut;

/// The warning if no number in `footer` counts the rows, or all lines. The rows start on `first_line` and end with `blocks`.
/// Of earlier blocks only the lines are known, and a row can have several.
pub(super) fn mismatch(
    dialect: &Dialect,
    first_line: u64,
    blocks: &VecDeque<TextBlock>,
    footer: &[u8],
) -> Option<Note> {
    let footer = String::from_utf8_lossy(footer);
    let lines =
        || footer.split(char::from(dialect.record_end)).map(str::trim).filter(|line| !line.is_empty());
    let stating = lines().find(|line| !stated_counts(line).is_empty())?;
    let fewest: u64 = blocks.iter().map(|block| rows(dialect, block)).sum();
    let most = fewest + blocks.front()?.first_line.saturating_sub(first_line);
    let all_lines = first_line.saturating_sub(1) + most + lines().count() as u64;
    if lines().flat_map(stated_counts).any(|count| (fewest..=most).contains(&count) || count == all_lines) {
        return None;
    }
    let unit = if fewest == most { "rows" } else { "lines" };
    let text =
        format!("the count in the footer '{}' differs from the number of {unit}, {most}", cut(stating));
    // Only a count above all lines shows that rows are missing, however the producer counts.
    let value = lines()
        .flat_map(stated_counts)
        .min()
        .filter(|count| *count > all_lines)
        .map(|count| count.to_string());
    Some(Note::new(Diagnostic { value, ..Code::INCOMPLETE_FILE.into() }, text))
}

fn rows(dialect: &Dialect, block: &TextBlock) -> u64 {
    let (mut rows, mut at) = (0, 0);
    while at < block.bytes.len() {
        let mut end = at;
        let record = dialect.walk(&block.bytes, at, |field_end| end = field_end);
        let text = &block.bytes[at..end];
        let is_skipped = text.is_empty()
            || dialect.skips_rules && is_rule(text, &dialect.delimiter)
            || block.header.as_ref().is_some_and(|header| header.is_repeated_by(text));
        rows += u64::from(!is_skipped);
        at = record.next;
    }
    rows
}
