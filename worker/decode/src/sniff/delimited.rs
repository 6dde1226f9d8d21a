//! Detects the options of CSV and TSV text in dependency order: line endings, delimiter and quotes, comments, title, header,
//! values.

use stevedore_types::file_format::{FileFormat, FormatKind};

use super::content::Text;
use super::records::{self, Record};
use super::separators::{self, Separation};
use super::table_top::{self, FirstRecord};
use super::{
    Confidence, Detection, FoundHeader, MAX_RECORDS, SniffResult, cells, escapes, guesses, is_explicit,
    non_tabular, set, spaces, title, values,
};

/// Detects the options that are not set in `asked`.
pub(super) fn detect(sample: &Text, asked: Option<&FileFormat>) -> Detection {
    let mut format = asked.cloned().unwrap_or_else(|| FileFormat::defaults(FormatKind::Csv));
    let (mut reasons, mut notes) = (Vec::new(), Vec::new());
    let is_asked = |option: &str| asked.is_some_and(|asked| is_explicit(asked, option));
    let is_whole = sample.is_whole;
    let above = first_lines(&mut format, &sample.text, &mut reasons);
    let text = after_lines(&sample.text, &format, above);
    if !is_explicit(&format, "FIELD_DELIMITER") && is_column_of_decimals(text) {
        format.field_delimiter = ";".to_owned();
        set(&mut format, "FIELD_DELIMITER");
        notes.push(
            "commas are assumed to be decimal commas; use FIELD_DELIMITER = ',' to split fields at them"
                .to_owned(),
        );
    }
    let is_delimiter_known = is_explicit(&format, "FIELD_DELIMITER");
    let separation = separate(&mut format, text, is_whole);
    comments(&mut format, text, is_whole);
    if !format.comment_prefix.is_empty() && !is_asked("COMMENT_PREFIX") {
        notes.push(guesses::comments(&format));
    }
    let mut records = records::records(&format, text, is_whole, MAX_RECORDS).records;
    let stated_header = is_asked("PARSE_HEADER").then_some(format.parse_header);
    let is_prose = !is_delimiter_known && spaces::are_sentences(&records, text, &format.field_delimiter);
    let mut first = 0;
    if !is_asked("SKIP_HEADER") {
        if stated_header != Some(false) {
            first = title::records(&records, stated_header.is_some(), is_prose);
            if first > 0 || !is_prose {
                notes.extend(guesses::title(&records, first, above));
            }
        }
        if let Some(top) = records.get(first).filter(|_| first > 0 || above > 0) {
            format.skip_header = above + top.line - 1;
            set(&mut format, "SKIP_HEADER");
            reasons.push(format!("the table starts on line {}", format.skip_header + 1));
        }
    }
    if is_prose && first == 0 {
        format.field_delimiter = String::new();
        set(&mut format, "FIELD_DELIMITER");
        records = records::records(&format, text, is_whole, MAX_RECORDS).records;
    }
    let table = records.get(first..).unwrap_or_default();
    let (width, share) = separators::usual_width(table);
    if width > 1 {
        let shown = format.field_delimiter.escape_debug().to_string();
        reasons
            .push(format!("{:.0}% of the lines have {width} fields separated by '{shown}'", 100.0 * share));
    }
    if !is_delimiter_known {
        notes.extend(guesses::delimiter(&format, &separation, table));
    }
    notes.extend(guesses::quoting(&format, &is_asked));
    let mut confidence = match (separation.lead > guesses::CLEAR_LEAD, share > 0.95) {
        (true, true) => Confidence::Sure,
        (true, false) | (false, true) => Confidence::Likely,
        (false, false) => Confidence::Unsure,
    };
    let (mut below, mut header) = (table, FoundHeader::No);
    if let Some((top, rest)) = table.split_first() {
        header = match stated_header {
            Some(true) => FoundHeader::Yes,
            Some(false) => FoundHeader::No,
            None => match table_top::first_record(top, rest) {
                FirstRecord::NamesAboveValues if guesses::may_be_odd_row(top, rest) => {
                    confidence = confidence.min(Confidence::Likely);
                    notes.push(guesses::header(top, above));
                    FoundHeader::Likely
                }
                FirstRecord::NamesAboveValues => FoundHeader::Yes,
                _ if is_asked("SKIP_HEADER") && skips_header(&format, &sample.text, width) => FoundHeader::No,
                FirstRecord::NamesByForm => {
                    confidence = confidence.min(Confidence::Likely);
                    reasons
                        .push("all values are text, and the first line has short, distinct names".to_owned());
                    notes.push(guesses::header(top, above));
                    FoundHeader::Likely
                }
                FirstRecord::Data => {
                    notes.extend(guesses::no_header(top, rest, above));
                    FoundHeader::No
                }
            },
        };
        if header != FoundHeader::No {
            below = rest;
            format.parse_header = true;
            set(&mut format, "PARSE_HEADER");
        }
    }
    if header == FoundHeader::No && format.error_on_column_count_mismatch {
        notes.extend(guesses::ragged(table, above));
    }
    values::number_and_date_options(&mut format, below, &mut reasons, &mut notes);
    let is_empty = |record: &&Record<'_>| record.cells.len() > 1 && record.filled() == 0;
    if let Some(empty) = below.iter().find(is_empty) {
        let line = above + empty.line;
        notes.push(format!("line {line} contains only delimiters and is loaded as a row of NULLs"));
    }
    if texts_begin_with_spaces(&format, text, below) {
        notes.push("text values start with a space; use TRIM_SPACE = TRUE to remove it".to_owned());
    }
    let unfit = match is_asked("FIELD_DELIMITER") && !format.has_fields() {
        true => None,
        false => non_tabular::unfit(text, sample.malformed.is_some(), &format, table, header),
    };
    if asked.is_none() {
        escapes::prefer_tsv(&mut format, below);
    }
    notes.extend(escapes::note(&format, text));
    let first_record = table.iter().take(1).flat_map(|top| &top.cells).map(|cell| cell.text().into_owned());
    let look = SniffResult {
        format,
        confidence,
        header,
        reasons,
        likely_encoding: None,
        records: below.len(),
        notes,
    };
    Detection::new(look, first_record.collect(), unfit)
}

