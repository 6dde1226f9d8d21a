//! Another key for the cluster's secrets: when it is taken, and the work of the leader that follows.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use stevedore_proto::v1;
use stevedore_state::command::Command;
use stevedore_state::jobs;
use stevedore_state::sealing::{SealingCommand, SealingKeys, sealing_keys, secrets};
use stevedore_state::view::ReadView;
use stevedore_storage::Store;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::agreement::agrees;
use super::source::add_key;
use super::{POLL_INTERVAL, changed, take_over};
use crate::cluster::leadership::while_leading;
use crate::cluster::replica::Replica;
use crate::jobs::planner::plan::JobPlan;
use crate::security::key_ring::{KeyRing, MISSING_KEY};

/// The feature level that knows which key seals.
const LEVEL: u32 = 1;
/// While something is left to do.
const GO_ON_AFTER: Duration = Duration::from_millis(500);
/// Statements that were on their way when the key changed have come to the state by then, milliseconds.
const SETTLED_AFTER_MS: i64 = 2_000;

/// Changes the key that secrets are sealed with.
#[derive(Clone)]
pub struct Sealing {
    pub(super) replica: Replica,
    pub(super) keys: Arc<KeyRing>,
    warehouse: Store,
    /// Where this coordinator keeps the keys that it makes itself; `None`: it was given them.
    key_file: Option<PathBuf>,
    /// One change is begun at a time.
    begins: Arc<Mutex<()>>,
}

/// What still lies under older keys.
#[derive(Debug, Default, PartialEq, Eq)]
struct Left {
    /// Running jobs have secrets under them.
    jobs: bool,
    /// Statements may be on their way that bring more.
    settling: bool,
    /// Objects whose secrets cannot be opened here.
    lost: BTreeSet<String>,
}

impl Sealing {
    /// Of this node's keys. `key_file` is where it keeps them, if it makes them itself; plans of jobs lie in the warehouse.
    pub fn new(replica: Replica, keys: Arc<KeyRing>, warehouse: Store, key_file: Option<PathBuf>) -> Self {
        Self { replica, keys, warehouse, key_file, begins: Arc::default() }
    }

    /// Has the newest key of all coordinators seal from now on. The leader seals everything else anew, in the background.
    /// Asked again, it changes nothing.
    ///
    /// # Errors
    /// Conflict, where the coordinators differ in their newest key; unavailable, where one does not answer; invalid input,
    /// where there is no other key than the one that seals.
    pub async fn rotate(&self) -> Result<v1::RotateSealingKeyResponse> {
        self.replica.require_level(LEVEL, "changing the sealing key")?;
        let _one_at_a_time = self.begins.lock().await;
        let used = self.used().await?;
        let is_alone = self.replica.peers().is_empty();
        let makes_key = self.key_file.as_ref().filter(|_| is_alone);
        // One that was made before, and not taken since the coordinator died, is as good as a new one.
        if let Some(file) = makes_key
            && used.older.is_empty()
            && self.keys.ids().first() == Some(&used.key_id)
        {
            self.keys.add(add_key(file)?);
        }
        let newest = self.newest_of_all().await?;
        if newest == used.key_id && self.keys.ids().len() == 1 {
            return Err(Error::invalid(format!("the coordinators have no sealing key other than {newest}"))
                .hint("start each with a new key before the old one: --sealing-key 'NEW OLD'"));
        }
        self.replica.propose(Command::Sealing(SealingCommand::Use { key_id: newest.clone() })).await?;
        take_over(&self.replica, &self.keys)?;
        let key_file = makes_key.map(|file| file.display().to_string()).unwrap_or_default();
        Ok(v1::RotateSealingKeyResponse { key_id: newest, key_file })
    }

    /// The keys in use. Where nobody has said which, or the one that sealed is lost, it is that of the majority.
    async fn used(&self) -> Result<SealingKeys> {
        let known = sealing_keys(&*self.replica.read().await?)?;
        if let Some(known) = known.filter(|known| self.keys.get(&known.key_id).is_some()) {
            return Ok(known);
        }
        if !agrees(self.replica.peers(), &self.keys).await? {
            return Err(Error::unavailable("too few coordinators have reported their sealing keys"));
        }
        let key_id = self.keys.sealing().id().to_owned();
        self.replica.propose(Command::Sealing(SealingCommand::Use { key_id })).await?;
        let known = sealing_keys(&*self.replica.read().await?)?;
        known.ok_or_else(|| Error::internal("the sealing key that was just set is missing"))
    }

