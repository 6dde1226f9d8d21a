//! Empty lines in TSV. They are records, except at the end of a file whose records have several fields.
//!
//! Editors and spreadsheets leave such trailing lines. The end of a file is not known in advance, so empty lines stay with the
//! following record when a block is split off, and with the preceding record when a file is read in parts.

use super::record_ends::ends_record;
use crate::csv::dialect::{CarriageReturn, Dialect};

/// A run of empty lines longer than this always counts as records, which bounds buffering.
const MAX_BYTES: usize = 4096;

/// Returns the start of the empty lines that precede `end`, or `end` if there are none. `end` must be a record end.
pub(super) fn before(dialect: &Dialect, text: &[u8], end: usize) -> usize {
    let mut start = end;
    while start > 0 && text[start - 1] == dialect.record_end {
        let mut line = start - 1;
        match dialect.carriage_return {
            CarriageReturn::None => {}
            _ if line > 0 && text[line - 1] == b'\r' => line -= 1,
            CarriageReturn::Optional => {}
            CarriageReturn::Required => break,
        }
        if line > 0 && !(text[line - 1] == dialect.record_end && ends_record(dialect, text, line - 1)) {
            break;
        }
        start = line;
        if end - start > MAX_BYTES {
            return end;
        }
    }
    start
}

/// Returns the end of the empty lines at `start`, or `None` if more text is needed. `start` must be a record start.
pub(super) fn after(dialect: &Dialect, text: &[u8], start: usize) -> Option<usize> {
    let mut end = start;
    while end - start <= MAX_BYTES {
        let line = &text[end..];
        let has_return = dialect.carriage_return != CarriageReturn::None && line.first() == Some(&b'\r');
        let line_end = usize::from(has_return);
        match line.get(line_end) {
            None => return None,
            Some(byte) if *byte != dialect.record_end => return Some(end),
            Some(_) if dialect.carriage_return == CarriageReturn::Required && !has_return => {
                return Some(end);
            }
            Some(_) => end += line_end + 1,
        }
    }
    Some(start)
}

/// Whether the last non-empty record of `text` has several fields. `None` if there is no such record.
pub(super) fn follow_fields(dialect: &Dialect, text: &[u8]) -> Option<bool> {
    let mut end = text.len();
    while end > 0 {
        let mut start = end - 1;
        while start > 0 && !(text[start - 1] == dialect.record_end && ends_record(dialect, text, start - 1)) {
            start = memchr::memrchr(dialect.record_end, &text[..start - 1]).map_or(0, |at| at + 1);
        }
        let (mut fields, mut last) = (0, start);
        dialect.walk(&text[..end], start, |end| {
            fields += 1;
            last = end;
        });
        if fields > 1 || fields == 1 && last > start {
            return Some(fields > 1);
        }
        end = start;
    }
    None
}
