//! Turns the state in a backup into the initial state of a new cluster.
//!
//! Takes the backed-up state and the later changes found in the warehouse. Returns write batches for the caller that builds the
//! new cluster's first store. There is no log yet, so no other member applies them. Work in progress is dropped without the
//! usual cleanup, because it may have finished after the backup and its files may be in a table. Never loses a `loaded_by` from
//! the backup, unless the table has been truncated since.

use serde::{Deserialize, Serialize};
use stevedore_types::checksum::FileChecksum;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::{FileVersion, StoreIdentity};
use stevedore_types::ids::{DatabaseId, FileIndex, JobId, TableId};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use crate::catalog::{self, Table, objects, tables, views};
use crate::changes::{NewTable, TableContents};
use crate::external_catalogs::{self, Link};
use crate::jobs::{self, trim};
use crate::keyed::{self, KeyedTable};
use crate::ledger::aliases::Aliases;
use crate::ledger::{
    Checksums, JobFacts, LoadDetails, LoadId, LoadOutcome, LoadedBy, PastLoad, Rejection, Removal,
    TableLedger, Unread,
};
use crate::pipes::{self, Pipe};
use crate::streams::{self, Stream};
use crate::tasks::command::RunEnd;
use crate::tasks::{self};
use crate::view::{ReadView, WriteBatch};
use crate::write_set::{Counters, Outcome, Stop, WriteSet, next, refuse};
use crate::{accounts, keys, transactions};

/// Counters skip ahead by this much, because ids assigned after the backup may name things that still exist, such as a stage's
/// directory or a job's rows.
const GAP: u64 = 1_000_000;

/// A table's newest version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableVersion {
    /// Its metadata file.
    pub metadata_location: String,
    /// The metadata's current schema.
    pub schema_id: i32,
    /// The metadata's default partition spec.
    pub spec_id: i32,
    /// The last field id assigned in the metadata.
    pub last_field_id: i32,
    pub contents: TableContents,
}

/// A file that was loaded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredFile {
    /// The path within the store.
    pub path: String,
    /// The file's index within the job.
    pub file: FileIndex,
    /// The version that was read.
    pub version: FileVersion,
    /// Rows loaded.
    pub rows: u64,
    /// Rows rejected.
    pub errors: u64,
    /// The load used PURGE on this file.
    pub purged: bool,
}

/// Files of a table that one job loaded.
#[derive(Debug, Clone, Copy)]
pub struct RestoredLoad<'a> {
    pub table: TableId,
    pub job: JobId,
    /// The store that holds the files.
    pub store: &'a StoreIdentity,
    /// When the job committed.
    pub on_ms: UnixMillis,
}

fn written(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    write: impl FnOnce(&mut WriteSet<'_>) -> Outcome<()>,
) -> Result<WriteBatch> {
    let mut writes = WriteSet::new(view, now_ms);
    match write(&mut writes) {
        Ok(()) => Ok(writes.overlay.into_batch()),
        Err(Stop::Refused(error) | Stop::Failed(error)) => Err(error),
    }
}

/// Resets the state for a new cluster, removing all members and all work in progress.
pub fn begin(view: &dyn ReadView, now_ms: UnixMillis, cluster_id: &str) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        if let Some(mut cluster) = catalog::cluster(writes.view())? {
            cluster_id.clone_into(&mut cluster.id);
            writes.put(keys::cluster(), &cluster)?;
        }
        for prefix in [keys::members(), keys::barred_members()] {
            for (key, _) in keys::scan_all(writes.view(), &prefix)? {
                writes.delete(key);
            }
        }
        for number in tasks::live_task_runs(writes.view())? {
            let end = RunEnd::Skipped("the cluster was restored from a backup meanwhile".to_owned());
            tasks::runs::end(writes, number, &end, None)?;
        }
        for transaction in transactions::open_transactions(writes.view())? {
            transactions::forget(writes, &transaction)?;
        }
        for id in jobs::live_jobs(writes.view())? {
            // A committed job continues purging.
            if let Some(job) = jobs::job(writes.view(), id)?.filter(|job| job.phase.is_loading()) {
                keyed::after_job(writes, &job)?;
                trim::forget_live(writes, &job)?;
            }
        }
        for link in external_catalogs::links(writes.view())? {
            writes.put(keys::link(link.table), &Link { open: None, ..link })?;
        }
        pipes::list_all_again(writes)?;
        pipes::restore::forget_strict_digests(writes)?;
        if writes.level()? >= 2 {
            pipes::restore::leave_gap(writes, GAP)?;
        }
        // Passwords may have changed after the backup, and sessions may have been closed.
        accounts::end_all_sessions(writes, GAP)?;
        Ok(writes.count(Counters::leave_gap)?)
    })
}

