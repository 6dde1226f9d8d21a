//! The steps in the work of a pipe that need feature level 3 or higher.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Note;
use stevedore_types::drift::Acceptance;
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::ids::TableId;
use stevedore_types::{Error, Result};

use super::progress::Changes;
use super::{
    Dismissal, FileFix, Listing, ListingPace, OptionChange, Pipe, PipeId, Scope, Stall, StallCause, define,
    keys,
};
use crate::command::Command;
use crate::keys::read;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::warnings::{Findings, publish_of_pipe};
use crate::write_set::{Outcome, WriteSet, refuse};

/// A pipe keeps the last warning of this many codes.
const MAX_WARNINGS: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PipeStep {
    /// For the pipe's status.
    Warn(Vec<Note>),
    /// Adds what the pipe has found outside its jobs to `system.load_warnings`.
    StoreWarnings { table: TableId, findings: Findings },
    /// These files have no records for the statement with this digest.
    RecordEmpty { digest: String, files: Vec<FileEntry> },
    /// Stalls the pipe, because it would load files again.
    Stop { reason: String },
    /// The pipe may load all files that its ledger lacks, as long as it has this scope.
    AllowReload(Box<Scope>),
    /// The store has announced that these files are being written.
    BeginUploads(Vec<String>),
    /// Events were withheld, so a listing must find their files.
    RequestListing,
    /// Refused with a retryable conflict if one of the files is in the current batch.
    Dismiss(Vec<Dismissal>),
    /// Like [`PipeChange::Retry`](super::PipeChange::Retry), but also for dismissed files.
    RetryDismissed(Vec<String>),
    /// Feature level 5.
    RecordFix { path: String, fix: Box<FileFix> },
    /// This version of the pipe has retried its held files for the definitions with this digest. `None` if its table is no
    /// longer strict. Feature level 5.
    RecordStrictDigest { version: u64, digest: Option<String> },
    /// An answer is about to change the pipe's format for its later files. Feature level 6.
    RecordFormatAnswer(Vec<OptionChange>),
    /// Replaces [`PipeChange::RecordListing`](super::PipeChange::RecordListing). Feature level 6.
    RecordListing { listing: Listing, pace: Box<ListingPace> },
    /// ALTER PIPE … ACCEPT FILES. Feature level 6.
    Accept { files: Vec<FileEntry>, acceptance: Acceptance },
}

impl Pipe {
    pub fn step(&self, step: PipeStep) -> Command {
        Command::PipeStep { name: self.name.clone(), id: self.id, step }
    }
}

/// Oldest first.
pub fn warnings(view: &dyn ReadView, pipe: PipeId) -> Result<Vec<(UnixMillis, Note)>> {
    Ok(read(view, &keys::warnings(pipe))?.unwrap_or_default())
}

/// See [`PipeStep::RecordEmpty`].
pub fn was_empty(
    view: &dyn ReadView,
    pipe: PipeId,
    digest: &str,
    path: &str,
    version: &FileVersion,
) -> Result<bool> {
    let known: Option<(String, FileVersion)> = read(view, &keys::empty_file(pipe, path))?;
    Ok(known.is_some_and(|known| known.0 == digest && known.1.same_content(version)))
}

/// See [`PipeStep::RecordStrictDigest`]. `None` if the pipe has been altered since.
pub fn strict_digest(view: &dyn ReadView, pipe: &Pipe) -> Result<Option<String>> {
    let recorded: Option<(u64, Option<String>)> = read(view, &keys::strict_digest(pipe.id))?;
    Ok(recorded.filter(|(version, _)| *version == pipe.version).and_then(|(_, digest)| digest))
}

pub(crate) fn run_step(
    writes: &mut WriteSet<'_>,
    name: &str,
    id: PipeId,
    step: &PipeStep,
) -> Outcome<CommandResult> {
    let pipe = define::require(writes, name, id)?;
    let mut changes = Changes::begin(writes, pipe)?;
    match step {
        PipeStep::Warn(notes) => {
            let mut kept = warnings(changes.writes.view(), id)?;
            kept.retain(|(_, old)| notes.iter().all(|new| new.diagnostic.code != old.diagnostic.code));
            kept.extend(notes.iter().map(|note| (changes.writes.now_ms, note.clone())));
            kept.drain(..kept.len().saturating_sub(MAX_WARNINGS));
            changes.writes.put(keys::warnings(id), &kept)?;
        }
        PipeStep::StoreWarnings { table, findings } => {
            publish_of_pipe(changes.writes, &changes.pipe, *table, findings)?;
        }
        PipeStep::RecordEmpty { digest, files } => {
            for file in files {
                changes.writes.put(keys::empty_file(id, &file.path), &(digest, &file.version))?;
            }
        }
        PipeStep::RequestListing => changes.progress.listing_requests += 1,
        PipeStep::BeginUploads(paths) => changes.begin_uploads(paths)?,
        PipeStep::Dismiss(dismissals) => changes.dismiss(dismissals)?,
        PipeStep::RetryDismissed(paths) => paths.iter().try_for_each(|path| changes.retry_file(path))?,
        PipeStep::RecordFix { path, fix } => changes.record_fix(path, fix)?,
        PipeStep::Accept { files, acceptance } => {
            files.iter().try_for_each(|file| changes.accept(file, acceptance))?
        }
        PipeStep::RecordFormatAnswer(options) => changes.record_format_answer(options)?,
        PipeStep::RecordListing { listing, pace } => {
            changes.record_listing(listing)?;
            changes.writes.put(keys::listing_pace(id), pace)?;
        }
        PipeStep::RecordStrictDigest { version, digest } => {
            changes.writes.put(keys::strict_digest(id), &(version, digest))?;
        }
        PipeStep::Stop { .. } if changes.progress.may_reload => {}
        PipeStep::Stop { reason } => {
            // Only a user can end this stall, so it raises an alert even if it follows another one.
            changes.progress.stall.take_if(|_| !changes.progress.would_reload);
            changes.set_stall(Some(&Stall { cause: StallCause::Execution, error: reason.clone() }))?;
            changes.progress.would_reload = true;
        }
        PipeStep::AllowReload(scope) => {
            if **scope != changes.pipe.scope {
                let error =
                    Error::conflict(format!("the table or stage of pipe '{name}' was changed concurrently"));
                return refuse(error.retryable(true).hint("run the statement again"));
            }
            if changes.progress.would_reload {
                changes.set_stall(None)?;
            }
            changes.progress.may_reload = true;
            changes.writes.delete(keys::earlier_targets(name));
        }
    }
    changes.finish()?;
    Ok(CommandResult::Done)
}
