//! Notes the awkward column names that a statement gives a table: those that Iceberg reserves, and generated ones.

use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{ConstraintChange, CreateMode, CreateTable, ObjectRef, Statement};
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::schema::special_names::{is_reserved, reserved_name_note};
use stevedore_types::{Result, quote};

use crate::core::Engine;

/// The planner's spellings, which show in the name of an expression that has no alias.
const INTERNAL_SPELLINGS: [&str; 7] =
    ["__variant_get(", "__unnest_placeholder(", "__cast(", "__try_cast(", "Utf8(", "Int64(", "Float64("];

/// A table whose columns a statement may add or rename.
pub(super) struct AwkwardNames {
    table: ObjectRef,
    /// Those that it had before.
    known: Vec<String>,
}

impl AwkwardNames {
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
            _ => awkward_names(engine, handle, table).await.unwrap_or_default(),
        };
        Some(Self { table: table.clone(), known })
    }

    pub(super) async fn notes(self, engine: &Engine, handle: &StatementHandle) -> Result<Vec<Note>> {
        let mut names = awkward_names(engine, handle, &self.table).await?;
        names.retain(|name| !self.known.contains(name));
        let table = self.table.in_sql();
        let note = |column: &String| {
            reserved_name_note(&table, column).unwrap_or_else(|| generated_name_note(&table, column))
        };
        Ok(names.iter().map(note).collect())
    }
}

fn is_generated(column: &str) -> bool {
    INTERNAL_SPELLINGS.iter().any(|spelling| column.contains(spelling))
}

fn generated_name_note(table: &str, column: &str) -> Note {
    let text = format!(
        "a column is named after its expression; give it a name with AS in the query, or run \
         ALTER TABLE {table} RENAME COLUMN {} TO new_name",
        quote::identifier(column)
    );
    Note::new(Diagnostic::from(Code::GENERATED_NAME).with_column(column), text)
}

async fn awkward_names(engine: &Engine, handle: &StatementHandle, table: &ObjectRef) -> Result<Vec<String>> {
    let table = engine.tables.resolve_table(&*engine.replica.local(), handle, table).await?;
    let names = engine.tables.schema_of(&table).await?.columns.into_iter().map(|column| column.name);
    Ok(names.filter(|name| is_reserved(name) || is_generated(name)).collect())
}
