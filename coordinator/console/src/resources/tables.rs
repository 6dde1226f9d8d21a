//! Tables, with their columns, health and snapshots.

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_engine::VIEW;
use stevedore_parser::quote::{database_name, identifier, literal, table_name};
use stevedore_types::Result;

use super::not_found;
use crate::rows::records;
use crate::user::User;

pub(crate) const MAX_SNAPSHOTS: usize = 200;

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct TableName {
    /// In an external catalog, `catalog.database`.
    pub(crate) database: String,
    pub(crate) table: String,
}

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub(crate) struct Table {
    pub(crate) database: String,
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) num_rows: Option<u64>,
    /// Bytes of data files.
    pub(crate) data_size: Option<u64>,
    pub(crate) created_on: DateTime<Utc>,
    pub(crate) updated_on: DateTime<Utc>,
    pub(crate) metadata_location: Option<String>,
    pub(crate) comment: String,
}

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub(crate) struct TableColumn {
    #[serde(alias = "Field")]
    pub(crate) name: String,
    #[serde(alias = "Type")]
    pub(crate) data_type: String,
    /// YES or NO.
    #[serde(alias = "Null")]
    pub(crate) is_nullable: String,
    #[serde(alias = "Default")]
    pub(crate) default: String,
    #[serde(alias = "Comment")]
    pub(crate) comment: String,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct TableDetails {
    /// Null for a view, and for a table of an external catalog.
    pub(crate) summary: Option<Table>,
    pub(crate) columns: Vec<TableColumn>,
}

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub(crate) struct Health {
    pub(crate) files: u64,
    pub(crate) small_files: u64,
    pub(crate) delete_files: u64,
    pub(crate) snapshots: u64,
    pub(crate) metadata_bytes: u64,
    /// The maintenance that is due.
    pub(crate) due: Option<String>,
    pub(crate) last_compacted_on: Option<DateTime<Utc>>,
}

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub(crate) struct Snapshot {
    pub(crate) snapshot_id: String,
    pub(crate) timestamp: DateTime<Utc>,
    pub(crate) operation: String,
    pub(crate) row_count: Option<u64>,
    pub(crate) added_rows: Option<u64>,
    pub(crate) deleted_rows: Option<u64>,
    pub(crate) file_count: Option<u64>,
    pub(crate) bytes: Option<u64>,
    /// The jobs that it commits, separated by commas.
    pub(crate) job_id: Option<String>,
    pub(crate) is_current: bool,
}

impl TableName {
    pub(crate) fn sql(&self) -> String {
        table_name(&self.database, &self.table)
    }
}

/// The tables of the cluster's own catalog.
pub(crate) async fn list(user: &User) -> Result<Vec<Table>> {
    let mut tables = list_with_views(user).await?;
    tables.retain(|table| table.kind != VIEW);
    Ok(tables)
}

pub(crate) async fn list_with_views(user: &User) -> Result<Vec<Table>> {
    user.system_table("tables").await
}

/// `None` unless the name is that of a view.
pub(crate) async fn view_query(user: &User, name: &TableName) -> Result<Option<String>> {
    #[derive(Deserialize)]
    struct View {
        view_query: String,
    }
    let view: Option<View> = user.system_row("views", Some(&name.database), &name.table).await?;
    Ok(view.map(|view| view.view_query))
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

/// Each is named `catalog.database`.
pub(crate) async fn external_databases(user: &User, catalog: &str) -> Result<Vec<String>> {
    let databases: Vec<Named> = user.select(format!("SHOW DATABASES FROM {}", identifier(catalog))).await?;
    Ok(databases.into_iter().map(|database| format!("{catalog}.{}", database.name)).collect())
}

pub(crate) async fn names_in(user: &User, database: &str) -> Result<Vec<String>> {
    let tables: Vec<Named> = user.select(format!("SHOW TABLES FROM {}", database_name(database))).await?;
    Ok(tables.into_iter().map(|table| table.name).collect())
}

pub(crate) async fn get(user: &User, name: &TableName) -> Result<TableDetails> {
    let columns = user.select(format!("SHOW COLUMNS FROM {}", name.sql())).await?;
    let row: Option<Table> = user.system_row("tables", Some(&name.database), &name.table).await?;
    Ok(TableDetails { summary: row.filter(|table| table.kind != VIEW), columns })
}

pub(crate) async fn health(user: &User, name: &TableName) -> Result<Health> {
    let row = user.monitor().table_health(&user.who(), &name.database, &name.table).await?;
    records(&[row])?.pop().ok_or_else(|| not_found("table", &name.table))
}

pub(crate) async fn snapshots(user: &User, name: &TableName) -> Result<Vec<Snapshot>> {
    let name = literal(&name.sql());
    user.select(format!("SELECT * FROM system.snapshots({name}, result_limit => {MAX_SNAPSHOTS})")).await
}
