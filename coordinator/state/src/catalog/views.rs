//! SQL views: named queries.
//!
//! Owns their records and the commands that create, rename and drop them. Tables, views and streams in a database share one
//! namespace. Never inspects a query: the engine checks it when the view is created and each time it is read.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::DatabaseId;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::objects::check_name;
use super::tables::require_database;
use crate::accounts::{self, Object};
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, next, refuse};
use crate::{catalog, keys, streams};

/// The id of a view, never reused. It is distinct from all table ids, because `system.tables` lists both.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ViewId(pub u64);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// OR REPLACE creates a view with a new id.
    pub id: ViewId,
    /// The view's database, in which names in its query are resolved.
    pub database: DatabaseId,
    pub name: String,
    pub definition: ViewDefinition,
    pub created_on_ms: UnixMillis,
}

/// The definition given in CREATE VIEW.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewDefinition {
    /// The query as written.
    pub query: String,
    /// The query's columns at the time the view was created.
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
    /// Its type at the time the view was created.
    pub ty: SqlType,
}

/// A change to the view with a given name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewCommand {
    pub database: String,
    pub name: String,
    pub change: ViewChange,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ViewChange {
    /// CREATE VIEW.
    Create {
        definition: ViewDefinition,
        if_not_exists: bool,
        /// Drops an existing view of the same name first.
        or_replace: bool,
    },
    /// RENAME, within the same database.
    Rename {
        /// The new name.
        to: String,
    },
    /// DROP VIEW.
    Drop { if_exists: bool },
}

impl ViewChange {
    /// The command's name in logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "create_view",
            Self::Rename { .. } => "rename_view",
            Self::Drop { .. } => "drop_view",
        }
    }
}

/// Looks up a view by database and name.
pub fn named(state: &dyn ReadView, database: &str, name: &str) -> Result<Option<View>> {
    let Some(database) = catalog::database(state, database)? else { return Ok(None) };
    keys::read(state, &keys::view_name(database.id, name))?.map_or(Ok(None), |id| by_id(state, id))
}

pub fn by_id(state: &dyn ReadView, id: ViewId) -> Result<Option<View>> {
    keys::read(state, &keys::view(id))
}

/// The views of a database, sorted by name.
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
                .diagnosed(Code::MISSING_TABLE)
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
    // A view without an owner would run with the administrators' privileges.
    if let Some(owner) = &writes.owner
        && accounts::owner(writes.view(), &Object::View(id))?.is_none()
    {
        return refuse(accounts::missing_grantee(owner));
    }
    Ok(CommandResult::Created { id: id.0, created: true })
}

pub(crate) fn put(writes: &mut WriteSet<'_>, view: &View) -> Outcome<()> {
    writes.put(keys::view_name(view.database, &view.name), &view.id)?;
    writes.put(keys::view(view.id), view)?;
    Ok(())
}

pub(crate) fn remove(writes: &mut WriteSet<'_>, view: &View) {
    writes.delete(keys::view_name(view.database, &view.name));
    writes.delete(keys::view(view.id));
}

/// Drops every view of a database that is being dropped.
pub(crate) fn drop_all(writes: &mut WriteSet<'_>, database: DatabaseId) -> Outcome<()> {
    of_database(writes.view(), database)?.iter().for_each(|view| remove(writes, view));
    Ok(())
}

fn taken(kind: &str, database: &str, name: &str) -> Outcome<()> {
    let error = Error::already_exists(format!("{kind} '{database}.{name}' exists already"))
        .diagnosed(Code::of_existing(kind))
        .about(name);
    refuse(error.hint(format!("choose another name, or DROP {} first", kind.to_uppercase())))
}

/// Refuses the command if the database has a view of this name.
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
