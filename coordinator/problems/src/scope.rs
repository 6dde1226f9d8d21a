//! The objects that a survey examines: all, or those that decide the problems of one object.

use std::collections::BTreeSet;

use stevedore_scripts::triggers::with_predecessors;
use stevedore_state::keyed::{self, KeyedTable};
use stevedore_state::pipes::{self, Pipe};
use stevedore_state::streams::{self, Stream};
use stevedore_state::tasks::{self, Task};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, warnings};
use stevedore_types::Result;
use stevedore_types::ids::TableId;

use crate::problem::ObjectType;

/// An object as a statement names it.
#[derive(Clone)]
pub struct ProblemObject {
    pub object_type: ObjectType,
    pub database: Option<String>,
    pub name: String,
}

#[derive(Default)]
pub(crate) struct Scope {
    pub(crate) is_whole: bool,
    pub(crate) pipes: Vec<Pipe>,
    /// Sorted by name.
    pub(crate) tasks: Vec<Task>,
    /// Each with its database.
    pub(crate) streams: Vec<(String, Stream)>,
    pub(crate) keyed_tables: Vec<KeyedTable>,
    /// The tables whose load warnings are examined, unless the scope is whole.
    pub(crate) warned_tables: BTreeSet<TableId>,
}

impl Scope {
    pub(crate) fn whole(view: &dyn ReadView) -> Result<Self> {
        let mut all_streams = Vec::new();
        for database in catalog::databases(view)? {
            let found = streams::streams_of(view, database.id)?;
            all_streams.extend(found.into_iter().map(|stream| (database.name.clone(), stream)));
        }
        Ok(Self {
            is_whole: true,
            pipes: pipes::pipes(view)?,
            tasks: tasks::tasks(view)?,
            streams: all_streams,
            keyed_tables: keyed::keyed_tables(view)?,
            warned_tables: BTreeSet::new(),
        })
    }

    /// The scope of a table includes the keyed tables that follow it.
    pub(crate) fn around(view: &dyn ReadView, object: &ProblemObject) -> Result<Self> {
        let database = object.database.as_deref().unwrap_or_default();
        let mut scope = Self::default();
        match object.object_type {
            ObjectType::Pipe => scope.pipes.extend(pipes::pipe(view, &object.name)?),
            ObjectType::Task => scope.tasks = with_predecessors(view, vec![object.name.clone()])?,
            ObjectType::Stream => {
                let stream = streams::stream(view, database, &object.name)?;
                scope.streams.extend(stream.map(|stream| (database.to_owned(), stream)));
            }
            ObjectType::Table if catalog::database(view, database)?.is_some() => {
                if let Some(table) = catalog::table(view, database, &object.name)? {
                    scope.add_table(view, table.id)?;
                }
            }
            _ => return Self::whole(view),
        }
        Ok(scope)
    }

    /// The problem of a pipe or task may explain the warnings that it has left on the table.
    fn add_table(&mut self, view: &dyn ReadView, table: TableId) -> Result<()> {
        self.keyed_tables = keyed::keyed_tables_of(view, table)?;
        self.keyed_tables.extend(keyed::keyed_table(view, table)?);
        let mut pipe_names = BTreeSet::new();
        let mut task_names = Vec::new();
        for table in self.keyed_tables.iter().map(|keyed| keyed.table).chain([table]) {
            for warning in warnings::of_table(view, table)? {
                self.warned_tables.insert(table);
                pipe_names.extend(warning.pipe.map(|(_, name)| name));
                task_names.extend(warning.failed_task);
            }
        }
        for name in pipe_names {
            self.pipes.extend(pipes::pipe(view, &name)?);
        }
        self.tasks = with_predecessors(view, task_names)?;
        Ok(())
    }
}
