//! What ON_WARNING does about notes.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::codes::{CODES, Severity};
use super::setting::Setting;
use super::{Code, Diagnostic, Note, Remedy};
use crate::{Error, Result, remedy};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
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
    /// What the table expects of its files, and does not report.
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

    /// Aborts at every note that arises while files are listed or read.
    pub fn abort_at_any_note() -> Self {
        Self { action: WarningAction::Abort, codes: codes_for_on_warning(), ..Self::default() }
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
        // A skipped temporary file is harmless, and a selected one is held as an unfinished file.
        code.is_warning() && ![Code::DOUBTFUL_CHANGES, Code::TEMPORARY_NAME].contains(code)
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
        if self.codes.is_empty() {
            return Err(self.abort_error(note).hint("nothing was loaded"));
        }
        let hint =
            "nothing was loaded; fix the cause, or list only the codes that matter after ON_WARNING = ABORT";
        Err(self.abort_error(note).hint(hint))
    }

    /// The error of a load that a note stops.
    pub fn abort_error(&self, note: &Note) -> Error {
        let diagnostic = Diagnostic { code: Code::WARNING_ABORT, ..note.diagnostic.clone() };
        Error::bad_data(self.cause(note))
            .diagnosed(diagnostic.with_value(note.diagnostic.code.as_str()))
            .with_remedy(&self.exception(&note.diagnostic.code).unwrap_or_default())
    }

    /// The error message for a note that this applies to.
    pub fn cause(&self, note: &Note) -> String {
        let code = &note.diagnostic.code;
        match self.exception(code) {
            Some(remedy) => format!("held for {}: {note}; {}", code.as_str(), remedy.text()),
            None => format!("{} under ON_WARNING = {}: {note}", code.as_str(), self.action),
        }
    }

    /// The same rule with an exception for this code. `None` if the rule lists the codes that stop a file.
    pub fn accepting(&self, code: &Code) -> Option<Self> {
        if !self.codes.is_empty() {
            return None;
        }
        let mut accepting = self.clone();
        accepting.except.push(code.clone());
        Some(accepting)
    }

    fn exception(&self, code: &Code) -> Option<Remedy> {
        let accepting = self.accepting(code)?;
        let setting = Setting::new("ON_WARNING", accepting.to_string());
        let phrase = Remedy::from_phrase(format!("ON_WARNING = {accepting} in the COPY"), setting);
        Some(remedy!("to turn off this check, use {}", phrase))
    }
}

fn code_named(name: &str) -> Result<Code> {
    let known = codes_for_on_warning();
    known.iter().find(|code| code.as_str().eq_ignore_ascii_case(name)).cloned().ok_or_else(|| {
        Error::invalid(format!("unknown code '{name}' in ON_WARNING"))
            .hint(format!("the codes are {}", list(&known)))
    })
}

/// The codes that arise in time for ON_WARNING, in alphabetical order.
fn codes_for_on_warning() -> Vec<Code> {
    let mut codes = Vec::new();
    for spec in CODES {
        if !matches!(spec.severity, Severity::Error | Severity::Warning | Severity::Information) {
            codes.push(Code::new(spec.name));
        }
    }
    codes.sort_by(|a, b| a.as_str().cmp(b.as_str()));
    codes
}

fn list<'a>(codes: impl IntoIterator<Item = &'a Code>) -> String {
    codes.into_iter().map(Code::as_str).collect::<Vec<_>>().join(", ")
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
