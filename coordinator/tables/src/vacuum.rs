//! Deletes the files of dropped tables.
//!
//! The replicated state rules out UNDROP first. An empty file in the warehouse then does the same for a restore, and only then
//! are files deleted. The next run finishes an interrupted one.

use std::collections::{BTreeSet, HashSet};

use futures::TryStreamExt;
use serde::{Deserialize, Serialize};
use stevedore_cluster::supervisor::blocking;
use stevedore_state::catalog::external::table_directory;
use stevedore_state::catalog::vacuum::{self, VacuumCommand};
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::Command;
use stevedore_storage::{ListOptions, Store};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;
use uuid::Uuid;

use crate::committer::{gc, sweep};
use crate::context::Context;

const FOLDER: &str = "_stevedore/vacuumed/";

/// What happened, or would happen, to one dropped table.
#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    /// `None` if it was dropped too.
    pub database: Option<String>,
    pub table: String,
    pub dropped_on_ms: Option<UnixMillis>,
    pub files: u64,
    pub bytes: u64,
    pub kept_because: Option<String>,
}

/// The tables whose files a cluster has begun to delete.
pub async fn vacuumed_tables(warehouse: &Store) -> Result<HashSet<Uuid>> {
    let (mut files, mut tables) = (warehouse.list(FOLDER, ListOptions::default()), HashSet::new());
    while let Some(file) = files.try_next().await? {
        tables.extend(Uuid::try_parse(sweep::file_name(&file.path)).ok());
    }
    Ok(tables)
}

/// Vacuums the dropped tables: all, or those with this database and name.
pub async fn run(
    context: &Context,
    database: Option<&str>,
    name: Option<&str>,
    is_dry_run: bool,
) -> Result<Vec<Report>> {
    let view = context.replica.read().await?;
    let databases = catalog::databases(&*view)?;
    let candidates = blocking(move || vacuum::candidates(&*view)).await??;
    if !is_dry_run {
        // A restore must know that these tables are dropped.
        context.replica.wait_for_checkpoint().await;
    }
    let (mut reports, mut gone) = (Vec::new(), BTreeSet::new());
    for (table, is_shared) in candidates {
        let own = databases.iter().find(|own| own.id == table.database).map(|own| own.name.as_str());
        if (database.is_some() && database != own) || name.is_some_and(|name| name != table.name) {
            continue;
        }
        let mut report = Report {
            database: own.map(str::to_owned),
            table: table.name.clone(),
            dropped_on_ms: table.dropped_on_ms,
            ..Report::default()
        };
        let store = context.stores.table_store(&table.metadata_location);
        match store.path_of_uri(table_directory(&table.metadata_location)) {
            Err(_) => report.kept_because = Some("it is outside the warehouse".to_owned()),
            Ok(_) if is_shared => report.kept_because = Some("another table has its directory".to_owned()),
            Ok(directory) => {
                let dropped = DroppedTable { context, table: &table, store, directory };
                let result = dropped.vacuum(&gone, is_dry_run, &mut report).await;
                result.map_err(|e| e.context(format!("vacuuming table '{}'", table.name)))?;
            }
        }
        if report.kept_because.is_none() {
            gone.insert(table.id);
        }
        reports.push(report);
    }
    Ok(reports)
}

struct DroppedTable<'a> {
    context: &'a Context,
    table: &'a Table,
    /// Confined to `directory`.
    store: Store,
    directory: String,
}

impl DroppedTable<'_> {
    async fn vacuum(&self, gone: &BTreeSet<TableId>, is_dry_run: bool, report: &mut Report) -> Result<()> {
        let mut files = self.store.list(&self.directory, ListOptions::default());
        while let Some(file) = files.try_next().await? {
            report.files += 1;
            report.bytes += file.version.size;
        }
        report.kept_because = self.obstacle(gone, report.files > 0).await?;
        if is_dry_run || report.kept_because.is_some() {
            return Ok(());
        }
        let Context { replica, stores, .. } = self.context;
        let (table, directory) = (self.table.id, self.directory.clone());
        replica.propose(Command::Vacuum(VacuumCommand::Begin { table, directory })).await?;
        let marker = format!("{FOLDER}{}", self.table.uuid);
        stores.warehouse().store().put(&marker, bytes::Bytes::new()).await?;
        self.store.delete_folder(&self.directory).await?;
        replica.propose(Command::Vacuum(VacuumCommand::Finish { table })).await.map(drop)
    }

    async fn obstacle(&self, gone: &BTreeSet<TableId>, has_files: bool) -> Result<Option<String>> {
        let Context { replica, committer, .. } = self.context;
        let reason = vacuum::obstacle(&*replica.local(), self.table.id, &self.directory, gone)?;
        if reason.is_some() || !has_files || vacuum::has_begun(&*replica.local(), self.table.id)? {
            return Ok(reason.map(str::to_owned));
        }
        match committer.head(&self.table.metadata_location).await {
            Ok(metadata) if gc::is_enabled(&metadata) => Ok(None),
            Ok(_) => Ok(Some("it has gc.enabled = false".to_owned())),
            Err(error) if error.is_retryable() => Err(error),
            Err(error) => Ok(Some(format!("its gc.enabled property cannot be read: {error}"))),
        }
    }
}
