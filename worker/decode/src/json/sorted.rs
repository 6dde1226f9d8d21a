//! Validates JSON and writes it as a VARIANT, in one pass: keys are sorted at every level, the last duplicate wins, and
//! whitespace is removed. Numbers stay as written.
//!
//! Text that needs no change is copied in runs, and an object with unsorted keys is reordered when it closes. The recursion depth
//! equals the nesting, which is limited.

use std::cell::RefCell;
use std::ops::Range;

use super::floats::{FLOATS_ONLY, is_float_word};
use super::scan::{DEEPEST, JsonError, error, skip_space, skip_string, skip_value_of};
use super::unescape::{LONE_SURROGATE_IN_FILE, shorten_escapes, unescape};
use crate::parse::Reason;

/// What each buffer keeps after an unusually large value.
pub(crate) const KEPT_BYTES: usize = 1 << 18;

thread_local! {
    static BUFFERS: RefCell<Buffers> = RefCell::default();
}

type IsNull<'a> = Option<&'a dyn Fn(&[u8]) -> bool>;

/// Tables store both forms, so neither may change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Escapes {
    /// For the records of files. Keys are ordered by their unescaped text.
    AsWritten,
    /// For `parse_json`. Keys are ordered by their escaped text.
    Shortest,
}

/// Appends a validated record with sorted keys. Top-level fields whose text `is_null` become NULL, as if they were columns.
///
/// # Errors
/// A key has an unpaired surrogate, or a value is an unquoted NaN or Infinity.
pub(crate) fn write_record(raw: &[u8], is_null: IsNull<'_>, out: &mut Vec<u8>) -> Result<(), Reason> {
    // The limit of a file does not count the record itself.
    match write_document(raw, Escapes::AsWritten, DEEPEST + 1, is_null, out) {
        Ok(None) => Ok(()),
        Ok(Some(Unstorable::Float)) => Err(FLOATS_ONLY),
        Ok(Some(Unstorable::Key)) => Err(LONE_SURROGATE_IN_FILE),
        Err(_) => Err("invalid JSON"),
    }
}

/// Appends a validated value with its keys sorted.
pub(crate) fn write_sorted(raw: &[u8], out: &mut Vec<u8>) -> Result<(), Reason> {
    write_record(raw, None, out)
}

/// Appends any text with sorted keys and the shortest escapes. After an error, `out` may have a part of it.
pub(crate) fn write_canonical(text: &[u8], max_nesting: usize, out: &mut Vec<u8>) -> Result<(), JsonError> {
    write_document(text, Escapes::Shortest, max_nesting, None, out).map(drop)
}

fn write_document(
    text: &[u8],
    escapes: Escapes,
    max_nesting: usize,
    is_null: IsNull<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Unstorable>, JsonError> {
    BUFFERS.with_borrow_mut(|buffers| {
        let mut writer = Writer { text, escapes, out, copied: 0, buffers, unstorable: None };
        let written = writer.document(max_nesting, is_null).map(|()| writer.unstorable);
        buffers.members.clear();
        buffers.members.shrink_to(KEPT_BYTES / size_of::<Member>());
        for bytes in [&mut buffers.names, &mut buffers.scratch] {
            bytes.clear();
            bytes.shrink_to(KEPT_BYTES);
        }
        written
    })
}

/// What a file may contain, but not a VARIANT. It is harmless in a member that a later one replaces.
#[derive(Clone, Copy)]
enum Unstorable {
    Float,
    Key,
}

#[derive(Default)]
struct Buffers {
    /// The members of all open objects, innermost last.
    members: Vec<Member>,
    /// The keys that have escapes, in the form by which they are ordered.
    names: Vec<u8>,
    scratch: Vec<u8>,
}

struct Member {
    /// The first 16 bytes of the name, which decide most comparisons.
    prefix: u128,
    /// In [`Buffers::names`] if it has escapes, and otherwise in the input.
    name: Range<usize>,
    has_escapes: bool,
    /// Where `"key":value` is in the output.
    output: Range<usize>,
    unstorable: Option<Unstorable>,
}

/// Its methods take the start of a value and the nesting that is still allowed, and return the end of the value.
struct Writer<'a> {
    text: &'a [u8],
    escapes: Escapes,
    out: &'a mut Vec<u8>,
    /// The input from here to the current position belongs in the output as it is, but is not there yet.
    copied: usize,
    buffers: &'a mut Buffers,
    /// The first in the current member.
    unstorable: Option<Unstorable>,
}

