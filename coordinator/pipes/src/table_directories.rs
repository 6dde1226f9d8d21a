//! Finds out whether a single file is in the directory of a Delta Lake, Hudi or Iceberg table. A COPY learns that from its
//! listing, but a pipe loads files that were announced, or whose listing has not ended.

use std::collections::{BTreeSet, HashMap};

use futures::{StreamExt, TryStreamExt, stream};
use stevedore_storage::{ListOptions, Store};
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_selector::FileSelector;
use stevedore_types::{Error, ErrorKind, Result};

const METADATA_DIRECTORIES: [&str; 3] = ["_delta_log/", ".hoodie/", "metadata/"];
const TABLE_EXTENSIONS: [&str; 3] = [".parquet", ".orc", ".avro"];
/// Iceberg's metadata files may be listed after this many manifests.
const MAX_METADATA_FILES: usize = 20_000;
const CONCURRENCY: usize = 16;
const CACHE_MS: i64 = 60_000;

#[derive(Default)]
pub(crate) struct TableDirectories {
    /// When each directory was examined, and the error if it is a table.
    known: HashMap<String, (UnixMillis, Option<Error>)>,
}

/// The directories above a file in which a COPY's listing would notice a table.
fn directories<'a>(selector: &'a FileSelector, path: &'a str) -> impl Iterator<Item = &'a str> {
    let may_belong =
        !selector.has_pattern() && TABLE_EXTENSIONS.iter().any(|extension| path.ends_with(extension));
    let ends = std::iter::once(0).chain(path.match_indices('/').map(|(slash, _)| slash + 1));
    ends.filter(move |end| may_belong && *end >= selector.prefix().len()).map(|end| &path[..end])
}

impl TableDirectories {
    pub(crate) async fn examine(
        &mut self,
        store: &Store,
        selector: &FileSelector,
        paths: &[&str],
        now_ms: UnixMillis,
    ) -> Result<()> {
        self.known.retain(|_, (on_ms, error)| error.is_none() && now_ms - *on_ms < CACHE_MS);
        let all = paths.iter().flat_map(|path| directories(selector, path));
        let unknown: BTreeSet<String> =
            all.filter(|directory| !self.known.contains_key(*directory)).map(str::to_owned).collect();
        let mut probes = stream::iter(unknown)
            .map(|directory| async move { (probe(store, selector, &directory).await, directory) })
            .buffer_unordered(CONCURRENCY);
        while let Some((result, directory)) = probes.next().await {
            // Announced files load even if the location cannot be listed.
            let found = result.or_else(|error| {
                if error.kind() == ErrorKind::PermissionDenied { Ok(None) } else { Err(error) }
            })?;
            self.known.insert(directory, (now_ms, found));
        }
        Ok(())
    }

    /// Why a file is refused, as far as its directories were examined.
    pub(crate) fn refusal(&self, selector: &FileSelector, path: &str) -> Option<Error> {
        let of_directory =
            || directories(selector, path).find_map(|directory| self.known.get(directory)?.1.clone());
        selector.refuse_table_directory(path).err().or_else(of_directory)
    }
}

async fn probe(store: &Store, selector: &FileSelector, directory: &str) -> Result<Option<Error>> {
    for metadata in METADATA_DIRECTORIES.map(|name| format!("{directory}{name}")) {
        let mut files = store.list(&metadata, ListOptions::default()).take(MAX_METADATA_FILES);
        while let Some(file) = files.try_next().await? {
            if let Err(error) = selector.refuse_table_directory(&file.path) {
                return Ok(Some(error));
            }
        }
    }
    Ok(None)
}
