//! The typed part of errors and notes. Programs decide by the code and the fields, never by the text.

pub mod codes;
pub mod older_releases;
mod remedy;
pub mod setting;
pub mod warnings;

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::remedy::{Argument, Remedies, Remedy};

/// The feature level from which commands and the replicated state contain diagnostics.
pub const LEVEL: u32 = 3;

/// The limit for each field that is stored or sent. The longest path that a pipe accepts fits.
const MAX_FIELD_BYTES: usize = 4096;

thread_local! {
    static SERIALIZED_LEVEL: Cell<u32> = const { Cell::new(u32::MAX) };
}

/// Runs `encode`, during which errors are serialized as members at the feature `level` serialize them. Errors are nested in many
/// commands and records, whose bytes must not differ between releases.
pub fn serialize_at_level<T>(level: u32, encode: impl FnOnce() -> T) -> T {
    struct Restore(u32);
    impl Drop for Restore {
        fn drop(&mut self) {
            SERIALIZED_LEVEL.set(self.0);
        }
    }
    let _restore = Restore(SERIALIZED_LEVEL.replace(level));
    encode()
}

/// The diagnostic of an error. It repeats what the message says, so it does not affect equality. An error without a code
/// has one only to hold its remedies.
#[derive(Debug, Clone, Default, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Attached(pub(crate) Option<Diagnostic>);

impl Attached {
    pub(crate) fn is_omitted(&self) -> bool {
        let level = if self.diagnostic().is_some() { LEVEL } else { remedy::LEVEL };
        self.0.is_none() || SERIALIZED_LEVEL.get() < level
    }

    pub(crate) fn diagnostic(&self) -> Option<&Diagnostic> {
        self.0.as_ref().filter(|found| found.code != Code::default() || found.remedies.is_empty())
    }

    pub(crate) fn take_remedies(&mut self) -> Remedies {
        let remedies = self.0.as_mut().map(|found| std::mem::take(&mut found.remedies));
        self.0.take_if(|found| *found == Diagnostic::default());
        remedies.unwrap_or_default()
    }

    pub(crate) fn add_remedies(&mut self, remedies: &Remedies) {
        if !remedies.is_empty() {
            self.0.get_or_insert_default().remedies.add_all(remedies);
        }
    }
}

impl PartialEq for Attached {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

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

    /// The code for a missing object, whose kind is named as in SQL, in lower case.
    pub fn of_missing(kind: &str) -> Self {
        match kind {
            "catalog" => Self::MISSING_CATALOG,
            "database" => Self::MISSING_DATABASE,
            "table" | "view" => Self::MISSING_TABLE,
            "stage" => Self::MISSING_STAGE,
            "file format" => Self::MISSING_FILE_FORMAT,
            _ => Self::MISSING_OBJECT,
        }
    }

    /// Like [`Code::of_missing`], for a name that is taken.
    pub fn of_existing(kind: &str) -> Self {
        match kind {
            "database" => Self::EXISTING_DATABASE,
            "table" | "view" => Self::EXISTING_TABLE,
            _ => Self::EXISTING_OBJECT,
        }
    }

    /// Whether a file failed because of its store, and not because of its content.
    pub fn is_of_store(&self) -> bool {
        *self == Self::UNREADABLE_FILE || *self == Self::STORE_UNAVAILABLE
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
    #[serde(skip_serializing_if = "Remedies::is_omitted")]
    pub remedies: Remedies,
    /// Lets a load name its column in the error of an expression. It does not leave the process.
    #[serde(skip)]
    pub cast: Option<Box<FailedCast>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedCast {
    pub to: String,
    pub reason: String,
}

impl Diagnostic {
    #[must_use]
    pub fn with_file(self, file: impl Into<String>) -> Self {
        Self { file: Some(bounded(file.into())), ..self }
    }

    #[must_use]
    pub fn with_column(self, column: impl Into<String>) -> Self {
        Self { column: Some(bounded(column.into())), ..self }
    }

    #[must_use]
    pub fn with_value(self, value: impl Into<String>) -> Self {
        Self { value: Some(bounded(value.into())), ..self }
    }

    #[must_use]
    pub fn with_option(self, option: impl Into<String>) -> Self {
        Self { option: Some(bounded(option.into())), ..self }
    }

    /// `remedy` is part of the text of the error or note.
    #[must_use]
    pub fn with_remedy(mut self, remedy: &Remedy) -> Self {
        self.remedies.add(remedy);
        self
    }

    /// Line 0 means that there is none.
    #[must_use]
    pub fn with_line(self, line: u64) -> Self {
        Self { line: (line > 0).then_some(line), ..self }
    }
}

fn bounded(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(MAX_FIELD_BYTES));
    text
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
    /// If the note summarizes several files: their names, each with its own text. They do not leave the process.
    #[serde(skip)]
    pub files: Vec<(String, String)>,
    /// The number of its files that `files` lacks.
    #[serde(skip)]
    pub unnamed_files: u64,
}

impl Note {
    pub fn new(diagnostic: impl Into<Diagnostic>, text: impl Into<Remedy>) -> Self {
        let text = text.into();
        let diagnostic = diagnostic.into().with_remedy(&text);
        Self { diagnostic, text: text.text().to_owned(), files: Vec::new(), unnamed_files: 0 }
    }

    /// A note whose `option` is the first that its text suggests.
    pub fn suggesting(diagnostic: impl Into<Diagnostic>, text: Remedy) -> Self {
        let diagnostic = text.first_option().into_iter().fold(diagnostic.into(), Diagnostic::with_option);
        Self::new(diagnostic, text)
    }

    #[must_use]
    pub fn with_option(self, option: impl Into<String>) -> Self {
        Self { diagnostic: self.diagnostic.with_option(option), ..self }
    }

    /// Starts the text with the file's name, for a list of notes. A stored warning has a column for the name instead.
    #[must_use]
    pub fn naming_file(self, shown: &str) -> Self {
        let files = self.diagnostic.file.iter().map(|name| (name.clone(), self.text.clone())).collect();
        Self { text: format!("file '{shown}': {}", self.text), files, ..self }
    }

    /// The name and the text for each file, or else those of the note.
    pub fn by_file(&self) -> impl Iterator<Item = (Option<&str>, &str)> {
        let whole = self.files.is_empty().then_some((self.diagnostic.file.as_deref(), self.text.as_str()));
        self.files.iter().map(|(name, text)| (Some(name.as_str()), text.as_str())).chain(whole)
    }

    pub fn texts(notes: impl IntoIterator<Item = Self>) -> Vec<String> {
        notes.into_iter().map(|note| note.text).collect()
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
