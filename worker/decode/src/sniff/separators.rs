//! Detects the field delimiter and quote character.
//!
//! Each candidate is used to split the first records. The right one gives records of equal width whose cells look like names
//! and values. A wrong one leaves other delimiters and unbalanced quotes in the cells.

use stevedore_types::file_format::{FileFormat, FormatKind};

use super::cells::Class;
use super::records::{Cell, Record, Records, records};
use super::stray_quotes::has_stray_quotes;
use super::table_top::lines_above_header;
use super::{escapes, spaces};

/// Candidate delimiters, in tie-breaking order.
const SEPARATORS: &[&str] =
    &[",", "\t", ";", "|", "||", "\u{1}", "\u{1f}", "^", "~", "§", "¦", "::", ":", " "];
/// These also occur in ordinary text, so they count as delimiters only if every record has the same number of them.
pub(super) const COMMON: &[&str] = &["^", "~", "::", ":", " "];
/// Limits on the bytes and records that candidates are tried on.
const TRIED_BYTES: usize = 48 << 10;
const TRIED_RECORDS: usize = 400;
/// The score for reading the text as a single column without delimiters.
const ONE_COLUMN: f64 = 0.08;

/// The detected delimiter and how certain it is.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Separation {
    pub(super) format: FileFormat,
    /// The lead over the next best candidate, from 0 (a tie) to 1.
    pub(super) lead: f64,
    /// The next best delimiter, if any other one splits the records.
    pub(super) runner_up: Option<String>,
}

