//! Opens a node's stores, checks that they belong to the node and to each other, and creates them on the first start.

use std::path::Path;

use super::*;

/// Enough to read one record.
const MIN_CACHE: u64 = 1 << 20;

/// The stores of one node.
pub struct Stores {
    pub log: Box<dyn LogStore>,
    /// The applied state.
    pub state: StateStore,
    pub snapshots: SnapshotFolder,
}

impl Stores {
    /// Opens the stores in the configured directory, or in memory if there is none.
    ///
    /// # Errors
    /// Not found, if the start mode requires an existing store and there is none; bad data, if a store is damaged; conflict, if
    /// another process uses it.
    pub fn open(config: &NodeConfig, start: Start) -> Result<Self> {
        let Some(folder) = &config.data_dir else {
            return Ok(Self {
                log: Box::new(MemoryLogStore::new()),
                state: StateStore::memory(),
                snapshots: SnapshotFolder::temporary()?,
            });
        };
        if start == Start::Open && !folder.join("log").exists() {
            return Err(no_store(config));
        }
        Ok(Self {
            log: Box::new(SledLogStore::open(&folder.join("log"), config.log_cache_bytes)?),
            state: StateStore::open(&folder.join("state"), config.state_cache_bytes)?,
            snapshots: SnapshotFolder::open(&folder.join("snapshots"))?,
        })
    }
}

/// Returns the identity of the store in a data directory, or `None` if there is no store. The store must not be open elsewhere.
///
/// # Errors
/// Bad data, if it is damaged; conflict, if another process uses it.
pub fn stored_identity(folder: &Path) -> Result<Option<Identity>> {
    let log = folder.join("log");
    if !log.exists() {
        return Ok(None);
    }
    SledLogStore::open(&log, MIN_CACHE)?.identity()
}

fn describe_location(config: &NodeConfig) -> String {
    match &config.data_dir {
        Some(folder) => format!("the data directory '{}'", folder.display()),
        None => "the in-memory store".to_owned(),
    }
}

fn no_store(config: &NodeConfig) -> Error {
    Error::not_found(format!("{} contains no store for node {}", describe_location(config), config.id)).hint(
        "to create a new cluster, bootstrap it explicitly; a member that lost its disk must join again as a \
         new member, under a new id",
    )
}

/// Checks the identity and the state, or creates them on the first start. Returns the member's identity.
pub(super) fn prepare(
    config: &NodeConfig,
    start: Start,
    log: &mut dyn LogStore,
    state: &StateStore,
) -> Result<Identity> {
    match (log.identity()?, start) {
        (None, Start::Open) => Err(no_store(config)),
        (Some(_), Start::Bootstrap | Start::Join) => Err(Error::already_exists(format!(
            "{} already contains a member's store",
            describe_location(config)
        ))
        .hint("to use the existing store, start without bootstrapping or joining")),
        (None, Start::Bootstrap | Start::OpenOrBootstrap) => {
            let voters = config.founding_voters()?;
            let membership = Membership { voters: voters.clone(), ..Membership::default() };
            // Every initial member starts with the same entry already applied, so that the empty log of a member that joins
            // later is never mistaken for a matching one.
            create(config, log, state, voters, membership, 1)
        }
        (None, Start::Join) => create(config, log, state, Vec::new(), Membership::default(), 0),
        (Some(identity), Start::Open | Start::OpenOrBootstrap) => {
            check_identity(config, start, &identity)?;
            check_state(config, log, state, &identity)?;
            Ok(identity)
        }
    }
}

fn create(
    config: &NodeConfig,
    log: &mut dyn LogStore,
    state: &StateStore,
    voters: Vec<u64>,
    membership: Membership,
    first: u64,
) -> Result<Identity> {
    let meta = state.meta();
    if meta.applied > 1 {
        return Err(Error::conflict(format!("{} contains a state but no log", describe_location(config))).hint(
            "the log was lost: move the remaining files away and join the cluster again as a new member, or \
             restore all of them from a backup",
        ));
    }
    let mut identity = Identity::generate(&config.cluster_id, config.id.0, voters);
    if let Some(incarnation) = &config.incarnation {
        identity.incarnation.clone_from(incarnation);
    }
    let stamped = StateMeta {
        incarnation: identity.incarnation.clone(),
        applied: first,
        applied_term: first,
        membership,
        ..StateMeta::default()
    };
    // Use an installation, because an interrupted attempt may have left a state at the same index.
    state.begin_install().finish(stamped)?;
    // Write the identity last, because it marks the member as created.
    let hard_state = HardState { term: first, commit: first, ..HardState::default() };
    log.bootstrap(&identity, LogStart { index: first, term: first }, &hard_state)?;
    Ok(identity)
}

fn check_identity(config: &NodeConfig, start: Start, identity: &Identity) -> Result<()> {
    if identity.cluster_id != config.cluster_id || identity.node_id != config.id.0 {
        return Err(Error::conflict(format!(
            "{} belongs to node {} of cluster '{}', not to node {} of cluster '{}'",
            describe_location(config),
            identity.node_id,
            identity.cluster_id,
            config.id,
            config.cluster_id
        ))
        .hint("check the data directory, the node id and the cluster id"));
    }
    if start == Start::OpenOrBootstrap
        && !identity.bootstrap_voters.is_empty()
        && config.founding_voters()? != identity.bootstrap_voters
    {
        return Err(Error::conflict(format!(
            "{} was bootstrapped with the voters {:?}, not {:?}",
            describe_location(config),
            identity.bootstrap_voters,
            config.voters.iter().map(|v| v.0).collect::<Vec<_>>()
        ))
        .hint(
            "add and remove members while the cluster is running; the bootstrap voters cannot be changed",
        ));
    }
    Ok(())
}

/// The state may lag behind the log, which is made durable first. It may be ahead only if a snapshot was installed and the log
/// had not yet been reset to match.
fn check_state(
    config: &NodeConfig,
    log: &mut dyn LogStore,
    state: &StateStore,
    identity: &Identity,
) -> Result<()> {
    let meta = state.meta();
    let lost = |what: String| {
        Err(Error::bad_data(format!("{} is damaged: {what}", describe_location(config))).hint(
            "it is not repaired automatically: move it away and join the cluster again as a new member, or \
             restore all of it from a backup",
        ))
    };
    if meta.incarnation != identity.incarnation {
        return lost("log and state belong to different members".to_owned());
    }
    let start = log.start();
    let last = log.last_index();
    let mut hard_state = log.hard_state()?;
    if meta.applied < start.index {
        return lost(format!(
            "the state ends at log entry {}, but the log begins after {}",
            meta.applied, start.index
        ));
    }
    let follows = meta.applied <= last && log.term(meta.applied)? == meta.applied_term;
    if !follows {
        if meta.installed != meta.applied || meta.applied == 0 {
            return lost(format!(
                "the state is at log entry {} of term {}, which the log (up to {last}) does not have",
                meta.applied, meta.applied_term
            ));
        }
        hard_state.commit = meta.applied;
        if hard_state.term < meta.applied_term {
            hard_state.term = meta.applied_term;
            hard_state.vote = 0;
        }
        return log.restart_at(LogStart { index: meta.applied, term: meta.applied_term }, &hard_state);
    }
    if hard_state.commit < meta.applied {
        // The commit index need not be durable: everything that was applied was committed.
        hard_state.commit = meta.applied;
        log.write(&crate::log_store::LogWrite { entries: &[], hard_state: Some(&hard_state) }, true)?;
    }
    Ok(())
}
