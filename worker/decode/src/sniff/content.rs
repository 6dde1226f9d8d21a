//! Identifies a file by its bytes, regardless of its name: its format and codec, or that it is not a data file. Decodes its
//! text by the byte order mark, else ENCODING or the XML declaration, else as UTF-8.

use std::borrow::Cow;

use bytes::Bytes;
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use stevedore_types::file_format::{EncodingErrorMode, FileFormat, FormatKind};
use stevedore_types::{Error, ErrorKind, Result};

use super::Head;
use crate::charset::{is_legacy, refuse_unmarked_utf_16};
use crate::decompress::{
    ContentHead, HeadLimits, StoredFile, binary_format, is_packed, parquet_codec, read_heads,
};
use crate::limits::DecompressLimits;
use crate::xlsx::is_declared_workbook;
use crate::xml::tokens::declared_label;

/// The number of bytes of text that are examined.
pub(super) const TEXT_BYTES: usize = 256 << 10;

/// The beginning of a file's text.
#[derive(Debug)]
pub(super) struct Text {
    /// The text as UTF-8 without a byte order mark. Invalid bytes are replaced with U+FFFD.
    pub(super) text: String,
    /// Whether this is the whole file.
    pub(super) is_whole: bool,
    /// Whether some bytes were replaced.
    pub(super) is_malformed: bool,
    /// The first line that is not valid UTF-8, if nothing states an encoding.
    pub(super) invalid_line: Option<u64>,
    /// Whether UTF-8 beyond ASCII was decoded in a legacy ENCODING.
    pub(super) is_garbled: bool,
}

impl Text {
    /// Returns the first `bytes` of the text, or slightly fewer.
    pub(super) fn prefix(&self, bytes: usize) -> Self {
        let text = &self.text[..self.text.floor_char_boundary(bytes)];
        Self { text: text.to_owned(), is_whole: self.is_whole && text.len() == self.text.len(), ..*self }
    }
}

/// The kind of content that the first bytes indicate.
#[derive(Debug)]
pub(super) enum Content {
    /// A format with its own schema.
    Columnar(FormatKind),
    Text(Box<Text>),
}

/// Signatures of files that users mistake for tabular text, each with a description and a remedy.
const FOREIGN: &[(&[u8], &str, &str)] = &[
    (b"%PDF", "a PDF document", "export the table as CSV and load that file"),
    (b"SQLite format 3\0", "an SQLite database", "export the table as CSV and load that file"),
    (b"\x89PNG", "an image", "load only the data files"),
    (b"version https://git-lfs.", "a Git LFS pointer", "fetch the file with git lfs pull"),
];

fn foreign(what: &str, hint: &str) -> Error {
    Error::bad_data(format!("it is {what}, not tabular data")).hint(hint)
}

/// Returns the start of a file's content, or of the first member of an archive. The flag is true if that is all of it.
fn unpacked<'a>(head: Head<'a>, asked: Option<&FileFormat>) -> Result<(Cow<'a, [u8]>, bool)> {
    let Head { bytes, is_whole, .. } = head;
    if !is_packed(head, asked)? {
        return Ok((
            Cow::Borrowed(&bytes[..bytes.len().min(TEXT_BYTES)]),
            is_whole && bytes.len() <= TEXT_BYTES,
        ));
    }
    let stored = Bytes::copy_from_slice(bytes);
    let spill_dir = std::env::temp_dir();
    let file = StoredFile::from_head(&stored, bytes.len() as u64 + u64::from(!is_whole), &spill_dir);
    let limits =
        HeadLimits { decompress: DecompressLimits::default(), max_bytes: TEXT_BYTES, max_members: 1 };
    let mut first = ContentHead::default();
    match read_heads(file, head.name, asked, limits, &mut |head| first = head) {
        Err(error) if error.kind() != ErrorKind::Cancelled => Err(error),
        _ => Ok((Cow::Owned(first.bytes), first.is_whole)),
    }
}

