//! Stops text that would load as other characters without an error: UTF-16 that is read as UTF-8, and UTF-8 that is read in a
//! legacy encoding. Most of those accept any bytes, and turn `é` into `Ã©`.

use std::sync::Arc;

use encoding_rs::Encoding;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};

use crate::charset::{garbled_text, is_legacy, refuse_unmarked_utf_16};
use crate::spec::DecodeSpec;

/// Checks one file, up to its first bytes outside ASCII.
#[derive(Debug)]
pub(super) struct Utf8Check {
    spec: Arc<DecodeSpec>,
    is_at_start: bool,
    /// Whether this is a load in a legacy encoding that has had only ASCII so far. Queries read what their format states.
    is_undecided: bool,
    /// An incomplete character at the end of the previous piece.
    partial: Vec<u8>,
}

impl Utf8Check {
    pub(super) fn new(spec: &Arc<DecodeSpec>) -> Self {
        let is_undecided = spec.findings.is_some()
            && Encoding::for_label(spec.format.encoding.as_bytes()).is_some_and(is_legacy);
        Self { spec: Arc::clone(spec), is_at_start: true, is_undecided, partial: Vec::new() }
    }

    /// Consumes the next bytes of the file.
    ///
    /// # Errors
    /// Bad data for such text. If ON_WARNING allows garbled text, that is only noted.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<()> {
        let format = &self.spec.format;
        if !bytes.is_empty() && std::mem::take(&mut self.is_at_start) {
            self.is_undecided &= Encoding::for_bom(bytes).is_none();
            if !format.is_explicit("ENCODING") && format.encoding.eq_ignore_ascii_case("UTF-8") {
                refuse_unmarked_utf_16(bytes)?;
            }
        }
        if !self.is_undecided || bytes.is_ascii() && self.partial.is_empty() {
            return Ok(());
        }
        self.partial.extend_from_slice(bytes);
        let valid = match std::str::from_utf8(&self.partial) {
            Ok(text) => text.len(),
            Err(error) if error.error_len().is_none() => error.valid_up_to(),
            Err(_) => {
                (self.is_undecided, self.partial) = (false, Vec::new());
                return Ok(());
            }
        };
        if self.partial.drain(..valid).as_slice().is_ascii() {
            return Ok(());
        }
        (self.is_undecided, self.partial) = (false, Vec::new());
        let note = garbled_text(&format.encoding);
        let on_warning = &self.spec.contract.rules.on_warning;
        // A note would be judged at the end of the file, after garbled names and values have caused errors that mislead.
        if on_warning.applies_to(&Code::GARBLED_TEXT) {
            return Err(Error::bad_data(on_warning.cause(&note)).diagnosed(note.diagnostic));
        }
        self.spec.report_note(note);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use stevedore_types::file_format::{FileFormat, FormatKind};
    use stevedore_types::load_rules::{OnWarning, WarningAction};

    use super::*;
    use crate::binding::Contract;

    /// The option that the error suggests.
    fn refusal(encoding: &str, pieces: &[&[u8]]) -> Option<String> {
        let format = FileFormat { encoding: encoding.to_owned(), ..FileFormat::defaults(FormatKind::Csv) };
        let mut spec = DecodeSpec::new(format, Vec::new());
        let mut contract = Contract::default();
        contract.rules.on_warning = OnWarning { action: WarningAction::Abort, ..OnWarning::default() };
        (spec.contract, spec.findings) = (Arc::new(contract), Some(Arc::default()));
        let mut check = Utf8Check::new(&Arc::new(spec));
        let error = pieces.iter().find_map(|piece| check.push(piece).err())?;
        let diagnostic = error.diagnostic().unwrap();
        Some(format!("{}: {}", diagnostic.code.as_str(), diagnostic.option.as_ref().unwrap()))
    }

    #[test]
    fn utf_8_in_a_legacy_encoding_is_held_wherever_it_begins() {
        let held = Some("garbled_text: ENCODING = 'UTF-8'".to_owned());
        assert_eq!(refusal("latin1", &[b"id\n", b"Jos\xc3", b"\xa9\n"]), held);
        assert_eq!(refusal("windows-1250", &["Plzeň".as_bytes()]), held);
        assert_eq!(refusal("GBK", &["你好".as_bytes()]), held);
    }

    #[test]
    fn utf_16_needs_a_mark_or_its_encoding() {
        let refused = Some("invalid_encoding: ENCODING = 'UTF-16BE'".to_owned());
        assert_eq!(refusal("UTF-8", &[b"\0i\0d\0\n"]), refused);
        assert_eq!(refusal("UTF-16BE", &[b"\0i\0d\0\n"]), None);
        assert_eq!(refusal("UTF-8", &[b"\xfe\xff\0i\0d\0\n"]), None);
        assert_eq!(refusal("UTF-8", &[b"1,a\0b\n"]), None);
    }

    #[test]
    fn text_in_the_stated_encoding_passes() {
        assert_eq!(refusal("latin1", &[b"Jos\xe9", b"\n", b"\xc3\xa9"]), None);
        assert_eq!(refusal("windows-1250", &[b"Plze\xf2", b"\n"]), None);
        assert_eq!(refusal("GBK", &[b"\xc4\xe3\xba\xc3\n"]), None);
        assert_eq!(refusal("latin1", &["\u{feff}José".as_bytes()]), None);
        assert_eq!(refusal("UTF-8", &["José".as_bytes()]), None);
    }
}
