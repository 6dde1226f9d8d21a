//! Finds the end of the last complete record in a buffer.
//!
//! Takes a growing buffer that starts at a record boundary, and does not rescan bytes. NDJSON and TSV are searched backwards,
//! which costs almost nothing. CSV must track quotes from the start: it jumps from quote to quote and applies a prefix XOR to
//! the quote mask there, like the tokenizer. Records with unusual quoting are walked one by one. So are all records if there
//! may be comments, because quotes in comments have no meaning.

use std::hint::select_unpredictable;
use std::ops::Range;

use super::blank_lines;
use crate::bits::{chunk_at, prefix_xor};
use crate::csv::dialect::{CarriageReturn, Dialect, Ending};

/// After this many chunks without a quote, the search jumps to the next one. A short jump costs more than it saves.
const CHUNKS_BEFORE_JUMP: usize = 8;

/// The state of the search in one buffer.
#[derive(Debug)]
pub(super) struct RecordEnds {
    /// The offset just after the last record end found, or 0 if there is none.
    pub(super) last_end: usize,
    /// The offset up to which the text has been scanned.
    scanned: usize,
    in_quotes: bool,
    /// An incomplete record that needs walking is retried when the text reaches this length.
    walk_at: usize,
    record_bytes: usize,
}

impl RecordEnds {
    /// `record_bytes` is the maximum size of a record.
    pub(super) fn new(record_bytes: usize) -> Self {
        Self { last_end: 0, scanned: 0, in_quotes: false, walk_at: 0, record_bytes }
    }

    /// Resets the state for a new buffer.
    pub(super) fn restart(&mut self) {
        *self = Self::new(self.record_bytes);
    }

    /// Adjusts the state after the text up to the last record end was removed.
    pub(super) fn cut(&mut self) {
        self.scanned = self.scanned.saturating_sub(self.last_end);
        self.walk_at = 0;
        self.last_end = 0;
    }

    /// Like [`RecordEnds::scan`], for when there is no more text or the caller cannot wait for it.
    pub(super) fn scan_all(&mut self, dialect: &Dialect, text: &[u8]) {
        self.walk_at = 0;
        self.scan(dialect, text);
        self.walk_at = 0;
        self.walk_records(dialect, text);
        if dialect.has_blank_records {
            self.last_end = blank_lines::before(dialect, text, self.last_end);
        }
    }

    /// Searches for record ends in the text added since the last call.
    pub(super) fn scan(&mut self, dialect: &Dialect, text: &[u8]) {
        if !dialect.long_end.is_empty() {
            self.walk_records(dialect, text);
        } else if dialect.quote.is_none() {
            if let Some(end) = last_end_in(dialect, text, self.scanned..text.len()) {
                self.last_end =
                    if dialect.has_blank_records { blank_lines::before(dialect, text, end) } else { end };
            }
            self.scanned = text.len();
        } else if dialect.delimiter.len() == 1 && dialect.comment.is_empty() {
            self.scan_quotes(dialect, text);
        } else {
            self.walk_records(dialect, text);
        }
    }

    /// Walks whole records from the last record end.
    fn walk_records(&mut self, dialect: &Dialect, text: &[u8]) {
        if text.len() < self.walk_at {
            return;
        }
        loop {
            let record = dialect.walk(text, self.last_end, |_| ());
            if record.ending != Ending::Delimiter {
                self.walk_later(text);
                return;
            }
            self.last_end = record.next;
        }
    }

    fn scan_quotes(&mut self, dialect: &Dialect, text: &[u8]) {
        if text.len() < self.walk_at {
            return;
        }
        let Some(quote) = dialect.quote else { return };
        let (delimiter, record_end) = (dialect.delimiter[0], dialect.record_end);
        let required = dialect.carriage_return == CarriageReturn::Required;
        let mut unquoted_chunks = CHUNKS_BEFORE_JUMP;
        // A partial chunk waits for more input, so that no byte is scanned twice.
        while self.scanned + 64 <= text.len() {
            let base = self.scanned;
            let (chunk, _) = chunk_at(text, base);
            let quotes = chunk.eq(quote);
            unquoted_chunks = select_unpredictable(quotes == 0, unquoted_chunks + 1, 0);
            if unquoted_chunks > CHUNKS_BEFORE_JUMP && !self.in_quotes && dialect.escape.is_none() {
                let next_quote = memchr::memchr(quote, &text[base + 64..]);
                self.scanned = next_quote.map_or(text.len(), |at| base + 64 + at);
                self.last_end = last_end_in(dialect, text, base..self.scanned).unwrap_or(self.last_end);
                continue;
            }
            let mut ends = chunk.eq(record_end);
            let before = base.checked_sub(1).map(|at| text[at]);
            if required {
                ends &= chunk.eq(b'\r') << 1 | u64::from(before == Some(b'\r'));
            }

            let inside = prefix_xor(quotes) ^ u64::from(self.in_quotes).wrapping_neg();
            let separators = chunk.eq(delimiter) | ends;
            let first = match before {
                None => true,
                Some(byte) if byte == record_end => {
                    !required || base.checked_sub(2).is_some_and(|at| text[at] == b'\r')
                }
                Some(byte) => byte == delimiter || byte == quote,
            };
            let mut unusual = quotes & inside & !(separators << 1 | quotes << 1 | u64::from(first));
            if let Some(escape) = dialect.escape {
                // A separator that may be escaped also needs walking, even at a chunk boundary.
                unusual |= chunk.eq(escape) & (inside | separators >> 1);
                unusual |= u64::from(before == Some(escape)) & separators;
            }
            ends &= !inside;
            if unusual != 0 {
                ends &= unusual.isolate_lowest_one() - 1;
            } else {
                self.in_quotes = inside >> 63 == 1;
            }
            let end = base + 64 - ends.leading_zeros() as usize;
            self.last_end = select_unpredictable(ends != 0, end, self.last_end);
            if unusual == 0 {
                self.scanned = base + 64;
                continue;
            }
            let record = dialect.walk(text, self.last_end, |_| ());
            self.in_quotes = false;
            if record.ending != Ending::Delimiter {
                self.scanned = self.last_end;
                self.walk_later(text);
                return;
            }
            self.last_end = record.next;
            self.scanned = record.next;
        }
    }

    /// Schedules another walk of an incomplete record for when it has doubled in size or reached the maximum record size.
    /// Doubling keeps the cost linear.
    fn walk_later(&mut self, text: &[u8]) {
        let bytes = text.len() - self.last_end;
        self.walk_at = self.last_end + (2 * bytes).min(self.record_bytes);
    }
}

/// The offset after the last record end in a range without quotes.
fn last_end_in(dialect: &Dialect, text: &[u8], range: Range<usize>) -> Option<usize> {
    let mut ends = memchr::memrchr_iter(dialect.record_end, &text[range.clone()]).map(|at| range.start + at);
    ends.find(|at| ends_record(dialect, text, *at)).map(|at| at + 1)
}

/// Whether the record delimiter byte at `at` really ends a record. Only for formats without quotes.
pub(super) fn ends_record(dialect: &Dialect, text: &[u8], at: usize) -> bool {
    let before = &text[..at];
    if dialect.carriage_return == CarriageReturn::Required && !before.ends_with(b"\r") {
        return false;
    }
    let backslashes = before.iter().rev().take_while(|byte| **byte == dialect.escape_byte()).count();
    !dialect.backslash || backslashes % 2 == 0
}
