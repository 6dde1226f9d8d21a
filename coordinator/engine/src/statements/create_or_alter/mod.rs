//! CREATE OR ALTER and its dry run. [`stevedore_definitions`] decides what changes; this module binds and proposes.

pub(crate) mod applied;
mod objects;
mod rewrite;
mod tables;

use futures::FutureExt;
use serde::{Deserialize, Serialize};
use stevedore_access::Needs;
use stevedore_bind::columns::statements::CREATE_OR_ALTER;
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_definitions::{Target, preview};
use stevedore_parser::ast::{CreateMode, KeyedAction, ProcedureStatement, Statement};
use stevedore_state::accounts::{self, ACCOUNT_ADMIN, Grantee, Object, Rights};
use stevedore_state::{Command, CommandResult, Overlay, ReadView, external_catalogs};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use super::keyed::KeyedStatements;
use super::keyed_names::pending_changes;
use crate::core::Engine;

pub(crate) struct CreateOrAlter<'a> {
    engine: &'a Engine,
    handle: &'a StatementHandle,
    create: &'a Statement,
    target: Target,
    is_dry_run: bool,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
enum Action {
    Create,
    Alter(Vec<String>),
    #[default]
    Unchanged,
}

impl Action {
    fn of(changes: Vec<String>) -> Self {
        if changes.is_empty() { Self::Unchanged } else { Self::Alter(changes) }
    }
}

impl<'a> CreateOrAlter<'a> {
    pub(crate) fn new(
        engine: &'a Engine,
        handle: &'a StatementHandle,
        create: &'a Statement,
        is_dry_run: bool,
    ) -> Result<Self> {
        let (kind, name, _) =
            create.defined().ok_or_else(|| Error::internal("CREATE OR ALTER has no object"))?;
        let mut target = Target::new(kind, name, &handle.database);
        if let Statement::Procedure(ProcedureStatement::Create(procedure)) = create {
            target.signature = stevedore_scripts::definition::of_statement(procedure)?.signature();
        }
        Ok(Self { engine, handle, create, target, is_dry_run })
    }

    pub(crate) async fn run(&self) -> Result<Execution> {
        let running = match self.create {
            Statement::CreateTable(create) => self.table(create).boxed(),
            Statement::Keyed(keyed) if let KeyedAction::Create(create) = &keyed.action => {
                self.keyed_table(create).boxed()
            }
            Statement::CreateDatabase { name, .. } => self.database(name).boxed(),
            _ => self.object().boxed(),
        };
        let mut action = running.await?;
        if action == Action::Unchanged {
            action = Action::of(pending_changes(self.engine, self.handle, self.create)?);
        }
        self.result(action)
    }

    /// The result of a statement that has run.
    pub(crate) async fn repeat(&self, first: CommandResult) -> Result<Execution> {
        if let Statement::Keyed(_) = self.create {
            KeyedStatements { engine: self.engine, handle: self.handle }.build(first).await?;
        }
        self.result(self.engine.proposer.saved(self.handle).await?.unwrap_or_default())
    }

    fn result(&self, action: Action) -> Result<Execution> {
        let (action, changes) = match action {
            Action::Create => ("create", Vec::new()),
            Action::Alter(changes) => ("alter", changes),
            Action::Unchanged => ("unchanged", Vec::new()),
        };
        let lines: Vec<String> = changes.iter().map(|change| change.replace(['\r', '\n'], " ")).collect();
        let Target { kind, name, .. } = &self.target;
        Execution::rows(
            CREATE_OR_ALTER,
            &[vec![kind.as_str().into(), name.to_string().into(), action.into(), lines.join("\n").into()]],
        )
    }

    /// Returns whether the action is to be carried out, and then saves it for the retries of the statement.
    async fn begin(&self, action: &Action) -> Result<bool> {
        if self.is_dry_run || *action == Action::Unchanged {
            return Ok(false);
        }
        self.engine.proposer.save(self.handle, action).await?;
        Ok(true)
    }

    /// Another user may have created the object since the statement was authorized.
    fn authorize(&self, rights: &Rights) -> Result<()> {
        let mut needs = Needs::default();
        needs.altering(self.create);
        self.engine.access.require_of(rights, self.handle, &needs, &mut Entry::default()).map(drop)
    }

    async fn database(&self, name: &str) -> Result<Action> {
        let external = external_catalogs::split(&*self.engine.replica.local(), name)?;
        let Some((catalog, database)) = external else { return self.object().await };
        if self.engine.tables.catalog_client(&catalog.name)?.has_database(database).await? {
            return Ok(Action::Unchanged);
        }
        if self.begin(&Action::Create).await? {
            self.engine.create_external_database(&catalog.name, database, CreateMode::IfNotExists).await?;
        }
        Ok(Action::Create)
    }

    /// The state after a command, whose statement may name a warehouse that no worker has joined yet.
    fn preview<'v>(
        &self,
        view: &'v dyn ReadView,
        warehouse: Option<&str>,
        command: Command,
    ) -> Result<Overlay<'v>> {
        let group = warehouse.map(WorkerGroup::parse).transpose()?;
        let mut commands = Vec::from_iter(group.map(|group| Command::NoteWorkerGroup { group }));
        commands.push(self.engine.proposer.on_behalf_of(self.handle, command)?);
        preview::after(view, self.engine.replica.now_ms(), commands)
    }

    /// The handle that checks a definition against the privileges of the object's owner, who stays the same.
    fn handle_for(&self, view: &dyn ReadView, object: Option<&Object>) -> Result<StatementHandle> {
        let mut handle = self.handle.clone();
        if let (Some(asked), Some(object)) = (&mut handle.asked_by, object) {
            asked.owner =
                accounts::owner(view, object)?.unwrap_or_else(|| Grantee::Role(ACCOUNT_ADMIN.to_owned()));
        }
        Ok(handle)
    }
}