impl Counters {
    fn leave_gap(&mut self) {
        let Self {
            databases,
            tables,
            connections,
            stages,
            file_formats,
            jobs,
            commits,
            // Store numbers are never visible outside the state.
            stores: _,
            streams,
            tasks,
            task_runs,
            transactions,
        } = self;
        for counter in [
            databases,
            tables,
            connections,
            stages,
            file_formats,
            jobs,
            commits,
            streams,
            tasks,
            task_runs,
            transactions,
        ] {
            *counter = counter.saturating_add(GAP);
        }
    }
}

/// Moves a table to its newest version.
///
/// # Errors
/// Not found; storage.
pub fn move_table(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    table: TableId,
    version: &TableVersion,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        let mut record = require(writes.view(), table)?;
        record.metadata_location.clone_from(&version.metadata_location);
        record.schema_id = version.schema_id;
        record.spec_id = version.spec_id;
        record.last_field_id = record.last_field_id.max(version.last_field_id);
        record.set_contents(version.contents);
        record.updated_on_ms = writes.now_ms;
        tables::put(writes, &record)
    })
}

/// Adds a table that is not in the backup.
///
/// # Errors
/// Already exists, if another table has its name; invalid input.
pub fn add_table(view: &dyn ReadView, now_ms: UnixMillis, new: &NewTable) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        objects::create_database(writes, &new.database, true, false, "")?;
        drop_former_view(writes, &new.database, &new.name)?;
        tables::create(writes, new).map(|_| ())
    })
}

/// Sets the imported paths of a table that was registered after the backup.
pub fn set_imports(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    table: &catalog::Table,
    paths: Vec<String>,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| Ok(catalog::imports::put(writes, table, Some(paths))?))
}

/// Renames a table that was renamed after the backup.
///
/// # Errors
/// Already exists, if another table has the new name.
pub fn rename_table(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    from: (&str, &str),
    to: (&str, &str),
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        objects::create_database(writes, to.0, true, false, "")?;
        drop_former_view(writes, to.0, to.1)?;
        tables::rename(writes, from.0, from.1, to.0, to.1).map(|_| ())
    })
}

/// Exchanges the names of two tables that were swapped after the backup.
pub fn exchange_names(view: &dyn ReadView, now_ms: UnixMillis, tables: [TableId; 2]) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        let first = require(writes.view(), tables[0])?;
        let second = require(writes.view(), tables[1])?;
        crate::rebuilds::exchange_names(writes, first, second)
    })
}

/// Drops a table that was dropped after the backup.
///
/// # Errors
/// Not found; storage.
pub fn drop_table(view: &dyn ReadView, now_ms: UnixMillis, table: TableId) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        let record = require(writes.view(), table)?;
        if writes.level()? >= 3 {
            writes.put(keys::outdated_ledger(table, record.ledger_generation), &())?;
        }
        tables::drop_table(writes, record, "was dropped")
    })
}

/// Rules out the UNDROP of a table that was vacuumed after the backup. The next VACUUM deletes any files that are left.
pub fn begin_vacuum(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    table: TableId,
    directory: &str,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| Ok(catalog::vacuum::begin(writes, table, directory)?))
}

/// Undrops a table that was undropped after the backup, under its current name.
///
/// # Errors
/// Not found; already exists, if another table has the name; storage.
pub fn undrop_table(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    table: TableId,
    database: &str,
    name: &str,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        let mut record = require(writes.view(), table)?;
        writes.delete(keys::dropped_tables(record.database, &record.name).descending(table.0));
        record.database = free_up_name(writes, database, name)?;
        name.clone_into(&mut record.name);
        record.dropped_on_ms = None;
        writes.put(keys::table_name(record.database, name), &table)?;
        tables::put(writes, &record)
    })
}