    /// The newest key of this coordinator, if it is that of all others too.
    async fn newest_of_all(&self) -> Result<String> {
        let own = self.keys.ids();
        let peers = self.replica.peers();
        let answers = peers.hello().await;
        for peer in peers.all().into_iter().filter(|peer| peer.id != self.replica.id()) {
            let Some(answer) = answers.get(&peer.id) else {
                return Err(Error::unavailable(format!(
                    "coordinator '{}' does not respond, and must have the new sealing key",
                    peer.name
                ))
                .hint("start it, or remove it from the cluster: stevedore member remove"));
            };
            if answer.sealing_keys.first() != own.first() {
                return Err(Error::conflict(format!(
                    "the newest sealing key is not the same everywhere: coordinator '{}' has {}, and '{}' has {}",
                    peers.me().name,
                    own.join(", "),
                    peer.name,
                    answer.sealing_keys.join(", ")
                ))
                .hint("start each with the new key before the old one: --sealing-key 'NEW OLD'"));
            }
        }
        own.into_iter().next().ok_or_else(|| Error::internal("this coordinator has no sealing key"))
    }

    /// Seals secrets anew and retires older keys whenever this node leads, until shutdown.
    pub async fn keep(self, shutdown: CancellationToken) {
        let status = self.replica.status();
        while_leading(status, shutdown, move |term| {
            let sealing = self.clone();
            async move {
                tokio::select! {
                    () = term.cancelled() => {}
                    () = sealing.lead() => {}
                }
            }
        })
        .await;
    }

    async fn lead(&self) {
        let mut events = self.replica.events();
        let mut told = BTreeSet::new();
        loop {
            let pause = match self.reseal().await {
                Ok(Left { jobs: false, settling: false, lost }) => {
                    if !lost.is_empty() && lost != told {
                        let objects = Vec::from_iter(lost.iter().map(String::as_str)).join(", ");
                        tracing::warn!(
                            "secrets are encrypted with a sealing key that this coordinator does not have: \
                             {objects}; {MISSING_KEY}"
                        );
                    }
                    told = lost;
                    POLL_INTERVAL
                }
                Ok(_) => GO_ON_AFTER,
                Err(error) => {
                    tracing::debug!(%error, "could not re-encrypt secrets yet");
                    GO_ON_AFTER
                }
            };
            changed(&mut events, pause).await;
        }
    }

    /// Does what can be done now.
    async fn reseal(&self) -> Result<Left> {
        if self.replica.level()? < LEVEL {
            return Ok(Left::default());
        }
        let used = self.used().await?;
        if used.older.is_empty() {
            return Ok(Left::default());
        }
        take_over(&self.replica, &self.keys)?;
        let mut left = Left::default();
        let mut needed = BTreeSet::new();
        for (place, sealed) in secrets(&*self.replica.local())? {
            if sealed.key_id == used.key_id {
                continue;
            }
            let owner = place.owner();
            match self.keys.open(&owner, &sealed) {
                Ok(secret) => {
                    let nonce = sealed.nonce().to_owned();
                    let sealed = self.keys.seal(&owner, &secret)?;
                    let command = SealingCommand::Reseal { place, nonce, sealed };
                    self.replica.propose(Command::Sealing(command)).await?;
                }
                Err(_) => {
                    left.lost.insert(place.object());
                    needed.insert(sealed.key_id);
                }
            }
        }
        let of_jobs = self.keys_of_jobs(&*self.replica.local()).await?;
        left.jobs = used.older.iter().any(|key| of_jobs.contains_key(key));
        left.settling = self.replica.now_ms() < used.since_ms + SETTLED_AFTER_MS;
        needed.extend(of_jobs.into_keys());
        let older: Vec<String> = used.older.into_iter().filter(|key| !needed.contains(key)).collect();
        if !left.settling && !older.is_empty() {
            tracing::info!(
                key = used.key_id,
                ?older,
                "all secrets are re-encrypted: older keys are no longer needed"
            );
            let command = SealingCommand::Retire { key_id: used.key_id, older };
            self.replica.propose(Command::Sealing(command)).await?;
        }
        Ok(left)
    }

    /// The keys that secrets in the plans of running jobs are sealed with, each with the number of jobs.
    pub(super) async fn keys_of_jobs(&self, view: &dyn ReadView) -> Result<BTreeMap<String, u32>> {
        let mut found = BTreeMap::new();
        for id in jobs::live_jobs(view)? {
            for key in self.keys_of_job(view, id).await? {
                *found.entry(key).or_default() += 1;
            }
        }
        Ok(found)
    }

    async fn keys_of_job(&self, view: &dyn ReadView, id: JobId) -> Result<BTreeSet<String>> {
        let Some(spec) = jobs::job_spec(view, id)? else { return Ok(BTreeSet::new()) };
        match JobPlan::load(&spec.plan, &self.warehouse).await {
            Ok(plan) => Ok(plan.sources().into_iter().flat_map(|source| source.sealing_keys()).collect()),
            // It has ended meanwhile, and its plan is gone.
            Err(_) if !jobs::live_jobs(&*self.replica.local())?.contains(&id) => Ok(BTreeSet::new()),
            Err(error) => Err(error),
        }
    }
}
