//! Selects a sheet of a workbook, and streams its rows. The dimensions that a sheet declares are ignored: they are often wrong.

use std::collections::HashMap;
use std::io::Cursor;
use std::ops::ControlFlow;

use calamine::{DataRef, Reader, SheetType, SheetVisible, Xlsx};
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{CellRange, FileFormat, quoted};
use stevedore_types::{Error, Result, path_pattern, remedy};

use super::legacy::LegacyWorkbook;
use super::package::{Package, WorkbookLimits, damaged};
use super::plain::PlainWorkbook;
use super::values::{text_bytes, text_of};
use super::zero_padding::ZeroPadding;
use crate::errors::{cut, some_names};

/// The cells that a sheet can have.
pub(super) const GRID: CellRange =
    CellRange { first_column: 0, first_row: 0, last_column: Some(16_383), last_row: Some(1_048_575) };

/// Only this many sheets are searched for values, because any number of them can refer to the same large part.
pub(crate) const MAX_SEARCHED_SHEETS: usize = 16;

/// The most sheets that a pattern may select, for the same reason.
const MAX_SELECTED_SHEETS: usize = 1000;

pub(super) struct SheetCell<'a> {
    /// The zero-based row and column.
    pub(super) position: (u32, u32),
    pub(super) value: DataRef<'a>,
    pub(super) has_formula: bool,
    /// May be omitted unless it pads a number with zeros.
    pub(super) style: Option<u32>,
}

/// The styles of the cells that are padded with zeros, by their positions.
pub(super) type PaddedCells = HashMap<(u32, u32), u32>;

/// A row in which some cell is not blank.
#[derive(Debug, Default)]
pub(super) struct Row<'a> {
    /// Zero-based.
    pub(super) index: u32,
    /// The cells with their zero-based columns, ascending. An empty cell is a formula without a stored result.
    pub(super) cells: Vec<(u32, DataRef<'a>)>,
    /// The indexes of the `cells` that have a formula.
    pub(super) formulas: Vec<usize>,
    /// The columns whose numbers are padded with zeros.
    padded: Vec<(u32, &'a ZeroPadding)>,
    text_bytes: usize,
}

impl Row<'_> {
    pub(super) fn padding(&self, column: u32) -> Option<&ZeroPadding> {
        let index = self.padded.binary_search_by_key(&column, |(column, _)| *column).ok()?;
        Some(self.padded[index].1)
    }

    /// The columns whose cells have more than whitespace.
    pub(super) fn filled(&self) -> impl DoubleEndedIterator<Item = u32> {
        let is_blank = |cell: &DataRef<'_>| text_of(cell).is_some_and(|text| text.trim().is_empty());
        self.cells.iter().filter(move |(_, cell)| !is_blank(cell)).map(|(column, _)| *column)
    }
}

type EachRow<'a> = dyn FnMut(&Row<'_>) -> Result<ControlFlow<()>> + 'a;

pub(crate) struct Workbook {
    source: Source,
    pub(super) limits: WorkbookLimits,
    pub(super) file_bytes: u64,
    has_merged_cells: bool,
}

enum Source {
    Xml(Box<XmlWorkbook>),
    Legacy(Box<LegacyWorkbook>),
}

struct XmlWorkbook {
    reader: Xlsx<Cursor<Vec<u8>>>,
    plain: Option<PlainWorkbook>,
    /// Those of the sheet that was read last, unless the workbook is plain.
    padded_cells: Option<(String, PaddedCells)>,
}

/// `sheet 'Orders'`.
pub(super) fn label(sheet: &str) -> String {
    format!("sheet '{}'", cut(sheet))
}

/// The reverse of [`label`]. Excel's names are too short to be cut.
pub(crate) fn sheet_of_label(label: &str) -> Option<&str> {
    label.strip_circumfix("sheet '", '\'')
}

/// `B3`, for zero-based coordinates.
pub(super) fn cell_name((row, column): (u32, u32)) -> String {
    format!("{}{}", CellRange::column_name(column), u64::from(row) + 1)
}

pub(super) fn contains(range: CellRange, (row, column): (u32, u32)) -> bool {
    (range.first_row..=range.last_row.unwrap_or(u32::MAX)).contains(&row)
        && (range.first_column..=range.last_column.unwrap_or(u32::MAX)).contains(&column)
}

