//! Detects the options of CSV, TSV and fixed-width text in dependency order: line endings, known writers, delimiter and quotes,
//! comments, title, footer, header, values.

use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::remedy;

use super::content::Text;
use super::other_dialects::{Finding, Reading};
use super::records;
use super::separators::{self, Separation};
use super::{
    Confidence, Detection, FoundHeader, MAX_RECORDS, SniffResult, cells, escapes, evidence, first_line,
    fixed_width, footer, guesses, logs, long_delimiters, non_tabular, option_text, reports, set, spaces,
    stray_quotes, table_top, title, values,
};
use crate::csv::dialect::Dialect;
use crate::csv::header::Header;
use crate::sniff::guesses::guess;

/// Detects the options that are not set in `asked`.
pub(super) fn detect(sample: &Text, asked: Option<&FileFormat>) -> Detection {
    let mut found = detect_options(sample, asked);
    let format = &found.look.format;
    let lacks_widths = format.kind == FormatKind::FixedWidth && format.field_widths.is_empty();
    // A header without commas above amounts with commas is mistaken for a title.
    let is_unsplit = found.unfit.is_some()
        || found.fields == 1
        || format.skip_header > 0 && found.look.header == FoundHeader::No
        || format.skip_rule_lines && format.field_delimiter == " ";
    // Every line may have a comma within a value: `Smith, John`.
    let is_padded = !is_unsplit
        && format.field_delimiter == ","
        && found.look.header == FoundHeader::No
        && found.look.records > 2
        && !found.doubts_dialect()
        && sample
            .text
            .lines()
            .take(found.look.records)
            .all(|line| line.contains("  ") && !line.contains('"'));
    if (lacks_widths || format.kind == FormatKind::Csv && (is_unsplit || is_padded))
        && let Some(format) = fixed_width::format_of(&sample.text, sample.is_whole, asked)
    {
        let mut fixed = detect_options(sample, Some(&format));
        if lacks_widths
            || is_unsplit && fixed.look.header == FoundHeader::Yes && !format.is_explicit("PARSE_HEADER")
            || is_padded && fixed.fields >= 2 * found.fields
            || found.unfit == Some(non_tabular::FIXED_WIDTH)
        {
            fixed.look.confidence = Confidence::Likely;
            fixed.add_notes(guesses::fixed_width(&format, asked));
            return fixed;
        }
    }
    if lacks_widths {
        found.unfit = Some(non_tabular::FIXED_WIDTH);
    }
    found
}

