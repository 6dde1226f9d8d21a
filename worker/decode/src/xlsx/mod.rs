//! Reads worksheets of an Excel workbook (.xlsx or .xls) as delimited text, so that the CSV decoder loads it.
//!
//! Takes the whole file. Returns blocks of tab-separated, backslash-escaped lines whose line numbers are the sheet's row numbers.
//! `validation` checks the file and bounds its memory, `workbook` streams rows through `plain` or calamine, `lines` lays them
//! out as a table, and `values` formats their cells. Only the compressed file, its shared strings and its styles are held in memory.
//! A `legacy` workbook is held whole.

mod iso_times;
mod legacy;
pub(crate) mod lines;
mod number_formats;
mod package;
mod plain;
mod signature;
mod validation;
mod values;
pub(crate) mod workbook;
mod zero_padding;

use std::ops::ControlFlow;
use std::sync::Arc;

use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{FileFormat, FormatKind};

use self::lines::{Layout, Remarks};
pub use self::package::{Package, WorkbookLimits};
pub(crate) use self::signature::{is_declared_workbook, is_workbook, refuse_other_spreadsheet};
pub use self::validation::Validation;
use self::workbook::{Workbook, label};
use crate::blocks::{BlockSplitter, TextBlock};
pub use crate::sniff::sheet::{detect, detect_sheets};
use crate::spec::DecodeSpec;
use crate::text::footer_check::FooterCheck;
use crate::text::{EachMemberBlock, MemberBlock};

/// The visible sheets that have values.
///
/// # Errors
/// The workbook is damaged, or has too many sheets.
pub fn sheet_names(package: Package) -> Result<Vec<String>> {
    let format = FileFormat { sheet_pattern: "(?s).*".to_owned(), ..FileFormat::defaults(FormatKind::Xlsx) };
    Workbook::open(package)?.select_all(&format)
}

/// Emits the rows of the sheets that `spec` selects. Returns notes for the user.
///
/// # Errors
/// A sheet is missing or damaged, a limit is exceeded, or `each` fails. Earlier rows are emitted first.
pub fn split(package: Package, spec: &DecodeSpec, each: &mut EachMemberBlock<'_>) -> Result<Vec<String>> {
    let format = &spec.format;
    let awaits_calculation = package.awaits_calculation;
    let mut workbook = Workbook::open(package)?;
    let sheets = workbook.select_all(format)?;
    let mut notes = Vec::new();
    for (index, sheet) in sheets.iter().enumerate() {
        let input_bytes = if index == 0 { workbook.file_bytes } else { 0 };
        let (remarks, merged_cells) = split_sheet(&mut workbook, sheet, spec, input_bytes, each)?;
        let of_cells =
            remarks.notes().into_iter().chain(merged_cells).map(|text| Note::new(Code::CELL_VALUES, text));
        for mut note in of_cells.chain(remarks.uncalculated_note().filter(|_| awaits_calculation)) {
            if sheets.len() > 1 {
                note.text.insert_str(0, &format!("{}: ", label(sheet)));
            }
            notes.push(note.text.clone());
            spec.report_note(note);
        }
    }
    if let Some(mut others) = workbook.other_sheets_note(&sheets) {
        let is_chosen = !format.sheet.is_empty() || !format.sheet_pattern.is_empty();
        notes.extend((!is_chosen).then(|| others.text.clone()));
        others.diagnostic.code = if is_chosen { Code::UNSELECTED_PARTS } else { Code::UNREAD_PARTS };
        if let Some(findings) = &spec.findings {
            findings.add_unread_parts();
            findings.add_note(others);
        }
    }
    Ok(notes)
}

/// Returns what there is to say about the cells, and the note about merged ones.
fn split_sheet(
    workbook: &mut Workbook,
    sheet: &str,
    spec: &DecodeSpec,
    input_bytes: u64,
    each: &mut EachMemberBlock<'_>,
) -> Result<(Remarks, Option<String>)> {
    let format = &spec.format;
    let above = FileFormat { skip_header: lines::skipped_rows(format), ..format.clone() };
    let mut splitter = BlockSplitter::new(&above, workbook.limits.text);
    splitter.read_for(spec);
    splitter.count_input(input_bytes);

    let member: Arc<str> = label(sheet).into();
    let mut footer =
        if spec.contract.is_of_load() { FooterCheck::new(&Arc::new(spec.clone())) } else { None };
    let mut last_row = 0;
    let mut each = |block: TextBlock| {
        if !block.bytes.is_empty() {
            last_row = block.last_line;
        }
        footer.iter_mut().for_each(|footer| footer.push(&block));
        each(MemberBlock { block, member: Some(Arc::clone(&member)) })
    };
    let layout = Layout::of(workbook, sheet, spec)?;
    let read = layout
        .write(workbook, &mut |line| splitter.push(line.as_bytes(), &mut each).map(ControlFlow::Continue));
    // If `each` failed, it fails again. The first error is the one to report.
    let mut remarks = read.inspect_err(|_| drop(splitter.rescue(&mut each)))?;
    splitter.finish(&mut each)?;
    footer.into_iter().for_each(FooterCheck::finish);
    if format.has_footer() {
        remarks.forget_below(last_row);
    }
    Ok((remarks, workbook.merged_cells_note(sheet, layout.data())?))
}