impl Writer<'_> {
    fn document(&mut self, nesting: usize, is_null: IsNull<'_>) -> Result<(), JsonError> {
        let start = self.omit_space(0);
        let end = match self.text.get(start) {
            None => return error(start, "the input is empty"),
            Some(b'{') if nesting > 0 => self.object(start, nesting - 1, is_null)?,
            Some(_) => self.value(start, nesting)?,
        };
        self.omit(end..end);
        let end = skip_space(self.text, end);
        if end < self.text.len() { error(end, "unexpected text after the value") } else { Ok(()) }
    }

    /// Copies the input before the range, and continues after it.
    #[inline(always)]
    fn omit(&mut self, range: Range<usize>) {
        self.out.extend_from_slice(&self.text[self.copied..range.start]);
        self.copied = range.end;
    }

    #[inline(always)]
    fn omit_space(&mut self, at: usize) -> usize {
        if self.text.get(at).is_none_or(|byte| *byte > b' ') {
            return at;
        }
        let end = skip_space(self.text, at);
        self.omit(at..end);
        end
    }

    #[inline(always)]
    fn output_offset(&self, at: usize) -> usize {
        self.out.len() + at - self.copied
    }

    #[inline(always)]
    fn value(&mut self, at: usize, nesting: usize) -> Result<usize, JsonError> {
        match self.text.get(at) {
            Some(b'"') => Ok(self.string(at)?.0),
            Some(b'{' | b'[') if nesting == 0 => error(at, "nested too deeply"),
            Some(b'{') => self.object(at, nesting - 1, None),
            Some(b'[') => self.array(at, nesting - 1),
            Some(first) => match skip_value_of::<false>(self.text, at, 0) {
                Ok((end, _))
                    if first.is_ascii_lowercase()
                        && self.text.get(end).is_some_and(u8::is_ascii_alphanumeric) =>
                {
                    error(end, "expected a value")
                }
                Ok((end, _)) => Ok(end),
                Err(_) => self.invalid_scalar(at),
            },
            None => error(at, "unexpected end of input, expected a value"),
        }
    }

    #[cold]
    fn invalid_scalar(&mut self, at: usize) -> Result<usize, JsonError> {
        if self.escapes == Escapes::Shortest {
            return Err(scalar_error(self.text, at));
        }
        self.unstorable.get_or_insert(Unstorable::Float);
        Ok(skip_value_of::<true>(self.text, at, 0)?.0)
    }

    /// Also returns whether the string has escapes.
    #[inline(always)]
    fn string(&mut self, start: usize) -> Result<(usize, bool), JsonError> {
        let (end, has_escapes) =
            skip_string(self.text, start + 1).map_err(|error| string_error(self.text, start, error.at))?;
        if has_escapes && self.escapes == Escapes::Shortest {
            self.omit(start..end);
            shorten_escapes(&self.text[start..end], self.out);
        }
        Ok((end, has_escapes))
    }

    fn array(&mut self, start: usize, nesting: usize) -> Result<usize, JsonError> {
        let mut at = self.omit_space(start + 1);
        if self.text.get(at) == Some(&b']') {
            return Ok(at + 1);
        }
        loop {
            at = self.value(at, nesting)?;
            at = self.omit_space(at);
            match self.text.get(at) {
                Some(b',') => at = self.omit_space(at + 1),
                Some(b']') => return Ok(at + 1),
                Some(_) => return error(at, "expected ',' or ']'"),
                None => return error(at, "unclosed array"),
            }
        }
    }

    fn object(&mut self, start: usize, nesting: usize, is_null: IsNull<'_>) -> Result<usize, JsonError> {
        let mut at = self.omit_space(start + 1);
        if self.text.get(at) == Some(&b'}') {
            return Ok(at + 1);
        }
        let first = self.buffers.members.len();
        let mut unstorable = self.unstorable.take();
        loop {
            let (value, mut member) = self.key(at)?;
            unstorable = unstorable.or(member.unstorable);
            at = self.value(value, nesting)?;
            if let Some(is_null) = is_null {
                self.replace_null(value..at, is_null);
            }
            member.output.end = self.output_offset(at);
            member.unstorable = self.unstorable.take();
            self.buffers.members.push(member);
            at = self.omit_space(at);
            match self.text.get(at) {
                Some(b',') => at = self.omit_space(at + 1),
                Some(b'}') => break,
                Some(_) => return error(at, "expected ',' or '}'"),
                None => return error(at, "unclosed object"),
            }
        }
        self.unstorable = unstorable.or(self.sort_members(first, at));
        self.buffers.members.truncate(first);
        Ok(at + 1)
    }

    /// Returns the start of the key's value, and a member that has no output yet.
    #[inline(always)]
    fn key(&mut self, start: usize) -> Result<(usize, Member), JsonError> {
        match self.text.get(start) {
            Some(b'"') => {}
            Some(_) => return error(start, "expected a key in quotes"),
            None => return error(start, "unclosed object"),
        }
        let offset = self.output_offset(start);
        let (end, has_escapes) = self.string(start)?;
        let mut name = start + 1..end - 1;
        let mut source = self.text;
        let mut unstorable = None;
        if has_escapes {
            let names = &mut self.buffers.names;
            let first = names.len();
            match self.escapes {
                Escapes::Shortest => shorten_escapes(&source[name], names),
                Escapes::AsWritten => {
                    unstorable = unescape(&source[name], names).err().map(|_| Unstorable::Key)
                }
            }
            name = first..names.len();
            source = names.as_slice();
        }
        let member = Member {
            prefix: name_prefix(source, &name),
            name,
            has_escapes,
            output: offset..offset,
            unstorable,
        };
        let colon = self.omit_space(end);
        if self.text.get(colon) != Some(&b':') {
            return error(colon, "expected ':'");
        }
        Ok((self.omit_space(colon + 1), member))
    }

    fn replace_null(&mut self, value: Range<usize>, is_null: &dyn Fn(&[u8]) -> bool) {
        let scratch = &mut self.buffers.scratch;
        scratch.clear();
        let is_listed = match &self.text[value.clone()] {
            [b'"', content @ .., b'"'] => unescape(content, scratch).is_ok() && is_null(scratch),
            other => is_float_word(other) && is_null(other),
        };
        if is_listed {
            self.omit(value);
            self.out.extend_from_slice(b"null");
            self.unstorable = None;
        }
    }

    /// Orders the members from `first` on, whose object closes at `end`. Returns the first problem of those that remain.
    fn sort_members(&mut self, first: usize, end: usize) -> Option<Unstorable> {
        let text = self.text;
        let Buffers { members, names, scratch } = &mut *self.buffers;
        let members = &mut members[first..];
        let names = names.as_slice();
        let name = |member: &Member| &(if member.has_escapes { names } else { text })[member.name.clone()];
        let compare = |a: &Member, b: &Member| a.prefix.cmp(&b.prefix).then_with(|| name(a).cmp(name(b)));
        if members.is_sorted_by(|a, b| compare(a, b).is_lt()) {
            return members.iter().find_map(|member| member.unstorable);
        }
        let start = members[0].output.start;
        self.out.extend_from_slice(&text[self.copied..end]);
        self.copied = end;
        scratch.clear();
        scratch.extend_from_slice(&self.out[start..]);
        self.out.truncate(start);
        members.sort_unstable_by(|a, b| compare(a, b).then_with(|| a.output.start.cmp(&b.output.start)));
        let mut unstorable = None;
        for member in members.chunk_by(|a, b| compare(a, b).is_eq()).filter_map(<[Member]>::last) {
            self.out.extend_from_slice(&scratch[member.output.start - start..member.output.end - start]);
            self.out.push(b',');
            unstorable = unstorable.or(member.unstorable);
        }
        self.out.pop();
        unstorable
    }
}

