//! Reads the rows and shared strings of a *plain* workbook, several times as fast as an XML library can. Spreadsheet programs and
//! libraries write such workbooks. Any other, and any that is damaged, is left to calamine.
//!
//! Calamine still reads the list of sheets, the styles and the merged cells. In its archive, each sheet has one *probe* row in
//! place of its own: a cell with the index of the real part, and then a number in each style. So calamine says which part a name
//! refers to, and which styles make a number a date.

mod cells;
mod tags;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io::{Cursor, Read};
use std::ops::{ControlFlow, Range};

use calamine::{DataRef, ExcelDateTime, ExcelDateTimeType};
use stevedore_types::Result;
use stevedore_types::file_format::FileFormat;
use zip::ZipArchive;

use self::cells::{Cell, Value};
use self::tags::{Input, Tags};
use super::package::damaged;
use super::workbook::SheetCell;
use crate::sniff::TAIL_BYTES;

/// Detection reads 1,000 rows below those that it skips.
const HEAD_ROWS: u64 = 2000;
const MAX_SKIPPED_ROWS: u64 = 500;
/// With its separator, each value has at least two bytes.
const TAIL_VALUES: u64 = TAIL_BYTES as u64;
/// Excel's limit.
const MAX_STYLES: u32 = 1 << 16;

/// Whether detection looks only at the first and the last rows of a sheet.
pub(super) fn detects_by_ends(asked: Option<&FileFormat>) -> bool {
    asked.is_none_or(|format| format.range.is_none() && format.skip_header <= MAX_SKIPPED_ROWS)
}

/// What validation has found in a plain sheet.
#[derive(Debug)]
pub(super) struct SheetSurvey {
    /// The sheet's XML, with the probe in place of its rows.
    pub(super) skeleton: String,
    /// The XML of the rows that detection does not need.
    pub(super) middle: Option<Range<u64>>,
    /// The number of shared strings that its cells need.
    pub(super) strings: usize,
}

/// Finds the middle of a sheet.
#[derive(Default)]
struct RowEnds {
    rows: u64,
    values: u64,
    last_row: Option<u32>,
    head_end: Option<u64>,
    /// The offset after each of the latest pieces, and the number of values up to it.
    latest: VecDeque<(u64, u64)>,
    /// Detection reports error values, wherever they are.
    has_errors: bool,
}

impl RowEnds {
    #[inline]
    fn add(&mut self, cell: &Cell) {
        if !matches!(cell.value, Value::Other(DataRef::Empty)) {
            self.values += 1;
            self.rows += u64::from(self.last_row.replace(cell.position.0) != Some(cell.position.0));
            self.has_errors |= matches!(cell.value, Value::Other(DataRef::Error(_)));
        }
    }

    fn end_piece(&mut self, offset: u64) {
        self.head_end = self.head_end.or((self.rows >= HEAD_ROWS).then_some(offset));
        self.latest.push_back((offset, self.values));
        while self.latest.get(1).is_some_and(|(_, values)| values + TAIL_VALUES <= self.values) {
            self.latest.pop_front();
        }
    }

    fn middle(&self) -> Option<Range<u64>> {
        Some(self.head_end?..self.latest.front()?.0).filter(|middle| !middle.is_empty() && !self.has_errors)
    }
}

/// Passes over the XML before the rows. Returns it, and whether the rows have an end tag.
fn start_sheet(input: &mut Input<impl Read>) -> Option<(String, bool)> {
    let head = input.through_first("<sheetData")?.to_owned();
    let has_end_tag = Tags(input.through_first(">")?).attributes(|_, _| None)?;
    (!head.contains("<!")).then_some((head, has_end_tag))
}

