//! CHECK constraints and the options of fields in CREATE TABLE and ALTER TABLE.

use async_trait::async_trait;
use futures::{FutureExt, TryStreamExt};
use iceberg::spec::TableMetadata;
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::constraints::{AlterConstraints, CheckedChange, RunOnWorker, compile_request};
use stevedore_jobs::keyed::guards::check_alter;
use stevedore_parser::ast::{ConstraintChange, CreateTable, ObjectRef};
use stevedore_proto::v1::QuerySpec;
use stevedore_state::catalog::Table;
use stevedore_tables::committer::new_defaults::{before_rewrite, needs_rewrite};
use stevedore_tables::committer::redefine::TableEdits;
use stevedore_tables::committer::{Committer, NewTable, PendingCommit, constraints};
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::{Error, Result};

use super::modify_columns::authorize_null_check;
use crate::core::Engine;
use crate::statement_results::key_of;

impl Engine {
    pub(crate) async fn alter_constraints(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        if_exists: bool,
        change: &ConstraintChange,
    ) -> Result<Execution> {
        if change.field_options().is_some_and(|options| !options.is_empty()) {
            self.wait_for_column_rewrite(handle, table).await?;
        }
        let name = table;
        if let Some(table) = self.table_to_alter(handle, name, if_exists).await? {
            stevedore_state::keyed::check_writable(&*self.replica.local(), table.id)?;
            if let Some(field_options) = change.field_options().filter(|_| table.external.is_some()) {
                refuse_provisional(field_options)?;
            }
            if let ConstraintChange::AddColumn { column, .. } = change {
                self.check_new_names(handle, &table, &[&column.name]).await?;
            }
            if let ConstraintChange::ModifyColumns { changes, .. } = change {
                let metadata = self.tables.metadata_of(&table).await?;
                authorize_null_check(self, handle, &metadata, changes).await?;
            }
            if !change.adds() && table.external.is_none() {
                let base = self.tables.metadata_of(&table).await?;
                if let Some(dropped) = self.committer.plan_constraints(&base, &table.name, change, 0).await? {
                    check_alter(&*self.replica.local(), table.id, &base, &dropped)?;
                }
            }
            let (context, worker) = (&self.context(), &Relay(self, handle));
            let alter =
                AlterConstraints { context, statement: key_of(handle), table: &table, change, worker };
            if let ConstraintChange::AddColumn { column, checks, field_options, .. } = change
                && let metadata = self.tables.metadata_of(&table).await?
                && needs_rewrite(&metadata, std::slice::from_ref(column))
            {
                let rest = || TableEdits {
                    checks: checks.clone(),
                    field_options: field_options.clone(),
                    ..TableEdits::default()
                };
                // The table must not be rewritten if the rest is going to fail.
                if TableSchema::from_metadata(&metadata)?.column(&column.name).is_none()
                    && !self.job_exists(handle).await?
                {
                    let change = &Attributes(TableEdits { added: vec![before_rewrite(column)], ..rest() });
                    AlterConstraints { change, statement: key_of(handle), ..alter }
                        .dry_run(table.external.as_ref())
                        .boxed()
                        .await?;
                }
                if self.add_filled_column(handle, name, if_exists, column).boxed().await? {
                    let change = &Attributes(rest());
                    let rest = AlterConstraints { change, ..alter }.run(None).boxed().await;
                    rest.map_err(|error| {
                        error.context("the column is added, but not its constraints and options")
                    })?;
                    return Ok(Execution::nothing());
                }
            }
            alter.run(table.external.as_ref()).boxed().await?;
        }
        Ok(Execution::nothing())
    }

    pub(super) async fn add_constraints(
        &self,
        handle: &StatementHandle,
        create: &CreateTable,
        new: &mut NewTable,
    ) -> Result<()> {
        let field_options = &create.field_options;
        if create.table.database.as_ref().is_some_and(|database| database.contains('.')) {
            refuse_provisional(field_options)?;
        }
        if !field_options.is_empty() {
            let metadata = constraints::add_to_new(new, &create.table.name, Vec::new())?;
            new.properties.extend(
                field_options
                    .to_properties(metadata.properties(), &TableSchema::from_metadata(&metadata)?)?,
            );
        }
        if create.checks.is_empty() {
            return Ok(());
        }
        let metadata = constraints::add_to_new(new, &create.table.name, create.checks.clone())?;
        if create.like.is_none() {
            Relay(self, handle).run(compile_request(&metadata, &create.table.name)?).await?;
        }
        Ok(())
    }
}

/// The constraints and options of a column that a rewrite adds.
struct Attributes(TableEdits);

#[async_trait]
impl CheckedChange for Attributes {
    fn adds_checks(&self) -> bool {
        !self.0.checks.is_empty()
    }

    async fn plan(
        &self,
        committer: &Committer,
        table: &Table,
        base: &TableMetadata,
    ) -> Result<Option<PendingCommit>> {
        committer.plan_edits(base, &table.name, self.0.clone(), table.last_field_id).await.map(Some)
    }
}

/// Runs requests like queries, so that they are listed and can be cancelled.
pub(super) struct Relay<'a>(pub(super) &'a Engine, pub(super) &'a StatementHandle);

#[async_trait]
impl RunOnWorker for Relay<'_> {
    async fn run(&self, spec: QuerySpec) -> Result<()> {
        self.0.relay(self.1, &spec).await?.batches.try_next().await.map(drop)
    }
}

/// The type of a column in an external catalog cannot be converted.
fn refuse_provisional(field_options: &FieldOptions) -> Result<()> {
    if field_options.provisional.is_empty() {
        return Ok(());
    }
    Err(Error::not_supported("a PROVISIONAL column in an external catalog").hint("declare its type"))
}