/// The first 16 bytes of a name, zero-padded, as a number with the same order.
#[inline(always)]
fn name_prefix(buffer: &[u8], name: &Range<usize>) -> u128 {
    let rest = &buffer[name.start..];
    let padded = || std::array::from_fn(|index| rest.get(index).copied().unwrap_or(0));
    let word: [u8; 16] = rest.first_chunk().copied().unwrap_or_else(padded);
    u128::from_be_bytes(word) & !u128::MAX.unbounded_shr(8 * name.len().min(16) as u32)
}

/// The error of `parse_json` for a string that the scanner rejected at `at`.
#[cold]
fn string_error(text: &[u8], start: usize, at: usize) -> JsonError {
    match text.get(at) {
        None => JsonError { at: start, reason: "unclosed string" },
        Some(b'\\') => JsonError { at, reason: "invalid escape" },
        Some(_) => JsonError { at, reason: "unescaped control character in a string" },
    }
}

/// The error of `parse_json` for a number or word that the scanner rejected.
fn scalar_error(text: &[u8], start: usize) -> JsonError {
    let lacks_digit =
        |pair: &[u8]| !matches!(pair, [b'0'..=b'9', _] | [_, b'0'..=b'9'] | [b'e' | b'E', b'+' | b'-']);
    let rest = &text[start..];
    let (offset, reason) = match rest {
        [b'0', b'0'..=b'9', ..] => (1, "leading zero in a number"),
        [b'-', b'0', b'0'..=b'9', ..] => (2, "leading zero in a number"),
        [b'-' | b'0'..=b'9', ..] => {
            (rest.windows(2).position(lacks_digit).map_or(rest.len(), |at| at + 1), "expected a digit")
        }
        _ => (0, "expected a value"),
    };
    JsonError { at: start + offset, reason }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn keys_are_sorted_at_every_level() {
        let mut out = Vec::new();
        write_sorted(br#"{"b": [1, {"y":1.50, "x" :"a b"}], "a": {}, "b2":null, "a":[ ]}"#, &mut out)
            .unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), r#"{"a":[],"b":[1,{"x":"a b","y":1.50}],"b2":null}"#);
    }

    #[test]
    fn records_and_parsed_text_keep_their_own_escapes_and_order() {
        let text = br#"{"A":"\u00e9","\u000a":1,"a key of 17 bytes 2":2,"a key of 17 bytes":3}"#;
        let mut out = Vec::new();
        write_sorted(text, &mut out).unwrap();
        assert_eq!(out, br#"{"\u000a":1,"A":"\u00e9","a key of 17 bytes":3,"a key of 17 bytes 2":2}"#);
        out.clear();
        write_canonical(text, 1, &mut out).unwrap();
        assert_eq!(out, r#"{"A":"é","\n":1,"a key of 17 bytes":3,"a key of 17 bytes 2":2}"#.as_bytes());
    }

    #[test]
    fn only_members_that_remain_must_be_storable() {
        for (record, expected) in [
            (r#"{"a":[NaN,{"\ud800":1}],"a":1}"#, Ok(())),
            (r#"{"a":1,"a":[-Infinity,{"b":1}]}"#, Err(FLOATS_ONLY)),
            (r#"{"b":NaN,"a":{"\ud800":1}}"#, Err(LONE_SURROGATE_IN_FILE)),
        ] {
            assert_eq!(write_sorted(record.as_bytes(), &mut Vec::new()), expected, "{record}");
        }
    }

    #[test]
    fn null_if_is_about_the_fields_of_the_record() {
        let mut out = Vec::new();
        let record = br#"{"b": "N\u0041", "a": ["NA", {"k":"NA"}], "c":"NAN", "d": "\ud800"}"#;
        write_record(record, Some(&|text| text == b"NA"), &mut out).unwrap();
        let expected = r#"{"a":["NA",{"k":"NA"}],"b":null,"c":"NAN","d":"\ud800"}"#;
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}
