//! Splits JSON text into blocks of whole elements that can be decoded independently.
//!
//! Takes a sequence of JSON values as decompressed UTF-8, in pieces of any size. Returns [`TextBlock`]s of about `block_bytes`,
//! with the bounds of each element and the physical line of the first byte. An element is an item of a top-level array, or any
//! other top-level value. Only strings and brackets are scanned here, 64 bytes at a time. An element ends when its brackets, of
//! either kind, are balanced. The decoder validates its content, so an error inside an element rejects only that row.
//! With RECORD_PATH, the elements are those inside wrapper objects, whose other values are skipped without being buffered.
//!
//! Fails if the structure of the file is broken, because the start of the next element is then unknown. That means text other
//! than a comma between elements, or an unclosed array or element. The preceding elements are emitted first. Buffers at most
//! one block and one element. An element larger than `max_record_bytes` fails the file.

use std::sync::Arc;

use bytes::Bytes;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::{Error, Result};

use super::skipped_values::SkippedValues;
use crate::bits::{Chunk, escaped, prefix_xor};
use crate::blocks::{LARGEST_BLOCK, PIECE, TextBlock, last_line};
use crate::findings::Findings;
use crate::json::outline::{Mismatch, Outline, Role};
use crate::json::scan::skip_space;
use crate::limits::TextLimits;

/// The kind of value that the scanner is inside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Within {
    /// An object or array: the number of open brackets, whether the scanner is in a string, and whether the next byte is
    /// escaped.
    Nested { depth: usize, in_string: bool, is_escaped: bool },
    /// A string.
    Text,
    /// Anything else.
    Word,
}

/// What follows the buffered bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rest {
    /// More bytes will arrive.
    ToCome,
    /// The end of the file, which also ends a bare word.
    End,
    /// Unreadable bytes, in which a bare word might continue.
    Lost,
}

/// Splits JSON text into blocks of elements.
#[derive(Debug)]
pub(crate) struct ElementSplitter {
    limits: TextLimits,
    buffer: Vec<u8>,
    /// The line of the buffer's first byte, and the number of bytes of that line that precede it.
    line: u64,
    before_in_line: u64,
    /// The offset up to which the buffer has been scanned.
    at: usize,
    outline: Outline,
    /// The value being scanned, which began at `start`.
    within: Option<Within>,
    role: Role,
    start: usize,
    /// The line on which the outermost open array or wrapper started.
    outer_line: u64,
    /// The offset up to which lines have been counted, and its line. Cached because a file may start an array at every other
    /// byte.
    counted: (usize, u64),
    /// The complete elements in the buffer.
    elements: Vec<(u32, u32)>,
    /// The number of elements in earlier blocks.
    before: u64,
    input_bytes: u64,
    skipped: Option<SkippedValues>,
    /// Where to report the first wrapper that has `null` or `{}` in place of its records.
    missing_records: Option<Arc<Findings>>,
}

impl ElementSplitter {
    /// Creates a splitter for a whole file.
    pub(crate) fn new(limits: TextLimits) -> Self {
        Self {
            limits: TextLimits { block_bytes: limits.block_bytes.clamp(1, LARGEST_BLOCK), ..limits },
            buffer: Vec::new(),
            line: 1,
            before_in_line: 0,
            at: 0,
            outline: Outline::new(""),
            within: None,
            role: Role::Record,
            start: 0,
            outer_line: 0,
            counted: (0, 1),
            elements: Vec::new(),
            before: 0,
            input_bytes: 0,
            skipped: None,
            missing_records: None,
        }
    }

    /// Reads the elements at this path of each top-level value.
    pub(crate) fn with_record_path(self, path: &str) -> Self {
        Self { outline: Outline::new(path), ..self }
    }

    pub(crate) fn reporting_to(self, findings: Option<Arc<Findings>>) -> Self {
        Self { skipped: findings.map(SkippedValues::new), ..self }
    }

    pub(crate) fn reporting_missing_records_to(self, findings: Option<Arc<Findings>>) -> Self {
        Self { missing_records: findings, ..self }
    }

    /// Adds stored input bytes, which are attributed to the next block.
    pub(crate) fn count_input(&mut self, bytes: u64) {
        self.input_bytes += bytes;
    }

