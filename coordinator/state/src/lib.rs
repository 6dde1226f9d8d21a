//! The replicated state: commands, the pure function that applies them, and read access.
//!
//! Owns the cluster's durable data (catalog, jobs, ledger) and every rule by which it changes. Takes an [`Envelope`] in log
//! order and a [`ReadView`] of the state before it, and returns an [`Applied`] with the writes and the result. The
//! caller stores the batch and the applied index atomically.
//!
//! Never reads a clock, generates a random number, iterates over a hash map or uses floats, because every coordinator applies
//! the same commands and must produce identical bytes. Fails only if the store is unreadable or corrupt. A command that is not
//! allowed is *refused*. That is a normal result, and changes nothing except the window of results that makes retries safe.

pub mod accounts;
pub mod activity;
pub mod alerts;
pub mod applied_definitions;
mod apply;
pub mod catalog;
mod changes;
pub mod command;
pub mod copied_directory;
mod dedup;
pub mod event_sources;
pub mod external_catalogs;
pub mod jobs;
pub mod keyed;
mod keys;
pub mod ledger;
pub mod legacy;
pub mod level;
pub mod members;
pub mod memory;
mod migrations;
pub mod pipes;
pub mod problems;
pub mod procedures;
pub mod protected_paths;
pub mod rebuilds;
pub mod redefine;
mod relocation;
pub mod restore;
pub mod result;
pub mod rules_upgrade;
pub mod sealing;
pub mod sessions;
pub mod statements;
pub mod streams;
pub mod tasks;
pub mod transactions;
pub mod warnings;
pub mod worker_groups;
pub mod worker_level;
mod write_set;

pub use apply::{Applied, apply};
pub use command::{CHUNK_BYTES, Command, Envelope, MAX_COMMAND_BYTES};
pub use memory::MemoryState;
pub use overlay::Overlay;
pub use result::{ClaimOutcome, CommandResult, CommitOutcome, CommitSummary, TableCommitOutcome};
pub use stevedore_records::{overlay, view};
pub use view::{ReadView, WriteBatch};

#[cfg(test)]
mod tests;
