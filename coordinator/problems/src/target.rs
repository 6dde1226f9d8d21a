//! The object that a finding is about: its identity, its name, and who may see it.

use std::collections::HashMap;

use stevedore_state::accounts::{Object, Rights};
use stevedore_state::alerts::Sender;
use stevedore_state::catalog::views::View;
use stevedore_state::pipes::Pipe;
use stevedore_state::problems::Subject;
use stevedore_state::streams::Stream;
use stevedore_state::tasks::Task;
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, external_catalogs};
use stevedore_types::ids::{DatabaseId, TableId};
use stevedore_types::privilege::Privilege;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Result, quote};

use crate::problem::ObjectType;

#[derive(Debug, Clone)]
pub(crate) struct Target {
    pub(crate) subject: Subject,
    pub(crate) database: Option<String>,
    pub(crate) name: String,
    /// The name in statements.
    pub(crate) sql_name: String,
    /// What privileges are granted on.
    pub(crate) object: Object,
}

impl Target {
    pub(crate) fn new(subject: Subject, name: &str, object: Object) -> Self {
        Self { subject, database: None, name: name.to_owned(), sql_name: quote::identifier(name), object }
    }

    fn in_database(self, database: &str) -> Self {
        Self {
            sql_name: quote::table_name(database, &self.name),
            database: Some(database.to_owned()),
            ..self
        }
    }

    pub(crate) fn from_pipe(pipe: &Pipe) -> Self {
        Self::new(Subject::Pipe(pipe.id), &pipe.name, Object::Pipe(pipe.id))
    }

    pub(crate) fn from_task(task: &Task) -> Self {
        Self::new(Subject::Task(task.name.clone()), &task.name, Object::Task(task.id))
    }

    pub(crate) fn from_stream(database: &str, stream: &Stream) -> Self {
        Self::new(Subject::Stream(stream.id), &stream.name, Object::Stream(stream.id)).in_database(database)
    }

    pub(crate) fn from_view(database: &str, view: &View) -> Self {
        Self::new(Subject::View(view.id), &view.name, Object::View(view.id)).in_database(database)
    }

    pub(crate) fn from_warehouse(group: &WorkerGroup) -> Self {
        Self::new(Subject::Warehouse(group.to_string()), group.as_str(), Object::Warehouse(group.clone()))
    }

    pub(crate) fn from_integration(name: &str) -> Self {
        Self::new(Subject::Integration(name.to_owned()), name, Object::Integration(name.to_owned()))
    }

    pub(crate) fn object_type(&self) -> ObjectType {
        match self.subject {
            Subject::Coordinator(_) => ObjectType::Coordinator,
            Subject::Worker(_) => ObjectType::Worker,
            Subject::Warehouse(_) => ObjectType::Warehouse,
            Subject::Integration(_) => ObjectType::Integration,
            Subject::Pipe(_) => ObjectType::Pipe,
            Subject::Task(_) => ObjectType::Task,
            Subject::Stream(_) => ObjectType::Stream,
            Subject::Table(_) => ObjectType::Table,
            Subject::Stage(_) => ObjectType::Stage,
            Subject::View(_) => ObjectType::View,
        }
    }

    /// `None` for the kinds of object that cannot have an ERROR_INTEGRATION.
    pub(crate) fn sender(&self) -> Option<Sender> {
        match self.subject {
            Subject::Pipe(_) => Some(Sender::Pipe(self.name.clone())),
            Subject::Task(_) => Some(Sender::Task(self.name.clone())),
            Subject::Table(table) => Some(Sender::KeyedTable(table)),
            _ => None,
        }
    }

    pub(crate) fn is_visible_to(&self, rights: &Rights) -> Result<bool> {
        let is_super = || rights.may(Privilege::Super, &Object::Everything);
        match self.subject {
            Subject::Coordinator(_) => is_super(),
            Subject::Worker(_) | Subject::Warehouse(_) | Subject::Integration(_) => {
                Ok(is_super()? || rights.sees(&self.object)?)
            }
            _ => rights.sees(&self.object),
        }
    }
}

/// Finds the current names of tables.
pub(crate) struct TableNames {
    databases: HashMap<DatabaseId, String>,
}

impl TableNames {
    pub(crate) fn read(view: &dyn ReadView) -> Result<Self> {
        let databases = catalog::databases(view)?.into_iter().map(|database| (database.id, database.name));
        Ok(Self { databases: databases.collect() })
    }

    pub(crate) fn database(&self, id: DatabaseId) -> Option<&str> {
        self.databases.get(&id).map(String::as_str)
    }

    /// `None` if the table is dropped.
    pub(crate) fn target(&self, view: &dyn ReadView, id: TableId) -> Result<Option<Target>> {
        if let Some(link) = external_catalogs::link(view, id)? {
            let name = link.name;
            let Some(catalog) = external_catalogs::catalog(view, &name.catalog)? else { return Ok(None) };
            return Ok(Some(Target {
                subject: Subject::Table(id),
                database: Some(format!("{}.{}", name.catalog, name.database)),
                sql_name: quote::qualified([name.catalog.as_str(), &name.database, &name.table]),
                object: catalog.object(Some(&name.database), Some(&name.table)),
                name: name.table,
            }));
        }
        let Some(table) = catalog::table_by_id(view, id)?.filter(|table| table.dropped_on_ms.is_none())
        else {
            return Ok(None);
        };
        let target = Target::new(Subject::Table(id), &table.name, Object::Table(id));
        Ok(self.database(table.database).map(|database| target.in_database(database)))
    }
}
