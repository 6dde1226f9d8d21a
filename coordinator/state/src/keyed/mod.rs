//! Keyed tables: their definitions, and the status of their refreshes. Feature level 3.
//!
//! A keyed table holds the latest rows of its change table. It has a stream on that table, which has no name in any database.
//! A *refresh* is a job that consumes this stream, so one command commits the rows, the offset and the status. No other job may
//! change the table's rows.

mod base_folder;
mod build;
mod command;
mod guards;
mod keys;
mod retention;
mod status;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::ids::{StreamId, TableId};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result, quote};

pub(crate) use self::base_folder::restore_base_folder;
pub use self::base_folder::{BaseFolder, base_folder, base_folders};
pub(crate) use self::build::build_of_job;
pub use self::build::{BUILD_LEVEL, KeyedBuild, builds_of};
pub use self::command::{KeyedCommand, KeyedTarget, inherits_grants};
pub(crate) use self::command::{remove, restore, run, set_layout};
pub use self::guards::check_writable;
pub(crate) use self::guards::{check_drop, check_job};
pub use self::keys::definitions as definitions_prefix;
pub use self::retention::{Ranking, retention_conflict};
pub use self::status::{Failure, KeyedStatus, Refresh, RowCounts, status};
pub(crate) use self::status::{after_job, before_table_change, check_again};
use crate::accounts::{self, Grantee, Object};
use crate::catalog::{self, Table};
use crate::jobs::JobSpec;
use crate::keys::{read, read_all};
use crate::view::ReadView;
use crate::{external_catalogs, streams};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyedTable {
    /// In an external catalog, this is the id of its link.
    pub table: TableId,
    /// Without an offset, the next refresh is a rebuild.
    pub stream: StreamId,
    pub definition: KeyedDefinition,
    pub options: KeyedOptions,
    /// The schema of the change table whose columns the table has.
    pub followed_schema_id: i32,
}

/// Which rows the table holds. Field ids are those of the change table; the keyed table's columns have the same names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyedDefinition {
    pub change_table: TableId,
    /// Empty without ON.
    pub key: Vec<i32>,
    pub sequence: Vec<i32>,
    pub delete_when: Option<DeleteWhen>,
    pub with_ties: bool,
    /// A change whose first sequence column is below the greatest value of this field counts as a delete. Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resync_by: Option<i32>,
    /// FOR EACH: `resync_by` applies only to the changes with the same value of this field. Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resync_scope: Option<i32>,
    /// The placeholder that stands for the value of an earlier change. Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unchanged_value: Option<String>,
    /// The fields that the keyed table is partitioned or clustered by.
    pub partition: Vec<i32>,
    /// The settings of the session that created the table, such as the time zone.
    pub settings: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteWhen {
    /// As written.
    pub text: String,
    /// In the workers' dialect, with unqualified column names.
    pub sql: String,
    pub fields: Vec<i32>,
}

/// What ALTER TABLE can change. `None` selects an option's default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyedOptions {
    pub max_delay_ms: Option<u64>,
    pub change_retention_ms: Option<u64>,
    pub error_integration: Option<String>,
    pub warehouse: WorkerGroup,
}

impl KeyedOptions {
    /// How long a change waits for others before a refresh starts.
    pub fn max_delay_ms(&self) -> u64 {
        self.max_delay_ms.unwrap_or(5_000)
    }
}

impl KeyedDefinition {
    /// Whether the table is a *follower*: it has every row of its change table, and no change beats another.
    pub fn follows_all_rows(&self) -> bool {
        self.key.is_empty() && !self.with_ties
    }

    fn is_new_in_level_4(&self) -> bool {
        self.resync_by.is_some() || self.unchanged_value.is_some()
    }

    /// The fields that the change table must keep.
    pub fn fields(&self) -> impl Iterator<Item = i32> {
        let tested = self.delete_when.iter().flat_map(|condition| &condition.fields);
        self.key
            .iter()
            .chain(&self.sequence)
            .chain(tested)
            .chain(&self.resync_by)
            .chain(&self.resync_scope)
            .chain(&self.partition)
            .copied()
    }
}

impl KeyedTable {
    /// The snapshot of the change table that the rows reflect.
    pub fn offset(&self, view: &dyn ReadView) -> Result<Option<i64>> {
        Ok(streams::stream_by_id(view, self.stream)?.and_then(|stream| stream.offset))
    }

    /// Whose privileges refreshes use. `None` means `account_admin`.
    pub fn owner(&self, view: &dyn ReadView) -> Result<Option<Grantee>> {
        accounts::owner(view, &Object::Table(self.table))
    }

    pub(crate) fn is_refreshed_by(&self, spec: &JobSpec) -> bool {
        spec.consumes.iter().any(|consumed| consumed.stream == self.stream)
    }
}

/// Also finds a dropped table, which UNDROP can restore.
pub fn keyed_table(view: &dyn ReadView, table: TableId) -> Result<Option<KeyedTable>> {
    read(view, &keys::definition(table))
}

/// Those that are not dropped, oldest first, regardless of the user's privileges.
pub fn keyed_tables(view: &dyn ReadView) -> Result<Vec<KeyedTable>> {
    not_dropped(view, read_all(view, &keys::all_dependents())?)
}

/// Like [`keyed_tables`], for one change table.
pub fn keyed_tables_of(view: &dyn ReadView, change_table: TableId) -> Result<Vec<KeyedTable>> {
    not_dropped(view, read_all(view, &keys::dependents(change_table))?)
}

/// Like [`keyed_tables_of`], without followers, for which the order and the names of files mean nothing.
pub fn ranking_tables_of(view: &dyn ReadView, change_table: TableId) -> Result<Vec<KeyedTable>> {
    let mut tables = keyed_tables_of(view, change_table)?;
    tables.retain(|keyed| !keyed.definition.follows_all_rows());
    Ok(tables)
}

fn not_dropped(view: &dyn ReadView, mut tables: Vec<TableId>) -> Result<Vec<KeyedTable>> {
    tables.sort_unstable();
    let mut found = Vec::new();
    for table in tables {
        if record(view, table)?.dropped_on_ms.is_none() {
            found.extend(keyed_table(view, table)?);
        }
    }
    Ok(found)
}

/// The record of a keyed table or a change table, which is kept after a drop.
pub fn record(view: &dyn ReadView, table: TableId) -> Result<Table> {
    catalog::table_by_id(view, table)?
        .ok_or_else(|| Error::internal(format!("the record of table {table} is missing")))
}

/// `[catalog.]database.table`, for messages.
pub fn full_name(view: &dyn ReadView, table: TableId) -> Result<String> {
    Ok(name_parts(view, table)?.join("."))
}

/// Like [`full_name`], for statements.
pub fn sql_name(view: &dyn ReadView, table: TableId) -> Result<String> {
    Ok(name_parts(view, table)?.iter().map(|part| quote::identifier(part)).collect::<Vec<_>>().join("."))
}

fn name_parts(view: &dyn ReadView, table: TableId) -> Result<Vec<String>> {
    if let Some(link) = external_catalogs::link(view, table)? {
        return Ok(vec![link.name.catalog, link.name.database, link.name.table]);
    }
    let table = record(view, table)?;
    let databases = catalog::databases(accounts::whole(view))?;
    let database = databases.into_iter().find(|database| database.id == table.database);
    Ok(database.map(|database| database.name).into_iter().chain([table.name]).collect())
}
