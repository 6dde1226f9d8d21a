//! Converts a whole record to a VARIANT. Keys are sorted at every level, the last duplicate wins, and whitespace is removed.
//!
//! Strings and numbers are kept as written, except for fields that NULL_IF turns into NULL. The recursion depth equals the
//! record's nesting, which the scanner has already limited.

use std::cell::RefCell;
use std::ops::Range;

use super::floats::{FLOATS_ONLY, is_float_word};
use super::scan::{skip_space, skip_string, skip_value_of};
use super::unescape::{LONE_SURROGATE_IN_FILE, unescape};
use crate::parse::Reason;

const BROKEN: Reason = "invalid JSON";
/// The number of entries that each buffer keeps after an unusually large record.
const KEPT_CAPACITY: usize = 4096;

thread_local! {
    static SORTER: RefCell<Sorter> = RefCell::default();
}

type IsNull<'a> = Option<&'a dyn Fn(&[u8]) -> bool>;

/// Appends a validated record with sorted keys. Top-level fields whose text `is_null` become NULL, as if they were columns.
///
/// # Errors
/// A key has an unpaired surrogate, or a value is an unquoted NaN or Infinity.
pub(crate) fn write_record(
    raw: &[u8],
    is_null: impl Fn(&[u8]) -> bool,
    out: &mut Vec<u8>,
) -> Result<(), Reason> {
    with_sorter(|sorter| sorter.object(raw, 0, Some(&is_null), out))
}

/// Appends a validated value with its keys sorted.
pub(crate) fn write_sorted(raw: &[u8], out: &mut Vec<u8>) -> Result<(), Reason> {
    with_sorter(|sorter| sorter.value(raw, 0, out))
}

fn with_sorter(write: impl FnOnce(&mut Sorter) -> Result<usize, Reason>) -> Result<(), Reason> {
    SORTER.with_borrow_mut(|sorter| {
        let written = write(sorter);
        sorter.members.clear();
        sorter.members.shrink_to(KEPT_CAPACITY);
        sorter.unescaped.clear();
        sorter.unescaped.shrink_to(KEPT_CAPACITY);
        written.map(drop)
    })
}

#[derive(Clone)]
struct Member {
    /// Includes the quotes.
    key: Range<usize>,
    /// The key in [`Sorter::unescaped`]. Empty if it has no escapes.
    unescaped: Range<usize>,
    value: Range<usize>,
}

/// Its methods take the start of a value and return its end.
#[derive(Default)]
struct Sorter {
    /// The members of all open objects, innermost last.
    members: Vec<Member>,
    unescaped: Vec<u8>,
}

impl Sorter {
    fn value(&mut self, raw: &[u8], at: usize, out: &mut Vec<u8>) -> Result<usize, Reason> {
        match raw.get(at) {
            Some(b'{') => self.object(raw, at, None, out),
            Some(b'[') => self.array(raw, at, out),
            _ => {
                let end = end_of(raw, at)?;
                write_scalar(&raw[at..end], out).map(|()| end)
            }
        }
    }

    fn array(&mut self, raw: &[u8], start: usize, out: &mut Vec<u8>) -> Result<usize, Reason> {
        out.push(b'[');
        let mut at = skip_space(raw, start + 1);
        while raw.get(at) != Some(&b']') {
            at = skip_space(raw, self.value(raw, at, out)?);
            if raw.get(at) == Some(&b',') {
                out.push(b',');
                at = skip_space(raw, at + 1);
            }
        }
        out.push(b']');
        Ok(at + 1)
    }

    fn object(
        &mut self,
        raw: &[u8],
        start: usize,
        is_null: IsNull<'_>,
        out: &mut Vec<u8>,
    ) -> Result<usize, Reason> {
        let first = self.members.len();
        let end = self.list_members(raw, start)?;
        self.members[first..].sort_by_key(|member| member.name(raw, &self.unescaped));
        out.push(b'{');
        for index in first..self.members.len() {
            let name = |index: usize| Some(self.members.get(index)?.name(raw, &self.unescaped));
            if name(index) == name(index + 1) {
                continue;
            }
            let Member { key, value, .. } = self.members[index].clone();
            out.extend_from_slice(&raw[key]);
            out.push(b':');
            match &raw[value.clone()] {
                [b'{' | b'[', ..] => _ = self.value(raw, value.start, out)?,
                scalar if is_null.is_some_and(|test| self.is_null(scalar, test)) => {
                    out.extend_from_slice(b"null")
                }
                scalar => write_scalar(scalar, out)?,
            }
            out.push(b',');
        }
        out.pop_if(|last| *last == b',');
        out.push(b'}');
        self.members.truncate(first);
        Ok(end)
    }

    fn list_members(&mut self, raw: &[u8], start: usize) -> Result<usize, Reason> {
        let mut at = skip_space(raw, start + 1);
        while raw.get(at) == Some(&b'"') {
            let (key_end, has_escapes) = skip_string(raw, at + 1).map_err(|_| BROKEN)?;
            let (name, colon) = (self.unescaped.len(), skip_space(raw, key_end));
            raw.get(colon).filter(|byte| **byte == b':').ok_or(BROKEN)?;
            if has_escapes {
                unescape(&raw[at + 1..key_end - 1], &mut self.unescaped)
                    .map_err(|_| LONE_SURROGATE_IN_FILE)?;
            }
            let value = skip_space(raw, colon + 1);
            let end = end_of(raw, value)?;
            self.members.push(Member {
                key: at..key_end,
                unescaped: name..self.unescaped.len(),
                value: value..end,
            });
            at = skip_space(raw, end);
            if raw.get(at) == Some(&b',') {
                at = skip_space(raw, at + 1);
            }
        }
        Ok(at + 1)
    }

    fn is_null(&mut self, scalar: &[u8], test: &dyn Fn(&[u8]) -> bool) -> bool {
        let [b'"', text @ .., b'"'] = scalar else { return is_float_word(scalar) && test(scalar) };
        let start = self.unescaped.len();
        let is_null = unescape(text, &mut self.unescaped).is_ok() && test(&self.unescaped[start..]);
        self.unescaped.truncate(start);
        is_null
    }
}

impl Member {
    /// The first byte decides most comparisons without a call.
    #[inline(always)]
    fn name<'a>(&self, raw: &'a [u8], unescaped: &'a [u8]) -> (Option<&'a u8>, &'a [u8]) {
        let name = match self.unescaped.is_empty() {
            true => &raw[self.key.start + 1..self.key.end - 1],
            false => &unescaped[self.unescaped.clone()],
        };
        (name.first(), name)
    }
}

#[inline(always)]
fn end_of(raw: &[u8], at: usize) -> Result<usize, Reason> {
    skip_value_of::<true>(raw, at, usize::MAX).map(|(end, _)| end).map_err(|_| BROKEN)
}

#[inline(always)]
fn write_scalar(scalar: &[u8], out: &mut Vec<u8>) -> Result<(), Reason> {
    if is_float_word(scalar) {
        return Err(FLOATS_ONLY);
    }
    out.extend_from_slice(scalar);
    Ok(())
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
    fn null_if_is_about_the_fields_of_the_record() {
        let mut out = Vec::new();
        let record = br#"{"b": "N\u0041", "a": ["NA", {"k":"NA"}], "c":"NAN", "d": "\ud800"}"#;
        write_record(record, |text| text == b"NA", &mut out).unwrap();
        let expected = r#"{"a":["NA",{"k":"NA"}],"b":null,"c":"NAN","d":"\ud800"}"#;
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}
