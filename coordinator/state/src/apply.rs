//! `apply` takes a command and the state before it, and returns the writes and the result.
//!
//! Commands arrive in log order. Each is first looked up in its proposer's window of results, so a retried proposal returns its
//! original result and changes nothing. The partial writes of a refused command are discarded.

use stevedore_types::{Result, diagnostic};

use crate::command::{Command, Envelope};
use crate::result::CommandResult;
use crate::view::{ReadView, WriteBatch};
use crate::write_set::{Outcome, Stop, WriteSet};
use crate::{
    accounts, catalog, dedup, event_sources, external_catalogs, jobs, ledger, level, members, pipes, sealing,
    statements, streams, tasks as scheduled_tasks, transactions, worker_groups,
};

/// The effects of applying a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// Must be stored atomically with the applied index.
    pub batch: WriteBatch,
    /// Returned to the proposer.
    pub result: CommandResult,
}

/// Applies one command.
///
/// # Errors
/// Storage, if the view cannot be read; internal, if the state is corrupt. A command that is not allowed is not an error: it
/// returns [`CommandResult::Refused`].
pub fn apply(view: &dyn ReadView, index: u64, envelope: &Envelope) -> Result<Applied> {
    diagnostic::serialize_at_level(level::feature_level(view)?, || apply_once(view, index, envelope))
}

