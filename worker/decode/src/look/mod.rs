//! The look at a file before it is read: which format and options its first bytes call for.
//!
//! Comes in: the name and the first bytes of a file, and what the user has said of its format, which always holds.
//! Goes out: a [`FileFormat`] that reads the file, with the options that differ from the defaults set, how sure it
//! is, and why. Pure: no I/O, no clock. It guesses options, never values: what may be read in two ways (`01/02/2024`)
//! is left as it is, with a note that names the option.
//!
//! `content` tells formats, codecs and encodings by their bytes; `separators` tries separators and quotes on the
//! first records; `table_top` finds the first record of the table and whether it names the columns; `values` looks at
//! decimal commas and the order of dates; `difference` says what an error of a statement should have set.

mod cells;
mod content;
mod difference;
mod records;
mod separators;
mod table_top;
mod values;

use stevedore_common::Result;
use stevedore_common::file_format::{Compression, FileFormat, FormatKind};

pub use difference::difference;

use content::{Content, Text};
use records::Records;
use table_top::FirstRecord;

/// Bytes of a file that are worth looking at.
pub const HEAD_BYTES: usize = 256 << 10;
/// Records that are looked at.
const MOST_RECORDS: usize = 1000;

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
pub struct Look {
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
/// Bad data where the file is no table at all, saying what it is; a damaged stream.
pub fn look(head: Head<'_>, asked: Option<&FileFormat>) -> Result<Look> {
    let text = match content::content(head.name, head.bytes, head.is_whole, asked)? {
        Content::Columnar(kind) => {
            let format = asked.filter(|asked| asked.kind == kind);
            return Ok(Look {
                format: format.cloned().unwrap_or_else(|| FileFormat::defaults(kind)),
                confidence: Confidence::Sure,
                header: FoundHeader::No,
                reasons: vec![format!("it begins as {kind} files do")],
                likely_encoding: None,
                records: 0,
                notes: Vec::new(),
            });
        }
        Content::Text(text) => text,
    };
    let mut look = match json_kind(&text.text) {
        Some(kind) if asked.is_none_or(|asked| asked.kind.is_json()) => {
            let asked = asked.filter(|asked| asked.kind == kind);
            Look {
                format: asked.cloned().unwrap_or_else(|| FileFormat::defaults(kind)),
                confidence: Confidence::Sure,
                header: FoundHeader::No,
                reasons: vec![match kind {
                    FormatKind::Ndjson => "each line is a JSON object".to_owned(),
                    _ => "it holds JSON objects over several lines, or an array of them".to_owned(),
                }],
                likely_encoding: None,
                records: 1,
                notes: Vec::new(),
            }
        }
        _ => delimited(&text, asked),
    };
    packing(&mut look, &head, &text);
    Ok(look)
}

/// Codec and encoding, where the defaults do not find them.
fn packing(look: &mut Look, head: &Head<'_>, text: &Text) {
    if text.codec != Compression::Auto.resolve(head.name) && !says(&look.format, "COMPRESSION") {
        look.format.compression = text.codec;
        set(&mut look.format, "COMPRESSION");
    }
    if let Some(encoding) = text.encoding {
        look.format.encoding = encoding.to_owned();
        set(&mut look.format, "ENCODING");
    }
    if let Some((line, likely)) = text.malformed {
        look.confidence = Confidence::Unsure;
        look.likely_encoding = Some(likely);
        if text.encoding == Some(likely) {
            let note = format!(
                "line {line} is not valid UTF-8, so the file is read as {likely}; ENCODING overrides this"
            );
            return look.notes.push(note);
        }
        look.notes.push(format!(
            "line {line} holds bytes that are no {}; ENCODING = '{likely}' is likely: look whether names come out right",
            if says(&look.format, "ENCODING") { look.format.encoding.as_str() } else { "UTF-8" }
        ));
    }
}

/// NDJSON or JSON, where the text begins like objects.
fn json_kind(text: &str) -> Option<FormatKind> {
    let text = text.trim_start();
    let after = |first: char| text.strip_prefix(first).map(str::trim_start);
    if after('[').is_some_and(|rest| rest.starts_with(['{', ']'])) {
        return Some(FormatKind::Json);
    }
    let rest = after('{')?;
    if !rest.is_empty() && !rest.starts_with(['"', '}']) {
        return None;
    }
    // An object that ends with its line; the last line of a sample may be cut.
    let line = text.lines().next().unwrap_or_default().trim_end();
    let is_line = line.ends_with('}') || text.lines().nth(1).is_none() && !line.ends_with('{');
    Some(if is_line { FormatKind::Ndjson } else { FormatKind::Json })
}

/// A separator that a first line `sep=;` names, as Excel reads and writes it.
fn named_separator(text: &str) -> Option<String> {
    let line = text.lines().next()?.trim().trim_matches('"');
    let (name, separator) = line.split_at_checked(4)?;
    let mut chars = separator.chars();
    let separator = chars.next().filter(|_| name.eq_ignore_ascii_case("sep="))?;
    chars.next().is_none().then(|| separator.to_string())
}

fn delimited(text: &Text, asked: Option<&FileFormat>) -> Look {
    let mut format = asked.cloned().unwrap_or_else(|| FileFormat::defaults(FormatKind::Csv));
    let (mut reasons, mut notes) = (Vec::new(), Vec::new());
    let (is_whole, text) = (text.is_whole, text.text.as_str());
    if !says(&format, "RECORD_DELIMITER") && ends_with_returns(text) {
        format.record_delimiter = "\r".to_owned();
        set(&mut format, "RECORD_DELIMITER");
        reasons.push("lines end with a carriage return alone".to_owned());
    }
    let mut above = 0;
    if says(&format, "SKIP_HEADER") {
        above = format.skip_header;
    } else if !says(&format, "FIELD_DELIMITER")
        && let Some(separator) = named_separator(text)
    {
        reasons.push(format!("the first line names the separator {separator:?}"));
        format.field_delimiter = separator;
        set(&mut format, "FIELD_DELIMITER");
        above = 1;
    }
    let text = after_lines(text, &format, above);
    let before = format.clone();
    let separation = separators::separation(&format, &without_comments(text), is_whole);
    format = separation.format;
    for (option, differs) in [
        ("FIELD_DELIMITER", format.field_delimiter != before.field_delimiter),
        ("QUOTE", format.quote != before.quote),
        ("ESCAPE", format.escape != before.escape),
        ("TRIM_SPACE", format.trim_space != before.trim_space),
    ] {
        if differs {
            set(&mut format, option);
        }
    }
    comments(&mut format, text, is_whole);
    let Records { records, .. } = records::records(&format, text, is_whole, MOST_RECORDS);
    let first = if says(&format, "SKIP_HEADER") { 0 } else { table_top::first_of_table(&records) };
    let table = records.get(first..).unwrap_or_default();
    if let Some(top) = table.first()
        && !says(&format, "SKIP_HEADER")
        && (first > 0 || above > 0)
    {
        format.skip_header = above + top.line - 1;
        set(&mut format, "SKIP_HEADER");
        reasons.push(format!("the table begins in line {}", format.skip_header + 1));
    }
    let (width, share) = separators::usual_width(table);
    if width > 1 {
        let shown = format.field_delimiter.escape_debug().to_string();
        reasons.push(format!("{:.0} % of the lines have {width} fields by '{shown}'", 100.0 * share));
    }
    let mut confidence = match (separation.lead > 0.3, share > 0.95) {
        (true, true) => Confidence::Sure,
        (true, false) | (false, true) => Confidence::Likely,
        (false, false) => Confidence::Unsure,
    };
    let (mut below, mut header) = (table, FoundHeader::No);
    if let Some((top, rest)) = table.split_first() {
        let kind = match says(&format, "PARSE_HEADER") {
            true if format.parse_header => FirstRecord::NamesAboveValues,
            true => FirstRecord::Data,
            false => table_top::first_record(top, rest),
        };
        header = match kind {
            FirstRecord::NamesAboveValues => FoundHeader::Yes,
            FirstRecord::NamesByForm => FoundHeader::Likely,
            FirstRecord::Data => FoundHeader::No,
        };
        if header != FoundHeader::No {
            below = rest;
            format.parse_header = true;
            set(&mut format, "PARSE_HEADER");
        }
        if kind == FirstRecord::NamesByForm {
            confidence = confidence.min(Confidence::Likely);
            reasons.push("all is text, and the first line has short, distinct names".to_owned());
        }
    }
    values::number_and_date_options(&mut format, below, &mut reasons, &mut notes);
    let is_empty = |record: &&records::Record<'_>| {
        record.cells.len() > 1 && record.cells.iter().all(|cell| cell.is_empty())
    };
    if let Some(empty) = below.iter().find(is_empty) {
        let line = above + empty.line;
        notes.push(format!("line {line} holds separators alone, which are a row of NULLs"));
    }
    if texts_begin_with_spaces(&format, text, below) {
        notes.push("texts begin with a space: TRIM_SPACE = TRUE leaves it out".to_owned());
    }
    escaped_tabs(&mut format, asked, below);
    Look { format, confidence, header, reasons, likely_encoding: None, records: below.len(), notes }
}

