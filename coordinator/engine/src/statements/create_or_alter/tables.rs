//! CREATE OR ALTER TABLE. The changes that rewrite no column are one commit, which is planned again if a load comes first.

use async_trait::async_trait;
use futures::FutureExt;
use iceberg::spec::TableMetadata;
use stevedore_access::Needs;
use stevedore_bind::external::{ResolvedTable, external_name};
use stevedore_bind::names::qualified;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::audit::Entry;
use stevedore_definitions::tables::{Declared, Difference, check_keyed, keyed_changes};
use stevedore_detect::remembered;
use stevedore_jobs::constraints::{AlterConstraints, CheckedChange};
use stevedore_jobs::keyed::guards::check_alter;
use stevedore_jobs::keyed::type_change::follow_before_layout;
use stevedore_parser::ast::{CreateKeyed, CreateTable};
use stevedore_state::accounts::Object;
use stevedore_state::catalog::Table;
use stevedore_state::command::{Command, NewTable, TableContents};
use stevedore_state::keyed::{self, KeyedCommand, KeyedOptions, KeyedTarget};
use stevedore_state::redefine::TableAttributes;
use stevedore_tables::committer::new_defaults::check_no_rewrite;
use stevedore_tables::committer::{Committer, PendingCommit, constraints, layout};
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::checks::Check;
use stevedore_types::{Error, Result};

use super::rewrite::without_conversions;
use super::{Action, CreateOrAlter};
use crate::statement_results::key_of;
use crate::statements::constraints::Relay;
use crate::statements::create_table::definition;
use crate::statements::external_tables::check_definition;
use crate::statements::keyed::{BoundKeyed, KeyedStatements};
use crate::statements::layout::{external_layout_error, names_columns};

impl CreateOrAlter<'_> {
    pub(super) async fn table(&self, create: &CreateTable) -> Result<Action> {
        if let Some(table) = self.existing_table().await? {
            let keyed = keyed::keyed_table(&*self.engine.replica.local(), table.id)?;
            check_keyed(&self.target, keyed.as_ref().map(|keyed| &keyed.definition), None)?;
            return self.alter_table(&table, create, None, None).boxed().await;
        }
        if self.begin(&Action::Create).await? {
            self.engine.create_table(self.handle, create).boxed().await?;
        } else if let Some(new) = self.check_new_table(create).await? {
            self.preview(&*self.engine.replica.local(), None, Command::CreateTable(new))?;
        }
        Ok(Action::Create)
    }

    pub(super) async fn keyed_table(&self, create: &CreateKeyed) -> Result<Action> {
        let engine = self.engine;
        if let Some(table) = self.existing_table().await? {
            let old = keyed::keyed_table(&*engine.replica.local(), table.id)?;
            let handle = &self.handle_for(&*engine.replica.local(), Some(&Object::Table(table.id)))?;
            let new = KeyedStatements { engine, handle }.bind(create).boxed().await?;
            check_keyed(&self.target, old.as_ref().map(|old| &old.definition), Some(&*new.definition))?;
            let options = old.map(|old| old.options).zip(Some(new.options));
            return self
                .alter_table(&table, &new.table, options, Some(new.definition.partition.clone()))
                .boxed()
                .await;
        }
        let statements = KeyedStatements { engine, handle: self.handle };
        if self.begin(&Action::Create).await? {
            statements.create(create).boxed().await?;
            return Ok(Action::Create);
        }
        let BoundKeyed { table, definition, options, schema_id } = statements.bind(create).boxed().await?;
        if let Some(new) = self.check_new_table(&table).await? {
            let (target, warehouse) = (KeyedTarget::New(Box::new(new)), options.warehouse.clone());
            let command = Command::Keyed(KeyedCommand::Create { target, definition, options, schema_id });
            self.preview(&*engine.replica.local(), Some(warehouse.as_str()), command)?;
        }
        Ok(Action::Create)
    }

    async fn existing_table(&self) -> Result<Option<ResolvedTable>> {
        self.engine.wait_for_column_rewrite(self.handle, &self.target.name).await?;
        let table = self.engine.table_to_alter(self.handle, &self.target.name, true).await?;
        self.authorize(&self.engine.access.rights(&self.handle.who).await?)?;
        Ok(table)
    }

    /// Validates a table without writing it. Returns its record for a preview, unless it is in an external catalog.
    async fn check_new_table(&self, create: &CreateTable) -> Result<Option<NewTable>> {
        let (database, name) = qualified(self.handle, &create.table);
        let (mut new, options) = definition(create, create.columns.clone())?;
        let metadata = constraints::add_to_new(&mut new, &name, Vec::new())?;
        self.engine.add_constraints(self.handle, create, &mut new).boxed().await?;
        let external = external_name(&*self.engine.replica.local(), self.handle, &create.table)?;
        if let Some(name) = external {
            check_definition(create, &options)?;
            self.engine.tables.require_external_database(&name.catalog, &name.database).await?;
            return Ok(None);
        }
        let metadata = layout::with_cluster_key(metadata, &create.cluster_key()?)?;
        Ok(Some(NewTable {
            database,
            name,
            uuid: metadata.uuid(),
            metadata_location: String::new(),
            schema_id: 0,
            spec_id: 0,
            comment: create.comment.clone().unwrap_or_default(),
            transient: create.transient,
            options,
            if_not_exists: false,
            or_replace: false,
            contents: TableContents::default(),
        }))
    }

    /// `keyed` has the current and the declared options of a keyed table, and `keyed_layout` the fields of its declared layout.
    async fn alter_table(
        &self,
        table: &ResolvedTable,
        create: &CreateTable,
        keyed: Option<(KeyedOptions, KeyedOptions)>,
        keyed_layout: Option<Vec<i32>>,
    ) -> Result<Action> {
        let (engine, handle, external) = (self.engine, self.handle, table.external.as_ref());
        let (_, mut options) = definition(create, create.columns.clone())?;
        remembered::keep(&mut options, &table.options);
        if external.is_some() {
            check_definition(create, &options)?;
        }
        let declared = Declared { target: &self.target, create, options, is_keyed: keyed.is_some() };
        let Difference { edits, mut changes } =
            declared.compare(table, &*engine.tables.metadata_of(table).await?)?;
        let layout = declared.layout_change(&*engine.tables.metadata_of(table).await?)?;
        let changes_layout = !layout.is_empty();
        if changes_layout && external.is_some() {
            return Err(external_layout_error());
        }
        let keyed_layout = keyed_layout.filter(|_| changes_layout);
        let names: Vec<&str> = edits.added.iter().map(|column| column.name.as_str()).collect();
        engine.check_new_names(handle, table, &names).await?;
        if !edits.checks.is_empty() {
            // An error shows the values of a row.
            let mut needs = Needs::default();
            needs.relation(Privilege::Select, &create.table);
            engine.access.require(handle, &needs, &mut Entry::default()).await?;
        }

        let (mut set_options, mut warehouse) = (None, None);
        if let Some((from, to)) = keyed.filter(|(from, to)| from != to) {
            changes.extend(keyed_changes(&from, &to));
            warehouse = Some(to.warehouse.to_string());
            let command = Command::Keyed(KeyedCommand::SetOptions { table: table.id, from, to });
            self.preview(&*engine.replica.local(), warehouse.as_deref(), command.clone())?;
            set_options = Some(command);
        }
        // An external catalog cannot commit them together with the metadata.
        let with_commit = set_options.take_if(|_| external.is_none());
        let keyed = with_commit.map(|command| engine.proposer.on_behalf_of(handle, command)).transpose()?;

        let (replica, declared, checks) = (&engine.replica, &declared, &edits.checks[..]);
        let change = &Redefine { replica, declared, checks, keyed, keyed_layout, precedes_rewrite: false };
        let (context, worker) = (&engine.context(), &Relay(engine, handle));
        let commit = AlterConstraints { context, statement: key_of(handle), table, change, worker };
        let change = &Redefine { precedes_rewrite: true, ..change.clone() };
        let check = AlterConstraints { context, statement: key_of(handle), table, change, worker };
        let action = Action::of(changes);
        let has_converted = self.convert_columns(table, create, &edits, &check, &action).boxed().await?;
        if self.begin(&action).await? {
            engine.expect_workers(warehouse.as_deref()).await?;
            if names_columns(&layout) {
                follow_before_layout(context, table.id).boxed().await?;
            }
            commit.run(external).boxed().await.map_err(|error| match has_converted {
                true => {
                    error.context("the rewrite of the columns is committed, but the other changes are not")
                }
                false => error,
            })?;
            if let Some(command) = set_options {
                engine.proposer.propose_once(handle, command).await?;
            }
        } else if action != Action::Unchanged {
            check.dry_run(external).boxed().await?;
        }
        Ok(action)
    }
}

