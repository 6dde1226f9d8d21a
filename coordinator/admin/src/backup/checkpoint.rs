//! Checkpoints: the current version of every table, the offset of every stream and the state of every pipe, at one index of the log.
//!
//! Only the replicated state knows which metadata files were committed and how far streams were consumed, so coordinators
//! copy that to the warehouse whenever it changes. Each cluster writes to a directory named after its founder, because log
//! indexes of a lost cluster and of its restored successor cannot be compared.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use stevedore_jobs::maintenance::descriptions::Description;
use stevedore_state::keyed::{self, BaseFolder, KeyedTable};
use stevedore_state::level::feature_level;
use stevedore_state::pipes::{self, Pipe, PipeDefinition, PipeId};
use stevedore_state::streams::{self, Stream};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, jobs};
use stevedore_storage::{ListOptions, Store};
use stevedore_tables::committer::sweep;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::{Error, Result};
use uuid::Uuid;

/// How far another coordinator's clock may be ahead of the leader's clock, which timestamps table versions.
pub(crate) const CLOCK_SKEW_MS: i64 = 5_000;
/// For this long after a checkpoint, only version hints may confirm the commits to the tables of pipes.
pub(crate) const MAX_DEFERRAL: Duration = Duration::from_secs(60);
const SUFFIX: &str = ".json.zst";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    /// Identifies the catalog; a restore keeps it.
    pub(crate) catalog_created_on_ms: UnixMillis,
    /// Everything that happened before this time is included.
    pub(crate) taken_on_ms: UnixMillis,
    /// Jobs that could still commit.
    pub(crate) live_jobs: BTreeSet<JobId>,
    /// Excludes dropped tables.
    pub(crate) tables: Vec<TableState>,
    pub(crate) streams: Vec<StreamState>,
    /// From feature level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pipes: Option<Vec<PipeState>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) keyed: Vec<KeyedState>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableState {
    pub(crate) id: TableId,
    pub(crate) description: Description,
    pub(crate) metadata_location: String,
    /// From feature level 3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_pipe: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StreamState {
    pub(crate) database: String,
    /// Tables that are newer than a backup get new ids when it is restored.
    pub(crate) table_uuid: Option<Uuid>,
    pub(crate) stream: Stream,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyedState {
    pub(crate) name: String,
    pub(crate) uuid: Uuid,
    pub(crate) change_uuid: Uuid,
    pub(crate) keyed: KeyedTable,
    pub(crate) offset: Option<i64>,
    /// The table's snapshot and schema at that offset.
    pub(crate) version: (Option<i64>, i32),
    /// Of the change table. From feature level 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) base_folders: Vec<BaseFolder>,
}

impl KeyedState {
    fn of(view: &dyn ReadView, keyed: KeyedTable) -> Result<Self> {
        let table = keyed::record(view, keyed.table)?;
        let changes = keyed::record(view, keyed.definition.change_table)?;
        Ok(Self {
            name: keyed::full_name(view, table.id)?,
            uuid: table.uuid,
            change_uuid: changes.uuid,
            offset: keyed.offset(view)?,
            version: (table.snapshot_id, table.schema_id),
            base_folders: keyed::base_folders(view, &changes)?,
            keyed,
        })
    }
}

/// Has no statement: a checkpoint is neither encrypted nor authenticated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PipeState {
    pub(crate) id: PipeId,
    pub(crate) name: String,
    pub(crate) is_paused: bool,
    /// A SHA-256 hash of the statement, settings and location, which shows whether the pipe was altered after a backup.
    pub(crate) digest: [u8; 32],
}

impl PipeState {
    pub(crate) fn of(pipe: &Pipe) -> Result<Self> {
        let PipeDefinition { statement, database, settings, auto_ingest, only_new_files, is_paused, .. } =
            &pipe.definition;
        let location = (&pipe.scope.store.container, &pipe.scope.prefix);
        let json =
            serde_json::to_vec(&(statement, database, settings, auto_ingest, only_new_files, location))
                .map_err(|e| Error::internal(format!("encoding a pipe: {e}")))?;
        Ok(Self {
            id: pipe.id,
            name: pipe.name.clone(),
            is_paused: *is_paused,
            digest: Sha256::digest(json).into(),
        })
    }
}

impl Checkpoint {
    /// Reads every table, stream and pipe. Blocks.
    pub(crate) fn of(view: &dyn ReadView, taken_on_ms: UnixMillis) -> Result<Self> {
        let (mut tables, mut streams) = (Vec::new(), Vec::new());
        let pipes = (feature_level(view)? >= 3).then(|| pipes::pipes(view)).transpose()?;
        let with_pipes: BTreeSet<Uuid> = pipes.iter().flatten().map(|pipe| pipe.scope.ledger.0).collect();
        for database in catalog::databases(view)? {
            for table in catalog::tables(view, database.id)? {
                let description = Description::of(&table, &database.name);
                tables.push(TableState {
                    id: table.id,
                    description,
                    metadata_location: table.metadata_location,
                    has_pipe: with_pipes.contains(&table.uuid),
                });
            }
            for stream in streams::streams_of(view, database.id)? {
                let table_uuid = catalog::table_by_id(view, stream.table)?.map(|table| table.uuid);
                streams.push(StreamState { database: database.name.clone(), table_uuid, stream });
            }
        }
        Ok(Self {
            catalog_created_on_ms: catalog::cluster(view)?.map_or(0, |cluster| cluster.created_on_ms),
            taken_on_ms,
            live_jobs: jobs::live_jobs(view)?.into_iter().collect(),
            tables,
            streams,
            keyed: keyed::keyed_tables(view)?
                .into_iter()
                .map(|keyed| KeyedState::of(view, keyed))
                .collect::<Result<_>>()?,
            pipes: pipes.map(|pipes| pipes.iter().map(PipeState::of).collect::<Result<_>>()).transpose()?,
        })
    }

