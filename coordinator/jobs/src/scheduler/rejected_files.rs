//! Files whose rows were all rejected. They do not count as loaded; the ledger notes them, so that a scheduled COPY does not
//! read them again until something has changed.

use stevedore_state::command::Command;
use stevedore_state::jobs::{self, FileStatus, FileStatusKind, Job, JobSpec};
use stevedore_state::ledger::LedgerChange;
use stevedore_tables::committer::Evolution;
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::ids::FileIndex;
use stevedore_types::schema::TableSchema;

use super::columns;
use crate::planner::plan::{CopyPlan, JobPlan};
use crate::planner::screening;

/// Files read from the state, and recorded, at a time.
const PAGE: usize = 1_000;

/// The fingerprint with the columns that the job's rows were validated against, including those that it adds. `None` if no later
/// load can have it.
async fn written_fingerprint(
    context: &Context,
    job: &Job,
    spec: &JobSpec,
    plan: &CopyPlan,
) -> Result<Option<String>> {
    let metadata = columns::metadata_of(context, job.id).await?;
    let known = jobs::job_columns(&*context.replica.local(), job.id)?;
    let schema_id = known.as_ref().map_or(spec.schema_id, |known| known.schema_id);
    // A job without rows changes no column.
    let columns = known.filter(|_| job.rows > 0).map(|known| known.reserved()).unwrap_or_default();
    if columns.is_empty() {
        let is_current = metadata.current_schema_id() == schema_id;
        return is_current.then(|| screening::fingerprint(plan, &metadata)).transpose();
    }
    // If another statement has changed the columns so that this fails, the commit resolves that.
    let written = metadata.schema_by_id(schema_id).and_then(|base| {
        let (schema, added) = Evolution { columns }.written_schema(&metadata, base).ok()?;
        TableSchema::from_iceberg(&schema, &metadata.properties().clone().into_iter().chain(added).collect())
            .ok()
    });
    written.map(|columns| screening::fingerprint_with(plan, &metadata, &columns)).transpose()
}

/// Records the files of a job whose slices are accepted.
pub(super) async fn record(context: &Context, job: &Job, spec: &JobSpec) -> Result<()> {
    let options = jobs::load_options(&*context.replica.local(), job.id)?;
    // Under SKIP_FILE every COPY tries a skipped file again and reports it, unless that would repeat its rejected rows.
    let keeps_rejects = options.rejects.is_some();
    if job.errors == 0 || (spec.on_error.mode.takes_whole_files() && !keeps_rejects) {
        return Ok(());
    }
    let JobPlan::Copy(plan) = JobPlan::of(context, spec).await? else { return Ok(()) };
    let Some(fingerprint) = written_fingerprint(context, job, spec, &plan).await? else { return Ok(()) };
    let fingerprint = screening::with_rejects(fingerprint, &options);
    // An error without a line number affects the whole file, and may not recur in another attempt.
    let is_rejected = |file: &&FileStatus| {
        file.status == FileStatusKind::Failed && (file.first_error_line > 0 || keeps_rejects)
    };
    let mut after = None;
    loop {
        let page = jobs::file_statuses(&*context.replica.local(), job, after, PAGE)?;
        let mut files: Vec<FileIndex> = Vec::new();
        for file in page.iter().filter(is_rejected) {
            let view = &*context.replica.local();
            // It has no rejected rows that another attempt would repeat.
            let has_only_warning = file.errors == 1 && jobs::on_warning::is_skipped(view, job.id, file.file)?;
            if !has_only_warning
                && !jobs::deliveries::is_withheld(view, job.id, file.file)?
                && !jobs::is_unreadable(view, job.id, file.file)?
            {
                files.push(file.file);
            }
        }
        if !files.is_empty() {
            let change = LedgerChange::RecordRejections { fingerprint: fingerprint.clone(), files };
            context.replica.propose(Command::ChangeLedger { job: job.id, change }).await?;
        }
        match page.last() {
            Some(last) if page.len() == PAGE => after = Some(last.file),
            _ => return Ok(()),
        }
        tokio::task::yield_now().await;
    }
}