    /// Consumes bytes and emits the completed blocks.
    ///
    /// # Errors
    /// The structure is broken, an element exceeds the limit, or `each` fails.
    pub(crate) fn push(&mut self, data: &[u8], each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        for piece in data.chunks(PIECE) {
            if self.buffer.capacity() == 0 {
                self.buffer.reserve(self.limits.block_bytes + PIECE);
            }
            self.buffer.extend_from_slice(piece);
            self.walk_on(Rest::ToCome, each)?;
            if self.buffer.len() >= self.limits.block_bytes {
                self.cut(each)?;
            }
            self.check_size()?;
        }
        Ok(())
    }

    /// Ends the stream and emits the rest.
    ///
    /// # Errors
    /// Same as [`ElementSplitter::push`].
    pub(crate) fn finish(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        self.walk_on(Rest::End, each)?;
        let unfinished = match (self.within, self.outline.unclosed()) {
            (Some(_), _) if self.role == Role::Record => Some(
                Error::bad_data(format!(
                    "unexpected end of file in element {}, which starts on line {}",
                    self.next_number(),
                    self.line_of(self.start)
                ))
                .hint("the element may be missing a closing bracket or quote"),
            ),
            (_, None) => None,
            (_, Some(outer)) => Some(Error::bad_data(format!(
                "the {outer} that starts on line {} is not closed: the file ends after element {}",
                self.outer_line,
                self.next_number() - 1
            ))),
        };
        if unfinished.is_none() {
            // The rest of the file belongs to its last block, so that its lines are counted.
            self.at = self.buffer.len();
        }
        self.hand_out(each)?;
        unfinished.map_or(Ok(()), Err)
    }

    /// Emits the complete elements in the buffer. Called when the stream is damaged and nothing more will arrive.
    ///
    /// # Errors
    /// Errors from `each`.
    pub(crate) fn rescue(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        // Ignore structural errors: the damage to the stream is the one to report.
        let _ = self.walk(Rest::Lost);
        self.hand_out(each)
    }

    /// The 1-based number of the next element.
    fn next_number(&self) -> u64 {
        self.before + self.elements.len() as u64 + 1
    }

    fn line_of(&self, at: usize) -> u64 {
        self.line + lines(&self.buffer[..at])
    }

    /// Scans the buffer. On a structural error, first emits the elements before it.
    fn walk_on(&mut self, rest: Rest, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        let Err(mismatch) = self.walk(rest) else { return Ok(()) };
        let line_start = memchr::memrchr(b'\n', &self.buffer[..self.at]).map(|end| end + 1);
        let byte = match line_start {
            Some(start) => (self.at - start) as u64 + 1,
            None => self.at as u64 + self.before_in_line + 1,
        };
        let place =
            format!("line {}, byte {byte}, after element {}", self.line_of(self.at), self.next_number() - 1);
        let error = Error::bad_data(match mismatch {
            Mismatch::Expected(token) => format!(
                "invalid JSON at {place}: expected {token}, found {}",
                display_byte(self.buffer[self.at])
            ),
            Mismatch::NoPath => {
                format!("RECORD_PATH '{}' is missing from the value at {place}", self.outline.path())
            }
        });
        self.hand_out(each)?;
        Err(error)
    }

    fn walk(&mut self, rest: Rest) -> Result<(), Mismatch> {
        loop {
            if let Some(within) = self.within {
                let ended = match within {
                    Within::Nested { .. } if self.role == Role::Skipped => {
                        self.skip_nested(rest != Rest::ToCome)
                    }
                    Within::Nested { .. } => self.end_of_nested(rest != Rest::ToCome),
                    Within::Text => self.end_of_text(),
                    Within::Word => self.end_of_word(rest == Rest::End),
                };
                if !ended {
                    return Ok(());
                }
                self.within = None;
                if self.missing_records.is_some() && self.outline.is_under_path_key() {
                    self.report_missing_records();
                }
                if let Some(skipped) = &mut self.skipped {
                    match self.role {
                        Role::Record => skipped.count_record(self.at - self.start),
                        Role::Skipped => skipped.end(self.outline.latest_key()),
                        Role::Key => {}
                    }
                }
                match self.role {
                    Role::Record => self.elements.push((self.start as u32, self.at as u32)),
                    Role::Key => self.outline.set_key(&self.buffer[self.start + 1..self.at - 1]),
                    Role::Skipped => {}
                }
            }
            self.at = skip_space(&self.buffer, self.at);
            let Some(byte) = self.buffer.get(self.at).copied() else { return Ok(()) };
            let is_top_level = self.outline.unclosed().is_none();
            let Some(role) = self.outline.step(byte)? else {
                if is_top_level {
                    let (from, line) = self.counted;
                    self.outer_line = line + lines(&self.buffer[from..self.at]);
                    self.counted = (self.at, self.outer_line);
                }
                self.at += 1;
                continue;
            };
            (self.start, self.role) = (self.at, role);
            self.within = Some(match byte {
                b'{' | b'[' => Within::Nested { depth: 0, in_string: false, is_escaped: false },
                b'"' => Within::Text,
                _ => Within::Word,
            });
            // Skip the opening quote, so that it is not taken for the closing one.
            self.at += usize::from(byte == b'"');
        }
    }

