//! Confines a [`Store`] to the files of one table.
//!
//! Anyone who can write a table's files can put any path into its metadata, and our credentials reach further than theirs. The
//! coordinator therefore decides a table's scope without reading those files. It travels to workers inside the [`StorageSpec`],
//! and the store checks it on every operation.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::sync::Arc;

use futures::TryStreamExt;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use stevedore_types::{Error, ErrorKind, Result};

use crate::{StorageSpec, Store};

/// The parameter of a spec that holds the scope.
const PARAMETER: &str = "table_scope";
/// The property of an external table that lists further directories that it may read, separated by commas.
pub const READ_PATHS: &str = "read.allowed-paths";
/// A metadata file has its table's UUID within this many bytes.
const UUID_WITHIN_BYTES: u64 = 4096;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Access {
    None,
    /// Reads files that are not in the directory of another Iceberg table. For catalogs whose tables we do not know.
    ReadUnowned,
    Read,
    /// Also reads and deletes.
    Write,
}

/// What one table may do in a bucket or file system.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TableScope {
    /// The catalog and the UUID of an external table.
    external: Option<(String, String)>,
    /// By path from the top of the store: a file, or a directory with its trailing slash. The longest match applies.
    rules: BTreeMap<String, Access>,
    /// Directories that were found to hold no other table.
    #[serde(skip)]
    unowned: Mutex<HashSet<String>>,
}

impl TableScope {
    pub fn external(catalog: &str, uuid: uuid::Uuid) -> Self {
        Self { external: Some((catalog.to_owned(), uuid.to_string())), ..Self::default() }
    }

    /// Sets the access to a file, or to a directory if the URI ends with a slash. Ignores URIs outside of `store`.
    pub fn set(&mut self, store: &Store, uri: &str, access: Access) {
        if let Ok(path) = store.path_of_uri(uri) {
            self.rules.insert(format!("{}{path}", store.root.path()), access);
        }
    }

    fn longest_match(&self, path: &str) -> Option<Access> {
        let directories = path.rmatch_indices('/').map(|(slash, _)| &path[..=slash]);
        [path].into_iter().chain(directories).chain([""]).find_map(|prefix| self.rules.get(prefix).copied())
    }

    fn access(&self, path: &str) -> Access {
        // Some stores treat a backslash as a slash, and several slashes as one.
        let segments = || path.split(['/', '\\']).filter(|segment| !segment.is_empty());
        let is_excluded = || self.longest_match(&Vec::from_iter(segments()).join("/")) == Some(Access::None);
        let has_alias = path.contains("//") || path.contains('\\');
        if segments().any(|segment| matches!(segment, "." | "..")) || (has_alias && is_excluded()) {
            return Access::None;
        }
        self.longest_match(path).unwrap_or(Access::None)
    }

    pub(crate) fn check(&self, path: &str, needed: Access) -> Result<()> {
        if self.access(path) >= needed { Ok(()) } else { Err(self.refusal(path)) }
    }

    /// Whether a canonical local path is allowed. Links above a table's directory are the operator's, and are followed. Blocks.
    pub(crate) fn allows_resolved(&self, real: &Path, needed: Access) -> bool {
        let allows = |path: &Path| {
            let path = path.to_string_lossy();
            let path = path.trim_start_matches('/');
            self.access(path) >= needed
                || self.rules.get(&format!("{path}/")).is_some_and(|own| *own >= needed)
        };
        let as_named = |directory: &String| {
            let named = Path::new("/").join(directory);
            let parent = named.parent()?;
            Some(parent.join(real.strip_prefix(parent.canonicalize().ok()?).ok()?))
        };
        let directories =
            self.rules.iter().filter(|(path, access)| path.ends_with('/') && **access >= needed);
        allows(real) || directories.filter_map(|(path, _)| as_named(path)).any(|path| allows(&path))
    }

