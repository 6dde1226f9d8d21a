//! Reads the binary workbooks of Excel 95 to 2003 (.xls) through calamine.
//!
//! Calamine 0.41 holds all their sheets in memory without a limit on text, and gives no number formats. So one pass over the records
//! comes first. It estimates the memory, finds the cells that are padded with zeros, and removes what calamine must not see: the
//! text of formulas, and the formats that it would take for dates.

use std::collections::HashMap;
use std::io::{Cursor, Read, Write};
use std::ops::{ControlFlow, Range};

use calamine::{Data, DataRef, Reader, Xls};
use cfb::CompoundFile;
use stevedore_types::{Error, Result};

use super::number_formats::is_number_with_unit;
use super::package::{Package, WorkbookLimits, damaged};
use super::signature::unsupported;
use super::workbook::{PaddedCells, SheetCell};
use super::zero_padding::ZeroPadding;

/// The types of records, named as in the specification MS-XLS.
mod record {
    pub(super) const FORMULA: u16 = 0x06;
    pub(super) const EOF: u16 = 0x0a;
    pub(super) const LBL: u16 = 0x18;
    pub(super) const FILE_PASS: u16 = 0x2f;
    pub(super) const CONTINUE: u16 = 0x3c;
    pub(super) const BOUND_SHEET: u16 = 0x85;
    pub(super) const MUL_RK: u16 = 0xbd;
    pub(super) const RSTRING: u16 = 0xd6;
    pub(super) const XF: u16 = 0xe0;
    pub(super) const SST: u16 = 0xfc;
    pub(super) const LABEL_SST: u16 = 0xfd;
    pub(super) const NUMBER: u16 = 0x203;
    pub(super) const LABEL: u16 = 0x204;
    pub(super) const BOOL_ERR: u16 = 0x205;
    pub(super) const ARRAY: u16 = 0x221;
    pub(super) const RK: u16 = 0x27e;
    pub(super) const FORMAT: u16 = 0x41e;
    pub(super) const SHR_FMLA: u16 = 0x4bc;
    pub(super) const BOF: u16 = 0x809;
}

const HEADER_BYTES: usize = 4;
const BIFF8: u16 = 0x600;
/// The offset in a FORMULA record of the size of its tokens.
const TOKENS_SIZE: usize = 20;
/// Calamine's memory for each cell within a sheet's bounds: its value, its formula, and the copy of a sheet that is read.
const CELL_BYTES: u64 = 160;
/// The file, its stream, and calamine's copies of both.
const COPIES_OF_FILE: u64 = 4;

fn u16_at(data: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(*data.get(at..)?.first_chunk()?))
}

fn u32_at(data: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*data.get(at..)?.first_chunk()?) as usize)
}

/// The type and the position of the data of each record from `start` on.
fn records(stream: &[u8], mut start: usize) -> impl Iterator<Item = (u16, Range<usize>)> {
    std::iter::from_fn(move || {
        let (kind, size) = (u16_at(stream, start)?, u16_at(stream, start + 2)?);
        let data = start + HEADER_BYTES..start + HEADER_BYTES + usize::from(size);
        start = data.end;
        (data.end <= stream.len()).then_some((kind, data))
    })
}

/// The number of characters in each shared string. `parts` are the data of the SST record and of those that continue it.
fn string_lengths<'a>(mut parts: impl Iterator<Item = &'a [u8]>) -> Option<Vec<u16>> {
    const IS_WIDE: u8 = 1;
    const HAS_PHONETICS: u8 = 4;
    const HAS_RUNS: u8 = 8;
    let mut lengths = Vec::new();
    let mut data = parts.next()?.get(8..)?;
    loop {
        while data.is_empty() {
            let Some(next) = parts.next() else { return Some(lengths) };
            data = next;
        }
        let (length, mut flags) = (u16_at(data, 0)?, *data.get(2)?);
        lengths.push(length);
        data = &data[3..];
        let mut trailing = 0;
        if flags & HAS_RUNS != 0 {
            trailing += 4 * usize::from(u16_at(data.split_off(..2)?, 0)?);
        }
        if flags & HAS_PHONETICS != 0 {
            trailing += u32_at(data.split_off(..4)?, 0)?;
        }
        let mut left = usize::from(length);
        loop {
            let width = 1 + usize::from(flags & IS_WIDE);
            let taken = left.min(data.len() / width);
            data = &data[taken * width..];
            left -= taken;
            if left == 0 {
                break;
            }
            // Each part states the width of its characters again.
            (flags, data) = parts.next()?.split_first().map(|(flags, rest)| (*flags, rest))?;
        }
        while trailing > data.len() {
            trailing -= data.len();
            data = parts.next()?;
        }
        data = &data[trailing..];
    }
}

