//! Empty lines of TSV: records, but at the end of a file whose records have several fields.
//!
//! Editors and spreadsheets leave them there. Since nobody knows where a file ends before it does, empty lines stay with
//! what follows them when a block is cut, and with what precedes them when a file is read in parts.

use super::record_ends::ends_record;
use crate::csv::dialect::{CarriageReturn, Dialect};

/// Empty lines beyond this many bytes are records wherever they stand, so that no more is held for them.
const MAX_BYTES: usize = 4096;

/// The start of the empty lines that `text` has before `end`, which is a record's end; `end` where there are none.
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

/// The end of the empty lines that begin at `start`, a record's start; `None` where more text must tell.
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

/// Whether the last record of `text` that holds anything has several fields; `None` where there is no such record.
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
