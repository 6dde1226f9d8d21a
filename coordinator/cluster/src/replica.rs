//! The coordinator's interface to the replicated state: typed proposals from any node, linearizable or local reads, and events.
//!
//! A proposal is retried until its outcome is known. It is sent to the current leader, always under the same (proposer,
//! sequence), so a retry can never apply it twice. It fails with `unavailable` if it was certainly not applied, and with
//! `outcome unknown` if it may have been.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use stevedore_raft::{Event as RaftEvent, ProposeError, RaftHandle, Role};
use stevedore_server::timer::Timer;
use stevedore_state::catalog::external::ExternalCommand;
use stevedore_state::command::{Command, Envelope};
use stevedore_state::jobs::{self, Job};
use stevedore_state::keyed::KeyedCommand;
use stevedore_state::level::feature_level;
use stevedore_state::pipes::PipeCommand;
use stevedore_state::result::CommandResult;
use stevedore_state::statements::{StatementCommand, StatementKey};
use stevedore_state::transactions::TransactionCommand;
use stevedore_state::view::ReadView;
use stevedore_types::clock::Clock;
use stevedore_types::diagnostic::Code;
use stevedore_types::feature_level::{KNOWN_LEVEL, RELEASED_LEVEL, first_version};
use stevedore_types::ids::{JobId, NodeId};
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use crate::peers::Peers;
use crate::proposal::{Proposal, TypedResult, unexpected};
use crate::read_set::{ReadSet, ReadSets, Written, with_tracking};

/// How long a proposal is retried.
const PROPOSAL_RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a new job may take to appear in this node's state.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a read or a proposal waits for an older state to be migrated.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// How long a statement waits for its checkpoint. It succeeds either way, since it has been applied.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(5);

/// This node's view of the group.
#[derive(Clone)]
pub struct Replica {
    inner: Arc<Inner>,
}

struct Inner {
    handle: RaftHandle,
    peers: Arc<Peers>,
    proposer: String,
    sequence: AtomicU64,
    timer: Timer,
    read_sets: Arc<ReadSets>,
    /// The feature level when it was last read from the state. It never decreases.
    level: AtomicU32,
    checkpoint_requests: OnceLock<mpsc::UnboundedSender<oneshot::Sender<()>>>,
}

impl Replica {
    /// Wraps a running Raft node.
    pub fn new(handle: RaftHandle, peers: Arc<Peers>, clock: Arc<dyn Clock>) -> Self {
        let inner = Inner {
            handle,
            peers,
            proposer: Uuid::new_v4().simple().to_string(),
            sequence: AtomicU64::new(1),
            timer: Timer::new(clock),
            read_sets: Arc::default(),
            level: AtomicU32::new(0),
            checkpoint_requests: OnceLock::new(),
        };
        let replica = Self { inner: Arc::new(inner) };
        replica.forward_events();
        replica
    }

    fn forward_events(&self) {
        let mut applied = self.inner.handle.events();
        let read_sets = self.inner.read_sets.clone();
        let replica = Arc::downgrade(&self.inner);
        tokio::spawn(async move {
            while let Some(event) = applied.next().await {
                match event {
                    RaftEvent::Applied { index, event } => {
                        read_sets.note_writes(index, Written::from_event(event));
                    }
                    RaftEvent::ReadStateAgain => {
                        if let Some(replica) = replica.upgrade() {
                            read_sets.note_gap(replica.handle.state_view().applied());
                        }
                    }
                }
            }
        });
    }

    /// The feature level of the state. Features above it are neither proposed nor requested from workers.
    pub fn level(&self) -> Result<u32> {
        let known = self.inner.level.load(Ordering::Relaxed);
        if known >= KNOWN_LEVEL {
            return Ok(known);
        }
        let level = feature_level(&*self.local())?;
        self.inner.level.store(level, Ordering::Relaxed);
        Ok(level)
    }

    /// Checks that the cluster's feature level allows what a user requests.
    ///
    /// # Errors
    /// Unsupported while some coordinator does not support the level.
    pub fn require_level(&self, level: u32, what: &str) -> Result<()> {
        let current = self.level()?;
        if level <= current {
            return Ok(());
        }
        Err(Error::not_supported(format!(
            "{what} is new in Stevedore {}, and not all coordinators of the cluster are known to support it",
            first_version(level)
        ))
        .diagnosed(Code::FEATURE_LEVEL)
        .hint("upgrade and start all coordinators; system.members shows their versions")
        .retryable(true))
    }

