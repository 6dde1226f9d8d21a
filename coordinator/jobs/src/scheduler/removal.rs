//! Runs the rounds in which a REVERT, or a COPY with ON_CHANGE = REPLACE, removes earlier loads.
//!
//! A COPY begins only once its own slices are accepted, so a new version that fails removes nothing. A round that a leader did not
//! finish listing is simply followed by another.

use std::time::Duration;

use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_parser::ast::{Deliveries, OnUpdated};
use stevedore_proto::v1;
use stevedore_state::command::{CHUNK_BYTES, Command};
use stevedore_state::jobs::{self, FileStatusKind, Job, JobKind, JobPhase, JobSpec, RemovalStep};
use stevedore_state::ledger::{FileLoad, Removal};
use stevedore_state::result::CommandResult;
use stevedore_storage::FileTally;
use stevedore_tables::context::Context;
use stevedore_tables::file_versions::display_name;
use stevedore_tables::locks;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::OnChange;
use stevedore_types::ids::{FileIndex, JobId, TableId};
use stevedore_types::{Error, Result, quote, remedy};

use super::columns;
use super::unread_files::lacks_rows;
use crate::loads::corrections;
use crate::loads::reload::ReloadPlan;
use crate::loads::removal_plan::{RemovalPlan, Targets};
use crate::loads::selection::Selection;
use crate::planner::plan::{CopyPlan, FileToRevert, JobPlan, LoadsToRevert, RevertPlan};
use crate::planner::row_sample::RowSampler;
use crate::planner::screening::NOW_EMPTY;
use crate::planner::spec::{columns_changed, written_table};
use crate::{selector, worker_requests};

/// A conflict at the commit takes two rounds: one that discards the slices, and one that plans them again.
const MAX_ROUNDS: u32 = 20;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The size of a removed load in a command, without its name.
const LOAD_BYTES: usize = 200;

/// For a job whose slices are accepted. Returns whether it can commit now; otherwise it has more slices, or must be called again.
///
/// # Errors
/// The statement cannot remove exactly the rows of its loads; storage; rejected commands.
pub(super) async fn prepare(context: &Context, job: &Job, spec: &JobSpec) -> Result<bool> {
    let current = jobs::job_removal(&*context.replica.local(), job.id)?;
    let is_listed = current.as_ref().is_some_and(|removal| removal.first_slice.is_some());
    let removes = job.kind == JobKind::Revert || replaces(&context.replica, job.id)?;
    // A COPY in Committing had nothing to replace.
    let Some(table) = job.table.filter(|_| removes && !is_listed && job.phase == JobPhase::Running) else {
        return Ok(true);
    };
    let job_plan = JobPlan::of(context, spec).await?;
    let (revert, deliveries) = match &job_plan {
        JobPlan::Revert(plan) => (Some(RevertPlan::clone(plan)), None),
        JobPlan::RevertDeliveries(plan, deliveries) => (Some(RevertPlan::clone(plan)), Some(*deliveries)),
        _ => (None, None),
    };
    let superseded = superseded_files(context, job, spec, &job_plan).await?;
    let corrected = corrected_files(&context.replica, job, &job_plan)?;
    let others = OtherFiles { superseded: superseded.clone(), corrected: corrected.clone() };
    let select = || select(context, job, spec, table, revert.clone(), deliveries, others.clone());
    let lock = match current {
        None if revert.is_none() && select().await?.loads.is_empty() => return Ok(true),
        None => Some(locks::after_row_changes(context, table).await?),
        Some(_) => None,
    };
    let round = current.map_or(0, |removal| removal.round) + 1;
    // A corrected file may still exist, and must not load again.
    let removal = if !corrected.is_empty() || revert.as_ref().is_some_and(|plan| !plan.options.forget) {
        Removal::Reverted
    } else {
        Removal::Forgotten
    };
    let has_begun = propose(context, job.id, round, RemovalStep::Begin(removal)).await?;
    drop(lock);
    if !has_begun {
        tokio::time::sleep(POLL_INTERVAL).await;
        return Ok(false);
    }
    let targets = select().await?;
    let on_updated = revert.as_ref().map_or(OnUpdated::Delete, |plan| plan.options.on_updated);
    let plan = || targets.plan(context, &job.group, spec.asked_by.as_ref(), on_updated);
    let Some(mut plan) = worker_requests::retry(context, job.id, &job.group, plan).await? else {
        return Ok(false);
    };
    match &revert {
        Some(revert) => plan.check_revert(&targets, revert.options)?,
        None => plan.check_replace(&targets)?,
    }
    if let JobPlan::Copy(copy) = &job_plan
        && copy.rules()?.is_reload
    {
        ReloadPlan::load(context, job.id).await?.check_unchanged(&targets, &plan)?;
        // Each file is the one that was loaded, not another of its name.
        plan.notes.retain(|note| note.diagnostic.code != Code::REUSED_NAME);
    } else if let JobPlan::Copy(copy) = &job_plan {
        let check = || check_corrections(context, job, spec, copy, &targets, &plan, &superseded);
        let Some(notes) = worker_requests::retry(context, job.id, &job.group, check).await? else {
            return Ok(false);
        };
        plan.notes.extend(notes);
    }
    let new_columns = jobs::job_columns(&*context.replica.local(), job.id)?;
    if new_columns.is_some_and(|columns| columns.schema_id != targets.table.schema_id) {
        columns::reserve_again(context, job.id, columns_changed(&spec.table_name)).await?;
    } else {
        run(context, job.id, round, plan).await?;
    }
    Ok(false)
}

