//! Detects UTF-8 text that is about to be decoded as another encoding. Most legacy encodings accept any bytes, and would turn
//! `é` into `Ã©` without an error.

use std::sync::Arc;

use encoding_rs::Encoding;
use stevedore_types::diagnostic::{Code, Diagnostic};
use stevedore_types::{Error, Result, remedy};

use crate::findings::Finding;
use crate::spec::DecodeSpec;

/// The number of non-ASCII characters needed to rule out that a multi-byte encoding is valid UTF-8 by chance. For other
/// encodings, one is enough.
const MULTI_BYTE_EVIDENCE: usize = 4;

/// Checks one file, until it has evidence either way.
#[derive(Debug, Default)]
pub(super) struct Utf8Check(Option<Open>);

#[derive(Debug)]
struct Open {
    spec: Arc<DecodeSpec>,
    file: String,
    /// The number of non-ASCII characters still needed.
    needed: usize,
    /// An incomplete character at the end of the previous piece.
    partial: Vec<u8>,
    is_at_start: bool,
    /// Whether all earlier pieces read the same in both encodings.
    was_ascii: bool,
}

impl Utf8Check {
    /// Creates the check for a file of a load. Queries are not checked.
    pub(super) fn new(spec: &Arc<DecodeSpec>, file: &str) -> Self {
        let encoding = Encoding::for_label(spec.format.encoding.as_bytes())
            .filter(|encoding| encoding.is_ascii_compatible() && *encoding != encoding_rs::UTF_8)
            .filter(|_| spec.findings.is_some() || spec.detects_utf8);
        Self(encoding.map(|encoding| Open {
            spec: Arc::clone(spec),
            file: file.to_owned(),
            needed: if encoding.is_single_byte() { 1 } else { MULTI_BYTE_EVIDENCE },
            partial: Vec::new(),
            is_at_start: true,
            was_ascii: true,
        }))
    }

    /// Consumes the next bytes of the file. Returns whether the file is to be read as UTF-8, starting with these bytes.
    ///
    /// # Errors
    /// Bad data if the text is UTF-8 and LOSSLESS is set. Without LOSSLESS, this is reported as a finding.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<bool> {
        let Some(mut open) = self.0.take() else { return Ok(false) };
        // A byte order mark overrides the encoding.
        if std::mem::take(&mut open.is_at_start) && Encoding::for_bom(bytes).is_some() {
            return Ok(false);
        }
        let can_switch = open.spec.detects_utf8 && open.was_ascii;
        if !(bytes.is_ascii() && open.partial.is_empty()) {
            open.was_ascii = false;
            open.partial.extend_from_slice(bytes);
            let valid = match std::str::from_utf8(&open.partial) {
                Ok(text) => text.len(),
                Err(error) if error.error_len().is_none() => error.valid_up_to(),
                Err(_) => return Ok(false),
            };
            let characters = open.partial.drain(..valid).filter(|byte| *byte >= 0xc0).count();
            open.needed = open.needed.saturating_sub(characters);
        }
        if open.needed > 0 {
            self.0 = Some(open);
        } else if can_switch {
            return Ok(true);
        } else if open.spec.cast.lossless {
            let encoding = &open.spec.format.encoding;
            return Err(Error::bad_data(format!(
                "the text is UTF-8, and reading it as {encoding} would garble it"
            ))
            .diagnosed(Diagnostic::from(Code::FILE_ERROR).with_option("ENCODING = 'UTF-8'"))
            .suggest(remedy!("load this file with `ENCODING = 'UTF-8'`")));
        } else {
            open.spec.report(Finding::GarbledUtf8, &open.file);
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use stevedore_types::file_format::{FileFormat, FormatKind};

    use super::*;

    fn is_refused(encoding: &str, pieces: &[&[u8]]) -> bool {
        let format = FileFormat { encoding: encoding.to_owned(), ..FileFormat::defaults(FormatKind::Csv) };
        let mut spec = DecodeSpec::new(format, Vec::new());
        (spec.cast.lossless, spec.findings) = (true, Some(Arc::default()));
        let mut check = Utf8Check::new(&Arc::new(spec), "a.csv");
        pieces.iter().any(|piece| check.push(piece).is_err())
    }

    #[test]
    fn utf_8_is_found_wherever_it_begins() {
        assert!(is_refused("latin1", &[b"id\n", b"Jos\xc3", b"\xa9\n"]));
        assert!(is_refused("GBK", &["北京".as_bytes(), "上海".as_bytes()]));
    }

    #[test]
    fn text_in_the_stated_encoding_passes() {
        assert!(!is_refused("latin1", &[b"Jos\xe9", b"\n", b"\xc3\xa9"]));
        assert!(!is_refused("GBK", &[b"\xc3\xa9\n"]));
        assert!(!is_refused("latin1", &["\u{feff}José".as_bytes()]));
        assert!(!is_refused("UTF-8", &["José".as_bytes()]));
    }
}