/// The code of a FORMAT record. Only its ASCII characters matter.
fn format_code(data: &[u8], is_biff8: bool) -> Option<String> {
    let (start, width) = if is_biff8 { (5, 1 + usize::from(data.get(4)? & 1)) } else { (3, 1) };
    let character =
        |bytes: &[u8]| if bytes.get(1).is_some_and(|high| *high > 0) { '¤' } else { char::from(bytes[0]) };
    Some(data.get(start..)?.chunks_exact(width).map(character).collect())
}

/// What calamine does not tell.
#[derive(Debug, Default)]
pub(super) struct LegacyStyles {
    /// By style.
    paddings: Vec<Option<ZeroPadding>>,
    /// In the order of the sheets.
    padded_cells: Vec<PaddedCells>,
}

#[derive(Default)]
struct Survey {
    styles: LegacyStyles,
    string_lengths: Vec<u16>,
    /// The bytes to set to zero. A record whose type is zero is unknown to calamine.
    erased: Vec<usize>,
    memory_bytes: u64,
}

impl Survey {
    fn erase_record(&mut self, data: &Range<usize>) {
        self.erased.push(data.start - HEADER_BYTES);
    }

    /// Returns the offsets of the sheets.
    fn add_globals(&mut self, stream: &[u8]) -> Result<Vec<usize>> {
        let is_biff8 = u16_at(stream, HEADER_BYTES) == Some(BIFF8);
        let (mut sheets, mut paddings, mut formats_of_styles) = (Vec::new(), HashMap::new(), Vec::new());
        for (kind, range) in records(stream, 0).take_while(|(kind, _)| *kind != record::EOF) {
            let data = &stream[range.clone()];
            match kind {
                record::FILE_PASS => return Err(unsupported("an encrypted workbook")),
                record::BOUND_SHEET => sheets.extend(u32_at(data, 0)),
                record::XF => formats_of_styles.extend(u16_at(data, 2)),
                record::LBL => self.erase_record(&range),
                record::FORMAT => {
                    let Some((id, code)) = u16_at(data, 0).zip(format_code(data, is_biff8)) else { continue };
                    if is_number_with_unit(&code) {
                        self.erase_record(&range);
                    }
                    paddings.insert(id, ZeroPadding::parse(&code));
                }
                record::SST => {
                    let rest = records(stream, range.end).take_while(|(kind, _)| *kind == record::CONTINUE);
                    let parts = [data].into_iter().chain(rest.map(|(_, range)| &stream[range]));
                    self.string_lengths =
                        string_lengths(parts).ok_or_else(|| damaged("its shared strings are incomplete"))?;
                }
                _ => {}
            }
        }
        self.styles.paddings =
            formats_of_styles.iter().map(|id| paddings.get(id).cloned().flatten()).collect();
        Ok(sheets)
    }

    /// Calamine takes the end of the stream for the end of the sheet.
    fn add_sheet(&mut self, stream: &[u8], start: usize) -> Result<()> {
        let mut padded = PaddedCells::new();
        let (mut rows, mut columns, mut depth) = (0, 0, 0);
        for (kind, range) in records(stream, start) {
            let data = &stream[range.clone()];
            // Several sheets can have the same offset.
            self.memory_bytes += (HEADER_BYTES + data.len()) as u64;
            let styles = match kind {
                record::BOF => {
                    depth += 1;
                    continue;
                }
                record::EOF if depth > 1 => {
                    depth -= 1;
                    continue;
                }
                record::EOF => {
                    self.memory_bytes += rows * columns * CELL_BYTES;
                    self.styles.padded_cells.push(padded);
                    return Ok(());
                }
                // A chart in the sheet has records of its own.
                _ if depth > 1 => continue,
                record::SHR_FMLA | record::ARRAY => {
                    self.erase_record(&range);
                    continue;
                }
                record::MUL_RK => data.get(4..data.len().saturating_sub(2)),
                record::FORMULA if data.len() >= TOKENS_SIZE + 2 => {
                    self.erased.push(range.start + TOKENS_SIZE);
                    data.get(4..6)
                }
                record::LABEL_SST => {
                    let length = u32_at(data, 6).and_then(|index| self.string_lengths.get(index));
                    // A character has up to three bytes, and the sheet that is read is copied.
                    self.memory_bytes += 6 * u64::from(length.copied().unwrap_or_default());
                    data.get(4..6)
                }
                record::NUMBER | record::RK | record::LABEL | record::RSTRING | record::BOOL_ERR => {
                    data.get(4..6)
                }
                _ => continue,
            };
            let (Some(row), Some(first_column)) = (u16_at(data, 0), u16_at(data, 2)) else { continue };
            rows = rows.max(u64::from(row) + 1);
            // A MUL_RK record has a style and a number for each of its cells.
            for (column, cell) in (u32::from(first_column)..).zip(styles.unwrap_or_default().chunks(6)) {
                columns = columns.max(u64::from(column) + 1);
                let style = u16_at(cell, 0).unwrap_or_default();
                if self.styles.paddings.get(usize::from(style)).is_some_and(Option::is_some) {
                    padded.insert((row.into(), column), style.into());
                }
            }
        }
        Err(Error::bad_data("the workbook is truncated or damaged: a sheet has no end"))
    }
}

