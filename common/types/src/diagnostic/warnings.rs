//! Which notes are warnings, and what ON_WARNING does about them.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Code, Diagnostic, Note};
use crate::{Error, Result};

/// The warnings that arise while files are listed or read, in time for ON_WARNING.
const WARNINGS: &[Code] = &[
    Code::CELL_VALUES,
    Code::CHANGED_FILE,
    Code::DUPLICATE_CONTENT,
    Code::EMPTY_FILE,
    Code::EXTRA_FIELDS,
    Code::FIELDS_BY_POSITION,
    Code::GARBLED_TEXT,
    Code::INCOMPLETE_FILE,
    Code::JOINED_ROWS,
    Code::LOST_PRECISION,
    Code::MANIFEST,
    Code::MISSING_COLUMNS,
    Code::NOW_EMPTY,
    Code::PARENT_ATTRIBUTES,
    Code::POSSIBLE_DUPLICATE,
    Code::POSSIBLE_TOTAL,
    Code::PREFIX_MATCH,
    Code::REUSED_NAME,
    Code::ROLLED_BACK,
    Code::SKIPPED_ROWS,
    Code::UNMATCHED_FIELDS,
    Code::UNREAD_PARTS,
    Code::UNREAD_RECORDS,
    Code::UNREADABLE_NAME,
];

/// So that the loads of earlier releases keep running, these stop a load only if its table is strict or ON_WARNING names them.
const OF_LEVEL_4: &[Code] = &[
    Code::COPIED_ROWS,
    Code::INVENTED_VALUES,
    Code::MISPLACED_FIELDS,
    Code::MISSING_SELECTED_FIELDS,
    Code::OUTDATED_CHANGES,
    Code::PROBABLE_RENAME,
    Code::REWRITTEN_DELIVERY,
    Code::ROUNDED_FLOATS,
    Code::ROUNDED_NUMBERS,
    Code::SHORT_ROWS,
    Code::TEXT_COMPARISON,
    Code::UNCALCULATED_FORMULAS,
    Code::UNDONE_DELETE,
    Code::UNFINISHED_FILE,
    Code::UNRELATED_CORRECTION,
];

/// The warnings that follow from the layout of a feed, so that file after file has them.
const OF_LAYOUT: &[Code] = &[
    Code::MISPLACED_FIELDS,
    Code::MISSING_COLUMNS,
    Code::MISSING_SELECTED_FIELDS,
    Code::PARENT_ATTRIBUTES,
    Code::PROBABLE_RENAME,
    Code::ROUNDED_FLOATS,
    Code::TEXT_COMPARISON,
    Code::UNMATCHED_FIELDS,
    Code::UNREAD_RECORDS,
];

/// Like [`OF_LAYOUT`], from feature level 5 on. They follow from the options of a load and the types of its table.
const OF_DEFINITION: &[Code] = &[
    Code::EXTRA_FIELDS,
    Code::INVENTED_VALUES,
    Code::LOST_PRECISION,
    Code::ROUNDED_NUMBERS,
    Code::SHORT_ROWS,
];

/// The warnings that only format detection finds. `stevedore load` applies ON_WARNING to them.
const OF_DETECTION: &[Code] = &[
    Code::AMBIGUOUS_DATES,
    Code::AMBIGUOUS_NUMBERS,
    Code::FILES_DIFFER,
    Code::HEADER_GUESS,
    Code::NOT_TABULAR,
];

/// Information that arises while files are listed or read. ON_WARNING applies to it only if it names the code.
const INFORMATION: &[Code] = &[
    Code::NO_MATCHING_FILE,
    Code::NOT_READY,
    Code::RELOADED_FILE,
    Code::SKIPPED_CHANGE,
    Code::SKIPPED_LINES,
    Code::SKIPPED_LINK,
    Code::SKIPPED_METADATA,
    Code::SKIPPED_NAME,
    Code::SKIPPED_PARTIAL,
    Code::SKIPPED_REJECTED,
    Code::SKIPPED_REVERTED,
    Code::UNSELECTED_FILES,
    Code::UNSELECTED_PARTS,
    Code::WHOLE_RECORDS,
];

/// Information about a statement as a whole. It includes guesses of format detection whose losses the readers report.
const OTHER_INFORMATION: &[Code] = &[
    Code::CHANGE_TABLE,
    Code::EARLIER_DEFINITION,
    Code::EMPTY_EXPANSION,
    Code::EPOCH_UNIT,
    Code::FORMAT_GUESS,
    Code::LOAD_PLAN,
    Code::NULL_MARKER,
    Code::OTHER_SHEETS,
    Code::RECORD_PATH,
    Code::REPLACED_ROWS,
    Code::TEXT_BECAUSE_OF_VALUE,
];

impl Code {
    /// Whether a note with this code may mean that the table lacks data or has wrong data. The others are information: good loads
    /// have them too, or they confirm what the user asked for, or they recall an earlier load. They raise no alert.
    pub fn is_warning(&self) -> bool {
        !INFORMATION.contains(self) && !OTHER_INFORMATION.contains(self)
    }

