//! The grammar of the JSON text around records: top-level arrays, and the wrapper objects that RECORD_PATH leads through.
//!
//! Takes the first byte of each token, and returns the role of the value that starts there. The caller finds the value's end.
//! Only containers along the path are tracked, so memory does not depend on the file.

use super::unescape::unescape;

/// What a value is to the reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Record,
    /// A key of a wrapper, which must be passed to [`Outline::set_key`].
    Key,
    /// A wrapper's value that contains no records.
    Skipped,
}

/// Why a token is not allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mismatch {
    Expected(&'static str),
    /// The text may be valid JSON, but lacks the path.
    NoPath,
}

/// The next token in the innermost container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    ItemOrEnd,
    CommaOrEnd,
    Item,
    Colon,
    MemberValue,
}

#[derive(Debug, Clone, Copy)]
struct Container {
    is_object: bool,
    /// The length of the part of the path that leads here.
    matched: usize,
    /// Whether this is an object in which the path's next key has not appeared yet.
    lacks_key: bool,
}

#[derive(Debug)]
pub(crate) struct Outline {
    /// The keys, each followed by a period.
    path: String,
    open: Vec<Container>,
    next: Next,
    /// The length of the part of the path that the latest key completes, if it is on the path.
    matched_by_key: Option<usize>,
    key: Vec<u8>,
}

impl Outline {
    pub(crate) fn new(record_path: &str) -> Self {
        let path = if record_path.is_empty() { String::new() } else { format!("{record_path}.") };
        Self { path, open: Vec::new(), next: Next::Item, matched_by_key: None, key: Vec::new() }
    }

    pub(crate) fn path(&self) -> &str {
        self.path.strip_suffix('.').unwrap_or_default()
    }

    pub(crate) fn latest_key(&self) -> &[u8] {
        self.key.strip_suffix(b".").unwrap_or_default()
    }

    /// Whether the current value belongs to a key of the path.
    pub(crate) fn is_under_path_key(&self) -> bool {
        self.matched_by_key.is_some() && self.open.last().is_some_and(|inner| inner.is_object)
    }

    /// The kind of the outermost open container.
    pub(crate) fn unclosed(&self) -> Option<&'static str> {
        self.open.first().map(|outer| if outer.is_object { "object" } else { "array" })
    }

    /// Consumes punctuation, or returns the role of the value that `byte` starts. An error leaves the state unchanged.
    #[inline]
    pub(crate) fn step(&mut self, byte: u8) -> Result<Option<Role>, Mismatch> {
        let Some(&Container { is_object, matched, lacks_key }) = self.open.last() else {
            return self.value(byte, Some(0));
        };
        let (end, after_item) = if is_object { (b'}', "',' or '}'") } else { (b']', "',' or ']'") };
        match (self.next, byte) {
            (Next::ItemOrEnd | Next::CommaOrEnd, _) if byte == end => {
                if lacks_key {
                    return Err(Mismatch::NoPath);
                }
                self.open.pop();
                self.next = Next::CommaOrEnd;
            }
            (Next::CommaOrEnd, b',') => self.next = Next::Item,
            (Next::CommaOrEnd, _) => return Err(Mismatch::Expected(after_item)),
            (Next::Colon, b':') => self.next = Next::MemberValue,
            (Next::Colon, _) => return Err(Mismatch::Expected("':'")),
            (Next::MemberValue, _) => return self.value(byte, self.matched_by_key),
            _ if !is_object => return self.value(byte, Some(matched)),
            (_, b'"') => {
                self.next = Next::Colon;
                return Ok(Some(Role::Key));
            }
            _ => return Err(Mismatch::Expected("a field name in quotes")),
        }
        Ok(None)
    }

    #[inline]
    fn value(&mut self, byte: u8, matched: Option<usize>) -> Result<Option<Role>, Mismatch> {
        let is_in_array = self.open.last().is_some_and(|inner| !inner.is_object);
        let role = match (byte, matched) {
            (b',' | b']' | b'}', _) => return Err(Mismatch::Expected("an element")),
            (_, None) => Role::Skipped,
            (b'n', _) if self.next == Next::MemberValue => Role::Skipped,
            (_, Some(matched)) if matched == self.path.len() && (is_in_array || byte != b'[') => Role::Record,
            (b'{' | b'[', Some(matched)) if byte == b'{' || !is_in_array => {
                let is_object = byte == b'{';
                self.open.push(Container { is_object, matched, lacks_key: is_object });
                self.next = Next::ItemOrEnd;
                return Ok(None);
            }
            _ => return Err(Mismatch::NoPath),
        };
        self.next = Next::CommaOrEnd;
        Ok(Some(role))
    }

    /// Takes a key as written, without its quotes. A key may contain periods.
    pub(crate) fn set_key(&mut self, written: &[u8]) {
        let Some(object) = self.open.last_mut() else { return };
        self.key.clear();
        let is_valid = unescape(written, &mut self.key).is_ok();
        self.key.push(b'.');
        let is_on_path = is_valid && self.path.as_bytes()[object.matched..].starts_with(&self.key);
        object.lacks_key &= !is_on_path;
        self.matched_by_key = is_on_path.then_some(object.matched + self.key.len());
    }
}
