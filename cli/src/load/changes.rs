//! `--on-change` and `--force`.
//!
//! The server applies them to the files that it reads in place. Each version of an uploaded file has its own path, so the client
//! decides which versions to upload, and the server only replaces rows.

use stevedore_proto::v1::LocalFileStatus;
use stevedore_types::diagnostic::{Code, Diagnostic};
use stevedore_types::file_identity::OnChange;
use stevedore_types::{Error, ErrorKind};

use super::Load;
use super::remedies::client_text;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ChangeRule {
    /// `None` only with `force`, and for standard input without a name.
    pub(super) on_change: Option<OnChange>,
    pub(super) force: bool,
}

impl ChangeRule {
    pub(super) fn of(load: &Load) -> Self {
        Self { on_change: load.on_change, force: load.force }
    }

    /// Whether to upload and load a file with this status.
    pub(super) fn loads(self, status: LocalFileStatus) -> bool {
        match status {
            LocalFileStatus::Unspecified | LocalFileStatus::New => true,
            LocalFileStatus::NewContent => self.on_change.is_none_or(OnChange::loads),
            LocalFileStatus::Changed => self.force || self.on_change.is_some_and(OnChange::loads),
            LocalFileStatus::Loaded | LocalFileStatus::PartiallyLoaded => self.force,
            LocalFileStatus::Reverted => self.force && self.on_change != Some(OnChange::Replace),
        }
    }
}

pub(super) fn changed_error(name: &str) -> Error {
    Error::invalid(client_text!("file '{}' has changed since it was loaded, and `--on-change` is error", name))
        .diagnosed(Diagnostic::from(Code::CHANGED_FILE).with_file(name))
        .hint(client_text!("nothing was loaded; `--on-change replace` replaces its rows, append adds them, and skip ignores the file"))
}

/// Converts the server's error for ON_CHANGE = ERROR to [`changed_error`].
pub(super) fn error_with_flag(error: Error) -> Error {
    error
        .file()
        .filter(|_| error.kind() == ErrorKind::InvalidInput && error.has_code(&Code::CHANGED_FILE))
        .map(changed_error)
        .unwrap_or(error)
}
