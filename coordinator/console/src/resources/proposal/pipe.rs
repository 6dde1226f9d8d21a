//! The files and the name of a proposed pipe.

use stevedore_sql::load::{Messages, name_patterns};
use stevedore_sql::quote::{identifier, literal};
use stevedore_types::location::{is_hidden, is_temporary};
use stevedore_types::{Error, ErrorKind, Result};

use super::table::MAX_FILES;
use crate::resources::stage_files::{StageFiles, escaped, extension, split_path, text_rows};
use crate::user::User;

/// A pipe starts with the files that exist, so a file's neighbors must be examined with it.
pub(super) async fn watched_files<'a>(
    user: &'a User,
    stage: &'a str,
    path: &'a str,
    pattern: Option<&str>,
) -> Result<StageFiles<'a>> {
    let selected = StageFiles::select(user, stage, path, pattern, MAX_FILES).await?;
    if selected.settings.is_http {
        return Err(Error::not_supported("a pipe on an HTTP location").hint("load it once, or in a task"));
    }
    let (directory, name) = split_path(path);
    if name.is_empty() {
        return Ok(selected);
    }
    if is_hidden(directory, path) || is_temporary(path) {
        return Err(Error::invalid(format!("a pipe skips hidden and temporary files such as '{name}'"))
            .hint("load it once, or rename it"));
    }
    let pattern = match (pattern, extension(name)) {
        (Some(pattern), _) => pattern.to_owned(),
        (None, "") => "[^/.]*".to_owned(),
        (None, extension) => format!("[^/]*{}", escaped(extension)),
    };
    let files = StageFiles::select(user, stage, directory, Some(&pattern), MAX_FILES).await?;
    if let Some(other) = files.listed.files.iter().find(|file| file.path != path) {
        files.note(&format!(
            "the pipe also loads the other files that match {pattern}, such as '{}'; a narrower pattern excludes them",
            other.name
        ));
    }
    Ok(files)
}

/// If the neighbors of the chosen file do not fit it, suggests a pattern for names like its own.
pub(super) fn with_pattern_hint(error: Error, files: &StageFiles<'_>, path: &str) -> Error {
    let (_, name) = split_path(path);
    let is_named = |path: &str| error.message_with_context().contains(&format!("'{path}'"));
    let odd = files.listed.files.iter().filter(|file| file.path != path && is_named(&file.path));
    let odd: Vec<&str> = odd.map(|file| file.name.as_str()).collect();
    match name_patterns(&odd, &[name]) {
        Some(pattern) if error.kind() == ErrorKind::BadData && !name.is_empty() && !odd.is_empty() => error
            .hint(format!(
                "a pipe also loads the files next to '{name}'; select fewer with a pattern such as {pattern}"
            )),
        _ => error,
    }
}

/// A name that is free, or belongs to a pipe with the same table and files, whose statement starts with `head`.
pub(super) async fn choose_name(
    user: &User,
    files: &StageFiles<'_>,
    table: &str,
    head: &str,
) -> Result<String> {
    let base = format!("{table}_pipe");
    let sql = format!(
        "SELECT name, starts_with(definition, {}) FROM system.pipes WHERE starts_with(name, {})",
        literal(head),
        literal(&base)
    );
    let pipes = text_rows(user, sql).await?;
    for pipe in &pipes {
        if let [name, is_same] = pipe.as_slice()
            && is_same == "true"
        {
            files.note(&format!(
                "pipe '{name}' already loads these files, and will be replaced, which resets its options"
            ));
            return Ok(name.clone());
        }
    }
    let mut names = std::iter::once(base.clone()).chain((2..).map(|n| format!("{base}_{n}")));
    Ok(names.find(|name| pipes.iter().all(|pipe| pipe.first() != Some(name))).unwrap_or_default())
}

/// IF NOT EXISTS would silently ignore an edited statement.
pub(super) fn create_clause(name: &str) -> String {
    format!("CREATE OR REPLACE PIPE {} AUTO_INGEST = TRUE AS", identifier(name))
}