    /// Waits until the state has the level of the previous release. Nothing is served, scheduled or proposed below it.
    pub(crate) async fn migrated(&self) {
        while !self.is_migrated() {
            match self.watch(feature_level) {
                Ok((level, _)) if level >= RELEASED_LEVEL => return,
                Ok((_, reads)) => reads.changed_within(MIGRATION_TIMEOUT).await,
                Err(_) => tokio::time::sleep(RETRY_AFTER).await,
            }
        }
    }

    fn is_migrated(&self) -> bool {
        self.level().is_ok_and(|level| level >= RELEASED_LEVEL)
    }

    async fn require_migrated(&self) -> Result<()> {
        if self.is_migrated() {
            return Ok(());
        }
        timeout(MIGRATION_TIMEOUT, self.migrated()).await.map_err(|_| {
            Error::unavailable("the cluster's data has not been migrated to this version yet").hint(format!(
                "if a coordinator is older than {}, stop all processes, and start them with this version",
                first_version(RELEASED_LEVEL)
            ))
        })
    }

    /// Proposes a command and waits for its result. A rejection is returned as an error.
    ///
    /// # Errors
    /// The rejection; unavailable; outcome unknown; internal for a command above the cluster's feature level.
    pub async fn propose(&self, command: Command) -> Result<CommandResult> {
        self.submit(command).await.into_result()
    }

    /// [`Replica::propose`] for a caller that has written files for the command and must know whether to keep them.
    pub async fn submit(&self, command: Command) -> Proposal {
        let sequence = self.inner.sequence.fetch_add(1, Ordering::Relaxed);
        self.submit_as(self.inner.proposer.clone(), sequence, command).await
    }

    /// Proposes a statement's command. If the statement has run before, the outcome has its first result instead.
    pub async fn submit_statement(&self, statement: StatementKey, command: Command) -> Proposal {
        if let Err(error) = self.require_level(command.level(), "an option of the statement") {
            return Proposal::NotApplied(Err(error));
        }
        self.submit(Command::Statement(StatementCommand::Run { statement, command: Box::new(command) })).await
    }

    /// [`Replica::propose`] for a command whose result has a known type.
    pub async fn propose_for<T: TypedResult>(&self, command: Command) -> Result<T> {
        let name = command.name();
        T::of(self.propose(command).await?).map_err(|other| unexpected(name, &other))
    }

    pub(crate) async fn submit_as(&self, proposer: String, sequence: u64, command: Command) -> Proposal {
        let name = command.name();
        if !matches!(command, Command::RaiseLevel { .. })
            && let Err(error) = self.require_migrated().await
        {
            return Proposal::NotApplied(Err(error));
        }
        let needs_checkpoint = needs_checkpoint(&command);
        let proposal = match self.encode(proposer, sequence, command) {
            Ok(bytes) => retry(name, || self.propose_once(bytes.clone())).await,
            Err(error) => Proposal::NotApplied(Err(error)),
        };
        if needs_checkpoint && matches!(proposal, Proposal::Applied(_)) {
            self.wait_for_checkpoint().await;
        }
        proposal
    }