    /// Judges the value that has just ended under a key of the path. There, only `null` is skipped.
    fn report_missing_records(&mut self) {
        let value = match self.role {
            Role::Skipped => "null",
            Role::Record if is_empty_object(&self.buffer[self.start..self.at]) => "{}",
            Role::Record | Role::Key => return,
        };
        let Some(findings) = self.missing_records.take() else { return };
        let text = format!(
            "RECORD_PATH '{}' leads to {value} instead of records, so the file may be an error response",
            self.outline.path()
        );
        findings.add_note(Note::new(Code::UNREAD_RECORDS, text));
    }

    /// The offset of the first byte that must stay in the buffer.
    fn needed_from(&self) -> usize {
        if self.within.is_some() && self.role != Role::Skipped { self.start } else { self.at }
    }

    fn skip_nested(&mut self, is_all: bool) -> bool {
        let start = self.at;
        let ended = self.end_of_nested(is_all);
        if let Some(skipped) = &mut self.skipped {
            skipped.push(&self.buffer[start..self.at]);
        }
        ended
    }

    /// Advances to the end of an object or array, or to the end of the buffer.
    fn end_of_nested(&mut self, is_all: bool) -> bool {
        let Some(Within::Nested { mut depth, mut in_string, mut is_escaped }) = self.within else {
            return false;
        };
        let mut ended = false;
        while !ended {
            // A partial chunk waits for more input, so that no byte is scanned twice.
            let mut padded = [0; 64];
            let rest = &self.buffer[self.at..];
            let chunk = match rest.first_chunk::<64>() {
                Some(chunk) => chunk,
                None if is_all && !rest.is_empty() => {
                    padded[..rest.len()].copy_from_slice(rest);
                    &padded
                }
                None => break,
            };
            let chunk = Chunk::load(chunk);
            let quotes = chunk.eq(b'"') & !escaped(chunk.eq(b'\\'), &mut is_escaped);
            let inside = prefix_xor(quotes) ^ u64::from(in_string).wrapping_neg();
            // `[` and `{` differ in one bit, as do `]` and `}`.
            let folded = chunk.with_bit(0x20);
            let (opens, closes) = (folded.eq(b'{') & !inside, folded.eq(b'}') & !inside);
            let after = depth + opens.count_ones() as usize;
            if (closes.count_ones() as usize) < depth {
                depth = after - closes.count_ones() as usize;
            } else {
                let mut brackets = opens | closes;
                while brackets != 0 {
                    let bit = brackets.isolate_lowest_one();
                    brackets ^= bit;
                    if opens & bit != 0 {
                        depth += 1;
                        continue;
                    }
                    depth -= 1;
                    if depth == 0 {
                        self.at += bit.trailing_zeros() as usize + 1;
                        ended = true;
                        break;
                    }
                }
            }
            if !ended {
                in_string = inside >> 63 == 1;
                self.at = (self.at + 64).min(self.buffer.len());
            }
        }
        self.within = Some(Within::Nested { depth, in_string, is_escaped });
        ended
    }

    fn end_of_text(&mut self) -> bool {
        while let Some(stop) = memchr::memchr2(b'"', b'\\', &self.buffer[self.at..]) {
            self.at += stop;
            if self.buffer[self.at] == b'"' {
                self.at += 1;
                return true;
            }
            if self.at + 1 == self.buffer.len() {
                return false;
            }
            self.at += 2;
        }
        self.at = self.buffer.len();
        false
    }

    fn end_of_word(&mut self, at_end: bool) -> bool {
        let ends = |byte: &u8| b" \n\r\t,[]{}\"".contains(byte);
        match self.buffer[self.at..].iter().position(ends) {
            Some(length) => {
                self.at += length;
                true
            }
            None => {
                self.at = self.buffer.len();
                at_end
            }
        }
    }

