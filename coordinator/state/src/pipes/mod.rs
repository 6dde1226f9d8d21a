//! Pipes: their definitions, the files that they have yet to load, and their progress. Feature level 2.
//!
//! A pipe's file records are a to-do list. They never decide whether a file is loaded: each batch is an ordinary COPY job,
//! which claims its files in the table's ledger. A record that is lost or repeated therefore only costs time.

mod accepted_files;
mod alerts;
mod baseline;
mod batch;
mod command;
mod days;
mod define;
mod dismissal;
mod files;
mod fixes;
mod format_answers;
pub(crate) mod keys;
mod listing_pace;
mod progress;
mod reload;
pub(crate) mod restore;
mod step;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};
use uuid::Uuid;

pub use self::accepted_files::{acceptance, all_accepted, has_accepted_files};
pub(crate) use self::alerts::AlertKind;
pub use self::baseline::baseline_pages;
pub use self::baseline::{Baseline, baseline_hashes};
pub use self::batch::{BatchFile, BatchTotals, batch_files};
pub(crate) use self::command::run;
pub use self::command::{PipeChange, PipeCommand};
pub use self::days::{DayTotals, KEPT_DAYS, day_totals};
pub use self::define::definitions_revision;
pub use self::define::dropped_pipes;
pub(crate) use self::define::keep_rules_of;
pub use self::dismissal::{Dismissal, dismissed_files, is_dismissed};
pub use self::files::{ALERT_AT_ATTEMPT, is_uploading};
pub use self::files::{
    FileState, FileUpdate, MAX_BACKLOG, NewFile, Origin, PipeFile, file, files, files_in_state, oldest_wait,
};
pub use self::fixes::{FileFix, file_fix};
pub use self::format_answers::{FormatAnswer, OptionChange, format_answers};
pub use self::keys::pipes as definitions_prefix;
pub use self::listing_pace::{ListingMode, ListingPace, PollStart, Sweep, listing_pace};
pub use self::progress::Rhythm;
pub(crate) use self::progress::list_all_again;
pub use self::progress::{Listing, Progress, Stall, StallCause, progress};
pub(crate) use self::reload::after_commit;
pub use self::reload::{
    EarlierTarget, earlier_targets, first_query, is_empty_table, is_filled_by_pipes, replaced_tables,
};
pub(crate) use self::step::run_step;
pub use self::step::{PipeStep, strict_digest, warnings, was_empty};
use crate::catalog::objects::missing;
use crate::keys::{read, read_all};
use crate::view::ReadView;

/// Never reused. CREATE OR REPLACE keeps the id, and with it the pending files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PipeId(pub u64);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pipe {
    pub id: PipeId,
    pub name: String,
    /// The user who wrote the statement. Privileges are those of the pipe's owner.
    pub user: String,
    pub definition: PipeDefinition,
    pub scope: Scope,
    /// Starts at 1 and is incremented by each change of the definition.
    pub version: u64,
    /// When it was created or last replaced.
    pub created_on_ms: UnixMillis,
    /// Its creation time, if that precedes the upgrade to 0.8.0 and it has been altered since. Feature level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_created_on_ms: Option<UnixMillis>,
}

impl Pipe {
    /// The time whose rules decide how the pipe reads its files.
    pub fn defined_on_ms(&self) -> UnixMillis {
        self.first_created_on_ms.unwrap_or(self.created_on_ms)
    }
}

/// What CREATE PIPE and ALTER PIPE specify. `None` selects an option's default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PipeDefinition {
    /// The COPY statement, as written.
    pub statement: String,
    /// The default database and the settings of the session that created the pipe.
    pub database: String,
    pub settings: BTreeMap<String, String>,
    pub warehouse: WorkerGroup,
    pub auto_ingest: bool,
    pub integration: Option<String>,
    pub error_integration: Option<String>,
    /// START_WITH = NEW.
    pub only_new_files: bool,
    pub max_delay_ms: Option<u64>,
    /// In files, from 1 to [`PipeDefinition::MAX_BATCH_SIZE`].
    pub batch_size: Option<u32>,
    pub list_interval_ms: Option<u64>,
    pub idle_alert_after_ms: Option<u64>,
    pub is_paused: bool,
    pub comment: String,
}

impl PipeDefinition {
    pub const MAX_BATCH_SIZE: u32 = stevedore_types::options::pipe::MAX_BATCH_SIZE;

    pub fn max_delay_ms(&self) -> u64 {
        self.max_delay_ms.unwrap_or(5_000)
    }

    pub fn batch_size(&self) -> u32 {
        self.batch_size.unwrap_or(5_000)
    }
}

/// The files that a pipe's statement selected when it was last bound. Events are matched against it, also while the statement
/// cannot be bound.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The UUID and ledger generation of the table. A new ledger makes all files new.
    pub ledger: (Uuid, u64),
    pub store: StoreIdentity,
    /// The directory that file names are relative to.
    pub folder: String,
    pub prefix: String,
    pub pattern: Option<String>,
    pub marker_file: Option<String>,
}

impl Scope {
    /// The name that users see for a path of the store.
    pub fn name_of<'a>(&self, path: &'a str) -> &'a str {
        path.strip_prefix(&self.folder).unwrap_or(path)
    }
}

pub fn pipe(view: &dyn ReadView, name: &str) -> Result<Option<Pipe>> {
    read(view, &keys::pipe(name))
}

/// Sorted by name.
pub fn pipes(view: &dyn ReadView) -> Result<Vec<Pipe>> {
    read_all(view, &keys::pipes())
}

/// # Errors
/// Not found.
pub fn require_pipe(view: &dyn ReadView, name: &str) -> Result<Pipe> {
    pipe(view, name)?.ok_or_else(|| missing_pipe(name))
}

fn missing_pipe(name: &str) -> Error {
    missing("pipe", name).hint("SHOW PIPES lists them")
}
