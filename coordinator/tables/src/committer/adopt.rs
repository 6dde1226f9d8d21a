//! Writes the first version of an existing table that is registered.

use iceberg::spec::TableMetadata;
use iceberg::{MetadataLocation, TableUpdate};
use stevedore_iceberg::table_metadata::{self, History};
use stevedore_storage::Store;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::external::check_supported;
use super::external_files::is_within;
use super::external_limits::check_columns;
use super::metadata_log::missing_log_properties;
use super::pending::apply_updates;
use super::sweep::file_name;
use super::{Committer, METADATA_SUFFIX, Totals, failed, load_record};

/// A table whose metadata is written, but that is not in the catalog yet.
pub struct Adopted {
    pub metadata: TableMetadata,
    pub metadata_location: String,
    pub totals: Totals,
}

impl Committer {
    /// Reads the metadata file of an existing table, whose directory must be in the warehouse.
    ///
    /// # Errors
    /// Invalid input; unsupported; storage.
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
        check_columns(None, metadata.current_schema())?;
        check_supported(&metadata)?;
        Ok(metadata)
    }

    /// Writes the version after the one that [`Committer::read_existing`] read from `location`. It has an empty load history.
    ///
    /// # Errors
    /// Invalid input if the table's manifests are missing; storage.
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
            TableUpdate::RemoveProperties {
                removals: vec![load_record::NEWEST.to_owned(), super::INLINE_RECORD.to_owned()],
            },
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
