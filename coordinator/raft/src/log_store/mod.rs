//! The durable Raft log of one member: its identity, hard state, entries and known peers.
//!
//! This is the data that must be on disk before a message may be sent. A store takes entries and hard state one batch at a time
//! and returns them in order. It must never serve data from memory that it was asked to make durable but did not. It never
//! repairs itself: a failed write or a damaged store is an error that stops the node. Every implementation passes the
//! `conformance` tests.

use raft::eraftpb::{Entry, HardState};
use stevedore_types::{Error, Result};

use crate::identity::Identity;

#[cfg(test)]
mod conformance;
mod durable_sync;
mod memory;
mod sled_store;

pub(crate) use durable_sync::{DurableDb, open_sled, sync_folder};
pub use memory::MemoryLogStore;
pub use sled_store::SledLogStore;

/// The position up to which the log has been compacted. Entries start after it, and its term is retained.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogStart {
    /// The index of the last compacted entry, or 0 if the log was never compacted.
    pub index: u64,
    pub term: u64,
}

/// The data to persist for one `Ready`. The entries replace the log from their first index onward.
#[derive(Debug, Default)]
pub struct LogWrite<'a> {
    /// Consecutive entries.
    pub entries: &'a [Entry],
    /// The hard state, if it changed.
    pub hard_state: Option<&'a HardState>,
}

/// Stores the log of one member.
pub trait LogStore: Send + 'static {
    /// Returns the identity of the member that owns this store, or `None` before bootstrap.
    ///
    /// # Errors
    /// Storage, if the store cannot be read.
    fn identity(&self) -> Result<Option<Identity>>;

    /// Durably initializes a new store with its identity, log start and first hard state.
    ///
    /// # Errors
    /// Already exists, if the store has an identity; storage, if it cannot be written.
    fn bootstrap(&mut self, identity: &Identity, start: LogStart, hard_state: &HardState) -> Result<()>;

    /// The hard state last written.
    ///
    /// # Errors
    /// Storage, if the store cannot be read.
    fn hard_state(&self) -> Result<HardState>;

    /// Where the log starts.
    fn start(&self) -> LogStart;

    /// The index of the last entry, or of the start if there is none.
    fn last_index(&self) -> u64;

    /// Returns the entries in `[low, high)`, stopping before their total size exceeds `max_bytes`. The first entry is always
    /// returned.
    ///
    /// # Errors
    /// Internal, if the range is not inside the log; storage, if the store cannot be read.
    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<Entry>>;

    /// The term of an entry between the start and the last index, both included.
    ///
    /// # Errors
    /// Internal, if the index is outside the log; storage, if the store cannot be read.
    fn term(&self, index: u64) -> Result<u64>;

    /// Writes entries and hard state atomically. If `sync` is set, they are durable on return.
    ///
    /// # Errors
    /// Internal, if the entries leave a gap or precede the start of the log; storage, if writing fails.
    fn write(&mut self, write: &LogWrite<'_>, sync: bool) -> Result<()>;

    /// Lets the store compress entries from now on. Versions below feature level 2 cannot read their commands.
    fn allow_compression(&mut self) {}

    /// Drops the whole log and starts it after `start`, atomically and durably.
    ///
    /// # Errors
    /// Storage, if writing fails.
    fn restart_at(&mut self, start: LogStart, hard_state: &HardState) -> Result<()>;

    /// Removes all entries up to and including `index`. Does nothing if `index` precedes the start of the log.
    ///
    /// # Errors
    /// Internal, if the index is beyond the last entry; storage, if writing fails.
    fn compact(&mut self, index: u64) -> Result<()>;

    /// Returns the recorded incarnation of a peer.
    ///
    /// # Errors
    /// Storage, if the store cannot be read.
    fn peer(&self, node_id: u64) -> Result<Option<String>>;

    /// Durably records the incarnation of a peer; `None` deletes the record.
    ///
    /// # Errors
    /// Storage, if writing fails.
    fn set_peer(&mut self, node_id: u64, incarnation: Option<&str>) -> Result<()>;
}

/// Checks that entries continue or overwrite the log without a gap.
fn check_continuity(entries: &[Entry], start: LogStart, last_index: u64) -> Result<()> {
    let Some(first) = entries.first() else { return Ok(()) };
    if first.index <= start.index {
        return Err(Error::internal(format!(
            "log entry {} precedes the start of the log at {}",
            first.index, start.index
        )));
    }
    if first.index > last_index + 1 {
        return Err(Error::internal(format!(
            "log entry {} would leave a gap after {last_index}",
            first.index
        )));
    }
    for pair in entries.windows(2) {
        if pair[1].index != pair[0].index + 1 {
            return Err(Error::internal(format!(
                "log entries {} and {} are not consecutive",
                pair[0].index, pair[1].index
            )));
        }
    }
    Ok(())
}

fn outside(what: &str, index: u64, start: LogStart, last_index: u64) -> Error {
    Error::internal(format!(
        "{what} {index} is outside the log, which runs from {} to {last_index}",
        start.index + 1
    ))
}

/// How much an entry counts against a size limit.
fn entry_size(entry: &Entry) -> u64 {
    (entry.data.len() + entry.context.len() + 32) as u64
}
