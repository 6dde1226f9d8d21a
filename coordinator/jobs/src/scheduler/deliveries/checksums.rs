//! Applies ON_WARNING to the loaded files that the workers' checksums show to be copies.

use stevedore_state::command::Command;
use stevedore_state::jobs::{self, Job, JobKind, copy_guard, deliveries};
use stevedore_state::ledger::{LoadStep, TableLedger};
use stevedore_tables::context::Context;
use stevedore_types::diagnostic::Note;
use stevedore_types::diagnostic::warnings::OnWarning;
use stevedore_types::file_identity::OnChange;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use super::{name_of, warn_and_skip};
use crate::planner::plan::JobPlan;
use crate::scheduler::columns;
use crate::selector::{Copies, Load};

/// A comparison of a job's loaded files with each other and with the ledger.
#[derive(Default)]
pub(super) struct Comparison {
    pub(super) copies: Copies,
    on_warning: OnWarning,
    /// The commit of a concurrent job that had made an earlier comparison outdated.
    unchecked_commit: Option<u64>,
}

impl Comparison {
    pub(super) async fn run(context: &Context, job: &Job) -> Result<Self> {
        // Read first, so that the comparison sees this commit.
        let unchecked_commit = copy_guard::unchecked_commit(&*context.replica.local(), job.id)?;
        let mut comparison = Self { unchecked_commit, ..Self::default() };
        if let Some(load) = load_of(context, job).await? {
            comparison.copies = Copies::find(&load, job).await?;
            comparison.on_warning = load.rules.on_warning;
        }
        // If the job was claimed below the level, the files were compared then.
        let view = &*context.replica.local();
        let Copies { moves, undecided, .. } = &mut comparison.copies;
        if moves.is_empty() {
            *moves = deliveries::moves(view, job.id)?;
        }
        if undecided.is_empty() {
            *undecided = deliveries::copies(view, job.id)?;
        }
        Ok(comparison)
    }

    /// Reports the copies, and takes those that ON_WARNING skips out of their slices. Returns whether there were any.
    ///
    /// # Errors
    /// ON_WARNING aborts the load.
    pub(super) async fn skip_copies(&self, context: &Context, job: JobId) -> Result<bool> {
        let mut skipped = Vec::new();
        for (file, note) in &self.copies.files {
            if let Err(error) = self.on_warning.check(std::slice::from_ref(note)) {
                return Err(error.in_file(&name_of(context, job, *file)?));
            }
            if self.on_warning.applies_to(&note.diagnostic.code) {
                skipped.push((*file, Note::new(note.diagnostic.clone(), self.on_warning.cause(note))));
            }
        }
        if !skipped.is_empty() && jobs::job_removal(&*context.replica.local(), job)?.is_some() {
            // The job would remove the earlier rows of a file that it no longer loads.
            let error = Error::conflict("a concurrent load has loaded a copy of one of the files");
            return Err(error.hint("nothing was loaded; run the statement again"));
        }
        warn_and_skip(context, job, &self.copies.notes, &skipped).await
    }

    /// Lets the job commit, once none of its files needs to be taken out.
    pub(super) async fn confirm(&self, context: &Context, job: JobId) -> Result<()> {
        if let Some(commit_number) = self.unchecked_commit {
            let step = LoadStep::ConfirmNoCopies { commit_number };
            context.replica.propose(Command::LoadStep { job, step }).await?;
        }
        Ok(())
    }
}

/// Returns `None` if the job has read no files that could be copies.
async fn load_of(context: &Context, job: &Job) -> Result<Option<Load>> {
    let replica = &context.replica;
    let Some(ledger) = TableLedger::of_job(job).filter(|_| job.kind == JobKind::Copy && job.rows > 0) else {
        return Ok(None);
    };
    if ledger.facts(&*replica.local(), job.id)?.adoption.is_some() {
        return Ok(None);
    }
    let spec = context.spec(job.id)?;
    let JobPlan::Copy(plan) = JobPlan::of(context, &spec).await? else { return Ok(None) };
    let on_change = jobs::load_options(&*replica.local(), job.id)?.on_change;
    if spec.force || on_change == Some(OnChange::Replace) {
        return columns::load_of(context, job.id, &spec, &plan).await.map(Some);
    }
    // Other loads need no metadata, which would take a request to an external catalog.
    let source = context.stores.resolve(&*replica.local(), &plan.source)?;
    Ok(Some(Load { rules: plan.rules()?, ..Load::from_job(replica, job.id, source, None)? }))
}