/// The files that a COPY replaces, although it has none of their names.
#[derive(Clone)]
struct OtherFiles {
    superseded: Vec<Superseded>,
    corrected: Vec<FileToRevert>,
}

/// The files that ALTER PIPE … REPLACE FILES names as loaded. They keep their rows unless one of the corrections has loaded.
fn corrected_files(replica: &Replica, job: &Job, plan: &JobPlan) -> Result<Vec<FileToRevert>> {
    let JobPlan::Copy(plan) = plan else { return Ok(Vec::new()) };
    let Some(correction) = plan.rules()?.correction else { return Ok(Vec::new()) };
    let files = jobs::file_statuses(&*replica.local(), job, None, correction.files.len())?;
    if !files
        .iter()
        .any(|file| matches!(file.status, FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded))
    {
        return Ok(Vec::new());
    }
    Ok(correction.replaced.into_iter().map(|name| FileToRevert { name, location: None }).collect())
}

/// A loaded file that is gone, because its delivery or its partition was written again.
#[derive(Clone)]
struct Superseded {
    path: String,
    name: String,
    /// The name of a new file.
    successor: String,
}

async fn superseded_files(
    context: &Context,
    job: &Job,
    spec: &JobSpec,
    plan: &JobPlan,
) -> Result<Vec<Superseded>> {
    let JobPlan::Copy(plan) = plan else { return Ok(Vec::new()) };
    let load = columns::load_of(context, job.id, spec, plan).await?;
    let source = &load.source;
    let files =
        selector::superseded_files(&load, job).await?.into_iter().map(|(path, successor)| Superseded {
            name: source.name_of(&path).to_owned(),
            successor: source.name_of(&successor).to_owned(),
            path,
        });
    Ok(files.collect())
}

