//! Warns about what a statement that rewrites or replaces a table loses or doubles.

use stevedore_bind::names::{existing_table, qualified};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_definitions::rebuild_notes::{self, Described};
use stevedore_parser::ast::{CreateMode, ObjectRef, RelationRef, RelationTarget, Statement};
use stevedore_state::catalog::{self, Table};
use stevedore_state::keyed::{self, KeyedOptions};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};

use crate::core::Engine;

/// An INSERT OVERWRITE of a table from itself keeps the rows, but not their sources.
pub(super) async fn lost_sources(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Option<Note>> {
    let Statement::Insert(insert) = statement else { return Ok(None) };
    let is_target = |relation: &RelationRef| match &relation.target {
        RelationTarget::Table(name) | RelationTarget::TableAt { table: name, .. } => {
            qualified(handle, name) == qualified(handle, &insert.table)
        }
        _ => false,
    };
    if !insert.overwrite || !insert.source.query().relations.iter().any(is_target) {
        return Ok(None);
    }
    let table = existing_table(&*engine.replica.local(), handle, &insert.table)?;
    let metadata = engine.committer.load(&table.metadata_location).await?;
    if !engine.committer.has_row_sources(&metadata).await? {
        return Ok(None);
    }
    let text = "INSERT OVERWRITE drops the sources of rows, which ends REVERT, ON_CHANGE = REPLACE and VERIFY's counts for the \
                files loaded so far; UPDATE, DELETE and OPTIMIZE TABLE keep them";
    Ok(Some(Note::new(Code::LOST_SOURCES, text)))
}

pub(super) fn reinserted_rows(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Option<Note>> {
    let Statement::Insert(insert) = statement else { return Ok(None) };
    if insert.overwrite {
        return Ok(None);
    }
    let view = engine.replica.local();
    for relation in &insert.source.query().relations {
        if let RelationTarget::Table(name) = &relation.target
            && let Some(source) = find_table(&*view, handle, name)?
            && let Some(target) = find_table(&*view, handle, &insert.table)?
            && let Some(note) = rebuild_notes::reinserted_rows(&*view, &target, &source)?
        {
            return Ok(Some(note));
        }
    }
    Ok(None)
}

fn find_table(view: &dyn ReadView, handle: &StatementHandle, table: &ObjectRef) -> Result<Option<Table>> {
    let (database, name) = qualified(handle, table);
    catalog::table(view, &database, &name)
}

/// The table that a statement is about to replace.
pub(super) struct ReplacedTable {
    database: String,
    table: Table,
    keyed_options: Option<KeyedOptions>,
}

fn keyed_options(engine: &Engine, table: &Table) -> Result<Option<KeyedOptions>> {
    Ok(keyed::keyed_table(&*engine.replica.local(), table.id)?.map(|keyed| keyed.options))
}

impl ReplacedTable {
    pub(super) fn find(
        engine: &Engine,
        handle: &StatementHandle,
        statement: &Statement,
    ) -> Result<Option<Self>> {
        if !matches!(statement, Statement::CreateTable(_) | Statement::Keyed(_)) {
            return Ok(None);
        }
        let Some((_, replaced, CreateMode::OrReplace)) = statement.defined() else { return Ok(None) };
        let (database, name) = qualified(handle, &replaced);
        let Some(table) = catalog::table(&*engine.replica.local(), &database, &name)? else {
            return Ok(None);
        };
        let keyed_options = keyed_options(engine, &table)?;
        Ok(Some(Self { database, table, keyed_options }))
    }

    pub(super) async fn lost_properties(&self, engine: &Engine) -> Result<Option<Note>> {
        let successor = catalog::table(&*engine.replica.local(), &self.database, &self.table.name)?;
        let Some(successor) = successor else { return Ok(None) };
        let old_metadata = engine.committer.head(&self.table.metadata_location).await?;
        let new_metadata = engine.committer.head(&successor.metadata_location).await?;
        let new_options = keyed_options(engine, &successor)?;
        let old = Described {
            table: &self.table,
            metadata: &old_metadata,
            keyed_options: self.keyed_options.as_ref(),
        };
        let new =
            Described { table: &successor, metadata: &new_metadata, keyed_options: new_options.as_ref() };
        rebuild_notes::lost_properties(&format!("{}.{}", self.database, successor.name), old, new)
    }
}
