//! Before a job commits, takes out the loaded files whose outcome only the leader can decide: those whose delivery has failed,
//! those that lack rows where a whole file is required, and copies of files that stay in the table.

mod checksums;
mod copies;
mod moves;

use std::collections::{BTreeMap, BTreeSet};

use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::command::Command;
use stevedore_state::jobs::deliveries::{self, DeliveryStep, Members};
use stevedore_state::jobs::{self, FileStatus, FileStatusKind, Job, JobPhase};
use stevedore_state::ledger::{LoadId, TableLedger, Unread};
use stevedore_state::view::ReadView;
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::ids::{FileIndex, JobId};

use self::checksums::Comparison;
use super::removal::{skips_short_versions, with_rows_to_replace};
use crate::planner::deliveries::{Fault, Faults, propose, withhold};
use crate::planner::screening::NOW_EMPTY;
use crate::selector::Copies;

/// Files read from the state at a time.
const PAGE: usize = 1_000;
/// Files skipped by one command. An error may quote a path.
const SKIP_BATCH_SIZE: usize = 100;

/// Returns whether the job can commit now. Otherwise slices may run again, and this must be called again.
pub(super) async fn settle(context: &Context, job: &Job) -> Result<bool> {
    let (replica, id) = (&context.replica, job.id);
    if job.phase != JobPhase::Running || job.reopening.is_some() {
        return Ok(true);
    }
    let has_deliveries = deliveries::has_deliveries(&*replica.local(), id)?;
    let comparison = Comparison::run(context, job).await?;
    let Copies { moves, undecided, .. } = &comparison.copies;
    let mut has_changed = comparison.skip_copies(context, id).await?;
    if !has_changed && (has_deliveries || !moves.is_empty() || skips_short_versions(replica, id)?) {
        let view = replica.read().await?;
        let Some(current) = jobs::job(&*view, id)?.filter(Job::is_ready) else { return Ok(false) };
        let mut outcomes = blocking(move || Outcomes::read(&*view, &current)).await??;
        has_changed = skip_short_files(context, id, &mut outcomes, has_deliveries).await?;
        has_changed |= has_deliveries && withhold_failed(context, id, &mut outcomes, undecided).await?;
        has_changed = has_changed || moves::skip_duplicates(context, id, moves, outcomes.loaded).await?;
    }
    if !has_changed {
        comparison.confirm(context, id).await?;
    }
    Ok(!has_changed)
}

/// Whether [`settle`] has nothing to do for a ready job, so that another job's driver may commit it.
pub(super) async fn is_settled(context: &Context, job: &Job) -> Result<bool> {
    if deliveries::has_deliveries(&*context.replica.local(), job.id)? {
        return Ok(false);
    }
    match Comparison::run(context, job).await {
        Ok(comparison) => Ok(comparison.copies.is_empty()),
        Err(error) => {
            tracing::debug!(job = %job.id, %error, "a job is left to its own driver");
            Ok(false)
        }
    }
}

/// Returns whether there were any files. What the workers noted about them is discarded with their slices.
async fn warn_and_skip(
    context: &Context,
    job: JobId,
    notes: &[Note],
    files: &[(FileIndex, Note)],
) -> Result<bool> {
    for notes in notes.chunks(SKIP_BATCH_SIZE) {
        context.replica.propose(Command::add_notes(job, notes.to_vec())).await?;
    }
    for files in files.chunks(SKIP_BATCH_SIZE) {
        propose(&context.replica, job, DeliveryStep::Skip(files.to_vec())).await?;
    }
    Ok(!files.is_empty())
}

/// Skips those that belong to a delivery or would replace rows, and returns whether there were any.
async fn skip_short_files(
    context: &Context,
    job: JobId,
    outcomes: &mut Outcomes,
    has_deliveries: bool,
) -> Result<bool> {
    let (mut notes, mut skipped) = (Vec::new(), Vec::new());
    for file in std::mem::take(&mut outcomes.short) {
        if has_deliveries || with_rows_to_replace(&context.replica, job, vec![file.file]).await?.count() > 0 {
            let diagnostic = Diagnostic::from(Code::INCOMPLETE_FILE).with_file(&file.name);
            let note = Note::new(diagnostic, &file.first_error);
            notes.push(note.clone().naming_file(&file.name));
            skipped.push((file.file, note));
            outcomes.loaded.remove(&file.file);
            outcomes.failed.insert(file.file, file);
        }
    }
    warn_and_skip(context, job, &notes, &skipped).await
}

