//! Reports the encoding of a text, and whether the text has enough letters outside ASCII to prove it.

use std::collections::HashSet;

use encoding_rs::WINDOWS_1252;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FormatKind;
use stevedore_types::remedy;

use super::content::Text;
use super::evidence::proof;
use super::guesses::{doubt, guess};
use super::{Confidence, SniffResult, option_text, set};
use crate::xml::tokens::declared_label;

/// Distinct words with this many bytes outside ASCII, in UTF-8, prove a legacy encoding.
const PROVING_BYTES: usize = 24;

/// Sets the encoding if the default would not find it.
pub(super) fn detect(look: &mut SniffResult, text: &Text) -> Vec<Note> {
    if look.format.kind == FormatKind::Xml && declared_label(text.text.as_bytes()).is_some() {
        return Vec::new();
    }
    if let Some(encoding) = text.encoding {
        look.format.encoding = encoding.to_owned();
        set(&mut look.format, "ENCODING");
    }
    let proof = || proof(&option_text(&look.format, "ENCODING"));
    let is_table = look.format.kind.is_delimited();
    let Some((line, likely)) = text.malformed else {
        let unmarked = text.encoding.map(|encoding| {
            guess(remedy!(
                "there is no byte order mark, so the encoding is assumed to be {}; to override it, \
                 use an option such as `ENCODING = 'UTF-8'`",
                encoding
            ))
        });
        let is_proven = is_table && (text.encoding.is_some() || !text.text.is_ascii());
        return unmarked.into_iter().chain(is_proven.then(proof)).collect();
    };
    let assumption = format!("line {line} is not valid UTF-8, so the encoding is assumed to be {likely}");
    let assumed = Note::new(Code::FORMAT_GUESS, format!("{assumption}; set ENCODING to override it"));
    let notes = if text.encoding != Some(likely) {
        vec![guess(remedy!(
            "line {} is not valid {}; try `ENCODING = '{}'` and check that non-ASCII text is correct",
            line,
            if look.format.is_explicit("ENCODING") { look.format.encoding.as_str() } else { "UTF-8" },
            likely
        ))]
    } else if is_table && has_enough_letters(&text.text) {
        vec![assumed, proof()]
    } else if is_table && likely != WINDOWS_1252.name() {
        vec![doubt(remedy!(
            "{}, but few words show that; if letters are wrong, use another one, such as `ENCODING = 'windows-1252'`",
            assumption
        ))]
    } else {
        vec![assumed]
    };
    (look.confidence, look.likely_encoding) = (Confidence::Unsure, Some(likely));
    notes
}

fn has_enough_letters(text: &str) -> bool {
    let (mut words, mut bytes) = (HashSet::new(), 0);
    let candidates = text.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_ascii());
    candidates.filter(|word| words.insert(*word)).any(|word| {
        bytes += word.bytes().filter(|byte| !byte.is_ascii()).count();
        bytes >= PROVING_BYTES
    })
}
