//! Restores a backup as the first coordinator of a new cluster, on an empty disk and with the same warehouse.
//!
//! Takes a backup and the warehouse's records of later changes. Produces a store that a coordinator can start from, and a
//! report. Tables move to their newest committed versions, files that were loaded after the backup stay loaded, and streams
//! keep their latest offsets. Pipes that have changed since do not run.
//! Everything else (stages, connections, tasks, users) is as in the backup. Fails without
//! creating a store if rows could be lost or duplicated and the operator has not accepted that.

mod external;
mod keyed;
mod loads;
mod opening;
mod pipes;
mod progress;
mod streams;
mod tables;
mod versions;

use std::path::PathBuf;

use stevedore_cluster::config::CoordinatorConfig;
use stevedore_cluster::members::cluster_marker::ClusterMarker;
use stevedore_cluster::peers::hello_to;
use stevedore_proto::v1;
use stevedore_raft::seed::Seed;
use stevedore_state::{accounts, members, tasks};
use stevedore_status::Dialer;
use stevedore_storage::Store;
use stevedore_tables::committer::Committer;
use stevedore_tables::{stores, unpurged};
use stevedore_types::clock::{Clock, SystemClock, UnixMillis};
use stevedore_types::ids::NodeId;
use stevedore_types::{Error, Result};

pub use self::loads::Replayed;
pub use self::progress::Progress;
use self::streams::Streams;
use self::tables::Tables;
use self::versions::Versions;
use crate::backup::checkpoint;
use crate::backup::checkpoint::{CLOCK_SKEW_MS, Checkpoint};
use crate::backup::file::Header;
pub use crate::sealing::store_keys;

/// The backup to restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupSource {
    /// The newest one in the warehouse.
    Newest,
    /// A backup in the warehouse, by name.
    Named(String),
    File(PathBuf),
}

/// What the restore did with a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It has not changed since the backup.
    Unchanged,
    /// It has changed since the backup.
    Moved,
    /// It is newer than the backup.
    Added,
    /// It was dropped after the backup.
    Dropped,
    /// Its files are no longer in the warehouse.
    Gone,
}

/// A table's entry in the report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoredTable {
    /// `database.table`.
    pub name: String,
    pub outcome: Outcome,
    /// The loads after the backup.
    pub loads: Replayed,
    /// Why the table does not have its most recent name.
    pub note: Option<String>,
}

/// What was restored.
#[derive(Debug, Clone)]
pub struct Report {
    pub backup: Header,
    /// All tables, sorted by name.
    pub tables: Vec<RestoredTable>,
    /// Streams that were created or consumed after the backup.
    pub streams: usize,
    /// The id of the coordinator that the store is for.
    pub coordinator: NodeId,
}

/// What the operator accepts when the warehouse does not determine the outcome.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Options {
    /// Continue despite every uncertainty, and keep unconfirmed commits.
    pub accepts_gaps: bool,
    /// Discard unconfirmed commits.
    pub discards_unconfirmed: bool,
}

#[derive(Debug)]
pub struct FullReport {
    pub report: Report,
    /// One line for each pipe that is as it was when the cluster was lost. The others have a warning.
    pub pipes: Vec<String>,
    pub warnings: Vec<String>,
}

/// Restores a backup into the configured data directory.
///
/// # Errors
/// Already exists if the directory has a store; conflict if the old cluster is still running, or if rows could be lost or
/// duplicated and `options` does not accept that; bad data; storage.
pub async fn restore(
    config: &CoordinatorConfig,
    source: &BackupSource,
    options: Options,
    progress: &Progress,
) -> Result<FullReport> {
    if config.peers.len() > 1 {
        return Err(Error::invalid(
            "a backup is restored on a single coordinator, but the configuration lists peers",
        )
        .hint("set `join` instead of `peers` and `node_id`: the other coordinators then join the first"));
    }
    stevedore_types::local_file::create_private_directory(&config.data_dir)?;
    let raft_dir = config.data_dir.join("raft");
    if raft_dir.exists() {
        return Err(Error::already_exists(format!("'{}' already contains a store", raft_dir.display()))
            .hint("restore into an empty data directory; to keep using this one, start the coordinator"));
    }
    let warehouse = stores::connect_warehouse(config).await?;
    let (seed, backup) = opening::open(config, warehouse.store(), source, &raft_dir).await?;
    let old = members::members(&seed.view())?;
    check_old_cluster_stopped(config, &backup.cluster_id, &old).await?;
    let voters = seed.view().meta().membership.voters.clone();

    let (committer, warehouse) = (&Committer::new(warehouse.file_io()), warehouse.store());
    let marker = ClusterMarker::read(warehouse).await?;
    let (checkpoint, has_checkpoint) = newest_checkpoint(warehouse, marker.as_ref(), &seed, &backup).await?;
    // The lost cluster's clock may have been ahead of this machine's.
    let now_ms = SystemClock.now_ms().max(checkpoint.taken_on_ms).max(backup.created_on_ms);
    let (checkpoint, unpurged) = (&checkpoint, &unpurged::read_all(warehouse).await?);
    seed.write(&stevedore_state::restore::begin(&seed.view(), now_ms, &config.cluster_id)?)?;
    let streams_before = streams::remove_all(&seed, now_ms)?;
    let versions =
        Versions { committer, warehouse, checkpoint, keeps_unconfirmed: !options.discards_unconfirmed };
    let tables = Tables {
        seed: &seed,
        versions,
        has_checkpoint,
        unpurged,
        progress,
        backup_ms: backup.created_on_ms,
        now_ms,
    };
    let mut restored = tables.restore().await?;
    external::replay(&seed, warehouse, unpurged, backup.created_on_ms, now_ms, &mut restored.gaps).await?;
    let streams = Streams {
        committer,
        seed: &seed,
        checkpoint,
        is_checkpoint_current: has_checkpoint && !restored.is_checkpoint_stale,
        tables: &restored.ids,
        moves: &restored.moves,
        now_ms,
    };
    let streams = streams.restore(&mut restored.gaps).await?;
    let streams = streams.iter().filter(|stream| !streams_before.contains(stream)).count();
    let mut warnings = accept(options, restored.unconfirmed, restored.gaps)?;
    keyed::restore(&seed, &checkpoint.keyed, &restored.ids, now_ms, &mut warnings)?;
    warnings.extend(keyed::without_definitions(&restored.new_keyed, &checkpoint.keyed));
    let latest_pipes = checkpoint.pipes.as_deref().filter(|_| has_checkpoint);
    let pipes = pipes::restore(&seed, latest_pipes, now_ms, &mut warnings)?;
    warnings.extend(reverted_to_backup(&seed)?);

    let highest = old.iter().map(|member| member.id.0).chain(voters).max().unwrap_or_default();
    // Ids are never reused. A configured id is the operator's responsibility.
    let coordinator = if config.join.is_some() { NodeId(highest + 1) } else { config.node_id };
    let first_checkpoint = Checkpoint::of(&seed.view(), now_ms)?.encode()?;
    let founder = seed.finish(&config.cluster_id, coordinator)?.incarnation;
    let take_over = async {
        // Written before the cluster marker points to its directory, so that a second restore never finds the directory empty.
        warehouse.put(&checkpoint::path(&founder, 0), first_checkpoint).await?;
        ClusterMarker::succeeding(marker.as_ref(), &config.cluster_id, &founder).replace(warehouse).await
    };
    if let Err(error) = take_over.await {
        std::fs::remove_dir_all(&raft_dir)?;
        return Err(error);
    }
    if let Some(lost) = marker
        && let Err(error) = warehouse.delete_folder(&checkpoint::folder(&lost.founder)).await
    {
        tracing::debug!(%error, "the checkpoints of the lost cluster were not deleted");
    }
    Ok(FullReport {
        report: Report { backup, tables: restored.tables, streams, coordinator },
        pipes,
        warnings,
    })
}

