//! RaftService on the cluster port: messages, snapshots, proposals and requests from the other coordinators.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use stevedore_cluster::members::admission::admit;
use stevedore_cluster::members::presence::{refusal, was_removed};
use stevedore_cluster::node_stats::NodeStats;
use stevedore_cluster::peers::Progress;
use stevedore_cluster::security::audit::{AuditLog, Newest};
use stevedore_cluster::security::key_ring::KeyRing;
use stevedore_cluster::workers::Workers;
use stevedore_jobs::progress::ProgressBoard;
use stevedore_proto::v1;
use stevedore_proto::v1::raft_service_server::RaftService;
use stevedore_status::{error_info, status_of};
use stevedore_tables::context::Context;
use stevedore_tables::locks;
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::ids::{NodeId, TableId};
use stevedore_types::{Error, Result};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

#[derive(Clone)]
pub struct RaftMessages {
    context: Context,
    workers: Arc<Workers>,
    progress: Arc<ProgressBoard>,
    cluster_id: String,
    sealing: Arc<KeyRing>,
    node_stats: NodeStats,
    audit: AuditLog,
    closing: CancellationToken,
}

impl RaftMessages {
    /// Serves this cluster's Raft group. Message streams, which are otherwise endless, end when `closing` is cancelled.
    pub fn new(
        context: Context,
        workers: Arc<Workers>,
        progress: Arc<ProgressBoard>,
        cluster_id: String,
        sealing: Arc<KeyRing>,
        (node_stats, audit): (NodeStats, AuditLog),
        closing: CancellationToken,
    ) -> Self {
        Self { context, workers, progress, cluster_id, sealing, node_stats, audit, closing }
    }

    fn check_cluster(&self, cluster_id: &str) -> Result<()> {
        if cluster_id == self.cluster_id {
            return Ok(());
        }
        Err(Error::denied(format!(
            "this is cluster '{}', but the message is for '{cluster_id}'",
            self.cluster_id
        )))
    }

    async fn admit(&self, cluster_id: &str, from: u64, incarnation: &str, to: u64) -> Result<()> {
        self.check_cluster(cluster_id)?;
        if to != self.context.replica.id().0 {
            return Err(Error::denied(format!(
                "this is coordinator {}, but the message is for {to}",
                self.context.replica.id()
            )));
        }
        if self.context.replica.peers().is_removed(NodeId(from)) {
            return Err(refusal(from));
        }
        self.context.replica.handle().admit_peer(cluster_id, NodeId(from), incarnation).await
    }

    async fn receive_snapshot(&self, mut chunks: Streaming<v1::SnapshotChunk>) -> Result<u64> {
        let mut receiver = None;
        let mut bytes = 0;
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|s| {
                Error::unavailable(format!("a snapshot transfer was interrupted: {}", s.message()))
            })?;
            let mut open = match receiver.take() {
                Some(open) => open,
                None => {
                    self.admit(&chunk.cluster_id, chunk.from, &chunk.from_incarnation, chunk.to).await?;
                    self.context.replica.handle().begin_snapshot(&Bytes::from(chunk.message.clone()))?
                }
            };
            let last = chunk.last;
            bytes += chunk.data.len() as u64;
            // Write the chunk to disk on a blocking thread.
            open = tokio::task::spawn_blocking(move || {
                open.write(chunk.offset, &chunk.data, chunk.crc32)?;
                Ok::<_, Error>(open)
            })
            .await
            .map_err(|e| Error::internal(format!("writing a snapshot: {e}")))??;
            if last {
                tokio::task::spawn_blocking(move || open.finish())
                    .await
                    .map_err(|e| Error::internal(format!("finishing a snapshot: {e}")))??;
                return Ok(bytes);
            }
            receiver = Some(open);
        }
        Err(Error::bad_data("a snapshot ended before its last chunk"))
    }
}

#[tonic::async_trait]
impl RaftService for RaftMessages {
    async fn send(
        &self,
        request: Request<Streaming<v1::RaftEnvelope>>,
    ) -> std::result::Result<Response<v1::RaftSendSummary>, Status> {
        let mut envelopes = pin!(request.into_inner().take_until(self.closing.cancelled()));
        let mut received = 0;
        while let Some(envelope) = envelopes.next().await {
            let envelope = envelope?;
            self.admit(&envelope.cluster_id, envelope.from, &envelope.from_incarnation, envelope.to)
                .await
                .map_err(status_of)?;
            self.context.replica.peers().heard(NodeId(envelope.from), &envelope.from_address);
            let messages: Vec<Bytes> = envelope.messages.into_iter().map(Bytes::from).collect();
            received += messages.len() as u64;
            self.context.replica.handle().step(&messages).map_err(status_of)?;
        }
        Ok(Response::new(v1::RaftSendSummary { received }))
    }