/// Gives an external table the name, commit number and markers of `link`, whose `table` is ignored.
pub fn put_link(view: &dyn ReadView, now_ms: UnixMillis, writer: Uuid, link: &Link) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        external_catalogs::define::set_writer(writes, writer)?;
        let table = external_catalogs::define::link(writes, link.uuid, &link.name)?.table;
        Ok(writes.put(keys::link(table), &Link { table, open: None, ..link.clone() })?)
    })
}

/// Removes a stream. Its privileges stay, for [`put_stream`].
pub fn remove_stream(view: &dyn ReadView, now_ms: UnixMillis, stream: &Stream) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        streams::define::remove(writes, stream);
        Ok(())
    })
}

/// Adds a stream to a database under its original id, which the load records of tables refer to.
///
/// # Errors
/// Already exists, if a table has its name; storage.
pub fn put_stream(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    database: &str,
    stream: &Stream,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        let stream = Stream { database: free_up_name(writes, database, &stream.name)?, ..stream.clone() };
        writes.count(|counters| counters.streams = counters.streams.max(stream.id.0))?;
        writes.put(keys::stream_name(stream.database, &stream.name), &stream.id)?;
        streams::define::put(writes, &stream)
    })
}

/// Creates the database if necessary, and makes sure that no view or table has the name.
fn free_up_name(writes: &mut WriteSet<'_>, database: &str, name: &str) -> Outcome<DatabaseId> {
    objects::create_database(writes, database, true, false, "")?;
    drop_former_view(writes, database, name)?;
    if catalog::table(writes.view(), database, name)?.is_some() {
        return refuse(
            Error::already_exists(format!("table '{database}.{name}' exists already"))
                .diagnosed(Code::EXISTING_TABLE),
        );
    }
    Ok(tables::require_database(writes, database)?.id)
}

/// Clears the ledger, as TRUNCATE does, so that all files can be loaded again.
///
/// # Errors
/// Not found; storage.
pub fn forget_loads(view: &dyn ReadView, now_ms: UnixMillis, table: TableId) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        let mut record = require(writes.view(), table)?;
        record.epoch += 1;
        record.ledger_generation += 1;
        writes.put(keys::sweepable_ledger(table), &())?;
        tables::put(writes, &record)
    })
}

/// Records files as loaded. A later load of the same path supersedes an earlier one.
///
/// # Errors
/// Not found; storage.
pub fn record_loads(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    load: RestoredLoad<'_>,
    files: Vec<RestoredFile>,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        // If the backup has this load, replaying an earlier one of the same path has made it a past load.
        let ledger = TableLedger::of(&require(writes.view(), load.table)?);
        let store = jobs::create::intern_store(writes, load.store)?;
        for file in &files {
            ledger.discard_past(writes, (store, &file.path), load.job);
        }
        put_loads(writes, load, files)
    })
}

pub(crate) fn put_loads(
    writes: &mut WriteSet<'_>,
    load: RestoredLoad<'_>,
    files: Vec<RestoredFile>,
) -> Outcome<()> {
    let table = require(writes.view(), load.table)?;
    let store = jobs::create::intern_store(writes, load.store)?;
    let commit_number = writes.count(|counters| next(&mut counters.commits))?;
    for file in files {
        let (ledger, by) = (TableLedger::of(&table), load.of_file(&file, commit_number));
        ledger.index_restored(writes, store, &file.path, &by)?;
        ledger.add_load(writes, (store, &file.path), by)?;
    }
    Ok(())
}

impl RestoredLoad<'_> {
    fn of_file(self, file: &RestoredFile, commit_number: u64) -> LoadedBy {
        let RestoredFile { path: _, file, ref version, rows, errors, purged } = *file;
        LoadedBy {
            job: self.job,
            file,
            version: version.clone(),
            rows,
            errors,
            loaded_on_ms: self.on_ms,
            commit_number,
            purged,
        }
    }
}

/// What a job's commit adds to the ledger besides its loaded files. Feature level 2.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LedgerUpdate {
    Details(LoadDetails),
    Checksums(Checksums),
    /// A file of which no row was loaded, and why later loads may skip it.
    Failed(RestoredFile, Option<Rejection>),
    SourcesDropped,
    Removed(Removal, Vec<LoadId>),
}

