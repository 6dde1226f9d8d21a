//! CALL PROCEDURE and EXECUTE IMMEDIATE through JobService, which shows their runs as jobs.

use stevedore_access::row_values::WITHHELD_ERROR;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_proto::v1;
use stevedore_scripts::definition::check_storable;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::command::Command;
use stevedore_state::jobs;
use stevedore_state::result::CommandResult;
use stevedore_state::tasks::submissions::{Submitter, key_in_use, submitted_run};
use stevedore_state::tasks::{Run, RunState, TaskCommand, TaskDefinition, statement_id};
use stevedore_status::error_info;
use stevedore_types::ids::{JobId, derived_id};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use crate::core::Engine;
use crate::job_keys::display_key;
use crate::jobs::{SubmittedJob, recorded_text};

/// The id that a user's script with this idempotency key has.
pub fn id_under_key(rights: &Rights, key: &str) -> JobId {
    let name = format!("script\0{}\0{}\0{}", rights.name(), rights.created_on_ms(), display_key(key));
    JobId(derived_id(Uuid::nil(), name.as_bytes()))
}

/// `key` is as it would be stored for a job.
pub(crate) async fn submit(
    engine: &Engine,
    rights: &Rights,
    handle: &StatementHandle,
    key: Option<&str>,
) -> Result<SubmittedJob> {
    check_storable(&handle.sql)?;
    stevedore_parser::scripting::compile(&handle.sql, &[])?;
    if let Some(key) = key
        && jobs::job_by_key(&**rights.view(), key)?.is_some()
    {
        return Err(key_in_use(display_key(key)));
    }
    let job = key.map_or(JobId(handle.id), |key| id_under_key(rights, key));
    let by = Submitter {
        user: handle.user.clone(),
        has_account: rights.has_accounts(),
        by_token: handle.who.by_token,
        session_roles: handle.who.of_session.clone(),
        idempotency_key: key.map(display_key).unwrap_or_default().to_owned(),
    };
    let definition = TaskDefinition {
        database: handle.database.clone(),
        warehouse: handle.group()?,
        schedule: None,
        after: Vec::new(),
        condition: None,
        suspend_after: None,
        error_integration: None,
        comment: String::new(),
        settings: handle.settings.clone(),
        body: handle.sql.clone(),
        sealed: Default::default(),
    };
    let command = TaskCommand::Submit { run: job.0, by, definition: Box::new(definition) };
    let result = engine.replica.propose(Command::Task(command)).await?;
    Ok(SubmittedJob { job, existing: matches!(result, CommandResult::Created { created: false, .. }) })
}

/// A script that the user may see and cancel. That of another user is without its values.
pub fn seen(rights: &Rights, id: JobId) -> Result<Option<(Submitter, Run)>> {
    let Some((by, mut run)) = submitted_run(&**rights.view(), id.0)? else { return Ok(None) };
    let is_own = by.user == rights.name() && run.scheduled_on_ms >= rights.created_on_ms();
    if !is_own && !rights.is_unlimited() {
        if !rights.may(Privilege::Super, &Object::Everything)? {
            return Ok(None);
        }
        run.definition.body = stevedore_parser::mask_row_values(&run.definition.body);
        run.error = run.error.map(|error| Error::new(error.kind(), WITHHELD_ERROR));
    }
    Ok(Some((by, run)))
}

/// The counts are sums over the statements that have committed.
pub fn as_job(rights: &Rights, id: JobId) -> Result<Option<v1::Job>> {
    let Some((by, run)) = seen(rights, id)? else { return Ok(None) };
    let phase = match run.state {
        RunState::Scheduled | RunState::Executing => v1::JobPhase::Running,
        RunState::Succeeded => v1::JobPhase::Committed,
        RunState::Failed | RunState::Skipped => v1::JobPhase::Aborted,
        RunState::Cancelled => v1::JobPhase::Cancelled,
    };
    let mut message = v1::Job {
        job_id: id.to_string(),
        idempotency_key: by.idempotency_key,
        kind: "script".to_owned(),
        statement: recorded_text(&run.definition.body),
        phase: phase.into(),
        progress: Some(Default::default()),
        error: run.error.or(run.remark.map(Error::cancelled)).as_ref().map(error_info),
        created_at_ms: run.scheduled_on_ms,
        ended_at_ms: run.completed_on_ms.unwrap_or(0),
        warehouse: run.definition.warehouse.to_string(),
        ..Default::default()
    };
    for step in 0..=run.step as usize {
        if let Some(job) = jobs::job(&**rights.view(), JobId(statement_id(run.id, step)))?
            && let Some(summary) = &job.committed
        {
            message.rows_loaded += summary.rows;
            message.rows_updated += job.rows_updated;
            message.rows_deleted += job.rows_deleted;
        }
    }
    Ok(Some(message))
}
