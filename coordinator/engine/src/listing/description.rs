//! Describes a table for a load: the facts of DESC TABLE and SHOW CREATE TABLE, as types.

use stevedore_bind::names::view_of_name;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_detect::plan::{TableDescription, TableKey};
use stevedore_jobs::keyed::define::{current_names, with_current_names};
use stevedore_parser::ast::ObjectRef;
use stevedore_state::keyed::{self, KeyedDefinition};
use stevedore_types::Result;
use stevedore_types::schema::field_options::FieldOptions;

use super::Listings;
use super::views::schema_of_view;

impl Listings {
    pub(crate) async fn describe_table(
        &self,
        handle: &StatementHandle,
        name: &ObjectRef,
    ) -> Result<TableDescription> {
        let view = self.context.replica.read().await?;
        if let Some(found) = view_of_name(&*view, handle, name)? {
            return Ok(TableDescription { columns: schema_of_view(&found).columns, ..Default::default() });
        }
        let table = self.tables.resolve_table(&*view, handle, name).await?;
        let key = match keyed::keyed_table(&*view, table.id)? {
            Some(keyed) => Some(self.describe_key(&keyed.definition).await?),
            None => None,
        };
        let schema = self.tables.schema_of(&table).await?;
        let field_options =
            FieldOptions::from_properties(self.tables.metadata_of(&table).await?.properties(), &schema);
        Ok(TableDescription { columns: schema.columns, field_options, options: table.options.clone(), key })
    }

    async fn describe_key(&self, definition: &KeyedDefinition) -> Result<TableKey> {
        let changes = keyed::record(&*self.context.replica.local(), definition.change_table)?;
        let name = keyed::sql_name(&*self.context.replica.local(), definition.change_table)?;
        let metadata = self.context.committer.head(&changes.metadata_location).await?;
        Ok(TableKey {
            change_table: stevedore_parser::parse_table_name(&name)?,
            columns: current_names(&metadata, &definition.key),
            sequence_by: current_names(&metadata, &definition.sequence),
            with_ties: definition.with_ties,
            delete_when: definition.delete_when.as_ref().map(|when| with_current_names(when, &metadata).text),
        })
    }
}
