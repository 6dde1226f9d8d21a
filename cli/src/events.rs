//! Results for a program that runs the command, such as the Python module: one JSON object per line, appended to the file that
//! STEVEDORE_EVENTS_FILE names.

use std::fs::File;
use std::io::Write;
use std::sync::LazyLock;

use serde::Serialize;
use stevedore_types::Error;
use stevedore_types::diagnostic::Diagnostic;

static FILE: LazyLock<Option<File>> = LazyLock::new(|| {
    File::options().append(true).create(true).open(std::env::var_os("STEVEDORE_EVENTS_FILE")?).ok()
});

#[derive(Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum Event<'a> {
    Ready { address: &'a str },
    Note { text: &'a str },
    Loaded { rows: u64, files: u64, replaced_rows: u64 },
    Rejected { rows: u64, files: u64 },
    Error { message: String, hint: Option<&'a str>, diagnostic: Option<&'a Diagnostic> },
}

impl Event<'_> {
    /// A failure is ignored, as it is for standard error.
    pub(crate) fn emit(&self) {
        if let Some(mut file) = FILE.as_ref()
            && let Ok(line) = serde_json::to_string(self)
        {
            let _ = file.write_all((line + "\n").as_bytes());
        }
    }
}

pub fn emit_error(error: &Error) {
    Event::Error {
        message: error.message_with_context(),
        hint: error.hint_text(),
        diagnostic: error.diagnostic(),
    }
    .emit();
}
