//! The look at a file before it is read: which format and options its first bytes call for.
//!
//! Comes in: the name and the first bytes of a file, and what the user has said of its format, which always holds.
//! Goes out: a [`FileFormat`] that reads the file, with the options that differ from the defaults set, how sure it
//! is, and why. Pure: no I/O, no clock. It guesses options, never values: what may be read in two ways (`01/02/2024`)
//! is left as it is, with a note that names the option.
//!
//! `content` detects formats, codecs and encodings; `json` and `delimited` handle the two kinds of text. For delimited
//! text, `separators` (with `spaces` and `escapes`) tries separators and quotes on the first records, `table_top` and
//! `title` find the table's first record and whether it is a header, `values` looks at decimal commas and the order of
//! dates, and `guesses` reports what is uncertain. `unfit` names text that is not a table. `difference` finds the option
//! that a failed statement should have set.

mod cells;
mod content;
mod delimited;
mod difference;
mod escapes;
mod guesses;
mod json;
mod non_tabular;
mod records;
mod separators;
mod spaces;
mod table_top;
mod title;
mod values;

use content::{Content, Text};
pub use difference::difference;
pub use non_tabular::NonTabular;
use stevedore_types::Result;
use stevedore_types::file_format::{Compression, FileFormat, FormatKind};

/// Bytes of a file that are worth looking at.
pub const HEAD_BYTES: usize = 256 << 10;
/// Records that are looked at.
const MAX_RECORDS: usize = 1000;
/// Bytes of a file that [`detect_briefly`] needs.
pub const BRIEF_HEAD_BYTES: usize = 16 << 10;
/// Bytes of delimited text that [`detect_briefly`] tries first.
const BRIEF_TEXT_BYTES: usize = 2 << 10;
/// Records from which [`detect_briefly`] draws a conclusion.
const BRIEF_RECORDS: usize = 5;
/// Fields that [`Detection::first_record`] keeps.
const MAX_REPORTED_FIELDS: usize = 64;

/// The first bytes of a file.
#[derive(Debug, Clone, Copy)]
pub struct Head<'a> {
    /// The file's name: its extension says the codecs that have no mark, and breaks ties.
    pub name: &'a str,
    /// [`HEAD_BYTES`] of them at the most.
    pub bytes: &'a [u8],
    /// Whether nothing follows.
    pub is_whole: bool,
}

/// How sure a look is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Confidence {
    /// Another reading is nearly as good.
    Unsure,
    /// Nothing speaks against it.
    Likely,
    /// The bytes say it, or every record does.
    Sure,
}

impl Confidence {
    /// In one word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unsure => "unsure",
            Self::Likely => "likely",
            Self::Sure => "sure",
        }
    }
}

/// Whether the first record of a table names its columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FoundHeader {
    /// It is data, or the format has no header.
    No,
    /// All is text, and it has the form of names.
    Likely,
    /// Below it are values of other kinds, or the user says so.
    Yes,
}

impl FoundHeader {
    /// In one word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::No => "no",
            Self::Likely => "likely",
            Self::Yes => "yes",
        }
    }
}

/// What was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SniffResult {
    /// The format; the options that were found are among its explicit ones.
    pub format: FileFormat,
    /// How sure it is.
    pub confidence: Confidence,
    /// Whether there is a header.
    pub header: FoundHeader,
    /// Why.
    pub reasons: Vec<String>,
    /// The encoding that bytes look like which are no text in that of the format.
    pub likely_encoding: Option<&'static str>,
    /// Records of data that were seen, without the header; 0 for formats that are not text.
    pub records: usize,
    /// What the user should know: values that could be read in another way, with the option for it.
    pub notes: Vec<String>,
}

/// A [`SniffResult`], with what is needed to compare a file with others.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Detection {
    /// The format.
    pub look: SniffResult,
    /// The first 64 fields of the first record that is not skipped, header or not; for JSON, the keys of the first objects.
    pub first_record: Vec<String>,
    /// The number of these fields or keys; 0 without records, and for formats that are not text.
    pub fields: usize,
    /// What the text is, if it is not a table.
    pub unfit: Option<NonTabular>,
}

impl Detection {
    fn new(look: SniffResult, mut first_record: Vec<String>, unfit: Option<NonTabular>) -> Self {
        let fields = first_record.len();
        first_record.truncate(MAX_REPORTED_FIELDS);
        first_record.shrink_to_fit();
        Self { look, first_record, fields, unfit }
    }
}

impl From<SniffResult> for Detection {
    fn from(look: SniffResult) -> Self {
        Self::new(look, Vec::new(), None)
    }
}

/// An option of a format as SQL: `FIELD_DELIMITER = '\t'`.
fn option_text(format: &FileFormat, option: &str) -> String {
    let text = FileFormat { explicit: vec![option.to_owned()], ..format.clone() }.to_string();
    text.find(option).map_or(String::new(), |at| text[at..].to_owned())
}