/// Examines the first bytes of a file. `asked` holds the options that the user set.
///
/// # Errors
/// Bad data if the file is not tabular. The error says what it is.
pub(super) fn content(
    name: &str,
    bytes: &[u8],
    is_whole: bool,
    asked: Option<&FileFormat>,
) -> Result<Content> {
    if let Some(kind) = binary_format(bytes).or_else(|| parquet_codec(bytes).map(|_| FormatKind::Parquet)) {
        return Ok(Content::Columnar(kind));
    }
    if is_declared_workbook(bytes, asked) {
        return Ok(Content::Columnar(FormatKind::Xlsx));
    }
    if let Some((_, what, hint)) = FOREIGN.iter().find(|(magic, ..)| bytes.starts_with(magic)) {
        return Err(foreign(what, hint));
    }
    let (text, is_whole) = unpacked(Head { name, bytes, is_whole }, asked)?;
    let stated = asked.filter(|asked| asked.is_explicit("ENCODING")).map(|asked| asked.encoding.clone());
    let label = stated.clone().or_else(|| declared_label(&text));
    if label.is_none() {
        refuse_unmarked_utf_16(&text)?;
    }
    let by_mark = Encoding::for_bom(&text).map(|(encoding, _)| encoding);
    let by_label = label.as_ref().and_then(|label| Encoding::for_label(label.as_bytes()));
    let encoding = by_mark.or(by_label).unwrap_or(UTF_8);
    // A character that is truncated by the end of the sample is not an encoding error.
    let whole = |encoding| if is_whole { &text[..] } else { &text[..whole_characters(encoding, &text)] };
    let (decoded, _, is_malformed) = encoding.decode(whole(encoding));
    let replaces = asked.is_some_and(|asked| asked.encoding_error_mode == EncodingErrorMode::Replace);
    let needs_encoding = is_malformed && by_mark.is_none() && label.is_none() && !replaces;
    let is_garbled = stated.is_some()
        && is_legacy(encoding)
        && std::str::from_utf8(whole(UTF_8)).is_ok_and(|text| !text.is_ascii());
    Ok(Content::Text(Box::new(Text {
        text: without_repeated_marks(&decoded).to_owned(),
        is_whole,
        is_malformed,
        invalid_line: needs_encoding.then(|| first_invalid_line(&text)),
        is_garbled,
    })))
}

fn first_invalid_line(bytes: &[u8]) -> u64 {
    let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let line_end = if bytes.contains(&b'\n') { b'\n' } else { b'\r' };
    1 + memchr::memchr_iter(line_end, valid.as_bytes()).count() as u64
}

/// In other text than XML, a second byte order mark is a part of the first value.
fn without_repeated_marks(text: &str) -> &str {
    Some(text.trim_start_matches('\u{feff}')).filter(|rest| rest.starts_with('<')).unwrap_or(text)
}

/// Returns the end of the last complete character of a sample.
fn whole_characters(encoding: &'static Encoding, text: &[u8]) -> usize {
    if encoding == UTF_8 {
        return match std::str::from_utf8(text) {
            Err(error) if error.error_len().is_none() => error.valid_up_to(),
            _ => text.len(),
        };
    }
    if encoding == UTF_16LE || encoding == UTF_16BE { text.len() & !1 } else { text.len() }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn text(name: &str, bytes: &[u8]) -> Text {
        match content(name, bytes, true, None).unwrap() {
            Content::Text(text) => *text,
            Content::Columnar(kind) => panic!("{kind}"),
        }
    }

    #[test]
    fn formats_are_told_by_their_bytes() {
        for (bytes, kind) in [
            (&b"PAR1\x15"[..], FormatKind::Parquet),
            (b"Obj\x01", FormatKind::Avro),
            (b"\xd0\xcf\x11\xe0", FormatKind::Xlsx),
        ] {
            assert!(
                matches!(content("a.csv", bytes, false, None).unwrap(), Content::Columnar(k) if k == kind)
            );
        }
        for (bytes, said) in [(&b"7z\xbc\xaf"[..], "7z archive"), (b"%PDF-1.7", "PDF")] {
            let error = content("a.csv", bytes, false, None).unwrap_err().to_string();
            assert!(error.contains(said), "{error}");
        }
    }

    #[test]
    fn codecs_are_told_by_their_bytes_where_they_have_some() {
        let packed = zstd::encode_all(&b"a,b\n1,2\n"[..], 1).unwrap();
        assert_eq!(text("a.csv", &packed).text, "a,b\n1,2\n");
        for plain in ["a,b\n", "ORCID,name\n"] {
            assert_eq!(text("a.csv.gz", plain.as_bytes()).text, plain);
        }
    }

    #[test]
    fn a_character_that_the_sample_cuts_is_not_an_error() {
        let cut = content("a.csv", "a,ö".as_bytes().split_last().unwrap().1, false, None).unwrap();
        assert!(matches!(cut, Content::Text(text) if !text.is_malformed && text.text == "a,"));
    }
}