impl Workbook {
    pub(crate) fn open(package: Package) -> Result<Self> {
        let Package { archive, plain, legacy, limits, file_bytes, has_merged_cells, .. } = package;
        let source = match legacy {
            Some(styles) => Source::Legacy(Box::new(LegacyWorkbook::open(archive, styles)?)),
            None => Source::Xml(Box::new(XmlWorkbook {
                reader: Xlsx::new(Cursor::new(archive)).map_err(damaged)?,
                plain: plain.map(PlainWorkbook::open).transpose()?,
                padded_cells: None,
            })),
        };
        Ok(Self { source, limits, file_bytes, has_merged_cells })
    }

    pub(super) fn is_1904(&self) -> bool {
        match &self.source {
            Source::Xml(workbook) => workbook.reader.has_1904_epoch(),
            Source::Legacy(workbook) => workbook.reader.has_1904_epoch(),
        }
    }

    /// The names of the visible or of the hidden worksheets.
    pub(crate) fn sheets(&self, visible: bool) -> Vec<String> {
        let all = match &self.source {
            Source::Xml(workbook) => workbook.reader.sheets_metadata(),
            Source::Legacy(workbook) => workbook.reader.sheets_metadata(),
        };
        let sheets = all.iter().filter(|sheet| {
            sheet.typ == SheetType::WorkSheet && (sheet.visible == SheetVisible::Visible) == visible
        });
        sheets.map(|sheet| sheet.name.clone()).collect()
    }

    fn all_sheets(&self) -> Vec<String> {
        [self.sheets(true), self.sheets(false)].concat()
    }

    /// Returns the sheet with this name or, if the name is empty, the first visible sheet that has values.
    pub(crate) fn select(&mut self, name: &str) -> Result<String> {
        let all = self.all_sheets();
        let first = all.first().ok_or_else(|| Error::bad_data("the workbook has no worksheet"))?;
        if name.is_empty() {
            let found =
                self.sheets(true).into_iter().take(MAX_SEARCHED_SHEETS).find(|sheet| !self.is_empty(sheet));
            return Ok(found.unwrap_or_else(|| first.clone()));
        }
        let folded = |name: &str| name.trim().to_lowercase();
        let exact = all.iter().find(|sheet| *sheet == name);
        exact.or_else(|| all.iter().find(|sheet| folded(sheet) == folded(name))).cloned().ok_or_else(|| {
            let names = some_names(all.iter().map(String::as_str));
            Error::bad_data(format!("{} is not in the workbook, which has: {names}", label(name)))
                .suggest(remedy!("use one of them, such as `SHEET = {}`", quoted(first)))
        })
    }

    /// Returns the sheets that a format reads: at least one, in the order of the workbook.
    pub(crate) fn select_all(&mut self, format: &FileFormat) -> Result<Vec<String>> {
        if format.sheet_pattern.is_empty() {
            return Ok(vec![self.select(&format.sheet)?]);
        }
        let regex = path_pattern::compile("SHEET_PATTERN", &format.sheet_pattern)?;
        let visible = self.sheets(true);
        let mut matching: Vec<String> =
            visible.iter().filter(|sheet| regex.is_match(sheet)).cloned().collect();
        let Some(first) = matching.first().cloned() else {
            let names = some_names(visible.iter().map(String::as_str));
            return Err(Error::bad_data(format!(
                "SHEET_PATTERN matches no sheet of the workbook, which has: {names}"
            ))
            .hint("it is a regular expression for the whole name; '.*' selects every visible sheet"));
        };
        if matching.len() > MAX_SELECTED_SHEETS {
            return Err(Error::exhausted(format!(
                "SHEET_PATTERN matches more than {MAX_SELECTED_SHEETS} sheets"
            ))
            .hint("select fewer, or split the workbook"));
        }
        matching.retain(|sheet| !self.is_empty(sheet));
        Ok(if matching.is_empty() { vec![first] } else { matching })
    }

    /// False for a damaged sheet, which must not be passed over.
    fn is_empty(&mut self, sheet: &str) -> bool {
        let mut is_empty = true;
        let read = self.rows(sheet, CellRange::default(), &mut |_| {
            is_empty = false;
            Ok(ControlFlow::Break(()))
        });
        read.is_ok() && is_empty
    }