/// Detects the line endings and a `sep=;` line. Returns the number of lines that are known to precede the table.
fn first_lines(format: &mut FileFormat, text: &str, reasons: &mut Vec<String>) -> u64 {
    if !is_explicit(format, "RECORD_DELIMITER") && ends_with_returns(text) {
        format.record_delimiter = "\r".to_owned();
        set(format, "RECORD_DELIMITER");
        reasons.push("lines end with a carriage return only".to_owned());
    }
    if is_explicit(format, "SKIP_HEADER") {
        return format.skip_header;
    }
    let Some(separator) = named_separator(text) else { return 0 };
    if !is_explicit(format, "FIELD_DELIMITER") {
        reasons.push(format!("the first line declares the delimiter {separator:?}"));
        format.field_delimiter = separator;
        set(format, "FIELD_DELIMITER");
    }
    1
}

/// Whether the text is one column of numbers with decimal commas, under a one-word name.
fn is_column_of_decimals(text: &str) -> bool {
    let mut lines = text.lines().take(MAX_RECORDS);
    let is_name = |line: &str| !line.contains([',', ' ']) && table_top::may_be_name(line);
    let is_number =
        |line: &str| cells::decimal_comma(line) == Some(true) || line.trim().parse::<i64>().is_ok();
    lines.next().is_some_and(is_name) && lines.clone().any(|line| line.contains(',')) && lines.all(is_number)
}

/// Sets the delimiter and the quoting.
fn separate(format: &mut FileFormat, text: &str, is_whole: bool) -> Separation {
    let separation = separators::separation(format, &without_comments(text), is_whole);
    let before = std::mem::replace(format, separation.format.clone());
    for (option, differs) in [
        ("FIELD_DELIMITER", format.field_delimiter != before.field_delimiter),
        ("QUOTE", format.quote != before.quote),
        ("ESCAPE", format.escape != before.escape),
        ("TRIM_SPACE", format.trim_space != before.trim_space),
    ] {
        if differs {
            set(format, option);
        }
    }
    separation
}

