//! Expires snapshots, and deletes the files that only they used.

use async_trait::async_trait;
use iceberg::spec::TableMetadataRef;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::catalog::external::table_directory;
use stevedore_state::catalog::{self, Table};
use stevedore_state::keyed::{builds_of, keyed_tables_of};
use stevedore_state::view::ReadView;
use stevedore_state::{jobs, streams, transactions};
use stevedore_tables::catalog::{Effects, TableChanges};
use stevedore_tables::commit::{Attempt, CommitRunner, Finished, Locking, Operation};
use stevedore_tables::committer::{
    ExpiredFiles, Moment, gc, last_expiry_ms, load_record, options, record_gaps, sweep, tag_if_thinned,
};
use stevedore_tables::context::Context;
use stevedore_types::Result;

/// The maximum time between planning a statement on a table version and starting to read that version.
const PLANNING_MS: i64 = 30_000;
/// Determines since when replaced snapshots may still be read, by earlier queries and jobs or by open transactions.
pub async fn moment(context: &Context) -> Result<Moment> {
    let now_ms = context.replica.now_ms();
    let view = context.replica.read().await?;
    let mut unread_ms = now_ms;
    for id in jobs::live_jobs(&*view)? {
        // Loads read no table, unless they replace earlier loads.
        if let Some(job) = jobs::job(&*view, id)?
            && (job.kind != jobs::JobKind::Copy || jobs::is_changing_rows(&*view, &job)?)
        {
            unread_ms = unread_ms.min(job.created_on_ms);
        }
    }
    for transaction in transactions::open_transactions(&*view)? {
        unread_ms = unread_ms.min(transaction.begun_on_ms);
    }
    drop(view);
    for worker in context.directory.listed().await? {
        let oldest = i64::try_from(worker.oldest_read_ms).unwrap_or(i64::MAX);
        let reading_since_ms = worker.last_heartbeat_ms.saturating_sub(oldest);
        unread_ms = unread_ms.min(context.replica.clock().to_clock_ms(reading_since_ms));
    }
    Ok(Moment { now_ms, unread_ms: unread_ms - PLANNING_MS })
}

/// Since when replaced snapshots of a table may be the base of a commit that changes or compacts rows.
fn oldest_base_ms(view: &dyn ReadView, table: &Table, now_ms: i64) -> Result<i64> {
    let open = transactions::open_transactions(view)?;
    let mut oldest_ms = open.iter().map(|transaction| transaction.begun_on_ms).fold(now_ms, i64::min);
    for id in jobs::live_jobs(view)? {
        let Some(job) = jobs::job(view, id)? else { continue };
        // The removal of loads also rewrites rejects tables.
        if (job.table == Some(table.id) && job.kind != jobs::JobKind::Copy)
            || jobs::job_removal(view, id)?.is_some()
        {
            oldest_ms = oldest_ms.min(job.created_on_ms);
        }
    }
    Ok(oldest_ms - PLANNING_MS)
}

/// The offsets of a table's streams.
fn offsets(view: &dyn ReadView, table: &Table) -> Result<Vec<Option<i64>>> {
    let named = streams::streams_on(view, table.id)?.into_iter().map(|(_, stream)| Ok(stream.offset));
    let of_builds = builds_of(view, table.id)?.into_iter().map(|build| Ok(build.offset));
    named
        .chain(of_builds)
        .chain(keyed_tables_of(view, table.id)?.iter().map(|keyed| keyed.offset(view)))
        .collect()
}

/// The snapshots of a table that are past retention.
pub async fn expired(context: &Context, table: &Table, mut moment: Moment) -> Result<Vec<i64>> {
    let metadata = context.committer.load(&table.metadata_location).await?;
    if !gc::is_enabled(&metadata) {
        return Ok(Vec::new());
    }
    let offsets = offsets(&*context.replica.local(), table)?;
    let retention = options::retention(&table.options);
    if offsets.is_empty() {
        // A long query must not let the history grow. It has its own version of the metadata, and the deletion of files waits
        // for it. Only one that consumes a stream needs its snapshot afterwards.
        moment.unread_ms =
            moment.unread_ms.max(oldest_base_ms(&*context.replica.local(), table, moment.now_ms)?);
    }
    blocking(move || retention.thinned(&metadata, moment, &offsets)).await
}

/// Removes snapshots from a table's history. Returns the files that only they used, which are now unreferenced.
///
/// # Errors
/// Conflict if the table changes too often, or an open transaction has changed its rows; storage.
pub async fn expire(context: &Context, table: &Table, snapshots: &[i64]) -> Result<ExpiredFiles> {
    let mut expiry = Expiry { context, table, chosen: snapshots, planned: None };
    let finished = CommitRunner::new(context, Locking::Table(table.id)).run(&mut expiry).await?;
    match (finished.or_conflict(&table.name)?, expiry.planned) {
        (Finished::Committed(_), Some((before, expired))) => {
            context.committer.only_in(&before, &expired).await
        }
        _ => Ok(ExpiredFiles::default()),
    }
}

struct Expiry<'a> {
    context: &'a Context,
    table: &'a Table,
    chosen: &'a [i64],
    /// The metadata that the last attempt was based on, and the snapshots that it removes.
    planned: Option<(TableMetadataRef, Vec<i64>)>,
}

