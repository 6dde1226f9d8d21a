//! Reads the usual form of a workbook's XML: UTF-8 without prefixes, comments or CDATA, and with double quotes. Every function
//! returns `None` for anything else.

use std::borrow::Cow;
use std::io::Read;

use memchr::memmem;

const READ_BYTES: u64 = 256 << 10;
/// This also bounds a row, and so each of its cells.
const MAX_BUFFER_BYTES: usize = 4 << 20;

/// Cuts a part into pieces of text.
pub(super) struct Input<R> {
    part: R,
    buffer: Vec<u8>,
    /// The bytes of `buffer` that have been returned.
    taken: usize,
    /// The bytes of the part that have been returned or skipped.
    pub(super) offset: u64,
}

impl<R: Read> Input<R> {
    pub(super) fn new(part: R) -> Self {
        Self { part, buffer: Vec::new(), taken: 0, offset: 0 }
    }

    /// Returns false at the end of the part, whose checksum is then verified.
    fn read_more(&mut self) -> Option<bool> {
        self.buffer.drain(..std::mem::take(&mut self.taken));
        if self.buffer.len() + READ_BYTES as usize > MAX_BUFFER_BYTES {
            return None;
        }
        self.buffer.reserve(READ_BYTES as usize);
        Some(self.part.by_ref().take(READ_BYTES).read_to_end(&mut self.buffer).ok()? > 0)
    }

    fn take(&mut self, length: usize) -> Option<&str> {
        self.taken += length;
        self.offset += length as u64;
        std::str::from_utf8(&self.buffer[self.taken - length..self.taken]).ok()
    }

    /// The text up to and including the next `marker`.
    pub(super) fn through_first(&mut self, marker: &str) -> Option<&str> {
        loop {
            if let Some(start) = memmem::find(&self.buffer[self.taken..], marker.as_bytes()) {
                return self.take(start + marker.len());
            }
            self.read_more().filter(|has_more| *has_more)?;
        }
    }

    /// Some text that ends with `marker`. It is empty if there is no further one.
    pub(super) fn through_any(&mut self, marker: &str) -> Option<&str> {
        loop {
            if let Some(start) = memmem::rfind(&self.buffer[self.taken..], marker.as_bytes()) {
                return self.take(start + marker.len());
            }
            if !self.read_more()? {
                return Some("");
            }
        }
    }

    pub(super) fn rest(&mut self) -> Option<&str> {
        while self.read_more()? {}
        self.take(self.buffer.len())
    }

    pub(super) fn skip_to(&mut self, offset: u64) -> Option<()> {
        while self.offset < offset {
            if self.taken == self.buffer.len() {
                self.read_more().filter(|has_more| *has_more)?;
            }
            let length = (offset - self.offset).min((self.buffer.len() - self.taken) as u64);
            self.taken += length as usize;
            self.offset += length;
        }
        Some(())
    }
}

/// The XML that remains to be read.
pub(super) struct Tags<'a>(pub(super) &'a str);

impl<'a> Tags<'a> {
    /// Passes over whitespace.
    #[inline]
    pub(super) fn is_empty(&mut self) -> bool {
        if !self.0.starts_with('<') {
            self.0 = self.0.trim_start_matches(SPACES);
        }
        self.0.is_empty()
    }

    /// Consumes a tag without attributes, if it is next.
    #[inline(always)]
    pub(super) fn eat(&mut self, tag: &str) -> bool {
        !self.is_empty() && self.0.strip_prefix(tag).map(|rest| self.0 = rest).is_some()
    }

    /// Consumes the start of a tag, such as `<row`, if it is next. [`Self::attributes`] must follow.
    #[inline(always)]
    pub(super) fn opens(&mut self, start: &str) -> bool {
        !self.is_empty()
            && matches!(self.0.as_bytes().get(start.len()), Some(b' ' | b'>' | b'/'))
            && self.eat(start)
    }