    /// The most values in one of the first rows. A damaged sheet is reported when it is read.
    fn width(&mut self, sheet: &str) -> usize {
        const ROWS: usize = 20;
        let mut widths = Vec::new();
        let _ = self.rows(sheet, CellRange::default(), &mut |row| {
            widths.push(row.filled().count());
            Ok(if widths.len() < ROWS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        });
        widths.into_iter().max().unwrap_or(0)
    }

    pub(crate) fn other_sheets_note(&mut self, read: &[String]) -> Option<Note> {
        let mut others = self.all_sheets();
        let mut searches = 0..MAX_SEARCHED_SHEETS;
        others.retain(|sheet| !read.contains(sheet) && (searches.next().is_none() || !self.is_empty(sheet)));
        let (other, names) = (quoted(others.first()?), some_names(others.iter().map(String::as_str)));
        let [read] = read else {
            return Some(Note::new(Code::OTHER_SHEETS, format!("SHEET_PATTERN does not select: {names}")));
        };
        // Choosing one of several similar sheets would silently omit the rows of the others.
        let are_similar = self.width(read) == self.width(&others[0]);
        let note = Note::suggesting(
            Code::OTHER_SHEETS,
            remedy!(
                "only {} is read, not {}; name the one to read, as in `SHEET = {}` or `SHEET = {}`; to read several \
                 together, set SHEET_PATTERN to a regular expression for their names, such as '.*'",
                label(read),
                names,
                quoted(read),
                other
            ),
        );
        Some(if are_similar { note.with_option("SHEET_PATTERN = '.*'") } else { note })
    }

    pub(super) fn merged_cells_note(&mut self, sheet: &str, data: CellRange) -> Result<Option<String>> {
        // Finding them takes another pass over the sheet.
        if !self.has_merged_cells {
            return Ok(None);
        }
        let merged = match &mut self.source {
            Source::Xml(workbook) => workbook.reader.merge_cells_by_sheet_name(sheet).map_err(damaged)?,
            Source::Legacy(workbook) => workbook.reader.merge_cells_by_sheet_name(sheet).map_err(damaged)?,
        };
        Ok(merged.iter().find(|cells| contains(data, cells.end)).map(|cells| {
            let (start, end) = (cell_name(cells.start), cell_name(cells.end));
            format!("merged cells, such as {start}:{end}, have a value only in their first cell")
        }))
    }

    /// Passes the rows within `range` to `each`, until it breaks.
    pub(super) fn rows(&mut self, sheet: &str, range: CellRange, each: &mut EachRow<'_>) -> Result<()> {
        self.read_rows(sheet, range, each).map_err(|e| e.context(label(sheet)))
    }

    fn read_rows(&mut self, sheet: &str, range: CellRange, each: &mut EachRow<'_>) -> Result<()> {
        let workbook = match &mut self.source {
            Source::Xml(workbook) => return workbook.read_rows(sheet, range, &self.limits, each),
            Source::Legacy(workbook) => workbook,
        };
        let values = workbook.values(sheet)?;
        let mut rows = RowCollector::new(range, &self.limits, workbook.paddings(), each);
        if workbook.read(sheet, &values, |cell| rows.add(cell))?.is_break() {
            Ok(())
        } else {
            rows.end_row().map(drop)
        }
    }
}

impl XmlWorkbook {
    /// Calamine returns either the style or the formula of a cell, so the styles take a pass of their own.
    fn find_padded_cells(
        &mut self,
        sheet: &str,
        paddings: &[Option<ZeroPadding>],
        limits: &WorkbookLimits,
    ) -> Result<()> {
        if self.plain.is_some() || self.padded_cells.as_ref().is_some_and(|(name, _)| name == sheet) {
            return Ok(());
        }
        let mut padded = PaddedCells::new();
        let mut cells = self.reader.worksheet_cells_reader(sheet).map_err(damaged)?;
        // The pass for the values reports a damaged cell, after the rows above it.
        while let Ok(Some((cell, style))) = cells.next_cell_with_style_id() {
            if paddings.get(style).is_some_and(Option::is_some) {
                padded.insert(cell.get_position(), style as u32);
                limits.check_memory((padded.capacity() * size_of::<[u32; 4]>()) as u64)?;
            }
        }
        self.padded_cells = Some((sheet.to_owned(), padded));
        Ok(())
    }