    /// Emits the complete elements, if there are any.
    fn cut(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        let kept = self.needed_from();
        if kept > 0 {
            let block = self.take(kept);
            if !block.elements.as_ref().is_none_or(Vec::is_empty) {
                return each(block);
            }
            self.input_bytes += block.input_bytes;
        }
        Ok(())
    }

    /// Emits the scanned bytes together with the counted input.
    fn hand_out(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        let walked = self.needed_from();
        if walked > 0 || self.input_bytes > 0 {
            each(self.take(walked))?;
        }
        Ok(())
    }

    /// Takes the first `end` bytes of the buffer. `end` must not be inside an element.
    fn take(&mut self, end: usize) -> TextBlock {
        let mut rest = Vec::with_capacity(self.limits.block_bytes + PIECE);
        rest.extend_from_slice(&self.buffer[end..]);
        let mut bytes = std::mem::replace(&mut self.buffer, rest);
        bytes.truncate(end);
        let first_line = self.line;
        self.line += lines(&bytes);
        let last_line = last_line(self.line, &bytes, b'\n');
        self.before_in_line = match memchr::memrchr(b'\n', &bytes) {
            Some(at) => (bytes.len() - at) as u64 - 1,
            None => self.before_in_line + bytes.len() as u64,
        };
        self.counted = match self.counted {
            (at, line) if at >= end => (at - end, line),
            _ => (0, self.line),
        };
        self.at -= end;
        self.start = self.start.saturating_sub(end);
        self.before += self.elements.len() as u64;
        let elements = std::mem::take(&mut self.elements);
        let input_bytes = std::mem::take(&mut self.input_bytes);
        TextBlock {
            bytes: Bytes::from(bytes),
            first_line,
            last_line,
            input_bytes,
            elements: Some(elements),
            header: None,
        }
    }

    fn check_size(&self) -> Result<()> {
        let limit = self.limits.record_bytes();
        let bytes = self.buffer.len() - self.needed_from();
        if bytes <= limit.max(self.limits.block_bytes + PIECE) {
            return Ok(());
        }
        Err(Error::exhausted(format!(
            "element {}, which starts on line {}, is larger than {limit} bytes (limit max_record_bytes)",
            self.next_number(),
            self.line_of(self.start)
        ))
        .hint("the element may be missing a closing bracket or quote"))
    }
}

/// Counts line breaks.
pub(crate) fn lines(bytes: &[u8]) -> u64 {
    memchr::memchr_iter(b'\n', bytes).count() as u64
}

fn is_empty_object(value: &[u8]) -> bool {
    matches!(value, [b'{', inner @ .., b'}'] if inner.trim_ascii().is_empty())
}

