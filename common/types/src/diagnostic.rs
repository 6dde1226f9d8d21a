//! The typed part of errors and notes. Programs decide by the code and the fields, never by the text.

use std::borrow::Cow;
use std::fmt;

use serde::{Deserialize, Serialize};

/// Identifies a kind of error or note. Codes are stored and sent to clients, so a released code never changes, and one from a
/// newer release is passed on as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Code(Cow<'static, str>);

impl Code {
    /// `name` is in `snake_case`.
    pub const fn new(name: &'static str) -> Self {
        Self(Cow::Borrowed(name))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<String> for Code {
    fn from(name: String) -> Self {
        Self(Cow::Owned(name))
    }
}

/// What an error or a note is about. Fields that do not apply are `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Diagnostic {
    pub code: Code,
    /// The name that users see, in full. Of several files, the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The line or row in the file, counted from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// An option that resolves it, as written in SQL: `ON_CHANGE = REPLACE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub option: Option<String>,
}

impl From<Code> for Diagnostic {
    fn from(code: Code) -> Self {
        Self { code, ..Self::default() }
    }
}

/// Something that a statement's user should know, although the statement succeeded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    pub diagnostic: Diagnostic,
    pub text: String,
}

impl Note {
    pub fn new(diagnostic: impl Into<Diagnostic>, text: impl Into<String>) -> Self {
        Self { diagnostic: diagnostic.into(), text: text.into() }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
