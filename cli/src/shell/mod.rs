//! The client's face: statements in, tables and progress out.
//!
//! Owns: how results, progress and mistakes look, scripts, the interactive prompt. Comes in: SQL text and a
//! [`crate::client::Client`]. Goes out: text on the writer it is given; progress and the place of a mistake
//! on standard error. It knows nothing of what statements mean.

mod commands;
mod completion;
mod editor;
mod interrupt;
mod mistakes;
mod output;
mod pager;
mod progress;
mod prompt;
mod run;
mod summary;
mod watched;

use std::io::{IsTerminal, Write};

pub(crate) use interrupt::{EXIT_INTERRUPTED, ScriptState};
pub(crate) use output::cells;
pub use output::file::OutputFile;
pub use output::screen::Screen;
pub(crate) use output::terminal::Escaping;
pub use output::{Format, render};
pub(crate) use progress::follow;
pub use prompt::prompt;
pub(crate) use run::{job_details, run_interruptible};
pub use run::{run_script, run_statement, start};
pub(crate) use summary::{duration, footer};

/// How statements are run and shown.
#[derive(Debug, Clone)]
pub struct Options {
    /// How rows are printed.
    pub format: Format,
    /// Whether a bar on standard error follows the running job.
    pub progress: bool,
    /// Whether tables end with their row count and time.
    pub timing: bool,
    /// Rows of a table that are printed; the others are only counted. The other formats print all.
    pub max_rows: usize,
    /// The text of NULL in CSV and TSV, if it is not that of the format.
    pub null: Option<String>,
    /// The terminal that tables are fitted to, in a shell.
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

/// A line on standard error. Where it cannot be written nobody reads it, and what was done stands.
pub(crate) fn print_message(text: &str) {
    let _ = writeln!(std::io::stderr(), "{}", stevedore_types::printable::printable(text, &['\n', '\t']));
}
