//! Counts files and keeps the first few as examples, for the notes of a load.

use stevedore_types::diagnostic::{Code, Diagnostic, Note, Remedy};

/// Maximum number of example names in a note.
const EXAMPLES: usize = 3;
/// Maximum number of files that get a warning of their own.
const NAMED_FILES: usize = 100;
/// Example names are truncated to this many characters.
const EXAMPLE_CHARS: usize = 40;

/// The note for skipped files that were previously loaded with errors.
pub const SKIPPED_PARTIAL: &str =
    "skipped, although only partially loaded before (copy_history shows the errors)";
/// The note for skipped files whose content has changed since they were loaded.
pub const SKIPPED_CHANGED: &str =
    "skipped, although changed since the last load (ON_CHANGE = REPLACE replaces the old rows)";
/// The note for skipped files whose load was reverted.
pub const SKIPPED_REVERTED: &str =
    "skipped because this version was reverted (REVERT FILE … FORGET lets it load again)";

/// [`SKIPPED_CHANGED`] with its setting.
pub fn skipped_changed() -> Remedy {
    Remedy::from_constant(SKIPPED_CHANGED, "ON_CHANGE = REPLACE")
}

/// A file count and the paths of the first few files.
#[derive(Debug, Default)]
pub struct FileTally {
    files: usize,
    first: Vec<String>,
}

impl FileTally {
    pub fn add(&mut self, path: &str) {
        self.files += 1;
        if self.first.len() < NAMED_FILES {
            self.first.push(path.to_owned());
        }
    }

    pub fn count(&self) -> usize {
        self.files
    }

    /// `file` or `files`, to follow the count.
    pub fn noun(&self) -> &'static str {
        if self.files == 1 { "file" } else { "files" }
    }

    /// `2 files <what>: 'a', 'b'`; `None` if there are none.
    pub fn note(&self, what: &str, name_of: impl Fn(&str) -> String) -> Option<String> {
        (self.files > 0).then(|| format!("{} {} {what}: {}", self.files, self.noun(), self.examples(name_of)))
    }

    /// The path of the first file.
    pub fn first(&self) -> Option<&str> {
        self.first.first().map(String::as_str)
    }

    /// [`FileTally::note`] with a diagnostic, which gets the first file's full name.
    pub fn noted(
        &self,
        diagnostic: impl Into<Diagnostic>,
        what: impl Into<Remedy>,
        name_of: impl Fn(&str) -> String,
    ) -> Option<Note> {
        let remedy = what.into();
        let what = remedy.text();
        let diagnostic = diagnostic.into().with_file(name_of(self.first()?)).with_remedy(&remedy);
        let note = Note::new(diagnostic, self.note(what, &name_of)?);
        let files = self.first.iter().map(|path| (name_of(path), format!("a file {what}"))).collect();
        Some(Note { files, unnamed_files: (self.files - self.first.len()) as u64, ..note })
    }

    pub(crate) fn diagnostic(&self, code: Code, name_of: impl Fn(&str) -> String) -> Diagnostic {
        Diagnostic { file: self.first().map(name_of), ..code.into() }
    }

    /// Formats the examples as `'a', 'b', 'c', …`. `name_of` maps each path to its display name.
    pub fn examples(&self, name_of: impl Fn(&str) -> String) -> String {
        let quoted = |path: &String| {
            let name = name_of(path);
            let cut = if name.chars().nth(EXAMPLE_CHARS).is_some() { "…" } else { "" };
            format!("'{}{cut}'", name.chars().take(EXAMPLE_CHARS).collect::<String>())
        };
        let mut examples: Vec<String> = self.first.iter().take(EXAMPLES).map(quoted).collect();
        examples.extend((self.files > EXAMPLES).then(|| "…".to_owned()));
        examples.join(", ")
    }
}
