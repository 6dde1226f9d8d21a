//! The files in a stage that a path and a pattern select.

use stevedore_detect::plan::{Choice, Files};
use stevedore_engine::monitor::selection::{SelectedFiles, StageSettings};
use stevedore_parser::quote::stage_path;
use stevedore_types::location::split_directory;
use stevedore_types::{Error, Result};

use crate::user::User;

pub(super) struct StageFiles {
    pub(super) files: Files,
    pub(super) settings: StageSettings,
    /// The first two.
    pub(super) listed: SelectedFiles,
}

impl StageFiles {
    /// Selects a file, or the files below a directory.
    pub(super) async fn select(user: &User, stage: &str, path: &str, pattern: Option<&str>) -> Result<Self> {
        let (monitor, who) = (user.monitor(), user.who());
        let settings = monitor.stage_settings(user.name(), &who, stage).await?;
        let (_, name) = split_directory(path);
        if let Some(pattern) = pattern
            && !stevedore_parser::pattern::compile(pattern)?.is_match(name)
            && !name.is_empty()
        {
            return Err(Error::invalid(format!("the pattern '{pattern}' does not match the file '{name}'"))
                .hint("remove the pattern, or select a directory"));
        }
        if name.contains(|c: char| c.is_control() || c == '\\') {
            return Err(Error::invalid("a path cannot contain a control character or a backslash")
                .hint("rename the file, or select its directory"));
        }
        let (prefix, pattern) = match name {
            "" => (path, pattern.map(str::to_owned)),
            // Without globs in the URL, the pattern is applied to an empty string.
            _ if settings.names_files => ("", Some(format!("|{}([?].*)?", regex::escape(path)))),
            _ => (path, Some(String::new())),
        };
        let listed = monitor.select_files((user.name(), &who), stage, prefix, pattern.clone(), 2).await?;
        if !name.is_empty() && listed.files.iter().all(|file| file.path != path) {
            return Err(Error::not_found(format!("file not found or empty: '{}'", stage_path(stage, path)))
                .hint("the path of a directory ends in /"));
        }
        let (directory, name) = split_directory(prefix);
        let choice = match name {
            "" => pattern.map_or(Choice::All, Choice::Pattern),
            name => Choice::Named(vec![name.to_owned()]),
        };
        Ok(Self { files: Files { location: stage_path(stage, directory), choice }, settings, listed })
    }
}
