//! Preserves object names that `object_store` would reject or alter.
//!
//! Stores accept almost any string as a name: `a//b`, `/a`, `a/`. The library rejects a whole listing page because of one such
//! name, strips trailing slashes, and mistakes a truncated page for the last one. So listing responses are preprocessed before
//! the library sees them ([`checked`]): names that it would reject are escaped, and [`raw`] unescapes them. [`path`] converts a
//! name to a library path, if possible.

use std::borrow::Cow;
use std::fmt::{self, Write as _};

use bytes::Bytes;
use object_store::path::{Path, PathPart};
use quick_xml::escape::{escape, unescape};

use crate::xml::xml_text;

/// Marks an escaped segment. It is a Unicode noncharacter, so no real name starts with it.
const MARK: char = '\u{fdd0}';

/// A listing page is truncated but has no continuation token.
#[derive(Debug)]
pub(crate) struct CutOff;

impl fmt::Display for CutOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a listing is truncated and has no continuation token")
    }
}

impl std::error::Error for CutOff {}

/// Rewrites a listing response so that the library accepts it.
///
/// # Errors
/// The page is truncated but has no continuation token.
pub(crate) fn checked(answer: Bytes) -> Result<Bytes, CutOff> {
    // Leave invalid UTF-8 for the library to reject.
    let Ok(xml) = std::str::from_utf8(&answer) else { return Ok(answer) };
    let is_cut = xml_text(xml, "IsTruncated").is_some_and(|text| text.eq_ignore_ascii_case("true"));
    if is_cut && xml_text(xml, "NextContinuationToken").is_none_or(str::is_empty) {
        return Err(CutOff);
    }
    // S3 and Google Cloud Storage use `<Key>`; Azure uses `<Name>`.
    let tag = if xml.contains("<Key>") { "<Key>" } else { "<Name>" };
    let mut changed = with_escaped_names(xml, tag);
    if xml.contains("<CommonPrefixes>") {
        changed = with_escaped_names(changed.as_deref().unwrap_or(xml), "<Prefix>").or(changed);
    }
    Ok(changed.map_or(answer, Bytes::from))
}

/// Escapes the text of each `tag`. Returns `None` if none needs it.
fn with_escaped_names(xml: &str, tag: &str) -> Option<String> {
    let (mut changed, mut copied, mut at) = (String::new(), 0, 0);
    while let Some((name, start)) = xml.get(at..).and_then(|rest| text_of(rest, tag)) {
        let start = at + start;
        at = start + name.len();
        if let Some(other) = rewritten(name) {
            changed.push_str(&xml[copied..start]);
            changed.push_str(&other);
            copied = at;
        }
    }
    (copied > 0).then(|| changed + &xml[copied..])
}

/// Returns the text after the first `tag`, and its offset.
fn text_of<'a>(xml: &'a str, tag: &str) -> Option<(&'a str, usize)> {
    let start = xml.find(tag)? + tag.len();
    let text = &xml[start..];
    Some((&text[..text.find('<')?], start))
}

/// Whether the library accepts a segment unchanged.
fn is_plain(segment: &str) -> bool {
    !matches!(segment, "" | "." | "..") && !segment.starts_with(MARK) && !segment.contains(char::is_control)
}

/// Escapes an XML-encoded name if the library would reject it.
fn rewritten(text: &str) -> Option<String> {
    // In XML, control characters appear as character references.
    if !text.contains("&#") && text.split('/').all(is_plain) {
        return None;
    }
    let name = unescape(text).ok()?;
    let mut out = String::with_capacity(text.len() + 8);
    for (place, segment) in name.split('/').enumerate() {
        if place > 0 {
            out.push('/');
        }
        if is_plain(segment) {
            out.push_str(segment);
            continue;
        }
        out.push(MARK);
        for c in segment.chars() {
            if c.is_control() || c == '%' {
                let _ = write!(out, "%{:02X}", u32::from(c));
            } else {
                out.push(c);
            }
        }
    }
    Some(escape(out).into_owned())
}

/// Returns the original name of an object that the library has listed.
pub(crate) fn raw(listed: &str) -> Cow<'_, str> {
    if !listed.contains(MARK) {
        return listed.into();
    }
    let segment = |segment: &str| match segment.strip_prefix(MARK) {
        Some(other) => percent_decoded(other),
        None => segment.to_owned(),
    };
    listed.split('/').map(segment).collect::<Vec<_>>().join("/").into()
}

fn percent_decoded(text: &str) -> String {
    let mut pieces = text.split('%');
    let mut out = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let code = piece.get(..2).and_then(|code| u8::from_str_radix(code, 16).ok());
        out.extend(code.map(char::from));
        out.push_str(piece.get(2..).unwrap_or_default());
    }
    out
}

/// Converts an object name to a library path. Returns `None` for names that cannot be used in a request: `/a`, `a/../b`.
pub(crate) fn path(name: &str) -> Option<Path> {
    if let Ok(path) = Path::parse(name)
        && !name.is_empty()
        && path.as_ref() == name
    {
        return Some(path);
    }
    // A path built segment by segment may have empty segments, except for the first.
    let mut segments = name.split('/').map(PathPart::parse);
    let first = segments.next()?.ok().filter(|first| !first.as_ref().is_empty())?;
    segments.try_fold(Path::ROOT.join(first), |path, segment| Some(path.join(segment.ok()?)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn page(names: &[&str], more: &str) -> Bytes {
        let names = names.iter().map(|name| format!("<Contents><Key>{}</Key></Contents>", escape(*name)));
        format!("<ListBucketResult><Name>b</Name>{}{more}</ListBucketResult>", names.collect::<String>())
            .into()
    }

    #[test]
    fn names_come_through_the_library_as_they_are() {
        let names = ["a/b.csv", "a//b.csv", "/a.csv", "a/", "a/../b", "./a", "é & <x>/c\nd%", "//"];
        let checked = checked(page(&names, "")).unwrap();
        let mut rest = std::str::from_utf8(&checked).unwrap();
        for name in names {
            let (text, start) = text_of(rest, "<Key>").unwrap();
            let listed = unescape(text).unwrap().into_owned();
            // Parse the name as the library does.
            assert_eq!(Path::parse(&listed).unwrap().as_ref(), listed);
            assert_eq!(raw(&listed), name);
            rest = &rest[start..];
        }
    }

    #[test]
    fn a_page_without_odd_names_is_left_alone() {
        let whole = page(&["a", "b/c"], "<IsTruncated>false</IsTruncated>");
        assert_eq!(checked(whole.clone()).unwrap(), whole);
        let next = "<IsTruncated>true</IsTruncated><NextContinuationToken>x</NextContinuationToken>";
        assert!(checked(page(&["a"], next)).is_ok());
        assert!(checked(page(&["a"], "<IsTruncated>true</IsTruncated><NextMarker>a</NextMarker>")).is_err());
    }

    #[test]
    fn requests_name_what_can_be_named() {
        for name in ["a/b.csv", "a//b.csv", "a///b", "a b/ü"] {
            assert_eq!(path(name).unwrap().as_ref(), name);
        }
        for name in ["/a", "", "a/./b", "..", "a/\n"] {
            assert_eq!(path(name), None, "{name}");
        }
    }
}
