//! Recognizes text that is not a table: markup, binary data, aligned columns and logs. This is needed because any text can be
//! read as one-column CSV. A list of IDs, names or sentences still counts as a table.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;

use stevedore_types::diagnostic::{Code, Diagnostic, Note, Remedy};
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, remedy};

use super::cells::{Class, class, is_date_word};
use super::records::Record;
use super::separators::usual_width;
use super::title::is_typed;
use super::{FoundHeader, json};
use crate::xml::tokens::{Token, as_str, local_name, tokens};

/// The maximum number of lines that are examined.
const MAX_LINES: usize = 200;
/// The maximum number of characters that are examined for binary data and closing tags.
const MAX_CHARS: usize = 16 << 10;
const EXPORT: &str = "export the data as CSV or JSON";
pub(super) const FIXED_WIDTH: NonTabular =
    NonTabular::lines("fixed-width text", "use the format FIXED_WIDTH with FIELD_WIDTHS");
const BINARY: NonTabular =
    NonTabular::new("binary data", "load only the data files, or check COMPRESSION and ENCODING");
const HTML: NonTabular = NonTabular::new(
    "an HTML page",
    "a download may have returned a sign-in or error page instead of the data",
);

/// A description of non-tabular text, with a remedy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NonTabular {
    what: &'static str,
    remedy: &'static str,
    /// Whether loading it as whole lines is useful.
    has_useful_lines: bool,
}

impl NonTabular {
    pub(super) const fn new(what: &'static str, remedy: &'static str) -> Self {
        Self { what, remedy, has_useful_lines: false }
    }

    pub(super) const fn lines(what: &'static str, remedy: &'static str) -> Self {
        Self { what, remedy, has_useful_lines: true }
    }

    pub fn is_binary(&self) -> bool {
        *self == BINARY
    }

    /// The error for such a file.
    pub fn error(&self) -> Error {
        Error::bad_data(format!("it is {}, not tabular data", self.what))
            .suggest(self.hint())
            .diagnosed(self.note().diagnostic)
    }

    pub fn note(&self) -> Note {
        Note::new(
            Diagnostic::from(Code::NOT_TABULAR)
                .with_value(format!("it is {}", self.what))
                .with_remedy(&self.hint()),
            self.to_string(),
        )
    }

    fn hint(&self) -> Remedy {
        match self.has_useful_lines {
            true => remedy!("{}, or load whole lines with `FIELD_DELIMITER = ''`", self.remedy),
            false => remedy!("{}", self.remedy),
        }
    }
}

impl fmt::Display for NonTabular {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "it is {}; {}", self.what, self.hint().text())
    }
}

