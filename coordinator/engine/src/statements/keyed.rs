//! CREATE TABLE … FROM CHANGES, and ALTER TABLE and VERIFY of a keyed table.

use stevedore_access::{Need, Needs, On, sponsors};
use stevedore_bind::columns::statements::{REFRESH, VERIFY_KEYED};
use stevedore_bind::execution::Execution;
use stevedore_bind::external::external_name;
use stevedore_bind::names::qualified;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_jobs::keyed::{BuildRequest, define, guards, prepare_detach, refresh, stop_refreshes, verify};
use stevedore_parser::ast::{CreateKeyed, CreateMode, CreateTable, KeyedAction, KeyedOption, KeyedStatement};
use stevedore_pipes::keyed_status::redacted_refresh_error;
use stevedore_state::accounts::Object;
use stevedore_state::keyed::{
    self, KeyedBuild, KeyedCommand, KeyedDefinition, KeyedOptions, KeyedTable, KeyedTarget, RowCounts,
};
use stevedore_state::{Command, CommandResult, catalog, jobs};
use stevedore_tables::committer::options::{MERGE_ON_READ, WRITE_MODE};
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::checks::Check;
use stevedore_types::{Error, Result};

use super::constraints::Relay;
use super::create_table::unless_existing;
use super::pipes::kept_settings;
use crate::core::Engine;
use crate::jobs::{MAX_RUNS, job_of_run, recorded_text};
use crate::statement_results::key_of;

pub(crate) struct KeyedStatements<'a> {
    pub(crate) engine: &'a Engine,
    pub(crate) handle: &'a StatementHandle,
}

pub(super) struct BoundKeyed {
    /// With its columns.
    pub(super) table: CreateTable,
    pub(super) definition: Box<KeyedDefinition>,
    pub(super) options: KeyedOptions,
    /// The schema of the change table.
    pub(super) schema_id: i32,
}

