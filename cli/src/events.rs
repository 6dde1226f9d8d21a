//! How the start of `stevedore local` ended, for the Python module: one line of JSON, appended to the file that
//! STEVEDORE_EVENTS_FILE names.

use std::fs::File;
use std::io::Write;

use serde::Serialize;
use stevedore_types::Error;

const FILE_VARIABLE: &str = "STEVEDORE_EVENTS_FILE";

/// Whether the Python module has started this process.
pub(crate) fn is_enabled() -> bool {
    std::env::var_os(FILE_VARIABLE).is_some()
}

#[derive(Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum Event<'a> {
    Ready { address: &'a str },
    Error { error: serde_json::Value },
}

impl Event<'_> {
    /// A failure is ignored, as it is for standard error.
    pub(crate) fn emit(&self) {
        if let Some(path) = std::env::var_os(FILE_VARIABLE)
            && let Ok(mut file) = File::options().append(true).create(true).open(path)
            && let Ok(line) = serde_json::to_string(self)
        {
            let _ = file.write_all((line + "\n").as_bytes());
        }
    }
}

pub fn emit_error(error: &Error) {
    Event::Error { error: crate::json_output::error_object(error) }.emit();
}
