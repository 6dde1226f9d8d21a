//! Recovers which files were loaded into a table after a backup, from the load records of its commits.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use iceberg::spec::TableMetadata;
use stevedore_raft::seed::Seed;
use stevedore_state::jobs::{self, PurgeOutcome};
use stevedore_state::ledger::LoadId;
use stevedore_state::restore::{self, RestoredFile, RestoredLoad};
use stevedore_state::streams::StreamMove;
use stevedore_storage::{ListOptions, MAX_METADATA_BYTES, Store};
use stevedore_tables::committer::load_record;
use stevedore_tables::committer::load_record::{Line, newest, written_ms, written_ms_of_path};
use stevedore_tables::committer::sweep::file_name;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;
use stevedore_types::{Error, Result};
use tokio::sync::Semaphore;

use super::progress::Progress;

/// Records read concurrently, across all tables.
const CONCURRENCY: usize = 64;
/// Allows for clock skew between coordinators. Replaying a load that is already in the backup has no further effect.
const MAX_CLOCK_SKEW_MS: i64 = 3_600_000;
/// Files recorded per batch.
const BATCH: usize = 1_000;

/// The result of replaying a table's load records.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Replayed {
    /// Files that were loaded after the backup.
    pub files: u64,
    /// Set if a record is missing: files that were loaded between these two times may be loaded again.
    pub gap: Option<(UnixMillis, UnixMillis)>,
}

/// The records of a table since a backup.
#[derive(Default)]
pub(super) struct Records {
    /// Location and content, oldest first.
    chain: Vec<(String, Bytes)>,
    gap: Option<(UnixMillis, UnixMillis)>,
}

impl Records {
    pub(super) fn single(location: String, bytes: Bytes) -> Self {
        Self { chain: vec![(location, bytes)], gap: None }
    }
}

pub(super) struct RecordReader<'a> {
    backup_ms: UnixMillis,
    progress: &'a Progress,
    requests: Semaphore,
}

impl<'a> RecordReader<'a> {
    pub(super) fn new(backup_ms: UnixMillis, progress: &'a Progress) -> Self {
        Self { backup_ms, progress, requests: Semaphore::new(CONCURRENCY) }
    }

    /// Follows the chain of records from a version back to the backup. Records of failed commits are not part of it.
    pub(super) async fn read(&self, table: &Store, metadata: &TableMetadata) -> Result<Records> {
        let mut records = Records::default();
        let mut next = newest(metadata).map(str::to_owned);
        if next.is_none() {
            return Ok(records);
        }
        let since_ms = self.backup_ms - MAX_CLOCK_SKEW_MS;
        let mut stored = self.read_since(table, metadata, since_ms).await?;
        stored.extend(load_record::inline(metadata)?.filter(|(name, _)| written_ms(name) >= Some(since_ms)));
        while let Some(name) = next.take() {
            let on_ms = written_ms(&name)
                .ok_or_else(|| Error::bad_data(format!("'{name}' is not a valid name of a load record")))?;
            let Some(bytes) = stored.remove(&name) else {
                // The backup includes older records.
                records.gap = (on_ms >= self.backup_ms).then_some((self.backup_ms, on_ms));
                break;
            };
            let location = load_record::location(metadata, &name);
            next = record_before(load_record::lines(location.clone(), bytes.clone())?)?;
            records.chain.push((location, bytes));
        }
        records.chain.reverse();
        Ok(records)
    }

    /// Lists the directory and reads in parallel, since following the chain would take one round trip per record.
    async fn read_since(
        &self,
        table: &Store,
        metadata: &TableMetadata,
        since_ms: UnixMillis,
    ) -> Result<HashMap<String, Bytes>> {
        let folder = table.path_of_uri(&load_record::folder(metadata))?;
        let files = table.list(&format!("{folder}/"), ListOptions::default());
        let is_recent = |path: &str| written_ms_of_path(path).is_some_and(|on_ms| on_ms >= since_ms);
        let files: Vec<_> =
            files.try_filter(|file| std::future::ready(is_recent(&file.path))).try_collect().await?;
        self.progress.commits.add_total(files.len());
        let reads = files.into_iter().map(|file| async move {
            let _permit = self.requests.acquire().await;
            let bytes = table.open(&file.path, &file.version).await?.read_all(MAX_METADATA_BYTES).await?;
            self.progress.commits.advance();
            // A copy, because a response can keep a much larger network buffer alive.
            Ok((file_name(&file.path).to_owned(), Bytes::copy_from_slice(&bytes)))
        });
        stream::iter(reads).buffer_unordered(CONCURRENCY).try_collect().await
    }
}

