//! Executes one run of a task, from its condition to its end.
//!
//! The script runner resumes a run that another leader began. Transient failures are retried for a limited time.

use std::time::Duration;

use arrow::array::{Array, BooleanArray};
use futures::StreamExt;
use stevedore_bind::legacy;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::settings::WAREHOUSE;
use stevedore_cluster::background::Turns;
use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::supervisor::panic_as_error;
use stevedore_engine::{Engine, scripts};
use stevedore_jobs::schedule::TASK_SESSION_PREFIX;
use stevedore_state::accounts::{self, Grantee, Identity, Object};
use stevedore_state::command::Command;
use stevedore_state::tasks::submissions::{NO_TASK, submission};
use stevedore_state::tasks::{self, Run, RunEnd, RunState, TaskCommand};
use stevedore_state::{catalog, external_catalogs};
use stevedore_types::backoff::Backoff;
use stevedore_types::ids::TaskRun;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

/// How long a run retries transient failures.
const TIMEOUT: Duration = Duration::from_secs(120);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
/// How often a run checks whether the first worker has joined its warehouse.
const WORKER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The session of a run, including the changes that its statements have made so far.
fn session_of(run: &Run, owner: Option<Grantee>) -> StatementHandle {
    let mut settings = run.definition.settings.clone();
    settings.insert(WAREHOUSE.to_owned(), run.definition.warehouse.to_string());
    let session = format!("{TASK_SESSION_PREFIX}{}", run.id.simple());
    let (user, database) = (run.owner.clone(), run.definition.database.clone());
    StatementHandle {
        id: run.id,
        settings,
        who: Identity::of_owner(owner),
        ..StatementHandle::new(String::new(), session, user, database)
    }
}

/// Executes a run to its end. Never returns before the run has ended, but the future can be dropped.
pub(super) async fn carry_out(engine: &Engine, number: TaskRun, turns: &Turns) {
    Attempt::new(engine, number).wait_for_workers().await;
    let _turn = turns.take().await;
    let timer = engine.replica().timer();
    let since = timer.now();
    let mut pause = Duration::ZERO;
    loop {
        let (error, query) = match Attempt::new(engine, number).carry_out().await {
            Ok(()) => return,
            Err(failed) => failed,
        };
        if timer.elapsed(since) > TIMEOUT && !matches!(error.kind(), ErrorKind::OutcomeUnknown) {
            let command = TaskCommand::EndRun { run: number, end: RunEnd::Failed(error), query };
            match engine.replica().propose(Command::Task(command)).await {
                Ok(_) => return count("failed"),
                Err(error) => tracing::warn!(run = %number, %error, "the end of a run was not recorded yet"),
            }
        } else {
            tracing::info!(run = %number, %error, "retrying a step of a run");
        }
        pause = BACKOFF.after(pause);
        timer.sleep(pause).await;
    }
}

fn count(outcome: &'static str) {
    metrics::counter!("stevedore_task_runs_total", "outcome" => outcome).increment(1);
}

type Failed = (Error, Option<Uuid>);

/// What a run does while no worker has joined its warehouse yet.
enum Waits {
    On,
    /// The task no longer needs the run.
    InVain(String),
}

struct Attempt<'a> {
    engine: &'a Engine,
    number: TaskRun,
}

impl<'a> Attempt<'a> {
    fn new(engine: &'a Engine, number: TaskRun) -> Self {
        Self { engine, number }
    }

    /// Before a run begins, waits until a worker has joined its warehouse. Stops waiting if the task is dropped or moved to
    /// another warehouse.
    async fn wait_for_workers(&self) {
        loop {
            match self.awaited_warehouse().await {
                Ok(None) => return,
                Ok(Some(Waits::On)) => {}
                Ok(Some(Waits::InVain(why))) => {
                    if self.end(RunEnd::Skipped(why), None).await.is_ok() {
                        return;
                    }
                }
                Err(error) => tracing::info!(run = %self.number, %error, "a run is waiting for workers"),
            }
            tokio::time::sleep(WORKER_POLL_INTERVAL).await;
        }
    }

    /// Whether the run is waiting for the first worker of its warehouse.
    async fn awaited_warehouse(&self) -> Result<Option<Waits>> {
        let view = self.engine.replica().local();
        let run = tasks::task_run(&*view, self.number)?;
        let Some(run) = run.filter(|run| run.state == RunState::Scheduled && run.task != NO_TASK) else {
            return Ok(None);
        };
        let task = tasks::task(&*view, &run.name)?.filter(|task| task.id == run.task);
        drop(view);
        let warehouse = &run.definition.warehouse;
        if !self.engine.listings.awaits_workers(warehouse).await? {
            return Ok(None);
        }
        let became = match task {
            None => "dropped",
            Some(task) if task.definition.warehouse != *warehouse => "moved to another warehouse",
            Some(_) => return Ok(Some(Waits::On)),
        };
        let why = format!("no worker of warehouse '{warehouse}' connected before the task was {became}");
        Ok(Some(Waits::InVain(why)))
    }

    async fn propose(&self, command: TaskCommand) -> Result<(), Failed> {
        match self.engine.replica().propose(Command::Task(command)).await {
            Ok(_) => Ok(()),
            // The run has ended or was deleted, so there is nothing left to do.
            Err(error) if matches!(error.kind(), ErrorKind::Conflict | ErrorKind::NotFound) => Ok(()),
            Err(error) => Err((error, None)),
        }
    }