    /// Passes each name and value to `each`, up to the end of the tag. Returns whether the element has an end tag.
    #[inline(always)]
    pub(super) fn attributes(&mut self, mut each: impl FnMut(&[u8], &'a [u8]) -> Option<()>) -> Option<bool> {
        let mut rest = self.0.as_bytes();
        let has_end_tag = loop {
            match rest {
                [b'>', after @ ..] | [b'/', b'>', after @ ..] => {
                    break std::mem::replace(&mut rest, after)[0] == b'>';
                }
                [b' ', after @ ..] => rest = after,
                _ => {
                    let (name, after) =
                        rest.split_at(rest.iter().position(|byte| *byte < b'0' || *byte == b'=')?);
                    let after = after.strip_prefix(b"=\"")?;
                    let (value, after) =
                        after.split_at(after.iter().position(|byte| matches!(byte, b'"' | b'<'))?);
                    each(name, value)?;
                    rest = after.strip_prefix(b"\"")?;
                }
            }
        };
        self.0 = self.0.get(self.0.len() - rest.len()..)?;
        Some(has_end_tag)
    }

    /// The text before `end_tag` as it is written. It is empty if the element has no end tag.
    #[inline(always)]
    pub(super) fn content(&mut self, has_end_tag: bool, end_tag: &str) -> Option<&'a str> {
        if !has_end_tag {
            return Some("");
        }
        let (text, rest) = self.0.split_at_checked(self.0.bytes().position(|byte| byte == b'<')?)?;
        self.0 = rest.strip_prefix(end_tag)?;
        Some(text)
    }

    /// Appends the text of a shared or inline string, which may consist of formatted runs.
    pub(super) fn string(&mut self, end_tag: &str, out: &mut String) -> Option<()> {
        let mut is_in_run = false;
        while is_in_run || !self.eat(end_tag) {
            if self.opens("<t") {
                let mut keeps_spaces = false;
                let has_end_tag = self.attributes(|name, value| {
                    keeps_spaces |= name == b"xml:space" && value == b"preserve";
                    Some(())
                })?;
                let text = without_entities(self.content(has_end_tag, "</t>")?)?;
                push_unescaped(if keeps_spaces { &text } else { text.trim_matches(SPACES) }, out)?;
            } else if self.eat(if is_in_run { "</r>" } else { "<r>" }) {
                is_in_run = !is_in_run;
            } else if self.eat("<rPr>") {
                self.pass_over_properties()?;
            } else if !self.opens("<phoneticPr") || self.attributes(|_, _| Some(()))? {
                return None;
            }
        }
        Some(())
    }

    /// The font of a run consists of elements without content.
    fn pass_over_properties(&mut self) -> Option<()> {
        while !self.eat("</rPr>") {
            let rest = self.0.strip_prefix('<')?;
            let (name, rest) = rest.split_at(rest.bytes().position(|byte| !byte.is_ascii_alphabetic())?);
            self.0 = rest;
            if name.is_empty() || self.attributes(|_, _| Some(()))? {
                return None;
            }
        }
        Some(())
    }
}

const SPACES: [char; 4] = [' ', '\t', '\r', '\n'];

/// Also normalizes line ends, as XML demands.
pub(super) fn without_entities(text: &str) -> Option<Cow<'_, str>> {
    if memchr::memchr2(b'&', b'\r', text.as_bytes()).is_none() {
        return Some(text.into());
    }
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    Some(quick_xml::escape::unescape(&text).ok()?.into_owned().into())
}

/// Resolves Excel's own escapes, such as `_x000D_`, unless they are surrogates.
pub(super) fn push_unescaped(mut text: &str, out: &mut String) -> Option<()> {
    while let Some(start) = memchr::memchr(b'_', text.as_bytes()) {
        let (before, rest) = text.split_at(start);
        out.push_str(before);
        let digits = rest.get(.."_x0000_".len()).and_then(|escape| escape.strip_circumfix("_x", '_'));
        match digits.filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit())) {
            Some(digits) => {
                out.push(char::from_u32(u32::from_str_radix(digits, 16).ok()?)?);
                text = &rest["_x0000_".len()..];
            }
            None => {
                out.push('_');
                text = &rest[1..];
            }
        }
    }
    out.push_str(text);
    Some(())
}
