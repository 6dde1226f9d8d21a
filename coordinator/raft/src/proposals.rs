//! Tracks in-flight proposals and defines their possible outcomes.

use std::collections::HashMap;

use bytes::Bytes;
use stevedore_types::ids::NodeId;
use stevedore_types::{Error, ErrorKind};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// The result of a committed and applied proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposed {
    /// The log index that it was applied at.
    pub index: u64,
    /// The value that the state machine returned.
    pub result: Bytes,
}

/// Why a proposal has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Not proposed because this node is not the leader. Guaranteed to have no effect.
    #[error("this node is not the leader{}", match leader { Some(id) => format!("; the leader is node {id}"), None => "; no leader is known".to_owned() })]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// Not proposed, for the given reason. Guaranteed to have no effect; a retry may succeed.
    #[error("the proposal was dropped: {reason}")]
    Dropped { reason: String },
    /// Proposed, but then leadership was lost or the node stopped. It may or may not take effect; read the state to find out.
    #[error("the outcome of the proposal is unknown: {reason}")]
    OutcomeUnknown { reason: String },
    /// Not proposed because the command is empty or too large for a log entry.
    #[error("a command of {bytes} bytes cannot be proposed: it must have 1 to {limit} bytes")]
    WrongSize { bytes: usize, limit: usize },
    /// Not proposed: the node has stopped.
    #[error("the node has stopped")]
    Stopped,
}

impl ProposeError {
    pub(crate) fn dropped(reason: impl Into<String>) -> Self {
        Self::Dropped { reason: reason.into() }
    }

    pub(crate) fn unknown(reason: impl Into<String>) -> Self {
        Self::OutcomeUnknown { reason: reason.into() }
    }

    /// Whether the proposal is guaranteed to have no effect, now or later.
    pub fn is_certainly_without_effect(&self) -> bool {
        !matches!(self, Self::OutcomeUnknown { .. })
    }
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        let kind = match &error {
            ProposeError::NotLeader { .. } | ProposeError::Dropped { .. } | ProposeError::Stopped => {
                ErrorKind::Unavailable
            }
            ProposeError::OutcomeUnknown { .. } => ErrorKind::OutcomeUnknown,
            ProposeError::WrongSize { .. } => ErrorKind::InvalidInput,
        };
        Self::new(kind, error.to_string())
    }
}

pub(crate) type ProposeReply = oneshot::Sender<Result<Proposed, ProposeError>>;

/// A proposal that has not been appended to the log yet.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) command: Bytes,
    pub(crate) reply: ProposeReply,
    pub(crate) permit: Option<OwnedSemaphorePermit>,
}

struct Pending {
    term: u64,
    reply: ProposeReply,
    _permit: Option<OwnedSemaphorePermit>,
}

/// The proposals of the current run of this node, keyed by entry context. A context is a random run id plus a sequence number,
/// so entries from other nodes or earlier runs never match.
pub(crate) struct Proposals {
    run: [u8; 16],
    next: u64,
    pending: HashMap<u64, Pending>,
}

impl Proposals {
    pub(crate) fn new(run: [u8; 16]) -> Self {
        Self { run, next: 0, pending: HashMap::new() }
    }

    /// Returns a context for the next entry. Call `insert` once the entry is in the log.
    pub(crate) fn next_context(&mut self) -> (u64, Vec<u8>) {
        self.next += 1;
        (self.next, [self.run.as_slice(), &self.next.to_be_bytes()].concat())
    }

    pub(crate) fn insert(
        &mut self,
        sequence: u64,
        term: u64,
        reply: ProposeReply,
        permit: Option<OwnedSemaphorePermit>,
    ) {
        self.pending.insert(sequence, Pending { term, reply, _permit: permit });
    }

    /// Returns the sequence number of a context, if the entry was proposed here and is still pending.
    pub(crate) fn waiting(&self, context: &[u8]) -> Option<u64> {
        let sequence = context.strip_prefix(self.run.as_slice())?.try_into().ok().map(u64::from_be_bytes)?;
        self.pending.contains_key(&sequence).then_some(sequence)
    }

    pub(crate) fn resolve(&mut self, sequence: u64, outcome: Result<Proposed, ProposeError>) {
        if let Some(pending) = self.pending.remove(&sequence) {
            // The caller may be gone.
            let _ = pending.reply.send(outcome);
        }
    }

    /// Fails every proposal with an unknown outcome, except those made in the term `still_leading_in`.
    pub(crate) fn give_up(&mut self, still_leading_in: Option<u64>, reason: &str) {
        let lost: Vec<u64> = self
            .pending
            .iter()
            .filter(|(_, pending)| Some(pending.term) != still_leading_in)
            .map(|(sequence, _)| *sequence)
            .collect();
        for sequence in lost {
            self.resolve(sequence, Err(ProposeError::unknown(reason)));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }
}
