//! Decides which files a table of an external catalog may read, write and delete, from the catalog's response.
//!
//! Other engines import files from anywhere, and no response lists them. So a table may read the rest of its bucket, except
//! for other tables and the cluster's own files.

use iceberg::spec::TableMetadata;
use stevedore_state::catalog::directories::RESERVED_DIRECTORIES;
use stevedore_storage::table_scope::{Access, READ_PATHS, TableScope};
use stevedore_storage::{StorageSpec, Store, Warehouse};

pub(super) fn of_table(
    catalog: &str,
    table: &TableMetadata,
    (spec, store): (&StorageSpec, &Store),
    warehouse: &Warehouse,
) -> TableScope {
    let mut scope = TableScope::external(catalog, table.uuid());
    scope.set(store, &store.uri(""), Access::ReadUnowned);
    let own = warehouse.store();
    let shares_store =
        spec.root.identity(&spec.params) == own.root().store_root().identity(&warehouse.spec().params);
    let path_in_warehouse = |uri: &str| own.path_of_uri(uri).ok().filter(|_| shares_store);
    let is_in_warehouse = path_in_warehouse(&directory(table.location())).is_some();
    for (uri, access) in declared_directories(table) {
        let is_reserved = |path: &str| RESERVED_DIRECTORIES.iter().any(|name| path.starts_with(name));
        if path_in_warehouse(&uri).is_none_or(|path| is_in_warehouse && !is_reserved(&path)) {
            scope.set(store, &uri, access);
        }
    }
    if shares_store {
        // A declared directory may contain the warehouse.
        scope.set(store, &own.uri(""), Access::ReadUnowned);
        RESERVED_DIRECTORIES.iter().for_each(|name| scope.set(store, &own.uri(name), Access::None));
    }
    scope
}

fn directory(uri: &str) -> String {
    format!("{}/", uri.trim().trim_end_matches('/'))
}

fn declared_directories(table: &TableMetadata) -> Vec<(String, Access)> {
    let property = |name: &str| table.properties().get(name).map(String::as_str);
    let read = property(READ_PATHS)
        .into_iter()
        .flat_map(|paths| paths.split(','))
        .filter(|uri| !uri.trim().is_empty());
    let written = [Some(table.location()), property("write.data.path"), property("write.metadata.path")];
    let written = written.into_iter().flatten().map(|uri| (directory(uri), Access::Write));
    read.map(|uri| (directory(uri), Access::Read)).chain(written).collect()
}
