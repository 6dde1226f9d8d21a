//! Finds the bytes that end a field or record in a 64-byte chunk.
//!
//! A prefix XOR over the quote mask shows which bytes are quoted. This is correct as long as every opening quote is at the
//! start of a field. The masks stop at the first quote that is not.

use super::dialect::{CarriageReturn, Dialect};
use crate::bits::{chunk_at, escaped, prefix_xor};

/// In each mask, bit i describes byte i of a chunk.
pub(super) struct Masks {
    pub(super) delimiters: u64,
    /// All line breaks, including quoted and escaped ones.
    pub(super) line_ends: u64,
    /// The line breaks that end records.
    pub(super) ends: u64,
    /// Whether unusual quoting follows the last bit. That record must be walked.
    pub(super) is_unusual: bool,
}

/// Scans chunks from the start of a record, carrying state from each chunk to the first byte of the next. The delimiter must be
/// one byte.
#[derive(Default)]
pub(super) struct Separators<const QUOTES: bool, const BACKSLASH: bool> {
    delimiter: u8,
    quote: u8,
    escape: u8,
    in_quotes: u64,
    after_separator: u64,
    after_quote: u64,
    after_return: u64,
    after_closing: u64,
    after_backslash: bool,
}

impl<const QUOTES: bool, const BACKSLASH: bool> Separators<QUOTES, BACKSLASH> {
    #[inline(always)]
    pub(super) fn new(dialect: &Dialect) -> Self {
        Self {
            delimiter: dialect.delimiter[0],
            quote: dialect.quote.unwrap_or(0),
            escape: dialect.escape_byte(),
            after_separator: 1,
            ..Self::default()
        }
    }

    /// Returns the masks of the next chunk, which starts at `base`.
    #[inline(always)]
    pub(super) fn next(
        &mut self,
        dialect: &Dialect,
        bytes: &[u8],
        base: usize,
        some_escapes: &mut bool,
    ) -> Masks {
        let (chunk, valid) = chunk_at(bytes, base);
        let mut delimiters = chunk.eq(self.delimiter) & valid;
        let mut line_ends = chunk.eq(dialect.record_end) & valid;
        if !QUOTES && !BACKSLASH {
            // If each line is one field, the delimiter is the record end.
            delimiters &= !line_ends;
        }
        let mut ends = line_ends;
        if dialect.carriage_return == CarriageReturn::Required {
            let returns = chunk.eq(b'\r') & valid;
            ends &= returns << 1 | self.after_return;
            self.after_return = returns >> 63;
        }
        let mut unusual = 0;
        if BACKSLASH {
            let backslashes = chunk.eq(self.escape) & valid;
            *some_escapes |= backslashes != 0;
            let escaped = escaped(backslashes, &mut self.after_backslash);
            if QUOTES {
                // In CSV, the rest of the field determines whether the backslash is an escape.
                unusual = escaped & (delimiters | ends);
            } else {
                delimiters &= !escaped;
                ends &= !escaped;
            }
        }
        if QUOTES {
            let quotes = chunk.eq(self.quote) & valid;
            let separators = delimiters | ends;
            if quotes | self.in_quotes | self.after_closing != 0 {
                let inside = prefix_xor(quotes) ^ self.in_quotes;
                let (opening, after_quote) = (quotes & inside, quotes << 1 | self.after_quote);
                unusual |= opening & !(separators << 1 | self.after_separator | after_quote);
                *some_escapes |= opening & after_quote != 0;
                let closing = quotes & !inside;
                let mut behind = (closing << 1 | self.after_closing) & !(separators | quotes) & valid;
                self.after_closing = closing >> 63;
                if behind != 0 && dialect.carriage_return != CarriageReturn::None {
                    let next_ends = u64::from(bytes.get(base + 64) == Some(&dialect.record_end)) << 63;
                    behind &= !(chunk.eq(b'\r') & (line_ends >> 1 | next_ends));
                }
                unusual |= behind;
                if BACKSLASH {
                    unusual |= chunk.eq(self.escape) & valid & inside;
                }
                delimiters &= !inside;
                ends &= !inside;
                self.in_quotes = (inside >> 63).wrapping_neg();
            }
            self.after_separator = separators >> 63;
            self.after_quote = quotes >> 63;
            if unusual != 0 {
                let before = unusual.isolate_lowest_one() - 1;
                delimiters &= before;
                line_ends &= before;
            }
        }
        Masks { delimiters, line_ends, ends, is_unusual: unusual != 0 }
    }
}
