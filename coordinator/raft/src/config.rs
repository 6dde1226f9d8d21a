//! Node configuration.

use std::path::PathBuf;
use std::time::Duration;

use stevedore_types::ids::NodeId;
use stevedore_types::{Error, Result};

/// How to treat the data directory at startup. No mode ever replaces an existing store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// The normal restart: the store must already exist, so a voter that lost its disk fails to start.
    Open,
    /// Creates the store of an initial member, and fails if a store exists. Used once in a cluster's life, on every initial
    /// member, with the same voters.
    Bootstrap,
    /// Opens the store if it exists. Otherwise bootstraps, but only into an empty directory. For single nodes and tests only: a
    /// voter of a larger cluster that lost its disk must not vote again.
    OpenOrBootstrap,
    /// Creates an empty store for a member that the cluster adds later. Fails if a store exists.
    Join,
}

/// The configuration of one node. Start from [`NodeConfig::new`].
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// Must be at least 1.
    pub id: NodeId,
    pub cluster_id: String,
    /// The initial voters, used with [`Start::Bootstrap`] and [`Start::OpenOrBootstrap`].
    pub voters: Vec<NodeId>,
    /// Identifies the disk when a new store is created; `None` picks a random value. Must never be reused.
    pub incarnation: Option<String>,
    /// Where the log, state and snapshots are stored; `None` keeps everything in memory.
    pub data_dir: Option<PathBuf>,
    /// The length of a tick.
    pub tick: Duration,
    /// Ticks without a leader before an election (randomised up to twice that).
    pub election_ticks: usize,
    /// Ticks between heartbeats.
    pub heartbeat_ticks: usize,
    /// The maximum number of missed ticks to catch up on after a stall, so that the stall does not look like an election
    /// timeout.
    pub max_ticks_at_once: u32,
    /// How many inputs share one write to disk.
    pub max_inputs_per_cycle: usize,
    /// How many entries before the applied index stay in the log for slow followers.
    pub log_tail_entries: u64,
    /// The log is compacted when it has this many entries before the tail.
    pub compact_after_entries: u64,
    /// The log is also compacted when this many bytes have been appended since the last compaction.
    pub compact_after_bytes: u64,
    /// The maximum total size of uncommitted proposals. Further callers wait.
    pub max_bytes_in_flight: usize,
    /// Ticks after which a linearizable read times out.
    pub read_timeout_ticks: u64,
    /// The size of sled's cache for the log. The newest entries are cached separately.
    pub log_cache_bytes: u64,
    /// The size of sled's cache for the state, measured by on-disk page size. In memory the pages take up to four times as much.
    /// Decompressed blocks take up to half of it in addition.
    pub state_cache_bytes: u64,
    /// How many events a subscriber may lag behind before it has to read the state again.
    pub event_buffer: usize,
    /// Makes elections and proposal contexts deterministic. For simulations only. Use a different seed for every start, so that
    /// entries of an earlier run are not mistaken for this run's.
    pub seed: Option<u64>,
}

impl NodeConfig {
    /// Returns the default configuration, with in-memory storage.
    pub fn new(id: NodeId, cluster_id: impl Into<String>, voters: Vec<NodeId>) -> Self {
        Self {
            id,
            cluster_id: cluster_id.into(),
            voters,
            incarnation: None,
            data_dir: None,
            tick: Duration::from_millis(100),
            election_ticks: 10,
            heartbeat_ticks: 2,
            max_ticks_at_once: 3,
            max_inputs_per_cycle: 128,
            log_tail_entries: 1_000,
            compact_after_entries: 10_000,
            compact_after_bytes: 64 * 1024 * 1024,
            max_bytes_in_flight: 32 * 1024 * 1024,
            read_timeout_ticks: 50,
            log_cache_bytes: 16 * 1024 * 1024,
            state_cache_bytes: 64 * 1024 * 1024,
            event_buffer: 4_096,
            seed: None,
        }
    }

    /// Changes the tick, and with it the heartbeat interval and the election timeout. The read timeout keeps its duration.
    pub fn set_tick(&mut self, tick: Duration) {
        let read_timeout = self.tick.as_secs_f64() * self.read_timeout_ticks as f64;
        self.read_timeout_ticks = (read_timeout / tick.as_secs_f64()).ceil() as u64;
        self.tick = tick;
    }

    /// Runs the checks that need no disk access.
    ///
    /// # Errors
    /// Invalid input, naming the option.
    pub fn validate(&self) -> Result<()> {
        if self.id.0 == 0 {
            return Err(Error::invalid("a node id must not be 0"));
        }
        if self.cluster_id.is_empty() {
            return Err(Error::invalid("the cluster id must not be empty"));
        }
        if self.heartbeat_ticks == 0 || self.election_ticks <= self.heartbeat_ticks {
            return Err(Error::invalid(format!(
                "the election timeout of {} ticks must be longer than the heartbeat of {} ticks, which must not be 0",
                self.election_ticks, self.heartbeat_ticks
            )));
        }
        if self.max_bytes_in_flight < 2 * crate::MAX_COMMAND_BYTES {
            return Err(Error::invalid(
                "the limit on bytes in flight must allow two commands of the maximum size",
            ));
        }
        if self.tick.is_zero() || self.max_inputs_per_cycle == 0 || self.event_buffer == 0 {
            return Err(Error::invalid("tick, inputs per cycle and event buffer must not be 0"));
        }
        Ok(())
    }

    /// Validates the initial voters and returns them sorted.
    pub(crate) fn founding_voters(&self) -> Result<Vec<u64>> {
        let mut voters: Vec<u64> = self.voters.iter().map(|v| v.0).collect();
        voters.sort_unstable();
        let count = voters.len();
        voters.dedup();
        if voters.len() != count || voters.contains(&0) {
            return Err(Error::invalid(format!("the voters {:?} must be distinct and not 0", self.voters)));
        }
        if !voters.contains(&self.id.0) {
            return Err(Error::invalid(format!("node {} is not among the voters {voters:?}", self.id)));
        }
        Ok(voters)
    }

    pub(crate) fn raft(&self, applied: u64) -> raft::Config {
        raft::Config {
            id: self.id.0,
            election_tick: self.election_ticks,
            heartbeat_tick: self.heartbeat_ticks,
            applied,
            max_size_per_msg: 64 * 1024,
            max_inflight_msgs: 256,
            check_quorum: true,
            pre_vote: true,
            batch_append: true,
            max_uncommitted_size: 64 * 1024 * 1024,
            max_committed_size_per_ready: 8 * 1024 * 1024,
            ..raft::Config::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shorter_tick_keeps_the_duration_of_the_read_timeout() {
        let mut config = NodeConfig::new(NodeId(1), "test", vec![NodeId(1)]);
        config.set_tick(Duration::from_millis(50));
        assert_eq!(
            (config.tick.as_millis(), config.election_ticks, config.read_timeout_ticks),
            (50, 10, 100)
        );
    }
}
