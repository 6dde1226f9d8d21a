//! The files and the name of a proposed pipe.

use stevedore_detect::name_patterns;
use stevedore_detect::plan::{Files, Server, escaped, extension};
use stevedore_parser::quote::literal;
use stevedore_parser::{Statement, parse};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_selector::{Exclusion, FileSelector};
use stevedore_types::location::split_directory;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, ErrorKind, Result};

use crate::resources::stage_files::StageFiles;
use crate::user::User;

/// A pipe starts with the files that exist, so a file's neighbors must be examined with it.
pub(super) async fn watched_files(
    user: &User,
    stage: &str,
    path: &str,
    pattern: Option<&str>,
    notes: &mut Vec<String>,
) -> Result<Files> {
    let selected = StageFiles::select(user, stage, path, pattern).await?;
    if selected.settings.is_http {
        return Err(Error::not_supported("a pipe on an HTTP location").hint("load it once, or in a task"));
    }
    let (directory, name) = split_directory(path);
    if name.is_empty() {
        return Ok(selected.files);
    }
    // The type of the store affects neither of these exclusions.
    let selector = FileSelector::new(StoreKind::Fs, directory, None).continuous();
    if matches!(selector.exclusion(path), Some(Exclusion::Hidden | Exclusion::Temporary)) {
        return Err(Error::invalid(format!("a pipe skips hidden and temporary files such as '{name}'"))
            .hint("load it once, or rename it"));
    }
    let pattern = match (pattern, extension(name)) {
        (Some(pattern), _) => pattern.to_owned(),
        (None, "") => "[^/.]*".to_owned(),
        (None, extension) => format!("[^/]*{}", escaped(extension)),
    };
    let files = StageFiles::select(user, stage, directory, Some(&pattern)).await?;
    if let Some(other) = files.listed.files.iter().find(|file| file.path != path) {
        notes.push(format!(
            "the pipe also loads the other files that match {pattern}, such as '{}'; a narrower pattern excludes them",
            other.name
        ));
    }
    Ok(files.files)
}

/// If the neighbors of the chosen file do not fit it, suggests a pattern for names like its own.
pub(super) fn with_pattern_hint(error: Error, path: &str) -> Error {
    let (_, name) = split_directory(path);
    let other = error
        .diagnostic()
        .filter(|found| found.code == Code::FILES_DIFFER)
        .and_then(|found| found.value.as_deref());
    let mut named = error.file().into_iter().chain(other).filter_map(|file| file.split("!/").next());
    let odd = Vec::from_iter(named.find(|file| *file != path).map(|file| split_directory(file).1));
    match name_patterns(&odd, &[name]) {
        Some(pattern) if error.kind() == ErrorKind::BadData && !name.is_empty() && !odd.is_empty() => error
            .hint(format!(
                "a pipe also loads the files next to '{name}'; select fewer with a pattern such as {pattern}"
            )),
        _ => error,
    }
}

/// A name that is free, or belongs to a pipe with the same table and files. `table` is the exact name, without its database.
pub(super) async fn choose_name(
    server: &dyn Server,
    table: &str,
    copy: &str,
    notes: &mut Vec<String>,
) -> Result<String> {
    let base = format!("{table}_pipe");
    let sql =
        format!("SELECT name, definition FROM system.pipes WHERE starts_with(name, {})", literal(&base));
    let pipes = server.query(sql).await?;
    for pipe in &pipes {
        if let [name, definition] = pipe.as_slice()
            && have_same_table_and_files(definition, copy)
        {
            notes.push(format!(
                "pipe '{name}' already loads these files, and will be replaced, which resets its options"
            ));
            return Ok(name.clone());
        }
    }
    let mut names = std::iter::once(base.clone()).chain((2..).map(|n| format!("{base}_{n}")));
    Ok(names.find(|name| pipes.iter().all(|pipe| pipe.first() != Some(name))).unwrap_or_default())
}

fn have_same_table_and_files(first: &str, second: &str) -> bool {
    match (parse(first), parse(second)) {
        (Ok(Statement::CopyIntoTable(a)), Ok(Statement::CopyIntoTable(b))) => {
            a.table == b.table && a.source == b.source && a.pattern == b.pattern
        }
        _ => false,
    }
}
