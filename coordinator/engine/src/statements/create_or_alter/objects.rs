//! CREATE OR ALTER of the objects whose whole definition is in the replicated state.

use futures::FutureExt;
use stevedore_access::integrations::check_redirection;
use stevedore_bind::legacy;
use stevedore_bind::names::{qualified, view_of_name};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_definitions::guards::{Change, check_database, check_role_change};
use stevedore_definitions::in_place::InPlace;
use stevedore_definitions::{Definition, Stored};
use stevedore_parser::ast::{CreateMode, CreateStream, PipeStatement, ProcedureStatement, Statement};
use stevedore_scripts::triggers::armed_for;
use stevedore_state::accounts::{AccountCommand, Rights, Seen};
use stevedore_state::catalog::views::ViewCommand;
use stevedore_state::tasks::TaskCommand;
use stevedore_state::{Command, CommandResult, alerts};
use stevedore_types::{Error, Result};

use super::{Action, CreateOrAlter};
use crate::statements::copy::for_pipe::start_pipe;
use crate::statements::tasks::{TRIES, alter_command};

impl CreateOrAlter<'_> {
    pub(super) async fn object(&self) -> Result<Action> {
        let (engine, mut attempt) = (self.engine, 1);
        loop {
            let (action, command) = self.plan().boxed().await?;
            if !self.begin(&action).await? {
                return Ok(action);
            }
            engine.expect_workers(self.warehouse()).await?;
            match engine.proposer.submit_command(self.handle, command).await.into_result() {
                Err(error) if error.is_lost_race() && attempt < TRIES => attempt += 1,
                Ok(CommandResult::Created { .. }) if matches!(self.create, Statement::Pipe(_)) => {
                    return start_pipe(&engine.replica, &self.target.name.name).await.map(|()| action);
                }
                result => return result.map(|_| action),
            }
        }
    }

    async fn plan(&self) -> Result<(Action, Command)> {
        let rights = self.engine.access.rights(&self.handle.who).await?;
        let (view, target) = (&**rights.view(), &self.target);
        self.authorize(&rights)?;
        let Some(old) = target.find(view)? else {
            let command = self.bind(self.handle, true).boxed().await?;
            self.preview(view, self.warehouse(), command.clone())?;
            return Ok((Action::Create, command));
        };
        check_database(view, target, &old, self.create, &self.handle.database)?;
        let object = old.running_as_owner();
        let handle = self.handle_for(view, object.as_ref())?;
        if let Some(asked) = object.and(handle.asked_by.as_ref())
            && !rights.is_unlimited()
            && !rights.includes(&asked.owner)
        {
            let message = format!(
                "{} may not alter {target}, which runs with the privileges of {}",
                rights.shown(),
                asked.owner
            );
            return Err(Error::denied(message).hint("its owner or an administrator can do it"));
        }
        let create = self.bind(&handle, false).boxed().await?;
        self.plan_change(&rights, &old, create)
    }

    fn plan_change(&self, rights: &Rights, old: &Stored, create: Command) -> Result<(Action, Command)> {
        let (view, stores, target) = (&**rights.view(), &*self.engine.stores, &self.target);
        let command = match (old, create) {
            (Stored::Task(task), Command::Task(TaskCommand::Create { definition, .. })) => {
                let is_rewritten = definition.body != task.definition.body
                    || definition.condition != task.definition.condition;
                let now_ms = self.engine.replica.now_ms();
                let task = &armed_for(task, &definition, now_ms);
                Command::Task(alter_command(
                    view,
                    self.handle,
                    task,
                    (definition, task.started),
                    is_rewritten,
                    now_ms,
                )?)
            }
            (_, create) => InPlace { view, stores, target }.command(old, create)?,
        };
        let after = &self.preview(view, self.warehouse(), command.clone())?;
        let new = target.require(after)?;
        let changes = Definition::of(after, target, &new)?.changes_from(&Definition::of(view, target, old)?);
        if !changes.is_empty() {
            Change { target, stores, seen: &*Seen::by(rights), after }.check(old, &new)?;
            if let Stored::Role(_) = old {
                check_role_change(rights, target)?;
            }
        }
        if let Stored::Webhook(new) = &new {
            check_redirection(rights, &new.name, &new.webhook, &alerts::options(after, &new.name)?)?;
        }
        Ok((Action::of(changes), command))
    }

    /// The command that would create the object.
    async fn bind(&self, handle: &StatementHandle, is_new: bool) -> Result<Command> {
        let (engine, mode, name) = (self.engine, CreateMode::Create, self.target.name.name.clone());
        let (if_not_exists, or_replace) = (false, false);
        match self.create {
            Statement::CreateDatabase { .. } => {
                Ok(Command::CreateDatabase { name, if_not_exists, or_replace, comment: String::new() })
            }
            Statement::CreateRole { comment, .. } => Ok(Command::Account(AccountCommand::CreateRole {
                name,
                comment: comment.clone(),
                if_not_exists,
            })),
            Statement::CreateFileFormat { format, .. } => {
                Ok(Command::CreateFileFormat { name, format: (**format).clone(), if_not_exists, or_replace })
            }
            Statement::CreateConnection { options, .. } => {
                engine.bind_connection(name, mode, options.clone())
            }
            Statement::CreateStage(create) => engine.bind_stage(handle, create).await,
            Statement::CreateView(create) => {
                let state = engine.replica.local();
                let mut create = create.clone();
                if let Some(old) = view_of_name(&*state, handle, &create.view)? {
                    create.text = legacy::view_query(&*state, old.id, &create.text)?;
                }
                let change = engine.bind_view(handle, &create).boxed().await?;
                Ok(Command::View(ViewCommand { database: qualified(handle, &create.view).0, name, change }))
            }
            Statement::CreateStream(create) => {
                // The starting point of an existing stream may have expired.
                let create = CreateStream { at: create.at.clone().filter(|_| is_new), ..(**create).clone() };
                engine.bind_stream(handle, &create).boxed().await
            }
            Statement::Pipe(PipeStatement::Create(create)) => {
                engine.bind_create_pipe(handle, create).boxed().await
            }
            Statement::Procedure(ProcedureStatement::Create(create)) => {
                stevedore_scripts::definition::command(create).map(Command::Procedure)
            }
            Statement::CreateTask(create) => engine.bind_task(handle, create).await,
            Statement::CreateNotification { options, .. } => {
                engine.bind_webhook(handle, options, &[], mode).await
            }
            Statement::ConfigureWebhook(webhook) => {
                engine.bind_webhook(handle, &webhook.options, &webhook.alerts, mode).await
            }
            Statement::CreateEventSource { options, .. } => engine.bind_event_source(options, mode).await,
            other => Err(Error::not_supported(format!("OR ALTER in {}", other.name()))),
        }
    }

    fn warehouse(&self) -> Option<&str> {
        match self.create {
            Statement::Pipe(pipe) => pipe.warehouse(),
            Statement::CreateTask(task) => task.options.warehouse.as_deref(),
            _ => None,
        }
    }
}