    /// Requests to write a checkpoint to the warehouse and then reply. Only the first caller receives any.
    pub fn checkpoint_requests(&self) -> mpsc::UnboundedReceiver<oneshot::Sender<()>> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let _ = self.inner.checkpoint_requests.set(sender);
        receiver
    }

    /// Requests a checkpoint, and waits a limited time for it.
    pub async fn wait_for_checkpoint(&self) {
        let (request, written) = oneshot::channel();
        if self.inner.checkpoint_requests.get().is_some_and(|requests| requests.send(request).is_ok()) {
            let _ = timeout(CHECKPOINT_TIMEOUT, written).await;
        }
    }

    fn encode(&self, proposer: String, sequence: u64, command: Command) -> Result<Bytes> {
        let name = command.name();
        let level = self.level()?;
        if command.level() > level {
            return Err(Error::internal(format!(
                "command {name} requires feature level {}, but the cluster is at level {level}",
                command.level()
            )));
        }
        let envelope = Envelope { proposer, sequence, time_ms: self.now_ms(), command };
        envelope.encode().map(Bytes::from)
    }

    async fn propose_once(&self, bytes: Bytes) -> Result<Bytes> {
        match self.inner.handle.propose(bytes.clone()).await {
            Ok(applied) => Ok(applied.result),
            Err(ProposeError::NotLeader { leader: Some(leader) }) if leader != self.inner.handle.id() => {
                self.inner.peers.propose(leader, bytes).await
            }
            Err(error) => Err(propose_error(error)),
        }
    }

    /// Proposes on this node without forwarding. Serves proposals that other coordinators forward to the leader.
    ///
    /// # Errors
    /// Unavailable if this node is not the leader.
    pub async fn propose_locally(&self, bytes: Bytes) -> Result<(Bytes, u64)> {
        let applied = self.inner.handle.propose(bytes).await.map_err(propose_error)?;
        Ok((applied.result, applied.index))
    }

    /// A linearizable read: waits for a ReadIndex round.
    ///
    /// # Errors
    /// Unavailable if no leader responds in time, or while the state is not [migrated](Self::migrated).
    pub async fn read(&self) -> Result<Arc<dyn ReadView>> {
        self.inner.handle.read_index().await?;
        self.require_migrated().await?;
        Ok(self.local())
    }

    /// The state as applied on this node, which may be stale.
    pub fn local(&self) -> Arc<dyn ReadView> {
        let view = self.inner.handle.state_view();
        let log_index = view.applied();
        with_tracking(view, log_index)
    }

    /// Runs `work`, and records what is read from the views that it opens. Tasks that it spawns are not tracked.
    pub async fn track<T>(&self, work: impl Future<Output = T>) -> (T, ReadSet) {
        self.inner.read_sets.track(work).await
    }

    /// Like [`Self::local`], with the log index of the view and a read set of its own.
    pub fn watched_view(&self) -> (Arc<dyn ReadView>, u64, ReadSet) {
        let view = self.inner.handle.state_view();
        let log_index = view.applied();
        let (view, reads) = self.inner.read_sets.watch(view, log_index);
        (view, log_index, reads)
    }

    /// Reads the local state, and returns what signals that the result may have changed.
    pub fn watch<T>(&self, read: impl FnOnce(&dyn ReadView) -> Result<T>) -> Result<(T, ReadSet)> {
        let (view, _, reads) = self.watched_view();
        Ok((read(&*view)?, reads))
    }

    /// Waits until the job has ended or is in doubt, or its rows are in the table or in its transaction's version of the table.
    ///
    /// # Errors
    /// Unavailable if the job does not appear in this node's state.
    pub async fn wait_for_job(&self, id: JobId) -> Result<Job> {
        let created = Instant::now();
        loop {
            let (job, reads) = self.watch(|view| jobs::job(view, id))?;
            match job {
                Some(job) if job.phase.is_ended() || job.prepared || job.doubt().is_some() => {
                    let spec = jobs::job_spec(&*self.local(), id)?;
                    if job.phase.is_committed() && spec.is_some_and(|spec| !spec.consumes.is_empty()) {
                        self.wait_for_checkpoint().await;
                    }
                    return Ok(job);
                }
                None if created.elapsed() > CATCH_UP_TIMEOUT => {
                    return Err(Error::unavailable(format!(
                        "job {id} is not known here; this coordinator lags behind"
                    )));
                }
                _ => {}
            }
            reads.changed_within(CATCH_UP_TIMEOUT).await;
        }
    }

    /// The Raft role, leader, term and indexes.
    pub fn status(&self) -> watch::Receiver<stevedore_raft::Status> {
        self.inner.handle.status()
    }

    pub fn is_leader(&self) -> bool {
        self.inner.handle.status().borrow().role == Role::Leader
    }

    /// The leader, if one is known.
    pub fn leader(&self) -> Option<NodeId> {
        self.inner.handle.status().borrow().leader
    }

    /// The links to the other coordinators.
    pub fn peers(&self) -> &Peers {
        &self.inner.peers
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.inner.handle.id()
    }

    /// The Raft node itself, for the services of the cluster port.
    pub fn handle(&self) -> &RaftHandle {
        &self.inner.handle
    }

    /// The time of the clock that timestamps commands.
    pub fn now_ms(&self) -> i64 {
        self.clock().now_ms()
    }

    /// The time of day without the time that a test has skipped. For limits on running work, such as leases.
    pub fn real_now_ms(&self) -> i64 {
        self.clock().to_real_ms(self.now_ms())
    }

    pub fn clock(&self) -> &dyn Clock {
        self.inner.timer.clock()
    }

    /// For waits and deadlines that follow the clock.
    pub fn timer(&self) -> &Timer {
        &self.inner.timer
    }
}

