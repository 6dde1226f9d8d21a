//! Marker files such as `_SUCCESS`, which a writer creates when a directory is complete.

use std::collections::HashMap;

use stevedore_types::error::{ErrorKind, Result};

use super::Store;

/// Listings are sorted, so a directory is rarely needed again after this many others.
const MAX_CACHED_DIRECTORIES: usize = 4_096;

/// Looks up the markers of the files under a prefix. Missing markers are cached too, so an instance serves one listing.
#[derive(Debug)]
pub struct MarkerFiles {
    store: Store,
    prefix: String,
    name: String,
    /// The modification time of each directory's marker, if it has one.
    directories: HashMap<String, Option<i64>>,
}

/// The marker that covers a file.
#[derive(Debug, Clone)]
pub struct Marker {
    pub directory: String,
    /// The latest time at which it may have been written.
    pub written_by_ms: i64,
}

impl MarkerFiles {
    pub fn new(store: Store, prefix: &str, name: &str) -> Self {
        let prefix = without_query(&store, prefix).to_owned();
        Self { store, prefix, name: name.to_owned(), directories: HashMap::new() }
    }

    /// Whether the file is itself a marker.
    pub fn is_marker(&self, path: &str) -> bool {
        without_query(&self.store, path).rsplit('/').next() == Some(&self.name)
    }

    /// Whether the marker exists in the file's directory or in one above it, up to the directory of the prefix.
    ///
    /// # Errors
    /// Store errors.
    pub async fn covers(&mut self, path: &str) -> Result<bool> {
        Ok(self.directory_of(path).await?.is_some())
    }

    /// The highest directory whose marker [covers](Self::covers) the file.
    pub async fn directory_of<'p>(&mut self, path: &'p str) -> Result<Option<&'p str>> {
        let path = without_query(&self.store, path);
        // Levels are counted, because a URL with globs is not a literal prefix of its files.
        let omits_slash = path.strip_prefix(&self.prefix).is_some_and(|rest| rest.starts_with('/'));
        let levels = self.prefix.matches('/').count() + usize::from(omits_slash);
        let mut end = 0;
        // From the top, where one marker saves the requests for all directories below it.
        for (level, segment) in path.split_inclusive('/').enumerate() {
            if level >= levels && self.is_in(&path[..end]).await? {
                return Ok(Some(&path[..end]));
            }
            end += segment.len();
        }
        Ok(None)
    }

    pub async fn marker_of(&mut self, path: &str) -> Result<Option<Marker>> {
        let Some(directory) = self.directory_of(path).await? else { return Ok(None) };
        let modified_ms = self.directories.get(directory).copied().flatten().unwrap_or_default();
        // HTTP headers have whole seconds, but listings may not.
        let written_by_ms = if modified_ms % 1000 == 0 { modified_ms + 999 } else { modified_ms };
        Ok(Some(Marker { directory: directory.to_owned(), written_by_ms }))
    }

    async fn is_in(&mut self, directory: &str) -> Result<bool> {
        if let Some(modified_ms) = self.directories.get(directory) {
            return Ok(modified_ms.is_some());
        }
        let modified_ms = match self.store.head(&format!("{directory}{}", self.name)).await {
            Ok(marker) => Some(marker.version.last_modified_ms),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(error.context("MARKER_FILE")),
        };
        if self.directories.len() >= MAX_CACHED_DIRECTORIES {
            self.directories.clear();
        }
        self.directories.insert(directory.to_owned(), modified_ms);
        Ok(modified_ms.is_some())
    }
}

fn without_query<'a>(store: &Store, path: &'a str) -> &'a str {
    match path.split_once('?') {
        Some((path, _)) if store.root().kind().is_http() => path,
        _ => path,
    }
}
