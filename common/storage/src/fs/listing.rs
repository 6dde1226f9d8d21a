//! Lists local files under a prefix: all of them, streamed while the walk continues, or a page of one directory.

use std::fs::{DirEntry, Metadata, ReadDir};
use std::io::ErrorKind as IoKind;
use std::path::{Path, PathBuf};

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::location::directory_of;
use tokio::sync::mpsc;

use super::{FsBackend, explain, protected, version_of};
use crate::directory::{DirectoryPage, PageRequest, PageSelector};
use crate::list::{UNFINISHED, is_listed};

const MAX_DEPTH: usize = 128;
/// Files are sent in batches of this size, because each send may wake a thread.
const LIST_BATCH_SIZE: usize = 64;

pub(super) fn list(backend: FsBackend, prefix: String) -> BoxStream<'static, Result<FileEntry>> {
    let (sender, receiver) = mpsc::channel(16);
    tokio::task::spawn_blocking(move || {
        let walk = Walk { backend: &backend, prefix: &prefix, out: &sender };
        if let Err(e) = walk.run() {
            let _ = sender.blocking_send(Err(e));
        }
    });
    futures::stream::unfold(receiver, |mut receiver| async move { Some((receiver.recv().await?, receiver)) })
        .map_ok(|files: Vec<FileEntry>| futures::stream::iter(files).map(Ok))
        .try_flatten()
        .boxed()
}

/// Reads all names, because a directory has no order, but the metadata of only one page. Blocks.
pub(super) fn page(backend: &FsBackend, request: &PageRequest) -> Result<DirectoryPage> {
    let (directory, start) = request.split_prefix();
    let real = match backend.resolve(directory.trim_end_matches('/')) {
        Err(e) if e.kind() == stevedore_types::ErrorKind::NotFound => return Ok(DirectoryPage::default()),
        real => real?,
    };
    let has_protected = protected::is_parent(&real);
    let mut selector = PageSelector::new(request);
    for entry in open_directory(&real, directory)?.into_iter().flatten() {
        let entry = entry.map_err(|e| explain(e, directory.trim_end_matches('/')))?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with(start)
            && is_listed(start, &name)
            && !(has_protected && is_protected(backend, &entry))
        {
            selector.offer(&name, entry);
        }
    }
    let (entries, next_page_token) = selector.finish();
    let mut page = DirectoryPage { next_page_token, ..DirectoryPage::default() };
    for (name, entry) in entries {
        match classify(backend, entry, format!("{directory}{name}")) {
            Some((path, Child::File(entry))) => page.files.extend(stat(&entry, path)),
            Some((path, Child::LinkedFile(version))) => page.files.push(FileEntry { version, path }),
            Some((path, Child::Folder(_))) => page.directories.push(path),
            None => {}
        }
    }
    Ok(page)
}

/// A depth-first walk that yields names in object store order (a directory sorts as `name/`).
struct Walk<'a> {
    backend: &'a FsBackend,
    prefix: &'a str,
    out: &'a mpsc::Sender<Result<Vec<FileEntry>>>,
}

/// A directory entry.
enum Child {
    /// Its metadata is read lazily, so that the first files of a large directory are returned early.
    File(DirEntry),
    LinkedFile(FileVersion),
    /// Holds the canonical path.
    Folder(PathBuf),
}

/// Returns `None` if there is no such directory.
fn open_directory(real: &Path, name: &str) -> Result<Option<ReadDir>> {
    match std::fs::read_dir(real) {
        Ok(entries) => Ok(Some(entries)),
        Err(e) if matches!(e.kind(), IoKind::NotFound | IoKind::NotADirectory) => Ok(None),
        Err(e) => Err(explain(e, name.trim_end_matches('/'))),
    }
}

/// A link is judged by its target, in [`classify`].
fn is_protected(backend: &FsBackend, entry: &DirEntry) -> bool {
    !entry.file_type().is_ok_and(|ty| ty.is_symlink()) && !backend.allowed(&entry.path())
}