/// Warnings about accounts and tasks, whose later changes the warehouse does not record.
fn reverted_to_backup(seed: &Seed) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    if accounts::has_users(&seed.view())? {
        let warning = "users, passwords, grants and tokens are as in the backup; repeat later revocations before you start the workers";
        warnings.push(warning.to_owned());
    }
    for task in tasks::tasks(&seed.view())?.iter().filter(|task| task.started) {
        warnings.push(format!(
            "task '{}' runs as in the backup, even if it was suspended or changed since",
            task.name
        ));
    }
    Ok(warnings)
}

/// The newer of the backup's state and the warehouse's checkpoint, and whether the warehouse has one.
async fn newest_checkpoint(
    warehouse: &Store,
    marker: Option<&ClusterMarker>,
    seed: &Seed,
    backup: &Header,
) -> Result<(Checkpoint, bool)> {
    let own = Checkpoint::of(&seed.view(), backup.created_on_ms - CLOCK_SKEW_MS)?;
    let Some(ClusterMarker { founder, .. }) = marker else { return Ok((own, false)) };
    let stored = Checkpoint::read_newest(warehouse, founder).await?;
    let Some((applied, stored)) =
        stored.filter(|(_, stored)| stored.catalog_created_on_ms == own.catalog_created_on_ms)
    else {
        return Ok((own, false));
    };
    // A backup that does not know the founder was created before an earlier restore.
    let is_same_log =
        members::members(&seed.view())?.iter().any(|member| member.description.incarnation == *founder);
    if is_same_log && backup.applied > applied {
        return Ok((Checkpoint { taken_on_ms: own.taken_on_ms.max(stored.taken_on_ms), ..own }, true));
    }
    Ok((stored, true))
}

/// Two clusters on one warehouse would each load files that the other one has loaded.
async fn check_old_cluster_stopped(
    config: &CoordinatorConfig,
    cluster_id: &str,
    old: &[members::Member],
) -> Result<()> {
    let dialer = Dialer::new(config.cluster_tls.as_ref())?;
    for member in old.iter().filter(|member| member.removed_on_ms.is_none()) {
        let address = &member.description.cluster_address;
        let greeting = v1::HelloRequest { cluster_id: cluster_id.to_owned(), ..Default::default() };
        if hello_to(&dialer, address, greeting).await.is_ok() {
            return Err(Error::conflict(format!(
                "the cluster that created the backup is still running: '{}' responds at {address}",
                member.description.name
            ))
            .hint("stop all of its coordinators first"));
        }
    }
    Ok(())
}

/// Returns all messages as warnings if `options` accepts them, and as an error otherwise.
fn accept(options: Options, unconfirmed: Vec<String>, gaps: Vec<String>) -> Result<Vec<String>> {
    let is_decided = unconfirmed.is_empty() || options.discards_unconfirmed;
    let is_accepted = options.accepts_gaps || (is_decided && gaps.is_empty());
    let messages = [unconfirmed, gaps].concat();
    if is_accepted {
        return Ok(messages);
    }
    let discard =
        if is_decided { "" } else { ", or --discard-unconfirmed to discard the commits in question" };
    Err(Error::conflict(format!(
        "nothing was restored, because rows could be lost or duplicated:\n  {}",
        messages.join("\n  ")
    ))
    .hint(format!(
        "add --accept-gaps to continue as described{discard}; then check these tables and streams"
    )))
}

fn format_time(ms: UnixMillis) -> String {
    chrono::DateTime::from_timestamp_millis(ms)
        .unwrap_or_default()
        .format("%Y-%m-%d %H:%M:%S UTC")
        .to_string()
}
