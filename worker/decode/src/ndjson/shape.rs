//! A fast path for lines of the same shape, that is, with the same text between their values.
//!
//! Programs that write NDJSON usually repeat the same names, order and spacing. A line of a known shape needs one comparison
//! per field and no search for its end. All other lines, including invalid ones, are left to [`super::records`].

use crate::json::scan::{skip_space, skip_string, skip_value};

/// The text between two values: comma or brace, name, colon and whitespace.
#[derive(Debug)]
struct Gap<'a> {
    text: &'a [u8],
    /// The first 16 bytes, and a mask of those that exist.
    head: u128,
    mask: u128,
}

impl<'a> Gap<'a> {
    fn new(text: &'a [u8]) -> Self {
        let (mut head, len) = ([0; 16], text.len().min(16));
        head[..len].copy_from_slice(&text[..len]);
        Self { text, head: u128::from_le_bytes(head), mask: u128::MAX >> (8 * (16 - len)) }
    }

    /// Returns the end of this text if it appears at `at`.
    #[inline(always)]
    fn skip(&self, bytes: &[u8], at: usize) -> Option<usize> {
        let rest = bytes.get(at..)?;
        let is_there = u128::from_le_bytes(*rest.first_chunk()?) & self.mask == self.head
            && (self.text.len() <= 16 || rest.starts_with(self.text));
        is_there.then_some(at + self.text.len())
    }
}

#[derive(Debug)]
pub(super) struct Shape<'a> {
    /// The text before each value, and the value's slot, if any.
    fields: Vec<(Gap<'a>, Option<usize>)>,
    /// The text after the last value, including the line break.
    end: Gap<'a>,
}

impl<'a> Shape<'a> {
    /// Builds the shape of a valid object, including its line break. `slots` lists the slots that have a value, in line order,
    /// each with the value's offset in the line.
    pub(super) fn of(line: &'a [u8], slots: &[(usize, usize)], max_nesting: usize) -> Option<Self> {
        let (mut fields, mut at, mut slots) = (Vec::new(), 0, slots.iter().peekable());
        loop {
            let name = skip_space(line, skip_space(line, at) + 1);
            if line.get(name) != Some(&b'"') {
                // A slot is left over if one value maps to several slots.
                return slots.peek().is_none().then(|| Self { fields, end: Gap::new(&line[at..]) });
            }
            let colon = skip_space(line, skip_string(line, name + 1).ok()?.0);
            let value = skip_space(line, colon + 1);
            let slot = slots.next_if(|(start, _)| *start == value).map(|(_, slot)| *slot);
            fields.push((Gap::new(&line[at..value]), slot));
            at = skip_value(line, value, max_nesting).ok()?.0;
        }
    }

    /// Scans the line at `at` and returns the start of the next one. Calls `found` with the slot, start and end of each
    /// requested value, and whether it is a string with escapes. `found` may be called even if the line later fails to match.
    #[inline(always)]
    pub(super) fn walk(
        &self,
        bytes: &[u8],
        mut at: usize,
        max_nesting: usize,
        mut found: impl FnMut(usize, usize, usize, bool),
    ) -> Option<usize> {
        let mut line_end = None;
        for (gap, slot) in &self.fields {
            let start = gap.skip(bytes, at)?;
            // Only an object or array could continue past the end of its line.
            let within = match bytes.get(start)? {
                b'{' | b'[' => {
                    line_end = line_end.or_else(|| Some(start + memchr::memchr(b'\n', &bytes[start..])?));
                    &bytes[..line_end?]
                }
                _ => bytes,
            };
            let escapes;
            (at, escapes) = skip_value(within, start, max_nesting).ok()?;
            if let Some(slot) = slot {
                found(*slot, start, at, escapes);
            }
        }
        self.end.skip(bytes, at)
    }
}