/// Withholds the loaded files of failed deliveries, and returns whether there were any.
async fn withhold_failed(
    context: &Context,
    id: JobId,
    outcomes: &mut Outcomes,
    undecided: &[(FileIndex, FileIndex)],
) -> Result<bool> {
    let replica = &context.replica;
    for file in std::mem::take(&mut outcomes.empty) {
        if with_rows_to_replace(replica, id, vec![file.file]).await?.count() > 0 {
            outcomes.failed.insert(file.file, FileStatus { first_error: NOW_EMPTY.to_owned(), ..file });
        }
    }
    let mut faults = outcomes.faults();
    copies::settle(context, id, undecided, outcomes, &mut faults).await?;
    let has_withheld = withhold(replica, id, outcomes.loaded.clone(), &outcomes.members, &faults).await?;
    if has_withheld {
        pause_point("files-withheld").await;
    }
    Ok(has_withheld)
}

fn name_of(context: &Context, job: JobId, file: FileIndex) -> Result<String> {
    Ok(jobs::job_file(&*context.replica.local(), job, file)?.map(|file| file.name).unwrap_or_default())
}

#[derive(Default)]
struct Outcomes {
    members: Members,
    loaded: BTreeSet<FileIndex>,
    failed: BTreeMap<FileIndex, FileStatus>,
    withheld: BTreeMap<FileIndex, FileStatus>,
    /// Those that were read, and had no records.
    empty: Vec<FileStatus>,
    /// Loaded files that lack rows, each with the reason as its error.
    short: Vec<FileStatus>,
}

impl Outcomes {
    fn read(view: &dyn ReadView, job: &Job) -> Result<Self> {
        let mut outcomes = Self { members: deliveries::members(view, job.id)?, ..Self::default() };
        let mut after = None;
        loop {
            let page = jobs::file_statuses(view, job, after, PAGE)?;
            let Some(last) = page.last() else { return Ok(outcomes) };
            after = Some(last.file);
            page.into_iter().try_for_each(|file| outcomes.add(view, job, file))?;
        }
    }

    fn add(&mut self, view: &dyn ReadView, job: &Job, file: FileStatus) -> Result<()> {
        let load = LoadId { job: job.id, file: file.file };
        let unread = TableLedger::of_job(job).map(|ledger| ledger.unread(view, load)).transpose()?.flatten();
        match file.status {
            FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded => {
                self.loaded.insert(file.file);
                let reason = match unread {
                    Some(Unread::MissingRows) => "the file has fewer rows than its footer states".to_owned(),
                    // Only under CONTINUE. Without an error, it is from an attempt that was discarded.
                    Some(Unread::Rest) if file.errors > 0 && !self.members.is_empty() => {
                        format!("the file cannot be read to its end: {}", file.first_error)
                    }
                    _ => return Ok(()),
                };
                self.short.push(FileStatus { first_error: reason, ..file });
            }
            FileStatusKind::Failed | FileStatusKind::Pending => {
                let is_withheld = deliveries::is_withheld(view, job.id, file.file)?;
                if is_withheld { &mut self.withheld } else { &mut self.failed }.insert(file.file, file);
            }
            FileStatusKind::Empty => self.empty.extend(unread.is_none().then_some(file)),
        }
        Ok(())
    }

    /// A withheld file is at fault only if the file that had failed has loaded in its second run.
    fn faults(&self) -> Faults {
        let mut faults = Faults::new();
        for files in [&self.failed, &self.withheld] {
            for (delivery, index) in &self.members {
                if let Some(file) = files.get(index) {
                    faults.entry(*delivery).or_insert_with(|| Fault::new(&file.name, &file.first_error));
                }
            }
        }
        faults
    }
}
