//! Writes the first version of a table that another engine defines: a staged table, or an existing one that is registered.

use std::collections::HashMap;

use iceberg::spec::TableMetadata;
use iceberg::{MetadataLocation, TableCreation, TableUpdate};
use stevedore_iceberg::table_metadata::{self, History};
use stevedore_iceberg::table_updates;
use stevedore_storage::Store;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::create::{log_properties, missing_log_properties};
use super::external::{check_properties, check_supported};
use super::external_files::is_within;
use super::pending::apply_updates;
use super::sweep::file_name;
use super::{Committer, METADATA_SUFFIX, Totals, failed, load_record};

/// Where a staged table's metadata waits for its commit. Trino requires that the table's own directory is still empty.
fn staged_location(warehouse: &Store, uuid: Uuid) -> String {
    warehouse.uri(&format!("_stevedore/staged/{uuid}.json"))
}

/// A table whose metadata is written, but that is not in the catalog yet.
pub struct Adopted {
    pub metadata: TableMetadata,
    pub metadata_location: String,
    pub totals: Totals,
}

impl Committer {
    /// Writes the metadata of an empty table, and returns it with its temporary location.
    ///
    /// # Errors
    /// Invalid input or unsupported for its definition; storage.
    #[doc(hidden)]
    pub async fn stage_table(
        &self,
        warehouse: &Store,
        mut table: TableCreation,
    ) -> Result<(TableMetadata, String)> {
        check_properties(&HashMap::new(), &table.properties, true)?;
        table.properties = log_properties().into_iter().chain(table.properties).collect();
        let metadata = table_updates::create(table)
            .map_err(|e| Error::invalid(format!("the table cannot be created: {}", e.message())))?;
        check_supported(&metadata)?;
        let (metadata, bytes) =
            table_metadata::encode(&metadata).map_err(|e| failed("checking new table metadata", e))?;
        let location = staged_location(warehouse, metadata.uuid());
        warehouse.put(&warehouse.path_of_uri(&location)?, bytes.into()).await?;
        Ok((metadata, location))
    }

    /// Copies the metadata of a staged table into its directory. Returns `None` if no table with this UUID is staged.
    #[doc(hidden)]
    pub async fn copy_staged_metadata(&self, warehouse: &Store, uuid: Uuid) -> Result<Option<Adopted>> {
        let staged = staged_location(warehouse, uuid);
        let metadata = match table_metadata::read(&self.files.only(&staged), &staged, History::Whole).await {
            Ok(metadata) => metadata,
            Err(_) if !self.exists(&staged).await? => return Ok(None),
            Err(e) => return Err(failed(&format!("reading {staged}"), e)),
        };
        let first = format!("{}/metadata/00000-{}{METADATA_SUFFIX}", metadata.location(), Uuid::new_v4());
        self.write_adopted(metadata, &first, Totals::default()).await.map(Some)
    }

    /// Deletes the temporary metadata of a staged table that has been created.
    #[doc(hidden)]
    pub async fn discard_staged(&self, warehouse: &Store, uuid: Uuid) {
        self.discard_files(&[staged_location(warehouse, uuid)]).await;
    }

    /// Reads the metadata file of an existing table, whose directory must be in the warehouse.
    ///
    /// # Errors
    /// Invalid input; unsupported; storage.
    #[doc(hidden)]
    pub async fn read_existing(&self, warehouse: &Store, location: &str) -> Result<TableMetadata> {
        warehouse
            .path_of_uri(location)
            .map_err(|e| e.hint("only a table whose files are in the warehouse can be registered"))?;
        if !location.ends_with(".json") && !location.ends_with(".json.gz") {
            return Err(Error::invalid(format!("'{location}' is not a metadata file"))
                .hint("name the table's current metadata/….metadata.json file"));
        }
        let reader = self.importing(warehouse, location);
        // Not through the cache: some writers reuse the names of metadata files.
        let metadata = match table_metadata::read(reader.file_io(), location, History::Whole).await {
            Ok(metadata) => metadata,
            Err(e) => {
                return Err(reader.unreadable(location, failed(&format!("reading {location}"), e)).await);
            }
        };
        if !is_within(warehouse, metadata.location().trim_end_matches('/'), location) {
            return Err(Error::invalid(format!(
                "'{location}' is outside the table's directory '{}'",
                metadata.location()
            ))
            .hint("a copied table still refers to its old location; rewrite its paths first"));
        }
        check_supported(&metadata)?;
        Ok(metadata)
    }

    /// Writes the version after the one that [`Committer::read_existing`] read from `location`. It has an empty load history.
    ///
    /// # Errors
    /// Invalid input if the table's manifests are missing; storage.
    #[doc(hidden)]
    pub async fn adopt_table(
        &self,
        warehouse: &Store,
        existing: &TableMetadata,
        location: &str,
        (directory, uuid): (&str, Uuid),
    ) -> Result<Adopted> {
        let updates = [
            TableUpdate::AssignUuid { uuid },
            TableUpdate::SetLocation { location: directory.to_owned() },
            TableUpdate::SetProperties { updates: missing_log_properties(existing) },
            TableUpdate::RemoveProperties { removals: vec![load_record::NEWEST.to_owned()] },
        ];
        let metadata = apply_updates(existing, Some(location), &updates)?.metadata;
        let reader = self.importing(warehouse, &format!("{directory}/"));
        if let Some(snapshot) = metadata.current_snapshot()
            && let Err(error) = reader.manifests_of(&metadata, snapshot).await
        {
            return Err(reader.unreadable(snapshot.manifest_list(), error).await);
        }
        let totals = reader.totals(&metadata).await?;
        // Both `00012-….metadata.json` and `v12.metadata.json` are in use.
        let digits = file_name(location).trim_start_matches('v').split(['-', '.']).next();
        let version =
            digits.and_then(|digits| digits.parse::<u16>().ok()).map_or(0, |last| u32::from(last) + 1);
        let next =
            format!("{}/metadata/{version:05}-{}{METADATA_SUFFIX}", metadata.location(), Uuid::new_v4());
        self.write_adopted(metadata, &next, totals).await
    }

    async fn write_adopted(
        &self,
        metadata: TableMetadata,
        location: &str,
        totals: Totals,
    ) -> Result<Adopted> {
        let location: MetadataLocation = location.parse().map_err(|e| failed("naming table metadata", e))?;
        let (metadata, metadata_location) = self.write_metadata(metadata, &location).await?;
        Ok(Adopted { metadata, metadata_location, totals })
    }
}
