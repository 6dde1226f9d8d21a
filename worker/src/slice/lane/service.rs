//! The calls through which a worker helps others. Requests contain credentials and are never logged.

use std::sync::Arc;

use arrow_flight::FlightData;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use stevedore_proto::v1::lane_task::Work;
use stevedore_proto::v1::{FetchRows, LaneOutput, LaneTask};
use stevedore_server::telemetry::SpanParentExt;
use stevedore_types::{Error, Result};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::flight_data::{Encoder, FETCH, RUN, metadata};
use super::task::OUTPUTS_READY;
use crate::slice::SliceRunner;

impl SliceRunner {
    /// Serves a DoExchange call, at the caller's pace. Returns `None` if its descriptor is not that of a lane.
    pub(crate) fn exchange(
        self: Arc<Self>,
        request: &FlightData,
    ) -> Result<Option<BoxStream<'static, Result<FlightData>>>> {
        let mut encoder = Encoder::default();
        let messages = match &request.flight_descriptor {
            Some(descriptor) if descriptor.path == RUN => {
                self.serve_task(metadata(request)?).map(move |output| encoder.output(output?)).boxed()
            }
            Some(descriptor) if descriptor.path == FETCH => {
                self.retained_rows(&metadata(request)?)?.map(move |stream| encoder.rows(stream?)).boxed()
            }
            _ => return Ok(None),
        };
        Ok(Some(messages.map_ok(|messages| stream::iter(messages).map(Ok)).try_flatten().boxed()))
    }

    /// Runs a task for another worker. Dropping the stream stops the task and frees the rows that it retained.
    pub(super) fn serve_task(self: Arc<Self>, task: LaneTask) -> BoxStream<'static, Result<LaneOutput>> {
        let spec = task.slice.as_ref();
        let slice = spec.and_then(|spec| spec.slice.clone()).unwrap_or_default();
        let span = tracing::info_span!("lane_task", job = slice.job_id, slice = slice.slice);
        span.set_parent_from(spec.map_or("", |spec| &spec.traceparent));
        let (out, messages) = mpsc::channel(OUTPUTS_READY);
        let run = async move {
            // The semaphore is never closed.
            let slot = self.lanes.helping.acquire().await;
            match task.work {
                Some(Work::Merge(_)) => {
                    tracing::info!(protocol = "Flight", "merging rows for another worker")
                }
                _ => tracing::info!(protocol = "Flight", "reading a portion for another worker"),
            }
            let retained = self.run_task(task, &out).boxed().await?;
            drop(slot);
            if retained.is_some() {
                out.closed().await;
            }
            Ok(())
        };
        let run = AbortOnDropHandle::new(tokio::spawn(run.instrument(span)));
        let failure = async move {
            let ended =
                run.await.unwrap_or_else(|e| Err(Error::internal(format!("a task of a lane failed: {e}"))));
            stream::iter(ended.err().map(Err))
        };
        ReceiverStream::new(messages).map(Ok).chain(failure.flatten_stream()).boxed()
    }

    /// The Arrow IPC streams of a bucket that this worker has retained.
    pub(super) fn retained_rows(&self, request: &FetchRows) -> Result<BoxStream<'static, Result<Bytes>>> {
        Ok(self.read_spooled(self.lanes.retained.bucket(&request.ids, request.bucket)?))
    }
}