fn display_byte(byte: u8) -> String {
    if byte.is_ascii_graphic() { format!("'{}'", char::from(byte)) } else { format!("byte {byte:#04x}") }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    /// Returns the elements of `text`, each prefixed with its line, and the final error, if any.
    fn cut(text: &str, block_bytes: usize, piece: usize) -> (Vec<String>, Option<String>) {
        cut_at("", text, block_bytes, piece)
    }

    fn cut_at(path: &str, text: &str, block_bytes: usize, piece: usize) -> (Vec<String>, Option<String>) {
        let limits = TextLimits { block_bytes, max_record_bytes: 1 << 20 };
        let mut cutter = ElementSplitter::new(limits).with_record_path(path);
        let mut elements = Vec::new();
        let mut each = |block: TextBlock| {
            for (start, end) in block.elements.unwrap() {
                let (start, end) = (start as usize, end as usize);
                let line = block.first_line + lines(&block.bytes[..start]);
                elements.push(format!("{line} {}", std::str::from_utf8(&block.bytes[start..end]).unwrap()));
            }
            Ok(())
        };
        let pushed = text.as_bytes().chunks(piece).try_for_each(|piece| cutter.push(piece, &mut each));
        let error = pushed.and_then(|()| cutter.finish(&mut each)).err();
        (elements, error.map(|error| error.message().to_owned()))
    }

    fn all(text: &str) -> (Vec<String>, Option<String>) {
        let whole = cut(text, 1 << 20, usize::MAX);
        for (block, piece) in [(1, 1), (1, 7), (64, 64), (10, 1000)] {
            assert_eq!(cut(text, block, piece), whole, "blocks of {block}, pieces of {piece}: {text}");
        }
        whole
    }

    fn good(text: &str) -> Vec<String> {
        let (elements, error) = all(text);
        assert_eq!(error, None, "{text}");
        elements
    }

    fn bad(text: &str) -> (usize, String) {
        let (elements, error) = all(text);
        (elements.len(), error.unwrap())
    }

    #[test]
    fn elements_of_arrays_and_values_one_after_the_other() {
        assert_eq!(good(r#"[{"a":1},{"a":2}]"#), [r#"1 {"a":1}"#, r#"1 {"a":2}"#]);
        let pretty = "[\n  {\n    \"a\": [1, {\"b\": \"]}\\\"\"}]\n  },\n  {}\n]\n";
        assert_eq!(good(pretty), ["2 {\n    \"a\": [1, {\"b\": \"]}\\\"\"}]\n  }", "5 {}"]);
        assert_eq!(good("{\"a\":1}{\"a\":2}\n\n{\"a\":3}"), ["1 {\"a\":1}", "1 {\"a\":2}", "3 {\"a\":3}"]);
        assert_eq!(good("[{}] [{},{}]\n{}"), ["1 {}", "1 {}", "1 {}", "2 {}"]);
        assert_eq!(
            good("[1, \"a,]\\\\\", null,[2],-1.5]"),
            ["1 1", "1 \"a,]\\\\\"", "1 null", "1 [2]", "1 -1.5"]
        );
        assert_eq!(good("1 true\n\"x\"word"), ["1 1", "1 true", "2 \"x\"", "2 word"]);
        for empty in ["", " \n", "[]", "[ ] [\n]"] {
            assert!(good(empty).is_empty(), "{empty}");
        }
    }

    #[test]
    fn mistakes_within_an_element_do_not_end_the_file() {
        assert_eq!(good(r#"[{"a" 1,},{:},{"b":2}]"#), [r#"1 {"a" 1,}"#, "1 {:}", r#"1 {"b":2}"#]);
    }

    #[test]
    fn a_broken_structure_is_told_with_its_place() {
        assert_eq!(
            bad("[{}\n,{} {}]"),
            (2, "invalid JSON at line 2, byte 5, after element 2: expected ',' or ']', found '{'".into())
        );
        assert_eq!(
            bad("[{},]").1,
            "invalid JSON at line 1, byte 5, after element 1: expected an element, found ']'"
        );
        assert_eq!(
            bad("[,{}]").1,
            "invalid JSON at line 1, byte 2, after element 0: expected an element, found ','"
        );
        assert_eq!(
            bad("{}\n}").1,
            "invalid JSON at line 2, byte 1, after element 1: expected an element, found '}'"
        );
        assert_eq!(
            bad("[{}}").1,
            "invalid JSON at line 1, byte 4, after element 1: expected ',' or ']', found '}'"
        );
        assert_eq!(
            bad("\n[{},{}"),
            (2, "the array that starts on line 2 is not closed: the file ends after element 2".into())
        );
        assert_eq!(
            bad("[{}, \n{\"a\":[1}]"),
            (2, "the array that starts on line 1 is not closed: the file ends after element 2".into())
        );
        assert_eq!(
            bad("{} \"abc\\\""),
            (1, "unexpected end of file in element 2, which starts on line 1".into())
        );
    }

    #[test]
    fn the_largest_element_is_limited_and_space_is_not() {
        let limits = TextLimits { block_bytes: 1 << 10, max_record_bytes: 1 << 17 };
        let mut cutter = ElementSplitter::new(limits);
        let mut each = |_| Ok(());
        cutter.push(b"[{},\n", &mut each).unwrap();
        cutter.push(&vec![b' '; 1 << 20], &mut each).unwrap();
        assert!(cutter.buffer.len() < 1 << 17);
        cutter.push(b"{\"a\":\"", &mut each).unwrap();
        let error = cutter.push(&vec![b'x'; 1 << 20], &mut each).unwrap_err();
        assert_eq!(
            error.message(),
            "element 2, which starts on line 2, is larger than 131072 bytes (limit max_record_bytes)"
        );
    }

    #[test]
    fn many_arrays_take_no_longer_than_their_bytes() {
        // This would take minutes if lines were recounted from the start for each array.
        let text = "[]\n".repeat(2_000_000) + "[1,";
        let (elements, error) = cut(&text, 1 << 26, usize::MAX);
        assert_eq!(elements, ["2000001 1"]);
        assert!(error.unwrap().contains("line 2000001"));
        assert_eq!(
            bad("[]\n[\n]\n[{}").1,
            "the array that starts on line 4 is not closed: the file ends after element 1"
        );
    }

    #[test]
    fn elements_before_damage_are_rescued_whole() {
        let text = b"[{\"a\": 1}, 12, {\"b\": [2]}, 3";
        for piece in [1, 100] {
            let mut cutter = ElementSplitter::new(TextLimits::default());
            let mut elements = Vec::new();
            let mut each = |block: TextBlock| {
                elements.extend(block.elements.unwrap().into_iter().map(|(start, end)| {
                    String::from_utf8(block.bytes[start as usize..end as usize].to_vec()).unwrap()
                }));
                Ok(())
            };
            text.chunks(piece).try_for_each(|piece| cutter.push(piece, &mut each)).unwrap();
            cutter.rescue(&mut each).unwrap();
            // The last element might have continued after 34.
            assert_eq!(elements, [r#"{"a": 1}"#, "12", r#"{"b": [2]}"#], "pieces of {piece}");
        }
    }

    #[test]
    fn record_path_selects_the_elements_of_every_wrapper() {
        for (text, expected, error) in [
            (r#"{"x":{"a":{"b":[0]}},"a":{"s":"]}","b":[1,[2]],"n":3}}"#, "1 1|1 [2]", ""),
            ("{\"a\":{\"b\":[1]}}\n{\"a\":{\"b\":[]}}{\"a\":null}{\"a\":{\"b\":{}}}", "1 1|2 {}", ""),
            (r#"[{"\u0061":[{"b":[1]},{"b":[null]}]},{"a.b":[3]}]"#, "1 1|1 null|1 3", ""),
            (r#"{"a.b":[1]}{"ab":[2]}"#, "1 1", "'a.b' is missing from the value at line 1, byte 21"),
            (r#"{"a":5}"#, "", "'a.b' is missing"),
            ("[[[[", "", "'a.b' is missing"),
            (r#"{"a.b":[1],"next":"x"#, "1 1", "the object that starts on line 1 is not closed"),
            (r#"{"a.b":[1] "c":1}"#, "1 1", "expected ',' or '}', found '\"'"),
            (r#"{"a" 1}"#, "", "expected ':', found '1'"),
        ] {
            for size in [1, 5, 1000] {
                let (elements, found) = cut_at("a.b", text, size, size);
                assert_eq!(elements.join("|"), expected, "{text}");
                assert_eq!(found.is_none(), error.is_empty(), "{text}: {found:?}");
                assert!(found.unwrap_or_default().contains(error), "{text}");
            }
        }
    }

    #[test]
    fn a_wrapper_and_its_other_values_may_exceed_the_record_limit() {
        let record = format!("{{\"s\":\"{}\"}}", "x".repeat(1 << 16));
        let (array, long) = (vec![record; 20].join(","), "x".repeat(2 << 20));
        let text = format!(r#"{{"other":[{array}],"rows":[{array}],"token":"{long}"}}"#);
        let (elements, error) = cut_at("rows", &text, 1 << 10, usize::MAX);
        assert_eq!((elements.len(), error), (20, None));
    }

    proptest! {
        #[test]
        fn elements_are_those_that_serde_json_finds(
            texts in proptest::collection::vec(r#"[\[\]{},:"\\a\n ]{0,90}"#, 0..6),
            block in 1usize..200,
            piece in 1usize..100,
        ) {
            let values: Vec<serde_json::Value> =
                texts.iter().map(|text| serde_json::json!({ "k": text, text: [text, {}] })).collect();
            let pretty = serde_json::to_string_pretty(&values).unwrap();
            let (elements, error) = cut(&pretty, block, piece);
            prop_assert_eq!(error, None);
            let found: Vec<serde_json::Value> = elements
                .iter()
                .map(|element| serde_json::from_str(element.split_once(' ').unwrap().1).unwrap())
                .collect();
            prop_assert_eq!(found, values);
        }

        #[test]
        fn any_text_is_an_answer_whatever_the_pieces(text in r#"[\[\]{},:"\\a1\n ]{0,300}"#, piece in 1usize..100) {
            prop_assert_eq!(cut(&text, 1, piece), cut(&text, 1 << 20, usize::MAX));
        }
    }
}
