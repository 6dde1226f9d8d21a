//! Statements on pipes, and requests that queue files in them.

use std::collections::BTreeMap;

use stevedore_access::{Needs, On};
use stevedore_bind::audited::user_of;
use stevedore_bind::columns::pipes::{FILES_DISMISSED, FILES_QUEUED};
use stevedore_bind::execution::Execution;
use stevedore_bind::names::mode_flags;
use stevedore_bind::session::handle::{NO_SESSION, StatementHandle};
use stevedore_definitions::Definition;
use stevedore_parser::ast::{
    CreatePipe, DismissFiles, GivenName, ModifyCopy, PipeFiles, PipeOption, PipeStatement,
};
use stevedore_parser::definition_text::with_copy_options;
use stevedore_pipes::dismissal::{self, Dismissed};
use stevedore_pipes::intake;
use stevedore_state::accounts::{Identity, Principal, Seen};
use stevedore_state::command::Command;
use stevedore_state::pipes::{self, Pipe, PipeCommand, PipeDefinition, Scope, require_pipe};
use stevedore_state::result::CommandResult;
use stevedore_state::view::ReadView;
use stevedore_state::{event_sources, tasks};
use stevedore_types::ids::derived_id;
use stevedore_types::privilege::Privilege;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, ErrorKind, Result};

use super::copy::for_pipe::{PipeBinder, pipe_scope, refresh_pipe, start_pipe};
use super::copy::format_answers::record_if_answer;
use crate::core::Engine;
use crate::listing::tasks::time_of_text;

/// The session settings that a pipe or a keyed table keeps, because they affect values.
pub(super) fn kept_settings(handle: &StatementHandle) -> BTreeMap<String, String> {
    let mut settings = handle.settings.clone();
    settings.retain(|name, _| matches!(name.as_str(), "numeric_cast_option" | "timezone"));
    settings
}

pub(super) fn find_pipe(view: &dyn ReadView, name: &str, if_exists: bool) -> Result<Option<Pipe>> {
    if if_exists { pipes::pipe(view, name) } else { require_pipe(view, name).map(Some) }
}

/// The state checks that the integration exists and has the right type.
fn integration_name(view: &dyn ReadView, given: Option<&GivenName>) -> Result<Option<String>> {
    let exists = |name: &str| {
        Ok(event_sources::event_source(view, name)?.is_some() || tasks::integration(view, name)?.is_some())
    };
    given.map(|name| name.resolve(exists)).transpose()
}

fn apply_options(view: &dyn ReadView, definition: &mut PipeDefinition, options: &[PipeOption]) -> Result<()> {
    for option in options {
        match option {
            PipeOption::AutoIngest(value) => definition.auto_ingest = *value,
            PipeOption::Integration(name) => definition.integration = integration_name(view, name.as_ref())?,
            PipeOption::ErrorIntegration(name) => {
                definition.error_integration = integration_name(view, name.as_ref())?;
            }
            PipeOption::Warehouse(name) => {
                definition.warehouse = WorkerGroup::parse(name).map_err(|error| error.about(name))?;
            }
            PipeOption::StartWith { only_new_files } => definition.only_new_files = *only_new_files,
            PipeOption::MaxDelay(ms) => definition.max_delay_ms = *ms,
            PipeOption::BatchSize(files) => definition.batch_size = *files,
            PipeOption::ListInterval(ms) => definition.list_interval_ms = *ms,
            PipeOption::IdleAlertAfter(ms) => definition.idle_alert_after_ms = *ms,
            PipeOption::Paused(value) => definition.is_paused = *value,
            PipeOption::Comment(text) => definition.comment.clone_from(text),
        }
    }
    if !(1..=PipeDefinition::MAX_BATCH_SIZE).contains(&definition.batch_size()) {
        return Err(Error::invalid(format!("option BATCH_SIZE is {}", definition.batch_size()))
            .hint(format!("allowed: 1 to {} files", PipeDefinition::MAX_BATCH_SIZE)));
    }
    let for_auto_ingest = options.iter().find_map(|option| match option {
        PipeOption::Integration(Some(_)) => Some("INTEGRATION"),
        PipeOption::StartWith { .. } => Some("START_WITH"),
        PipeOption::ListInterval(Some(_)) => Some("LIST_INTERVAL"),
        _ => None,
    });
    match for_auto_ingest {
        Some(name) if !definition.auto_ingest => {
            Err(Error::invalid(format!("{name} needs AUTO_INGEST = TRUE"))
                .hint("without it, a pipe loads only the files that REFRESH or insertFiles queues"))
        }
        _ => Ok(()),
    }
}