/// Like [`detect`], but does not look for fixed widths.
fn detect_options(sample: &Text, asked: Option<&FileFormat>) -> Detection {
    let mut format = asked.cloned().unwrap_or_else(|| FileFormat::defaults(FormatKind::Csv));
    let (mut reasons, mut notes) = (Vec::new(), Vec::new());
    let is_asked = |option: &str| asked.is_some_and(|asked| asked.is_explicit(option));
    let is_whole = sample.is_whole;
    let skipped = first_lines(&mut format, &sample.text, &mut reasons);
    let (_, text) = records::skip(&format, &sample.text, skipped);
    let is_fixed = format.kind == FormatKind::FixedWidth;
    let is_log = !is_fixed && logs::detect(&mut format, text, &mut notes);
    let underlined = reports::underlined_header(&mut format, text, &mut notes);
    if !is_fixed && !format.is_explicit("FIELD_DELIMITER") && is_column_of_decimals(text) {
        format.field_delimiter = ";".to_owned();
        set(&mut format, "FIELD_DELIMITER");
        notes.push(guess(remedy!(
            "commas are assumed to be decimal commas; use `FIELD_DELIMITER = ','` to split fields at them"
        )));
    }
    let is_delimiter_known = is_fixed || format.is_explicit("FIELD_DELIMITER");
    let without_footer = |text| if is_whole { footer::without_likely_footer(text) } else { text };
    let unseparated = format.clone();
    let separation = separate(&mut format, without_footer(text), is_whole);
    if !is_delimiter_known
        && let Some(long) = long_delimiters::detect(&format, without_footer(text), is_whole, &mut notes)
    {
        // A part of the delimiter hides the quotes next to it.
        format = FileFormat { field_delimiter: long, ..unseparated };
        set(&mut format, "FIELD_DELIMITER");
        separate(&mut format, without_footer(text), is_whole);
    }
    // Only the delimiter shows which quotes open a field, and so where the skipped records end.
    let (above, text) = records::skip(&format, &sample.text, skipped);
    let body = without_footer(text);
    let is_delimiter_open = !is_delimiter_known;
    let is_delimiter_known =
        is_delimiter_known || format.field_delimiter != separation.format.field_delimiter;
    let declared = declared_names(&format, text);
    comments(&mut format, text, is_whole);
    if !format.comment_prefix.is_empty() && !is_asked("COMMENT_PREFIX") && !is_log {
        notes.push(guesses::comments(&format));
    }
    let mut records = records::records(&format, text, is_whole, MAX_RECORDS).records;
    let stated_header = title::stated_header(&format);
    let is_prose = !is_delimiter_known && spaces::are_sentences(&records, text, &format.field_delimiter);
    let mut first = 0;
    let is_top_open =
        !is_asked("SKIP_HEADER") && format.header_pattern.is_empty() && !is_log && declared.is_none();
    if is_top_open {
        let footer_lines = text[body.len()..].lines().filter(|line| !line.is_empty()).count();
        let unfooted = &records[..records.len().saturating_sub(footer_lines)];
        if stated_header != Some(false) {
            first = title::records(unfooted, stated_header.is_some(), is_prose);
        }
        if first > 0 || !is_prose {
            notes.extend(guesses::skipped_title(&format, unfooted, first, above));
            notes.extend(guesses::kept_title(&unfooted[first..], above));
        }
        if let Some(top) = records.get(first).filter(|_| first > 0 || skipped > 0) {
            format.skip_header = above.records_before(top);
            set(&mut format, "SKIP_HEADER");
            reasons.push(format!("the table starts on line {}", above.line_of(top)));
        }
    }
    if is_prose && first == 0 {
        format.field_delimiter = String::new();
        set(&mut format, "FIELD_DELIMITER");
        records = records::records(&format, text, is_whole, MAX_RECORDS).records;
    }
    let mut table = records.get(first..).unwrap_or_default();
    if is_whole && records.len() < MAX_RECORDS {
        table = &table[..table.len() - footer::detect(&mut format, table, true, &mut notes)];
    } else if is_whole {
        footer::detect_in_tail(&mut format, text, &mut notes);
    }
    let (width, share) = separators::usual_width(table);
    if is_fixed {
        reasons.push(format!("the lines have {width} aligned fields"));
    } else if width > 1 {
        let shown = format.field_delimiter.escape_debug().to_string();
        reasons
            .push(format!("{:.0}% of the lines have {width} fields separated by '{shown}'", 100.0 * share));
    }
    let reading =
        Reading { format: &format, text: body, is_whole, table, has_title: first > 0, is_delimiter_open };
    let is_plain_table = !is_fixed && !is_log && underlined.is_none() && declared.is_none();
    let finding = is_plain_table.then(|| reading.find_other(&is_asked)).flatten();
    let is_doubted = finding.is_some();
    match finding {
        Some(Finding::Delimiter(delimiter)) => return with_delimiter(sample, asked, delimiter, &format),
        Some(Finding::Doubt(note)) => notes.push(note),
        None => {}
    }
    if !is_delimiter_known {
        notes.extend(guesses::delimiter(&format, &separation, table));
    }
    notes.extend(guesses::quoting(&format, &|option| is_asked(option) || is_log && option == "QUOTE"));
    let mut confidence = match (separation.lead > guesses::CLEAR_LEAD, share > 0.95) {
        (true, true) => Confidence::Sure,
        (true, false) | (false, true) => Confidence::Likely,
        (false, false) => Confidence::Unsure,
    };
    let (mut rows, mut header) = (table.to_vec(), FoundHeader::No);
    if declared.is_some() {
        header = FoundHeader::Yes;
    } else if let Some((top, rest)) = table.split_first() {
        let is_underlined = underlined.is_some_and(|names| names.trim() == top.text.trim());
        header = match stated_header.or(is_underlined.then_some(true)) {
            Some(true) => FoundHeader::Yes,
            Some(false) => FoundHeader::No,
            None => {
                let is_skipped = is_asked("SKIP_HEADER") && skips_header(&format, &sample.text, width);
                first_line::guess_header(top, rest, above, is_skipped, &mut reasons, &mut notes)
            }
        };
        if is_top_open && stated_header != Some(false) {
            notes.extend(first_line::later_header(table, header, above));
        }
        if header != FoundHeader::No {
            rows.remove(0);
            reports::remove_repeated_headers(&mut format, top, text, &mut rows, &mut notes);
        }
    }
    if header != FoundHeader::No {
        format.parse_header = true;
        set(&mut format, "PARSE_HEADER");
    }
    if header == FoundHeader::Likely {
        confidence = confidence.min(Confidence::Likely);
    }
    let below = rows.as_slice();
    if header == FoundHeader::No && format.error_on_column_count_mismatch {
        notes.extend(guesses::ragged(table, above));
    }
    let first_record = table.iter().take(1).flat_map(|top| &top.cells).map(|cell| cell.text().into_owned());
    let first_record = declared.unwrap_or_else(|| first_record.collect());
    values::number_and_date_options(&mut format, &first_record, below, &mut reasons, &mut notes);
    if texts_begin_with_spaces(&format, text, below) {
        notes.push(guess(remedy!("text values start with a space; use `TRIM_SPACE = TRUE` to remove it")));
    }
    let unfit = match is_fixed
        || is_log
        || underlined.is_some() && width > 1
        || is_asked("FIELD_DELIMITER") && !format.has_fields()
    {
        true => None,
        false => non_tabular::unfit(text, sample.is_malformed, &format, table, header),
    };
    if asked.is_none() {
        notes.extend(escapes::prefer_tsv(&mut format, below));
    }
    notes.extend(escapes::note(&format, text));
    if !is_log {
        notes.extend(evidence::notes(&format, table.first().filter(|_| header != FoundHeader::No), below));
        notes.extend(
            evidence::delimiter(&format, table).filter(|_| header == FoundHeader::Yes && !is_doubted),
        );
    }
    let look = SniffResult { format, confidence, header, reasons, records: below.len(), notes: Vec::new() };
    Detection::new(look, notes, first_record, unfit)
}

