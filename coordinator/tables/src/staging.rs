//! The directories of new tables: chooses them, reserves those of staged tables, and removes abandoned ones.
//!
//! Anyone who stages a table can write in its directory from then on, so nobody else may get that directory. A reservation is a file in
//! the warehouse that is created only if absent. It is made before the directory is checked, and removed after the table is created.

use futures::{StreamExt, TryStreamExt};
use iceberg::spec::TableMetadata;
use serde::{Deserialize, Serialize};
use stevedore_cluster::supervisor::blocking;
use stevedore_iceberg::table_metadata;
use stevedore_state::catalog::external::{directory_in_use, tables_at};
use stevedore_state::catalog::{Database, directories};
use stevedore_state::view::ReadView;
use stevedore_storage::{ListOptions, Store, Warehouse};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::ids::derived_id;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use crate::committer::{METADATA_SUFFIX, sweep};
use crate::context::Context;

/// Holds reservations and the metadata of staged tables. Trino requires that a staged table's own directory is still empty.
const FOLDER: &str = "_stevedore/staged/";
const MAX_FILE_BYTES: u64 = 64 << 20;
/// A staged table can be committed for this long, or until its files would count as orphans.
const MIN_LIFETIME_MS: i64 = 24 * 3_600_000;
/// Removal waits this much longer, so that a commit that began in time has ended.
const GRACE_MS: i64 = 3_600_000;

/// The directory for the new tables of a database, without a trailing slash.
pub fn database_location(view: &dyn ReadView, warehouse: &Warehouse, database: &Database) -> Result<String> {
    Ok(warehouse.database_location(&database.name) + &directories::suffix(view, database)?)
}

/// A new, unique directory for a table.
pub fn table_location(
    view: &dyn ReadView,
    warehouse: &Warehouse,
    database: &Database,
    table: &str,
) -> Result<String> {
    let plain = warehouse.table_location(&database.name, table, Uuid::now_v7());
    Ok(format!("{}/{}", database_location(view, warehouse, database)?, sweep::file_name(&plain)))
}

/// Who has staged which table in a directory. The metadata of a staged table parses as one that has only the location.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    pub location: String,
    pub user: Option<String>,
    #[serde(default)]
    pub table: String,
}

fn metadata_path(uuid: Uuid) -> String {
    format!("{FOLDER}{uuid}.json")
}

/// Some file systems ignore case.
fn reservation_path(location: &str) -> String {
    format!("{FOLDER}{}.directory", derived_id(Uuid::nil(), location.to_lowercase().as_bytes()))
}

