//! How much COPY has loaded into each table over time. Feature level 2.
//!
//! A commit adds to one bucket of each series, so the sums outlive its job. A new bucket deletes expired ones of any table.

use std::ops::AddAssign;

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;

use crate::jobs::{self, FileStatusKind, Job, JobKind};
use crate::keys;
use crate::ledger::{LoadOutcome, TableLedger};
use crate::view::ReadView;
use crate::write_set::WriteSet;

/// More than one, so that the records of tables that are no longer loaded disappear too.
const EXPIRED_PER_NEW_BUCKET: usize = 16;
/// The files with errors that one commit looks up in the ledger.
const MAX_COMPARED_FILES: usize = 1_000;

/// Consecutive buckets of equal length, aligned to the Unix epoch. The constants are part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Series {
    minutes: u32,
    buckets: u32,
}

impl Series {
    pub const HOUR: Self = Self { minutes: 1, buckets: 60 };
    pub const DAY: Self = Self { minutes: 20, buckets: 72 };
    pub const WEEK: Self = Self { minutes: 120, buckets: 84 };
    pub const MONTH: Self = Self { minutes: 720, buckets: 60 };

    pub fn bucket_ms(self) -> i64 {
        i64::from(self.minutes) * 60_000
    }

    /// The start of each bucket, oldest first. The last one contains `now_ms`.
    pub fn starts(self, now_ms: UnixMillis) -> impl Iterator<Item = UnixMillis> {
        (0..self.buckets).rev().map(move |age| self.start(now_ms, age))
    }

    fn start(self, now_ms: UnixMillis, age: u32) -> UnixMillis {
        (now_ms / self.bucket_ms() - i64::from(age)) * self.bucket_ms()
    }

    /// What each table has loaded in one bucket.
    pub fn bucket(self, view: &dyn ReadView, start_ms: UnixMillis) -> Result<Vec<(TableId, Loaded)>> {
        keys::scan_all(view, &keys::activity_bucket(self.minutes, start_ms))?
            .iter()
            .map(|(key, value)| Ok((TableId(keys::last_u64(key)?), keys::decode(key, value)?)))
            .collect()
    }

    fn add(self, writes: &mut WriteSet<'_>, table: TableId, mut loaded: Loaded) -> Result<()> {
        let key = keys::activity_bucket(self.minutes, self.start(writes.now_ms, 0)).u64(table.0);
        match writes.read::<Loaded>(&key)? {
            Some(earlier) => loaded += earlier,
            None => self.expire(writes)?,
        }
        writes.put(key, &loaded)
    }

    /// Keeps one extra bucket, for readers whose clock is behind.
    fn expire(self, writes: &mut WriteSet<'_>) -> Result<()> {
        let oldest = keys::activity_bucket(self.minutes, self.start(writes.now_ms, self.buckets));
        for (key, _) in writes.view().scan(&keys::activity(self.minutes), None, EXPIRED_PER_NEW_BUCKET)? {
            if key[..] < oldest[..] {
                writes.delete(key);
            }
        }
        Ok(())
    }
}

/// `files` and `bytes` exclude files that failed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loaded {
    pub rows: u64,
    pub bytes: u64,
    pub files: u64,
    pub rejected_rows: u64,
}

impl AddAssign for Loaded {
    fn add_assign(&mut self, other: Self) {
        self.rows = self.rows.saturating_add(other.rows);
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.files = self.files.saturating_add(other.files);
        self.rejected_rows = self.rejected_rows.saturating_add(other.rejected_rows);
    }
}

/// Counts a job that has just stopped loading, if it committed files.
pub(crate) fn record(writes: &mut WriteSet<'_>, job: &Job) -> Result<()> {
    let has_loaded = job.kind == JobKind::Copy && job.phase.is_committed() && job.files > 0;
    let Some(table) = job.table.filter(|_| has_loaded) else { return Ok(()) };
    let statistics = jobs::job_statistics(writes.view(), job.id)?.unwrap_or_default();
    let repeated = if statistics.failed_files > 0 && writes.level()? >= 3 {
        repeated_errors(writes.view(), job)?
    } else {
        0
    };
    let loaded = Loaded {
        rows: job.rows,
        bytes: job.bytes.saturating_sub(statistics.failed_bytes),
        files: u64::from(job.files).saturating_sub(statistics.failed_files),
        rejected_rows: job.errors.saturating_sub(repeated),
    };
    [Series::HOUR, Series::DAY, Series::WEEK, Series::MONTH]
        .into_iter()
        .try_for_each(|series| series.add(writes, table, loaded))
}

/// The errors of the failed files that a committed job has counted before.
fn repeated_errors(view: &dyn ReadView, job: &Job) -> Result<u64> {
    let Some(ledger) = TableLedger::of_job(job) else { return Ok(0) };
    let (files, _) = jobs::files_with_errors(view, job, None, MAX_COMPARED_FILES)?;
    let mut errors = 0;
    for file in files.iter().filter(|file| file.status == FileStatusKind::Failed) {
        for (by, outcome) in ledger.history(view, job.store, &file.path)?.loads {
            if outcome == LoadOutcome::Failed
                && by.job != job.id
                && by.version.same_content(&file.version)
                && jobs::job(view, by.job)?.is_none_or(|earlier| earlier.phase.is_committed())
            {
                errors += file.errors;
                break;
            }
        }
    }
    Ok(errors)
}