/// Returns the warnings about doubtful replacements. The new rows are already written, so one that ON_WARNING applies to fails the
/// job. A pipe then loads the other files again.
async fn check_corrections(
    context: &Context,
    job: &Job,
    spec: &JobSpec,
    plan: &CopyPlan,
    targets: &Targets,
    removal: &RemovalPlan,
    superseded: &[Superseded],
) -> Result<Vec<Note>> {
    let source = &context.stores.resolve(&*context.replica.local(), &plan.source)?;
    let metadata = &*columns::metadata_of(context, job.id).await?;
    let sampler =
        RowSampler { context, group: &spec.group, table_name: &spec.table_name, plan, source, metadata };
    let mut notes = corrections::undone_deletes(targets, removal);
    let successors = superseded.iter().map(|file| file.successor.as_str()).collect();
    notes.extend(corrections::unrelated_versions(&sampler, job, targets, removal, &successors).await?);
    let on_warning = plan.rules()?.on_warning;
    let file_of = |note: &Note| note.diagnostic.file.clone().unwrap_or_default();
    let Some(note) = on_warning.first_of(&notes) else {
        return Ok(notes.iter().map(|note| note.clone().naming_file(display_name(&file_of(note)))).collect());
    };
    let name = file_of(note);
    let replaced = superseded.iter().find(|file| file.successor == name).map_or(&name, |file| &file.name);
    let remedy = format!(
        "to replace the rows in any case, first run REVERT FILE {} IN {} FORGET ON_UPDATED = DELETE, and in a pipe then ALTER PIPE … RETRY",
        quote::literal(display_name(replaced)),
        quote::qualified(spec.table_name.split('.'))
    );
    let note = Note::new(note.diagnostic.code.clone(), format!("{note}; {remedy}"));
    let at_fault = superseded.iter().find(|file| file.name == name).map_or(&name, |file| &file.successor);
    Err(Error::bad_data(on_warning.cause(&note)).diagnosed(note.diagnostic).in_file(at_fault))
}

fn replaces(replica: &Replica, job: JobId) -> Result<bool> {
    Ok(jobs::load_options(&*replica.local(), job)?.on_change == Some(OnChange::Replace))
}

/// Whether a new version that lacks rows fails alone, before the commit, instead of failing its job.
pub(super) fn skips_short_versions(replica: &Replica, job: JobId) -> Result<bool> {
    Ok(replaces(replica, job)?
        && jobs::job_spec(&*replica.local(), job)?.is_some_and(|spec| spec.on_error.mode.takes_whole_files()))
}

async fn select(
    context: &Context,
    job: &Job,
    spec: &JobSpec,
    table: TableId,
    revert: Option<RevertPlan>,
    deliveries: Option<Deliveries>,
    others: OtherFiles,
) -> Result<Targets> {
    let (job, store) = (job.clone(), spec.store.clone());
    Targets::select(context.replica.read().await?, table, move |selection| match (revert, store) {
        (Some(revert), _) => selection.reverted(&revert.loads, deliveries),
        (None, Some(store)) => {
            let mut selected = selection.replaced_by(&job, &store)?;
            for Superseded { path, name, .. } in others.superseded {
                let loads = selection.at(&store, &path)?.into_iter().filter(FileLoad::is_live);
                selected.extend(loads.map(|load| (load.by.id(), (name.clone(), load))));
            }
            if !others.corrected.is_empty() {
                selected.extend(selection.reverted(&LoadsToRevert::Files(others.corrected), None)?);
            }
            Ok(selected)
        }
        (None, None) => Err(Error::internal("a COPY has no store")),
    })
    .await
}

async fn run(context: &Context, job: JobId, round: u32, plan: RemovalPlan) -> Result<()> {
    let RemovalPlan { loads, tables, notes } = plan;
    let longest = loads.iter().map(|load| load.name.len()).max().unwrap_or_default();
    for chunk in loads.chunks((CHUNK_BYTES / (LOAD_BYTES + 2 * longest)).max(1)) {
        propose(context, job, round, RemovalStep::Add(chunk.to_vec())).await?;
    }
    pause_point("remove-loads").await;
    let run = |notes| Command::RemoveLoads { job, round, step: RemovalStep::Run { tables, notes } };
    context.replica.propose(Command::with_notes(job, notes, run)).await.map(drop)
}

