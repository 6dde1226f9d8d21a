//! Finds the objects that a query names without reading the others. They are returned in the order of a full listing.

use std::collections::BTreeSet;

use stevedore_parser::ColumnValues;
use stevedore_state::accounts::{Rights, Seen};
use stevedore_state::catalog::views::{self, View};
use stevedore_state::catalog::{self, Table};
use stevedore_state::streams::{self, Stream};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::ids::DatabaseId;

use super::external_catalogs::loaded_tables;

/// `None` stands for all names.
pub(crate) type Names<'a> = Option<&'a BTreeSet<String>>;

pub(super) fn by_name<T>(
    view: &dyn ReadView,
    names: Names<'_>,
    get: impl Fn(&dyn ReadView, &str) -> Result<Option<T>>,
    list: impl FnOnce(&dyn ReadView) -> Result<Vec<T>>,
) -> Result<Vec<T>> {
    match names {
        Some(names) => names.iter().filter_map(|name| get(view, name).transpose()).collect(),
        None => list(view),
    }
}

/// Selects objects of databases; by default, all. Each is returned with its database's name.
#[derive(Clone, Copy, Default)]
pub(crate) struct Lookup<'a> {
    pub(crate) databases: Names<'a>,
    pub(crate) names: Names<'a>,
}

impl<'a> Lookup<'a> {
    pub(crate) fn new(wanted: &'a ColumnValues, database_column: &str, name_column: &str) -> Self {
        Self { databases: wanted.get(database_column), names: wanted.get(name_column) }
    }

    pub(crate) fn tables(self, view: &dyn ReadView) -> Result<Vec<(String, Table)>> {
        self.objects(view, catalog::table, catalog::tables)
    }

    pub(crate) fn views(self, view: &dyn ReadView) -> Result<Vec<(String, View)>> {
        self.objects(view, views::named, views::of_database)
    }

    pub(crate) fn streams(self, view: &dyn ReadView) -> Result<Vec<(String, Stream)>> {
        self.objects(view, streams::stream, streams::streams_of)
    }

    /// The tables that a user can see, including the external ones that have a load history.
    pub(crate) fn load_targets(self, rights: &Rights) -> Result<Vec<(String, Table)>> {
        let mut tables = self.tables(&*Seen::by(rights))?;
        // The database of an external table is `catalog.database`.
        if self.databases.is_none_or(|names| names.iter().any(|name| name.contains('.'))) {
            let is_among = |names: Names<'_>, name: &str| names.is_none_or(|names| names.contains(name));
            let mut external = loaded_tables(rights)?;
            external.retain(|(database, table)| {
                is_among(self.databases, database) && is_among(self.names, &table.name)
            });
            tables.append(&mut external);
        }
        Ok(tables)
    }

    fn objects<T>(
        self,
        view: &dyn ReadView,
        get: impl Fn(&dyn ReadView, &str, &str) -> Result<Option<T>>,
        list: impl Fn(&dyn ReadView, DatabaseId) -> Result<Vec<T>>,
    ) -> Result<Vec<(String, T)>> {
        let mut all = Vec::new();
        for database in by_name(view, self.databases, catalog::database, catalog::databases)? {
            let found = by_name(
                view,
                self.names,
                |view, name| get(view, &database.name, name),
                |view| list(view, database.id),
            )?;
            all.extend(found.into_iter().map(|object| (database.name.clone(), object)));
        }
        Ok(all)
    }
}
