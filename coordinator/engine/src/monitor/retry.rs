//! The statement that retries a load. It must mean what the original meant, and must not load a file twice.

use stevedore_bind::formats::copy_options_of;
use stevedore_bind::session::handle::DEFAULT_USER;
use stevedore_bind::session::settings::IDEMPOTENCY_KEY;
use stevedore_jobs::planner::plan::JobPlan;
use stevedore_parser::ast::{self, CopyInto, LocationRef};
use stevedore_parser::quote::identifier;
use stevedore_parser::session::Session;
use stevedore_parser::variables::Variables;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::catalog;
use stevedore_state::jobs::{self, Job, JobKind, JobSpec, LoadSession};
use stevedore_state::pipes::{self, FileState, PipeId};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::OnChange;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::privilege::Privilege;
use stevedore_types::secret::MASK;

use super::Statement;
use super::load_targets::{TableNames, existing_table};
use crate::jobs::TRUNCATION_MARK;

/// The statement, or the reason why there is none.
type Retry = Result<Statement, &'static str>;

pub(super) fn retry_statement(rights: &Rights, job: &Job, spec: &JobSpec) -> Result<Retry> {
    let view = &**rights.view();
    let options = jobs::load_options(view, job.id)?;
    let has_loaded_all = job.phase.is_committed()
        && jobs::job_statistics(view, job.id)?
            .map_or(job.errors == 0, |statistics| statistics.failed_files == 0);
    Ok(if job.kind != JobKind::Copy {
        Err("only COPY INTO a table can be retried")
    } else if !job.phase.is_ended() {
        Err("the load has not ended")
    } else if has_loaded_all && job.errors == 0 {
        Err("the load had no errors")
    } else if has_loaded_all && options.on_change != Some(OnChange::Replace) {
        Err(
            "a retry would skip the partially loaded files; correct them, and load them with ON_CHANGE = REPLACE",
        )
    } else if let Some(pipe) = options.pipe {
        retry_pipe(rights, pipe)?
    } else if job.transaction.is_some() {
        Err("the load was part of a transaction; run the whole transaction again")
    } else if let Some(session) = options.session {
        retry_copy(rights, job, spec, session)?
    } else {
        Err("an older release ran the load, and did not record its session")
    })
}

fn retry_pipe(rights: &Rights, id: PipeId) -> Result<Retry> {
    let view = &**rights.view();
    let Some(pipe) = pipes::pipes(view)?.into_iter().find(|pipe| pipe.id == id) else {
        return Ok(Err("the pipe was dropped"));
    };
    if !rights.may(Privilege::Operate, &Object::Pipe(id))? {
        return Ok(Err("a retry needs OPERATE on the pipe"));
    }
    for state in [FileState::Failed, FileState::Retrying] {
        if !pipes::files_in_state(view, id, state, UnixMillis::MAX, 1)?.is_empty() {
            return Ok(Ok(Statement::new(format!("ALTER PIPE {} RETRY", identifier(&pipe.name)))));
        }
    }
    Ok(Err("the pipe has no failed files"))
}

fn retry_copy(rights: &Rights, job: &Job, spec: &JobSpec, session: LoadSession) -> Result<Retry> {
    let sql = session.expanded_statement.unwrap_or_else(|| spec.statement.clone());
    if sql.contains(MASK) {
        return Ok(Err(
            "the statement contains a secret, which was not recorded; put it in a connection or stage",
        ));
    }
    let Some(plan) = JobPlan::inline(&spec.plan).filter(|_| !sql.ends_with(TRUNCATION_MARK)) else {
        return Ok(Err("the statement was too long to be recorded"));
    };
    let Some(copy) = parse_copy(&sql, &session.user) else {
        return Ok(Err("the recorded statement is no longer valid"));
    };
    let user = if rights.has_accounts() { rights.name() } else { DEFAULT_USER };
    let is_same_user = user == session.user && rights.created_on_ms() <= job.created_on_ms;
    if !is_same_user
        && (matches!(copy.location(), LocationRef::UserStage { .. })
            || parse_copy(&sql, user).as_ref() != Some(&copy))
    {
        return Ok(Err("the statement uses the stage (@~) or the name of another user"));
    }
    if may_load_twice(rights, job, spec, &copy)? {
        return Ok(Err("with FORCE, a retry could load files twice; run the statement with FORCE = FALSE"));
    }
    let mut settings = plan.settings().clone();
    PlanOptions::remove_from(&mut settings);
    settings.remove(IDEMPOTENCY_KEY);
    Ok(Ok(Statement { sql, database: Some(session.database), settings }))
}

/// Of the session functions, only `current_user()` gets its real value.
fn parse_copy(sql: &str, user: &str) -> Option<Box<CopyInto>> {
    let session = Session { user, database: "", catalog: "", version: None };
    let statement = match stevedore_parser::parse_in(sql, &Variables::new(), &session).ok()? {
        ast::Statement::WithSettings { statement, .. } => *statement,
        statement => statement,
    };
    if let ast::Statement::CopyIntoTable(copy) = statement { Some(copy) } else { None }
}

/// FORCE bypasses the ledger. It is repeated only if neither the original nor a later load has committed.
fn may_load_twice(rights: &Rights, job: &Job, spec: &JobSpec, copy: &CopyInto) -> Result<bool> {
    let view = &**rights.view();
    let mut options = copy.options.clone();
    // The stage's options may have changed since.
    if let LocationRef::Stage { name, .. } = copy.location()
        && let Some(stage) = catalog::stage(view, name)?
    {
        options = options.or(&copy_options_of(&stage.copy_options)?);
    }
    if !options.force() || (options.on_change == Some(OnChange::Replace) && !copy.is_insert) {
        return Ok(false);
    }
    let name =
        TableNames::new(rights)?.get(job.table)?.map(|(database, table)| format!("{database}.{table}"));
    match existing_table(view, job.table)? {
        Some(table) if spec.force && !job.phase.is_committed() && name.as_ref() == Some(&spec.table_name) => {
            jobs::has_later_load(view, &table, job)
        }
        _ => Ok(true),
    }
}
