//! Writes the rows of a sheet as lines with the same number of fields. An empty or skipped row becomes an empty line.

use std::collections::BTreeSet;
use std::iter::repeat_n;
use std::ops::ControlFlow;

use calamine::{CellErrorType, DataRef};
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{CellRange, DecimalSeparator, FileFormat};
use stevedore_types::{Error, Result, remedy};

use super::values::{ValueWriter, text_of};
use super::workbook::{Row, Workbook, cell_name};
use crate::spec::DecodeSpec;

/// The number of rows that determine a table's columns. Sheets do not store empty cells, so one row is not enough.
const SAMPLE_ROWS: usize = 1000;
/// Above this, a floating-point number cannot hold every integer.
const MAX_EXACT_INTEGER: f64 = 9_007_199_254_740_991.0;

/// The number of rows above the header or the first record.
pub(super) fn skipped_rows(format: &FileFormat) -> u64 {
    format.skip_header.saturating_add(format.range.unwrap_or_default().first_row.into())
}

/// Cells that the user should know about.
#[derive(Debug, Default)]
pub(crate) struct Remarks {
    /// Error values, such as `#N/A`.
    pub(crate) errors: BTreeSet<String>,
    /// The zero-based fields that have numbers which are padded with zeros.
    pub(crate) padded_fields: BTreeSet<usize>,
    formula_without_result: Option<(u32, u32)>,
    inexact_integer: Option<(u32, u32)>,
    formula_with_zero: Option<(u32, u32)>,
    /// Whether a formula has a stored result other than 0.
    has_calculated_formula: bool,
}

impl Remarks {
    fn add(&mut self, position: (u32, u32), cell: &DataRef<'_>, text: &str) {
        match cell {
            DataRef::Error(CellErrorType::Other(_)) => {}
            DataRef::Error(_) if !self.errors.contains(text) => _ = self.errors.insert(text.to_owned()),
            DataRef::Empty => _ = self.formula_without_result.get_or_insert(position),
            DataRef::Float(number) if number.abs() > MAX_EXACT_INTEGER && !text.contains('e') => {
                self.inexact_integer.get_or_insert(position);
            }
            _ => {}
        }
    }

    fn add_formula(&mut self, position: (u32, u32), result: &DataRef<'_>) {
        let is_zero = match result {
            DataRef::Empty => return,
            DataRef::Int(number) => *number == 0,
            DataRef::Float(number) => *number == 0.0,
            DataRef::DateTime(time) => time.as_f64() == 0.0,
            _ => false,
        };
        if is_zero {
            self.formula_with_zero.get_or_insert(position);
        } else {
            self.has_calculated_formula = true;
        }
    }

    /// Forgets the cells below the 1-based `last_row`, which are not loaded.
    pub(super) fn forget_below(&mut self, last_row: u64) {
        let is_loaded = |position: &(u32, u32)| u64::from(position.0) < last_row;
        self.formula_without_result = self.formula_without_result.filter(is_loaded);
        self.inexact_integer = self.inexact_integer.filter(is_loaded);
        self.formula_with_zero = self.formula_with_zero.filter(is_loaded);
    }

    /// For a workbook that awaits calculation. XlsxWriter stores 0 as the result of every formula.
    pub(super) fn uncalculated_note(&self) -> Option<Note> {
        let cell = cell_name(self.formula_with_zero.filter(|_| !self.has_calculated_formula)?);
        let text = format!(
            "formulas such as {cell} were never calculated, and store 0 as their result; recalculate and save the \
             workbook in a spreadsheet program"
        );
        Some(Note::new(Code::UNCALCULATED_FORMULAS, text))
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let formula = self.formula_without_result.map(cell_name).map(|cell| {
            format!(
                "formulas without a stored result, such as {cell}, are read as empty cells; open and save the \
                 workbook in a spreadsheet program to calculate them"
            )
        });
        let integer = self.inexact_integer.map(cell_name).map(|cell| {
            format!("only the first 15 digits of numbers such as {cell} are exact; store identifiers as text")
        });
        formula.into_iter().chain(integer).collect()
    }
}

/// Where the table is in a sheet.
#[derive(Debug)]
pub(crate) struct Layout<'a> {
    sheet: &'a str,
    spec: &'a DecodeSpec,
    /// RANGE, without the rows of SKIP_HEADER.
    range: CellRange,
    first_data_row: u32,
    first_column: u32,
    /// Shorter rows are padded up to this column. Longer rows are left for the decoder to reject.
    last_column: u32,
    values: ValueWriter,
}