impl Engine {
    pub(crate) async fn run_pipe_statement(
        &self,
        handle: &StatementHandle,
        statement: PipeStatement,
    ) -> Result<Execution> {
        let warehouse = statement.warehouse();
        match &statement {
            PipeStatement::Create(create) => self.create_pipe(handle, create, warehouse).await,
            PipeStatement::Alter { name, if_exists, options } => {
                self.alter_pipe(handle, name, *if_exists, options, warehouse).await
            }
            PipeStatement::Queue { name, if_exists, files } => {
                let pipe = find_pipe(&*handle.state(&self.replica).await?, name, *if_exists)?;
                if let Some(pipe) = pipe {
                    self.proposer.save(handle, &self.queue_files(handle, &pipe, files).await?).await?;
                }
                self.queued_files(handle).await
            }
            PipeStatement::Drop { name, if_exists } => {
                let drop = PipeCommand::Drop { name: name.clone(), if_exists: *if_exists };
                self.proposer.command(handle, Command::Pipe(drop)).await
            }
            PipeStatement::Describe { name } => self.listings.desc_pipe(handle, name).await,
            PipeStatement::Show { like } => self.listings.show_pipes(handle, like.as_deref()).await,
        }
    }

    async fn create_pipe(
        &self,
        handle: &StatementHandle,
        create: &CreatePipe,
        warehouse: Option<&str>,
    ) -> Result<Execution> {
        let command = self.bind_create_pipe(handle, create).await?;
        if matches!(command, Command::Noop) {
            return Ok(Execution::nothing());
        }
        self.expect_workers(warehouse).await?;
        if let CommandResult::Created { created: true, .. } =
            self.proposer.propose_once(handle, command).await?
        {
            start_pipe(&self.replica, &create.name).await?;
        }
        Ok(Execution::nothing())
    }

    /// Returns [`Command::Noop`] if IF NOT EXISTS finds the pipe.
    pub(super) async fn bind_create_pipe(
        &self,
        handle: &StatementHandle,
        create: &CreatePipe,
    ) -> Result<Command> {
        if stevedore_parser::has_secret(&create.text) {
            return Err(Error::invalid(
                "a pipe's COPY may not contain a secret, because other users can see it",
            )
            .hint("put the secret in a connection (CREATE CONNECTION) or a stage, and refer to that"));
        }
        let mut definition = Box::new(PipeDefinition {
            statement: create.text.clone(),
            database: handle.database.clone(),
            settings: kept_settings(handle),
            warehouse: handle.group()?,
            ..PipeDefinition::default()
        });
        let (if_not_exists, or_replace) = mode_flags(create.mode);
        let view = handle.state(&self.replica).await?;
        apply_options(&*view, &mut definition, &create.options)?;
        if if_not_exists && pipes::pipe(&*view, &create.name)?.is_some() {
            return Ok(Command::Noop);
        }
        drop(view);

        let scope = self.scope_for_owner(handle, &definition).await?;
        Box::pin(self.check_purge_to_of_pipe(handle, &create.name, &create.copy, &scope)).await?;
        let (name, user) = (create.name.clone(), handle.user.clone());
        let command = PipeCommand::Create { name, user, definition, scope, if_not_exists, or_replace };
        Ok(Command::Pipe(command))
    }

    /// Binds the COPY as the pipe will. Its owner may lack privileges that its creator has through other roles.
    async fn scope_for_owner(&self, handle: &StatementHandle, definition: &PipeDefinition) -> Result<Scope> {
        // Indent the COPY to where it was written, so that errors point into the CREATE PIPE.
        let before = handle.sql.split(&definition.statement).next().unwrap_or_default();
        let statement = before.replace(|c| c != '\n', " ") + &definition.statement;
        let definition = &PipeDefinition { statement, ..definition.clone() };
        let Some(asked) = &handle.asked_by else { return pipe_scope(self, handle, definition).await };
        let who = Identity { principal: Principal::Owner(asked.owner.clone()), ..Identity::default() };
        pipe_scope(self, &StatementHandle { who, ..handle.clone() }, definition).await.map_err(|error| {
            match error.kind() {
                ErrorKind::NotFound | ErrorKind::PermissionDenied => {
                    error.context(format!("with the privileges of the pipe's owner, {}", asked.owner))
                }
                _ => error,
            }
        })
    }

    async fn alter_pipe(
        &self,
        handle: &StatementHandle,
        name: &str,
        if_exists: bool,
        options: &[PipeOption],
        warehouse: Option<&str>,
    ) -> Result<Execution> {
        let altered = |view: &dyn ReadView| -> Result<Option<Pipe>> {
            let Some(mut pipe) = find_pipe(view, name, if_exists)? else { return Ok(None) };
            apply_options(view, &mut pipe.definition, options)?;
            Ok(Some(pipe))
        };
        let Some(pipe) = altered(&*handle.state(&self.replica).await?)? else {
            return Ok(Execution::nothing());
        };
        if options.iter().any(|option| matches!(option, PipeOption::Integration(Some(_)))) {
            // Only some locations have events.
            let definition = stevedore_bind::legacy::pipe_definition(&*self.replica.local(), &pipe)?;
            pipe_scope(self, handle, &definition).await?;
        }
        self.expect_workers(warehouse).await?;
        let command = |Pipe { id, name, version, definition, .. }| {
            Command::Pipe(PipeCommand::Alter { name, id, version, definition: Box::new(definition) })
        };
        self.read_and_propose(handle, |view| Ok(altered(view)?.map(command))).await
    }

