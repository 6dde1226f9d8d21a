//! Format detection: chooses a file's format and options from its first bytes.
//!
//! Takes the file's name, its first bytes, and the options that the user set, which always take precedence. Returns a
//! [`FileFormat`] with the non-default options set, a confidence level and the reasons. It is pure: no I/O and no clock. It
//! guesses options but never values: an ambiguous value (`01/02/2024`) is left unchanged, with a note that names the option.
//!
//! `content` detects formats and codecs, and never guesses an encoding. `json` (with `wrapper`), `xml` and `delimited` handle text. For the last,
//! `separators` (with `spaces` and `escapes`) tries the usual delimiters and quotes on the first records, and `other_dialects`
//! any symbol. `table_top`, `title` and `first_line` find the table's first record and whether it is a header, `values` detects
//! decimal commas and date order, and `guesses` reports what is uncertain. `non_tabular` identifies text that is not a table.
//! `difference` finds the option that a failed statement should have set.

mod cells;
mod content;
mod delimited;
mod difference;
mod escapes;
mod evidence;
mod first_line;
mod fixed_width;
mod footer;
mod guesses;
mod json;
mod keyed_records;
mod logs;
mod long_delimiters;
mod non_tabular;
mod other_dialects;
mod records;
mod reports;
mod separators;
pub(crate) mod sheet;
mod spaces;
mod stray_quotes;
mod table_top;
mod title;
mod values;
pub(crate) mod wrapper;
mod xml;

use content::{Content, Text};
pub use difference::difference;
pub use footer::TAIL_BYTES;
pub(crate) use footer::{skipped_row, unskipped_footer};
pub use logs::keep_log_fields;
pub use non_tabular::NonTabular;
use stevedore_types::Result;
use stevedore_types::diagnostic::setting::Settings;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{FileFormat, FormatKind};
use strum::IntoStaticStr;

use crate::charset::{garbled_text, invalid_encoding};

/// The number of leading bytes of a file that detection uses.
pub const HEAD_BYTES: usize = 256 << 10;
/// The maximum number of records that are examined.
const MAX_RECORDS: usize = 1000;
/// The number of leading bytes that [`detect_briefly`] needs.
pub const BRIEF_HEAD_BYTES: usize = 16 << 10;
/// The number of bytes of delimited text that [`detect_briefly`] tries first.
const BRIEF_TEXT_BYTES: usize = 2 << 10;
/// The number of records that [`detect_briefly`] needs for a conclusion.
const BRIEF_RECORDS: usize = 5;
/// The number of fields that [`Detection::first_record`] keeps.
const MAX_REPORTED_FIELDS: usize = 64;
/// The options that turn bytes into text. They say nothing about the format of that text.
pub const ENCODING_OPTIONS: [&str; 2] = ["ENCODING", "ENCODING_ERROR_MODE"];
const DIALECT_OPTIONS: [&str; 4] = ["FIELD_DELIMITER", "RECORD_DELIMITER", "QUOTE", "ESCAPE"];

/// The first bytes of a file.
#[derive(Debug, Clone, Copy)]
pub struct Head<'a> {
    /// The file name. Its extension identifies codecs without magic bytes, and breaks ties.
    pub name: &'a str,
    /// At most [`HEAD_BYTES`].
    pub bytes: &'a [u8],
    /// Whether `bytes` is the whole file.
    pub is_whole: bool,
}

/// How certain a detection result is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Confidence {
    /// Another interpretation is nearly as good.
    Unsure,
    /// Nothing contradicts the result.
    Likely,
    /// The magic bytes or every record confirm the result.
    Sure,
}