/// Whether a restore could not tell from the tables' own files that the command was applied.
fn needs_checkpoint(mut command: &Command) -> bool {
    while let Command::Owned { command: inner, .. }
    | Command::Sponsored { command: inner, .. }
    | Command::Statement(StatementCommand::Run { command: inner, .. }) = command
    {
        command = inner;
    }
    if let Command::External(ExternalCommand::Commit { created, changed })
    | Command::CommitWithWarnings { created, changed, .. } = command
    {
        return created.len() + changed.len() > 1;
    }
    matches!(
        command,
        Command::Stream(_)
            | Command::Redefine(_)
            | Command::Keyed(
                KeyedCommand::Create { .. } | KeyedCommand::SetOptions { .. } | KeyedCommand::Detach { .. }
            )
            | Command::Pipe(
                PipeCommand::Create { .. } | PipeCommand::Alter { .. } | PipeCommand::Drop { .. }
            )
            | Command::Transaction(TransactionCommand::Commit { .. })
    )
}

/// Repeats `attempt` until the state returns a result, an error is permanent, or the time is up.
async fn retry<F: Future<Output = Result<Bytes>>>(name: &str, attempt: impl Fn() -> F) -> Proposal {
    let deadline = Instant::now() + PROPOSAL_RETRY_TIMEOUT;
    let mut in_doubt = false;
    loop {
        let error = match attempt().await.map(|bytes| CommandResult::decode(&bytes)) {
            Ok(Ok(result)) => return Proposal::of_result(result, in_doubt),
            // The command is in the log, but its result is unreadable.
            Ok(Err(error)) => return Proposal::of_error(name, error, true),
            Err(error) => error,
        };
        match error.kind() {
            ErrorKind::OutcomeUnknown => in_doubt = true,
            ErrorKind::Unavailable => {}
            _ => return Proposal::of_error(name, error, in_doubt),
        }
        if Instant::now() >= deadline {
            let unsent = Error::unavailable(format!("command {name} could not be proposed: {error}"));
            return Proposal::of_error(name, if in_doubt { error } else { unsent }, in_doubt);
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

fn propose_error(error: ProposeError) -> Error {
    match error {
        ProposeError::OutcomeUnknown { .. } => Error::outcome_unknown(error.to_string()),
        ProposeError::WrongSize { .. } => Error::exhausted(error.to_string()),
        ProposeError::NotLeader { .. } | ProposeError::Dropped { .. } | ProposeError::Stopped => {
            Error::unavailable(error.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use parking_lot::Mutex;

    use super::*;

    async fn outcome(attempts: Vec<Result<Bytes>>) -> Proposal {
        let attempts = Mutex::new(attempts.into_iter());
        retry("test", || std::future::ready(attempts.lock().next().unwrap())).await
    }

    fn is_unknown(proposal: &Proposal) -> bool {
        matches!(proposal, Proposal::Unknown(Err(error)) if error.kind() == ErrorKind::OutcomeUnknown)
    }

    #[tokio::test]
    async fn an_error_after_an_attempt_in_doubt_leaves_the_outcome_unknown() {
        let (unsent, lost) = (Error::unavailable("no leader"), Error::outcome_unknown("leadership was lost"));
        let denied = Error::denied("another cluster");
        let certain = outcome(vec![Err(unsent.clone()), Err(denied.clone())]).await;
        assert_eq!(certain, Proposal::NotApplied(Err(denied.clone())));
        assert!(is_unknown(&outcome(vec![Err(lost.clone()), Err(unsent), Err(denied)]).await));
        let done = Ok(CommandResult::Done.encode().unwrap().into());
        assert_eq!(outcome(vec![Err(lost), done]).await, Proposal::Applied(CommandResult::Done));
    }

    #[tokio::test]
    async fn an_unreadable_result_leaves_the_outcome_unknown() {
        assert!(is_unknown(&outcome(vec![Ok(Bytes::from_static(b"?"))]).await));
    }
}
