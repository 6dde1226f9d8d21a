//! The client's user interface: scripts, the interactive shell, and the display of results, progress and errors.
//!
//! Takes SQL text and a [`crate::client::Client`]. Writes results to the given writer, and progress and error positions to
//! standard error. It does not interpret statements.

mod commands;
mod completion;
mod editor;
mod export;
mod interrupt;
mod mistakes;
mod output;
mod pager;
mod progress;
mod prompt;
mod run;
mod summary;
mod syntax;
mod watched;

use std::io::{IsTerminal, Write};

pub(crate) use interrupt::{EXIT_INTERRUPTED, ScriptState};
pub use output::Format;
pub(crate) use output::cells;
pub(crate) use output::render;
pub use output::screen::Screen;
pub(crate) use output::target::Target;
pub(crate) use output::terminal::Escaping;
pub(crate) use progress::follow;
pub(crate) use prompt::prompt;
pub(crate) use run::run_interruptible;
pub(crate) use run::run_script;
pub(crate) use run::run_statement;
pub use run::start;
pub(crate) use summary::duration;

/// As [`Options::max_rows`], prints every row and truncates no value.
pub(crate) const ALL_ROWS: usize = usize::MAX;

/// How statements are run and shown.
#[derive(Debug, Clone)]
pub struct Options {
    pub format: Format,
    /// Whether to show a progress bar on standard error.
    pub progress: bool,
    /// Whether tables end with their row count and time.
    pub timing: bool,
    /// Maximum number of rows printed in table format; the rest are only counted. Other formats print all rows.
    pub max_rows: usize,
    /// Overrides the string for NULL in CSV and TSV.
    pub null: Option<String>,
    /// In the shell, the terminal that tables must fit.
    pub screen: Option<Screen>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            format: Format::Table,
            progress: std::io::stderr().is_terminal(),
            timing: true,
            max_rows: 10_000,
            null: None,
            screen: None,
        }
    }
}

/// Prints a line to standard error. Write errors are ignored, because they must not fail completed work.
pub(crate) fn print_message(text: &str) {
    if !crate::transcript::hold(text) {
        print_now(text);
    }
}

pub(crate) fn print_now(text: &str) {
    let _ = writeln!(std::io::stderr(), "{}", stevedore_types::printable::printable(text, &['\n', '\t']));
}
