//! An adapter for rolling upgrades: workers of version 0.3 serve and call LaneService instead of Flight's DoExchange.

use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use stevedore_proto::MAX_MESSAGE_BYTES;
use stevedore_proto::v1::lane_service_client::LaneServiceClient;
use stevedore_proto::v1::lane_service_server::{LaneService, LaneServiceServer};
use stevedore_proto::v1::{ArrowRows, FetchRows, LaneOutput, LaneTask};
use stevedore_status::status_of;
use tonic::{Request, Response, Status};

use super::peers::Connection;
use crate::slice::SliceRunner;

pub(super) fn client(connection: Connection) -> LaneServiceClient<Connection> {
    LaneServiceClient::new(connection)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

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
        let outputs = self.0.clone().serve_task(request.into_inner(), "LaneService");
        Ok(Response::new(outputs.map_err(status_of).boxed()))
    }

    async fn fetch(&self, request: Request<FetchRows>) -> Result<Response<Self::FetchStream>, Status> {
        let streams = self.0.retained_rows(request.get_ref()).map_err(status_of)?;
        Ok(Response::new(streams.map_ok(|stream| ArrowRows { stream }).map_err(status_of).boxed()))
    }
}
