//! Finds the local files that match a path, directory or glob.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fs::DirEntry;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use regex::Regex;
use stevedore_storage::FileTally;
use stevedore_types::file_selector::{Exclusion, FileSelector, StagePattern};
use stevedore_types::store_kind::StoreKind;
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

impl LocalFile {
    /// Whether the file still exists, with this size and modification time.
    pub(crate) fn is_unchanged(&self) -> bool {
        described(self.path.clone()).is_ok_and(|now| now.as_ref() == Some(self))
    }
}

/// Returns a function that adds the file's path to an I/O error.
pub(crate) fn about(path: &Path) -> impl Fn(std::io::Error) -> Error {
    let path = path.display().to_string();
    move |error| Error::from(error).context(format!("local file '{path}'"))
}

/// Returns `None` for anything but a regular file.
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
    find_where(source, most, |_| Ok(true), Err)
}

/// Like [`find`], but only the files that a COPY would select. Adds those with temporary names to `unfinished`.
///
/// # Errors
/// As [`find`]; not supported for a directory that is or contains a table directory.
pub(crate) fn find_data(
    source: &FileSource,
    most: usize,
    unfinished: &mut FileTally,
) -> Result<Vec<LocalFile>> {
    let selector = selector_of(source)?;
    let is_data = |below: &str| {
        let exclusion = exclusion(source, &selector, below)?;
        if exclusion == Some(Exclusion::Temporary) {
            unfinished.add(below);
        }
        Ok(exclusion.is_none())
    };
    find_where(source, most, is_data, Err)
}

/// Selects by the path below the source's directory.
pub(crate) fn selector_of(source: &FileSource) -> Result<FileSelector> {
    let pattern = source.pattern.as_deref().map(StagePattern::new).transpose()?;
    Ok(FileSelector::new(StoreKind::Fs, &source.path, pattern))
}

/// Why a matching file, or everything in a directory, is not data.
pub(crate) fn exclusion(
    source: &FileSource,
    selector: &FileSelector,
    below: &str,
) -> Result<Option<Exclusion>> {
    let inside = format!("{below}/file");
    selector.refuse_table_directory(below).and(selector.refuse_table_directory(&inside))?;
    let is_directory = || source.local.as_ref().is_some_and(|folder| folder.join(below).is_dir());
    Ok(match selector.exclusion_of_match(below) {
        Some(_) if is_directory() => selector.exclusion_of_match(&inside),
        exclusion => exclusion,
    })
}

/// `may` filters files and directories by their path relative to the source's directory. `on_error` decides whether to
/// continue without a file or directory that cannot be read.
pub(crate) fn find_where(
    source: &FileSource,
    most: usize,
    mut may: impl FnMut(&str) -> Result<bool>,
    mut on_error: impl FnMut(Error) -> Result<()>,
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
    let pattern = Regex::new(&format!("(?s)^{}(?:{rest})$", regex::escape(&source.path)))
        .map_err(|e| Error::invalid(format!("'{}' is not a valid glob: {e}", source.url)))?;
    let deep = rest.contains('/') || rest.contains(".*");
    let mut found = Vec::new();
    // Visit paths in sorted order, so that the first results are deterministic.
    let mut waiting = BTreeSet::from([folder.to_path_buf()]);
    while let Some(at) = waiting.pop_first() {
        if at != folder && !at.is_dir() {
            found.extend(described(at).or_else(|error| on_error(error).map(|()| None))?);
            if found.len() >= most {
                break;
            }
            continue;
        }
        let entries = std::fs::read_dir(&at).and_then(Iterator::collect);
        for entry in entries.or_else(|error| on_error(about(&at)(error)).map(|()| Vec::<DirEntry>::new()))? {
            let path = entry.path();
            let below = path.strip_prefix(folder).unwrap_or(&path).to_string_lossy();
            // Skip links to directories, which could form a cycle, and dangling links.
            let wanted = match entry.file_type() {
                Ok(kind) if kind.is_dir() => deep,
                Ok(kind) => {
                    (kind.is_file() || kind.is_symlink() && path.is_file()) && pattern.is_match(&below)
                }
                Err(error) => on_error(about(&path)(error)).map(|()| false)?,
            } && may(&below)?;
            if wanted && matches!(below, Cow::Owned(_)) && !path.is_dir() {
                let error = Error::invalid(format!("the name of '{}' is not UTF-8", path.display()));
                on_error(error.hint("rename the file, or select the others with a glob"))?;
            } else if wanted {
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