    /// Whether nothing but the versions of the tables of pipes differs from an older checkpoint.
    pub(crate) fn has_only_pipe_commits_since(&self, old: &Self) -> bool {
        let is_alike = |(new, old): (&TableState, &TableState)| {
            new == old || (new.has_pipe && old.has_pipe && new.description == old.description)
        };
        (self.tables.len(), &self.streams, &self.pipes) == (old.tables.len(), &old.streams, &old.pipes)
            && self.keyed == old.keyed
            && self.tables.iter().zip(&old.tables).all(is_alike)
    }

    /// Whether the checkpoint can be current although it lacks a table's commit at this time.
    pub(crate) fn may_lack(&self, table: Uuid, committed_ms: UnixMillis) -> bool {
        committed_ms <= self.taken_on_ms + MAX_DEFERRAL.as_millis() as i64 + 2 * CLOCK_SKEW_MS
            && self.tables.iter().any(|state| state.has_pipe && state.description.uuid == table)
    }

    pub(crate) fn encode(&self) -> Result<Bytes> {
        let json =
            serde_json::to_vec(self).map_err(|e| Error::internal(format!("encoding a checkpoint: {e}")))?;
        Ok(zstd::encode_all(&json[..], 1)?.into())
    }

    /// The newest checkpoint of a cluster, and its log index.
    pub(crate) async fn read_newest(warehouse: &Store, founder: &str) -> Result<Option<(u64, Self)>> {
        let Some(applied) = list(warehouse, founder).await?.pop() else { return Ok(None) };
        let path = path(founder, applied);
        let file = warehouse.open_current(&path).await?;
        let bytes = file.read_all(file.size()).await?;
        let decoded = zstd::decode_all(&bytes[..]).and_then(|json| Ok(serde_json::from_slice(&json)?));
        let checkpoint = decoded.map_err(|e| {
            Error::bad_data(format!("the checkpoint '{}' is damaged: {e}", warehouse.uri(&path)))
                .hint("delete all files in its directory to restore without a checkpoint")
        })?;
        Ok(Some((applied, checkpoint)))
    }
}

pub(crate) fn folder(founder: &str) -> String {
    format!("_stevedore/checkpoints/{founder}/")
}

pub(crate) fn path(founder: &str, applied: u64) -> String {
    format!("{}{applied:020}{SUFFIX}", folder(founder))
}

/// The log indexes of a cluster's checkpoints, ascending.
async fn list(warehouse: &Store, founder: &str) -> Result<Vec<u64>> {
    let files: Vec<_> = warehouse.list(&folder(founder), ListOptions::default()).try_collect().await?;
    let index = |path: &str| sweep::file_name(path).strip_suffix(SUFFIX)?.parse().ok();
    let mut indexes: Vec<u64> = files.iter().filter_map(|file| index(&file.path)).collect();
    indexes.sort_unstable();
    Ok(indexes)
}

/// Deletes all checkpoints of a cluster but the newest.
pub(crate) async fn delete_outdated(warehouse: &Store, founder: &str) -> Result<()> {
    let mut indexes = list(warehouse, founder).await?;
    indexes.pop();
    let paths: Vec<String> = indexes.into_iter().map(|applied| path(founder, applied)).collect();
    sweep::delete_files(warehouse, &paths).await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn the_highest_index_of_a_cluster_wins_in_any_order_of_writing() {
        let warehouse = Store::in_memory();
        let taken_on = |taken_on_ms| Checkpoint {
            catalog_created_on_ms: 0,
            taken_on_ms,
            live_jobs: BTreeSet::new(),
            tables: Vec::new(),
            streams: Vec::new(),
            pipes: None,
            keyed: Vec::new(),
        };
        for (founder, applied, time) in [("new", 10, 1), ("new", 9, 2), ("lost", 500, 3)] {
            warehouse.put(&path(founder, applied), taken_on(time).encode().unwrap()).await.unwrap();
        }
        delete_outdated(&warehouse, "new").await.unwrap();
        assert_eq!(list(&warehouse, "new").await.unwrap(), [10]);
        assert_eq!(Checkpoint::read_newest(&warehouse, "new").await.unwrap(), Some((10, taken_on(1))));
        assert_eq!(Checkpoint::read_newest(&warehouse, "other").await.unwrap(), None);

        warehouse.put(&path("new", 11), "garbage".into()).await.unwrap();
        let error = Checkpoint::read_newest(&warehouse, "new").await.unwrap_err();
        assert!(error.to_string().contains("11.json.zst' is damaged"), "{error}");
    }
}