    fn read_rows(
        &mut self,
        sheet: &str,
        range: CellRange,
        limits: &WorkbookLimits,
        each: &mut EachRow<'_>,
    ) -> Result<()> {
        let is_1904 = self.reader.has_1904_epoch();
        let paddings =
            ZeroPadding::of_styles(self.reader.worksheet_cells_reader(sheet).map_err(damaged)?.styles());
        if !paddings.is_empty() {
            self.find_padded_cells(sheet, &paddings, limits)?;
        }
        let mut rows = RowCollector::new(range, limits, &paddings, each);
        let mut cells = self.reader.worksheet_cells_reader(sheet).map_err(damaged)?;
        let mut probe = Vec::new();
        while let Some(cell) =
            cells.next_cell_with_formula_metadata().map_err(|e| rows.located(damaged(e)))?
        {
            if self.plain.is_some() {
                probe.push(cell.value);
                continue;
            }
            let style = self.padded_cells.as_ref().and_then(|(_, padded)| padded.get(&cell.pos)).copied();
            let has_formula = cell.formula.is_some();
            if rows.add(SheetCell { position: cell.pos, value: cell.value, has_formula, style })?.is_break() {
                return Ok(());
            }
        }
        let mut outcome = Ok(ControlFlow::Continue(()));
        if let Some(plain) = &mut self.plain {
            plain.read(&probe, is_1904, |cell| match rows.add(cell) {
                Ok(ControlFlow::Continue(())) => ControlFlow::Continue(()),
                ended => {
                    outcome = ended;
                    ControlFlow::Break(())
                }
            })?;
        }
        if outcome?.is_break() { Ok(()) } else { rows.end_row().map(drop) }
    }
}

/// Groups the cells within a range into rows.
struct RowCollector<'a, 'e, 'f> {
    range: CellRange,
    max_bytes: usize,
    /// By style.
    paddings: &'a [Option<ZeroPadding>],
    each: &'e mut EachRow<'f>,
    row: Row<'a>,
    previous: Option<(u32, u32)>,
}

impl<'a, 'e, 'f> RowCollector<'a, 'e, 'f> {
    fn new(
        range: CellRange,
        limits: &WorkbookLimits,
        paddings: &'a [Option<ZeroPadding>],
        each: &'e mut EachRow<'f>,
    ) -> Self {
        Self {
            range,
            max_bytes: limits.text.record_bytes(),
            paddings,
            each,
            row: Row::default(),
            previous: None,
        }
    }

    fn located(&self, error: Error) -> Error {
        self.previous
            .into_iter()
            .fold(error, |error, position| error.context(format!("after cell {}", cell_name(position))))
    }

    #[inline]
    fn add(&mut self, cell: SheetCell<'a>) -> Result<ControlFlow<()>> {
        let SheetCell { position, value, has_formula, style } = cell;
        let is_below_range = self.range.last_row.is_some_and(|last| position.0 > last);
        let is_row_complete = is_below_range || position.0 > self.row.index;
        let has_enough_rows = is_row_complete && self.end_row()?.is_break();
        if has_enough_rows || is_below_range {
            return Ok(ControlFlow::Break(()));
        }
        if self.previous.replace(position) >= Some(position) || !contains(GRID, position) {
            return Err(damaged(format_args!("cell {} is out of place", cell_name(position))));
        }
        let row = &mut self.row;
        row.index = position.0;
        if contains(self.range, position) && (has_formula || !matches!(value, DataRef::Empty)) {
            if has_formula {
                row.formulas.push(row.cells.len());
            }
            if let Some(Some(padding)) = style.and_then(|style| self.paddings.get(style as usize))
                && matches!(value, DataRef::Float(_) | DataRef::Int(_))
            {
                row.padded.push((position.1, padding));
            }
            row.text_bytes += text_bytes(&value);
            row.cells.push((position.1, value));
        }
        if row.text_bytes > self.max_bytes {
            return Err(Error::exhausted(format!(
                "row {} is larger than {} bytes (limit max_record_bytes)",
                row.index + 1,
                self.max_bytes
            )));
        }
        Ok(ControlFlow::Continue(()))
    }

    fn end_row(&mut self) -> Result<ControlFlow<()>> {
        let has_values = self.row.filled().next().is_some();
        let flow = if has_values { (self.each)(&self.row)? } else { ControlFlow::Continue(()) };
        self.row.cells.clear();
        self.row.formulas.clear();
        self.row.padded.clear();
        self.row.text_bytes = 0;
        Ok(flow)
    }
}
