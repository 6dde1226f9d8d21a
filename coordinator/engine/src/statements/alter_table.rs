//! Changes to a table's metadata: TRUNCATE, ALTER TABLE, RENAME.

use std::collections::HashMap;

use async_trait::async_trait;
use iceberg::TableUpdate;
use iceberg::spec::{TableMetadata, TableMetadataRef};
use stevedore_bind::execution::Execution;
use stevedore_bind::external::ResolvedTable;
use stevedore_bind::names::{qualified, view_of_name};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_detect::remembered;
use stevedore_jobs::keyed::guards;
use stevedore_parser::ast::{NewField, ObjectRef};
use stevedore_state::catalog::external::COMMENT;
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::{Command, TableChangeKind};
use stevedore_state::statements::StatementKey;
use stevedore_state::streams;
use stevedore_tables::catalog::{Effects, TableChanges};
use stevedore_tables::commit::{Attempt, CommitRunner, Locking, Operation};
use stevedore_tables::committer::{Committer, PendingCommit, check_column_name, options};
use stevedore_tables::context::Context;
use stevedore_types::schema::aliases::Aliases;
use stevedore_types::schema::{Column, ColumnChange, TableSchema, inferred_type_property};
use stevedore_types::{ErrorKind, Result};

use super::external_tables;
use crate::core::Engine;
use crate::statement_results::key_of;

/// A change to a table's metadata, which can be reapplied to a newer version.
pub(crate) enum TableEdit {
    Truncate {
        id: String,
        now_ms: i64,
    },
    DropFiles {
        files: Vec<String>,
        id: String,
        now_ms: i64,
    },
    AddColumns(Vec<Column>),
    AddField(NewField),
    DropColumn(String),
    RenameColumn {
        column: String,
        to: String,
    },
    /// Also gives the column its old name as an alias.
    RenameWithAlias {
        column: String,
        to: String,
    },
    ModifyColumns(Vec<ColumnChange>),
    SetProperties(HashMap<String, String>),
    /// Records that schema evolution has added these columns.
    MarkInferred(Vec<String>),
}

impl TableEdit {
    /// The column names that this edit introduces.
    fn new_names(&self) -> Vec<&str> {
        match self {
            Self::AddColumns(columns) => columns.iter().map(|column| column.name.as_str()).collect(),
            Self::RenameColumn { to, .. } | Self::RenameWithAlias { to, .. } => vec![to],
            Self::Truncate { .. }
            | Self::DropFiles { .. }
            | Self::AddField(_)
            | Self::DropColumn(_)
            | Self::ModifyColumns(_)
            | Self::SetProperties(_)
            | Self::MarkInferred(_) => Vec::new(),
        }
    }

    pub(super) async fn plan(
        &self,
        committer: &Committer,
        base: &TableMetadataRef,
        last_reserved_id: i32,
    ) -> Result<PendingCommit> {
        match self {
            Self::Truncate { id, now_ms } => committer.plan_truncate(base, id, id, *now_ms).await,
            Self::DropFiles { files, id, now_ms } => {
                committer.plan_drop_files(base, files, id, *now_ms).await
            }
            Self::AddColumns(columns) => committer.plan_add_columns(base, columns, last_reserved_id).await,
            Self::AddField(field) => committer.plan_add_field(base, field, last_reserved_id).await,
            Self::DropColumn(column) => committer.plan_drop_column(base, column).await,
            Self::RenameColumn { column, to } => committer.plan_rename_column(base, column, to).await,
            Self::RenameWithAlias { column, to } => {
                let mut pending = committer.plan_rename_column(base, column, to).await?;
                let renamed = pending.apply(base, None)?.metadata;
                let updates = with_alias(&renamed, to, column)?;
                pending.updates.push(TableUpdate::SetProperties { updates });
                Ok(pending)
            }
            Self::ModifyColumns(changes) => {
                committer.plan_modify_columns(base, changes, last_reserved_id).await
            }
            Self::SetProperties(properties) => {
                committer.plan_set_properties(base, properties.clone(), &[]).await
            }
            Self::MarkInferred(names) => {
                let schema = TableSchema::from_metadata(base)?;
                let columns = names.iter().filter_map(|name| schema.column(name));
                let marks = columns.map(|column| (inferred_type_property(column.id), column.ty.to_string()));
                committer.plan_set_properties(base, marks.collect(), &[]).await
            }
        }
    }
}