/// Replays an update by a job, whose files are in `store` if it has any.
///
/// # Errors
/// Not found; storage.
pub fn update_ledger(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    table: TableId,
    (job, store): (JobId, Option<&StoreIdentity>),
    update: &LedgerUpdate,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        let ledger = TableLedger::of(&require(writes.view(), table)?);
        match update {
            LedgerUpdate::Details(details) => ledger.put_details(writes, job, details)?,
            LedgerUpdate::Checksums(checksums) => ledger.put_checksums(writes, job, checksums)?,
            LedgerUpdate::SourcesDropped => ledger.drop_sources(writes)?,
            LedgerUpdate::Failed(file, rejection) => {
                let store = store
                    .ok_or_else(|| Error::bad_data(format!("the load record of job {job} names no store")))?;
                let by = RestoredLoad { table, job, store, on_ms: now_ms }.of_file(file, 0);
                let store = jobs::create::intern_store(writes, store)?;
                if let Some(rejection) = rejection {
                    writes.put(keys::rejection(table, ledger.generation, store, &file.path), rejection)?;
                }
                ledger.keep(writes, (store, &file.path), &PastLoad { by, outcome: LoadOutcome::Failed })?;
            }
            LedgerUpdate::Removed(removal, loads) => {
                for load in loads {
                    ledger.mark(writes, *load, |marks| marks.removal = Some(*removal))?;
                }
            }
        }
        Ok(())
    })
}

/// Replays the other names of a job's files, which are in `store`.
pub fn put_aliases(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    table: TableId,
    store: &StoreIdentity,
    aliases: &Aliases,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        let ledger = TableLedger::of(&require(writes.view(), table)?);
        let store = jobs::create::intern_store(writes, store)?;
        aliases.put(writes, ledger, store)
    })
}

pub fn put_facts(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    table: TableId,
    job: JobId,
    facts: &JobFacts,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| Ok(TableLedger::of(&require(view, table)?).put_facts(writes, job, facts)?))
}

pub fn put_unread(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    table: TableId,
    load: LoadId,
    unread: Unread,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        Ok(TableLedger::of(&require(view, table)?).put_unread(writes, load.job, &[(load.file, unread)])?)
    })
}

pub fn put_partial_checksum(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    table: TableId,
    load: LoadId,
    checksum: &FileChecksum,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| {
        Ok(TableLedger::of(&require(view, table)?).put_partial_checksum(writes, load, checksum)?)
    })
}

pub fn set_pipe_paused(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    pipe: &Pipe,
    is_paused: bool,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| pipes::restore::set_paused(writes, pipe.clone(), is_paused))
}

pub fn drop_pipe(view: &dyn ReadView, now_ms: UnixMillis, pipe: &Pipe) -> Result<WriteBatch> {
    written(view, now_ms, |writes| pipes::restore::remove(writes, pipe))
}

pub fn put_keyed(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    table: &KeyedTable,
    offset: Option<i64>,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| keyed::restore(writes, table, offset))
}

pub fn put_base_folder(
    view: &dyn ReadView,
    now_ms: UnixMillis,
    change_table: TableId,
    base: &keyed::BaseFolder,
) -> Result<WriteBatch> {
    written(view, now_ms, |writes| keyed::restore_base_folder(writes, change_table, base))
}

pub fn detach_keyed(view: &dyn ReadView, now_ms: UnixMillis, table: &KeyedTable) -> Result<WriteBatch> {
    written(view, now_ms, |writes| keyed::remove(writes, table))
}

/// A table has taken this name since the backup, so any view that had it must have been dropped or renamed.
fn drop_former_view(writes: &mut WriteSet<'_>, database: &str, name: &str) -> Outcome<()> {
    if let Some(former) = views::named(writes.view(), database, name)? {
        views::remove(writes, &former);
    }
    Ok(())
}

fn require(view: &dyn ReadView, table: TableId) -> Outcome<Table> {
    match catalog::table_by_id(view, table)? {
        Some(table) => Ok(table),
        None => refuse(Error::not_found(format!("there is no table {table}"))),
    }
}