fn read_stream(file: &[u8]) -> Result<Vec<u8>> {
    let mut container = CompoundFile::open(Cursor::new(file))
        .map_err(|_| Error::bad_data("the workbook is truncated or damaged: its directory cannot be read"))?;
    let Some(name) = ["Workbook", "Book"].into_iter().find(|name| container.is_stream(name)) else {
        return Err(Error::bad_data("it is an Office document, but not an Excel workbook")
            .hint("load only the data files"));
    };
    let mut stream = Vec::new();
    container
        .open_stream(name)
        .and_then(|content| content.take(file.len() as u64).read_to_end(&mut stream))
        .map_err(damaged)?;
    Ok(stream)
}

pub(super) fn open(file: &[u8], limits: WorkbookLimits) -> Result<Package> {
    let mut survey = Survey { memory_bytes: COPIES_OF_FILE * file.len() as u64, ..Survey::default() };
    limits.check_memory(survey.memory_bytes)?;
    let mut stream = read_stream(file)?;
    for start in survey.add_globals(&stream)? {
        survey.add_sheet(&stream, start)?;
        limits.check_memory(survey.memory_bytes)?;
    }
    for at in survey.erased {
        stream[at..at + 2].fill(0);
    }
    let mut copy = CompoundFile::create(Cursor::new(Vec::new())).map_err(damaged)?;
    copy.create_stream("Workbook")
        .and_then(|mut new| new.write_all(&stream).and_then(|()| new.flush()))
        .map_err(damaged)?;
    Ok(Package {
        archive: copy.into_inner().into_inner(),
        plain: None,
        legacy: Some(survey.styles),
        limits,
        file_bytes: file.len() as u64,
        has_merged_cells: true,
        awaits_calculation: false,
        memory_bytes: survey.memory_bytes,
    })
}

pub(super) struct LegacyWorkbook {
    pub(super) reader: Xls<Cursor<Vec<u8>>>,
    styles: LegacyStyles,
}

impl LegacyWorkbook {
    pub(super) fn open(file: Vec<u8>, styles: LegacyStyles) -> Result<Self> {
        Ok(Self { reader: Xls::new(Cursor::new(file)).map_err(damaged)?, styles })
    }

    pub(super) fn values(&mut self, sheet: &str) -> Result<calamine::Range<Data>> {
        self.reader.worksheet_range(sheet).map_err(damaged)
    }

    pub(super) fn paddings(&self) -> &[Option<ZeroPadding>] {
        &self.styles.paddings
    }

    /// Passes on the [values](Self::values) of a sheet, until `each` breaks.
    pub(super) fn read<'a>(
        &self,
        sheet: &str,
        values: &'a calamine::Range<Data>,
        mut each: impl FnMut(SheetCell<'a>) -> Result<ControlFlow<()>>,
    ) -> Result<ControlFlow<()>> {
        let index = self.reader.sheets_metadata().iter().position(|known| known.name == sheet);
        let padded = index.and_then(|index| self.styles.padded_cells.get(index));
        let (first_row, first_column) = values.start().unwrap_or_default();
        for (row, column, value) in values.used_cells() {
            let position = (first_row + row as u32, first_column + column as u32);
            let style = padded.and_then(|padded| padded.get(&position)).copied();
            if each(SheetCell { position, value: borrowed(value), has_formula: false, style })?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

fn borrowed(value: &Data) -> DataRef<'_> {
    match value {
        Data::Empty => DataRef::Empty,
        Data::Int(number) => DataRef::Int(*number),
        Data::Float(number) => DataRef::Float(*number),
        Data::Bool(value) => DataRef::Bool(*value),
        Data::DateTime(time) => DataRef::DateTime(*time),
        Data::Error(error) => DataRef::Error(error.clone()),
        Data::String(text) | Data::DateTimeIso(text) | Data::DurationIso(text) => DataRef::SharedString(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_string_may_continue_in_the_next_record_with_another_width() {
        let parts: [&[u8]; 4] = [
            b"\0\0\0\0\0\0\0\0\x01\0\0a\x03\0\x08\x01\0b",
            b"\x01c\0d\0ru",
            b"ns\x02\0\x05\x01\0\0\0e\0f\0p",
            b"\0\0\0",
        ];
        assert_eq!(string_lengths(parts.into_iter()), Some(vec![1, 3, 2, 0]));
        assert_eq!(string_lengths(parts[..2].iter().copied()), None);
    }
}
