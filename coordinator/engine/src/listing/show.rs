//! SHOW and DESC of databases, tables and their columns.

use stevedore_bind::columns::statements::{DATABASES, DESC_TABLE, SHOW_COLUMNS, SHOW_CREATE, TABLES};
use stevedore_bind::columns::system::{self, VIRTUAL_TABLES, is_virtual_database};
use stevedore_bind::execution::Execution;
use stevedore_bind::names::{existing_database, no_database, qualified, view_of_name};
use stevedore_bind::results::{ColumnKind, Value};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{ObjectKind, ObjectRef};
use stevedore_state::accounts::Seen;
use stevedore_state::{catalog, external_catalogs};
use stevedore_types::Result;
use stevedore_types::schema::{Column, TableSchema};

use super::Listings;
use super::like::Like;
use super::views::schema_of_view;

impl Listings {
    pub(crate) async fn show_databases(
        &self,
        handle: &StatementHandle,
        like: Option<&str>,
    ) -> Result<Execution> {
        let view = self.access.seen(&handle.who).await?;
        let like = Like::new(like)?;
        let mut names: Vec<String> = catalog::databases(&*view)?.into_iter().map(|d| d.name).collect();
        names.extend(["information_schema".to_owned(), "system".to_owned()]);
        names.sort();
        let rows: Vec<_> =
            names.into_iter().filter(|name| like.matches(name)).map(|name| vec![name.into()]).collect();
        Execution::rows(DATABASES, &rows)
    }

    pub(crate) async fn show_tables(
        &self,
        handle: &StatementHandle,
        database: Option<&str>,
        like: Option<&str>,
    ) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        let view = Seen::by(&rights);
        let name = database.unwrap_or(&handle.database);
        if let Some((catalog, database)) = external_catalogs::split(&*view, name)? {
            return match rights.sees(&catalog.object(Some(database), None))? {
                true => self.show_external_tables(&rights, &catalog, database, like).await,
                false => Err(no_database(name)),
            };
        }
        existing_database(&*view, name)?;
        let like = Like::new(like)?;
        let mut rows = Vec::new();
        for (_, table, _) in VIRTUAL_TABLES.iter().filter(|(of, table, _)| *of == name && like.matches(table))
        {
            let mut row = vec![(*table).into(), "SYSTEM VIEW".into(), name.into()];
            row.resize(TABLES.len(), Value::Null);
            rows.push(row);
        }
        if let Some(database) = catalog::database(&*view, name)? {
            for table in catalog::tables(&*view, database.id)? {
                if like.matches(&table.name) {
                    rows.push(vec![
                        table.name.into(),
                        if table.transient { "TRANSIENT TABLE" } else { "TABLE" }.into(),
                        name.into(),
                        Value::Int(table.created_on_ms),
                        table.num_rows.into(),
                        table.data_size.into(),
                        table.comment.into(),
                    ]);
                }
            }
        }
        Execution::rows(TABLES, &rows)
    }

    pub(crate) async fn desc_table(&self, handle: &StatementHandle, table: &ObjectRef) -> Result<Execution> {
        let rows = self.column_rows(handle, table, &Like::all(), |_| Value::from("")).await?;
        Execution::rows(DESC_TABLE, &rows)
    }

    pub(crate) async fn show_columns(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        like: Option<&str>,
    ) -> Result<Execution> {
        let comment = |column: &Column| column.comment.clone().unwrap_or_default().into();
        let rows = self.column_rows(handle, table, &Like::new(like)?, comment).await?;
        Execution::rows(SHOW_COLUMNS, &rows)
    }

    /// The columns of a table; `last` computes the last value of each row.
    async fn column_rows(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        like: &Like,
        last: impl Fn(&Column) -> Value,
    ) -> Result<Vec<Vec<Value>>> {
        let view = self.context.replica.read().await?;
        if is_virtual_database(&qualified(handle, table).0) {
            return virtual_column_rows(handle, table, like);
        }
        let schema = match view_of_name(&*view, handle, table)? {
            Some(found) => schema_of_view(&found),
            None => self.tables.schema_of(&self.tables.resolve_table(&*view, handle, table).await?).await?,
        };
        Ok(column_rows(&schema, like, last))
    }

    pub(crate) async fn show_create_table(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
    ) -> Result<Execution> {
        let view = self.context.replica.read().await?;
        if view_of_name(&*view, handle, table)?.is_some() {
            return self.show_create(handle, ObjectKind::View, table.clone()).await;
        }
        let table = self.tables.resolve_table(&*view, handle, table).await?;
        let text = self.create_statement(&table).await?;
        Execution::rows(SHOW_CREATE, &[vec![table.name.as_str().into(), text.into()]])
    }
}

/// The columns of a table of `system` or `information_schema`, for DESC and SHOW COLUMNS.
fn virtual_column_rows(handle: &StatementHandle, table: &ObjectRef, like: &Like) -> Result<Vec<Vec<Value>>> {
    let (database, name) = qualified(handle, table);
    let columns = system::columns_of(&database, &name)?;
    let row = |(name, kind): &(&'static str, ColumnKind)| {
        vec![(*name).into(), system::type_name(*kind).into(), "YES".into(), "NULL".into(), "".into()]
    };
    Ok(columns.iter().filter(|(name, _)| like.matches(name)).map(row).collect())
}

fn column_rows(schema: &TableSchema, like: &Like, last: impl Fn(&Column) -> Value) -> Vec<Vec<Value>> {
    schema
        .columns
        .iter()
        .filter(|column| like.matches(&column.name))
        .map(|column| {
            vec![
                column.name.clone().into(),
                column.ty.to_string().into(),
                if column.nullable { "YES" } else { "NO" }.into(),
                column.default.clone().unwrap_or_else(|| "NULL".to_owned()).into(),
                last(column),
            ]
        })
        .collect()
}
