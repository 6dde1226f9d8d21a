//! Views of SQL: queries that are kept under a name.
//!
//! Owns: their records, and the commands that create, rename and drop them. Tables, views and streams of a database share
//! their names. Must never look into a query: the engine checks it, when the view is made and each time it is read.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::DatabaseId;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::objects::check_name;
use super::tables::require_database;
use crate::accounts::{self, Object};
use crate::event::Event;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, next, refuse};
use crate::{catalog, keys, streams};

/// A view, never reused. No table has the same number, since `system.tables` lists both.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ViewId(pub u64);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// Its id; OR REPLACE makes another view.
    pub id: ViewId,
    /// Its database, where names of its query are looked up.
    pub database: DatabaseId,
    pub name: String,
    /// What CREATE VIEW said.
    pub definition: ViewDefinition,
    /// When it was created.
    pub created_on_ms: UnixMillis,
}

/// What a view shows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewDefinition {
    /// The query as written.
    pub query: String,
    /// The columns that the query gave when the view was made.
    pub columns: Vec<ViewColumn>,
    pub comment: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewColumn {
    /// Its name in the view.
    pub name: String,
    /// Its name in the query, if CREATE VIEW named the columns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Its type when the view was made.
    pub ty: SqlType,
}

/// A change of the view of a name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewCommand {
    pub database: String,
    pub name: String,
    /// What happens.
    pub change: ViewChange,
}

/// What happens to a view.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ViewChange {
    /// CREATE VIEW.
    Create {
        /// What it shows.
        definition: ViewDefinition,
        /// An existing one is no error.
        if_not_exists: bool,
        /// An existing one is dropped.
        or_replace: bool,
    },
    /// RENAME, within its database.
    Rename {
        /// The new name.
        to: String,
    },
    /// DROP VIEW.
    Drop {
        /// A missing one is no error.
        if_exists: bool,
    },
}

impl ViewChange {
    /// The name, for logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "create_view",
            Self::Rename { .. } => "rename_view",
            Self::Drop { .. } => "drop_view",
        }
    }
}

/// A view by its names.
pub fn named(state: &dyn ReadView, database: &str, name: &str) -> Result<Option<View>> {
    let Some(database) = catalog::database(state, database)? else { return Ok(None) };
    keys::read(state, &keys::view_name(database.id, name))?.map_or(Ok(None), |id| by_id(state, id))
}

/// A view by its id.
pub fn by_id(state: &dyn ReadView, id: ViewId) -> Result<Option<View>> {
    keys::read(state, &keys::view(id))
}

/// The views of a database, by name.
pub fn of_database(state: &dyn ReadView, database: DatabaseId) -> Result<Vec<View>> {
    let ids: Vec<ViewId> = keys::read_all(state, &keys::view_names(database))?;
    ids.into_iter().filter_map(|id| by_id(state, id).transpose()).collect()
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &ViewCommand) -> Outcome<CommandResult> {
    let ViewCommand { database, name, change } = command;
    match (change, named(writes.view(), database, name)?) {
        (ViewChange::Create { if_not_exists: true, .. }, Some(view)) => {
            Ok(CommandResult::Created { id: view.id.0, created: false })
        }
        (ViewChange::Create { definition, or_replace, .. }, existing) => {
            if let Some(view) = existing.filter(|_| *or_replace) {
                remove(writes, &view);
            }
            create(writes, database, name, definition)
        }
        (ViewChange::Rename { to }, Some(view)) => {
            check_free(writes, database, to)?;
            remove(writes, &view);
            put(writes, &View { name: to.clone(), ..view })?;
            Ok(CommandResult::Done)
        }
        (ViewChange::Drop { .. }, Some(view)) => {
            remove(writes, &view);
            Ok(CommandResult::Dropped { existed: true })
        }
        (ViewChange::Drop { .. }, None) if catalog::table(writes.view(), database, name)?.is_some() => {
            refuse(
                Error::invalid(format!("'{database}.{name}' is a table, not a view"))
                    .about(name)
                    .hint("write DROP TABLE"),
            )
        }
        (ViewChange::Drop { if_exists: true }, None) => Ok(CommandResult::Dropped { existed: false }),
        (ViewChange::Drop { .. } | ViewChange::Rename { .. }, None) => refuse(
            Error::not_found(format!("view '{database}.{name}' does not exist"))
                .about(name)
                .hint("SHOW VIEWS lists them"),
        ),
    }
}

fn create(
    writes: &mut WriteSet<'_>,
    database: &str,
    name: &str,
    definition: &ViewDefinition,
) -> Outcome<CommandResult> {
    check_free(writes, database, name)?;
    let database = require_database(writes, database)?.id;
    let id = ViewId(writes.count(|counters| next(&mut counters.tables))?);
    let created_on_ms = writes.now_ms;
    put(
        writes,
        &View { id, database, name: name.to_owned(), definition: definition.clone(), created_on_ms },
    )?;
    accounts::own(writes, Object::View(id))?;
    // Without its owner it would read with the administrators' rights.
    if let Some(owner) = &writes.owner
        && accounts::owner(writes.view(), &Object::View(id))?.is_none()
    {
        return refuse(accounts::missing_grantee(owner));
    }
    Ok(CommandResult::Created { id: id.0, created: true })
}

fn put(writes: &mut WriteSet<'_>, view: &View) -> Outcome<()> {
    writes.put(keys::view_name(view.database, &view.name), &view.id)?;
    writes.put(keys::view(view.id), view)?;
    writes.event(Event::CatalogChanged);
    Ok(())
}

pub(crate) fn remove(writes: &mut WriteSet<'_>, view: &View) {
    writes.delete(keys::view_name(view.database, &view.name));
    writes.delete(keys::view(view.id));
    writes.event(Event::CatalogChanged);
}

/// Drops every view of a database that goes.
pub(crate) fn drop_all(writes: &mut WriteSet<'_>, database: DatabaseId) -> Outcome<()> {
    of_database(writes.view(), database)?.iter().for_each(|view| remove(writes, view));
    Ok(())
}

fn taken(kind: &str, database: &str, name: &str) -> Outcome<()> {
    let error = Error::already_exists(format!("{kind} '{database}.{name}' exists already")).about(name);
    refuse(error.hint(format!("choose another name, or DROP {} first", kind.to_uppercase())))
}

/// Refuses a name that a view of the database has.
pub(crate) fn check_no_view(writes: &WriteSet<'_>, database: &str, name: &str) -> Outcome<()> {
    named(writes.view(), database, name)?.map_or(Ok(()), |_| taken("view", database, name))
}

fn check_free(writes: &WriteSet<'_>, database: &str, name: &str) -> Outcome<()> {
    check_name("view", name)?;
    if catalog::table(writes.view(), database, name)?.is_some() {
        return taken("table", database, name);
    }
    if streams::stream(writes.view(), database, name)?.is_some() {
        return taken("stream", database, name);
    }
    check_no_view(writes, database, name)
}