/// Whether the last line that SKIP_HEADER skips has a name for each column, so that data follows it.
fn skips_header(format: &FileFormat, text: &str, width: usize) -> bool {
    let Some(before) = format.skip_header.checked_sub(1) else { return false };
    let skipped = records::records(format, after_lines(text, format, before), false, 1).records;
    skipped.first().is_some_and(|record| record.line == 1 && record.filled() >= width)
}

/// Returns the delimiter declared by a first line such as `sep=;`, which Excel reads and writes.
fn named_separator(text: &str) -> Option<String> {
    let line = text.lines().next()?.trim().trim_matches('"');
    let (name, separator) = line.split_at_checked(4)?;
    let mut chars = separator.chars();
    let separator = chars.next().filter(|_| name.eq_ignore_ascii_case("sep="))?;
    chars.next().is_none().then(|| separator.to_string())
}

/// Whether lines end with a bare carriage return. Any line feeds are then inside quoted fields.
fn ends_with_returns(text: &str) -> bool {
    let count = |byte: u8| memchr::memchr_iter(byte, text.as_bytes()).count();
    let both = memchr::memmem::find_iter(text.as_bytes(), b"\r\n").count();
    count(b'\r') > both && count(b'\r') - both > count(b'\n')
}

/// Returns the text after the first `lines` lines.
fn after_lines<'a>(text: &'a str, format: &FileFormat, lines: u64) -> &'a str {
    let end = format.record_delimiter.chars().next_back().unwrap_or('\n');
    let lines = usize::try_from(lines).unwrap_or(usize::MAX);
    let skipped = text.split_inclusive(end).take(lines).map(str::len).sum::<usize>();
    text.get(skipped..).unwrap_or_default()
}

/// Removes the lines that start with `#`, unless they are the majority.
fn without_comments(text: &str) -> std::borrow::Cow<'_, str> {
    let (comments, lines) = text
        .lines()
        .fold((0, 0), |(comments, lines), line| (comments + usize::from(line.starts_with('#')), lines + 1));
    if comments == 0 || comments * 2 > lines {
        return text.into();
    }
    text.split_inclusive('\n').filter(|line| !line.starts_with('#')).collect::<String>().into()
}

/// Detects whether lines that start with `#` are comments. They are records if they have the usual number of fields. Some tools
/// also start the header with `#` (`#chrom`), below comments that start with `##`.
fn comments(format: &mut FileFormat, text: &str, is_whole: bool) {
    if is_explicit(format, "COMMENT_PREFIX") || !text.lines().any(|line| line.starts_with('#')) {
        return;
    }
    let found = records::records(format, text, is_whole, MAX_RECORDS);
    let marked = |record: &&records::Record<'_>| {
        record.cells.first().is_some_and(|cell| cell.text().starts_with('#') && !cell.is_quoted())
    };
    // The `#` may start a line inside a quoted field.
    if !found.records.iter().any(|record| marked(&record)) {
        return;
    }
    let plain: Vec<_> = found.records.iter().filter(|record| !marked(record)).cloned().collect();
    let (width, _) = separators::usual_width(&plain);
    if width < 2 && found.records.first().is_none_or(|record| !marked(&record)) {
        return;
    }
    // A sentence has a comma or two. A record has as many delimiters as the others, or an extra trailing one.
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

/// Whether a space follows every delimiter, and some values are text.
fn texts_begin_with_spaces(format: &FileFormat, text: &str, table: &[records::Record<'_>]) -> bool {
    let separator = format.field_delimiter.as_str();
    if format.trim_space || is_explicit(format, "TRIM_SPACE") || separator.trim().is_empty() {
        return false;
    }
    let spaced = text.matches(&format!("{separator} ")).count();
    let mut others = table.iter().flat_map(|record| record.cells.iter().skip(1));
    spaced > 0
        && spaced == text.matches(separator).count()
        && others.any(|cell| cells::class(&cell.text()) == cells::Class::Text)
}