    /// Runs as the CREATE OR ALTER PIPE that it abbreviates, so the same checks apply.
    pub(crate) async fn modify_copy(
        &self,
        handle: &StatementHandle,
        modify: &ModifyCopy,
    ) -> Result<Execution> {
        let view = handle.state(&self.replica).await?;
        let Some(earlier) = find_pipe(&*view, &modify.pipe, modify.if_exists)? else {
            return Ok(Execution::nothing());
        };
        let mut pipe = earlier.clone();
        pipe.definition.statement = with_copy_options(&pipe.definition.statement, &modify.clauses)?;
        let redefinition = StatementHandle {
            id: derived_id(handle.id, b"MODIFY COPY"),
            key: String::new(),
            sql: Definition::pipe_statement(&*view, &pipe)?,
            database: pipe.definition.database.clone(),
            settings: pipe.definition.settings.clone(),
            ..handle.clone()
        };
        drop(view);
        Box::pin(record_if_answer(self, &earlier, &pipe)).await?;
        self.execute(&redefinition).await.map_err(Error::without_position)?;
        Ok(Execution::nothing())
    }

    async fn queue_files(&self, handle: &StatementHandle, pipe: &Pipe, files: &PipeFiles) -> Result<u64> {
        match files {
            PipeFiles::Refresh { prefix, modified_after } => {
                let after = modified_after.as_ref().map(|text| time_of_text(handle, "MODIFIED_AFTER", text));
                refresh_pipe(self, pipe, prefix, after.transpose()?).await
            }
            PipeFiles::Retry(names) => intake::retry(&self.replica, pipe, names.as_deref()).await,
        }
    }

    /// The result of a REFRESH or RETRY that has run. No count was saved if IF EXISTS found no pipe.
    pub(crate) async fn queued_files(&self, handle: &StatementHandle) -> Result<Execution> {
        let count: u64 = self.proposer.saved(handle).await?.unwrap_or_default();
        Ok(Execution::rows(FILES_QUEUED, &[vec![count.into()]])?.with_affected(count.cast_signed()))
    }

    pub(crate) async fn dismiss_files(
        &self,
        handle: &StatementHandle,
        dismiss: &DismissFiles,
    ) -> Result<Execution> {
        let pipe = find_pipe(&*handle.state(&self.replica).await?, &dismiss.pipe, dismiss.if_exists)?;
        if let Some(pipe) = pipe {
            let binder = PipeBinder::new(self);
            let result = dismissal::dismiss(&self.replica, &binder, &pipe, dismiss.files.as_deref()).await?;
            self.proposer.save(handle, &result).await?;
        }
        self.dismissed_files(handle).await
    }

    /// The result of a DISMISS that has run.
    pub(crate) async fn dismissed_files(&self, handle: &StatementHandle) -> Result<Execution> {
        let result: Dismissed = self.proposer.saved(handle).await?.unwrap_or_default();
        let row = vec![result.files.into(), result.withheld_files.as_deref().into()];
        Ok(Execution::rows(FILES_DISMISSED, &[row])?.with_affected(result.files.cast_signed()))
    }

    /// Queues files by name, and returns how many. `pipe` is the pipe's exact name, or else it is lower-cased.
    pub async fn insert_pipe_files(&self, who: &Identity, pipe: &str, names: &[String]) -> Result<u64> {
        let mut entry = self.audit.begin(user_of(who));
        entry.action("INSERT FILES");
        let queued = async {
            let pipe = {
                let rights = self.access.rights(who).await?;
                let seen = Seen::by(&rights);
                let exists = |name: &str| pipes::pipe(&*seen, name).map(|pipe| pipe.is_some());
                let name = GivenName::Text(pipe.to_owned()).resolve(exists)?;
                let mut needs = Needs::default();
                needs.on(Privilege::Operate, On::Pipe(name.clone()));
                let handle = StatementHandle::new(
                    String::new(),
                    NO_SESSION.into(),
                    rights.name().into(),
                    String::new(),
                );
                self.access.require_of(&rights, &handle, &needs, &mut entry)?;
                require_pipe(&*seen, &name)?
            };
            intake::insert_files(&self.replica, &pipe, names).await
        }
        .await;
        entry.end(queued)
    }
}