/// Detects the other options for a delimiter that a header and its values prove. `unsplit` has the usual one.
fn with_delimiter(
    sample: &Text,
    asked: Option<&FileFormat>,
    delimiter: String,
    unsplit: &FileFormat,
) -> Detection {
    let mut format = asked.cloned().unwrap_or_else(|| FileFormat::defaults(FormatKind::Csv));
    format.field_delimiter = delimiter;
    set(&mut format, "FIELD_DELIMITER");
    let mut found = detect_options(sample, Some(&format));
    found.add_notes(vec![guess(remedy!(
        "the delimiter is assumed to be '{}'; use `{}` if it belongs to the values",
        format.field_delimiter.escape_debug(),
        option_text(unsplit, "FIELD_DELIMITER")
    ))]);
    found
}

/// Returns the names in the first line with HEADER_PREFIX.
fn declared_names(format: &FileFormat, text: &str) -> Option<Vec<String>> {
    let dialect = (!format.header_prefix.is_empty()).then(|| Dialect::new(format))?;
    let names = text.lines().find_map(|line| dialect.after_header_prefix(line.as_bytes()))?;
    Some(Header::parse_directive(&dialect, names, 0, 0).ok()?.fields().to_vec())
}

/// Detects the line endings and a `sep=;` line. Returns the number of records that are known to precede the table.
fn first_lines(format: &mut FileFormat, text: &str, reasons: &mut Vec<String>) -> u64 {
    if !format.is_explicit("RECORD_DELIMITER") && ends_with_returns(text) {
        format.record_delimiter = "\r".to_owned();
        set(format, "RECORD_DELIMITER");
        reasons.push("lines end with a carriage return only".to_owned());
    }
    if let Some(records) = title::records_above_pattern(format, text) {
        return records;
    }
    if format.is_explicit("SKIP_HEADER") {
        return format.skip_header;
    }
    let Some(separator) = named_separator(text).filter(|_| format.kind != FormatKind::FixedWidth) else {
        return 0;
    };
    if !format.is_explicit("FIELD_DELIMITER") {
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
    if format.kind == FormatKind::FixedWidth {
        return Separation { format: format.clone(), lead: 1.0, runner_up: None };
    }
    let text = without_comments(text);
    let separation = separators::separation(format, &text, is_whole);
    let before = std::mem::replace(format, separation.format.clone());
    // The candidates were tried on only a part of the text.
    format.quoting_disabled |= stray_quotes::has_stray_quotes(format, &text, is_whole);
    if format.has_fields() && !format.is_explicit("ESCAPE") && escapes::has_escaped_values(&text) {
        format.escape = Some('\\');
    }
    for (option, differs) in [
        ("FIELD_DELIMITER", format.field_delimiter != before.field_delimiter),
        ("QUOTE", format.quote != before.quote || format.quoting_disabled != before.quoting_disabled),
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
    let skipped = records::records(format, records::skip(format, text, before).1, false, 1).records;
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

/// Whether lines end with a bare carriage return. Any line feeds are then inside quoted fields, and may be more.
fn ends_with_returns(text: &str) -> bool {
    let count = |byte: u8| memchr::memchr_iter(byte, text.as_bytes()).count();
    let bare_returns = count(b'\r') - memchr::memmem::find_iter(text.as_bytes(), b"\r\n").count();
    let unquoted = || text.split('"').step_by(2);
    bare_returns > count(b'\n')
        || bare_returns > 0
            && unquoted().any(|part| part.contains('\r'))
            && !unquoted().any(|part| part.contains('\n'))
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
    if format.is_explicit("COMMENT_PREFIX") || !text.lines().any(|line| line.starts_with('#')) {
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
    if format.trim_space || format.is_explicit("TRIM_SPACE") || separator.trim().is_empty() {
        return false;
    }
    let mut others = table.iter().flat_map(|record| record.cells.iter().skip(1));
    spaces::follow_every(separator, text) && others.any(|cell| cell.class() == cells::Class::Text)
}
