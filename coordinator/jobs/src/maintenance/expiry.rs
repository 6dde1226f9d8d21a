//! Decides when the snapshots of one table expire, and when to look at them again.

use stevedore_state::catalog::Table;
use stevedore_state::view::ReadView;
use stevedore_state::{keyed, streams};
use stevedore_tables::committer::Moment;
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::clock::{DAY_MS, UnixMillis};
use stevedore_types::ids::{StreamId, TableId};

use super::{EVERY_MS, history};

/// Snapshots expire in batches of this size, so that not every commit triggers another commit.
const BATCH_SIZE: usize = 50;
/// The interval after which a smaller batch expires anyway.
const SMALL_BATCH_EVERY_MS: i64 = 600_000;
/// A snapshot expires at most this long after it has passed its retention.
const AGE_CHECK_EVERY_MS: i64 = 3_600_000;

#[derive(Default)]
pub(super) struct ExpirySchedule {
    due_ms: UnixMillis,
    expired_ms: UnixMillis,
    /// Grows with each run that finds snapshots still being read.
    reader_wait_ms: i64,
    /// The table's streams at the last run. A newer one cannot make more snapshots expire.
    streams: Vec<StreamId>,
    offsets: Vec<Option<i64>>,
}

impl ExpirySchedule {
    pub(super) fn due_ms(&self) -> UnixMillis {
        self.due_ms
    }

    pub(super) fn make_due(&mut self) {
        self.due_ms = 0;
        self.reader_wait_ms = 0;
    }

    /// Makes a run due, and returns true, if a stream or keyed table may have released snapshots.
    pub(super) fn follow_streams(&mut self, view: &dyn ReadView, table: TableId) -> Result<bool> {
        let mut offsets = Vec::new();
        for id in &self.streams {
            offsets.extend(streams::stream_by_id(view, *id)?.map(|stream| stream.offset));
        }
        for keyed in keyed::keyed_tables_of(view, table)? {
            offsets.push(keyed.offset(view)?);
        }
        if offsets == self.offsets {
            return Ok(false);
        }
        self.offsets = offsets;
        self.make_due();
        Ok(true)
    }

    pub(super) async fn run(&mut self, context: &Context, table: &Table, moment: Moment) -> Result<()> {
        let view = context.replica.local();
        self.streams = streams::streams_on(&*view, table.id)?.iter().map(|(_, stream)| stream.id).collect();
        self.follow_streams(&*view, table.id)?;
        drop(view);
        self.due_ms = self.expire(context, table, moment).await?;
        Ok(())
    }

    /// Returns the time of the next run.
    async fn expire(&mut self, context: &Context, table: &Table, moment: Moment) -> Result<UnixMillis> {
        let now_ms = moment.now_ms;
        let without_readers = |now_ms| Moment { now_ms, unread_ms: UnixMillis::MAX };
        let past_retention = history::expired(context, table, without_readers(now_ms)).await?;
        if past_retention.is_empty() {
            // Looking ahead is not worth its cost for a table that will probably change again.
            let is_settled = now_ms - table.updated_on_ms >= AGE_CHECK_EVERY_MS
                && history::expired(context, table, without_readers(now_ms + DAY_MS)).await?.is_empty();
            return Ok(now_ms + if is_settled { DAY_MS } else { AGE_CHECK_EVERY_MS });
        }
        let small_batch_ms = self.expired_ms + SMALL_BATCH_EVERY_MS;
        let min_batch = if small_batch_ms <= now_ms { 1 } else { BATCH_SIZE };
        if past_retention.len() < min_batch {
            return Ok(small_batch_ms);
        }
        let expired = history::expired(context, table, moment).await?;
        if expired.len() < min_batch {
            // Nothing announces that a reader has finished.
            self.reader_wait_ms = (self.reader_wait_ms + EVERY_MS).min(SMALL_BATCH_EVERY_MS);
            return Ok(now_ms + self.reader_wait_ms);
        }
        self.expired_ms = now_ms;
        let left = history::expire(context, table, &expired).await?;
        tracing::info!(
            table = table.name,
            snapshots = expired.len(),
            files = left.data.len(),
            "expired old snapshots"
        );
        metrics::counter!("stevedore_snapshots_expired_total").increment(expired.len() as u64);
        history::delete_later(context, left);
        Ok(now_ms + SMALL_BATCH_EVERY_MS)
    }
}
