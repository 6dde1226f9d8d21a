//! Changes of a table's metadata: TRUNCATE, ALTER TABLE, RENAME.

use std::collections::HashMap;

use stevedore_sql::ast::ObjectRef;
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::{Command, FieldIds, TableChange, TableChangeKind};
use stevedore_state::result::{CommandResult, TableCommitOutcome};
use stevedore_state::streams;
use stevedore_types::schema::{Column, ColumnChange};
use stevedore_types::{Error, ErrorKind, Result};

use crate::cluster::proposal::Proposal;
use crate::engine::core::{Engine, Execution};
use crate::engine::names::view_of_name;
use crate::engine::session::handle::StatementHandle;
use crate::tables::committer::{Committer, Prepared, check_column_name, options};
use crate::tables::locks;

/// How often a change is rebased before the statement gives up.
const MAX_REBASES: u32 = 50;

/// A change of a table's metadata, which can be made again on a newer version.
pub(crate) enum TableEdit {
    Truncate { id: String, now_ms: i64 },
    AddColumns(Vec<Column>),
    DropColumn(String),
    RenameColumn { column: String, to: String },
    ModifyColumns(Vec<ColumnChange>),
    SetProperties(HashMap<String, String>),
}

impl TableEdit {
    /// The names that columns have after it and had not before.
    fn new_names(&self) -> Vec<&str> {
        match self {
            Self::AddColumns(columns) => columns.iter().map(|column| column.name.as_str()).collect(),
            Self::RenameColumn { to, .. } => vec![to],
            Self::Truncate { .. } | Self::DropColumn(_) | Self::ModifyColumns(_) | Self::SetProperties(_) => {
                Vec::new()
            }
        }
    }

    async fn prepare(
        &self,
        committer: &Committer,
        location: &str,
        last_reserved_id: i32,
    ) -> Result<Prepared> {
        match self {
            Self::Truncate { id, now_ms } => committer.truncate(location, id, id, *now_ms).await,
            Self::AddColumns(columns) => committer.add_columns(location, columns, last_reserved_id).await,
            Self::DropColumn(column) => committer.drop_column(location, column).await,
            Self::RenameColumn { column, to } => committer.rename_column(location, column, to).await,
            Self::ModifyColumns(changes) => committer.modify_columns(location, changes).await,
            Self::SetProperties(properties) => {
                committer.set_properties(location, properties.clone(), &[]).await
            }
        }
    }
}

impl Engine {
    /// Changes a table's metadata: prepares a version, flips, and does both again on a newer version as
    /// long as others come first.
    async fn change_table(
        &self,
        handle: &StatementHandle,
        table: Table,
        kind: TableChangeKind,
        edit: TableEdit,
    ) -> Result<Execution> {
        for attempt in 1..=MAX_REBASES {
            let _turn = locks::to_commit(&self.context(), table.id, attempt - 1).await;
            // Loads may have committed, or reserved ids for the columns that they bring.
            let now = catalog::table_by_id(&*self.replica.read().await?, table.id)?;
            let Table { metadata_location: location, last_field_id: after, .. } =
                now.unwrap_or_else(|| table.clone());
            let prepared = edit.prepare(&self.committer, &location, after).await?;
            let adds_columns = matches!(edit, TableEdit::AddColumns(_));
            let command = Command::CommitTable(TableChange {
                table: table.id,
                uuid: table.uuid,
                epoch: table.epoch,
                expected_location: location.clone(),
                new_location: prepared.metadata_location.clone(),
                kind: kind.clone(),
                schema_id: prepared.schema_id,
                spec_id: prepared.spec_id,
                contents: prepared.contents(),
                new_field_ids: adds_columns.then_some(FieldIds { after, last: prepared.last_column_id }),
            });
            let proposal = self.submit_command(handle, attempt.into(), command).await;
            let is_applied = matches!(proposal, Proposal::Applied(_));
            let result = self.committer.resolve([&prepared], proposal).await?;
            if is_applied {
                self.committer.note_unused(self.replica.now_ms(), 0, prepared.outdated);
            }
            if !matches!(result, CommandResult::TableCommit(TableCommitOutcome::Moved { .. })) {
                return Ok(Execution::nothing());
            }
        }
        Err(Error::conflict(format!("table '{}' changes too often, the statement gave up", table.name))
            .retryable(true))
    }

    pub(crate) async fn truncate_table(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
    ) -> Result<Execution> {
        let table = self.require_table(&*self.replica.read().await?, handle, table)?;
        let edit = TableEdit::Truncate { id: handle.id.to_string(), now_ms: self.replica.now_ms() };
        self.change_table(handle, table, TableChangeKind::Truncate, edit).await
    }

    pub(crate) async fn add_column(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        if_exists: bool,
        if_not_exists: bool,
        column: Column,
    ) -> Result<Execution> {
        let edit = TableEdit::AddColumns(vec![column]);
        match self.alter_columns(handle, table, if_exists, edit).await {
            Err(error) if if_not_exists && error.kind() == ErrorKind::AlreadyExists => {
                Ok(Execution::nothing())
            }
            other => other,
        }
    }

    /// Changes the columns of a table. Loads that were planned with the ones before commit where their files
    /// still fit, and fail otherwise.
    pub(crate) async fn alter_columns(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        if_exists: bool,
        edit: TableEdit,
    ) -> Result<Execution> {
        let Some(table) = self.table_if_exists(handle, table, if_exists).await? else {
            return Ok(Execution::nothing());
        };
        for name in edit.new_names() {
            check_column_name(name)?;
            if let Some(error) = streams::hides_column(&*self.replica.local(), table.id, name)? {
                return Err(error.context(format!("table '{}'", table.name)));
            }
        }
        self.change_table(handle, table, TableChangeKind::Alter { comment: None }, edit).await
    }

    pub(crate) async fn rename_table(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        if_exists: bool,
        to: ObjectRef,
    ) -> Result<Execution> {
        if view_of_name(&*self.state_for(handle).await?, handle, table)?.is_some() {
            return self.rename_view(handle, table, to).await;
        }
        if self.table_if_exists(handle, table, if_exists).await?.is_none() {
            return Ok(Execution::nothing());
        }
        let (database, name) = self.qualify(handle, table);
        let new_database = to.database.unwrap_or_else(|| database.clone());
        let command = Command::RenameTable { database, name, new_database, new_name: to.name };
        self.command(handle, command).await
    }

    pub(crate) async fn set_table_options(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        if_exists: bool,
        options: Vec<(String, String)>,
    ) -> Result<Execution> {
        let options = options::checked(&options)?;
        let Some(table) = self.table_if_exists(handle, table, if_exists).await? else {
            return Ok(Execution::nothing());
        };
        // All that was said holds for every table.
        if options.is_empty() {
            return Ok(Execution::nothing());
        }
        let properties =
            options.iter().map(|(name, value)| (format!("stevedore.option.{name}"), value.clone())).collect();
        let edit = TableEdit::SetProperties(properties);
        self.change_table(handle, table, TableChangeKind::Options(options), edit).await
    }
}
