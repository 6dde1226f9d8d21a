//! What format detection needs from its caller.

use stevedore_types::diagnostic::{Note, Remedy};
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, Result};

use crate::format::FormatOptions;
use crate::report::FileReport;

/// Talks to the user, in the terms of their interface.
pub trait Messages {
    fn note(&self, text: &str);

    fn warn(&self, note: Note) {
        self.note(&note.text);
    }

    /// Rewrites the SQL format options in `text` as the user would enter them.
    fn with_options(&self, text: &str) -> String;

    /// The flag that loads the files of several tables, if the interface has one.
    fn tables_flag(&self) -> Option<&'static str> {
        None
    }

    /// How to select only the `kept` files. Completes "select them with …".
    fn selection(&self, odd: &[&FileReport], kept: &[&FileReport]) -> String;

    /// [`Self::selection`] with its settings.
    fn selection_remedy(&self, odd: &[&FileReport], kept: &[&FileReport]) -> Remedy {
        self.selection(odd, kept).into()
    }
}

/// The files of a load.
pub trait Source: Messages + Sync {
    /// The type that their extensions indicate, if they agree.
    fn kind_by_name(&self) -> Option<FormatKind>;

    /// Runs `infer_format` once.
    fn sample(
        &self,
        asked: Option<&FormatOptions>,
        max_files: usize,
    ) -> impl Future<Output = Result<Vec<FileReport>>> + Send;

    /// Whether one query cannot select all files.
    fn needs_several_queries(&self) -> bool {
        false
    }

    /// Like [`Self::sample`], with as many queries as it takes.
    fn all(
        &self,
        format: &FormatOptions,
        max_files: usize,
    ) -> impl Future<Output = Result<Vec<FileReport>>> + Send {
        self.sample(Some(format), max_files)
    }

    /// The error if there is no file.
    fn not_found(&self) -> Error;
}
