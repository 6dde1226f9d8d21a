//! Decides which files a table in the warehouse may read, write and delete. The store enforces the result.
//!
//! A table owns its directory, which follows from its metadata location in the replicated state. A registered table may also
//! read its imports: the other files that it had when it was registered.

use std::collections::BTreeSet;

use stevedore_proto::v1;
use stevedore_state::accounts;
use stevedore_state::catalog::directories::RESERVED_DIRECTORIES;
use stevedore_state::catalog::external::{table_directory, tables_at};
use stevedore_state::catalog::imports;
use stevedore_state::view::ReadView;
use stevedore_storage::Store;
use stevedore_storage::table_scope::{Access, TableScope};
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use crate::stores::{Stores, access_of};

/// Imports must fit into a command.
const MAX_IMPORT_BYTES: usize = 32 << 10;

/// The scope of the table in a directory, which ends with a slash.
pub fn of_table(view: &dyn ReadView, warehouse: &Store, directory: &str) -> Result<TableScope> {
    let view = accounts::whole(view);
    let paths = match imports::paths(view, directory)? {
        Some(paths) => paths,
        None if is_generated(directory) => Vec::new(),
        None => return Ok(with_imports(warehouse, directory, &[String::new()])),
    };
    let mut scope = with_imports(warehouse, directory, &paths);
    let directories: Vec<_> =
        paths.iter().map(|path| warehouse.uri(path)).filter(|uri| uri.ends_with('/')).collect();
    if !directories.is_empty() {
        // An imported directory does not include the tables below it.
        for other in other_directories(view, warehouse, directory)? {
            if !directories.contains(&other) && directories.iter().any(|imported| other.starts_with(imported))
            {
                scope.set(warehouse, &other, Access::None);
            }
        }
    }
    Ok(scope)
}

/// The empty path imports the whole warehouse.
pub fn with_imports(warehouse: &Store, directory: &str, paths: &[String]) -> TableScope {
    let mut scope = TableScope::default();
    paths.iter().for_each(|path| scope.set(warehouse, &warehouse.uri(path), Access::Read));
    scope.set(warehouse, directory, Access::Write);
    scope
}

/// The reserved directories, and those of all other tables.
pub fn other_directories(view: &dyn ReadView, warehouse: &Store, directory: &str) -> Result<Vec<String>> {
    let tables = tables_at(view, &warehouse.uri(""))?;
    let others = tables.iter().map(|table| table_directory(&table.metadata_location).to_owned());
    Ok(others
        .filter(|other| other != directory)
        .chain(RESERVED_DIRECTORIES.map(|path| warehouse.uri(path)))
        .collect())
}

/// Whether Stevedore chose this directory, for a table that began without files.
pub fn is_generated(directory: &str) -> bool {
    let name = directory.trim_end_matches('/');
    let uuid = name.get(name.len().saturating_sub(uuid::fmt::Hyphenated::LENGTH)..);
    uuid.and_then(|uuid| Uuid::try_parse(uuid).ok()).is_some_and(|uuid| uuid.get_version_num() == 7)
}

/// The imports that cover these files: the files themselves or, if they are too many, directories as deep as possible.
pub fn imports_of(files: &BTreeSet<String>) -> Vec<String> {
    let mut paths: BTreeSet<&str> = files.iter().map(String::as_str).collect();
    let mut depth = paths.iter().map(|path| path.matches('/').count()).max().unwrap_or_default();
    let encoded_len = |path: &&str| serde_json::Value::from(*path).to_string().len() + 1;
    while paths.iter().map(encoded_len).sum::<usize>() > MAX_IMPORT_BYTES {
        paths = paths.into_iter().map(|path| truncated(path, depth)).collect();
        depth = depth.saturating_sub(1);
    }
    paths.into_iter().map(str::to_owned).collect()
}

/// The directory of a path at a depth, or the path itself if it is not that deep.
fn truncated(path: &str, depth: usize) -> &str {
    let end: usize = path.split_inclusive('/').take(depth).map(str::len).sum();
    &path[..end]
}

fn saved_path(table: Uuid) -> String {
    format!("_stevedore/imports/{table}.json")
}

/// Copies a table's imports to the warehouse, for the restore of an earlier backup.
pub async fn save_imports(warehouse: &Store, table: Uuid, paths: &[String]) -> Result<()> {
    warehouse.put(&saved_path(table), serde_json::Value::from(paths).to_string().into()).await
}

pub async fn saved_imports(warehouse: &Store, table: Uuid) -> Result<Vec<String>> {
    let file = match warehouse.open_current(&saved_path(table)).await {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        file => file?,
    };
    serde_json::from_slice(&file.read_all(2 * MAX_IMPORT_BYTES as u64).await?)
        .map_err(|e| Error::bad_data(format!("'{}' cannot be read: {e}", saved_path(table))))
}

impl Stores {
    /// What a worker needs to reach the files of the table that has this metadata file, and no others.
    pub fn table_access(&self, view: &dyn ReadView, metadata_location: &str) -> Result<v1::StorageAccess> {
        let scope = of_table(view, self.warehouse().store(), table_directory(metadata_location))?;
        Ok(access_of(&self.warehouse().spec().clone().confined(&scope)))
    }

    /// The warehouse, confined to the directory of the table that has this metadata file. For listing and deleting.
    pub fn table_store(&self, metadata_location: &str) -> Store {
        let warehouse = self.warehouse().store();
        warehouse.confined(with_imports(warehouse, table_directory(metadata_location), &[]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_imported_files_become_their_deepest_directories() {
        let imports = |count, path: fn(u32) -> String| {
            imports_of(&(0..count).map(path).chain(["x/y".into()]).collect())
        };
        assert_eq!(imports(2, |n| format!("raw/a/{n}")), ["raw/a/0", "raw/a/1", "x/y"]);
        assert_eq!(imports(9_000, |n| format!("raw/a/{}/{n}", n % 2)), ["raw/a/0/", "raw/a/1/", "x/y"]);
        assert_eq!(imports(9_000, |n| format!("raw/a/{n}/f")), ["raw/a/", "x/y"]);
        assert_eq!(imports(9_000, |n| format!("{n}/f")), [""]);
    }
}
