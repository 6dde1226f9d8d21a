//! Scans JSON text that is assumed to be valid, to find value ends, elements, members and strings.
//!
//! All functions are bounds-checked and terminate on invalid JSON. Their result is then unspecified but harmless.

use std::borrow::Cow;

use crate::bits::json_string_stop;
use crate::json::scan::find_container_end;
use crate::json::unescape::{LONE_SURROGATE, UNIT_BYTES, read_escape, replace_lone_surrogates};

/// The kind of a JSON value, determined from its first byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Null,
    /// `true` or `false`.
    Bool,
    Number,
    String,
    Array,
    Object,
}

/// Returns the kind of a value, or `None` if no JSON value starts that way.
pub fn kind(text: &str) -> Option<Kind> {
    match text.as_bytes().get(skip_space(text.as_bytes(), 0))? {
        b'n' => Some(Kind::Null),
        b't' | b'f' => Some(Kind::Bool),
        b'-' | b'0'..=b'9' => Some(Kind::Number),
        b'"' => Some(Kind::String),
        b'[' => Some(Kind::Array),
        b'{' => Some(Kind::Object),
        _ => None,
    }
}

/// The first position at or after `i` that is not JSON whitespace.
#[inline]
pub fn skip_space(bytes: &[u8], i: usize) -> usize {
    crate::json::scan::skip_space(bytes, i)
}

/// The position after the string whose opening quote is at `i`.
#[inline]
pub fn skip_string(bytes: &[u8], mut i: usize) -> usize {
    loop {
        i = json_string_stop(bytes, i + 1);
        match bytes.get(i) {
            None => return bytes.len(),
            Some(b'"') => return i + 1,
            Some(byte) => i += usize::from(*byte == b'\\'),
        }
    }
}

/// The position after the value that starts at `i`.
pub fn skip_value(bytes: &[u8], i: usize) -> usize {
    match bytes.get(i) {
        Some(b'"') => skip_string(bytes, i),
        Some(b'{' | b'[') => find_container_end(bytes, i + 1).unwrap_or(bytes.len()),
        _ => {
            let mut i = i;
            while bytes
                .get(i)
                .is_some_and(|b| !matches!(b, b',' | b']' | b'}' | b':' | b' ' | b'\t' | b'\n' | b'\r'))
            {
                i += 1;
            }
            i
        }
    }
}

/// Iterates over the text of each element of an array. Yields nothing for other values.
pub fn elements(text: &str) -> Elements<'_> {
    Elements(Cursor::open(text, b'['))
}

/// Iterates over the members of an object, as an unquoted but still escaped key and the text of the value. Yields nothing for
/// other values.
pub fn members(text: &str) -> Members<'_> {
    Members(Cursor::open(text, b'{'))
}

/// The members of an object, ordered by their unescaped keys, with only the last of duplicate keys.
pub fn sorted_members(text: &str) -> Vec<(&str, &str)> {
    let mut sorted = Vec::from_iter(members(text));
    sorted.reverse();
    sorted.sort_by_cached_key(|(key, _)| unescape(key));
    sorted.dedup_by_key(|(key, _)| unescape(key));
    sorted
}

struct Cursor<'a> {
    text: &'a str,
    i: usize,
}

impl<'a> Cursor<'a> {
    fn open(text: &'a str, bracket: u8) -> Self {
        let i = skip_space(text.as_bytes(), 0);
        let i = if text.as_bytes().get(i) == Some(&bracket) { i + 1 } else { text.len() };
        Self { text, i }
    }

    /// Advances to the next item of a comma-separated list.
    fn next_start(&mut self) -> Option<usize> {
        let bytes = self.text.as_bytes();
        let mut i = skip_space(bytes, self.i);
        if bytes.get(i) == Some(&b',') {
            i = skip_space(bytes, i + 1);
        }
        match bytes.get(i) {
            None | Some(b']' | b'}' | b':') => {
                self.i = bytes.len();
                None
            }
            Some(_) => Some(i),
        }
    }

    fn value_at(&mut self, start: usize) -> Option<&'a str> {
        let end = skip_value(self.text.as_bytes(), start);
        if end <= start {
            self.i = self.text.len();
            return None;
        }
        self.i = end;
        self.text.get(start..end)
    }
}

/// The iterator returned by [`elements`].
pub struct Elements<'a>(Cursor<'a>);

impl<'a> Iterator for Elements<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let start = self.0.next_start()?;
        self.0.value_at(start)
    }
}

/// The iterator returned by [`members`].
pub struct Members<'a>(Cursor<'a>);

impl<'a> Iterator for Members<'a> {
    type Item = (&'a str, &'a str);