/// Identifies `text`, or returns `None` if it is a table. `table` holds its records as parsed with `format`. `is_malformed`
/// means that its bytes were invalid in the stated encoding, or in UTF-8.
pub(super) fn unfit(
    text: &str,
    is_malformed: bool,
    format: &FileFormat,
    table: &[Record<'_>],
    header: FoundHeader,
) -> Option<NonTabular> {
    let (width, share) = usual_width(table);
    let is_regular = width > 1 && share >= 0.9 && table.len() > 1;
    let head = &text[..text.floor_char_boundary(MAX_CHARS)];
    // A search for one character is much faster than a search for either of two.
    let lines = text.split('\n').flat_map(|line| line.split('\r'));
    let lines: Vec<&str> = lines.filter(|line| !line.trim().is_empty()).take(MAX_LINES).collect();
    if is_binary(head, &format.field_delimiter, is_regular, is_malformed) {
        return Some(BINARY);
    }
    if let Some(unfit) = markup(head, &lines, is_regular).or_else(|| drawn_table(&lines)) {
        return Some(unfit);
    }
    if is_regular && header == FoundHeader::Yes && !text.trim_start().starts_with(['{', '[', '#', '/']) {
        return None;
    }
    if let Some(unfit) = json::unfit(text).or_else(|| document(&lines)) {
        return Some(unfit);
    }
    let is_unsplit = width == 1 || table.first().is_some_and(|first| first.cells.len() == 1);
    let is_split_by_chance = matches!(format.field_delimiter.as_str(), "," | ";" | ":")
        && !(is_regular && (1..width.min(MAX_LINES)).any(|column| is_typed(table, column)));
    if (is_unsplit || is_split_by_chance) && is_log(table) {
        return Some(NonTabular::lines(
            "a log whose lines cannot be split into columns",
            "write the log as JSON",
        ));
    }
    if !is_unsplit {
        return None;
    }
    if !lines.is_empty() && lines.iter().all(|line| is_checksum(line)) {
        return Some(NonTabular::lines("a list of checksums", "load only the data files"));
    }
    if is_aligned(&lines) {
        return Some(FIXED_WIDTH);
    }
    stray_delimiter(table).filter(|(_, share)| *share >= 0.8 && table.len() > 2).map(|_| {
        NonTabular::lines("delimited text with a varying number of fields per line", "set FIELD_DELIMITER")
    })
}

/// One in nine random bytes is a control character. A regular table may have some in its values.
fn is_binary(head: &str, delimiter: &str, is_regular: bool, has_invalid: bool) -> bool {
    let is_control = |c: &char| {
        c.is_ascii_control() && !c.is_ascii_whitespace() && *c != '\x1b' && !delimiter.contains(*c)
    };
    let controls = head.bytes().map(char::from).filter(is_control).count();
    let least = if has_invalid && !is_regular { 1 } else { 3 };
    controls >= least && 30 * controls > head.chars().count() && (has_invalid || !is_regular)
}

fn markup(head: &str, lines: &[&str], is_regular: bool) -> Option<NonTabular> {
    let tag = head.trim_start().strip_prefix('<')?.to_ascii_lowercase();
    let after_name =
        tag.trim_start_matches(|c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | ':'));
    let name = &tag[..tag.len() - after_name.len()];
    let is_declared = ["?xml", "!doctype", "!--"].iter().any(|start| tag.starts_with(start));
    let is_element = !name.is_empty()
        && (after_name.starts_with(|c: char| c == '>' || c.is_whitespace()) || after_name.starts_with("/>"))
        && (name == "html" || tag.contains("</") || tag.contains("/>"));
    // The first column of a table may hold markup.
    let is_column = is_regular && !lines.iter().all(|line| line.trim_end().ends_with('>'));
    if !is_declared && (!is_element || is_column) {
        return None;
    }
    let is_html = ["<html", "!doctype html"].iter().any(|mark| tag.contains(mark));
    foreign_markup(head)
        .or(is_html.then_some(HTML))
        .or(Some(NonTabular::lines("an XML document", "load it with the format XML")))
}

/// Identifies markup that holds no rows, by its first elements.
pub(super) fn foreign_markup(text: &str) -> Option<NonTabular> {
    let mut names = tokens(text).filter_map(|(token, range)| match token {
        Token::Start { name, .. } => Some(local_name(as_str(name)).to_ascii_lowercase()),
        Token::Ignored if text[range].to_ascii_lowercase().starts_with("<!doctype html") => {
            Some("html".to_owned())
        }
        _ => None,
    });
    match (names.next()?.as_str(), names.next().unwrap_or_default().as_str()) {
        ("html" | "head" | "body" | "div" | "meta" | "h1" | "p" | "script" | "style" | "title" | "br", _)
        | ("table", "tr" | "thead" | "tbody" | "caption" | "colgroup" | "col") => Some(HTML),
        ("error", "code") => Some(NonTabular::new("an XML error response", "download the file again")),
        ("svg", _) => Some(NonTabular::new("an SVG image", "load only the data files")),
        ("workbook", _) if text.contains("office:spreadsheet") => {
            Some(NonTabular::new("an Excel 2003 XML spreadsheet", "save it as .xlsx"))
        }
        _ => None,
    }
}

/// A table with a rule such as `|---|---|` or `----+----` at its top.
fn drawn_table(lines: &[&str]) -> Option<NonTabular> {
    let is_rule = |line: &&str| {
        line.contains("---") && line.contains(['|', '+']) && line.chars().all(|c| "-+|: ".contains(c))
    };
    let top = || lines.iter().take(3);
    (top().any(is_rule) && top().any(|line| line.contains('|') && !is_rule(line)))
        .then_some(NonTabular::lines("a Markdown or ASCII table", EXPORT))
}

