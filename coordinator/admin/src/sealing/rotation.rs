//! Sealing key rotation: activating a new key, and the leader's re-encryption of secrets afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::background::untracked;
use stevedore_cluster::leadership::while_leading;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::key_ring::{KeyRing, MISSING_KEY};
use stevedore_jobs::planner::plan::JobPlan;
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
use super::{POLL_INTERVAL, take_over};

/// The delay between rounds while work remains.
const NEXT_ROUND_DELAY: Duration = Duration::from_millis(500);
/// Statements that were in flight when the key changed have reached the state after this long.
const SETTLED_AFTER_MS: i64 = 2_000;

/// Rotates the key that encrypts secrets.
#[derive(Clone)]
pub struct Sealing {
    pub(super) replica: Replica,
    pub(super) keys: Arc<KeyRing>,
    warehouse: Store,
    /// The file for the keys that this coordinator generates itself; `None` if its keys were configured.
    key_file: Option<PathBuf>,
    /// Ensures that only one rotation begins at a time.
    begins: Arc<Mutex<()>>,
}

/// What is still encrypted with older keys.
#[derive(Debug, Default, PartialEq, Eq)]
struct PendingRotation {
    /// Running jobs have secrets that use them.
    jobs: bool,
    /// In-flight statements may add more such secrets.
    settling: bool,
    /// Objects whose secrets this coordinator cannot decrypt.
    lost: BTreeSet<String>,
}

impl Sealing {
    /// `key_file` is where this node stores its keys, if it generates them itself. `warehouse` is needed to read the plans of
    /// jobs.
    pub fn new(replica: Replica, keys: Arc<KeyRing>, warehouse: Store, key_file: Option<PathBuf>) -> Self {
        Self { replica, keys, warehouse, key_file, begins: Arc::default() }
    }

    /// Activates the newest key, which all coordinators must have. The leader re-encrypts existing secrets in the background.
    /// Repeating the request changes nothing.
    ///
    /// # Errors
    /// Conflict if the coordinators differ in their newest key; unavailable if one does not respond; invalid input if there is
    /// no
    /// key other than the active one.
    pub async fn rotate(&self) -> Result<v1::RotateSealingKeyResponse> {
        let _one_at_a_time = self.begins.lock().await;
        let used = self.used().await?;
        let is_alone = self.replica.peers().is_empty();
        let makes_key = self.key_file.as_ref().filter(|_| is_alone);
        // Reuse a key that was generated earlier but never activated because the coordinator died.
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

    /// The keys in use. If the state records none, or the active key is lost, the majority's key is used.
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

    /// This coordinator's newest key, provided that it is also the newest on all others.
    async fn newest_of_all(&self) -> Result<String> {
        let own = self.keys.ids();
        let peers = self.replica.peers();
        let responses = peers.hello().await;
        for peer in peers.all().into_iter().filter(|peer| peer.id != self.replica.id()) {
            let Some(response) = responses.get(&peer.id) else {
                return Err(Error::unavailable(format!(
                    "coordinator '{}' does not respond, and must have the new sealing key",
                    peer.name
                ))
                .hint("start it, or remove it from the cluster: stevedore member remove"));
            };
            if response.sealing_keys.first() != own.first() {
                return Err(Error::conflict(format!(
                    "the newest sealing key is not the same everywhere: coordinator '{}' has {}, and '{}' has {}",
                    peers.me().name,
                    own.join(", "),
                    peer.name,
                    response.sealing_keys.join(", ")
                ))
                .hint("start each with the new key before the old one: --sealing-key 'NEW OLD'"));
            }
        }
        own.into_iter().next().ok_or_else(|| Error::internal("this coordinator has no sealing key"))
    }

    /// Re-encrypts secrets and retires older keys whenever this node is the leader, until shutdown.
    pub async fn keep(self, shutdown: CancellationToken) {
        let leader = self.replica.clone();
        while_leading(leader, shutdown, move |term| {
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
        let mut reported = BTreeSet::new();
        loop {
            let (result, reads) = self.replica.track(self.take_step()).await;
            let pause = match result {
                Ok(PendingRotation { jobs: false, settling: false, lost }) => {
                    if !lost.is_empty() && lost != reported {
                        let objects = Vec::from_iter(lost.iter().map(String::as_str)).join(", ");
                        tracing::warn!(
                            "secrets are encrypted with a sealing key that this coordinator does not have: \
                             {objects}; {MISSING_KEY}"
                        );
                    }
                    reported = lost;
                    POLL_INTERVAL
                }
                Ok(_) => NEXT_ROUND_DELAY,
                Err(error) => {
                    tracing::debug!(%error, "could not re-encrypt secrets yet");
                    NEXT_ROUND_DELAY
                }
            };
            reads.changed_within(pause).await;
        }
    }

    /// Only a change of the keys wakes the next step early, because the secrets are spread over the whole state.
    async fn take_step(&self) -> Result<PendingRotation> {
        sealing_keys(&*self.replica.local())?;
        untracked(self.reseal()).await
    }

    /// Re-encrypts what it can now, and returns what remains.
    async fn reseal(&self) -> Result<PendingRotation> {
        let used = self.used().await?;
        if used.older.is_empty() {
            return Ok(PendingRotation::default());
        }
        take_over(&self.replica, &self.keys)?;
        let mut left = PendingRotation::default();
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

    /// The keys that encrypt secrets in the plans of running jobs, each with its number of jobs.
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
            // The job has ended in the meantime, and its plan is gone.
            Err(_) if !jobs::live_jobs(&*self.replica.local())?.contains(&id) => Ok(BTreeSet::new()),
            Err(error) => Err(error),
        }
    }
}