async fn find(store: &Store, path: &str) -> Result<Option<FileEntry>> {
    match store.head(path).await {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

/// Rejects the directory of a table to register if it is, or lies within, that of a staged table.
pub async fn check_unreserved(store: &Store, location: &str) -> Result<()> {
    let path = store.path_of_uri(location)?;
    let outer = store.uri(&path.split('/').take(2).collect::<Vec<_>>().join("/"));
    find(store, &reservation_path(&outer)).await?.map_or(Ok(()), |_| Err(directory_in_use(location)))
}

/// The staged tables of a cluster.
pub struct Staging<'a>(pub &'a Context);

impl Staging<'_> {
    fn store(&self) -> &Store {
        self.0.stores.warehouse().store()
    }

    /// Reserves an empty directory. A user may do so again for the same table, as an engine does after a failed attempt.
    ///
    /// # Errors
    /// Invalid input if the directory is taken; storage.
    pub async fn reserve(&self, reservation: &Reservation) -> Result<()> {
        let (location, path) = (&reservation.location, reservation_path(&reservation.location));
        let json =
            serde_json::to_vec(reservation).map_err(|e| Error::internal(format!("encoding {path}: {e}")))?;
        // Abandoning a reservation deletes the files in its directory, so none is ever made over existing files.
        self.check_free(location).await?;
        match self.store().put_new(&path, json.clone().into()).await {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                if self.read(&path).await?.as_ref() != Some(reservation) {
                    return Err(directory_in_use(location));
                }
                self.store().put(&path, json.into()).await?;
            }
            written => written?,
        }
        // Another table may have been staged and created since the first check.
        self.check_free(location).await?;
        self.0.stores.warehouse().create_table_directories(location).await
    }

    async fn check_free(&self, location: &str) -> Result<()> {
        let prefix = format!("{}/", self.store().path_of_uri(location)?);
        let file = self.store().list(&prefix, ListOptions::default()).next().await.transpose()?;
        if file.is_some() || self.has_table(location).await? {
            return Err(Error::invalid(format!(
                "'{location}' cannot be the location of a new table: it is in use"
            ))
            .hint("omit the location, or use an empty directory"));
        }
        Ok(())
    }

    async fn has_table(&self, location: &str) -> Result<bool> {
        Ok(!tables_at(&*self.0.replica.read().await?, &format!("{location}/"))?.is_empty())
    }

    /// Stores the metadata of a table until its commit. Returns it as it will be read, and its temporary location.
    pub async fn save(&self, metadata: TableMetadata) -> Result<(TableMetadata, String)> {
        let (metadata, bytes) = blocking(move || table_metadata::encode(&metadata)).await??;
        let path = metadata_path(metadata.uuid());
        self.store().put(&path, bytes.into()).await?;
        Ok((metadata, self.store().uri(&path)))
    }

    /// The table that a user has staged with this UUID.
    ///
    /// # Errors
    /// Invalid input if it has expired, or its directory is reserved for another user; storage.
    pub async fn load(&self, uuid: Uuid, user: Option<&str>) -> Result<Option<TableMetadata>> {
        let Some((file, bytes)) = self.contents(&metadata_path(uuid)).await? else { return Ok(None) };
        if self.expired_for_ms(&file) > 0 {
            return Err(Error::invalid("the staged table has expired").hint("create it again"));
        }
        let metadata = blocking(move || table_metadata::parse(&bytes, &file.path)).await??;
        // Coordinators of older versions reserve nothing.
        match self.read(&reservation_path(metadata.location())).await? {
            Some(reservation) if reservation.user.as_deref() != user => {
                Err(Error::invalid("the directory of the staged table is reserved for another user"))
            }
            _ => Ok(Some(metadata)),
        }
    }

    /// Forgets a staged table that has been created. Best effort.
    pub async fn release(&self, metadata: &TableMetadata) {
        let paths = [metadata_path(metadata.uuid()), reservation_path(metadata.location())];
        if let Err(error) = sweep::delete_files(self.store(), &paths).await {
            tracing::debug!(%error, "the record of a staged table was left behind");
        }
    }

    /// Removes the staged tables that can no longer be committed, with their files.
    pub async fn remove_abandoned(&self) -> Result<()> {
        let mut records = self.store().list(FOLDER, ListOptions::default());
        while let Some(record) = records.try_next().await? {
            if self.expired_for_ms(&record) > GRACE_MS
                && let Err(error) = self.remove(&record.path).await
            {
                tracing::warn!(record = record.path, %error, "an abandoned staged table was not removed");
            }
        }
        Ok(())
    }

    async fn remove(&self, record: &str) -> Result<()> {
        let Some(Reservation { location, .. }) = self.read(record).await? else { return Ok(()) };
        // The listing comes first: anyone who wrote one of these files has a reservation or a table by then.
        let files =
            sweep::files_before(self.store(), &self.store().path_of_uri(&location)?, i64::MAX).await?;
        let reservation = find(self.store(), &reservation_path(&location)).await?;
        if reservation.is_some_and(|file| self.expired_for_ms(&file) <= GRACE_MS) {
            return Ok(());
        }
        // A table that the catalog does not know may be waiting to be registered.
        if !files.iter().any(|file| file.contains(METADATA_SUFFIX)) && !self.has_table(&location).await? {
            sweep::delete_files(self.store(), &files).await?;
            tracing::info!(location, files = files.len(), "removed an abandoned staged table");
        }
        self.store().delete(record).await
    }

    /// Negative until the record expires.
    fn expired_for_ms(&self, record: &FileEntry) -> i64 {
        let Context { replica, scheduling, .. } = self.0;
        let age_ms = replica.now_ms() - replica.clock().to_clock_ms(record.version.last_modified_ms);
        age_ms - scheduling.orphans_after_ms.max(MIN_LIFETIME_MS)
    }

    async fn read(&self, path: &str) -> Result<Option<Reservation>> {
        let Some((_, bytes)) = self.contents(path).await? else { return Ok(None) };
        let parsed = blocking(move || serde_json::from_slice(&bytes)).await?;
        parsed.map_err(|e| Error::bad_data(format!("reading {path}: {e}")))
    }

    async fn contents(&self, path: &str) -> Result<Option<(FileEntry, bytes::Bytes)>> {
        let Some(file) = find(self.store(), path).await? else { return Ok(None) };
        match async { self.store().open(path, &file.version).await?.read_all(MAX_FILE_BYTES).await }.await {
            Ok(bytes) => Ok(Some((file, bytes))),
            // A concurrent copy of the request has created the table.
            Err(_) if find(self.store(), path).await?.is_none() => Ok(None),
            Err(error) => Err(error),
        }
    }
}