    fn next(&mut self) -> Option<Self::Item> {
        let start = self.0.next_start()?;
        let bytes = self.0.text.as_bytes();
        let end = skip_string(bytes, start);
        let key = self.0.text.get(start + 1..end.checked_sub(1)?)?;
        let colon = skip_space(bytes, end);
        if bytes.get(colon) != Some(&b':') {
            self.0.i = bytes.len();
            return None;
        }
        Some((key, self.0.value_at(skip_space(bytes, colon + 1))?))
    }
}

/// Returns the unquoted, unescaped content of a string value, or `None` for other values.
pub fn string_of(value: &str) -> Option<Cow<'_, str>> {
    content_of(value).map(unescape)
}

/// Returns the unquoted but still escaped content of a string value, or `None` for other values.
pub fn content_of(value: &str) -> Option<&str> {
    value.trim_matches([' ', '\t', '\n', '\r']).strip_circumfix('"', '"')
}

/// Like [`unescape`], for text that becomes a result.
///
/// # Errors
/// The content has an unpaired surrogate, which has no UTF-8 form.
pub fn try_unescape<'a>(raw: &'a str, buffer: &'a mut String) -> Result<&'a str, &'static str> {
    match resolve(raw, buffer) {
        (_, true) => Err(LONE_SURROGATE),
        (text, _) => Ok(text),
    }
}

/// Applies [`try_unescape`] to a string value, and returns other values unchanged.
pub fn text_of<'a>(value: &'a str, buffer: &'a mut String) -> Result<&'a str, &'static str> {
    content_of(value).map_or(Ok(value), |raw| try_unescape(raw, buffer))
}

/// Returns JSON text with `\ufffd` for each unpaired surrogate.
pub fn replace_surrogates(json: &str) -> Cow<'_, str> {
    let replaced = replace_lone_surrogates(json.as_bytes()).and_then(|bytes| String::from_utf8(bytes).ok());
    replaced.map_or(Cow::Borrowed(json), Cow::Owned)
}

/// Resolves the escapes in the content of a JSON string. Of an invalid escape, only the backslash becomes U+FFFD, so that
/// different ones do not compare equal.
pub fn unescape(raw: &str) -> Cow<'_, str> {
    let mut buffer = String::new();
    resolve(raw, &mut buffer);
    if buffer.is_empty() { Cow::Borrowed(raw) } else { Cow::Owned(buffer) }
}

/// Like [`unescape`], and also returns whether there is an unpaired surrogate. Uses `buffer` only for escapes.
pub(super) fn resolve<'a>(raw: &'a str, buffer: &'a mut String) -> (&'a str, bool) {
    if memchr::memchr(b'\\', raw.as_bytes()).is_none() {
        return (raw, false);
    }
    buffer.clear();
    buffer.reserve(raw.len());
    let (mut rest, mut has_surrogate) = (raw, false);
    while let Some(at) = memchr::memchr(b'\\', rest.as_bytes()) {
        buffer.push_str(&rest[..at]);
        let escape = read_escape(&rest.as_bytes()[at..]);
        let (c, mut used) = escape.unwrap_or(('\u{fffd}', 1));
        buffer.push(c);
        if escape == Err(LONE_SURROGATE) {
            buffer.push_str(&rest[at + 1..at + UNIT_BYTES].to_ascii_lowercase());
            has_surrogate = true;
            used = UNIT_BYTES;
        }
        rest = rest.get(at + used..).unwrap_or("");
    }
    buffer.push_str(rest);
    (buffer, has_surrogate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_and_members_are_found_without_a_tree() {
        let found: Vec<&str> = elements(r#" [1, "a,]", [2,3] , {"x":[}]"#).collect();
        assert_eq!(&found[..3], ["1", r#""a,]""#, "[2,3]"]);
        let found: Vec<_> = members(r#"{"a":1, "b\"" : {"c":"}"}, "d":null}"#).collect();
        assert_eq!(found, [("a", "1"), (r#"b\""#, r#"{"c":"}"}"#), ("d", "null")]);
        assert_eq!(elements("{}").count() + members("[1]").count() + elements("[ ]").count(), 0);
    }

    #[test]
    fn text_that_is_no_json_ends() {
        for text in
            ["", "[", "[,", "[1", "{\"a", "{\"a\"", "{\"a\":", "{:1}", "[\"\\", "[[[", "]", "{1:2}", "[:"]
        {
            let _ = (elements(text).count(), members(text).count(), kind(text), string_of(text));
        }
    }

    #[test]
    fn escapes_become_characters() {
        for (raw, expected) in [
            ("plain", "plain"),
            (r#"a\n\t\"\\\/\b\f\r"#, "a\n\t\"\\/\u{8}\u{c}\r"),
            (r"\u00e9\u0041", "éA"),
            (r"\ud83d\ude00!", "😀!"),
            (r"\ud83d!", "\u{fffd}ud83d!"),
        ] {
            assert_eq!(unescape(raw), expected);
        }
    }
}