/// The location of the previous record, which a record names in its first line.
fn record_before(mut lines: impl Iterator<Item = Result<Line>>) -> Result<Option<String>> {
    match lines.next().transpose()? {
        Some(Line::After(before)) => Ok(Some(before)),
        _ => Ok(None),
    }
}

/// Brings a table's ledger up to date with its newest version. Adds the stream offsets that its commits advanced to `moves`.
///
/// # Errors
/// Storage; bad data.
pub(super) fn replay(
    seed: &Seed,
    table: TableId,
    records: Records,
    unpurged: &HashSet<LoadId>,
    backup_ms: UnixMillis,
    now_ms: UnixMillis,
    moves: &mut Vec<StreamMove>,
) -> Result<Replayed> {
    let mut made_up = Replayed { files: 0, gap: records.gap };
    for (location, bytes) in records.chain {
        let lines = load_record::lines(location, bytes)?;
        let mut job = None;
        let mut files = Vec::new();
        let record = |job: &Option<(_, _, _)>, files: &mut Vec<RestoredFile>| {
            let Some((id, Some(store), on_ms)) = job else { return Ok(()) };
            let load = RestoredLoad { table, job: *id, store, on_ms: *on_ms };
            match std::mem::take(files) {
                files if files.is_empty() => Ok(()),
                files => seed.write(&restore::record_loads(&seed.view(), now_ms, load, files)?),
            }
        };
        for line in lines {
            match line? {
                Line::After(_) | Line::Link { .. } => {}
                Line::Forgotten => seed.write(&restore::forget_loads(&seed.view(), now_ms, table)?)?,
                Line::Job { id, store, on_ms } => {
                    record(&job, &mut files)?;
                    job = Some((id, store, on_ms));
                }
                Line::Ledger(update) => {
                    if let Some((id, store, _)) = &job {
                        seed.write(&restore::update_ledger(
                            &seed.view(),
                            now_ms,
                            table,
                            (*id, store.as_ref()),
                            &update,
                        )?)?;
                    }
                }
                Line::Aliases(aliases) => {
                    if let Some((_, Some(store), _)) = &job {
                        seed.write(&restore::put_aliases(&seed.view(), now_ms, table, store, &aliases)?)?;
                    }
                }
                Line::Facts(facts) => {
                    if let Some((id, ..)) = &job {
                        seed.write(&restore::put_facts(&seed.view(), now_ms, table, *id, &facts)?)?;
                    }
                }
                Line::Unread(file, unread) => {
                    if let Some((id, ..)) = &job {
                        seed.write(&restore::put_unread(
                            &seed.view(),
                            now_ms,
                            table,
                            LoadId { job: *id, file },
                            unread,
                        )?)?;
                    }
                }
                Line::PartialChecksum(file, checksum) => {
                    if let Some((id, ..)) = &job {
                        let load = LoadId { job: *id, file };
                        seed.write(&restore::put_partial_checksum(
                            &seed.view(),
                            now_ms,
                            table,
                            load,
                            &checksum,
                        )?)?;
                    }
                }
                Line::Stream(moved) => moves.push(moved),
                Line::File(mut file) => {
                    if let Some((id, ..)) = job.as_ref().filter(|_| file.purged) {
                        file.purged = was_purged(seed, LoadId { job: *id, file: file.index }, unpurged)?;
                    }
                    let is_new = job.as_ref().is_some_and(|(_, _, on_ms)| *on_ms >= backup_ms);
                    made_up.files += u64::from(is_new);
                    files.push(file.into());
                    if files.len() == BATCH {
                        record(&job, &mut files)?;
                    }
                }
            }
        }
        record(&job, &mut files)?;
    }
    Ok(made_up)
}

/// Whether PURGE has deleted a file that it was to delete.
fn was_purged(seed: &Seed, load: LoadId, unpurged: &HashSet<LoadId>) -> Result<bool> {
    let view = seed.view();
    let status =
        jobs::job(&view, load.job)?.map(|job| jobs::file_status(&view, &job, load.file)).transpose()?;
    let in_backup = status.flatten().and_then(|status| status.purge);
    Ok(in_backup.map_or_else(|| !unpurged.contains(&load), PurgeOutcome::is_gone))
}
