//! Lists files in the order of an object store. Links to files are followed, and links to directories are not.

use std::sync::Arc;

use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt};
use russh_sftp::protocol::{FileAttributes, FileType};
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::location::split_directory;
use stevedore_types::{Error, Result};

use super::dispatcher::Dispatcher;
use super::session::{Session, if_exists};
use crate::directory::{DirectoryPage, PageRequest, PageSelector};

const MAX_DEPTH: usize = 64;
/// A directory is held in memory to sort it.
const MAX_DIRECTORY_ENTRIES: usize = 1_000_000;
const CONCURRENCY: usize = 8;
/// The bits of a file's mode that hold its type.
const TYPE_MASK: u32 = 0o170_000;

struct Entry {
    /// That of a directory has a trailing slash.
    path: String,
    /// `None` for a directory.
    version: Option<FileVersion>,
}

type Files = BoxStream<'static, Result<FileEntry>>;

pub(super) fn list(dispatcher: Arc<Dispatcher>, prefix: String) -> Files {
    expand(dispatcher, Entry { path: prefix, version: None }).try_flatten_stream().boxed()
}

/// The file itself, or all the files under a directory or prefix.
fn expand(dispatcher: Arc<Dispatcher>, entry: Entry) -> futures::future::BoxFuture<'static, Result<Files>> {
    async move {
        let Entry { path, version } = entry;
        if let Some(version) = version {
            return Ok(stream::iter([Ok(FileEntry { path, version })]).boxed());
        }
        if path.matches('/').count() > MAX_DEPTH {
            return Err(Error::exhausted(format!("'/{path}' is more than {MAX_DEPTH} directories deep")));
        }
        let entries = dispatcher.run(|session| read_entries(session, path)).await?;
        let children = stream::iter(entries).map(move |entry| expand(Arc::clone(&dispatcher), entry));
        Ok(children.buffered(CONCURRENCY).try_flatten().boxed())
    }
    .boxed()
}

pub(super) async fn list_page(dispatcher: &Arc<Dispatcher>, request: &PageRequest) -> Result<DirectoryPage> {
    let (directory, _) = request.split_prefix();
    let prefix = request.prefix.clone();
    let mut selector = PageSelector::new(request);
    for entry in dispatcher.run(|session| read_entries(session, prefix)).await? {
        selector.offer(&entry.path[directory.len()..], entry.version);
    }
    let (entries, next_page_token) = selector.finish();
    let mut page = DirectoryPage { next_page_token, ..DirectoryPage::default() };
    for (name, version) in entries {
        let path = format!("{directory}{name}");
        match version {
            Some(version) => page.files.push(FileEntry { path, version }),
            None => page.directories.push(path),
        }
    }
    Ok(page)
}

/// The sorted entries of one directory. `prefix` is the directory, optionally followed by the start of a name.
async fn read_entries(session: Arc<Session>, prefix: String) -> Result<Vec<Entry>> {
    let (directory, start) = split_directory(&prefix);
    let mut found = Vec::new();
    let visited = session.visit_directory(directory, |file| {
        let name = file.filename.as_str();
        if name.starts_with(start) && !matches!(name, "" | "." | "..") && !name.contains('/') {
            found.push((format!("{directory}{name}"), file.attrs));
        }
        if found.len() > MAX_DIRECTORY_ENTRIES {
            let url = session.url(directory);
            return Err(Error::exhausted(format!("'{url}' has more than {MAX_DIRECTORY_ENTRIES} entries"))
                .hint("delete loaded files, or add the start of the names to the location"));
        }
        Ok(())
    });
    visited.await?;
    let classified = stream::iter(found).map(|(path, attributes)| classify(&session, path, attributes));
    let entries: Vec<Option<Entry>> = classified.buffer_unordered(CONCURRENCY).try_collect().await?;
    let mut entries: Vec<Entry> = entries.into_iter().flatten().collect();
    entries.sort_unstable_by(|a, b| a.path.cmp(&b.path));
    // A file that is replaced during the listing can appear twice.
    entries.dedup_by(|a, b| a.path == b.path);
    Ok(entries)
}

/// Returns `None` for an entry that listings skip.
async fn classify(session: &Session, path: String, mut attributes: FileAttributes) -> Result<Option<Entry>> {
    let has_type =
        |attributes: &FileAttributes| attributes.permissions.is_some_and(|mode| mode & TYPE_MASK != 0);
    let is_link = attributes.file_type().is_symlink();
    if is_link || !has_type(&attributes) || attributes.size.is_none() || attributes.mtime.is_none() {
        let Some(target) = if_exists(session.attributes(&path).await)? else { return Ok(None) };
        attributes = target;
    }
    match attributes.file_type() {
        FileType::Dir if is_link => {
            tracing::warn!(url = session.url(&path), "skipped a link to a directory while listing");
            Ok(None)
        }
        FileType::Dir => Ok(Some(Entry { path: path + "/", version: None })),
        FileType::Other if has_type(&attributes) => Ok(None),
        _ => Ok(Some(Entry { version: Some(session.version_from(&attributes, &path)?), path })),
    }
}