/// Whether carriage returns alone end the lines; line feeds then stand within quoted fields.
fn ends_with_returns(text: &str) -> bool {
    let count = |byte: u8| memchr::memchr_iter(byte, text.as_bytes()).count();
    let both = memchr::memmem::find_iter(text.as_bytes(), b"\r\n").count();
    count(b'\r') > both && count(b'\r') - both > count(b'\n')
}

/// What follows the first lines.
fn after_lines<'a>(text: &'a str, format: &FileFormat, lines: u64) -> &'a str {
    let end = format.record_delimiter.chars().next_back().unwrap_or('\n');
    let lines = usize::try_from(lines).unwrap_or(usize::MAX);
    let skipped = text.split_inclusive(end).take(lines).map(str::len).sum::<usize>();
    text.get(skipped..).unwrap_or_default()
}

/// The text without the lines that begin with `#`, where these are not most of it.
fn without_comments(text: &str) -> std::borrow::Cow<'_, str> {
    let (comments, lines) = text
        .lines()
        .fold((0, 0), |(comments, lines), line| (comments + usize::from(line.starts_with('#')), lines + 1));
    if comments == 0 || comments * 2 > lines {
        return text.into();
    }
    text.split_inclusive('\n').filter(|line| !line.starts_with('#')).collect::<String>().into()
}