/// The properties that add an alias to a column.
fn with_alias(table: &TableMetadata, column: &str, alias: &str) -> Result<HashMap<String, String>> {
    let schema = TableSchema::from_metadata(table)?;
    let mut names = Aliases::from_properties(table.properties(), &schema).of_column(column).to_vec();
    names.retain(|name| !name.eq_ignore_ascii_case(alias) && !name.eq_ignore_ascii_case(column));
    names.push(alias.to_owned());
    let mut aliases = Aliases::default();
    aliases.set(column, names);
    aliases.to_properties(table.properties(), &schema)
}

struct AlterTable<'a> {
    context: &'a Context,
    statement: StatementKey,
    /// The table as the statement found it. The commit is rejected if it has been replaced or truncated since.
    table: &'a Table,
    kind: TableChangeKind,
    edit: TableEdit,
}

#[async_trait]
impl Operation for AlterTable<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        // Loads may have committed, or reserved field ids for new columns.
        let current = catalog::table_by_id(&*self.context.replica.read().await?, self.table.id)?;
        let current = current.unwrap_or_else(|| self.table.clone());
        let base = attempt.catalog.load(&current).await?;
        let pending = self.edit.plan(&self.context.committer, &base.metadata, current.last_field_id).await?;
        guards::check_alter(&*self.context.replica.local(), current.id, &base.metadata, &pending)?;
        let adds_columns = pending.adds_fields(&base.metadata);
        attempt.tables.push(TableChanges::new(base, pending));
        Ok(Some(Effects::Statement {
            statement: self.statement.clone(),
            table: Table { uuid: self.table.uuid, epoch: self.table.epoch, ..current },
            kind: self.kind.clone(),
            adds_columns,
            attributes: None,
        }))
    }
}

impl Engine {
    pub(super) async fn table_to_alter(
        &self,
        handle: &StatementHandle,
        name: &ObjectRef,
        if_exists: bool,
    ) -> Result<Option<ResolvedTable>> {
        match self.tables.resolve_table(&*self.replica.read().await?, handle, name).await {
            Err(error) if if_exists && error.kind() == ErrorKind::NotFound => Ok(None),
            table => table.map(Some),
        }
    }

    async fn change_table(
        &self,
        handle: &StatementHandle,
        table: ResolvedTable,
        kind: TableChangeKind,
        edit: TableEdit,
    ) -> Result<Execution> {
        if !matches!(kind, TableChangeKind::Options(_) | TableChangeKind::Alter { comment: Some(_) }) {
            stevedore_state::keyed::check_writable(&*self.replica.local(), table.id)?;
        }
        if let Some(external) = table.external {
            return self.alter_external_table(external, edit).await;
        }
        let context = &self.context();
        let mut alter = AlterTable { context, statement: key_of(handle), table: &table, kind, edit };
        let finished = CommitRunner::new(context, Locking::Table(table.id)).run(&mut alter).await?;
        finished.or_conflict(&table.name).map(|_| Execution::nothing())
    }

    pub(crate) async fn truncate_table(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
    ) -> Result<Execution> {
        let table = self.tables.resolve_table(&*self.replica.read().await?, handle, table).await?;
        let edit = TableEdit::Truncate { id: handle.id.to_string(), now_ms: self.replica.now_ms() };
        self.change_table(handle, table, TableChangeKind::Truncate, edit).await
    }

    pub(crate) async fn drop_missing_files(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        if_exists: bool,
    ) -> Result<Execution> {
        let Some(table) = self.table_to_alter(handle, table, if_exists).await? else {
            return Ok(Execution::nothing());
        };
        let files =
            self.committer.missing_files(&*self.committer.load(&table.metadata_location).await?).await?;
        let Some(first) = files.first() else { return Ok(Execution::nothing()) };
        tracing::warn!(table = table.name, files = files.len(), first, "dropping missing data files");
        let edit = TableEdit::DropFiles { files, id: handle.id.to_string(), now_ms: self.replica.now_ms() };
        self.change_table(handle, table, TableChangeKind::Alter { comment: None }, edit).await
    }