fn document(lines: &[&str]) -> Option<NonTabular> {
    let first = lines.first()?.trim_end();
    if first.starts_with("```") {
        return Some(NonTabular::new("text in a Markdown code fence", "remove the fence"));
    }
    let starts = |line: &&str, starts: &[&str]| starts.iter().any(|start| line.starts_with(start));
    let is_statement = |line: &&str| starts(line, &["CREATE TABLE ", "INSERT INTO ", "COPY "]);
    if (is_statement(&first) || starts(&first, &["--", "/*", "PRAGMA ", "BEGIN", "SET ", "DROP "]))
        && lines.iter().any(is_statement)
    {
        return Some(NonTabular::lines("an SQL script", EXPORT));
    }
    let is_entry = |line: &&&str| {
        let key = line.trim_start_matches([' ', '-']).split_once(':');
        key.is_some_and(|(key, value)| {
            !key.is_empty()
                && key.chars().all(|c| c.is_alphabetic() || c == '_')
                && (value.is_empty() || value.starts_with(' '))
        })
    };
    let is_nested = first == "---" || lines.iter().any(|line| line.starts_with("  "));
    (is_nested && lines.len() > 1 && 3 * lines.iter().filter(is_entry).count() >= 2 * lines.len())
        .then_some(NonTabular::new("a YAML document", "convert it to JSON"))
}

/// Whether lines start with a time and a message, or consist of `key=value` pairs.
fn is_log(table: &[Record<'_>]) -> bool {
    let has_time = |word: &str| {
        word.as_bytes().windows(8).any(|part| {
            part.iter()
                .enumerate()
                .all(|(at, byte)| if at % 3 == 2 { *byte == b':' } else { byte.is_ascii_digit() })
        })
    };
    let is_entry = |record: &&Record<'_>| {
        let mut cells = record.cells.iter().take_while(|cell| !cell.is_quoted()).map(|cell| cell.text());
        let Some(mut line) = cells.next() else { return false };
        // `10:00:00,123 INFO`: the comma belongs to the time.
        if let Some(rest) = cells.next()
            && rest
                .split_once(' ')
                .is_some_and(|(millis, _)| millis.len() == 3 && millis.parse::<u16>().is_ok())
            && line.ends_with(|c: char| c.is_ascii_digit())
            && rest.split_whitespace().count() > 2
        {
            line = Cow::Owned(format!("{line},{rest}"));
        }
        let words = || line.split_whitespace();
        let is_message = |word: &str| {
            word.contains(char::is_alphabetic)
                && !has_time(word)
                && class(word) == Class::Text
                && !is_date_word(word)
        };
        let is_pair =
            |word: &&str| word.split_once('=').is_some_and(|(key, _)| key.starts_with(char::is_alphabetic));
        words().count() >= 3
            && (words().take(6).any(has_time) && words().any(is_message)
                || words().take(3).filter(is_pair).count() == 3)
    };
    let table = &table[..table.len().min(MAX_LINES)];
    // Stack traces may outnumber the entries.
    let one_in = if table.first().is_some_and(|first| is_entry(&first)) { 5 } else { 2 };
    one_in * table.iter().filter(is_entry).count() > table.len()
}

/// A line of `md5sum` or `sha256sum`.
fn is_checksum(line: &str) -> bool {
    line.split_once(' ').is_some_and(|(digest, name)| {
        digest.len() >= 32
            && digest.bytes().all(|byte| byte.is_ascii_hexdigit())
            && name.starts_with([' ', '*'])
    })
}

/// Whether most lines have a value that follows several spaces and starts or ends at the same position.
fn is_aligned(lines: &[&str]) -> bool {
    let mut edges: HashMap<(usize, bool), usize> = HashMap::new();
    for line in lines {
        let (mut position, mut gap, mut is_first) = (0, 0, true);
        for word in line.split(' ').take(MAX_CHARS) {
            let end = position + word.chars().count();
            if word.is_empty() {
                gap += 1;
            } else {
                if gap > 0 && !is_first {
                    *edges.entry((position, false)).or_default() += 1;
                    *edges.entry((end, true)).or_default() += 1;
                }
                (gap, is_first) = (0, false);
            }
            position = end + 1;
        }
    }
    edges.values().any(|count| *count >= 2 && 10 * count >= 6 * lines.len())
}

/// Returns the common delimiter that occurs in the most values of the first column, and the fraction of such values.
pub(super) fn stray_delimiter(table: &[Record<'_>]) -> Option<(&'static str, f64)> {
    let share = |delimiter: &'static str| {
        // A delimiter followed by a space is punctuation.
        let separates = |text: &str| text.split(delimiter).skip(1).any(|rest| !rest.starts_with(' '));
        let cells = table.iter().filter_map(|record| record.cells.first());
        let count = cells.filter(|cell| !cell.is_quoted() && separates(&cell.text())).count();
        (delimiter, count as f64 / table.len().max(1) as f64)
    };
    ["|", ";", "\t"].map(share).into_iter().max_by(|a, b| a.1.total_cmp(&b.1))
}
