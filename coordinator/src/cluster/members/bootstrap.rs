//! How a coordinator that is told nobody's id finds its place: in the cluster that it has been in, in the one that its
//! warehouse names, or as the founder of a new one.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use stevedore_proto::v1;
use stevedore_raft::{Identity, Start, stored_identity};
use stevedore_status::Dialer;
use stevedore_storage::Store;
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::ids::NodeId;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use super::cluster_marker::ClusterMarker;
use crate::cluster::peers::{ask_to_join, hello_to};
use crate::config::{CoordinatorConfig, Joining, Peer};

/// Between two rounds of questions.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Names the disk of a founder between the warehouse's word and the store's.
const FOUNDING_FILE: &str = "founding";

/// Where a coordinator belongs.
#[derive(Debug)]
pub struct Placement {
    /// Its id, and where it answers.
    pub me: Peer,
    /// How its store is to be opened.
    pub start: Start,
    /// The name of its disk, where the store is to be made.
    pub incarnation: Option<String>,
    /// The others, as far as they are known.
    pub others: Vec<Peer>,
}

/// Finds the place. Ends when there is one: a cluster that exists is waited for.
///
/// # Errors
/// What makes it impossible: another cluster's warehouse, another sealing key, a version that is too old.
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
        let answers = hello(config, joining, dialer, Some(&identity)).await;
        if !answers.iter().any(|(_, answer)| answer.removed) {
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

/// To be called once the store is there: it alone says now who this coordinator is.
pub fn is_founded(data_dir: &Path) -> Result<()> {
    match std::fs::remove_file(data_dir.join(FOUNDING_FILE)) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

async fn stored_in(folder: PathBuf) -> Result<Option<Identity>> {
    tokio::task::spawn_blocking(move || stored_identity(&folder))
        .await
        .map_err(|e| Error::internal(format!("reading the store's identity: {e}")))?
}

/// The name of this disk, should it found a cluster: the same until it has.
fn founder(data_dir: &Path) -> Result<String> {
    let path = data_dir.join(FOUNDING_FILE);
    match std::fs::read_to_string(&path) {
        Ok(name) if !name.is_empty() => return Ok(name),
        Ok(_) => {}
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(Error::from(error).context(format!("'{}'", path.display()))),
    }
    let name = Uuid::new_v4().simple().to_string();
    let mut file = std::fs::File::create(&path)?;
    file.write_all(name.as_bytes())?;
    file.sync_all()?;
    std::fs::File::open(data_dir)?.sync_all()?;
    Ok(name)
}

/// [`founds`], unless a coordinator responds. Waits while the warehouse is unavailable or denies access.
async fn is_founder(
    config: &CoordinatorConfig,
    joining: &Joining,
    dialer: &Dialer,
    warehouse: &Store,
) -> Result<bool> {
    let mut logged = String::new();
    // Whoever answers is there, whatever the warehouse says: a cluster of an older version has no file yet.
    while hello(config, joining, dialer, None).await.is_empty() {
        founder(&config.data_dir)?;
        match founds(config, warehouse).await {
            Err(error) if error.is_retryable() || error.kind() == ErrorKind::PermissionDenied => {
                if logged != error.to_string() {
                    logged = error.to_string();
                    tracing::warn!("waiting for the warehouse: {logged}");
                }
            }
            result => return result,
        }
        tokio::time::sleep(ASK_AGAIN_AFTER).await;
    }
    Ok(false)
}

/// Whether this coordinator is the one that founds the cluster of its warehouse.
async fn founds(config: &CoordinatorConfig, warehouse: &Store) -> Result<bool> {
    let own = ClusterMarker::new(&config.cluster_id, &founder(&config.data_dir)?);
    let said = match ClusterMarker::read(warehouse).await? {
        Some(said) => said,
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
    if said.cluster_id != own.cluster_id {
        return Err(said.refusal(warehouse));
    }
    Ok(said.founder == own.founder)
}

/// Says hello at all addresses but its own, as who it was if it was anybody; who answers, and what.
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

/// Keeps the store of a coordinator that was removed, in place of one that was kept before.
fn set_aside(raft: &Path, id: NodeId) -> Result<PathBuf> {
    let aside = raft.with_file_name(format!("raft-of-removed-{id}"));
    let failed = |e: std::io::Error| Error::from(e).context(format!("moving '{}' aside", raft.display()));
    if aside.exists() {
        std::fs::remove_dir_all(&aside).map_err(failed)?;
    }
    std::fs::rename(raft, &aside).map_err(failed)?;
    Ok(aside)
}

/// Asks until the cluster takes this coordinator in.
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
    let mut said = String::new();
    loop {
        let mut waits_for = format!(
            "none of its coordinators responds at {}; if all of them have lost their disks, run `stevedore \
             restore` on one",
            joining.addresses.join(", ")
        );
        for (address, _) in hello(config, joining, dialer, None).await {
            match ask_to_join(dialer, address, request.clone()).await {
                Ok(answer) => {
                    let me = Peer { id: NodeId(answer.node_id), ..joining.me.clone() };
                    tracing::info!(id = me.id.0, cluster = config.cluster_id, "joining the cluster");
                    let others = answer.members.into_iter().map(peer_of).collect();
                    return Ok(Placement { me, start: Start::Join, incarnation: Some(incarnation), others });
                }
                Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
                    return Err(error.context("joining the cluster"));
                }
                Err(error) => waits_for = error.to_string(),
            }
        }
        if said != waits_for {
            tracing::warn!(cluster = config.cluster_id, "waiting to join the cluster: {waits_for}");
            said = waits_for;
        }
        tokio::time::sleep(ASK_AGAIN_AFTER).await;
    }
}

fn peer_of(member: v1::MemberAddress) -> Peer {
    let v1::MemberAddress { node_id, name, cluster_address, client_address } = member;
    Peer { id: NodeId(node_id), name, cluster_address, client_address }
}