    async fn end(&self, end: RunEnd, query: Option<Uuid>) -> Result<(), Failed> {
        let outcome = match &end {
            RunEnd::Succeeded => "succeeded",
            RunEnd::Failed(_) => "failed",
            RunEnd::Cancelled(_) => "cancelled",
            RunEnd::Skipped(_) => "skipped",
        };
        self.propose(TaskCommand::EndRun { run: self.number, end, query }).await?;
        count(outcome);
        Ok(())
    }

    /// Errors are transient: the run resumes later.
    async fn carry_out(&self) -> Result<(), Failed> {
        let without_query = |error: Error| (error, None);
        let view = self.engine.replica().read().await.map_err(without_query)?;
        let run = tasks::task_run(&*view, self.number).map_err(without_query)?;
        let Some(mut run) = run.filter(|run| !run.state.is_ended()) else { return Ok(()) };
        run.definition = self.engine.open_task(&run.name, run.definition).map_err(without_query)?;
        run.definition = legacy::task_definition(&*view, run.task, &run.definition).map_err(without_query)?;
        let owner = accounts::owner(&*view, &Object::Task(run.task)).map_err(without_query)?;
        let mut session = session_of(&run, owner);
        let task = tasks::task(&*view, &run.name).map_err(without_query)?;
        session.defined_on_ms = task.filter(|task| task.id == run.task).map(|task| task.created_on_ms);
        if let Some(submitted) = submission(&*view, run.id).map_err(without_query)? {
            session.who = submitted.by.identity();
            session.session = format!("script-{}", run.id.simple());
        }
        if let Some(task) = tasks::task(&*view, &run.name).map_err(without_query)?
            && tasks::owner_is_replaced(&*view, &task).map_err(without_query)?
        {
            // The run must not access the user stage (`@~`) of the new user with that name.
            session.user = format!("{} (dropped)", run.owner);
        }
        drop(view);
        if let Err(error) = legacy::require_current_task(&run.definition) {
            return self.end(RunEnd::Failed(error), run.query).await;
        }
        if run.state == RunState::Scheduled {
            if let Some(condition) = &run.definition.condition {
                match panic_as_error(self.holds(&session, condition)).await {
                    Ok(true) => {}
                    Ok(false) => {
                        return self
                            .end(RunEnd::Skipped("the WHEN condition was not true".into()), None)
                            .await;
                    }
                    Err(error) if may_pass(&error) => return Err((error, None)),
                    Err(error) => {
                        return self.end(RunEnd::Failed(error.context("the WHEN condition")), None).await;
                    }
                }
            }
            self.propose(TaskCommand::BeginRun { run: self.number }).await?;
        }
        let attempted = scripts::run_body(self.engine, &run, session.clone()).await;
        let query = attempted.last_statement.or(run.query);
        let end = match attempted.outcome.map_err(|error| (error, query))? {
            Ok(_) => RunEnd::Succeeded,
            Err(error) if error.kind() == ErrorKind::Cancelled => RunEnd::Cancelled(error),
            Err(error) => RunEnd::Failed(self.about_database(&run, error)),
        };
        self.engine.close_session(&session.session).await.map_err(|error| (error, query))?;
        pause_point("task-run-done").await;
        self.end(end, query).await
    }

    /// Evaluates a condition. NULL counts as false.
    async fn holds(&self, session: &StatementHandle, condition: &str) -> Result<bool> {
        let sql = stevedore_parser::task::condition_query(condition);
        let handle = StatementHandle { id: Uuid::now_v7(), sql, ..session.clone() };
        let mut execution = self.engine.execute(&handle).await?;
        let mut holds = None;
        while let Some(batch) = execution.batches.next().await {
            let batch = batch?;
            let values = batch.columns().first().and_then(|c| c.as_any().downcast_ref::<BooleanArray>());
            let Some(values) = values.filter(|values| !values.is_empty()) else { continue };
            if holds.is_some() || values.len() > 1 {
                return Err(Error::invalid("the condition returned more than one row"));
            }
            holds = Some(values.is_valid(0) && values.value(0));
        }
        holds.ok_or_else(|| Error::internal("a worker returned no value for the condition"))
    }

    /// Adds a hint if the task's database was dropped, which is then the real cause of any not-found error.
    fn about_database(&self, run: &Run, error: Error) -> Error {
        let name = &run.definition.database;
        let view = self.engine.replica().local();
        let gone = matches!(catalog::database(&*view, name), Ok(None))
            && matches!(external_catalogs::split(&*view, name), Ok(None));
        if error.kind() != ErrorKind::NotFound || !gone || run.task == NO_TASK {
            return error;
        }
        error.hint(format!(
            "task '{}' runs in database '{name}', which no longer exists: recreate the database, or create \
             the task in another one",
            run.name
        ))
    }
}

fn may_pass(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::OutcomeUnknown)
}

#[cfg(test)]
mod tests {
    use stevedore_state::tasks::statement_id;

    use super::*;

    #[test]
    fn statements_have_ids_of_their_own_that_never_change() {
        let run = Uuid::from_u128(7);
        assert_eq!(statement_id(run, 0), statement_id(run, 0));
        assert_ne!(statement_id(run, 0), statement_id(run, 1));
        assert_ne!(statement_id(run, 0), statement_id(Uuid::from_u128(8), 0));
    }
}
