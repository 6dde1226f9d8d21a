//! Streaming conversion from any WHATWG encoding to UTF-8.
//!
//! Takes bytes in pieces of any size, and emits UTF-8 without a byte order mark. With STRICT, UTF-8 passes through unchanged
//! and unchecked. The decoders validate each field that they use, so a bad byte rejects a row instead of the file. For the same
//! reason, with STRICT, invalid bytes in other encodings become `MALFORMED`, which is invalid UTF-8 too. REPLACE substitutes
//! U+FFFD. A byte order mark is more reliable than the encoding label and overrides any label. A UTF-8 mark is also removed
//! when the label is UTF-8.

use bytes::Bytes;
use encoding_rs::{CoderResult, Decoder, DecoderResult, Encoding, UTF_8};
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{EncodingErrorMode, FileFormat, FormatKind};
use stevedore_types::{Error, Result, remedy};

use crate::xml::tokens::declared_label;

/// The byte order mark of UTF-8.
pub(crate) const BOM: &[u8] = b"\xef\xbb\xbf";
/// Replaces invalid bytes. It never occurs in UTF-8, so it cannot be part of a delimiter.
const MALFORMED: u8 = 0xff;
/// The amount of text emitted at once.
const PIECE: usize = 256 << 10;
/// The number of leading bytes that are searched for an XML declaration.
const PROLOG_BYTES: usize = 256;
/// The number of leading bytes that are searched for the zeros of UTF-16.
const ZERO_SEARCH_BYTES: usize = 4096;

/// Returns the UTF-16 variant whose byte order mark starts `head`. These bytes never occur in UTF-8.
pub(crate) fn utf_16(head: &[u8]) -> Option<&'static Encoding> {
    Encoding::for_bom(head).map(|(encoding, _)| encoding).filter(|encoding| *encoding != UTF_8)
}

fn encoding(label: &str) -> Result<&'static Encoding> {
    Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(|| {
        Error::invalid(format!("option ENCODING is '{label}', which is not a known character encoding")).hint(
            "any label of the WHATWG encoding standard is allowed, such as UTF-8, ISO-8859-1, GBK, UTF-16LE",
        )
    })
}

/// Returns the canonical name for an encoding label, such as `Big5`. The label must have been validated.
pub(crate) fn encoding_name(label: &str) -> &'static str {
    Encoding::for_label_no_replacement(label.as_bytes()).unwrap_or(UTF_8).name()
}

/// The remedy for text that is not valid in the encoding that it is read in. Its encoding is only an example.
pub fn encoding_advice() -> Note {
    let text = remedy!("state the file's encoding, for example `ENCODING = 'windows-1252'`");
    Note::suggesting(Code::INVALID_ENCODING, text)
}

/// The error for a file that has bytes on `line` which are not valid in the encoding with this label.
pub(crate) fn invalid_encoding(line: u64, label: &str) -> Error {
    encoding_error(line, &format!("is not valid {}", encoding_name(label)), encoding_advice())
}

fn encoding_error(line: u64, cause: &str, advice: Note) -> Error {
    // A file's status keeps only the message, so the remedy is not a hint.
    Error::bad_data(format!("line {line} {cause}; {advice}")).diagnosed(advice.diagnostic.with_line(line))
}

/// Refuses a file that starts like UTF-16 without a byte order mark. Its ASCII characters are valid UTF-8, and would load with a
/// NUL beside each.
pub(crate) fn refuse_unmarked_utf_16(head: &[u8]) -> Result<()> {
    let head = &head[..head.len().min(ZERO_SEARCH_BYTES) & !1];
    if head.len() < 4 || memchr::memchr(0, head).is_none() || Encoding::for_bom(head).is_some() {
        return Ok(());
    }
    let count_zeros = |first: usize| head.iter().skip(first).step_by(2).filter(|byte| **byte == 0).count();
    let (even, odd, pairs) = (count_zeros(0), count_zeros(1), head.len() / 2);
    if even.max(odd) * 10 <= pairs * 6 || even.min(odd) * 10 >= pairs {
        return Ok(());
    }
    let example = if odd > even { "UTF-16LE" } else { "UTF-16BE" };
    let advice = remedy!("state the file's encoding, for example `ENCODING = '{}'`", example);
    let cause = "has NUL bytes as in UTF-16, but no byte order mark";
    Err(encoding_error(1, cause, Note::suggesting(Code::INVALID_ENCODING, advice)))
}

/// Whether an encoding reads ASCII as UTF-8 does, and any other UTF-8 text differently.
pub(crate) fn is_legacy(encoding: &'static Encoding) -> bool {
    encoding.is_ascii_compatible() && encoding != UTF_8
}

/// The note for valid UTF-8 beyond ASCII that is read in a legacy encoding.
pub(crate) fn garbled_text(label: &str) -> Note {
    let text = remedy!("the text is UTF-8, and reading it as {} garbles it; use `ENCODING = 'UTF-8'`", label);
    Note::suggesting(Code::GARBLED_TEXT, text)
}