/// Marks an option as set.
fn set(format: &mut FileFormat, option: &str) {
    if !says(format, option) {
        format.explicit.push(option.to_owned());
    }
}

fn says(format: &FileFormat, option: &str) -> bool {
    format.explicit.iter().any(|set| set == option)
}

/// Looks at a file. What `asked` has set stays as it is; `None` leaves all open.
///
/// # Errors
/// Bad data for a file that is not a table, saying what it is; a damaged stream. Any text is accepted as the format
/// that is `asked` for.
pub fn sniff(head: Head<'_>, asked: Option<&FileFormat>) -> Result<SniffResult> {
    let found = detect(head, asked)?;
    match found.unfit {
        Some(unfit) if asked.is_none() => Err(unfit.error()),
        _ => Ok(found.look),
    }
}

/// As [`sniff`], but text that is not a table is reported in the result.
///
/// # Errors
/// Bad data for documents and archives, and for a damaged stream.
pub fn detect(head: Head<'_>, asked: Option<&FileFormat>) -> Result<Detection> {
    match content::content(head.name, head.bytes, head.is_whole, asked)? {
        Content::Columnar(kind) => {
            Ok(certain(kind, asked, format!("it starts with the {kind} file signature"), 0).into())
        }
        Content::Text(text) => Ok(of_text(&head, &text, asked)),
    }
}

/// As [`detect`], from as little text as possible: for checking many files against one format. `None` if `head` is too
/// short for a conclusion.
pub fn detect_briefly(head: Head<'_>, asked: &FileFormat) -> Option<Detection> {
    let Content::Text(text) = content::content(head.name, head.bytes, head.is_whole, Some(asked)).ok()?
    else {
        return None;
    };
    let sizes = [BRIEF_TEXT_BYTES, BRIEF_HEAD_BYTES];
    sizes.into_iter().skip(usize::from(asked.kind.is_json())).find_map(|bytes| {
        let text = text.prefix(bytes);
        let found = of_text(&head, &text, Some(asked));
        let has_keys = found.look.format.kind.is_json() && found.fields > 0;
        (text.is_whole || has_keys || found.look.records >= BRIEF_RECORDS).then_some(found)
    })
}

/// A format that the first bytes leave no doubt about.
fn certain(kind: FormatKind, asked: Option<&FileFormat>, reason: String, records: usize) -> SniffResult {
    SniffResult {
        format: asked
            .filter(|asked| asked.kind == kind)
            .cloned()
            .unwrap_or_else(|| FileFormat::defaults(kind)),
        confidence: Confidence::Sure,
        header: FoundHeader::No,
        reasons: vec![reason],
        likely_encoding: None,
        records,
        notes: Vec::new(),
    }
}

fn of_text(head: &Head<'_>, text: &Text, asked: Option<&FileFormat>) -> Detection {
    let mut found = match json::kind(&text.text) {
        Some(kind) if asked.is_none_or(|asked| asked.kind.is_json()) => {
            let reason = match kind {
                FormatKind::Ndjson => "each line is a JSON object",
                _ => "it contains multi-line JSON objects or an array of objects",
            };
            Detection::new(certain(kind, asked, reason.to_owned(), 1), json::keys(&text.text), None)
        }
        _ => delimited::detect(text, asked.filter(|asked| asked.kind.is_delimited())),
    };
    packing(&mut found.look, head, text);
    found
}

/// Codec and encoding, where the defaults do not find them.
fn packing(look: &mut SniffResult, head: &Head<'_>, text: &Text) {
    if text.codec != Compression::Auto.resolve(head.name) && !says(&look.format, "COMPRESSION") {
        look.format.compression = text.codec;
        set(&mut look.format, "COMPRESSION");
    }
    if let Some(encoding) = text.encoding {
        look.format.encoding = encoding.to_owned();
        set(&mut look.format, "ENCODING");
        if text.malformed.is_none() {
            look.notes.push(format!(
                "there is no byte order mark, so the encoding is assumed to be {encoding}; to override it, \
                 use an option such as ENCODING = 'UTF-8'"
            ));
        }
    }
    if let Some((line, likely)) = text.malformed {
        look.confidence = Confidence::Unsure;
        look.likely_encoding = Some(likely);
        if text.encoding == Some(likely) {
            let note = format!(
                "line {line} is not valid UTF-8, so the encoding is assumed to be {likely}; use ENCODING = \
                 '…' to override it"
            );
            return look.notes.push(note);
        }
        look.notes.push(format!(
            "line {line} is not valid {}; try ENCODING = '{likely}' and check that non-ASCII text is correct",
            if says(&look.format, "ENCODING") { look.format.encoding.as_str() } else { "UTF-8" }
        ));
    }
}

#[cfg(test)]
mod tests;