impl Confidence {
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Whether the first record of a table names its columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum FoundHeader {
    /// The first record is data, or the format has no header.
    No,
    /// All values are text, and the first record looks like names.
    Likely,
    /// The values below it have other types, or the user declared a header.
    Yes,
}

impl FoundHeader {
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// The result of format detection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SniffResult {
    /// The detected format. Detected options are marked as explicit.
    pub format: FileFormat,
    pub confidence: Confidence,
    pub header: FoundHeader,
    /// The evidence for the result.
    pub reasons: Vec<String>,
    /// The number of data records seen, excluding the header. 0 for non-text formats.
    pub records: usize,
    /// Notes for the user about ambiguous values, each with the option that changes how they are read.
    pub notes: Vec<String>,
}

/// A [`SniffResult`] plus the details needed to compare a file with others.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Detection {
    pub look: SniffResult,
    /// The first 64 fields of the first record that is not skipped, whether or not it is a header. For JSON, the keys of the
    /// first objects.
    pub first_record: Vec<String>,
    /// The total number of those fields or keys. 0 if there are no records, and for non-text formats.
    pub fields: usize,
    /// What the text is, if it is not a table.
    pub unfit: Option<NonTabular>,
    /// The notes of `look` with their codes, and the options that the values require.
    notes: Vec<Note>,
}

impl Detection {
    fn new(
        look: SniffResult,
        notes: Vec<Note>,
        mut first_record: Vec<String>,
        unfit: Option<NonTabular>,
    ) -> Self {
        let fields = first_record.len();
        first_record.truncate(MAX_REPORTED_FIELDS);
        first_record.shrink_to_fit();
        let mut found = Self { look, first_record, fields, unfit, notes: Vec::new() };
        found.add_notes(notes);
        found
    }

    fn add_notes(&mut self, notes: Vec<Note>) {
        let shown = notes.iter().filter(|note| note.diagnostic.code != Code::REQUIRED_OPTION);
        self.look.notes.extend(shown.map(|note| note.text.clone()));
        self.notes.extend(notes);
    }

    /// Like [`detect_footer`].
    pub fn add_footer(&mut self, tail: &[u8]) {
        let notes = footer::of_tail(&mut self.look.format, tail);
        self.add_notes(notes);
    }

    /// Whether a note proposes other symbols than the detected ones.
    pub fn doubts_dialect(&self) -> bool {
        let doubts = self.notes.iter().map(|note| &note.diagnostic);
        let doubts =
            doubts.filter(|doubt| [Code::LAYOUT_GUESS, Code::DOUBTFUL_DIALECT].contains(&doubt.code));
        let mut proposed =
            doubts.filter_map(|doubt| Settings::parse(doubt.option.as_deref()?)).flat_map(|all| all.0);
        proposed.any(|setting| DIALECT_OPTIONS.contains(&setting.name.as_ref()))
    }

    /// The notes, the required options, and why the file is not a table.
    pub fn diagnostics(&self) -> Vec<Note> {
        self.notes.iter().cloned().chain(self.unfit.map(|unfit| unfit.note())).collect()
    }
}

impl From<SniffResult> for Detection {
    fn from(look: SniffResult) -> Self {
        Self::new(look, Vec::new(), Vec::new(), None)
    }
}

/// The default format, with only the [`ENCODING_OPTIONS`] that `format` states.
pub fn encoding_of(format: &FileFormat) -> FileFormat {
    let mut encoded = FileFormat::defaults(FormatKind::Csv);
    copy_encoding(format, &mut encoded);
    encoded
}

fn copy_encoding(from: &FileFormat, to: &mut FileFormat) {
    to.encoding.clone_from(&from.encoding);
    to.encoding_error_mode = from.encoding_error_mode;
    ENCODING_OPTIONS.into_iter().filter(|option| from.is_explicit(option)).for_each(|option| set(to, option));
}

/// The format with only the symbols and the encoding that `format` states.
pub fn dialect_of(format: &FileFormat) -> FileFormat {
    let stated =
        DIALECT_OPTIONS.into_iter().chain(ENCODING_OPTIONS).filter(|option| format.is_explicit(option));
    FileFormat {
        field_delimiter: format.field_delimiter.clone(),
        record_delimiter: format.record_delimiter.clone(),
        quote: format.quote,
        quoting_disabled: format.quoting_disabled,
        escape: format.escape,
        explicit: stated.map(str::to_owned).collect(),
        ..encoding_of(format)
    }
}

/// Formats an option as SQL: `FIELD_DELIMITER = '\t'`.
fn option_text(format: &FileFormat, option: &str) -> String {
    format!("{option} = {}", format.option_text(option))
}

/// Marks an option as set.
fn set(format: &mut FileFormat, option: &str) {
    if !format.is_explicit(option) {
        format.explicit.push(option.to_owned());
    }
}

