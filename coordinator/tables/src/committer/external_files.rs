//! Checks the files that another engine's commit adds. A file of another table would otherwise become readable through this one.

use std::collections::HashSet;
use std::sync::Arc;

use futures::TryStreamExt;
use iceberg::spec::{
    DataContentType, DataFile, ManifestFile, ManifestStatus, NestedFieldRef, Snapshot, TableMetadata,
};
use stevedore_iceberg::converted_fields::predecessors;
use stevedore_iceberg::encryption;
use stevedore_storage::Store;
use stevedore_types::{Error, ErrorKind, Result};

use super::Committer;

/// Whether a file lies within a table's directory.
pub(super) fn is_within(warehouse: &Store, table_location: &str, file: &str) -> bool {
    let (Ok(table), Ok(file)) = (warehouse.path_of_uri(table_location), warehouse.path_of_uri(file)) else {
        return false;
    };
    let below = file.strip_prefix(&table).and_then(|rest| rest.strip_prefix('/'));
    below.is_some_and(|below| below.split('/').all(|segment| !matches!(segment, "." | "..")))
}

/// The columns that ALTER TABLE has rewritten, each with a field id that it had before.
fn converted_columns(table: &TableMetadata) -> Vec<(&NestedFieldRef, i32)> {
    let columns = table.current_schema().as_struct().fields().iter();
    columns
        .flat_map(|column| predecessors(table.properties(), column.id).map(move |old| (column, old.id)))
        .collect()
}

/// Other engines would read NULL for a column that a file has under its earlier id. The file's statistics show which ids it has.
fn check_columns(file: &DataFile, converted: &[(&NestedFieldRef, i32)]) -> Result<()> {
    let has = |id: &i32| {
        file.column_sizes().contains_key(id)
            || file.null_value_counts().contains_key(id)
            || file.lower_bounds().contains_key(id)
    };
    let Some((column, _)) = converted.iter().find(|(column, old)| has(old) && !has(&column.id)) else {
        return Ok(());
    };
    Err(Error::invalid(format!(
        "'{}' was written before the type of column '{}' changed",
        file.file_path(),
        column.name
    ))
    .hint("reload the table, and write the rows again"))
}

/// An append that began before a column became NOT NULL meets all requirements of its commit.
fn check_not_null(file: &DataFile, table: &TableMetadata) -> Result<()> {
    if file.content_type() != DataContentType::Data {
        return Ok(());
    }
    let has_nulls = |id: i32| file.null_value_counts().get(&id).is_some_and(|count| *count > 0);
    let columns = table.current_schema().as_struct().fields();
    let Some(column) = columns.iter().find(|column| column.required && has_nulls(column.id)) else {
        return Ok(());
    };
    Err(Error::invalid(format!(
        "'{}' has NULL in column '{}', which is NOT NULL",
        file.file_path(),
        column.name
    ))
    .hint("reload the table, and write the rows again"))
}

pub(super) struct NewFiles<'a> {
    /// Reads the new files.
    pub(super) reader: Committer,
    /// Reads those of `base`.
    pub(super) committer: &'a Committer,
    pub(super) warehouse: &'a Store,
    pub(super) base: &'a TableMetadata,
}

impl NewFiles<'_> {
    pub(super) async fn check(&self, metadata: &TableMetadata, snapshot: &Snapshot) -> Result<()> {
        self.check_within(snapshot.manifest_list())?;
        let listed = self.reader.manifests_of(metadata, &Arc::new(snapshot.clone())).await;
        let mut manifests = self.readable(snapshot.manifest_list(), listed).await?;
        let parent = snapshot.parent_snapshot_id().and_then(|id| self.base.snapshot_by_id(id));
        let inherited = match parent.or(self.base.current_snapshot()) {
            Some(parent) => self.committer.manifests_of(self.base, parent).await?,
            None => Vec::new(),
        };
        let known: HashSet<&str> = inherited.iter().map(|manifest| manifest.manifest_path.as_str()).collect();
        manifests.retain(|manifest| !known.contains(manifest.manifest_path.as_str()));
        manifests.iter().try_for_each(|manifest| self.check_within(&manifest.manifest_path))?;
        let (mut outside, converted) = (HashSet::new(), converted_columns(metadata));
        let mut loaded = self.reader.load_manifests(metadata, &manifests);
        for file in &manifests {
            let Some((_, manifest)) = self.readable(&file.manifest_path, loaded.try_next().await).await?
            else {
                break;
            };
            manifest.entries().iter().try_for_each(|entry| encryption::check_file(entry.data_file()))?;
            for entry in manifest.entries().iter().filter(|entry| entry.status == ManifestStatus::Added) {
                check_columns(entry.data_file(), &converted)?;
                check_not_null(entry.data_file(), metadata)?;
            }
            let files =
                manifest.entries().iter().filter(|entry| entry.is_alive()).map(|entry| entry.file_path());
            let files = files.filter(|file| !is_within(self.warehouse, self.base.location(), file));
            outside.extend(files.map(str::to_owned));
        }
        self.check_inherited(outside, &inherited).await
    }

    /// A registered table may have had files elsewhere from the start.
    async fn check_inherited(&self, mut outside: HashSet<String>, inherited: &[ManifestFile]) -> Result<()> {
        if !outside.is_empty() {
            self.committer.each_file(self.base, inherited, |file| _ = outside.remove(&file)).await?;
        }
        outside.iter().min().map_or(Ok(()), |file| self.check_within(file))
    }

    fn check_within(&self, file: &str) -> Result<()> {
        if is_within(self.warehouse, self.base.location(), file) {
            return Ok(());
        }
        Err(Error::invalid(format!("'{file}' is outside the table's directory '{}'", self.base.location()))
            .hint("write the file into that directory, or load it with COPY INTO"))
    }

    async fn readable<T>(&self, file: &str, read: Result<T>) -> Result<T> {
        match read {
            Ok(read) => Ok(read),
            Err(error) => Err(self.reader.unreadable(file, error).await),
        }
    }
}

impl Committer {
    /// Reports a client's missing or damaged file as invalid input, not as a storage error.
    pub(super) async fn unreadable(&self, file: &str, error: Error) -> Error {
        match self.exists(file).await {
            Ok(false) => Error::invalid(format!("'{file}' does not exist")),
            Ok(true) if error.kind() != ErrorKind::Storage => Error::invalid(error.message_with_context()),
            Ok(true) => error,
            Err(error) => error,
        }
    }
}