#[derive(Clone)]
struct Redefine<'a> {
    replica: &'a Replica,
    declared: &'a Declared<'a>,
    /// The new constraints, against which the rows are checked.
    checks: &'a [Check],
    keyed: Option<Command>,
    keyed_layout: Option<Vec<i32>>,
    /// It only checks the changes that will be left after the rewrite.
    precedes_rewrite: bool,
}

#[async_trait]
impl CheckedChange for Redefine<'_> {
    fn adds_checks(&self) -> bool {
        !self.checks.is_empty()
    }

    async fn plan(
        &self,
        committer: &Committer,
        table: &Table,
        base: &TableMetadata,
    ) -> Result<Option<PendingCommit>> {
        let Difference { edits, changes } = self.declared.compare(table, base)?;
        if changes.is_empty() && self.keyed.is_none() {
            return Ok(None);
        }
        if edits.checks != self.checks {
            let error = Error::conflict(format!(
                "the constraints of table '{}' were changed concurrently",
                table.name
            ));
            return Err(error.retryable(true).hint("run the statement again"));
        }
        let edits = match self.precedes_rewrite {
            true => without_conversions(base, edits)?,
            false => check_no_rewrite(base, &edits.added).map(|()| edits)?,
        };
        let pending = committer.plan_edits(base, &table.name, edits, table.last_field_id).await?;
        let pending = layout::with_layout(pending, base, &self.declared.layout_change(base)?)?;
        check_alter(&*self.replica.local(), table.id, base, &pending)?;
        Ok(Some(pending))
    }

    fn attributes(&self, table: &Table) -> Option<Box<TableAttributes>> {
        let (comment, options) = (self.declared.comment().to_owned(), self.declared.options_of(table));
        let keyed_layout = self.keyed_layout.clone();
        Some(Box::new(TableAttributes { comment, options, keyed: self.keyed.clone(), keyed_layout }))
    }
}