impl KeyedStatements<'_> {
    pub(crate) async fn run(self, statement: &KeyedStatement) -> Result<Execution> {
        let Self { engine, handle } = self;
        let context = &engine.context();
        match (&statement.action, self.existing(statement).await?) {
            (KeyedAction::Create(create), _) => self.create(create).await,
            (KeyedAction::Refresh { .. }, None) => Execution::rows(REFRESH, &[]),
            (_, None) => Ok(Execution::nothing()),
            (KeyedAction::Refresh { is_full }, Some(keyed)) => {
                let rights = engine.access.rights(&handle.who).await?;
                let RowCounts { inserted, updated, deleted } = refresh(context, keyed.table, *is_full)
                    .await
                    .map_err(|error| redacted_refresh_error(&rights, &keyed, error))?;
                Execution::rows(REFRESH, &[vec![inserted.into(), updated.into(), deleted.into()]])
            }
            (KeyedAction::Verify, Some(keyed)) => {
                self.require_on_changes(&keyed, Privilege::Select).await?;
                let found = verify(context, keyed.table, handle.group()?).await?;
                let counts = [found.rows, found.missing, found.extra, found.different];
                Execution::rows(VERIFY_KEYED, &[counts.map(Into::into).into()])
            }
            (KeyedAction::Set(given), Some(keyed)) => self.set(keyed, given).await,
            (KeyedAction::Detach, Some(keyed)) => self.detach(&keyed).await,
            (KeyedAction::AddDeleteWhen(condition), Some(keyed)) => {
                self.add_delete_when(&keyed, condition).await
            }
        }
    }

    /// Returns `None` for CREATE, and if IF EXISTS finds no table.
    async fn existing(
        &self,
        KeyedStatement { table, if_exists, action }: &KeyedStatement,
    ) -> Result<Option<KeyedTable>> {
        let hint = match action {
            KeyedAction::Create(_) => return Ok(None),
            KeyedAction::Verify => {
                format!("to compare it with its files, write VERIFY {} FROM @stage", table.in_sql())
            }
            _ => "CREATE TABLE … FROM CHANGES creates one".to_owned(),
        };
        if matches!(action, KeyedAction::Detach)
            && let Some(keyed) = self.last_known_as(table).await?
        {
            return Ok(Some(keyed));
        }
        let Some(found) = self.engine.table_to_alter(self.handle, table, *if_exists).await? else {
            return Ok(None);
        };
        let error =
            || Error::invalid(format!("'{table}' is not a keyed table")).about(&table.name).hint(hint);
        let keyed = keyed::keyed_table(&*self.engine.replica.local(), found.id)?.ok_or_else(error)?;
        if let (KeyedAction::Refresh { .. }, Some(external)) = (action, &found.external) {
            // Its owner may have renamed it.
            self.engine.tables.link(external).await?;
        }
        Ok(Some(keyed))
    }

    /// Builds the table again if the columns of its change table change meanwhile.
    pub(super) async fn create(&self, create: &CreateKeyed) -> Result<Execution> {
        let Self { engine, handle } = *self;
        for run in 0..MAX_RUNS {
            let job = job_of_run(handle.id, run);
            let is_started = jobs::job(&*engine.replica.read().await?, job)?.is_some();
            if !is_started && !self.start_create(create, job).await? {
                return Ok(Execution::nothing());
            }
            match unless_existing(engine.job_result(job).await, &create.table) {
                Ok(_) => break,
                Err(error) if error.is_lost_race() && run + 1 < MAX_RUNS => {}
                Err(error) => return Err(error),
            }
        }
        // Restoring an older backup can find the new table's key and options only in a checkpoint, so wait until one has them.
        engine.replica.wait_for_checkpoint().await;
        // Otherwise a retried CREATE OR ALTER would report the table as unchanged.
        if let Err(error) = engine.proposer.record(key_of(handle), CommandResult::Done).await {
            tracing::warn!(statement = %handle.id, %error, "the result of a statement was not recorded");
        }
        Ok(Execution::nothing())
    }

    /// Returns whether `job` builds the table. Otherwise the statement is complete.
    async fn start_create(&self, create: &CreateKeyed, job: JobId) -> Result<bool> {
        let Self { engine, handle } = *self;
        let (view, (database, name)) = (engine.replica.read().await?, qualified(handle, &create.table.table));
        if create.table.mode == CreateMode::IfNotExists && catalog::table(&*view, &database, &name)?.is_some()
        {
            return Ok(false);
        }
        let external = external_name(&*view, handle, &create.table.table)?;
        drop(view);
        let bound = self.bind(create).await?;
        engine.expect_workers(Some(bound.options.warehouse.as_str())).await?;
        let changes = keyed::record(&*engine.replica.local(), bound.definition.change_table)?;
        if external.is_none() && changes.snapshot_id.is_some() {
            self.require_privileges_again(create).await?;
            self.start_build(bound, job).await?;
            return Ok(true);
        }
        let BoundKeyed { table, definition, options, schema_id } = bound;
        let command =
            |target| Command::Keyed(KeyedCommand::Create { target, definition, options, schema_id });
        let created = match external {
            Some(name) => {
                let Some(id) = self.create_external(name, &table).await? else { return Ok(false) };
                engine.proposer.propose_once(handle, command(KeyedTarget::Linked(id))).await?
            }
            None => {
                engine.propose_table(handle, &table, |new| command(KeyedTarget::New(Box::new(new)))).await?
            }
        };
        self.build(created).await?;
        Ok(false)
    }

    /// The names may refer to other tables than when the statement was authorized.
    async fn require_privileges_again(&self, create: &CreateKeyed) -> Result<()> {
        let mut needs = Needs::default();
        needs.relation(Privilege::Select, &create.changes);
        needs.relation(Privilege::Alter, &create.changes);
        if create.table.mode == CreateMode::OrReplace {
            needs.0.push(Need::Replacing(Privilege::Drop, On::Relation(create.table.table.clone())));
        }
        self.engine.access.require(self.handle, &needs, &mut Entry::default()).await?;
        Ok(())
    }

    async fn start_build(&self, bound: BoundKeyed, job: JobId) -> Result<()> {
        let Self { engine, handle } = *self;
        let BoundKeyed { table: create, definition, options, schema_id } = bound;
        let mut build =
            KeyedBuild { definition: *definition, options, schema_id, offset: None, sponsors: Vec::new() };
        let rights = engine.access.rights(&handle.who).await?;
        let table = engine.write_empty_table(handle, &create).await?;
        build.sponsors = sponsors::changes(&rights, &build.create_command(&table))?;
        let statement = recorded_text(&handle.sql);
        let request = BuildRequest { job, table, build, statement, asked_by: handle.asked_by.clone() };
        request.start(&engine.context()).await
    }

    pub(super) async fn bind(&self, create: &CreateKeyed) -> Result<BoundKeyed> {
        let Self { engine, handle } = *self;
        let view = handle.state(&engine.replica).await?;
        let is_external = external_name(&*view, handle, &create.table.table)?.is_some();
        let changes = engine.tables.resolve_table(&*view, handle, &create.changes).await?;
        let defaults = KeyedOptions { warehouse: handle.group()?, ..KeyedOptions::default() };
        let options = define::with_options(&*view, defaults, &create.options)?;
        let (definition, mut table) =
            define::bind(&engine.context(), create, &changes, kept_settings(handle), &Relay(engine, handle))
                .await?;
        // The owner may lack privileges that the user has through other roles.
        guards::check_owner(view, handle.asked_by.clone().map(|asked| asked.owner), changes.id, &options)?;
        if !is_external && table.options.iter().all(|(name, _)| name != WRITE_MODE) {
            table.options.push((WRITE_MODE.to_owned(), MERGE_ON_READ.to_owned()));
        }
        Ok(BoundKeyed { table, definition: Box::new(definition), options, schema_id: changes.schema_id })
    }

    /// Waits for the rows of the table that a CREATE has created.
    pub(crate) async fn build(&self, created: CommandResult) -> Result<Execution> {
        if let CommandResult::Table { table, created: true } = created
            && keyed::status(&*self.engine.replica.read().await?, table)?.last_refresh.is_none()
        {
            let built = refresh(&self.engine.context(), table, false).await;
            built.map_err(|error| error.context("the table was created, but its first refresh failed"))?;
        }
        Ok(Execution::nothing())
    }

    async fn detach(&self, keyed: &KeyedTable) -> Result<Execution> {
        let Self { engine, handle } = *self;
        let context = &engine.context();
        let rights = engine.access.rights(&handle.who).await?;
        let redact = |error| redacted_refresh_error(&rights, keyed, error);
        let (_lock, failure) = prepare_detach(context, keyed).await.map_err(redact)?;
        let command = Command::Keyed(KeyedCommand::Detach { table: keyed.table });
        let detached = engine.proposer.command(handle, command).await?;
        if let Some(error) = failure.map(redact) {
            let text = format!(
                "the detached table may lack changes, because its last refresh failed: {}",
                error.message()
            );
            context.directory.put_notes(handle.id, &handle.user, vec![Note::new(Code::SKIPPED_CHANGE, text)]);
        }
        Ok(detached)
    }

    /// A running refresh would commit rows under the earlier definition, so this waits for it.
    async fn add_delete_when(&self, keyed: &KeyedTable, condition: &Check) -> Result<Execution> {
        let Self { engine, handle } = *self;
        self.require_on_changes(keyed, Privilege::Select).await?;
        let context = &engine.context();
        let worker = Relay(engine, handle);
        let Some(command) = define::add_delete_when(context, keyed, condition, &worker).await? else {
            return Ok(Execution::nothing());
        };
        let _lock = stop_refreshes(context, keyed).await?;
        engine.proposer.command(handle, Command::Keyed(command)).await
    }

    async fn set(&self, keyed: KeyedTable, given: &[KeyedOption]) -> Result<Execution> {
        if keyed.definition.follows_all_rows() {
            define::check_follower_options(given)?;
        }
        if given.iter().any(|option| matches!(option, KeyedOption::ChangeRetention(Some(_)))) {
            self.require_on_changes(&keyed, Privilege::Delete).await?;
        }
        // Alerts can quote the change table's values.
        if given.iter().any(|option| matches!(option, KeyedOption::ErrorIntegration(Some(_)))) {
            self.require_on_changes(&keyed, Privilege::Select).await?;
        }
        let to = define::with_options(&*self.engine.replica.local(), keyed.options.clone(), given)?;
        self.engine.expect_workers(Some(to.warehouse.as_str())).await?;
        let set = KeyedCommand::SetOptions { table: keyed.table, from: keyed.options, to };
        self.engine.proposer.command(self.handle, Command::Keyed(set)).await
    }

    async fn require_on_changes(&self, keyed: &KeyedTable, privilege: Privilege) -> Result<()> {
        let (rights, changes) =
            (self.engine.access.rights(&self.handle.who).await?, keyed.definition.change_table);
        if rights.may(privilege, &Object::Table(changes))? {
            return Ok(());
        }
        let name = keyed::full_name(&**rights.view(), changes)?;
        Err(Error::denied(format!("{} has no {privilege} on the change table '{name}'", rights.shown())))
    }
}
