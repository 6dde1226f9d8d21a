//! A statement that is sent again returns its first result and changes nothing.
//!
//! Jobs are found by their ids. Other statements that change something have a recorded result: their command records it, or
//! this module does if they ended without a command. A result takes precedence over any error that the statement would
//! have now, such as a table that no longer exists.

use stevedore_bind::class::Class;
use stevedore_bind::execution::{Execution, Reply};
use stevedore_bind::session::handle::{StatementHandle, age_ms};
use stevedore_parser::ast::{PipeStatement, Statement};
use stevedore_state::result::CommandResult;
use stevedore_state::{jobs, statements};
use stevedore_types::clock::DAY_MS;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, ErrorKind, Result};

use crate::accounts::tokens::repeated_token;
use crate::core::Engine;
use crate::statement_results::key_of;
use crate::statements::create_or_alter::CreateOrAlter;
use crate::statements::keyed::KeyedStatements;
use crate::statements::keyed_names::FollowUp;
use crate::statements::vacuum;

/// Whether the statement itself is at fault, so that its retries should fail in the same way.
fn is_final(error: &Error) -> bool {
    use ErrorKind::{AlreadyExists, Conflict, InvalidInput, NotFound, PermissionDenied};
    !error.is_retryable()
        && matches!(error.kind(), InvalidInput | NotFound | AlreadyExists | Conflict | PermissionDenied)
}

/// The statement as it is written, if it is of a kind that has a recorded result.
fn recorded_statement(handle: &StatementHandle) -> Option<Statement> {
    let statement = match stevedore_parser::parse_in(&handle.sql, &handle.variables, &handle.facts()).ok()? {
        Statement::WithSettings { statement, .. } => *statement,
        statement => statement,
    };
    Class::has_recorded_result(&statement).then_some(statement)
}

impl Engine {
    /// The statement and its first result, if it has run. `parsed` is the result of [`Engine::parsed`], which has brought the
    /// local state up to date.
    ///
    /// # Errors
    /// Invalid input, if the handle is so old that its result may have been deleted.
    pub(crate) fn first_result(
        &self,
        handle: &StatementHandle,
        parsed: Result<&Statement, &Error>,
    ) -> Result<Option<(Statement, CommandResult)>> {
        let may_have_run = match parsed {
            Ok(statement) => {
                Class::has_recorded_result(statement)
                    || Class::of(statement).is_job
                    || statement.runs_script()
            }
            Err(error) => is_final(error),
        };
        if !may_have_run {
            return Ok(None);
        }
        let view = self.replica.local();
        if let Some(result) = statements::result(&*view, &key_of(handle))? {
            return Ok(recorded_statement(handle).map(|statement| (statement, result)));
        }
        let kept_ms = self.scheduling.retry_period_ms();
        let is_too_old = age_ms(handle.id, self.replica.clock()).is_some_and(|age| age > kept_ms);
        if is_too_old && jobs::job(&*view, JobId(handle.id))?.is_none() {
            return Err(Error::invalid(format!(
                "the ticket of statement {} has expired: results are kept for {} days, so it may have run already",
                handle.id,
                kept_ms / DAY_MS
            ))
            .hint("check whether the statement took effect; if not, send it as a new statement"));
        }
        Ok(None)
    }

    /// What a retry returns for the first result.
    pub(crate) async fn repeat(
        &self,
        handle: &StatementHandle,
        statement: &Statement,
        first: CommandResult,
    ) -> Result<Execution> {
        let first = first.into_result()?;
        Box::pin(FollowUp::resume(self, handle, statement)).await?;
        let expired =
            || Error::not_found(format!("statement {} has run, but its rows have expired", handle.id));
        match (statement, first) {
            (Statement::CreateOrAlter { create, .. }, first) => {
                CreateOrAlter::new(self, handle, create, false)?.repeat(first).await
            }
            (Statement::Remove(_), _) => self.repeated_remove(handle).await?.ok_or_else(expired),
            (Statement::OptimizeTable { .. } | Statement::RewriteTable { .. }, _) => {
                self.repeated_optimize(handle).await?.ok_or_else(expired)
            }
            (Statement::Pipe(PipeStatement::Queue { .. }), _) => self.queued_files(handle).await,
            (Statement::VacuumDropTable { .. }, _) => {
                vacuum::result(self.proposer.saved(handle).await?.ok_or_else(expired)?)
            }
            (Statement::DismissFiles(_), _) => self.dismissed_files(handle).await,
            (Statement::AdoptFiles(_) | Statement::AdoptIntoTable(_), _) => {
                crate::statements::adopt::result(0)
            }
            (Statement::ReloadFiles(_), _) => Ok(crate::statements::copy::reload::result(Vec::new())),
            (Statement::Keyed(_), first) => KeyedStatements { engine: self, handle }.build(first).await,
            (Statement::CreateToken(create), first) => repeated_token(create, &first),
            // The first run may have been interrupted before it deleted the files.
            (_, CommandResult::StageDropped { stage: Some(stage), internal: true }) => {
                if let Err(error) = self.stores.delete_internal_stage(stage).await {
                    tracing::warn!(stage = stage.0, %error, "files of a dropped stage were not deleted");
                }
                Ok(Execution::nothing())
            }
            _ => Ok(Execution::nothing()),
        }
    }

    /// Records how a statement ended, unless its command or job has. If it failed because a concurrent run of the same
    /// statement came first, returns that run's result.
    pub(crate) async fn finish(&self, handle: &StatementHandle, result: Result<Reply>) -> Result<Reply> {
        let own = match &result {
            Ok(_) => CommandResult::Done,
            Err(error) if is_final(error) => CommandResult::Refused(error.clone()),
            Err(_) => return result,
        };
        let Some(statement) = recorded_statement(handle) else { return result };
        match self.record_first(handle, own.clone()).await {
            Ok(Some(first)) if result.is_err() && first != own => {
                self.repeat(handle, &statement, first).await.map(Reply::from)
            }
            Ok(_) => result,
            Err(error) => {
                tracing::warn!(statement = %handle.id, %error, "the result of a statement was not recorded");
                result
            }
        }
    }

    /// Records `own` unless there is a result or a job, and returns the result that is recorded then.
    async fn record_first(
        &self,
        handle: &StatementHandle,
        own: CommandResult,
    ) -> Result<Option<CommandResult>> {
        let key = key_of(handle);
        if let Some(first) = statements::result(&*self.replica.local(), &key)? {
            return Ok(Some(first));
        }
        let (first, has_job) = {
            let view = self.replica.read().await?;
            (statements::result(&*view, &key)?, jobs::job(&*view, JobId(handle.id))?.is_some())
        };
        if first.is_some() || has_job {
            return Ok(first);
        }
        self.proposer.record(key.clone(), own).await?;
        statements::result(&*self.replica.read().await?, &key)
    }
}