/// `index` identifies the part in the archive of [`PlainWorkbook::open`]. Returns `None` unless the sheet is plain.
pub(super) fn survey_sheet(part: impl Read, index: usize) -> Option<SheetSurvey> {
    let mut input = Input::new(part);
    let (head, has_end_tag) = start_sheet(&mut input)?;
    let (mut cursor, mut ends, mut styles, mut strings) =
        (cells::Cursor::default(), RowEnds::default(), 0, 0);
    loop {
        let rows = if has_end_tag { input.through_any("</row>")? } else { "" };
        if rows.is_empty() {
            break;
        }
        let _ = cursor.read(rows, &mut |cell| {
            ends.add(&cell);
            match cell.value {
                Value::Number(_, Some(style)) => styles = styles.max(style + 1),
                Value::Shared(string) => strings = strings.max(string as usize + 1),
                _ => {}
            }
            ControlFlow::Continue(())
        })?;
        ends.end_piece(input.offset);
    }
    let rest = input.rest()?;
    let (empty_rows, tail) = if has_end_tag { rest.split_once("</sheetData>")? } else { ("", rest) };
    let _ = cursor.read(empty_rows, &mut |_| ControlFlow::Continue(()))?;
    (styles <= MAX_STYLES).then_some(())?;
    let styles: String = (0..styles).map(|style| format!(r#"<c s="{style}"><v>1</v></c>"#)).collect();
    let skeleton = format!("{head}><row><c><v>{index}</v></c>{styles}</row></sheetData>{tail}");
    Some(SheetSurvey { skeleton, middle: ends.middle(), strings })
}

/// Passes each shared string to `each`. Returns `None` unless they are plain.
pub(super) fn read_strings(part: impl Read, mut each: impl FnMut(&str) -> Option<()>) -> Option<()> {
    let mut input = Input::new(part);
    (!input.through_first("<sst")?.contains("<!")).then_some(())?;
    let has_end_tag = Tags(input.through_first(">")?).attributes(|_, _| Some(()))?;
    let mut text = String::new();
    loop {
        let mut tags = Tags(if has_end_tag { input.through_any("</si>")? } else { "" });
        if tags.is_empty() {
            break;
        }
        while !tags.is_empty() {
            text.clear();
            tags.eat("<si>").then_some(())?;
            tags.string("</si>", &mut text)?;
            each(&text)?;
        }
    }
    let mut rest = Tags(input.rest()?);
    ((!has_end_tag || rest.eat("</sst>")) && rest.is_empty()).then_some(())
}

/// The parts that calamine does not get.
#[derive(Debug, Default)]
pub(super) struct PlainParts {
    pub(super) archive: Vec<u8>,
    pub(super) strings: Option<usize>,
    /// By the index of the part, the rows to omit.
    pub(super) middles: Vec<Option<Range<u64>>>,
}

pub(super) struct PlainWorkbook {
    archive: ZipArchive<Cursor<Vec<u8>>>,
    middles: Vec<Option<Range<u64>>>,
    strings: String,
    /// The start of each shared string, and the end of the last.
    offsets: Vec<usize>,
}

/// Validation has read the same bytes, so this is not expected.
fn unreadable() -> stevedore_types::Error {
    damaged("a part cannot be read")
}

impl PlainWorkbook {
    pub(super) fn open(parts: PlainParts) -> Result<Self> {
        let mut archive = ZipArchive::new(Cursor::new(parts.archive)).map_err(damaged)?;
        let (mut strings, mut offsets) = (String::new(), vec![0]);
        if let Some(index) = parts.strings {
            let add = |text: &str| {
                strings.push_str(text);
                offsets.push(strings.len());
                Some(())
            };
            read_strings(archive.by_index(index).map_err(damaged)?, add).ok_or_else(unreadable)?;
        }
        Ok(Self { archive, middles: parts.middles, strings, offsets })
    }

    /// Passes each cell to `each`. `probe` has the values of the sheet's probe row.
    pub(super) fn read<'a>(
        &'a mut self,
        probe: &[DataRef<'_>],
        is_1904: bool,
        mut each: impl FnMut(SheetCell<'a>) -> ControlFlow<()>,
    ) -> Result<()> {
        let Self { archive, middles, strings, offsets } = self;
        let strings: &'a str = strings;
        let [DataRef::Float(index), styles @ ..] = probe else { return Err(unreadable()) };
        let middle = middles.get(*index as usize).ok_or_else(unreadable)?;
        let number = |number, style: Option<u32>| match style.and_then(|style| styles.get(style as usize)) {
            Some(DataRef::DateTime(time)) => {
                let kind = if time.is_duration() {
                    ExcelDateTimeType::TimeDelta
                } else {
                    ExcelDateTimeType::DateTime
                };
                DataRef::DateTime(ExcelDateTime::new(number, kind, is_1904))
            }
            _ => DataRef::Float(number),
        };
        let mut each = |Cell { position, value, has_formula }| {
            let style = if let Value::Number(_, style) = value { style } else { None };
            let value = match value {
                Value::Number(value, style) => number(value, style),
                Value::Shared(index) => {
                    DataRef::SharedString(&strings[offsets[index as usize]..offsets[index as usize + 1]])
                }
                Value::Other(value) => value,
            };
            each(SheetCell { position, value, has_formula, style })
        };
        let mut input = Input::new(archive.by_index(*index as usize).map_err(damaged)?);
        let (_, has_end_tag) = start_sheet(&mut input).ok_or_else(unreadable)?;
        let mut cursor = cells::Cursor::default();
        loop {
            let rows = if has_end_tag { input.through_any("</row>").ok_or_else(unreadable)? } else { "" };
            if rows.is_empty() || cursor.read(rows, &mut each).ok_or_else(unreadable)?.is_break() {
                return Ok(());
            }
            if let Some(middle) = middle.as_ref().filter(|middle| input.offset >= middle.start) {
                input.skip_to(middle.end).ok_or_else(unreadable)?;
            }
        }
    }
}
