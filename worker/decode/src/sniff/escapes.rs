//! Decides whether backslashes outside quotes are escapes, as MySQL, PostgreSQL and Redshift write them, or data, as in Windows
//! paths.

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::remedy;

use super::evidence::needs_quotes;
use super::records::Record;
use super::set;
use crate::sniff::guesses::guess;

fn kept_backslashes() -> Note {
    guess(remedy!("backslashes are loaded as data; use `TYPE = TSV` to read them as escapes"))
}

/// The character after each backslash that is not itself escaped.
fn escaped(text: &str) -> impl Iterator<Item = char> {
    let mut rest = text;
    std::iter::from_fn(move || {
        let mut after = rest.split_once('\\')?.1.chars();
        let next = after.next();
        rest = after.as_str();
        next
    })
}

/// Whether a backslash precedes a separator or line end, and all others are escapes that databases write.
pub(super) fn has_escaped_separators(text: &str, separator: &str) -> bool {
    let is_separator = |c: char| matches!(c, '\n' | '\r') || separator.starts_with(c);
    escaped(text).any(is_separator) && escaped(text).all(|c| is_separator(c) || "\\\"'0NZbfnrt".contains(c))
}

/// Whether backslashes are escapes although none protects a separator: every quote has one, or they are doubled next to `\N`.
pub(super) fn has_escaped_values(text: &str) -> bool {
    let count = |wanted: char| escaped(text).filter(|c| *c == wanted).count();
    escaped(text).all(|c| "\\\"'N".contains(c))
        && (count('"') > 0 && count('"') == text.matches('"').count() || count('N') > 0 && count('\\') > 0)
}

/// Unquoted text is TSV if it has tabs and backslash escapes (`\N`, `\\`), or escapes that only TSV resolves (`\n`, `\0`).
/// Other text with tabs is CSV, where a backslash is literal. Returns a note if the text could be either.
pub(super) fn prefer_tsv(format: &mut FileFormat, records: &[Record<'_>]) -> Option<Note> {
    let cells = || records.iter().flat_map(|record| &record.cells);
    let escapes = || records.iter().flat_map(|record| escaped(record.text));
    let has_tabs = format.field_delimiter == "\t";
    let has_escapes = match format.escape {
        Some(_) => escapes().any(|c| "0bfnrt".contains(c)) || has_tabs && escapes().all(|c| c != '"'),
        None => {
            let is_escaped = |text: &str| text == "\\N" || text.contains("\\\\");
            has_tabs && (cells().any(|cell| is_escaped(&cell.text())) || has_escaped_apostrophes(records))
        }
    };
    // A writer that escapes unquoted text does not quote, so a value in quotes is data.
    let is_dump = escapes().any(|c| c == 'N')
        && escapes().all(|c| "\\\t\n0Nbfnrt".contains(c))
        && cells().any(|cell| !cell.is_quoted() && escaped(&cell.text()).any(|c| c != 'N'));
    let has_quoting = !is_dump && cells().any(|cell| cell.is_quoted());
    let is_log = format.allow_quoted_nulls || !format.header_prefix.is_empty();
    if is_log || format.quote != '"' {
        return None;
    }
    if has_quoting {
        // MySQL's client never quotes, but a title may be in quotes.
        let may_be_escapes = has_tabs
            && format.escape.is_none()
            && !cells().any(|cell| needs_quotes(cell, format) || has_unescaped_path(&cell.text()))
            && escapes().any(|c| "nt".contains(c))
            && escapes().all(|c| "\\0nt".contains(c));
        return may_be_escapes.then(kept_backslashes);
    }
    if !has_escapes {
        let may_be_escapes = has_tabs
            && format.escape.is_none()
            && escapes().next().is_some()
            && escapes().all(|c| "0nrt'".contains(c))
            && !cells().any(|cell| has_unescaped_path(&cell.text()));
        return may_be_escapes.then(kept_backslashes);
    }
    let has_nulls = cells().any(|cell| cell.text() == "\\N");
    let has_paths = cells().any(|cell| has_unescaped_path(&cell.text()));
    let has_unknown = escapes().any(|c| c.is_alphanumeric() && !"0NZabfnrtvx".contains(c));
    let is_open = format.escape.is_none();
    if is_open && if has_nulls { has_paths && has_unknown } else { has_paths || has_unknown } {
        return (!has_unknown).then(kept_backslashes);
    }
    set_tsv(format);
    let code = if has_paths { Code::GARBLED_TEXT } else { Code::FORMAT_GUESS };
    let text = remedy!(
        r"backslashes are assumed to be escapes; use `TYPE = CSV FIELD_DELIMITER = '\t'` to keep them"
    );
    (is_open && (has_paths || !has_nulls)).then(|| Note::suggesting(code, text))
}

/// Whether there are apostrophes, and a backslash precedes each, as ClickHouse writes them.
fn has_escaped_apostrophes(records: &[Record<'_>]) -> bool {
    let escapes = records.iter().flat_map(|record| escaped(record.text)).filter(|c| *c == '\'').count();
    escapes > 0 && escapes == records.iter().map(|record| record.text.matches('\'').count()).sum::<usize>()
}

/// Whether a backslash is followed by something that no writer escapes.
pub(super) fn has_plain_backslashes(records: &[Record<'_>]) -> bool {
    let is_unknown = |c: char| c == ' ' || c.is_alphanumeric() && !"0NZabfnrtvx".contains(c);
    records.iter().any(|record| {
        escaped(record.text).any(is_unknown)
            || record.text.contains('\\') && record.cells.iter().any(|cell| has_unescaped_path(&cell.text()))
    })
}

/// `C:\temp` or `\\server\share`. A writer of escapes would have doubled these backslashes.
fn has_unescaped_path(text: &str) -> bool {
    text.split([' ', '=']).any(|word| match word.as_bytes() {
        [drive, b':', b'\\', next, ..] => drive.is_ascii_alphabetic() && *next != b'\\',
        [b'\\', b'\\', host, ..] => {
            host.is_ascii_alphanumeric() && escaped(word).nth(1).is_some_and(|c| c != '\\')
        }
        _ => false,
    })
}

fn set_tsv(format: &mut FileFormat) {
    let has_tabs = format.field_delimiter == "\t";
    let tsv = FileFormat::defaults(FormatKind::Tsv);
    (format.kind, format.escape, format.empty_field_as) = (tsv.kind, tsv.escape, tsv.empty_field_as);
    format.quoting_disabled = false;
    set(format, "FIELD_DELIMITER");
    let is_implied =
        |option: &str| matches!(option, "ESCAPE" | "QUOTE") || has_tabs && option == "FIELD_DELIMITER";
    format.explicit.retain(|option| !is_implied(option));
}

/// A note for CSV whose backslashes are loaded as data, although each of them could be an escape.
pub(super) fn note(format: &FileFormat, text: &str) -> Option<Note> {
    if format.kind != FormatKind::Csv
        || format.escape.is_some()
        || format.is_explicit("ESCAPE")
        || !format.has_fields()
    {
        return None;
    }
    let mut others = escaped(text).filter(|c| *c != 'N').peekable();
    let could_be_escapes = others.peek().is_some()
        && others.all(|c| {
            matches!(c, '\\' | '\n' | '\r') || c == format.quote || format.field_delimiter.starts_with(c)
        });
    could_be_escapes.then(|| {
        guess(remedy!(r"backslashes are loaded as data; use `ESCAPE = '\\'` to read them as escapes"))
    })
}
