//! SHOW CATALOGS, SHOW CREATE CATALOG, and the databases and tables of an external catalog.

use stevedore_bind::columns::statements::{CATALOGS, DATABASES, SHOW_CREATE_CATALOG, TABLES};
use stevedore_bind::execution::Execution;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::CATALOG;
use stevedore_parser::connection::masked_params;
use stevedore_state::accounts::{Rights, Seen};
use stevedore_state::catalog::{self, Table};
use stevedore_state::external_catalogs::{self, ExternalCatalog};
use stevedore_types::Result;

use super::Listings;
use super::like::Like;

/// The external tables that have a load history and that a user can see, each with its database.
pub(crate) fn loaded_tables(rights: &Rights) -> Result<Vec<(String, Table)>> {
    let (view, mut tables) = (&**rights.view(), Vec::new());
    for link in external_catalogs::links(view)? {
        let name = &link.name;
        if let Some(of) = external_catalogs::catalog(view, &name.catalog)?
            && rights.sees(&of.object(Some(&name.database), Some(&name.table)))?
        {
            let database = format!("{}.{}", name.catalog, name.database);
            tables.extend(catalog::table_by_id(view, link.table)?.map(|table| (database, table)));
        }
    }
    Ok(tables)
}

/// The sorted names that match and are visible.
fn shown(
    mut names: Vec<String>,
    like: Option<&str>,
    sees: impl Fn(&str) -> Result<bool>,
) -> Result<Vec<String>> {
    let (like, mut shown) = (Like::new(like)?, Vec::new());
    names.sort();
    for name in names {
        if like.matches(&name) && sees(&name)? {
            shown.push(name);
        }
    }
    Ok(shown)
}

fn rows_of(names: Vec<String>) -> Vec<Vec<Value>> {
    names.into_iter().map(|name| vec![name.into()]).collect()
}

impl Listings {
    pub(crate) async fn show_catalogs(
        &self,
        handle: &StatementHandle,
        like: Option<&str>,
    ) -> Result<Execution> {
        let external = external_catalogs::catalogs(&*self.access.seen(&handle.who).await?)?;
        let names = external.into_iter().map(|catalog| catalog.name).chain([CATALOG.to_owned()]);
        Execution::rows(CATALOGS, &rows_of(shown(names.collect(), like, |_| Ok(true))?))
    }

    pub(crate) async fn show_create_catalog(&self, name: &str) -> Result<Execution> {
        let catalog = external_catalogs::require_catalog(&*self.context.replica.read().await?, name)?;
        let options = masked_params(&catalog.params, catalog.secrets.keys());
        Execution::rows(SHOW_CREATE_CATALOG, &[vec![name.into(), "iceberg".into(), options.into()]])
    }

    pub(crate) async fn show_external_databases(
        &self,
        handle: &StatementHandle,
        name: &str,
        like: Option<&str>,
    ) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        let catalog = external_catalogs::require_catalog(&*Seen::by(&rights), name)?;
        let names = self.tables.catalog_client(name)?.databases().await?;
        let names = shown(names, like, |database| rights.sees(&catalog.object(Some(database), None)))?;
        Execution::rows(DATABASES, &rows_of(names))
    }

    /// The caller has checked that the database is visible.
    pub(super) async fn show_external_tables(
        &self,
        rights: &Rights,
        catalog: &ExternalCatalog,
        database: &str,
        like: Option<&str>,
    ) -> Result<Execution> {
        self.tables.require_external_database(&catalog.name, database).await?;
        let names = self.tables.catalog_client(&catalog.name)?.tables(database).await?;
        let mut rows =
            rows_of(shown(names, like, |table| rights.sees(&catalog.object(Some(database), Some(table))))?);
        for row in &mut rows {
            row.extend(["TABLE".into(), database.into()]);
            row.resize(TABLES.len(), Value::Null);
        }
        Execution::rows(TABLES, &rows)
    }
}