/// Converts a stream to UTF-8.
pub struct Transcoder {
    label: String,
    strict: bool,
    /// `None` for UTF-8 that passes through.
    decoder: Option<Decoder>,
    /// The first bytes, buffered while they could still be a byte order mark (pass-through only).
    head: Option<Vec<u8>>,
    /// The first bytes of an XML file, buffered until its declaration has been read.
    prolog: Option<Vec<u8>>,
    buffer: Vec<u8>,
}

impl std::fmt::Debug for Transcoder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transcoder").field("label", &self.label).finish_non_exhaustive()
    }
}

impl Transcoder {
    /// Creates a transcoder for an encoding label.
    ///
    /// # Errors
    /// Same as [`check_encoding`].
    pub fn new(label: &str, mode: EncodingErrorMode) -> Result<Self> {
        let encoding = encoding(label)?;
        let strict = mode == EncodingErrorMode::Strict;
        let decoder = match encoding == UTF_8 {
            true if strict => None,
            true => Some(encoding.new_decoder_with_bom_removal()),
            false => Some(encoding.new_decoder()),
        };
        Ok(Self {
            label: label.to_owned(),
            strict,
            head: decoder.is_none().then(Vec::new),
            prolog: None,
            decoder,
            buffer: Vec::new(),
        })
    }

    /// Creates the transcoder for a file. XML is read in its declared encoding, unless the format sets one.
    pub(crate) fn for_format(format: &FileFormat) -> Result<Self> {
        let prolog = (format.kind == FormatKind::Xml && !format.is_explicit("ENCODING")).then(Vec::new);
        Ok(Self { prolog, ..Self::new(&format.encoding, format.encoding_error_mode)? })
    }

    /// Switches to the declared encoding, and converts the buffered bytes.
    fn end_prolog(&mut self, each: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let Some(mut prolog) = self.prolog.take() else { return Ok(()) };
        // Some programs add a byte order mark to text that has one.
        while let Some((_, mark)) = Encoding::for_bom(&prolog)
            && prolog[mark..].starts_with(&prolog[..mark])
        {
            prolog.drain(..mark);
        }
        if let Some(label) = declared_label(&prolog) {
            let declared = encoding(&label).map_err(|_| {
                Error::bad_data(format!("the declared encoding '{label}' is not supported"))
                    .hint("set ENCODING, or convert the file to UTF-8")
            })?;
            (self.decoder, self.head) = (Some(declared.new_decoder()), None);
        }
        self.push(&prolog, each)
    }

    /// Returns the next bytes without copying if they need no conversion. On `None`, pass them to [`Transcoder::push`].
    pub fn pass(&mut self, input: &Bytes) -> Option<Bytes> {
        match &self.head {
            _ if self.decoder.is_some() || self.prolog.is_some() => None,
            None => Some(input.clone()),
            Some(head) if head.is_empty() && input.len() >= BOM.len() && utf_16(input).is_none() => {
                self.head = None;
                Some(if input.starts_with(BOM) { input.slice(BOM.len()..) } else { input.clone() })
            }
            Some(_) => None,
        }
    }

    /// Consumes bytes and emits the text decoded so far.
    ///
    /// # Errors
    /// Errors from `each`.
    pub fn push(&mut self, input: &[u8], each: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        if let Some(prolog) = &mut self.prolog {
            let (first, rest) = input.split_at(input.len().min(PROLOG_BYTES - prolog.len()));
            prolog.extend_from_slice(first);
            if rest.is_empty() {
                return Ok(());
            }
            return self.end_prolog(each).and_then(|()| self.push(rest, each));
        }
        if self.decoder.is_some() {
            return self.decode(input, false, each);
        }
        let Some(head) = &mut self.head else { return each(input) };
        let missing = BOM.len() - head.len();
        let (first, rest) = input.split_at(missing.min(input.len()));
        head.extend_from_slice(first);
        if let Some(encoding) = utf_16(head) {
            self.decoder = Some(encoding.new_decoder());
            let head = self.head.take().unwrap_or_default();
            self.decode(&head, false, each)?;
            return self.decode(rest, false, each);
        }
        let is_begun = |mark: &[u8]| mark.starts_with(head) && head.len() < mark.len();
        if is_begun(BOM) || is_begun(b"\xff\xfe") || is_begun(b"\xfe\xff") {
            return Ok(());
        }
        let head = self.head.take().unwrap_or_default();
        if head != BOM {
            each(&head)?;
        }
        if rest.is_empty() { Ok(()) } else { each(rest) }
    }

    /// Ends the stream. A truncated character counts as invalid.
    ///
    /// # Errors
    /// Same as [`Transcoder::push`].
    pub fn finish(&mut self, each: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        self.end_prolog(each)?;
        if self.decoder.is_some() {
            return self.decode(&[], true, each);
        }
        match self.head.take() {
            Some(head) if !head.is_empty() => each(&head),
            _ => Ok(()),
        }
    }

