//! Notes the column names that a statement gives a table although Iceberg reserves them.

use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{ConstraintChange, CreateMode, CreateTable, ObjectRef, Statement};
use stevedore_types::Result;
use stevedore_types::diagnostic::Note;
use stevedore_types::schema::special_names::{is_reserved, reserved_name_note};

use crate::core::Engine;

/// A table whose columns a statement may add or rename.
pub(super) struct ReservedNames {
    table: ObjectRef,
    /// Those that it had before.
    known: Vec<String>,
}

impl ReservedNames {
    /// The columns of a keyed table are named in its change table, which gets the note.
    pub(super) async fn before(
        engine: &Engine,
        handle: &StatementHandle,
        statement: &Statement,
    ) -> Option<Self> {
        let may_name_one = |create: &CreateTable| {
            create.columns.is_empty() || create.columns.iter().any(|column| is_reserved(&column.name))
        };
        let (table, mode) = match statement.without_or_alter() {
            Statement::CreateTable(create) if may_name_one(create) => (&create.table, Some(create.mode)),
            Statement::AlterTableAddColumn { table, column, .. } if is_reserved(&column.name) => {
                (table, None)
            }
            Statement::AlterTableRenameColumn { table, to, .. } if is_reserved(to) => (table, None),
            Statement::AlterTableConstraints { table, change, .. } => match &**change {
                ConstraintChange::AddColumn { column, .. } if is_reserved(&column.name) => (table, None),
                _ => return None,
            },
            Statement::RegisterTable { table, .. } => (table, None),
            _ => return None,
        };
        let known = match mode {
            Some(CreateMode::OrReplace) => Vec::new(),
            _ => reserved_names(engine, handle, table).await.unwrap_or_default(),
        };
        Some(Self { table: table.clone(), known })
    }

    pub(super) async fn notes(self, engine: &Engine, handle: &StatementHandle) -> Result<Vec<Note>> {
        let mut names = reserved_names(engine, handle, &self.table).await?;
        names.retain(|name| !self.known.contains(name));
        Ok(names.iter().filter_map(|column| reserved_name_note(&self.table.in_sql(), column)).collect())
    }
}

async fn reserved_names(engine: &Engine, handle: &StatementHandle, table: &ObjectRef) -> Result<Vec<String>> {
    let table = engine.tables.resolve_table(&*engine.replica.local(), handle, table).await?;
    let names = engine.tables.schema_of(&table).await?.columns.into_iter().map(|column| column.name);
    Ok(names.filter(|name| is_reserved(name)).collect())
}
