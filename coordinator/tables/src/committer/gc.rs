//! The table property `gc.enabled`. If it is false, other tables may share the data files, so none is deleted.

use iceberg::spec::{TableMetadata, TableProperties};
use stevedore_state::catalog::external::table_directory;
use stevedore_storage::Store;
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, Result};

use super::{Committer, load_record, sweep};

/// As in Java, every value but `true` disables it.
pub fn is_enabled(metadata: &TableMetadata) -> bool {
    let value = metadata.properties().get(TableProperties::PROPERTY_GC_ENABLED);
    value.is_none_or(|value| value.eq_ignore_ascii_case("true"))
}

pub fn require_enabled(metadata: &TableMetadata, table: &str) -> Result<()> {
    if is_enabled(metadata) {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "table '{table}' has gc.enabled = false, so its snapshots and files are kept"
    ))
    .hint("if no other table uses its files, remove the property through the Iceberg REST catalog"))
}

/// Deletes the directory of a dropped table. If the property is false or cannot be read, deletes only the metadata.
pub async fn purge(committer: &Committer, table: &Store, metadata_location: &str) -> Result<()> {
    let directory = table.path_of_uri(table_directory(metadata_location))?;
    if committer.head(metadata_location).await.is_ok_and(|metadata| is_enabled(&metadata)) {
        return table.delete_folder(&directory).await.map(drop);
    }
    let is_metadata = |path: &str| !path.ends_with(".parquet") && !path.ends_with(".puffin");
    for name in ["metadata", load_record::FOLDER] {
        let files =
            sweep::matching_files_before(table, &format!("{directory}{name}"), UnixMillis::MAX, is_metadata)
                .await?;
        sweep::delete_files(table, &files).await?;
    }
    Ok(())
}
