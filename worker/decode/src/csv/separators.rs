//! Which of 64 bytes end a field or a record.
//!
//! A prefix xor over the quotes tells what is inside them. That is right as long as every quote that opens stands where a
//! field begins; the masks end where that is not so.

use super::dialect::{CarriageReturn, Dialect};
use crate::bits::{chunk_at, escaped, prefix_xor};

/// Bit i is of byte i of a chunk.
pub(super) struct Masks {
    pub(super) delimiters: u64,
    /// Also those that are quoted or escaped.
    pub(super) line_ends: u64,
    /// Which line ends are those of records.
    pub(super) ends: u64,
    /// Unusual quoting follows the last bit: its record has to be walked.
    pub(super) is_unusual: bool,
}

/// Goes through the chunks from a record's start on, with what each says about its successor's first byte. The delimiter
/// has one byte.
#[derive(Default)]
pub(super) struct Separators<const QUOTES: bool, const BACKSLASH: bool> {
    delimiter: u8,
    quote: u8,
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
            after_separator: 1,
            ..Self::default()
        }
    }

    /// Of the next chunk, which is at `base`.
    #[inline(always)]
    pub(super) fn next(
        &mut self,
        dialect: &Dialect,
        bytes: &[u8],
        base: usize,
        some_escapes: &mut bool,
    ) -> Masks {
        let (chunk, valid) = chunk_at(bytes, base);
        let mut delimiters = if QUOTES || BACKSLASH { chunk.eq(self.delimiter) & valid } else { 0 };
        let mut line_ends = chunk.eq(dialect.record_end) & valid;
        let mut ends = line_ends;
        if dialect.carriage_return == CarriageReturn::Required {
            let returns = chunk.eq(b'\r') & valid;
            ends &= returns << 1 | self.after_return;
            self.after_return = returns >> 63;
        }
        let mut unusual = 0;
        if BACKSLASH {
            let backslashes = chunk.eq(b'\\') & valid;
            *some_escapes |= backslashes != 0;
            let escaped = escaped(backslashes, &mut self.after_backslash);
            if QUOTES {
                // In CSV it depends on the rest of the field whether the backslash escapes.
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
                unusual |= quotes
                    & inside
                    & !(separators << 1 | self.after_separator | quotes << 1 | self.after_quote);
                let closing = quotes & !inside;
                let mut behind = (closing << 1 | self.after_closing) & !(separators | quotes) & valid;
                self.after_closing = closing >> 63;
                if behind != 0 && dialect.carriage_return != CarriageReturn::None {
                    let next_ends = u64::from(bytes.get(base + 64) == Some(&dialect.record_end)) << 63;
                    behind &= !(chunk.eq(b'\r') & (line_ends >> 1 | next_ends));
                }
                unusual |= behind;
                if BACKSLASH {
                    unusual |= chunk.eq(b'\\') & valid & inside;
                }
                delimiters &= !inside;
                ends &= !inside;
                self.in_quotes = (inside >> 63).wrapping_neg();
            }
            self.after_separator = separators >> 63;
            self.after_quote = quotes >> 63;
            if unusual != 0 {
                let before = (unusual & unusual.wrapping_neg()) - 1;
                delimiters &= before;
                line_ends &= before;
            }
        }
        Masks { delimiters, line_ends, ends, is_unusual: unusual != 0 }
    }
}
