//! The committer's access to storage, which is always confined to one table.

use std::collections::{BTreeSet, HashMap};

use iceberg::io::FileIO;
use iceberg::spec::TableMetadata;
use stevedore_cluster::replica::Replica;
use stevedore_state::catalog::external::table_directory;
use stevedore_storage::table_scope::{Access, TableScope};
use stevedore_storage::{Store, file_io};
use stevedore_types::Result;

use super::{Cluster, Committer};
use crate::scope;

#[derive(Debug, Clone)]
pub(super) struct Files {
    io: FileIO,
    /// `None` if the caller has confined `io`.
    warehouse: Option<(Store, Cluster)>,
}

impl Files {
    pub(super) fn of_table(io: FileIO) -> Self {
        Self { io, warehouse: None }
    }

    pub(super) fn of_warehouse(warehouse: &Store, replica: Replica) -> Self {
        Self { io: file_io(warehouse), warehouse: Some((warehouse.clone(), Cluster(replica))) }
    }

    /// For everything that metadata refers to. Its location was compared with the replicated state when it was loaded.
    pub(super) fn table(&self, metadata: &TableMetadata) -> Result<FileIO> {
        let Some((warehouse, Cluster(replica))) = &self.warehouse else { return Ok(self.io.clone()) };
        let directory = format!("{}/", metadata.location().trim_end_matches('/'));
        Ok(file_io(&warehouse.confined(scope::of_table(&*replica.local(), warehouse, &directory)?)))
    }

    /// For the table directory of a metadata file.
    pub(super) fn beside(&self, metadata_location: &str) -> FileIO {
        self.only(table_directory(metadata_location))
    }

    /// For a file or table directory that we have named or checked. No link is followed to a file.
    pub(super) fn only(&self, location: &str) -> FileIO {
        let Some((warehouse, _)) = &self.warehouse else { return self.io.clone() };
        let mut scope = TableScope::default();
        scope.set(warehouse, location, Access::Write);
        file_io(&warehouse.confined(scope))
    }
}

impl Committer {
    /// The warehouse's files. Not for paths that a table's files name, because it is not confined to that table.
    pub fn file_io(&self) -> &FileIO {
        &self.files.io
    }

    /// A committer for a store that is confined to a table. It shares this one's caches.
    pub fn for_store(&self, store: &Store) -> Self {
        Self { files: Files::of_table(file_io(store)), ..self.clone() }
    }

    /// A committer that reads the whole warehouse, for a table whose imports are not known yet. It has caches of its own,
    /// because some writers reuse file names.
    pub(super) fn importing(&self, warehouse: &Store, directory: &str) -> Self {
        let store = warehouse.confined(scope::with_imports(warehouse, directory, &[String::new()]));
        Self { cluster: self.cluster.clone(), ..Self::new(file_io(&store)) }
    }

    /// The paths of the files that any snapshot has in the warehouse, but outside the table's directory. Skips what is missing
    /// or damaged.
    pub async fn outside_files(
        &self,
        warehouse: &Store,
        metadata: &TableMetadata,
    ) -> Result<BTreeSet<String>> {
        let directory = format!("{}/", metadata.location().trim_end_matches('/'));
        let (reader, own) = (self.importing(warehouse, &directory), warehouse.path_of_uri(&directory)?);
        let mut files = BTreeSet::new();
        let is_outside = |path: &String| !path.starts_with(&own) && !path.is_empty() && !path.ends_with('/');
        let mut add = |uri: &str| files.extend(warehouse.path_of_uri(uri).ok().filter(is_outside));
        let mut manifests = HashMap::new();
        for snapshot in metadata.snapshots() {
            add(snapshot.manifest_list());
            let list = unless_damaged(reader.manifests_of(metadata, snapshot).await)?;
            manifests.extend(list.into_iter().map(|manifest| (manifest.manifest_path.clone(), manifest)));
        }
        manifests.keys().for_each(|path| add(path));
        if reader.each_file(metadata, manifests.values(), |file| add(&file)).await.is_err() {
            for manifest in manifests.values() {
                unless_damaged(reader.each_file(metadata, [manifest], |file| add(&file)).await)?;
            }
        }
        Ok(files)
    }
}

fn unless_damaged<T: Default>(read: Result<T>) -> Result<T> {
    read.or_else(|error| if error.is_retryable() { Err(error) } else { Ok(T::default()) })
}
