//! Connects the script runner to the engine.

use std::time::Duration;

use async_trait::async_trait;
use stevedore_bind::audited::begin_entry;
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::settings;
use stevedore_cluster::replica::Replica;
use stevedore_jobs::statement_timeout;
use stevedore_parser::ast::{CatalogStatement, Statement};
use stevedore_scripts::{Host, StoredEntry};
use stevedore_state::command::Command;
use stevedore_state::tasks::submissions::{NO_TASK, submission};
use stevedore_state::tasks::{Run, TaskCommand, statement_id};
use stevedore_state::{jobs, warnings};
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::{JobId, derived_id};
use stevedore_types::secret::{Sealed, Secret};
use tokio_util::sync::CancellationToken;

use crate::core::Engine;
use crate::statements::external_catalogs::first_database;
use crate::statements::tasks::check_fits_task;

pub(super) struct EngineHost<'a> {
    pub(super) engine: &'a Engine,
    pub(super) handle: &'a StatementHandle,
    pub(super) task_run: Option<&'a Run>,
    pub(super) killed: CancellationToken,
}

impl EngineHost<'_> {
    /// The statement under which an entry is saved. A client that chooses a run's id cannot reach that run's journal.
    fn key_of_entry(&self, number: usize) -> StatementHandle {
        let kind = if self.task_run.is_some() { "task" } else { "client" };
        let id = derived_id(self.handle.id, format!("{kind} journal {number}").as_bytes());
        let user = self.task_run.map_or(&self.handle.user, |run| &run.owner).clone();
        let key = StatementHandle::new(String::new(), String::new(), user, String::new());
        StatementHandle { id, who: self.handle.who.clone(), ..key }
    }
}

#[async_trait]
impl Host for EngineHost<'_> {
    fn replica(&self) -> &Replica {
        &self.engine.replica
    }

    fn parse(&self, handle: &StatementHandle) -> Result<Statement> {
        let (statement, _) = self.engine.parse(handle)?;
        if self.task_run.is_some_and(|run| run.task != NO_TASK) {
            check_fits_task(&statement)?;
        }
        stevedore_parser::scripting::check_statement(&statement)?;
        if let Statement::WithSettings { settings: given, .. } = &statement {
            given.iter().try_for_each(|(name, value)| settings::check(name, Some(value.as_str())))?;
        }
        Ok(statement)
    }

    fn change_session(&self, session: &mut StatementHandle, statement: &Statement) {
        match statement {
            Statement::Catalog(statement) => {
                if let CatalogStatement::Use { name } = &**statement {
                    session.database = first_database(name.as_deref());
                }
            }
            Statement::Use { database } => session.database.clone_from(database),
            Statement::Set { settings: given, .. } => {
                session.settings.extend(given.iter().filter(|(name, _)| settings::is_known(name)).cloned());
            }
            Statement::Unset { names, .. } => session.settings.retain(|name, _| !names.contains(name)),
            _ => {}
        }
    }

    async fn authorize(&self, handle: &StatementHandle) -> Result<()> {
        let mut entry = begin_entry(&self.engine.audit, handle);
        if self.task_run.is_none() && handle.sql == self.handle.sql {
            // The client's own statement has an entry already.
            entry = entry.only_failure();
        }
        let parsed = self.engine.parsed(handle, &mut entry).await;
        entry.end(parsed.map(drop))
    }

    async fn execute(&self, handle: &StatementHandle) -> Result<Execution> {
        self.engine.execute(handle).await
    }

    async fn notes(&self, handle: &StatementHandle, statement: &Statement) -> Vec<Note> {
        let mut notes = self.engine.workers.take_notes(handle.id, &handle.user);
        if self.task_run.is_some() {
            // No client receives them.
            return Vec::new();
        }
        let texts = self.engine.notes(handle, statement).await;
        notes.extend(texts.into_iter().map(|text| Note::new(Code::default(), text)));
        let view = self.engine.replica.local();
        if let Ok(Some(job)) = jobs::job(&*view, JobId(handle.id)) {
            notes.extend(jobs::job_notes(&*view, &job).unwrap_or_default());
            notes.extend(warnings::file_error_notes(&*view, &job).unwrap_or_default());
        }
        notes
    }

    fn check_timeout(&self, session: &StatementHandle, elapsed: Duration) -> Result<()> {
        match statement_timeout::of(&session.settings) {
            Some(timeout) if elapsed >= timeout => Err(statement_timeout::exceeded(timeout)),
            _ => Ok(()),
        }
    }

    fn is_cancelled(&self) -> bool {
        let submitted =
            self.task_run.and_then(|run| submission(&*self.engine.replica.local(), run.id).ok()?);
        self.killed.is_cancelled() || submitted.is_some_and(|submitted| submitted.is_cancelled)
    }

    async fn cancel(&self, handle: &StatementHandle) {
        if let Err(error) = self.engine.cancel(handle.id, &handle.who).await {
            tracing::debug!(%error, "a statement of a script was not cancelled yet");
        }
    }

    async fn advance(&self, statement: usize) -> Result<()> {
        let Some(run) = self.task_run.filter(|run| statement > run.step as usize) else { return Ok(()) };
        let (step, query) =
            (u32::try_from(statement).unwrap_or(u32::MAX), statement_id(run.id, statement - 1));
        let command = TaskCommand::AdvanceRun { run: run.number, step, query };
        self.engine.replica.propose(Command::Task(command)).await.map(drop)
    }

    async fn save(&self, number: usize, entry: &StoredEntry) -> Result<()> {
        self.engine.proposer.save(&self.key_of_entry(number), entry).await
    }

    async fn saved(&self, number: usize) -> Result<Option<StoredEntry>> {
        self.engine.proposer.saved(&self.key_of_entry(number)).await
    }

    fn seal(&self, owner: &str, text: &Secret<String>) -> Result<Sealed> {
        self.engine.stores.seal(owner, text)
    }

    fn open(&self, owner: &str, sealed: &Sealed) -> Result<Secret<String>> {
        self.engine.stores.open(owner, sealed)
    }
}
