//! Lists one level of a directory, a page at a time.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use futures::stream::BoxStream;
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::location::split_directory;

use super::Store;
use super::list::is_listed;

/// The most files that a page may read in a store that lists only recursively.
const MAX_SCANNED: usize = 100_000;

/// A page can be short, or even empty, without being the last.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct DirectoryPage {
    /// Paths with a trailing slash.
    pub directories: Vec<String>,
    pub files: Vec<FileEntry>,
    pub next_page_token: Option<String>,
}

#[derive(Debug)]
pub(crate) struct PageRequest {
    pub(crate) prefix: String,
    pub(crate) token: Option<String>,
    pub(crate) limit: usize,
}

impl PageRequest {
    /// The directory, and the prefix of the names in it.
    pub(crate) fn split_prefix(&self) -> (&str, &str) {
        split_directory(&self.prefix)
    }
}

impl Store {
    /// Lists about `limit` files and subdirectories. `prefix` is a directory, optionally followed by the start of a name.
    ///
    /// # Errors
    /// Store errors. A missing directory is empty.
    pub async fn list_directory(
        &self,
        prefix: &str,
        page_token: Option<String>,
        limit: usize,
    ) -> Result<DirectoryPage> {
        let request =
            PageRequest { prefix: self.full_prefix(prefix)?, token: page_token, limit: limit.max(1) };
        let DirectoryPage { directories, files, next_page_token } =
            self.backend.list_directory(request).await?;
        let directories = directories.iter().filter_map(|path| path.strip_prefix(self.root.path()));
        let files = files.into_iter().filter(|file| is_listed(prefix, &file.path));
        Ok(DirectoryPage {
            directories: directories.map(str::to_owned).collect(),
            files: files.map(|file| self.below_root(file)).collect(),
            next_page_token,
        })
    }
}

/// Selects a page from names that arrive in any order, and holds no more than that page. The token is its last name.
pub(crate) struct PageSelector<'a, T> {
    request: &'a PageRequest,
    entries: BTreeMap<String, T>,
}

impl<'a, T> PageSelector<'a, T> {
    pub(crate) fn new(request: &'a PageRequest) -> Self {
        Self { request, entries: BTreeMap::new() }
    }

    /// One entry beyond the limit shows that there is a next page.
    fn is_full(&self) -> bool {
        self.entries.len() > self.request.limit
    }

    pub(crate) fn offer(&mut self, name: &str, entry: T) {
        let is_before = self.request.token.as_deref().is_some_and(|token| name <= token);
        let is_full = self.is_full();
        if is_before
            || is_full && self.entries.last_key_value().is_some_and(|(last, _)| name >= last.as_str())
        {
            return;
        }
        if self.entries.insert(name.to_owned(), entry).is_none() && is_full {
            self.entries.pop_last();
        }
    }

    /// The entries by name, and the next token.
    pub(crate) fn finish(mut self) -> (BTreeMap<String, T>, Option<String>) {
        if !self.is_full() {
            return (self.entries, None);
        }
        self.entries.pop_last();
        let token = self.entries.keys().next_back().cloned();
        (self.entries, token)
    }
}

/// Derives a page from the recursive listing of its prefix.
pub(crate) async fn page_of_listing(
    mut files: BoxStream<'static, Result<FileEntry>>,
    request: &PageRequest,
) -> Result<DirectoryPage> {
    let (directory, _) = request.split_prefix();
    let (mut selector, mut scanned) = (PageSelector::new(request), 0);
    while let Some(FileEntry { path, version }) = files.try_next().await? {
        scanned += 1;
        if scanned > MAX_SCANNED {
            return Err(Error::exhausted(format!(
                "'/{directory}' contains more than {MAX_SCANNED} files, too many to browse in this kind of store"
            ))
            .hint("enter the path of a subdirectory, or use LIST"));
        }
        if let Some(name) = path.strip_prefix(directory).and_then(|rest| rest.split_inclusive('/').next()) {
            selector.offer(name, version);
        }
    }
    let (entries, next_page_token) = selector.finish();
    let mut page = DirectoryPage { next_page_token, ..DirectoryPage::default() };
    for (name, version) in entries {
        match format!("{directory}{name}") {
            path if path.ends_with('/') => page.directories.push(path),
            path => page.files.push(FileEntry { path, version }),
        }
    }
    Ok(page)
}
