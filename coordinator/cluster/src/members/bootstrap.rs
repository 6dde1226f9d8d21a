//! Startup of a coordinator without configured node ids. It rejoins its previous cluster, joins the cluster that its
//! warehouse names, or bootstraps a new one. The coordinator that bootstraps a cluster is its founder.

use std::path::{Path, PathBuf};
use std::time::Duration;

use stevedore_proto::v1;
use stevedore_raft::{Identity, Start, stored_identity};
use stevedore_status::Dialer;
use stevedore_storage::Store;
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::ids::NodeId;
use stevedore_types::{Error, ErrorKind, Result, local_file};
use uuid::Uuid;

use super::cluster_marker::ClusterMarker;
use crate::config::{CoordinatorConfig, Joining, Peer};
use crate::peers::{hello_to, request_join};

/// The delay between rounds of requests.
const REQUEST_ROUND_DELAY: Duration = Duration::from_secs(1);
/// Holds the founder's incarnation between the creation of the cluster marker and the creation of the store.
const BOOTSTRAP_FILE: &str = "founding";

/// A coordinator's identity and role at startup.
#[derive(Debug)]
pub struct Placement {
    /// Its id and addresses.
    pub me: Peer,
    /// How to open its store.
    pub start: Start,
    /// The id of its disk, if the store has yet to be created.
    pub incarnation: Option<String>,
    /// The other coordinators that are known.
    pub others: Vec<Peer>,
}

/// Determines which cluster this coordinator belongs to. If the cluster already exists, waits until it responds.
///
/// # Errors
/// Permanent problems: the warehouse belongs to another cluster, the sealing key differs, or this version is too old.
pub async fn find_placement(
    config: &CoordinatorConfig,
    joining: &Joining,
    dialer: &Dialer,
    warehouse: &Store,
    sealing_keys: &[String],
) -> Result<Placement> {
    let raft = config.data_dir.join("raft");
    let stored = stored_in(raft.clone()).await?;
    if let Some(identity) = stored {
        let me = Peer { id: NodeId(identity.node_id), ..joining.me.clone() };
        let responses = hello(config, joining, dialer, Some(&identity)).await;
        if !responses.iter().any(|(_, response)| response.removed) {
            return Ok(Placement { me, start: Start::Open, incarnation: None, others: Vec::new() });
        }
        let aside = set_aside(&raft, me.id)?;
        tracing::warn!(
            folder = %aside.display(),
            "this coordinator (id {}) was removed from its cluster: joining as a new member", me.id
        );
    }
    if is_founder(config, joining, dialer, warehouse).await? {
        let me = Peer { id: NodeId(1), ..joining.me.clone() };
        let incarnation = Some(founder(&config.data_dir)?);
        tracing::info!(cluster = config.cluster_id, "bootstrapping a new cluster");
        return Ok(Placement { me, start: Start::Bootstrap, incarnation, others: Vec::new() });
    }
    join(config, joining, dialer, sealing_keys).await
}

/// Call this once the store exists. From then on, only the store identifies this coordinator.
pub fn finish_bootstrap(data_dir: &Path) -> Result<()> {
    match std::fs::remove_file(data_dir.join(BOOTSTRAP_FILE)) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

async fn stored_in(folder: PathBuf) -> Result<Option<Identity>> {
    tokio::task::spawn_blocking(move || stored_identity(&folder))
        .await
        .map_err(|e| Error::internal(format!("reading the store's identity: {e}")))?
}

/// The incarnation to use if this coordinator bootstraps a cluster. It stays the same until bootstrapping is complete.
fn founder(data_dir: &Path) -> Result<String> {
    let path = data_dir.join(BOOTSTRAP_FILE);
    match std::fs::read_to_string(&path) {
        Ok(name) if !name.is_empty() => return Ok(name),
        Ok(_) => {}
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(Error::from(error).context(format!("'{}'", path.display()))),
    }
    let name = Uuid::new_v4().simple().to_string();
    local_file::write(&path, &name)?;
    Ok(name)
}

/// Like [`should_bootstrap`], but false if another coordinator responds. Waits while the warehouse is unavailable or denies access.
async fn is_founder(
    config: &CoordinatorConfig,
    joining: &Joining,
    dialer: &Dialer,
    warehouse: &Store,
) -> Result<bool> {
    let mut logged = String::new();
    // A response proves that the cluster exists, whatever the warehouse contains: older versions write no cluster marker.
    while hello(config, joining, dialer, None).await.is_empty() {
        founder(&config.data_dir)?;
        match should_bootstrap(config, warehouse).await {
            Err(error) if error.is_retryable() || error.kind() == ErrorKind::PermissionDenied => {
                if logged != error.to_string() {
                    logged = error.to_string();
                    tracing::warn!("waiting for the warehouse: {logged}");
                }
            }
            result => return result,
        }
        tokio::time::sleep(REQUEST_ROUND_DELAY).await;
    }
    Ok(false)
}

/// Whether this coordinator is the one that bootstraps the warehouse's cluster.
async fn should_bootstrap(config: &CoordinatorConfig, warehouse: &Store) -> Result<bool> {
    let own = ClusterMarker::new(&config.cluster_id, &founder(&config.data_dir)?);
    let reported = match ClusterMarker::read(warehouse).await? {
        Some(reported) => reported,
        None if config.bootstrap => {
            own.replace(warehouse).await?;
            return Ok(true);
        }
        None => match own.create(warehouse).await {
            Ok(true) => return Ok(true),
            Ok(false) => ClusterMarker::read(warehouse).await?.unwrap_or_else(|| own.clone()),
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                return Err(error.hint("start one coordinator with --bootstrap to create the cluster"));
            }
            Err(error) => return Err(error),
        },
    };
    if reported.cluster_id != own.cluster_id {
        return Err(reported.refusal(warehouse));
    }
    Ok(reported.founder == own.founder)
}

