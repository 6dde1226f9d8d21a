//! Finds the local files that match a path, directory or glob.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use regex::Regex;
use stevedore_types::location::refuse_table_directory;
use stevedore_types::{Error, Result};

use crate::source::FileSource;

/// A regular file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LocalFile {
    pub(crate) path: PathBuf,
    /// Size in bytes.
    pub(crate) size: u64,
    /// Modification time, in milliseconds since the Unix epoch.
    pub(crate) modified_ms: i64,
}

/// Returns a function that adds the file's path to an I/O error.
pub(crate) fn about(path: &Path) -> impl Fn(std::io::Error) -> Error {
    let path = path.display().to_string();
    move |error| Error::from(error).context(format!("local file '{path}'"))
}

fn described(path: PathBuf) -> Result<Option<LocalFile>> {
    let metadata = std::fs::metadata(&path).map_err(about(&path))?;
    let modified_ms = metadata.mtime().saturating_mul(1000).saturating_add(metadata.mtime_nsec() / 1_000_000);
    Ok(metadata.is_file().then_some(LocalFile { path, size: metadata.len(), modified_ms }))
}

/// Returns up to `most` files of a local source, sorted by path. A directory includes everything under it. A glob descends into
/// directories only if its pattern does.
///
/// # Errors
/// Not found for a missing path or directory; invalid input for a source that is not local.
pub(crate) fn find(source: &FileSource, most: usize) -> Result<Vec<LocalFile>> {
    find_where(source, most, |_| Ok(true))
}

/// Like [`find`], but skips files and directories that start with `_` or `.`, unless the source names them explicitly.
///
/// # Errors
/// As [`find`]; not supported for a directory that is or contains a table directory.
pub(crate) fn find_data(source: &FileSource, most: usize) -> Result<Vec<LocalFile>> {
    find_where(source, most, |below| {
        if source.pattern.is_none() {
            // `below` may be a file or a directory.
            let (prefix, path) = (&source.url, format!("{}{below}", source.url));
            refuse_table_directory(prefix, &path).and(refuse_table_directory(prefix, &format!("{path}/")))?;
        }
        let rest = below.strip_prefix(source.path.as_str()).unwrap_or(below);
        let spelled = usize::from(!source.path.is_empty());
        Ok(!rest.split('/').skip(spelled).any(|part| part.starts_with(['_', '.'])))
    })
}

/// `may` filters files and directories by their path relative to the source's directory.
fn find_where(
    source: &FileSource,
    most: usize,
    may: impl Fn(&str) -> Result<bool>,
) -> Result<Vec<LocalFile>> {
    let folder = source
        .local
        .as_deref()
        .ok_or_else(|| Error::invalid(format!("'{}' is not a local path", source.url)))?;
    let rest = match source.pattern.as_deref() {
        Some("") => {
            let file = folder.join(&source.path);
            return match described(file.clone())? {
                Some(file) => Ok(vec![file]),
                None => Err(Error::invalid(format!("'{}' is not a regular file", file.display()))
                    .hint("to load the output of a command, use 'command | stevedore load - …'")),
            };
        }
        Some(pattern) => pattern,
        None => ".*",
    };
    let pattern = Regex::new(&format!("^{}(?:{rest})$", regex::escape(&source.path)))
        .map_err(|e| Error::invalid(format!("'{}' is not a valid glob: {e}", source.url)))?;
    let deep = rest.contains('/') || rest.contains(".*");
    let mut found = Vec::new();
    // Visit paths in sorted order, so that the first results are deterministic.
    let mut waiting = BTreeSet::from([folder.to_path_buf()]);
    while let Some(at) = waiting.pop_first() {
        if at != folder && !at.is_dir() {
            found.extend(described(at)?);
            if found.len() >= most {
                break;
            }
            continue;
        }
        for entry in std::fs::read_dir(&at).map_err(about(&at))? {
            let path = entry.map_err(about(&at))?.path();
            let Some(below) = path.strip_prefix(folder).ok().and_then(Path::to_str) else { continue };
            // Skip links to directories, which could form a cycle, and dangling links.
            let wanted = match std::fs::metadata(&path) {
                Ok(metadata) if metadata.is_dir() => deep && !path.is_symlink(),
                Ok(metadata) => metadata.is_file() && pattern.is_match(below),
                Err(_) => false,
            } && may(below)?;
            if wanted {
                waiting.insert(path);
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_glob_names_files_of_one_folder_or_of_all_below() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(folder.path().join("b/c.csv")).unwrap();
        for name in ["a1.csv", "a2.csv", "x.txt", "b/a3.csv", "a[1].csv"] {
            std::fs::write(folder.path().join(name), name).unwrap();
        }
        let names = |glob: &str, most| {
            let source = FileSource::parse(glob, folder.path()).unwrap();
            let below =
                |file: LocalFile| file.path.strip_prefix(folder.path()).unwrap().display().to_string();
            find(&source, most).unwrap().into_iter().map(below).collect::<Vec<_>>()
        };
        assert_eq!(names("*.csv", 9), ["a1.csv", "a2.csv", "a[1].csv"]);
        assert_eq!(names("a[2-9].csv", 9), ["a2.csv"]);
        assert_eq!(names("a[1].csv", 9), ["a[1].csv"]);
        assert_eq!(names("**/*.csv", 9), ["a1.csv", "a2.csv", "a[1].csv", "b/a3.csv"]);
        assert_eq!(names("x.txt", 9), ["x.txt"]);
        assert_eq!(names(".", 3), ["a1.csv", "a2.csv", "a[1].csv"]);
        let nothing = FileSource::parse("nothing", folder.path()).unwrap();
        assert!(find(&nothing, 9).is_err());
    }
}
