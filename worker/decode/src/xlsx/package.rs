//! A workbook that has passed [validation](super::validation), and the limits that it must meet.

use std::fmt::Display;

use stevedore_types::{Error, Result};

use super::legacy::LegacyStyles;
use super::plain::PlainParts;
use super::validation::Validation;
use crate::errors::cut;
use crate::limits::{DecompressLimits, TextLimits};

/// Limits on what one workbook may require.
#[derive(Debug, Clone, Copy)]
pub struct WorkbookLimits {
    /// For the file, its shared strings and its styles together.
    pub memory_bytes: u64,
    /// Applies to the XML, and again to the text of the rows.
    pub decompress: DecompressLimits,
    pub text: TextLimits,
}

impl WorkbookLimits {
    /// Checks an amount of memory.
    ///
    /// # Errors
    /// Resource exhausted if it exceeds the limit.
    pub fn check_memory(&self, bytes: u64) -> Result<()> {
        if bytes <= self.memory_bytes {
            return Ok(());
        }
        Err(Error::exhausted(format!(
            "the workbook with its shared strings and styles needs more than {} bytes of memory (a quarter of \
             memory_budget)",
            self.memory_bytes
        ))
        .hint("raise the worker's memory_budget, or save the sheet as CSV"))
    }
}

/// A validated workbook.
#[derive(Debug)]
pub struct Package {
    pub(super) archive: Vec<u8>,
    pub(super) plain: Option<PlainParts>,
    /// Set if `archive` is an .xls file.
    pub(super) legacy: Option<LegacyStyles>,
    pub(super) limits: WorkbookLimits,
    pub(super) file_bytes: u64,
    pub(super) has_merged_cells: bool,
    /// The workbook asks to be calculated when it is opened, as those of libraries that cannot calculate do.
    pub(super) awaits_calculation: bool,
    pub(super) memory_bytes: u64,
}

impl Package {
    /// Validates a whole file.
    ///
    /// # Errors
    /// Bad data if it is damaged or is not a workbook. Resource exhausted if it exceeds a limit.
    pub fn new(file: &[u8], limits: WorkbookLimits) -> Result<Self> {
        Validation::of(file, limits)?.open(file)
    }

    /// The estimated memory that is held while a sheet is read.
    pub fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }
}

pub(super) fn damaged(reason: impl Display) -> Error {
    Error::bad_data(format!("the workbook is damaged: {}", cut(&reason.to_string())))
}

/// The library's own message names only the kind of error. The reason is in its source.
pub(super) fn damaged_xml(error: quick_xml::Error) -> Error {
    match std::error::Error::source(&error) {
        Some(reason) => damaged(format_args!("{error}: {reason}")),
        None => damaged(error),
    }
}
