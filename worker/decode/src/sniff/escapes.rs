//! Decides whether backslashes outside quotes are escapes, as MySQL, PostgreSQL and Redshift write them, or data, as in Windows
//! paths.

use stevedore_types::file_format::{FileFormat, FormatKind};

use super::is_explicit;
use super::records::Record;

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

/// Tab-separated text with backslash escapes (`\N`, `\\`) is TSV. Other text with tabs is CSV, where a backslash is literal.
pub(super) fn prefer_tsv(format: &mut FileFormat, records: &[Record<'_>]) {
    if format.field_delimiter != "\t" || format.quote != '"' {
        return;
    }
    let cells = || records.iter().flat_map(|record| &record.cells);
    let has_escapes = format.escape.is_some()
        || cells().map(|cell| cell.text()).any(|text| text == "\\N" || text.contains("\\\\"));
    if !has_escapes || cells().any(|cell| cell.is_quoted()) {
        return;
    }
    let mut tsv = FileFormat::defaults(FormatKind::Tsv);
    tsv.skip_header = format.skip_header;
    tsv.parse_header = format.parse_header;
    tsv.comment_prefix.clone_from(&format.comment_prefix);
    tsv.decimal_separator = format.decimal_separator;
    tsv.date_order = format.date_order;
    tsv.record_delimiter.clone_from(&format.record_delimiter);
    let is_implied = |option: &str| matches!(option, "FIELD_DELIMITER" | "ESCAPE");
    tsv.explicit = format.explicit.iter().filter(|option| !is_implied(option)).cloned().collect();
    *format = tsv;
}

/// A note for CSV whose backslashes are loaded as data, although each of them could be an escape.
pub(super) fn note(format: &FileFormat, text: &str) -> Option<String> {
    if format.escape.is_some() || is_explicit(format, "ESCAPE") || !format.has_fields() {
        return None;
    }
    let mut others = escaped(text).filter(|c| *c != 'N').peekable();
    let could_be_escapes = others.peek().is_some()
        && others.all(|c| {
            matches!(c, '\\' | '\n' | '\r') || c == format.quote || format.field_delimiter.starts_with(c)
        });
    could_be_escapes
        .then(|| r"backslashes are loaded as data; use ESCAPE = '\\' to read them as escapes".to_owned())
}
