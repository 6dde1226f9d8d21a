//! ALTER TABLE … SET PARTITION BY, CLUSTER BY and DROP CLUSTER KEY.

use async_trait::async_trait;
use futures::FutureExt;
use iceberg::spec::TableMetadata;
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::keyed::type_change::follow_before_layout;
use stevedore_parser::ast::{LayoutChange, ObjectRef};
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::TableChangeKind;
use stevedore_state::keyed;
use stevedore_state::redefine::TableAttributes;
use stevedore_state::statements::StatementKey;
use stevedore_tables::catalog::{Effects, TableChanges};
use stevedore_tables::commit::{Attempt, CommitRunner, Locking, Operation};
use stevedore_tables::committer::layout::used_columns;
use stevedore_tables::context::Context;
use stevedore_types::{Error, Result};

use crate::core::Engine;
use crate::statement_results::key_of;

pub(crate) async fn alter_layout(
    engine: &Engine,
    handle: &StatementHandle,
    name: &ObjectRef,
    if_exists: bool,
    change: &LayoutChange,
) -> Result<Execution> {
    engine.wait_for_column_rewrite(handle, name).await?;
    let Some(table) = engine.table_to_alter(handle, name, if_exists).await? else {
        return Ok(Execution::nothing());
    };
    if table.external.is_some() {
        return Err(external_layout_error());
    }
    let context = &engine.context();
    if names_columns(change) {
        follow_before_layout(context, table.id).boxed().await?;
    }
    let mut alter = AlterLayout { context, statement: key_of(handle), table: &table, change };
    let finished = CommitRunner::new(context, Locking::Table(table.id)).run(&mut alter).await?;
    finished.or_conflict(&table.name).map(|_| Execution::nothing())
}

pub(super) fn names_columns(change: &LayoutChange) -> bool {
    change.partition_by.iter().flatten().next().is_some()
        || change.cluster_by.iter().flatten().next().is_some()
}

pub(super) fn external_layout_error() -> Error {
    Error::not_supported("changing PARTITION BY or CLUSTER BY of a table in an external catalog")
        .hint("change it in the engine that maintains the table")
}

struct AlterLayout<'a> {
    context: &'a Context,
    statement: StatementKey,
    /// The table as the statement found it. The commit is rejected if it has been replaced or truncated since.
    table: &'a Table,
    change: &'a LayoutChange,
}

#[async_trait]
impl Operation for AlterLayout<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        let context = self.context;
        let current = catalog::table_by_id(&*context.replica.read().await?, self.table.id)?;
        let current = current.unwrap_or_else(|| self.table.clone());
        let base = attempt.catalog.load(&current).await?;
        let Some(pending) = context.committer.plan_layout(&base.metadata, self.change).await? else {
            return Ok(None);
        };
        let changed = pending.apply(&base.metadata, None)?.metadata;
        let attributes = keyed_attributes(context, &current, &changed).await?;
        attempt.tables.push(TableChanges::new(base, pending));
        Ok(Some(Effects::Statement {
            statement: self.statement.clone(),
            table: Table { uuid: self.table.uuid, epoch: self.table.epoch, ..current },
            kind: TableChangeKind::Alter { comment: None },
            adds_columns: false,
            attributes,
        }))
    }
}

/// The definition of a keyed table lists the columns of its layout, so that the change table cannot drop them.
async fn keyed_attributes(
    context: &Context,
    table: &Table,
    metadata: &TableMetadata,
) -> Result<Option<Box<TableAttributes>>> {
    let Some(keyed) = keyed::keyed_table(&*context.replica.local(), table.id)? else { return Ok(None) };
    let change_table = keyed::record(&*context.replica.local(), keyed.definition.change_table)?;
    let changes = context.committer.head(&change_table.metadata_location).await?;
    let mut fields = Vec::new();
    for name in used_columns(metadata) {
        let missing = || Error::invalid(format!("the change table no longer has the column '{name}'"));
        fields.push(changes.current_schema().field_id_by_name(&name).ok_or_else(missing)?);
    }
    Ok(Some(Box::new(TableAttributes {
        comment: table.comment.clone(),
        options: table.options.clone(),
        keyed: None,
        keyed_layout: Some(fields),
    })))
}