fn apply_once(view: &dyn ReadView, index: u64, envelope: &Envelope) -> Result<Applied> {
    if let Some(result) = dedup::known_result(view, envelope)? {
        return Ok(Applied { batch: WriteBatch::default(), result });
    }
    let mut writes = WriteSet::new(view, envelope.time_ms);
    let result = match run(&mut writes, &envelope.command) {
        Ok(result) => result,
        Err(Stop::Refused(error)) => {
            writes = WriteSet::new(view, envelope.time_ms);
            CommandResult::Refused(error)
        }
        Err(Stop::Failed(error)) => return Err(error),
    };
    if let Command::Statement(command) = &envelope.command {
        statements::record(&mut writes, command, &result)?;
    }
    dedup::remember(&mut writes, index, envelope, &result)?;
    Ok(Applied { batch: writes.overlay.into_batch(), result })
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &Command) -> Outcome<CommandResult> {
    use catalog::{objects, tables};
    match command {
        Command::Noop => Ok(CommandResult::Done),
        Command::Bootstrap { cluster_id } => objects::bootstrap(writes, cluster_id),
        Command::RaiseLevel { level, version } => level::raise(writes, *level, version),
        Command::RecordRejectedPassword { id } => crate::catalog::rejected_passwords::record(writes, id),
        Command::RaiseWorkerLevel { level } => crate::worker_level::raise(writes, *level),
        Command::RelocateWarehouse { from, to } => crate::relocation::relocate(writes, from, to),
        Command::RecordCopiedDirectory { copy } => crate::copied_directory::record(writes, copy.as_ref()),
        Command::ProtectPaths { paths } => crate::protected_paths::add(writes, paths),
        Command::CreateDatabase { name, if_not_exists, or_replace, comment } => {
            objects::create_database(writes, name, *if_not_exists, *or_replace, comment)
        }
        Command::DropDatabase { name, if_exists } => objects::drop_database(writes, name, *if_exists),
        Command::CreateTable(new) => tables::create(writes, new),
        Command::DropTable { database, name, if_exists } => tables::drop(writes, database, name, *if_exists),
        Command::UndropTable { database, name } => tables::undrop(writes, database, name),
        Command::RenameTable { database, name, new_database, new_name } => {
            tables::rename(writes, database, name, new_database, new_name)
        }
        Command::CommitTable(change) => tables::commit(writes, change),
        Command::CreateConnection { name, storage_type, params, secrets, if_not_exists, or_replace } => {
            let keys = (params.clone(), secrets.clone());
            objects::create_connection(writes, name, storage_type, keys, *if_not_exists, *or_replace)
        }
        Command::AlterConnection { name, id, version, params, secrets } => {
            objects::alter_connection(writes, name, (*id, *version), (params.clone(), secrets.clone()))
        }
        Command::DropConnection { name, if_exists } => objects::drop_connection(writes, name, *if_exists),
        Command::CreateStage { .. } => objects::create_stage(writes, command),
        Command::AlterStage { name, if_exists, changes } => {
            objects::alter_stage(writes, name, *if_exists, changes)
        }
        Command::DropStage { name, if_exists } => objects::drop_stage(writes, name, *if_exists),
        Command::CreateFileFormat { name, format, if_not_exists, or_replace } => {
            objects::create_file_format(writes, name, format, *if_not_exists, *or_replace)
        }
        Command::DropFileFormat { name, if_exists } => objects::drop_file_format(writes, name, *if_exists),
        Command::CreateJob { job, spec } => jobs::create::create(writes, *job, spec),
        Command::CreateQueryJob { job, spec } => jobs::create::create_for_query(writes, *job, spec),
        Command::ClaimFiles { job, chunk, files } => jobs::claim::claim(writes, *job, *chunk, files),
        Command::SkipFiles { job, chunk, skipped } => jobs::claim::skip_unsent(writes, *job, *chunk, skipped),
        Command::PlanSlices { job, first, slices } => jobs::plan::plan(writes, *job, *first, slices),
        Command::ReserveColumns { job, schema_id, last_column_id, columns } => {
            jobs::columns::reserve(writes, *job, *schema_id, *last_column_id, columns)
        }
        Command::ReopenSlices { job, limit } => jobs::columns::reopen(writes, *job, *limit),
        Command::SealJob { job, files, slices, notes } => {
            jobs::plan::seal(writes, *job, *files, *slices, notes)
        }
        Command::LeaseSlice { job, slice, worker, incarnation, steal } => {
            jobs::lease::lease(writes, *job, *slice, worker, incarnation, *steal)
        }
        Command::ReleaseSlice { attempt, reason, failure } => {
            jobs::lease::release(writes, *attempt, reason, *failure)
        }
        Command::StageReport { attempt, sequence, files, data_files, removed_files, last, totals } => {
            let chunk = jobs::report::Chunk {
                sequence: *sequence,
                files,
                data_files,
                removed_files,
                totals: totals.as_ref(),
                last: *last,
            };
            jobs::report::stage(writes, *attempt, &chunk)
        }
        Command::FailSlice { attempt, error, permanent, file } => {
            jobs::lease::fail(writes, *attempt, error, *permanent, file.as_ref())
        }
        Command::BeginCommit { job } => jobs::commit::begin(writes, *job),
        Command::CommitJob(commit) => jobs::commit::commit(writes, commit),
        Command::CommitJobs(commit) => jobs::group_commit::commit(writes, commit),
        Command::RecordPurged { job, files, notes } => jobs::purge::record(writes, *job, files, notes),
        Command::EndPurge { job } => jobs::purge::end(writes, *job),
        Command::EndJob { job, end } => jobs::end::end(writes, *job, end),
        Command::SettleLedger { job, limit } => ledger::finalize::finalize_entries(writes, *job, *limit),
        Command::SweepLedger { table, limit } => ledger::finalize::sweep(writes, *table, *limit),
        Command::TrimJobs { before_ms, limit } => jobs::trim::trim(writes, *before_ms, *limit),
        Command::ForgetJobs { jobs } => jobs::trim::forget_finalized(writes, jobs),
        Command::LoadStep { job, step } => ledger::facts::run(writes, *job, step),
        Command::PipeStep { name, id, step } => crate::pipes::run_step(writes, name, *id, step),
        Command::ChangeLedger { job, change } => ledger::command::run(writes, *job, change),
        Command::CreateLoadJob { job, spec, options } => {
            jobs::load_options::create_load(writes, *job, spec, options)
        }
        Command::RemoveLoads { job, round, step } => jobs::removal::run(writes, *job, *round, step),
        Command::Procedure(command) => crate::procedures::run(writes, command),
        Command::Keyed(command) => crate::keyed::run(writes, command),
        Command::Pipe(command) => pipes::run(writes, command),
        Command::EventSource(command) => event_sources::run(writes, command),
        Command::Vacuum(command) => catalog::vacuum::run(writes, command),
        Command::Imports(command) => catalog::imports::run(writes, command),
        Command::Redefine(redefinition) => crate::redefine::run(writes, redefinition),
        Command::View(command) => catalog::views::run(writes, command),
        Command::CommitWithWarnings { created, changed, warnings } => {
            catalog::external::commit_with_warnings(writes, created, changed, warnings)
        }
        Command::External(command) => catalog::external::run(writes, command),
        Command::Catalog(command) => external_catalogs::run(writes, command),
        Command::Stream(command) => streams::command::run(writes, command),
        Command::Task(command) => scheduled_tasks::command::run(writes, command),
        Command::Transaction(command) => transactions::command::run(writes, command),
        Command::Session(command) => crate::sessions::run(writes, command),
        Command::Rebuild(command) => crate::rebuilds::run(writes, command),
        Command::RecordDefinition { object, sql } => crate::applied_definitions::record(writes, object, sql),
        Command::Problem(command) => crate::problems::run(writes, command),
        Command::AdmitTable { transaction, table } => {
            transactions::outside::admit_table(writes, *transaction, *table)
        }
        Command::NoteOutsideJob { transaction, job, truncated } => {
            transactions::outside::note_job(writes, *transaction, *job, *truncated)
        }
        Command::Member(command) => members::run(writes, command),
        Command::Account(command) => accounts::run(writes, command),
        Command::Sealing(command) => sealing::run(writes, command),
        Command::Statement(command) => statements::run(writes, command),
        Command::Owned { owner, command } => {
            writes.owner = Some(owner.clone());
            run(writes, command)
        }
        Command::Sponsored { changes, command } => accounts::sponsors::run(writes, changes, command),
        Command::Diagnosed { diagnostics, command } => jobs::diagnostics::run(writes, diagnostics, command),
        Command::NoteWorkerGroup { group } => worker_groups::note(writes, group),
        Command::ForgetWorkerGroup { group, unseen_since_ms } => {
            worker_groups::forget(writes, group, *unseen_since_ms)
        }
    }
}
