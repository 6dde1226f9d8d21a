//! Reads one worksheet of an Excel workbook (.xlsx) as delimited text, so that the CSV decoder loads it.
//!
//! Takes the whole file. Returns blocks of tab-separated, backslash-escaped lines whose line numbers are the sheet's row numbers.
//! `package` validates the file and bounds its memory, `workbook` streams rows through calamine, `lines` lays them out as a
//! table, and `values` formats their cells. Only the compressed file, its shared strings and its styles are held in memory.

pub(crate) mod lines;
mod package;
mod signature;
mod values;
pub(crate) mod workbook;

use std::ops::ControlFlow;
use std::sync::Arc;

use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FileFormat;

use self::lines::Layout;
pub use self::package::{Package, WorkbookLimits};
pub(crate) use self::signature::{is_declared_workbook, is_workbook, refuse_other_spreadsheet};
use self::workbook::{Workbook, label};
use crate::blocks::{BlockSplitter, TextBlock};
pub use crate::sniff::sheet::detect;
use crate::spec::DecodeSpec;
use crate::text::footer_check::FooterCheck;
use crate::text::{EachMemberBlock, MemberBlock};

/// Emits the rows of the sheet that `spec` selects. Returns notes for the user.
///
/// # Errors
/// The sheet is missing or damaged, a limit is exceeded, or `each` fails. Earlier rows are emitted first.
pub fn split(package: Package, spec: &DecodeSpec, each: &mut EachMemberBlock<'_>) -> Result<Vec<String>> {
    let format = &spec.format;
    let above = FileFormat { skip_header: lines::skipped_rows(format), ..format.clone() };
    let mut splitter = BlockSplitter::new(&above, package.limits.text);
    splitter.report_to(spec.findings.clone(), &spec.selection);
    splitter.count_input(package.file_bytes);

    let awaits_calculation = package.awaits_calculation;
    let mut workbook = Workbook::open(package)?;
    let sheet = workbook.select(&format.sheet)?;
    let member: Arc<str> = label(&sheet).into();
    let mut footer = if spec.contract.is_strict() { FooterCheck::new(&Arc::new(spec.clone())) } else { None };
    let mut last_row = 0;
    let mut each = |block: TextBlock| {
        if !block.bytes.is_empty() {
            last_row = block.last_line;
        }
        footer.iter_mut().for_each(|footer| footer.push(&block));
        each(MemberBlock { block, member: Some(Arc::clone(&member)) })
    };
    let layout = Layout::of(&mut workbook, &sheet, spec)?;
    let read = layout.write(&mut workbook, &mut |line| {
        splitter.push(line.as_bytes(), &mut each).map(ControlFlow::Continue)
    });
    // If `each` failed, it fails again. The first error is the one to report.
    let mut remarks = read.inspect_err(|_| drop(splitter.rescue(&mut each)))?;
    splitter.finish(&mut each)?;
    footer.into_iter().for_each(FooterCheck::finish);
    if format.has_footer() {
        remarks.forget_below(last_row);
    }

    let mut notes = remarks.notes();
    notes.extend(workbook.merged_cells_note(&sheet, layout.data())?);
    notes.iter().for_each(|text| spec.report_note(Note::new(Code::CELL_VALUES, text)));
    if awaits_calculation && let Some(note) = remarks.uncalculated_note() {
        notes.push(note.text.clone());
        spec.report_note(note);
    }
    if let Some(mut others) = workbook.other_sheets_note(&sheet) {
        notes.extend(format.sheet.is_empty().then(|| others.text.clone()));
        others.diagnostic.code =
            if format.sheet.is_empty() { Code::UNREAD_PARTS } else { Code::UNSELECTED_PARTS };
        if let Some(findings) = &spec.findings {
            findings.add_unread_parts();
            findings.add_note(others);
        }
    }
    Ok(notes)
}