    fn decode(
        &mut self,
        mut input: &[u8],
        last: bool,
        each: &mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        let Some(decoder) = &mut self.decoder else { return Ok(()) };
        self.buffer.resize(PIECE, 0);
        let mut filled = 0;
        loop {
            // Reserve the last byte for MALFORMED.
            let space = &mut self.buffer[filled..PIECE - 1];
            let (result, read, written) = if self.strict {
                decoder.decode_to_utf8_without_replacement(input, space, last)
            } else {
                let (result, read, written, _) = decoder.decode_to_utf8(input, space, last);
                let result = match result {
                    CoderResult::InputEmpty => DecoderResult::InputEmpty,
                    CoderResult::OutputFull => DecoderResult::OutputFull,
                };
                (result, read, written)
            };
            input = &input[read..];
            filled += written;
            if matches!(result, DecoderResult::Malformed(..)) {
                self.buffer[filled] = MALFORMED;
                filled += 1;
            }
            let ended = result == DecoderResult::InputEmpty;
            // The decoder needs space for its longest character.
            if filled > 0 && (ended || filled + 64 > PIECE || result == DecoderResult::OutputFull) {
                each(&self.buffer[..filled])?;
                filled = 0;
            }
            if ended {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn transcode(label: &str, mode: EncodingErrorMode, input: &[u8], piece: usize) -> Result<String> {
        let mut out = Vec::new();
        let mut each = |text: &[u8]| {
            out.extend_from_slice(text);
            Ok(())
        };
        let mut transcoder = Transcoder::new(label, mode)?;
        for piece in input.chunks(piece) {
            transcoder.push(piece, &mut each)?;
        }
        transcoder.finish(&mut each)?;
        Ok(String::from_utf8_lossy(&out).into_owned())
    }

    #[test]
    fn encodings_become_utf8_however_they_are_cut() {
        let utf16: Vec<u8> = "\u{feff}aé😀".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for piece in [1, 2, 3, 100] {
            for (label, input, text) in [
                ("latin1", &b"caf\xe9"[..], "café"),
                ("gbk", b"\xc4\xe3\xba\xc3", "你好"),
                ("Shift_JIS", b"\x93\xfa", "日"),
                ("utf-16le", &utf16, "aé😀"),
                ("UTF-8", b"\xef\xbb\xbfa", "a"),
                ("utf8", b"\xef\xbb", "\u{fffd}"),
                ("utf8", "\u{feff}".as_bytes(), ""),
                ("utf8", "ab\u{feff}".as_bytes(), "ab\u{feff}"),
                ("utf8", b"", ""),
            ] {
                assert_eq!(
                    transcode(label, EncodingErrorMode::Strict, input, piece).unwrap(),
                    text,
                    "{label} by {piece}"
                );
            }
            assert_eq!(
                transcode("utf-8", EncodingErrorMode::Replace, b"a\xffb", piece).unwrap(),
                "a\u{fffd}b"
            );
        }
    }

    #[test]
    fn bytes_that_are_no_text_leave_the_rest_readable() {
        let bytes = |label: &str, input: &[u8], piece: usize| {
            let mut out = Vec::new();
            let mut each = |text: &[u8]| {
                out.extend_from_slice(text);
                Ok(())
            };
            let mut transcoder = Transcoder::new(label, EncodingErrorMode::Strict).unwrap();
            input.chunks(piece).for_each(|piece| transcoder.push(piece, &mut each).unwrap());
            transcoder.finish(&mut each).unwrap();
            out
        };
        for piece in [1, 2, 3, 100] {
            for (label, input, text) in [
                ("gbk", &b"\xc4\xe3,\xff\xff\n\xba\xc3"[..], &b"\xe4\xbd\xa0,\xff\xff\n\xe5\xa5\xbd"[..]),
                // The line break is kept even though the character before it is truncated.
                ("gbk", b"a\x81\nb", b"a\xff\nb"),
                ("utf-16le", b"a\0\0\xd8b\0", b"a\xffb"),
                ("utf-16le", b"a\0b", b"a\xff"),
                ("Shift_JIS", b"\x93", b"\xff"),
            ] {
                assert_eq!(bytes(label, input, piece), text, "{label} by {piece}");
            }
        }
        let bad = vec![0xff; 3 * PIECE];
        assert_eq!(bytes("gbk", &bad, bad.len()), bad);
    }

    #[test]
    fn a_byte_order_mark_wins_over_the_label() {
        let big: Vec<u8> = "\u{feff}aé".encode_utf16().flat_map(u16::to_be_bytes).collect();
        for piece in [1, 2, 100] {
            for (label, input) in
                [("utf-16", &big[..]), ("utf-16le", &big), ("utf-8", &big), ("gbk", "\u{feff}aé".as_bytes())]
            {
                assert_eq!(
                    transcode(label, EncodingErrorMode::Strict, input, piece).unwrap(),
                    "aé",
                    "{label}"
                );
            }
        }
    }

    #[test]
    fn labels_are_checked() {
        for label in ["klingon", "replacement"] {
            assert!(encoding(label).unwrap_err().to_string().contains("ENCODING"), "{label}");
        }
        encoding("windows-1252").unwrap();
        assert_eq!(["utf8", "gb2312", "latin1"].map(encoding_name), ["UTF-8", "GBK", "windows-1252"]);
    }
}