/// Sends Hello to every address but its own, with its stored identity if it has one. Returns the responses by address.
async fn hello<'a>(
    config: &CoordinatorConfig,
    joining: &'a Joining,
    dialer: &Dialer,
    identity: Option<&Identity>,
) -> Vec<(&'a String, v1::HelloResponse)> {
    let greeting = v1::HelloRequest {
        cluster_id: config.cluster_id.clone(),
        from: identity.map_or(0, |identity| identity.node_id),
        from_incarnation: identity.map(|identity| identity.incarnation.clone()).unwrap_or_default(),
        from_address: String::new(),
    };
    let others = joining.addresses.iter().filter(|address| **address != joining.me.cluster_address);
    let asked = others.map(|address| {
        let greeting = greeting.clone();
        async move { Some((address, hello_to(dialer, address, greeting).await.ok()?)) }
    });
    futures::future::join_all(asked).await.into_iter().flatten().collect()
}

/// Moves the store of a removed coordinator aside, replacing any store that was moved aside earlier.
fn set_aside(raft: &Path, id: NodeId) -> Result<PathBuf> {
    let aside = raft.with_file_name(format!("{}{id}", crate::data_folder::REMOVED_STATE_PREFIX));
    stevedore_storage::protect_local_path(&aside);
    let failed = |e: std::io::Error| Error::from(e).context(format!("moving '{}' aside", raft.display()));
    if aside.exists() {
        std::fs::remove_dir_all(&aside).map_err(failed)?;
    }
    std::fs::rename(raft, &aside).map_err(failed)?;
    Ok(aside)
}

/// Retries until the cluster admits this coordinator.
async fn join(
    config: &CoordinatorConfig,
    joining: &Joining,
    dialer: &Dialer,
    sealing_keys: &[String],
) -> Result<Placement> {
    let Peer { id: _, name, cluster_address, client_address } = joining.me.clone();
    let incarnation = Uuid::new_v4().simple().to_string();
    let request = v1::JoinRequest {
        cluster_id: config.cluster_id.clone(),
        name,
        incarnation: incarnation.clone(),
        cluster_address,
        client_address,
        sealing_keys: sealing_keys.to_vec(),
        feature_level: KNOWN_LEVEL,
    };
    let mut reported = String::new();
    loop {
        let mut waits_for = format!(
            "none of its coordinators responds at {}; if all of them have lost their disks, run `stevedore \
             restore` on one",
            joining.addresses.join(", ")
        );
        for (address, _) in hello(config, joining, dialer, None).await {
            match request_join(dialer, address, request.clone()).await {
                Ok(response) => {
                    let me = Peer { id: NodeId(response.node_id), ..joining.me.clone() };
                    tracing::info!(id = me.id.0, cluster = config.cluster_id, "joining the cluster");
                    let others = response.members.into_iter().map(peer_of).collect();
                    return Ok(Placement { me, start: Start::Join, incarnation: Some(incarnation), others });
                }
                Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
                    return Err(error.context("joining the cluster"));
                }
                Err(error) => waits_for = error.to_string(),
            }
        }
        if reported != waits_for {
            tracing::warn!(cluster = config.cluster_id, "waiting to join the cluster: {waits_for}");
            reported = waits_for;
        }
        tokio::time::sleep(REQUEST_ROUND_DELAY).await;
    }
}

fn peer_of(member: v1::MemberAddress) -> Peer {
    let v1::MemberAddress { node_id, name, cluster_address, client_address } = member;
    Peer { id: NodeId(node_id), name, cluster_address, client_address }
}