    pub(crate) fn refusal(&self, path: &str) -> Error {
        let hint = match self.external {
            Some(_) => format!(
                "to read files of another table, list its directory in the table property {READ_PATHS}"
            ),
            None => "a file of the table was replaced after its commit; restore that file".to_owned(),
        };
        Error::bad_data(format!("'/{}' is outside the table's directory", path.escape_debug())).hint(hint)
    }

    /// An empty string, which no store accepts, if it cannot be encoded.
    fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Distinguishes the entries of different tables in shared caches.
    pub(crate) fn digest(&self) -> String {
        hex::encode(&Sha256::digest(self.encode())[..16])
    }
}

impl StorageSpec {
    /// The spec of a store that is confined to a table.
    #[must_use]
    pub fn confined(mut self, scope: &TableScope) -> Self {
        self.params.insert(PARAMETER.to_owned(), scope.encode());
        self
    }

    /// The reverse of [`Self::confined`], so that tables share connections.
    pub(crate) fn split_scope(&self) -> Result<Option<(Self, TableScope)>> {
        let Some(json) = self.params.get(PARAMETER) else { return Ok(None) };
        let scope =
            serde_json::from_str(json).map_err(|e| Error::internal(format!("invalid table scope: {e}")))?;
        let mut spec = self.clone();
        spec.params.remove(PARAMETER);
        Ok(Some((spec, scope)))
    }
}

impl Store {
    /// The same store, with the same paths, but confined to a table.
    #[must_use]
    pub fn confined(&self, scope: TableScope) -> Self {
        let scope = Arc::new(scope);
        let backend = self.backend.confined(&scope).unwrap_or_else(|| Arc::clone(&self.backend));
        Self { backend, scope: Some(scope), ..self.clone() }
    }

    pub(crate) fn check_scope(&self, full_path: &str, needed: Access) -> Result<()> {
        self.scope.as_ref().map_or(Ok(()), |scope| scope.check(full_path, needed))
    }

    /// Completes the check of a read under [`Access::ReadUnowned`].
    pub(crate) async fn check_unowned(&self, full_path: &str) -> Result<()> {
        let Some(scope) = &self.scope else { return Ok(()) };
        let Some((_, uuid)) = &scope.external else { return Ok(()) };
        let path = self.backend.follow_links(full_path).await?;
        if scope.access(&path) > Access::ReadUnowned {
            return Ok(());
        }
        for directory in possible_tables(&path) {
            if scope.unowned.lock().contains(&directory) {
                continue;
            }
            match self.holds_other_table(&directory, uuid).await {
                Ok(true) => return Err(scope.refusal(full_path)),
                // Reading a table does not require the permission to list.
                Err(error) if error.kind() != ErrorKind::PermissionDenied => return Err(error),
                _ => scope.unowned.lock().insert(directory),
            };
        }
        Ok(())
    }

    /// The UUID identifies a former location of the same table.
    async fn holds_other_table(&self, directory: &str, uuid: &str) -> Result<bool> {
        let mut files = self.backend.list(format!("{directory}metadata/"));
        while let Some(file) = files.try_next().await? {
            if file.path.contains(".metadata.json") && !file.path.ends_with(".crc") && file.version.size > 0 {
                let opened = self.backend.open(&file.path, &file.version).await?;
                let start = opened.read(0..file.version.size.min(UUID_WITHIN_BYTES)).await?;
                return Ok(!String::from_utf8_lossy(&start).contains(uuid));
            }
        }
        Ok(false)
    }
}

/// The directories of the tables that would have this file, in Iceberg's layout.
fn possible_tables(path: &str) -> Vec<String> {
    let path = path.replace('\\', "/");
    let is_table = |rest: &str| ["/data/", "/metadata/"].iter().any(|name| rest.starts_with(name));
    let ends = path.match_indices('/').map(|(slash, _)| slash).filter(|slash| is_table(&path[*slash..]));
    let spellings = |end: usize| [path[..=end].to_owned(), crate::table_uri::single_slashes(&path[..=end])];
    ends.flat_map(spellings).collect()
}

#[cfg(test)]
mod tests;
