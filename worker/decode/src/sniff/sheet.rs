//! Detects the options of a workbook: its sheet, title rows, header, total rows and error values.
//!
//! The rules are those for delimited text. The sheet is read to its end, so callers should open it for detection.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use chrono::NaiveDate;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::{Error, Result, remedy};

use super::first_line;
use super::records::{Above, Record, records};
use super::table_top::{FirstRecord, MAX_PREAMBLE_ROWS, first_record, text};
use super::{
    Confidence, Detection, FoundHeader, HEAD_BYTES, MAX_RECORDS, SniffResult, TAIL_BYTES, certain, footer,
    guesses, reports, set, title, values,
};
use crate::csv::dialect::Dialect;
use crate::csv::header::{Header, column_names};
use crate::errors::some_names;
use crate::sniff::guesses::guess;
use crate::spec::DecodeSpec;
use crate::xlsx::Package;
use crate::xlsx::lines::{Layout, Remarks};
use crate::xlsx::workbook::{MAX_SEARCHED_SHEETS, Workbook};

/// NULL_IF lists all of these if one occurs, so that it also suits the other files of a load.
const COMMON_ERRORS: [&str; 7] = ["#DIV/0!", "#N/A", "#NAME?", "#NULL!", "#NUM!", "#REF!", "#VALUE!"];

/// Detects the options that are not set in `asked`, from the first sheet that it selects.
///
/// # Errors
/// The sheet is missing or damaged, or exceeds a limit.
pub fn detect(package: Package, asked: Option<&FileFormat>) -> Result<Detection> {
    let first = detect_sheets(package, asked, 1)?.pop();
    first.map(|(_, detection)| detection).ok_or_else(|| Error::internal("a workbook has no selected sheet"))
}

/// Like [`detect`], for each of the first `limit` selected sheets.
pub fn detect_sheets(
    package: Package,
    asked: Option<&FileFormat>,
    limit: usize,
) -> Result<Vec<(String, Detection)>> {
    let mut workbook = Workbook::open(package)?;
    let mut look = certain(FormatKind::Xlsx, asked, "it is an Excel workbook".to_owned(), 0);
    let mut notes = Vec::new();
    let sheets = match look.format.sheet_pattern.is_empty() {
        true => vec![choose_sheet(&mut workbook, &mut look, &mut notes)?],
        false => workbook.select_all(&look.format)?,
    };
    let detect = |sheet: String| {
        let detection = detect_sheet(&mut workbook, &sheet, look.clone(), notes.clone())?;
        Ok((sheet, detection))
    };
    sheets.into_iter().take(limit).map(detect).collect()
}

fn detect_sheet(
    workbook: &mut Workbook,
    sheet: &str,
    mut look: SniffResult,
    mut found_notes: Vec<Note>,
) -> Result<Detection> {
    let notes = &mut found_notes;
    title_and_header(&first_lines(workbook, sheet, &look.format)?, &mut look, notes);

    let SniffResult { format, reasons, .. } = &mut look;
    let sample = Sample::read(workbook, sheet, format.clone(), true)?;
    let mut rows = records(format, &sample.head, true, MAX_RECORDS).records;
    let above = title::records_above_pattern(format, &sample.head).unwrap_or_default();
    rows.retain(|row| row.line > above);
    if sample.is_whole {
        let footer_rows = footer::detect(format, &rows, true, notes);
        rows.truncate(rows.len() - footer_rows);
    } else {
        footer::detect_in_tail(format, &sample.tail, notes);
    }
    let Some(top) = rows.first().cloned() else {
        return Ok(Detection::new(look, found_notes, Vec::new(), None));
    };
    if format.parse_header {
        rows.remove(0);
        reports::remove_repeated_headers(format, &top, &sample.tail, &mut rows, notes);
    }
    notes.extend(errors_as_null(format, sample.remarks.errors));
    let fields = Header::parse(&Dialect::new(format), top.text.as_bytes(), top.line, top.line + 1)?;
    values::number_and_date_options(format, fields.fields(), &rows, reasons, notes);
    let header = if format.parse_header { fields.fields() } else { &[] };
    let names = column_names(header, fields.fields().len(), false);
    let padded = sample.remarks.padded_fields.iter().filter_map(|field| names.get(*field));
    notes.extend(padded.map(|name| {
        let text = format!(
            "the sheet shows the numbers in column '{name}' with leading zeros, which only text keeps"
        );
        Note::new(Diagnostic::from(Code::LEADING_ZEROS).with_column(name), text)
    }));
    look.records = rows.len();
    Ok(Detection::new(look, found_notes, fields.fields().to_vec(), None))
}