/// Returns the most common record width, and the fraction of records that have it.
pub(super) fn usual_width(records: &[Record<'_>]) -> (usize, f64) {
    let mut widths: Vec<usize> = records.iter().map(Record::width).collect();
    widths.sort_unstable();
    let runs = widths.chunk_by(|a, b| a == b);
    let most = runs.max_by_key(|run| run.len()).unwrap_or_default();
    (most.first().copied().unwrap_or_default(), most.len() as f64 / widths.len().max(1) as f64)
}

/// Scores how plausible a cell is, from 0 to 1.
fn cell_score(cell: Cell<'_>, separator: &str) -> f64 {
    if cell.is_quoted() {
        return 1.0;
    }
    if cell.is_broken() {
        return 0.0;
    }
    let text = cell.text();
    if !text.bytes().any(|byte| matches!(byte, b';' | b'\t' | b'|' | b',' | b'"' | b'\'')) {
        return 1.0;
    }
    let holds = |other: &str| other != separator && text.contains(other);
    match cell.class() {
        // With another delimiter, this would be several numbers.
        Class::Value if holds(";") || holds("\t") || holds("|") => 0.35,
        Class::Value if holds(",") && !is_number_with_commas(&text) => 0.1,
        Class::Text if holds("\t") || holds(";") || holds("|") => 0.1,
        Class::Text if text.contains('"') => 0.4,
        // The whole field is enclosed in the other kind of quotes.
        Class::Text if text.len() > 2 && text.starts_with('\'') && text.ends_with('\'') => 0.9,
        Class::Text if text.contains(',') && !text.contains(", ") => 0.5,
        _ => 1.0,
    }
}

/// Whether a common character separates values, as opposed to words in prose or the parts of a time.
pub(super) fn separates_values(records: &[Record<'_>], width: usize, separator: &str) -> bool {
    let cells =
        || records.iter().flat_map(|record| &record.cells).filter(|cell| cell.class() != Class::Missing);
    let values = cells().filter(|cell| cell.class() == Class::Value).count();
    let is_of_time = |text: &str| text.contains([':', '-']) || separator == ":" && text.len() == 2;
    let are_times = cells().all(|cell| is_of_time(&cell.text()));
    if separator == ":" && splits_times(records) {
        return false;
    }
    !are_times && if width == 2 { values == cells().count() } else { 2 * values >= cells().count() }
}

/// Whether records that were split at colons have a time in them: `5 May 10:30:00 UTC`.
pub(super) fn splits_times(records: &[Record<'_>]) -> bool {
    let splits_time = |pair: &[Cell<'_>]| {
        let (before, after) = (pair[0].text(), pair[1].text());
        let hour = before.rsplit_once([' ', 'T']).map_or("", |(_, hour)| hour);
        hour.parse::<u8>().is_ok() && after.get(..2).is_some_and(|minute| minute.parse::<u8>().is_ok())
    };
    records.iter().skip(1).all(|record| record.cells.windows(2).any(splits_time))
}

pub(super) fn is_number_with_commas(text: &str) -> bool {
    let amount =
        text.trim().trim_start_matches(['-', '+', '$', '€', '£', ' ']).trim_end_matches([' ', '%', '€']);
    amount.chars().all(|c| c.is_ascii_digit() || matches!(c, ',' | '.' | ' ' | '\u{a0}' | '\u{202f}'))
}

/// Scores a candidate from 0 to 1. `is_set` means that only its quoting is open.
fn score(found: &Records<'_>, separator: &str, is_set: bool) -> f64 {
    let may_be_text = COMMON.contains(&separator) && !(is_set && separator != " ");
    let titles = lines_above_header(&found.records).filter(|_| !may_be_text);
    let records = &found.records[titles.unwrap_or(0)..];
    let (width, share) = usual_width(records);
    if records.is_empty() || width < 2 || share < 0.5 {
        return 0.0;
    }
    let separates = match separator {
        " " => spaces::separate_fields(records),
        _ if may_be_text => {
            share >= 0.95 && records.len() >= 3 && separates_values(records, width, separator)
        }
        _ => !spaces::is_cut_inside_quotes(records),
    };
    if !separates {
        return 0.0;
    }
    let mut widths: Vec<usize> = records.iter().map(Record::width).collect();
    widths.sort_unstable();
    widths.dedup();
    // Each additional width lowers the score, and more so if many records have it.
    let pattern = share / (1.0 + (widths.len() as f64 - 1.0) * (1.0 - share) * 2.0);
    // Below a title, empty last fields would leave too low a score.
    let is_regular =
        titles.is_some() && records.iter().all(|record| record.cells.len() == records[0].cells.len());
    let pattern = if is_regular { 1.0 } else { pattern };
    let breadth = (width as f64 - 1.0) / width as f64;
    let (mut cells, mut good) = (0.0, 0.0);
    for record in records {
        for cell in &record.cells {
            cells += 1.0;
            good += cell_score(*cell, separator);
        }
    }
    let unclosed = if found.is_unclosed { 0.3 } else { 1.0 };
    // The first record is the header, or a title without any delimiters.
    let first = match records.first().is_some_and(|first| first.width() == width) {
        true if titles.is_none() => 1.0,
        _ => 0.4,
    };
    let common = if may_be_text { 0.5 } else { 1.0 };
    pattern * breadth * (good / cells) * unclosed * common * first
}

/// Returns the quoting variants to try: the quote character, whether a backslash escapes it, and whether whitespace precedes it.
fn quoting(format: &FileFormat, text: &str, separator: &str) -> Vec<FileFormat> {
    let says = |option: &str| format.explicit.iter().any(|set| set == option);
    let mut quotes = vec![format.quote];
    // A lone apostrophe does not open a field.
    let opens = |quote: char| {
        let within = text.matches(&format!("{separator}{quote}")).count();
        usize::from(text.starts_with(quote)) + within + text.matches(&format!("\n{quote}")).count() > 1
    };
    if !says("QUOTE") && text.contains('\'') && opens('\'') && format.quote == '"' {
        quotes.push('\'');
    }
    let mut formats = Vec::new();
    for quote in quotes {
        let mut plain = format.clone();
        plain.quote = quote;
        let escaped = format!("\\{quote}");
        let spaced = format!("{separator} {quote}");
        let variants = [
            (true, false, false),
            (
                !says("ESCAPE")
                    && (text.contains(&escaped) || escapes::has_escaped_separators(text, separator)),
                true,
                false,
            ),
            (!says("TRIM_SPACE") && separator != " " && text.contains(&spaced), false, true),
        ];
        for (_, escape, trim) in variants.into_iter().filter(|(is_tried, ..)| *is_tried) {
            let mut variant = plain.clone();
            if escape {
                variant.escape = Some('\\');
            }
            variant.trim_space |= trim;
            formats.push(variant);
        }
    }
    // With quoting, an escape such as `\0` turns off the later escapes of its field.
    if format.kind == FormatKind::Csv
        && !says("QUOTE")
        && !says("ESCAPE")
        && escapes::has_escaped_separators(text, separator)
        && text.contains("\\0")
    {
        formats.push(FileFormat { quoting_disabled: true, escape: Some('\\'), ..format.clone() });
    }
    formats
}

/// Detects the delimiter and quoting. Options that are set in `format` are kept.
pub(super) fn separation(format: &FileFormat, text: &str, is_whole: bool) -> Separation {
    let end = text.floor_char_boundary(TRIED_BYTES);
    let (text, is_whole) = if text.len() > TRIED_BYTES { (&text[..end], false) } else { (text, is_whole) };
    let is_set = format.explicit.iter().any(|set| set == "FIELD_DELIMITER");
    let own = [format.field_delimiter.as_str()];
    let separators = if is_set { &own[..] } else { SEPARATORS };
    let mut best: Option<(f64, FileFormat)> = None;
    let (mut next, mut runner_up): (f64, _) = (0.0, None);
    // `a||b` has one two-character delimiter, not an empty field.
    let is_half = |separator: &str| {
        let doubled = separator.repeat(2);
        separators.contains(&doubled.as_str())
            && 2 * text.matches(&doubled).count() == text.matches(separator).count()
    };
    for separator in separators.iter().filter(|separator| text.contains(**separator) && !is_half(separator)) {
        let mut of_separator: Option<(f64, FileFormat)> = None;
        for mut variant in quoting(format, text, separator) {
            variant.field_delimiter = (*separator).to_owned();
            let found = records(&variant, text, is_whole, TRIED_RECORDS);
            // Paths that end with a backslash would join all lines into one wide record.
            if variant.escape != format.escape && found.records.len() == 1 && text.lines().nth(2).is_some() {
                continue;
            }
            let score = score(&found, separator, is_set);
            if of_separator.as_ref().is_none_or(|(known, _)| score > known + 1e-9) {
                of_separator = Some((score, variant));
            }
        }
        let Some((mut score, mut variant)) = of_separator else { continue };
        if has_stray_quotes(&variant, text, is_whole) {
            (variant.quote, variant.quoting_disabled) = (format.quote, true);
            score = self::score(&records(&variant, text, is_whole, TRIED_RECORDS), separator, is_set);
        }
        let beaten = match &best {
            Some((known, _)) if score <= known + 1e-9 => Some((score, variant)),
            _ => best.replace((score, variant)),
        };
        if let Some((score, beaten)) = beaten.filter(|(score, _)| *score > next) {
            (next, runner_up) = (score, Some(beaten.field_delimiter));
        }
    }
    match best {
        Some((score, format)) if score > ONE_COLUMN || is_set => {
            Separation { format, lead: 1.0 - next.max(ONE_COLUMN) / score.max(f64::MIN_POSITIVE), runner_up }
        }
        best => {
            let score = best.map_or(0.0, |(score, _)| score);
            Separation { format: format.clone(), lead: 1.0 - score / ONE_COLUMN, runner_up: None }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> (String, char, Option<char>, bool) {
        let Separation { format, .. } = separation(&FileFormat::defaults(FormatKind::Csv), text, true);
        (format.field_delimiter, format.quote, format.escape, format.trim_space)
    }

    fn plain(separator: &str) -> (String, char, Option<char>, bool) {
        (separator.to_owned(), '"', None, false)
    }

    #[test]
    fn separators_give_records_of_one_width() {
        for (text, separator) in [
            ("id,name\n1,Ada\n2,Bob\n", ","),
            ("1;Zoe;12,50\n2;Jose;7,25\n", ";"),
            ("a\tb, c\n1\t2,3\n", "\t"),
            ("id|note\n1|a;b\n2|c,d\n3|\n", "|"),
            ("a||b||c\n1||2||3\n", "||"),
            ("root:x:0:0\nada:x:1:1\nbob:x:2:2\n", ":"),
            ("1 2 3\n4 5 6\n7 8 9\n", " "),
            ("170.1 10.2\n170.5 10.05\n170.9 9.8\n", " "),
            ("date,total\n2024-05-01 10:00,5\n2024-05-02 11:00,6\n", ","),
            ("x,\"a;b;c\"\ny,\"d;e;f\"\n", ","),
            ("Date,NY,SF\n2007-01-01,46;51;56,43;45;48\n2007-01-02,43;48;52,48;56;63\n", ","),
        ] {
            assert_eq!(found(text), plain(separator), "{text}");
        }
    }

    #[test]
    fn text_without_separators_is_one_column() {
        for text in [
            "name\nAda Lovelace\nGrace Hopper\n",
            "Hello, world.\nYes.\nNo, not at all, thanks.\nWell.\n",
            "1\n2\n",
            "10:30:00\n11:30:00\n12:30:00\n",
        ] {
            assert_eq!(found(text), plain(","), "{text}");
        }
    }

    #[test]
    fn quotes_escapes_and_spaces_are_found() {
        assert_eq!(found("id,name\n1,'Smith, John'\n2,'Doe, Jane'\n").1, '\'');
        assert_eq!(found("1,\"say \\\"hi\\\", Bob\"\n2,\"x\"\n3,\"y\"\n").2, Some('\\'));
        assert!(found("id, name, city\n1, \"Smith, John\", London\n2, \"Doe, Jane\", Paris\n").3);
        assert_eq!(found("id,name\n1,it's\n2,'tis\n"), plain(","));
        assert_eq!(found("123|x|text1\n345|x|\"text\\\"2\\\"\"\n567|x|text3\n").2, Some('\\'));
    }
}