async fn propose(context: &Context, job: JobId, round: u32, step: RemovalStep) -> Result<bool> {
    let result = context.replica.propose(Command::RemoveLoads { job, round, step }).await?;
    Ok(result == CommandResult::Progress { done: true })
}

/// Discards the current round after a conflict at the commit. Returns `false` if the job removes no loads.
///
/// # Errors
/// `conflict` after too many rounds; rejected commands.
pub(super) async fn restart(context: &Context, job: JobId, conflict: &Error) -> Result<bool> {
    let Some(current) = jobs::job_removal(&*context.replica.local(), job)? else { return Ok(false) };
    if current.round >= MAX_ROUNDS {
        return Err(conflict.clone());
    }
    tracing::info!(%job, %conflict, "the table changed: planning the removal of earlier loads again");
    propose(context, job, current.round + 1, RemovalStep::Begin(current.removal)).await
}

/// Checks the reports of new versions that cannot replace an earlier one. Adds a note for empty files. Returns why the job must
/// fail if a file could not be read to its end, because its first rows are already in the data files.
pub async fn check_reports(
    replica: &Replica,
    job: JobId,
    reports: &mut [v1::FileReport],
) -> Result<Option<Error>> {
    let is_empty = |report: &v1::FileReport| report.outcome() == v1::FileOutcome::Empty && !report.is_pruned;
    let indexes = |is_wanted: fn(&v1::FileReport) -> bool| {
        reports.iter().filter(|report| is_wanted(report)).map(|report| FileIndex(report.file)).collect()
    };
    let incomplete = with_rows_to_replace(replica, job, indexes(|report| report.is_incomplete)).await?;
    let empty = with_rows_to_replace(replica, job, indexes(is_empty)).await?;
    if let Some(name) = with_rows_to_replace(replica, job, indexes(lacks_rows)).await?.first()
        && !skips_short_versions(replica, job)?
    {
        let error =
            Error::bad_data("the new version has fewer rows than its footer states, so it replaces nothing")
                .diagnosed(Code::INCOMPLETE_FILE)
                .suggest(remedy!(
                    "`ON_ERROR = SKIP_FILE` loads the other files; to accept this one, run REVERT FILE first"
                ));
        return Ok(Some(error.in_file(name)));
    }
    let shown = |name: &str| display_name(name).to_owned();
    if let Some(note) = empty.noted(Code::NOW_EMPTY, NOW_EMPTY, shown)
        && let Some(report) = reports.iter_mut().find(|report| is_empty(report))
    {
        report.note_diagnostic = Some(stevedore_status::diagnostic_message(&note.diagnostic));
        report.note = note.text;
    }
    Ok(incomplete.first().map(|first| {
Error::bad_data(format!("the new version of {} cannot be read to the end, so it replaces nothing", incomplete.examples(shown)))
            .diagnosed(Diagnostic::from(Code::INCOMPLETE_FILE).with_file(first))
.suggest(remedy!("nothing was changed; VALIDATION_MODE = RETURN_ERRORS shows why, and `ON_ERROR = SKIP_FILE` loads the other files"))
}))
}

/// The names of those files of a job whose earlier rows it would replace.
pub(super) async fn with_rows_to_replace(
    replica: &Replica,
    job: JobId,
    files: Vec<FileIndex>,
) -> Result<FileTally> {
    let mut names = FileTally::default();
    if files.is_empty() || !replaces(replica, job)? {
        return Ok(names);
    }
    let view = replica.local();
    blocking(move || {
        let view = &*view;
        let Some(JobSpec { table: Some(table), store: Some(store), .. }) = jobs::job_spec(view, job)? else {
            return Ok(names);
        };
        let table = written_table(view, table)?;
        let mut selection = Selection::open(view, &table)?;
        for index in files {
            if let Some(file) = jobs::job_file(view, job, index)?
                && selection.at(&store, &file.path)?.iter().any(FileLoad::is_live)
            {
                names.add(&file.name);
            }
        }
        Ok(names)
    })
    .await?
}