    /// Whether equal warnings about several files are stored once at this feature level. The state machine depends on it.
    pub fn is_lasting(&self, level: u32) -> bool {
        (level >= 4 && OF_LAYOUT.contains(self)) || (level >= 5 && OF_DEFINITION.contains(self))
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WarningAction {
    #[default]
    Continue,
    SkipFile,
    Abort,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnWarning {
    pub action: WarningAction,
    /// Empty for all warnings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub codes: Vec<Code>,
    /// The codes after EXCEPT.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub except: Vec<Code>,
    /// Whether the table is strict.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_strict: bool,
    /// What a strict table expects of its files, and does not report.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub harmless: Vec<Code>,
}

impl OnWarning {
    /// # Errors
    /// Invalid input for a code that ON_WARNING cannot act on, and for CONTINUE with codes.
    pub fn new(action: WarningAction, names: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self> {
        let codes: Vec<Code> =
            names.into_iter().map(|name| code_named(name.as_ref())).collect::<Result<_>>()?;
        if action == WarningAction::Continue && !codes.is_empty() {
            return Err(Error::invalid("ON_WARNING = CONTINUE takes no codes")
                .hint("list the codes that stop a file after SKIP_FILE or ABORT; all others continue"));
        }
        Ok(Self { action, codes, ..Self::default() })
    }

    /// Like [`Self::new`], for all warnings but the named ones.
    pub fn all_except(
        action: WarningAction,
        names: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Self> {
        Ok(Self { action, except: Self::new(action, names)?.codes, ..Self::default() })
    }

    /// The feature level of the members that can apply it.
    pub fn level(&self) -> u32 {
        let has_new_code = self.codes.iter().any(|code| OF_LEVEL_4.contains(code));
        if self.is_strict || has_new_code || !self.except.is_empty() { 4 } else { 3 }
    }

    pub fn reports(&self, code: &Code) -> bool {
        !self.harmless.contains(code)
    }

    /// Whether a note with this code skips its file or aborts the load.
    pub fn applies_to(&self, code: &Code) -> bool {
        if self.action == WarningAction::Continue || self.except.contains(code) || !self.reports(code) {
            return false;
        }
        if !self.codes.is_empty() {
            return self.codes.contains(code);
        }
        if self.is_strict {
            // A skipped temporary file is harmless, and a selected one is held as an unfinished file.
            return code.is_warning() && *code != Code::TEMPORARY_NAME;
        }
        code.is_warning() && !OF_LEVEL_4.contains(code)
    }

    pub fn skips_files(&self) -> bool {
        self.action == WarningAction::SkipFile
    }

    /// The first of the notes that this applies to.
    pub fn first_of<'a>(&self, notes: &'a [Note]) -> Option<&'a Note> {
        notes.iter().find(|note| self.applies_to(&note.diagnostic.code))
    }

    /// # Errors
    /// One of the notes aborts the load.
    pub fn check(&self, notes: &[Note]) -> Result<()> {
        let Some(note) = self.first_of(notes).filter(|_| self.action == WarningAction::Abort) else {
            return Ok(());
        };
        if self.is_strict {
            return Err(self.abort_error(note).hint("nothing was loaded"));
        }
        let hint =
            "nothing was loaded; fix the cause, or list only the codes that matter after ON_WARNING = ABORT";
        Err(self.abort_error(note).hint(hint))
    }

    /// The error of a load that a note stops.
    pub fn abort_error(&self, note: &Note) -> Error {
        let diagnostic = Diagnostic { code: Code::WARNING_ABORT, ..note.diagnostic.clone() };
        Error::bad_data(self.cause(note)).diagnosed(diagnostic.with_value(note.diagnostic.code.as_str()))
    }

    /// The error message for a note that this applies to.
    pub fn cause(&self, note: &Note) -> String {
        let code = &note.diagnostic.code;
        if !self.is_strict || !self.codes.is_empty() {
            return format!("{} under ON_WARNING = {}: {note}", code.as_str(), self.action);
        }
        let mut accepting = self.clone();
        accepting.except.push(code.clone());
        format!(
            "held for {}: {note}; to turn off this check, use ON_WARNING = {accepting} in the COPY",
            code.as_str()
        )
    }
}

fn code_named(name: &str) -> Result<Code> {
    let known = || WARNINGS.iter().chain(OF_LEVEL_4).chain(OF_DETECTION).chain(INFORMATION);
    known().find(|code| code.as_str().eq_ignore_ascii_case(name)).cloned().ok_or_else(|| {
        Error::invalid(format!("unknown code '{name}' in ON_WARNING"))
            .hint(format!("the codes are {}", list(known())))
    })
}

fn list<'a>(codes: impl IntoIterator<Item = &'a Code>) -> String {
    codes.into_iter().map(Code::as_str).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for WarningAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Continue => "CONTINUE",
            Self::SkipFile => "SKIP_FILE",
            Self::Abort => "ABORT",
        })
    }
}

/// The option's value in SQL.
impl fmt::Display for OnWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.codes.as_slice() {
            [] if self.except.is_empty() => write!(f, "{}", self.action),
            [] => write!(f, "{} EXCEPT ({})", self.action, list(&self.except)),
            codes => write!(f, "{} ({})", self.action, list(codes)),
        }
    }
}
