//! Remembers the objects that 0.3.0 or an earlier version created, because 0.4.0 changed the meaning of some SQL.
//!
//! Below [`CHANGED_AT_LEVEL`], every object counts as such. When the state passes that level, a copy of each definition is recorded.
//! A cluster that 0.4.0 raised has no copies: its objects already run with the new meaning.

use serde::de::DeserializeOwned;
use stevedore_types::Result;

use crate::accounts::Object;
use crate::catalog::{self, external, views};
use crate::view::ReadView;
use crate::write_set::WriteSet;
use crate::{keys, pipes, tasks};

/// The feature level of 0.4.0.
pub const CHANGED_AT_LEVEL: u32 = 3;

/// The recorded copy: a `Pipe`, a `TaskDefinition`, a `ViewDefinition`, or `()` for a table.
pub fn recorded<T: DeserializeOwned>(view: &dyn ReadView, object: &Object) -> Result<Option<T>> {
    keys::read(view, &keys::legacy(object))
}

pub(crate) fn record_all(writes: &mut WriteSet<'_>) -> Result<()> {
    for pipe in pipes::pipes(writes.view())? {
        writes.put(keys::legacy(&Object::Pipe(pipe.id)), &pipe)?;
    }
    for task in tasks::tasks(writes.view())? {
        writes.put(keys::legacy(&Object::Task(task.id)), &task.definition)?;
    }
    for database in catalog::databases(writes.view())? {
        for view in views::of_database(writes.view(), database.id)? {
            writes.put(keys::legacy(&Object::View(view.id)), &view.definition)?;
        }
    }
    for table in external::all_tables(writes.view())? {
        writes.put(keys::legacy(&Object::Table(table.id)), &())?;
    }
    Ok(())
}