    pub(crate) async fn add_column(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        if_exists: bool,
        if_not_exists: bool,
        edit: TableEdit,
    ) -> Result<Execution> {
        match self.alter_columns(handle, table, if_exists, edit).await {
            Err(error) if if_not_exists && error.kind() == ErrorKind::AlreadyExists => {
                Ok(Execution::nothing())
            }
            other => other,
        }
    }

    /// Changes the columns of a table. Loads that were planned with the old columns commit if their files still fit, and fail
    /// otherwise.
    pub(crate) async fn alter_columns(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        if_exists: bool,
        edit: TableEdit,
    ) -> Result<Execution> {
        let Some(table) = self.table_to_alter(handle, table, if_exists).await? else {
            return Ok(Execution::nothing());
        };
        self.check_new_names(handle, &table, &edit.new_names()).await?;
        let edit = match edit {
            TableEdit::RenameColumn { column, to } if self.keeps_old_name(&table, &column).await? => {
                TableEdit::RenameWithAlias { column, to }
            }
            edit => edit,
        };
        self.change_table(handle, table, TableChangeKind::Alter { comment: None }, edit).await
    }

    async fn keeps_old_name(&self, table: &ResolvedTable, column: &str) -> Result<bool> {
        if table.external.is_some() {
            return Ok(false);
        }
        let metadata = self.tables.metadata_of(table).await?;
        guards::is_in_definition(&*self.replica.local(), table.id, &metadata, column)
    }

    pub(super) async fn check_new_names(
        &self,
        handle: &StatementHandle,
        table: &Table,
        names: &[&str],
    ) -> Result<()> {
        let seen = self.access.seen(&handle.who).await?;
        for name in names {
            check_column_name(name)?;
            if let Some(error) = streams::hides_column(&*seen, table.id, name)? {
                return Err(error.context(format!("table '{}'", table.name)));
            }
        }
        Ok(())
    }

    pub(crate) async fn rename_table(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        if_exists: bool,
        to: ObjectRef,
    ) -> Result<Execution> {
        if view_of_name(&*handle.state(&self.replica).await?, handle, table)?.is_some() {
            return self.rename_view(handle, table, to).await;
        }
        if self.table_to_alter(handle, table, if_exists).await?.is_none() {
            return Ok(Execution::nothing());
        }
        let (database, name) = qualified(handle, table);
        let new_database = to.database.unwrap_or_else(|| database.clone());
        let command = Command::RenameTable { database, name, new_database, new_name: to.name };
        self.proposer.command(handle, command).await
    }

    pub(crate) async fn set_table_options(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        if_exists: bool,
        options: Vec<(String, String)>,
    ) -> Result<Execution> {
        let mut options = options::checked(&options)?;
        let Some(table) = self.table_to_alter(handle, table, if_exists).await? else {
            return Ok(Execution::nothing());
        };
        if table.external.is_some() {
            external_tables::check_options(&options)?;
        }
        // Every option in the statement already applies to all tables.
        if options.is_empty() {
            return Ok(Execution::nothing());
        }
        options::keep_statement_modes(&mut options, &table.options);
        remembered::keep(&mut options, &table.options);
        let edit = TableEdit::SetProperties(options::as_properties(&options));
        self.change_table(handle, table, TableChangeKind::Options(options), edit).await
    }
}

pub(crate) async fn set_table_comment(
    engine: &Engine,
    handle: &StatementHandle,
    table: &ObjectRef,
    if_exists: bool,
    comment: String,
) -> Result<Execution> {
    let Some(table) = engine.table_to_alter(handle, table, if_exists).await? else {
        return Ok(Execution::nothing());
    };
    let edit = TableEdit::SetProperties(HashMap::from([(COMMENT.to_owned(), comment.clone())]));
    engine.change_table(handle, table, TableChangeKind::Alter { comment: Some(comment) }, edit).await
}