/// The first and the last lines of a sheet.
struct Sample {
    head: String,
    /// Whether `head` has all lines.
    is_whole: bool,
    tail: String,
    remarks: Remarks,
}

impl Sample {
    fn read(workbook: &mut Workbook, sheet: &str, format: FileFormat, to_end: bool) -> Result<Self> {
        let spec = DecodeSpec::new(format, Vec::new());
        let (mut head, mut tail, mut rows, mut is_whole) = (String::new(), String::new(), 0, true);
        let remarks = Layout::of(workbook, sheet, &spec)?.write(workbook, &mut |line| {
            rows += 1;
            is_whole = rows <= MAX_RECORDS && head.len() < HEAD_BYTES;
            if is_whole {
                head.push_str(line);
            }
            if tail.len() > 2 * TAIL_BYTES {
                tail.drain(..tail.floor_char_boundary(tail.len() - TAIL_BYTES));
            }
            tail.push_str(line);
            Ok(if is_whole || to_end { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        Ok(Self { head, is_whole, tail, remarks })
    }
}

/// The first lines of a sheet, without the empty columns to their left.
fn first_lines(workbook: &mut Workbook, sheet: &str, format: &FileFormat) -> Result<String> {
    Ok(Sample::read(workbook, sheet, FileFormat { parse_header: true, ..format.clone() }, false)?.head)
}

/// Passes over cover sheets, which have only a few lines of prose, if a table follows them.
fn choose_sheet(workbook: &mut Workbook, look: &mut SniffResult, notes: &mut Vec<Note>) -> Result<String> {
    let format = &mut look.format;
    let mut chosen = workbook.select(&format.sheet)?;
    if format.is_explicit("SHEET") {
        return Ok(chosen);
    }
    for sheet in workbook.sheets(true).into_iter().take(MAX_SEARCHED_SHEETS) {
        let text = first_lines(workbook, &sheet, &FileFormat::defaults(FormatKind::Xlsx))?;
        let rows = records(format, &text, true, MAX_PREAMBLE_ROWS).records;
        let is_table = rows.iter().any(|row| row.filled() > 1);
        if is_table && sheet != chosen {
            format.sheet.clone_from(&sheet);
            set(format, "SHEET");
            (chosen, look.confidence) = (sheet, Confidence::Likely);
        }
        let sentences = rows.iter().filter(|row| row.text.split_whitespace().count() > 2).count();
        if is_table || rows.len() == MAX_PREAMBLE_ROWS || 2 * sentences < rows.len() {
            break;
        }
    }
    notes.extend(workbook.other_sheets_note(std::slice::from_ref(&chosen)));
    Ok(chosen)
}

fn title_and_header(text: &str, look: &mut SniffResult, notes: &mut Vec<Note>) {
    let SniffResult { format, reasons, header, confidence, .. } = look;
    let rows = records(format, footer::without_likely_footer(text), true, MAX_RECORDS).records;
    let stated_header = title::stated_header(format);
    let (is_skipped, mut first) = (format.skip_header > 0, 0);
    let is_top_stated = format.is_explicit("SKIP_HEADER")
        || !format.header_pattern.is_empty()
        || format.range.is_some_and(|range| range.first_row > 0);
    if !is_top_stated && stated_header != Some(false) {
        first = title::records(&rows, stated_header.is_some(), false).max(preamble(&rows));
        if has_only_remarks(&rows, first) {
            first = 0;
        }
        notes.extend(guesses::skipped_title(format, &rows, first, Above::default()));
        notes.extend(guesses::kept_title(&rows[first..], Above::default()));
    }
    let Some((top, below)) = rows[first..].split_first() else { return };
    if first > 0 {
        format.skip_header = top.line - 1;
        set(format, "SKIP_HEADER");
        reasons.push(format!("the table starts in row {}", top.line));
    }
    *header = match stated_header {
        Some(is_header) => {
            if is_header {
                FoundHeader::Yes
            } else {
                FoundHeader::No
            }
        }
        None if has_dates_above_numbers(top, below) => FoundHeader::Yes,
        None => {
            let is_skipped = is_skipped && !title::has_usual_name(top);
            first_line::guess_header(top, below, Above::default(), is_skipped, reasons, notes)
        }
    };
    if !is_top_stated && stated_header != Some(false) {
        notes.extend(first_line::later_header(&rows[first..], *header, Above::default()));
    }
    if *header == FoundHeader::Likely {
        *confidence = Confidence::Likely;
    }
    if *header != FoundHeader::No {
        format.parse_header = true;
        set(format, "PARSE_HEADER");
    }
}

/// The number of rows with a title or parameters, such as `Period: | May`, above a wider header.
fn preamble(rows: &[Record<'_>]) -> usize {
    let is_header = |at: &usize| {
        let (above, top, below) = (&rows[..*at], &rows[*at], &rows[at + 1..]);
        let widest = above.iter().map(Record::filled).max().unwrap_or_default();
        let is_apart = top.line > rows[at - 1].line + 1;
        let has_title = rows[0].filled() == 1 && title::has_words(&rows[0]);
        widest < top.filled()
            && match first_record(top, below) {
                FirstRecord::NamesByForm => is_apart && has_title,
                FirstRecord::Data if !has_dates_above_numbers(top, below) => false,
                _ => is_apart || has_title || 2 * widest <= top.filled(),
            }
    };
    (1..rows.len().min(MAX_PREAMBLE_ROWS)).find(is_header).unwrap_or_default()
}

/// Whether a row is wider than the others only because of remarks, which an empty cell separates from the table.
fn has_only_remarks(rows: &[Record<'_>], at: usize) -> bool {
    let Some(row) = rows.get(at) else { return false };
    let width = rows[0].filled();
    width > 1
        && row.cells.get(width).is_some_and(|cell| cell.is_empty())
        && rows.iter().all(|other| other.line == row.line || other.filled() <= width)
}

/// Whether dates name the columns, as in a report with a column for each month.
fn has_dates_above_numbers(top: &Record<'_>, below: &[Record<'_>]) -> bool {
    let is_named_by_date = |column: &usize| {
        let mut values =
            below.iter().map(|row| text(row, *column)).filter(|value| !value.is_empty()).peekable();
        text(top, *column).parse::<NaiveDate>().is_ok()
            && values.peek().is_some()
            && values.all(|value| value.parse::<f64>().is_ok())
    };
    (0..top.cells.len()).filter(is_named_by_date).count() > 1
}

/// Sets NULL_IF if cells have errors, and returns the note.
fn errors_as_null(format: &mut FileFormat, mut errors: BTreeSet<String>) -> Option<Note> {
    if errors.is_empty() || format.is_explicit("NULL_IF") {
        return None;
    }
    let found = some_names(errors.iter().map(String::as_str));
    errors.extend(COMMON_ERRORS.map(str::to_owned));
    format.null_if = errors.into_iter().collect();
    set(format, "NULL_IF");
    Some(guess(remedy!(
        "cells with errors ({}) are read as NULL; use `NULL_IF = ()` to read them as text",
        found
    )))
}
