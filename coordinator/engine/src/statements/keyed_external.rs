//! Creates and finds keyed tables in external catalogs.

use stevedore_bind::external::external_name;
use stevedore_parser::ast::{CreateTable, ObjectRef};
use stevedore_state::external_catalogs::{self, ExternalName};
use stevedore_state::keyed::{self, KeyedTable};
use stevedore_tables::external::ExternalTable;
use stevedore_types::ids::TableId;
use stevedore_types::{Error, ErrorKind, Result};

use super::create_table::unless_existing;
use super::keyed::KeyedStatements;

impl KeyedStatements<'_> {
    /// Creates and links an empty table. Returns `None` if IF NOT EXISTS finds one.
    pub(super) async fn create_external(
        &self,
        name: ExternalName,
        create: &CreateTable,
    ) -> Result<Option<TableId>> {
        let Self { engine, handle } = *self;
        // DETACH CHANGES could not tell two definitions with one name apart.
        if self.last_known_as(&create.table).await?.is_some() {
            let found = ExternalTable::load(engine.tables.catalog_client(&name.catalog)?, name.clone()).await;
            if found.is_err_and(|error| error.kind() == ErrorKind::NotFound) {
                let error = Error::conflict(format!(
                    "the keyed table '{name}' was dropped or renamed, but is still defined"
                ));
                return Err(error.hint(format!("ALTER TABLE {} DETACH CHANGES", create.table.in_sql())));
            }
        }
        let created = engine.create_external_table(handle, name, create, create.columns.clone()).await;
        let Some(table) = unless_existing(created, create)? else { return Ok(None) };
        // The first refresh reports an unusable table, and is repeated. An error here would leave it without a definition.
        Ok(Some(engine.tables.link(&table).await?.0.table))
    }

    /// The keyed table that last had this external name. It need not exist, nor its catalog respond.
    pub(super) async fn last_known_as(&self, name: &ObjectRef) -> Result<Option<KeyedTable>> {
        let view = self.engine.replica.read().await?;
        let Some(name) = external_name(&*view, self.handle, name)? else { return Ok(None) };
        for keyed in keyed::keyed_tables(&*view)? {
            if external_catalogs::link(&*view, keyed.table)?.is_some_and(|link| link.name == name) {
                return Ok(Some(keyed));
            }
        }
        Ok(None)
    }
}