impl<'a> Layout<'a> {
    pub(crate) fn of(workbook: &mut Workbook, sheet: &'a str, spec: &'a DecodeSpec) -> Result<Self> {
        let format = &spec.format;
        let first_row = u32::try_from(skipped_rows(format)).unwrap_or(u32::MAX);
        let range = CellRange { first_row, ..format.range.unwrap_or_default() };
        // The last skipped row is usually a header, which shows the columns that are empty below it.
        let skips_header = !format.parse_header && format.skip_header > 0;
        let sample = CellRange { first_row: first_row - u32::from(skips_header), ..range };
        let (mut top, mut left, mut right, mut rows) = (None, u32::MAX, range.first_column, 0);
        workbook.rows(sheet, sample, &mut |row| {
            top.get_or_insert(row.index);
            left = row.filled().fold(left, u32::min);
            right = row.filled().fold(right, u32::max);
            rows += 1;
            Ok(if rows < SAMPLE_ROWS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        // Without a header, an empty first column may be a column of NULLs.
        let has_margin = format.range.is_none() && (format.parse_header || skips_header);
        let first_column = if has_margin { left.min(right) } else { range.first_column };
        if !format.parse_header {
            let fields = spec
                .record_fields
                .and_then(|fields| u32::try_from(fields.max(format.field_count)).ok())
                .unwrap_or(u32::MAX);
            right = range.last_column.unwrap_or(right).min(first_column.saturating_add(fields.max(1) - 1));
        }
        let values = ValueWriter {
            is_1904: workbook.is_1904(),
            has_decimal_comma: format.decimal_separator == DecimalSeparator::Comma,
        };
        let first_data_row = top.filter(|_| format.parse_header).map_or(first_row, |header| header + 1);
        Ok(Self { sheet, spec, range, first_data_row, first_column, last_column: right, values })
    }

    /// The cells below the header.
    pub(super) fn data(&self) -> CellRange {
        CellRange { first_row: self.first_data_row, ..self.range }
    }

    /// Passes each row's line to `each`, preceded by the empty lines above it, until `each` breaks.
    pub(crate) fn write(
        &self,
        workbook: &mut Workbook,
        each: &mut dyn FnMut(&str) -> Result<ControlFlow<()>>,
    ) -> Result<Remarks> {
        let (limits, file_bytes) = (workbook.limits.decompress, workbook.file_bytes);
        let (mut remarks, mut line, mut next_row, mut written) = (Remarks::default(), String::new(), 0, 0);
        workbook.rows(self.sheet, self.range, &mut |row| {
            line.clear();
            line.extend(repeat_n('\n', (row.index - next_row) as usize));
            next_row = row.index + 1;
            self.write_row(row, &mut line, &mut remarks)?;
            // One shared string can fill every cell.
            written += line.len() as u64;
            limits.check("XLSX", file_bytes, written)?;
            each(&line)
        })?;
        Ok(remarks)
    }

    fn write_row(&self, row: &Row<'_>, line: &mut String, remarks: &mut Remarks) -> Result<()> {
        if let Some(column) = row.filled().next().filter(|column| *column < self.first_column) {
            let (cell, corner) = (cell_name((row.index, column)), cell_name((0, self.first_column)));
            return Err(Error::bad_data(format!("cell {cell} is to the left of the table"))
                .suggest(remedy!("use `RANGE = '{}'` to ignore such cells", corner)));
        }
        let last = row.filled().next_back().unwrap_or_default().max(self.last_column);
        let is_sampled = self.spec.raw_records && row.index >= self.first_data_row;
        let mut current = self.first_column;
        for (column, cell) in
            row.cells.iter().filter(|(column, _)| (self.first_column..=last).contains(column))
        {
            line.extend(repeat_n('\t', (column - current) as usize));
            current = *column;
            if is_sampled && text_of(cell).is_some_and(|text| self.is_code(text)) {
                // As in Excel, an apostrophe keeps digits from being inferred as a number.
                line.push('\'');
            }
            let start = line.len();
            self.values.write(cell, line);
            remarks.add((row.index, *column), cell, &line[start..]);
            if let Some(padding) = row.padding(*column).filter(|_| row.index >= self.first_data_row) {
                remarks.padded_fields.insert((column - self.first_column) as usize);
                padding.apply(line, start);
            }
        }
        for (column, result) in row.formulas.iter().filter_map(|index| row.cells.get(*index)) {
            remarks.add_formula((row.index, *column), result);
        }
        line.extend(repeat_n('\t', (last - current) as usize));
        line.push('\n');
        Ok(())
    }

    /// Whether a text cell looks like a number, although no option says that text cells hold numbers or dates.
    fn is_code(&self, text: &str) -> bool {
        let format = &self.spec.format;
        let options = [
            &format.thousands_separator,
            &format.currency_symbol,
            &format.date_format,
            &format.timestamp_format,
        ];
        text.trim().parse().is_ok_and(f64::is_finite)
            && !self.values.has_decimal_comma
            && options.iter().all(|option| option.is_empty())
            && !format.null_if.iter().any(|null| null == text)
    }
}
