//! Starts scripts for clients and tasks, and runs the statements about procedures.

mod host;
pub mod submitted;

use std::time::Duration;

use futures::future::BoxFuture;
use stevedore_bind::columns::statements::{DESC_PROCEDURE, PROCEDURES, SHOW_CREATE_PROCEDURE};
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_definitions::{Definition, Stored, Target};
use stevedore_parser::ast::{ObjectKind, ObjectRef, ProcedureRef, ProcedureStatement};
use stevedore_scripts::{Attempted, Run, definition};
use stevedore_state::accounts::Object;
use stevedore_state::command::Command;
use stevedore_state::procedures::{self, ProcedureCommand};
use stevedore_state::tasks;
use stevedore_types::backoff::Backoff;
use stevedore_types::{Error, ErrorKind, Result};
use tracing::Instrument;

use self::host::EngineHost;
use crate::core::Engine;
use crate::listing::like::Like;
use crate::query::new_query;

/// How often a client's script is continued after transient failures of one statement.
const MAX_RETRIES: u32 = 8;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

pub(crate) async fn run(
    engine: &Engine,
    handle: &StatementHandle,
    statement: ProcedureStatement,
) -> Result<Execution> {
    // Authorization has brought the local state up to date.
    let find = |procedure: ProcedureRef| definition::find(&*engine.replica.local(), &procedure);
    let command = match statement {
        ProcedureStatement::Create(create) => definition::command(&create)?,
        ProcedureStatement::Drop { procedure, if_exists } => match find(procedure) {
            Ok(found) => ProcedureCommand::Drop { name: found.definition.name, id: found.id },
            Err(error) if if_exists && error.kind() == ErrorKind::NotFound => return Ok(Execution::nothing()),
            Err(error) => return Err(error),
        },
        ProcedureStatement::Describe(procedure) => {
            return Execution::rows(DESC_PROCEDURE, &definition::properties(&find(procedure)?.definition));
        }
        ProcedureStatement::ShowCreate(procedure) => {
            let name = ObjectRef { database: None, name: procedure.name.clone() };
            let (target, found) =
                (Target::new(ObjectKind::Procedure, name, ""), Stored::Procedure(find(procedure)?));
            let sql = Definition::of(&*engine.replica.local(), &target, &found)?.to_string();
            return Execution::rows(SHOW_CREATE_PROCEDURE, &[vec![target.name.name.into(), sql.into()]]);
        }
        ProcedureStatement::Show { like } => {
            let mut all = procedures::procedures(&*engine.access.seen(&handle.who).await?)?;
            let like = Like::new(like.as_deref())?;
            all.retain(|procedure| like.matches(&procedure.definition.name));
            return Execution::rows(PROCEDURES, &all.iter().map(definition::row).collect::<Vec<_>>());
        }
        ProcedureStatement::Grant(grant) => {
            procedures::require_overloads(&*engine.replica.local(), &grant.name)?;
            let object = Object::Procedure(grant.name.clone());
            return engine.accounts.change_access(handle, object, &grant).await;
        }
        ProcedureStatement::Call(_) | ProcedureStatement::ExecuteImmediate { .. } => {
            // Like a job, a script continues if its client disconnects.
            let running = tokio::spawn(run_for_client(engine.clone(), handle.clone()).in_current_span());
            return running.await.map_err(|error| interrupted(&Error::internal(error.to_string())))?;
        }
    };
    engine.proposer.command(handle, Command::Procedure(command)).await
}

async fn run_for_client(engine: Engine, handle: StatementHandle) -> Result<Execution> {
    let query = new_query(&handle);
    // Clients can choose ids, so the name includes the user.
    let transaction_session = format!("script-{}-{}", handle.id.simple(), handle.user);
    let run = Run { handle, transaction_session, completed: None };
    let host =
        EngineHost { engine: &engine, handle: &run.handle, task_run: None, killed: query.token.clone() };
    let _listed = engine.list_query(query);
    let (mut retries, mut reached, mut notes) = (0, None, Vec::new());
    let outcome = loop {
        let attempted = stevedore_scripts::attempt(&host, &run).await;
        notes.extend(attempted.notes);
        if attempted.last_statement.is_some() && attempted.last_statement != reached {
            (retries, reached) = (0, attempted.last_statement);
        }
        let has_stopped = engine.replica.status().has_changed().is_err();
        match attempted.outcome {
            Ok(outcome) => break outcome,
            Err(error) if reached.is_none() => return Err(error),
            // Its transaction stays open for a retry, until it times out.
            Err(error) if retries == MAX_RETRIES || has_stopped => return Err(interrupted(&error)),
            Err(_) => engine.replica.timer().sleep(BACKOFF.exponential(retries)).await,
        }
        retries += 1;
    };
    if outcome.is_err()
        && let Err(error) = engine.close_session(&run.transaction_session).await
    {
        tracing::warn!(%error, "the transaction of a failed script has not been rolled back yet");
    }
    if !notes.is_empty() {
        engine.workers.put_notes(run.handle.id, &run.handle.user, notes);
    }
    outcome?.execution()
}

fn interrupted(cause: &Error) -> Error {
    Error::new(
        ErrorKind::OutcomeUnknown,
        format!("the script was interrupted: {}", cause.message_with_context()),
    )
    .retryable(false)
    .hint("some of its statements may have committed; sent again with the same idempotency key, it continues")
}

/// Starts or continues the body of a task, or a submitted script. The caller closes the session.
pub fn run_body<'a>(
    engine: &'a Engine,
    run: &'a tasks::Run,
    session: StatementHandle,
) -> BoxFuture<'a, Attempted> {
    Box::pin(async move {
        let handle = StatementHandle { id: run.id, sql: run.definition.body.clone(), ..session };
        let query = new_query(&handle);
        let body =
            Run { transaction_session: handle.session.clone(), handle, completed: Some(run.step as usize) };
        let host =
            EngineHost { engine, handle: &body.handle, task_run: Some(run), killed: query.token.clone() };
        // A list of ordinary statements is cancelled through its current statement.
        let _listed =
            stevedore_parser::task::is_procedural(&body.handle.sql).then(|| engine.list_query(query));
        stevedore_scripts::attempt(&host, &body).await
    })
}
