//! The gRPC service through which a worker helps others. Requests contain credentials and are never logged.

use std::sync::Arc;

use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use stevedore_proto::MAX_MESSAGE_BYTES;
use stevedore_proto::v1::lane_service_server::{LaneService, LaneServiceServer};
use stevedore_proto::v1::lane_task::Work;
use stevedore_proto::v1::{ArrowRows, FetchRows, LaneOutput, LaneTask};
use stevedore_server::telemetry::SpanParentExt;
use stevedore_status::status_of;
use stevedore_types::Error;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status};
use tracing::Instrument;

use super::task::OUTPUTS_READY;
use crate::slice::SliceRunner;

pub(crate) struct LaneServer(Arc<SliceRunner>);

impl LaneServer {
    /// The service for a gRPC server, with its message limits.
    pub(crate) fn of(runner: Arc<SliceRunner>) -> LaneServiceServer<Self> {
        LaneServiceServer::new(Self(runner))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }
}

#[tonic::async_trait]
impl LaneService for LaneServer {
    type RunStream = BoxStream<'static, Result<LaneOutput, Status>>;
    type FetchStream = BoxStream<'static, Result<ArrowRows, Status>>;

    async fn run(&self, request: Request<LaneTask>) -> Result<Response<Self::RunStream>, Status> {
        let (task, runner) = (request.into_inner(), self.0.clone());
        let spec = task.slice.as_ref();
        let slice = spec.and_then(|spec| spec.slice.clone()).unwrap_or_default();
        let span = tracing::info_span!("lane_task", job = slice.job_id, slice = slice.slice);
        span.set_parent_from(spec.map_or("", |spec| &spec.traceparent));
        let (out, messages) = mpsc::channel(OUTPUTS_READY);
        let run = async move {
            // The semaphore is never closed.
            let slot = runner.lanes.helping.acquire().await;
            match task.work {
                Some(Work::Merge(_)) => tracing::info!("merging rows for another worker"),
                _ => tracing::info!("reading a portion for another worker"),
            }
            let retained = runner.run_task(task, &out).boxed().await?;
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
            stream::iter(ended.err().map(|error| Err(status_of(error))))
        };
        Ok(Response::new(ReceiverStream::new(messages).map(Ok).chain(failure.flatten_stream()).boxed()))
    }

    async fn fetch(&self, request: Request<FetchRows>) -> Result<Response<Self::FetchStream>, Status> {
        let FetchRows { bucket, ids } = request.into_inner();
        let pieces = self.0.lanes.retained.bucket(&ids, bucket).map_err(status_of)?;
        Ok(Response::new(
            self.0.read_spooled(pieces).map_ok(|stream| ArrowRows { stream }).map_err(status_of).boxed(),
        ))
    }
}