/// Whether lines that begin with `#` are comments. They are records where they have as many fields, and a header of
/// some tools begins with it (`#chrom`), under comments that begin with two.
fn comments(format: &mut FileFormat, text: &str, is_whole: bool) {
    if says(format, "COMMENT_PREFIX") || !text.lines().any(|line| line.starts_with('#')) {
        return;
    }
    let found = records::records(format, text, is_whole, MOST_RECORDS);
    let marked = |record: &&records::Record<'_>| {
        record.cells.first().is_some_and(|cell| cell.text().starts_with('#') && !cell.is_quoted())
    };
    let plain: Vec<_> = found.records.iter().filter(|record| !marked(record)).cloned().collect();
    let (width, _) = separators::usual_width(&plain);
    if width < 2 && found.records.first().is_none_or(|record| !marked(&record)) {
        return;
    }
    // A sentence has a comma or two; a record has as many separators as the others, or one more at its end.
    let alike = |record: &&records::Record<'_>| {
        width >= 2 && (record.width() == width || width > 3 && record.cells.len() + 1 >= width)
    };
    let mut of_table = found.records.iter().filter(marked).filter(alike);
    let prefix = match of_table.next() {
        None => "#",
        Some(header) => {
            let twice = text.lines().any(|line| line.starts_with("##"));
            let is_once = header.cells.first().is_some_and(|cell| !cell.text().starts_with("##"));
            if !twice || !is_once {
                return;
            }
            "##"
        }
    };
    format.comment_prefix = prefix.to_owned();
    set(format, "COMMENT_PREFIX");
}

/// Whether a space follows each separator, and texts are among the values.
fn texts_begin_with_spaces(format: &FileFormat, text: &str, table: &[records::Record<'_>]) -> bool {
    let separator = format.field_delimiter.as_str();
    if format.trim_space || says(format, "TRIM_SPACE") || separator.trim().is_empty() {
        return false;
    }
    let spaced = text.matches(&format!("{separator} ")).count();
    let mut others = table.iter().flat_map(|record| record.cells.iter().skip(1));
    spaced > 0
        && spaced == text.matches(separator).count()
        && others.any(|cell| cells::class(&cell.text()) == cells::Class::Text)
}

/// Tab-separated text with backslash escapes (`\N`, `\\`) is TSV; other text with tabs is CSV, where a backslash
/// stands for itself.
fn escaped_tabs(format: &mut FileFormat, asked: Option<&FileFormat>, records: &[records::Record<'_>]) {
    if asked.is_some() || format.field_delimiter != "\t" || format.quote != '"' {
        return;
    }
    let mut cells = records.iter().flat_map(|record| &record.cells);
    let mut escapes = false;
    let is_plain = cells.all(|cell| {
        let text = cell.text();
        escapes |= text == "\\N" || text.contains("\\\\");
        !cell.is_quoted()
    });
    if !is_plain || !escapes {
        return;
    }
    let mut tsv = FileFormat::defaults(FormatKind::Tsv);
    tsv.skip_header = format.skip_header;
    tsv.parse_header = format.parse_header;
    tsv.comment_prefix.clone_from(&format.comment_prefix);
    tsv.decimal_separator = format.decimal_separator;
    tsv.date_order = format.date_order;
    tsv.record_delimiter.clone_from(&format.record_delimiter);
    tsv.explicit = format.explicit.iter().filter(|option| *option != "FIELD_DELIMITER").cloned().collect();
    *format = tsv;
}

#[cfg(test)]
mod tests;
