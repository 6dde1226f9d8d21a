//! The replicated state: commands, the pure function that applies them, and read access.
//!
//! Owns the cluster's durable data (catalog, jobs, ledger) and every rule by which it changes. Takes an [`Envelope`] in log
//! order and a [`ReadView`] of the state before it, and returns an [`Applied`] with the writes, the result and the events. The
//! caller stores the batch and the applied index atomically.
//!
//! Never reads a clock, generates a random number, iterates over a hash map or uses floats, because every coordinator applies
//! the same commands and must produce identical bytes. Fails only if the store is unreadable or corrupt. A command that is not
//! allowed is *refused*. That is a normal result, and changes nothing except the window of results that makes retries safe.

pub mod accounts;
pub mod activity;
#[doc(hidden)]
pub mod alerts;
#[doc(hidden)]
pub mod applied_definitions;
mod apply;
pub mod catalog;
mod changes;
pub mod command;
mod compat;
#[doc(hidden)]
pub mod copied_directory;
mod dedup;
pub mod event;
pub mod event_sources;
pub mod external_catalogs;
pub mod jobs;
#[doc(hidden)]
pub mod keyed;
mod keys;
pub mod ledger;
#[doc(hidden)]
pub mod legacy;
pub mod level;
pub mod members;
pub mod memory;
pub mod pipes;
#[doc(hidden)]
pub mod problems;
#[doc(hidden)]
pub mod procedures;
#[doc(hidden)]
pub mod protected_paths;
#[doc(hidden)]
pub mod rebuilds;
#[doc(hidden)]
pub mod redefine;
mod relocation;
pub mod restore;
pub mod result;
pub mod rules_upgrade;
pub mod sealing;
#[doc(hidden)]
pub mod sessions;
pub mod statements;
pub mod streams;
pub mod tasks;
pub mod transactions;
#[doc(hidden)]
pub mod warnings;
pub mod worker_groups;
#[doc(hidden)]
pub mod worker_level;
mod write_set;

pub use apply::{Applied, apply};
pub use command::{CHUNK_BYTES, Command, Envelope, MAX_COMMAND_BYTES};
pub use event::Event;
pub use memory::MemoryState;
pub use overlay::Overlay;
pub use result::{ClaimOutcome, CommandResult, CommitOutcome, CommitSummary, TableCommitOutcome};
pub use stevedore_records::{overlay, view};
pub use view::{ReadView, WriteBatch};

#[cfg(test)]
mod tests;

/// Re-exports all read functions.
pub mod read {
    pub use crate::catalog::{
        cluster, connection, connections, database, databases, file_format, file_formats, stage, stages,
        table, table_by_id, tables,
    };
    pub use crate::compat::in_jobs::*;
    pub use crate::jobs::{
        DataFiles, HistoryCursor, HistoryEntry, HistoryFile, data_files, file_statuses, job, job_by_key,
        job_columns, job_file, job_files, job_spec, jobs, leased_slices, live_jobs, live_jobs_of_table,
        load_history, pending_slices, planned_parts, purgeable_files, skipped_files, slice, slice_files,
        slices, unsettled_jobs,
    };
    pub use crate::ledger::{ledger_entry, sweepable_ledgers};
    pub use crate::level::{feature_level, require_known_level};
    pub use crate::members::{member, members};
    pub use crate::sealing::{sealing_keys, secrets};
    pub use crate::streams::{stream, stream_by_id, streams_of};
    pub use crate::tasks::{
        has_old_task_runs, integration, integrations, live_task_runs, notifications, task, task_run,
        task_runs, tasks,
    };
    pub use crate::transactions::{
        open_transactions, table_of_job, transaction, transaction_jobs, transaction_of_session,
        transaction_tables, transactions, unswept_transactions, version_in,
    };
    pub use crate::worker_groups::{require_worker_group, worker_group, worker_groups};
}
