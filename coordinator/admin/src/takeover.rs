//! Keeps a new data directory from taking over a warehouse that an earlier one still needs.

use stevedore_cluster::config::CoordinatorConfig;
use stevedore_cluster::members::cluster_marker::ClusterMarker;
use stevedore_jobs::maintenance::descriptions::Description;
use stevedore_storage::Store;
use stevedore_types::{Error, Result};

use crate::backup::checkpoint::Checkpoint;
use crate::backup::folder;

/// Call this before the data directory gets a key or a store, so that a restore can still use it.
///
/// # Errors
/// Conflict if the warehouse has the tables or backups of another data directory; storage.
pub async fn check(config: &CoordinatorConfig, warehouse: &Store) -> Result<()> {
    if config.warehouse.is_none() || tokio::fs::try_exists(config.data_dir.join("raft")).await? {
        return Ok(());
    }
    // Bootstrapping reports a marker that is unreadable or names a cluster, and never replaces it.
    let Ok(Some(marker)) = ClusterMarker::read(warehouse).await else { return Ok(()) };
    if marker.cluster_id != config.cluster_id || !is_in_use(warehouse, &marker.founder).await? {
        return Ok(());
    }
    Err(Error::conflict(format!(
        "'{}' is a new data directory, but the warehouse at {} has the tables or backups of another",
        config.data_dir.display(),
        warehouse.root_uri()
    ))
    .hint(
        "use that data directory, or run `stevedore restore` if it is lost; to start without its tables and \
         load history, add --take-over-warehouse",
    ))
}

async fn is_in_use(warehouse: &Store, founder: &str) -> Result<bool> {
    let has_tables = match Checkpoint::read_newest(warehouse, founder).await? {
        Some((_, checkpoint)) => !checkpoint.tables.is_empty(),
        None => Description::read_all(warehouse).await?.iter().any(|table| !table.is_dropped),
    };
    Ok(has_tables || !folder::list(warehouse).await?.is_empty())
}
