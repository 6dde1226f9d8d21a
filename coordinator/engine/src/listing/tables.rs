//! Table listings for Flight SQL, and the CREATE TABLE statement that reproduces a table.

use arrow::datatypes::Schema;
use iceberg::spec::TableMetadata;
use stevedore_bind::columns::system::{SYSTEM_VIEW, VIRTUAL_DATABASES, VIRTUAL_TABLES};
use stevedore_bind::external::ResolvedTable;
use stevedore_bind::results::schema_of;
use stevedore_definitions::settings_clause;
use stevedore_definitions::tables::layout_clauses;
use stevedore_jobs::keyed::define;
use stevedore_parser::variables::text_literal;
use stevedore_parser::{quote, stored_default};
use stevedore_state::accounts::Identity;
use stevedore_state::catalog::{self, Table, quoted_name};
use stevedore_state::keyed::KeyedTable;
use stevedore_state::{keyed, streams};
use stevedore_tables::committer::constraints;
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::ids::TableId;
use stevedore_types::options::table::expanded;
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::field_options::FieldOptions;

use super::Listings;
use super::lookup::Lookup;
use super::views::schema_of_view;
use crate::history::streams::with_change_columns;

/// The table type that is reported for catalog tables.
pub const TABLE: &str = "TABLE";
/// The table type that is reported for views.
pub const VIEW: &str = "VIEW";
/// The table type that is reported for streams.
pub const STREAM: &str = "STREAM";

/// A table for Flight SQL's GetTables.
#[derive(Debug, Clone)]
pub struct TableListing {
    pub database: String,
    pub name: String,
    /// Empty unless columns were requested, and for a damaged table.
    pub schema: Schema,
    pub table_type: &'static str,
}

fn column_list(metadata: &TableMetadata, schema: &TableSchema) -> Result<String> {
    let field_options = FieldOptions::from_properties(metadata.properties(), schema);
    let mut text = "(\n".to_owned();
    for (index, column) in schema.columns.iter().enumerate() {
        let name =
            if column.name == "constraint" { quote::name(&column.name) } else { quoted_name(&column.name) };
        text.push_str(&format!("  {name} {}", column.ty));
        text.push_str(if column.nullable { " NULL" } else { " NOT NULL" });
        if let Some(default) = &column.default {
            text.push_str(&format!(" DEFAULT {}", stored_default::in_dialect(default)));
        }
        text.push_str(&field_options.clauses(&column.name));
        if let Some(comment) = &column.comment {
            text.push_str(&format!(" COMMENT {}", text_literal(comment)));
        }
        text.push_str(if index + 1 < schema.columns.len() { ",\n" } else { "" });
    }
    text.push_str(&(constraints::clauses(metadata, schema)? + "\n)"));
    Ok(text)
}

/// Follows the columns, or the clauses that a keyed table has in their place.
fn table_attributes(table: &Table, metadata: &TableMetadata) -> Result<String> {
    let mut text = layout_clauses(metadata, &TableSchema::from_metadata(metadata)?.columns);
    for (name, value) in &expanded(&table.options) {
        text.push_str(&format!(" {name} = {}", text_literal(value)));
    }
    if !table.comment.is_empty() {
        text.push_str(&format!(" COMMENT = {}", text_literal(&table.comment)));
    }
    Ok(text)
}

fn table_keyword(table: &Table) -> &'static str {
    if table.transient { "TRANSIENT TABLE" } else { "TABLE" }
}

fn with_settings(keyed: &KeyedTable, statement: String) -> String {
    match settings_clause(&keyed.definition.settings) {
        Some(settings) => format!("{settings} {statement}"),
        None => statement,
    }
}

/// The statement that builds a keyed table again from another change table. It must not be external.
pub(super) async fn replace_keyed_statement(
    context: &Context,
    keyed: &KeyedTable,
    changes: TableId,
) -> Result<String> {
    let table = keyed::record(&*context.replica.local(), keyed.table)?;
    let name = keyed::sql_name(&*context.replica.local(), keyed.table)?;
    let metadata = context.committer.head(&table.metadata_location).await?;
    let clauses = define::clauses(context, keyed, changes).await?;
    let attributes = table_attributes(&table, &metadata)?;
    let statement = format!("CREATE OR REPLACE {} {name} {clauses}{attributes}", table_keyword(&table));
    Ok(with_settings(keyed, statement))
}

impl Listings {
    /// The CREATE TABLE statement that reproduces this table's definition.
    pub(crate) async fn create_statement(&self, table: &ResolvedTable) -> Result<String> {
        let context = &self.tables.context;
        let metadata = self.tables.metadata_of(table).await?;
        let start = format!("CREATE {} {}", table_keyword(table), quoted_name(&table.name));
        let attributes = table_attributes(table, &metadata)?;
        let keyed = keyed::keyed_table(&*context.replica.local(), table.id)?;
        let Some(keyed) = keyed else {
            let columns = column_list(&metadata, &TableSchema::from_metadata(&metadata)?)?;
            return Ok(format!("{start} {columns}{attributes}"));
        };
        let clauses = define::clauses(context, &keyed, keyed.definition.change_table).await?;
        Ok(with_settings(&keyed, format!("{start} {clauses}{attributes}")))
    }

    /// The names of all databases that a user can see, including virtual ones.
    pub async fn list_databases(&self, who: &Identity) -> Result<Vec<String>> {
        let view = self.access.seen(who).await?;
        let mut names: Vec<String> =
            catalog::databases(&*view)?.into_iter().map(|database| database.name).collect();
        names.extend(VIRTUAL_DATABASES.map(str::to_owned));
        Ok(names)
    }

    /// All tables that a user can see, including virtual ones.
    pub async fn list_tables(&self, who: &Identity, with_columns: bool) -> Result<Vec<TableListing>> {
        let view = self.access.seen(who).await?;
        let mut listings = Vec::new();
        for database in catalog::databases(&*view)? {
            for table in catalog::tables(&*view, database.id)? {
                let schema = if with_columns && let Some(schema) = self.listed_schema(&table).await? {
                    schema.to_arrow().as_ref().clone()
                } else {
                    Schema::empty()
                };
                listings.push(TableListing {
                    database: database.name.clone(),
                    name: table.name,
                    schema,
                    table_type: TABLE,
                });
            }
            for stream in streams::streams_of(&*view, database.id)? {
                let schema = match catalog::table_by_id(&*view, stream.table)? {
                    Some(table) if with_columns => self
                        .listed_schema(&table)
                        .await?
                        .as_ref()
                        .map_or_else(Schema::empty, with_change_columns),
                    _ => Schema::empty(),
                };
                listings.push(TableListing {
                    database: database.name.clone(),
                    name: stream.name,
                    schema,
                    table_type: STREAM,
                });
            }
        }
        listings.extend(Lookup::default().views(&*view)?.into_iter().map(|(database, found)| TableListing {
            database,
            schema: if with_columns {
                schema_of_view(&found).to_arrow().as_ref().clone()
            } else {
                Schema::empty()
            },
            name: found.name,
            table_type: VIEW,
        }));
        listings.extend(VIRTUAL_TABLES.iter().map(|(database, name, columns)| TableListing {
            database: (*database).to_owned(),
            name: (*name).to_owned(),
            schema: if with_columns { schema_of(columns).as_ref().clone() } else { Schema::empty() },
            table_type: SYSTEM_VIEW,
        }));
        Ok(listings)
    }
}