    async fn send_snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotChunk>>,
    ) -> std::result::Result<Response<v1::SnapshotReceipt>, Status> {
        let bytes = self.receive_snapshot(request.into_inner()).await.map_err(status_of)?;
        Ok(Response::new(v1::SnapshotReceipt { bytes }))
    }

    async fn propose(
        &self,
        request: Request<v1::ProposeRequest>,
    ) -> std::result::Result<Response<v1::ProposeResponse>, Status> {
        let request = request.into_inner();
        self.check_cluster(&request.cluster_id).map_err(status_of)?;
        let response = match self.context.replica.propose_locally(request.command.into()).await {
            Ok((result, index)) => v1::ProposeResponse { result: result.into(), index, error: None },
            Err(error) => v1::ProposeResponse { error: Some(error_info(&error)), ..Default::default() },
        };
        Ok(Response::new(response))
    }

    async fn job_progress(
        &self,
        request: Request<v1::JobProgressRequest>,
    ) -> std::result::Result<Response<v1::JobProgressResponse>, Status> {
        let request = request.into_inner();
        self.check_cluster(&request.cluster_id).map_err(status_of)?;
        let Progress { files, rows, bytes, errors, scanned } =
            self.progress.of_job(request.job_id.parse().map_err(status_of)?);
        Ok(Response::new(v1::JobProgressResponse { files, rows, bytes, errors, scanned }))
    }

    async fn list_workers(
        &self,
        request: Request<v1::ListWorkersRequest>,
    ) -> std::result::Result<Response<v1::ListWorkersResponse>, Status> {
        self.check_cluster(&request.into_inner().cluster_id).map_err(status_of)?;
        Ok(Response::new(v1::ListWorkersResponse { workers: self.workers.statuses() }))
    }

    type TakeTurnStream = BoxStream<'static, std::result::Result<v1::TakeTurnResponse, Status>>;

    async fn take_turn(
        &self,
        request: Request<v1::TakeTurnRequest>,
    ) -> std::result::Result<Response<Self::TakeTurnStream>, Status> {
        let request = request.into_inner();
        self.check_cluster(&request.cluster_id).map_err(status_of)?;
        let (table, hold) = (TableId(request.table_id), Duration::from_millis(request.hold_ms));
        let turn = locks::take_here(&self.context, table, request.purpose(), hold);
        let turn = self.closing.run_until_cancelled(turn).await;
        let closing = self.closing.clone();
        let held = async move {
            let _turn = turn;
            closing.cancelled().await;
        };
        Ok(Response::new(stream::pending().take_until(held).boxed()))
    }

    async fn list_audit_records(
        &self,
        request: Request<v1::ListAuditRecordsRequest>,
    ) -> std::result::Result<Response<v1::ListAuditRecordsResponse>, Status> {
        let v1::ListAuditRecordsRequest { cluster_id, user } = request.into_inner();
        self.check_cluster(&cluster_id).map_err(status_of)?;
        let Newest { lines, since_ms } = self.audit.newest(user).await.map_err(status_of)?;
        Ok(Response::new(v1::ListAuditRecordsResponse { records: lines, since_ms }))
    }

    async fn hello(
        &self,
        request: Request<v1::HelloRequest>,
    ) -> std::result::Result<Response<v1::HelloResponse>, Status> {
        let v1::HelloRequest { cluster_id, from, from_incarnation, from_address } = request.into_inner();
        self.check_cluster(&cluster_id).map_err(status_of)?;
        let from = NodeId(from);
        // Any node that may participate is already a known peer.
        if self.context.replica.peers().peer(from).is_some() {
            self.context.replica.peers().heard(from, &from_address);
        }
        let removed = was_removed(&self.context.replica, from, &from_incarnation).map_err(status_of)?;
        Ok(Response::new(v1::HelloResponse {
            node_id: self.context.replica.id().0,
            incarnation: self.context.replica.handle().incarnation().to_owned(),
            leader_id: self.context.replica.leader().map_or(0, |leader| leader.0),
            leader_client_address: String::new(),
            sealing_keys: self.sealing.ids(),
            needed_sealing_keys: self.sealing.needed(),
            feature_level: KNOWN_LEVEL,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            removed,
            applied_index: self.context.replica.status().borrow().applied,
            disk_free: self.node_stats.disk.space().map(|space| space.free),
            trouble: self.node_stats.health_problem(),
            queries: self.node_stats.queries.by_name(),
        }))
    }

    async fn join(
        &self,
        request: Request<v1::JoinRequest>,
    ) -> std::result::Result<Response<v1::JoinResponse>, Status> {
        let request = request.into_inner();
        self.check_cluster(&request.cluster_id).map_err(status_of)?;
        let response = admit(&self.context.replica, &self.sealing, request).await;
        response.map(Response::new).map_err(status_of)
    }
}