/// Returns `None` for an entry that listings skip. The path of a directory gets a trailing slash.
fn classify(backend: &FsBackend, entry: DirEntry, path: String) -> Option<(String, Child)> {
    // The entry's directory is canonical and allowed, so only the path of a link must be resolved.
    match entry.file_type() {
        Ok(ty) if ty.is_file() => return Some((path, Child::File(entry))),
        Ok(ty) if ty.is_dir() => {
            let real = entry.path();
            return backend.allowed(&real).then(|| (format!("{path}/"), Child::Folder(real)));
        }
        _ => {}
    }
    // Follow a link only if its target is allowed.
    let Ok(real) = entry.path().canonicalize() else {
        tracing::warn!(path = %format!("/{path}"), "skipped a deleted file or a broken link while listing");
        return None;
    };
    if !backend.allowed(&real) {
        tracing::warn!(path = %format!("/{path}"), "skipped a link that points outside the allowed directories while listing");
        return None;
    }
    let meta = std::fs::metadata(&real).ok()?;
    if meta.is_dir() {
        return Some((format!("{path}/"), Child::Folder(real)));
    }
    meta.is_file().then(|| (path, Child::LinkedFile(version_of(&meta))))
}

fn stat(entry: &DirEntry, path: String) -> Option<FileEntry> {
    let Some(meta) = entry.metadata().ok().filter(Metadata::is_file) else {
        tracing::warn!(path = %format!("/{path}"), "skipped a file that was deleted while listing");
        return None;
    };
    Some(FileEntry { version: version_of(&meta), path })
}

impl Walk<'_> {
    fn run(&self) -> Result<()> {
        let folder = directory_of(self.prefix);
        let real = match self.backend.resolve(folder.trim_end_matches('/')) {
            Ok(real) => real,
            Err(e) if e.kind() == stevedore_types::ErrorKind::NotFound => return Ok(()),
            // The parent directory of a raw prefix may be the parent of an allowed root.
            Err(e) => return Err(e),
        };
        self.folder(&real, folder, &mut vec![real.clone()]).map(|_| ())
    }

    /// Returns whether to continue.
    fn folder(&self, real: &Path, name: &str, above: &mut Vec<PathBuf>) -> Result<bool> {
        let mut children: Vec<(String, Child)> = Vec::new();
        let Some(entries) = open_directory(real, name)? else { return Ok(true) };
        let has_protected = protected::is_parent(real);
        for entry in entries {
            let entry = entry.map_err(|e| explain(e, name.trim_end_matches('/')))?;
            // A name that is not UTF-8 fails only the statements that read the file.
            let child =
                entry.file_name().into_string().unwrap_or_else(|raw| raw.to_string_lossy().into_owned());
            let path = format!("{name}{child}");
            let wanted = path.starts_with(self.prefix) || self.prefix.starts_with(&format!("{path}/"));
            let asked_for = self.prefix.get(name.len()..).is_some_and(|rest| rest.starts_with(UNFINISHED));
            if (child.starts_with(UNFINISHED) && !asked_for) || !wanted {
                continue;
            }
            if has_protected && is_protected(self.backend, &entry) {
                continue;
            }
            children.extend(classify(self.backend, entry, path));
        }
        children.sort_by(|a, b| a.0.cmp(&b.0));
        let mut files = Vec::new();
        for (path, child) in children {
            match child {
                Child::File(entry) => files.extend(stat(&entry, path)),
                Child::LinkedFile(version) => files.push(FileEntry { version, path }),
                Child::Folder(real) => {
                    if !self.hand_over(&mut files) || !self.below(real, &path, above)? {
                        return Ok(false);
                    }
                }
            }
            if files.len() == LIST_BATCH_SIZE && !self.hand_over(&mut files) {
                return Ok(false);
            }
        }
        Ok(self.hand_over(&mut files))
    }

    /// Descends into a directory. Returns whether to continue.
    fn below(&self, real: PathBuf, path: &str, above: &mut Vec<PathBuf>) -> Result<bool> {
        if above.contains(&real) {
            tracing::warn!(path = %format!("/{path}"), "skipped a link to one of its own parent directories while listing");
            return Ok(true);
        }
        if above.len() >= MAX_DEPTH {
            return Err(Error::exhausted(format!("'/{path}' is more than {MAX_DEPTH} directories deep")));
        }
        above.push(real.clone());
        let go_on = self.folder(&real, path, above);
        above.pop();
        go_on
    }

    /// Returns whether to continue.
    fn hand_over(&self, files: &mut Vec<FileEntry>) -> bool {
        files.is_empty() || self.out.blocking_send(Ok(std::mem::take(files))).is_ok()
    }
}