#[async_trait]
impl Operation for Expiry<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        let Context { replica, committer, .. } = self.context;
        let current = catalog::table_by_id(&*replica.read().await?, self.table.id)?;
        let Some(table) = current.filter(|current| current.uuid == self.table.uuid) else { return Ok(None) };
        let base = attempt.catalog.load(&table).await?;
        // A ref or a stream may have been added since the snapshots were chosen.
        let (retention, now_ms) = (options::retention(&table.options), replica.now_ms());
        let offsets = offsets(&*replica.local(), &table)?;
        let (metadata, chosen) = (base.metadata.clone(), self.chosen.to_vec());
        let (gaps, tag, expired) = blocking(move || {
            let mut expired = retention.consecutive().unreferenced(&metadata, now_ms, chosen);
            let held = retention.for_streams(&metadata, Moment { now_ms, unread_ms: now_ms }, &offsets);
            expired.retain(|id| !held.contains(id));
            (record_gaps(&metadata, &expired), tag_if_thinned(&metadata, &expired), expired)
        })
        .await?;
        if expired.is_empty() || !gc::is_enabled(&base.metadata) {
            return Ok(None);
        }
        let mut pending = committer.plan_expire(&base.metadata, &expired, replica.now_ms()).await?;
        pending.updates.extend(gaps?);
        pending.updates.push(tag);
        self.planned = Some((base.metadata.clone(), expired));
        attempt.tables.push(TableChanges::new(base, pending));
        Ok(Some(Effects::Maintenance { table }))
    }
}

/// Schedules the files of expired snapshots for deletion. Data files wait longer, since other engines may be reading them.
pub fn delete_later(context: &Context, files: ExpiredFiles) {
    let now_ms = context.replica.now_ms();
    context.committer.note_unused(now_ms, 0, files.metadata);
    context.committer.note_unused(now_ms, context.scheduling.keep_unused_ms, files.data);
}

/// Deletes the files that [`orphans`] found. If snapshots expired recently, their files may be among these and still be
/// read, so all of them are scheduled for deletion instead.
pub async fn delete_orphans(context: &Context, table: &Table, paths: &[String]) -> Result<()> {
    if paths.is_empty() {
        return Ok(());
    }
    let Some(current) = catalog::table_by_id(&*context.replica.read().await?, table.id)? else {
        return Ok(());
    };
    let metadata = context.committer.load(&current.metadata_location).await?;
    let store = &context.stores.table_store(&table.metadata_location);
    if let Some(expired_ms) = last_expiry_ms(&metadata) {
        let Moment { now_ms, unread_ms } = moment(context).await?;
        if expired_ms >= unread_ms || expired_ms + context.scheduling.keep_unused_ms > now_ms {
            let data = paths.iter().map(|path| store.uri(path)).collect();
            delete_later(context, ExpiredFiles { metadata: Vec::new(), data });
            return Ok(());
        }
    }
    sweep::delete_files(store, paths).await
}

/// Finds the files in a table's directory that no version refers to, which lost writers left behind. Only includes files
/// that are older than any write can take, and none that a live job or an open transaction may have written.
pub async fn orphans(context: &Context, table: &Table) -> Result<Vec<String>> {
    let (mut records, others) = old_files(context, table).await?;
    records.extend(orphans_among(context, table, others).await?);
    Ok(records)
}

/// Lists a table's directory. Returns the expired load records, and the other files that are old enough to be orphans.
pub(super) async fn old_files(context: &Context, table: &Table) -> Result<(Vec<String>, Vec<String>)> {
    let records_before_ms = context.replica.now_ms() - context.scheduling.keep_load_records_ms;
    // Only their age protects the metadata files of a running commit, so it is measured in real time.
    let older_than_ms = context.replica.real_now_ms() - context.scheduling.orphans_after_ms;
    let store = &context.stores.table_store(&table.metadata_location);
    // The metadata file may have been deleted by now, if the table changes often.
    let folder = store.path_of_uri(table_directory(&table.metadata_location).trim_end_matches('/'))?;
    let is_old =
        |path: &str| load_record::written_ms_of_path(path).is_none_or(|on_ms| on_ms < records_before_ms);
    let old = sweep::matching_files_before(store, &folder, older_than_ms, is_old).await?;
    Ok(old.into_iter().partition(|path| load_record::written_ms_of_path(path).is_some()))
}

/// Selects the orphans among the other files that [`old_files`] found.
pub(super) async fn orphans_among(context: &Context, table: &Table, old: Vec<String>) -> Result<Vec<String>> {
    if old.is_empty() {
        return Ok(old);
    }
    let view = context.replica.read().await?;
    if !transactions::open_transactions(&*view)?.is_empty() {
        return Ok(Vec::new());
    }
    // A job of another table may be writing rejected rows to this one.
    let live: Vec<String> = jobs::live_jobs(&*view)?.iter().map(ToString::to_string).collect();
    // Read the table after the listing, so that everything it refers to now is kept, whatever it referred to before.
    let Some(current) = catalog::table_by_id(&*view, table.id)? else { return Ok(Vec::new()) };
    drop(view);
    if !gc::is_enabled(&*context.committer.load(&current.metadata_location).await?) {
        return Ok(Vec::new());
    }
    let named = context.committer.named_files(&current.metadata_location).await?;
    let scheduled = context.committer.scheduled_for_deletion(table_directory(&current.metadata_location));
    let store = &context.stores.table_store(&table.metadata_location);
    let is_kept = |path: &String| {
        let name = sweep::file_name(path);
        named.contains(name) || live.iter().any(|job| name.starts_with(job.as_str()))
    };
    Ok(old.into_iter().filter(|path| !is_kept(path) && !scheduled.contains(&store.uri(path))).collect())
}
