//! The cluster marker: a file in the warehouse that is created once and names the cluster that owns the warehouse.
//!
//! It is stored outside the coordinators' disks, so that an empty disk never bootstraps a second cluster next to the first,
//! and two catalogs never share a warehouse.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use stevedore_state::members::{Member, members};
use stevedore_storage::Store;
use stevedore_types::{Error, ErrorKind, Result};
use tokio_util::sync::CancellationToken;

use crate::replica::Replica;

/// Relative to the warehouse.
const PATH: &str = "_stevedore/cluster.json";
/// The delay between checks, until one succeeds and while there is no leader.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Short, because a new cluster writes no checkpoint before it has a marker.
const REGISTRATION_POLL: Duration = Duration::from_millis(20);
/// Retries for a file that changed while it was being read.
const MAX_REREADS: usize = 5;
const REREAD_PAUSE: Duration = Duration::from_millis(100);

/// The content of the marker file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterMarker {
    pub cluster_id: String,
    /// The incarnation (random disk id) of the coordinator that bootstrapped the cluster, or that was the leader when the file
    /// was created.
    pub founder: String,
    /// The founder before the cluster was restored from a backup. A coordinator that knows this founder belongs to the lost
    /// cluster, and must stop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// The founders of the clusters that earlier restores replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced_earlier: Vec<String>,
}

impl ClusterMarker {
    /// For a cluster that replaces none.
    pub fn new(cluster_id: &str, founder: &str) -> Self {
        Self::succeeding(None, cluster_id, founder)
    }

    /// For a cluster that was restored from a backup of `lost`.
    pub fn succeeding(lost: Option<&Self>, cluster_id: &str, founder: &str) -> Self {
        let earlier = lost.into_iter().flat_map(|lost| lost.replaced_earlier.iter().chain(&lost.replaces));
        Self {
            cluster_id: cluster_id.to_owned(),
            founder: founder.to_owned(),
            replaces: lost.map(|lost| lost.founder.clone()),
            replaced_earlier: earlier.cloned().collect(),
        }
    }

    fn is_of(&self, members: &[Member]) -> bool {
        has_member(members, &self.founder)
    }

    fn has_replaced(&self, members: &[Member]) -> bool {
        !self.is_of(members)
            && self.replaces.iter().chain(&self.replaced_earlier).any(|lost| has_member(members, lost))
    }

    /// Reads the warehouse's marker. Returns `None` if there is none yet.
    ///
    /// # Errors
    /// Bad data if it cannot be parsed; storage.
    pub async fn read(store: &Store) -> Result<Option<Self>> {
        // Coordinators start together, so another one may be writing the file.
        for _ in 0..MAX_REREADS {
            match Self::read_once(store).await {
                Err(error) if error.kind() == ErrorKind::Conflict => tokio::time::sleep(REREAD_PAUSE).await,
                result => return result,
            }
        }
        Self::read_once(store).await
    }

    async fn read_once(store: &Store) -> Result<Option<Self>> {
        let failed = |error: Error| error.context(format!("reading '{}'", store.uri(PATH)));
        let file = match store.open_current(PATH).await {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(failed(error)),
        };
        let bytes = file.read_all(file.size()).await.map_err(failed)?;
        let marker = serde_json::from_slice(&bytes).map_err(|e| failed(Error::bad_data(e.to_string())))?;
        Ok(Some(marker))
    }

    /// Creates the file. Returns whether it now holds this marker: another coordinator may have created it first.
    ///
    /// # Errors
    /// Storage.
    pub async fn create(&self, store: &Store) -> Result<bool> {
        let failed = |error: Error| error.context(format!("creating '{}'", store.uri(PATH)));
        match store.put_new(PATH, self.bytes()?).await {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(false),
            Err(error) => return Err(failed(error)),
        }
        // A store without conditional writes may have overwritten another marker, so read it back.
        Ok(Self::read(store).await?.as_ref() == Some(self))
    }

    /// Overwrites the file unconditionally.
    ///
    /// # Errors
    /// Storage.
    pub async fn replace(&self, store: &Store) -> Result<()> {
        store.put(PATH, self.bytes()?).await
    }

    fn bytes(&self) -> Result<bytes::Bytes> {
        let bytes = serde_json::to_vec_pretty(self)
            .map_err(|e| Error::internal(format!("the cluster marker file cannot be encoded: {e}")))?;
        Ok(bytes.into())
    }