/// Detects the format of a file. Options set in `asked` are kept. With `None`, everything is detected.
///
/// # Errors
/// Bad data if the stream is damaged, or if the file is not a table; the error says what it is. Any text is accepted if a
/// format is `asked` for.
pub fn sniff(head: Head<'_>, asked: Option<&FileFormat>) -> Result<SniffResult> {
    let found = detect(head, asked)?;
    match found.unfit {
        Some(unfit) if asked.is_none() => Err(unfit.error()),
        _ => Ok(found.look),
    }
}

/// Like [`sniff`], but non-tabular text is reported in the result.
///
/// # Errors
/// Bad data for documents, archives and damaged streams, and for text that is not UTF-8 if nothing states its encoding.
pub fn detect(head: Head<'_>, asked: Option<&FileFormat>) -> Result<Detection> {
    detect_as(head, asked, asked)
}

/// Like [`detect`] without a format, except for the [`ENCODING_OPTIONS`] of `encoded`.
///
/// # Errors
/// Same as that function.
pub fn detect_in_encoding(head: Head<'_>, encoded: &FileFormat) -> Result<Detection> {
    detect_as(head, None, Some(&encoding_of(encoded)))
}

fn detect_as(head: Head<'_>, asked: Option<&FileFormat>, encoded: Option<&FileFormat>) -> Result<Detection> {
    match content::content(head.name, head.bytes, head.is_whole, encoded)? {
        Content::Columnar(kind) => {
            Ok(certain(kind, asked, format!("it starts with the {kind} file signature"), 0).into())
        }
        Content::Text(text) => of_text(&text, asked, encoded),
    }
}

/// Like [`detect`], but reads as little text as possible, for checking many files against one format. Returns `None` if `head`
/// is too short for a conclusion.
pub fn detect_briefly(head: Head<'_>, asked: &FileFormat) -> Option<Detection> {
    let Content::Text(text) = content::content(head.name, head.bytes, head.is_whole, Some(asked)).ok()?
    else {
        return None;
    };
    let sizes = [BRIEF_TEXT_BYTES, BRIEF_HEAD_BYTES];
    sizes.into_iter().skip(usize::from(asked.kind.is_json())).find_map(|bytes| {
        let text = text.prefix(bytes);
        let found = of_text(&text, Some(asked), Some(asked)).ok()?;
        let has_keys = found.look.format.kind.is_json() && found.fields > 0;
        (text.is_whole || has_keys || found.look.records >= BRIEF_RECORDS).then_some(found)
    })
}

/// Builds the result for a format that the first bytes identify with certainty.
fn certain(kind: FormatKind, asked: Option<&FileFormat>, reason: String, records: usize) -> SniffResult {
    SniffResult {
        format: asked
            .filter(|asked| asked.kind == kind)
            .cloned()
            .unwrap_or_else(|| FileFormat::defaults(kind)),
        confidence: Confidence::Sure,
        header: FoundHeader::No,
        reasons: vec![reason],
        records,
        notes: Vec::new(),
    }
}

/// `encoded` is the format under which the text was decoded.
fn of_text(text: &Text, asked: Option<&FileFormat>, encoded: Option<&FileFormat>) -> Result<Detection> {
    let is_xml = asked.map(|asked| asked.kind == FormatKind::Xml);
    let is_markup = text.text.trim_start().starts_with('<') && is_xml != Some(false);
    let found = if is_markup && non_tabular::foreign_markup(&text.text).is_none() {
        xml::detect(&text.text, asked)
    } else if asked.is_none_or(|asked| asked.kind.is_json()) {
        json::detect(&text.text, asked.filter(|_| is_xml != Some(true)))
    } else {
        None
    };
    let mut found =
        found.unwrap_or_else(|| delimited::detect(text, asked.filter(|asked| asked.kind.is_delimited())));
    // Binary data is not valid UTF-8 either, and no encoding would help.
    if let Some(line) = text.invalid_line.filter(|_| found.unfit.is_none()) {
        return Err(invalid_encoding(line, "UTF-8"));
    }
    if let Some(encoded) = encoded {
        copy_encoding(encoded, &mut found.look.format);
        if text.is_garbled {
            found.add_notes(vec![garbled_text(&encoded.encoding)]);
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests;
