//! Identifies a file by its bytes, regardless of its name: its format, codec and encoding, or that it is not a data file.

use std::borrow::Cow;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::{Error, Result};

use super::Head;
use crate::charset::{decode_legacy, likely_encoding};
use crate::decompress::{ContentHead, HeadReader, binary_format, parquet_codec};
use crate::limits::DecompressLimits;
use crate::xlsx::is_declared_workbook;

/// The number of bytes of text that are examined.
pub(super) const TEXT_BYTES: usize = 256 << 10;

/// The beginning of a file's text.
#[derive(Debug)]
pub(super) struct Text {
    /// The text as UTF-8 without a byte order mark. Invalid bytes are replaced with U+FFFD.
    pub(super) text: String,
    /// Whether this is the whole file.
    pub(super) is_whole: bool,
    /// The encoding, unless it is UTF-8 or given by a byte order mark.
    pub(super) encoding: Option<&'static str>,
    /// The first line with bytes that are invalid in that encoding, and their likely encoding.
    pub(super) malformed: Option<(usize, &'static str)>,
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
    let Some(mut reader) = HeadReader::open(head, asked, DecompressLimits::default(), TEXT_BYTES, 1)? else {
        return Ok((
            Cow::Borrowed(&bytes[..bytes.len().min(TEXT_BYTES)]),
            is_whole && bytes.len() <= TEXT_BYTES,
        ));
    };
    let mut first = ContentHead::default();
    if reader.push(bytes, is_whole, &mut |head| first = head)? {
        reader.stop(&mut |head| first = head);
    }
    Ok((Cow::Owned(first.bytes), first.is_whole))
}

/// Detects UTF-16 without a byte order mark, in which half of the bytes are zeros.
fn utf_16(bytes: &[u8]) -> Option<&'static Encoding> {
    let head = &bytes[..bytes.len().min(4096) & !1];
    memchr::memchr(0, head)?;
    let zeros = |first: usize| head.iter().skip(first).step_by(2).filter(|byte| **byte == 0).count();
    let (even, odd, pairs) = (zeros(0), zeros(1), head.len() / 2);
    match pairs {
        0 | 1 => None,
        _ if odd * 10 > pairs * 6 && even * 10 < pairs => Some(UTF_16LE),
        _ if even * 10 > pairs * 6 && odd * 10 < pairs => Some(UTF_16BE),
        _ => None,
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
    let says = |option: &str| asked.filter(|asked| asked.explicit.iter().any(|set| set == option));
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
    let known = says("ENCODING").and_then(|asked| Encoding::for_label(asked.encoding.as_bytes()));
    let by_mark = Encoding::for_bom(&text).map(|(encoding, _)| encoding);
    let unmarked = known.or_else(|| by_mark.is_none().then(|| utf_16(&text)).flatten());
    let encoding = by_mark.or(unmarked).unwrap_or(UTF_8);
    // A character that is truncated by the end of the sample is not an encoding error.
    let end = if is_whole { text.len() } else { whole_characters(encoding, &text) };
    let (decoded, _, malformed) = encoding.decode(&text[..end]);
    let malformed = malformed.then(|| {
        let before = decoded.find('\u{fffd}').unwrap_or_default();
        let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
        detector.feed(&text[..end], is_whole);
        let likely = likely_encoding(detector.guess(None, Utf8Detection::Deny), &text[..end]);
        (1 + memchr::memchr_iter(b'\n', &decoded.as_bytes()[..before]).count(), likely)
    });
    let likely = malformed.filter(|_| by_mark.or(unmarked).is_none()).map(|(_, likely)| likely);
    let legacy = likely.and_then(|likely| decode_legacy(likely, &text, is_whole));
    let encoding = legacy.as_ref().and(likely).or(unmarked.filter(|_| known.is_none()).map(Encoding::name));
    Ok(Content::Text(Box::new(Text {
        text: legacy.unwrap_or_else(|| without_repeated_marks(&decoded).to_owned()),
        is_whole,
        encoding,
        malformed,
    })))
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
        for (bytes, kind) in [(&b"PAR1\x15"[..], FormatKind::Parquet), (b"Obj\x01", FormatKind::Avro)] {
            assert!(
                matches!(content("a.csv", bytes, false, None).unwrap(), Content::Columnar(k) if k == kind)
            );
        }
        for (bytes, said) in [
            (&b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"[..], "workbook"),
            (b"7z\xbc\xaf", "7z archive"),
            (b"%PDF-1.7", "PDF"),
        ] {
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
    fn encodings_are_told_by_marks_zeros_or_not_at_all() {
        let wide: Vec<u8> = "name,city\nÅsa,Malmö\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let found = text("a.csv", &wide);
        assert_eq!((found.text.as_str(), found.encoding), ("name,city\nÅsa,Malmö\n", Some("UTF-16LE")));
        let marked = [&b"\xff\xfe"[..], &wide].concat();
        assert_eq!(text("a.csv", &marked).encoding, None);
        assert_eq!(text("a.csv", &marked).text, found.text);
        let latin = text("a.csv", b"name\nMalm\xf6\n");
        assert_eq!((latin.encoding, latin.malformed), (Some("windows-1252"), Some((2, "windows-1252"))));
        let cut = content("a.csv", "a,ö".as_bytes().split_last().unwrap().1, false, None).unwrap();
        assert!(matches!(cut, Content::Text(text) if text.malformed.is_none() && text.text == "a,"));
    }
}