    /// Deletes the marker so that a new cluster can use the warehouse, if `is_allowed`.
    ///
    /// # Errors
    /// Conflict if it is not allowed; storage.
    pub async fn give_way(&self, store: &Store, is_allowed: bool) -> Result<()> {
        if !is_allowed {
            return Err(self.refusal(store));
        }
        // An error, because commands with --data-dir show no warnings.
        tracing::error!(
            "this new data directory takes over the warehouse at {} from an earlier one, without its tables and load history; \
             to get them back, delete '{}' and use only the earlier directory, or run `stevedore restore`",
            store.root_uri(),
            store.uri(PATH)
        );
        store.delete(PATH).await
    }

    /// The error for a warehouse that belongs to another cluster.
    pub fn refusal(&self, store: &Store) -> Error {
        let file = store.uri(PATH);
        Error::conflict(format!(
            "the warehouse already belongs to cluster '{}', according to '{file}'",
            self.cluster_id
        ))
        .hint(format!(
            "join that cluster, choose another warehouse, or, if the cluster is permanently gone, delete '{file}'"
        ))
    }
}

fn has_member(members: &[Member], incarnation: &str) -> bool {
    members.iter().any(|member| member.description.incarnation == incarnation)
}

/// The founder that the warehouse names, if it belongs to this cluster.
pub async fn own_founder(replica: &Replica, warehouse: &Store) -> Result<Option<String>> {
    let known = members(&*replica.local())?;
    Ok(ClusterMarker::read(warehouse)
        .await?
        .filter(|marker| marker.is_of(&known))
        .map(|marker| marker.founder))
}

/// Checks the file at startup, whenever this node becomes leader, and while there is no leader. The leader creates a
/// missing file, and logs an error if it names another cluster. Warehouse failures are retried.
///
/// # Errors
/// The cluster was lost and restored from a backup, so this coordinator must exit.
pub async fn keep(
    replica: Replica,
    warehouse: Store,
    cluster_id: String,
    shutdown: CancellationToken,
) -> Result<()> {
    let watch = async {
        let mut status = replica.status();
        loop {
            let (leads, has_leader) = {
                let status = status.borrow();
                (status.leads_with_current_state, status.leader.is_some())
            };
            let checked = check(&replica, &warehouse, &cluster_id, leads).await;
            match &checked {
                Ok(MarkerStatus::Replaced) => break,
                Ok(MarkerStatus::Valid) => {}
                Ok(MarkerStatus::Unregistered) => {
                    tokio::time::sleep(REGISTRATION_POLL).await;
                    continue;
                }
                Err(error) => tracing::debug!(%error, "could not check the warehouse's cluster marker file"),
            }
            let changed = status.wait_for(|status| {
                (status.leads_with_current_state, status.leader.is_some()) != (leads, has_leader)
            });
            let is_settled = has_leader && checked.is_ok();
            tokio::select! {
                // An error means that the node has stopped, and shutdown follows.
                true = async { changed.await.is_ok() } => {}
                () = async {
                    if is_settled { std::future::pending().await } else { tokio::time::sleep(RETRY_INTERVAL).await }
                } => {}
            }
        }
    };
    match shutdown.run_until_cancelled(watch).await {
        None => Ok(()),
        Some(()) => Err(Error::denied(
            "this cluster was restored from a backup, and this coordinator belongs to the one that was lost",
        )
        .hint("move its data directory aside, then start it to join the restored cluster")),
    }
}

enum MarkerStatus {
    Valid,
    /// This leader is not a member yet, so it cannot recognize its own marker.
    Unregistered,
    /// This cluster was replaced by a restored one.
    Replaced,
}

async fn check(replica: &Replica, warehouse: &Store, cluster_id: &str, leads: bool) -> Result<MarkerStatus> {
    let known = members(&*replica.local())?;
    let own = replica.handle().incarnation();
    if leads && !has_member(&known, own) {
        return Ok(MarkerStatus::Unregistered);
    }
    match ClusterMarker::read(warehouse).await? {
        Some(marker) if marker.has_replaced(&known) => return Ok(MarkerStatus::Replaced),
        Some(marker) if leads && !marker.is_of(&known) => {
            tracing::error!(
                "{}: two clusters write to it, and neither knows what the other has loaded",
                marker.refusal(warehouse)
            );
        }
        None if leads => {
            ClusterMarker::new(cluster_id, own).create(warehouse).await?;
        }
        _ => {}
    }
    Ok(MarkerStatus::Valid)
}
