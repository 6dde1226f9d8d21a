//! What listings and the list of problems show of a stream. It is computed once for each version of the stream and its table,
//! so that watching many streams reads no metadata.

use std::collections::HashMap;

use stevedore_state::catalog;
use stevedore_state::streams::{self, Stream};
use stevedore_state::view::ReadView;
use stevedore_tables::committer::Retention;
use stevedore_tables::committer::options::retention;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::StreamId;

use super::History;
use super::streams::{Lag, TABLE_DROPPED};

const NEARLY_LOST: &str = "it lags so far behind that its changes will soon expire: consume it, or raise \
     DATA_RETENTION_PERIOD_IN_HOURS and DATA_RETENTION_NUM_SNAPSHOTS_TO_KEEP on its table";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SummaryDetail {
    /// Needs no metadata for a stream that is consumed.
    LagOnly,
    WithOffset,
}

#[derive(Clone, Default)]
pub(crate) struct StreamSummary {
    pub(crate) lag: Lag,
    pub(crate) oldest_change_ms: Option<UnixMillis>,
    /// Why the stream cannot be read.
    pub(crate) error: Option<String>,
    pub(crate) offset_sequence_number: Option<i64>,
    pub(crate) offset_manifest_list: Option<String>,
    nearly_lost_after_ms: Option<UnixMillis>,
}

impl StreamSummary {
    pub(crate) fn unreadable(reason: &str) -> Self {
        Self { error: Some(reason.to_owned()), ..Self::default() }
    }

    /// Why the stream cannot be read, now or soon.
    pub(crate) fn invalid_reason(&self, now_ms: UnixMillis) -> Option<&str> {
        let is_nearly_lost = self.nearly_lost_after_ms.is_some_and(|after_ms| now_ms > after_ms);
        self.error.as_deref().or(is_nearly_lost.then_some(NEARLY_LOST))
    }
}

/// All that can change a stream's summary.
#[derive(PartialEq, Eq)]
struct Version {
    offset: Option<i64>,
    metadata_location: String,
    retention: Retention,
}

/// The latest summary of each stream.
#[derive(Default)]
pub(crate) struct KnownSummaries {
    by_stream: HashMap<StreamId, (Version, StreamSummary)>,
    /// Dropped streams are removed whenever the number of entries has doubled.
    size_after_cleanup: usize,
}

impl KnownSummaries {
    fn get(&self, id: StreamId, version: &Version) -> Option<StreamSummary> {
        self.by_stream.get(&id).filter(|(known, _)| known == version).map(|(_, summary)| summary.clone())
    }

    fn insert(&mut self, view: &dyn ReadView, id: StreamId, version: Version, summary: StreamSummary) {
        self.by_stream.insert(id, (version, summary));
        if self.by_stream.len() > 2 * self.size_after_cleanup {
            self.by_stream.retain(|id, _| matches!(streams::stream_by_id(view, *id), Ok(Some(_))));
            self.size_after_cleanup = self.by_stream.len();
        }
    }
}

impl History {
    pub(crate) async fn stream_summary(
        &self,
        view: &dyn ReadView,
        stream: &Stream,
        detail: SummaryDetail,
    ) -> Result<StreamSummary> {
        let table = catalog::table_by_id(view, stream.table)?;
        let Some(table) = table.filter(|table| table.dropped_on_ms.is_none()) else {
            return Ok(StreamSummary::unreadable(TABLE_DROPPED));
        };
        if detail == SummaryDetail::LagOnly && stream.offset == table.snapshot_id {
            return Ok(StreamSummary::default());
        }
        let retention = retention(&table.options);
        let version =
            Version { offset: stream.offset, metadata_location: table.metadata_location, retention };
        let known = self.stream_summaries.lock().get(stream.id, &version);
        if let Some(summary) = known {
            return Ok(summary);
        }
        let status = self.status_of_stream(view, stream.clone(), None).await?;
        let metadata = status.metadata.as_deref();
        let offset = stream.offset.zip(metadata).and_then(|(id, metadata)| metadata.snapshot_by_id(id));
        let summary = StreamSummary {
            lag: status.lag(),
            oldest_change_ms: status.oldest_change_ms(),
            error: status.behind.as_ref().err().cloned(),
            offset_sequence_number: offset.map(|snapshot| snapshot.sequence_number()),
            offset_manifest_list: offset.map(|snapshot| snapshot.manifest_list().to_owned()),
            nearly_lost_after_ms: metadata
                .map(|metadata| retention.nearly_lost_after_ms(metadata, stream.offset)),
        };
        self.stream_summaries.lock().insert(view, stream.id, version, summary.clone());
        Ok(summary)
    }
}
