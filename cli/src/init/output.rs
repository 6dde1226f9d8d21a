//! The directory of scripts. Their names sort in the order in which `stevedore apply` must run them.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use stevedore_types::error::ResultExt;
use stevedore_types::quote::shell_word;
use stevedore_types::{Result, local_file};

use super::names::Target;
use super::render;
use crate::apply::{WEBHOOK_VARIABLE, print_line};
use crate::load::tables::grouping::normalize_name;
use crate::load::{counted, print_note};

pub(super) struct Output {
    root: PathBuf,
    /// The subdirectory of the database.
    directory: PathBuf,
}

impl Output {
    pub(super) fn new(root: &Path, target: &Target) -> Self {
        Self { root: root.to_owned(), directory: root.join(target.prefix()) }
    }

    pub(super) fn database_path(&self) -> PathBuf {
        self.directory.join("1_database.sql")
    }

    pub(super) fn stage_path(&self, stage: &str) -> PathBuf {
        self.directory.join(format!("stages/{stage}.sql"))
    }

    pub(super) fn table_path(&self, table: &str) -> PathBuf {
        self.directory.join(format!("tables/{}.sql", normalize_name(table)))
    }

    /// Without a webhook, the statement is a comment. A later run with one replaces that script, unless it was edited.
    pub(super) fn write_alert(&self, target: &Target) -> Result<()> {
        let path = self.directory.join("2_alert.sql");
        let inactive = render::inactive_alert(target)?;
        let existing = read(&path)?;
        if existing.as_ref().is_some_and(|script| *script != inactive) {
            return Ok(());
        }
        if std::env::var(WEBHOOK_VARIABLE).unwrap_or_default().is_empty() {
            create(&path, &inactive)?;
            print_note(&format!(
                "no alert is sent until you set {WEBHOOK_VARIABLE} and run this command again"
            ));
            return Ok(());
        }
        write(&path, &render::alert(target)?)
    }

    pub(super) fn print_summary(&self, written: usize, kept: usize) {
        print_line(&format!(
            "{}, {kept} kept; review the scripts, then run: stevedore apply {}",
            counted(written as u64, "new table"),
            shell_word(&self.root.to_string_lossy())
        ));
    }
}

/// `None` if there is no such script.
pub(super) fn read(path: &Path) -> Result<Option<String>> {
    match std::fs::read_to_string(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidFilename) => Ok(None),
        result => result.map(Some).context(|| format!("file '{}'", path.display())),
    }
}

/// Leaves an existing file as it is.
pub(super) fn create(path: &Path, script: &str) -> Result<()> {
    if path.exists() { Ok(()) } else { write(path, script) }
}

fn write(path: &Path, script: &str) -> Result<()> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory).context(|| format!("writing '{}'", path.display()))?;
    }
    local_file::write(path, script)?;
    print_line(&format!("wrote {}", path.display()));
    Ok(())
}
