//! Which workers there are, from any coordinator, and their Flight services for queries.
//!
//! Workers have a session with the leader only; another coordinator asks the leader for them and keeps
//! the answer for a moment. Queries go to the workers of a group in turn; one that cannot be reached is passed over, one
//! in trouble (a full disk) is asked after the others, and one that has fallen silent last. Where a worker falls silent
//! before the first row has come, the next one is asked as well, and the first answer counts; later its silence ends the
//! query. A worker of an older version is not asked what it would misread.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use arrow::error::ArrowError;
use arrow_flight::decode::FlightRecordBatchStream;
use arrow_flight::error::FlightError;
use arrow_flight::flight_service_client::FlightServiceClient;
use arrow_flight::{FlightData, FlightDescriptor, IpcMessage, Ticket};
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use prost::Message;
use stevedore_proto::v1::admin_service_client::AdminServiceClient;
use stevedore_proto::{MAX_MESSAGE_BYTES, v1};
use stevedore_server::tls::Role;
use stevedore_status::{BearerToken, error_of_status};
use stevedore_types::feature_level::{KNOWN_LEVEL, first_version};
use stevedore_types::ids::{NodeId, WorkerId};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::time::Instant;
use tonic::Status;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

use crate::cluster::message_levels;
use crate::cluster::node_stats::Queries;
use crate::cluster::peers::Peers;
use crate::cluster::replica::Replica;
use crate::cluster::workers::Workers;
use crate::security::flight_tokens::FlightTokens;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const FRESH_FOR: Duration = Duration::from_millis(500);
/// How long a query waits for a first worker to appear.
const WAIT_FOR_WORKERS: Duration = Duration::from_secs(10);
/// A worker that was last heard so long before another one has fallen silent: it has left out a heartbeat.
const SILENT_FOR_MS: i64 = 2_000;
/// While an answer is waited for, whether its worker has fallen silent is looked at this often.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A connection over which something is waited for is tested this often, and given up without an answer.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes that all results of one worker may have on their way; each has 2 MiB at most. With HTTP/2's usual 5 MiB, three
/// clients that pause would hold up every other query.
const CONNECTION_WINDOW: u32 = 1 << 30;

pub struct WorkerDirectory {
    replica: Replica,
    peers: Arc<Peers>,
    sessions: Arc<Workers>,
    next: AtomicUsize,
    known: Mutex<Option<(Instant, Vec<v1::WorkerStatus>)>>,
    channels: Mutex<HashMap<String, Channel>>,
    tokens: FlightTokens,
    queries: Arc<Queries>,
}

type WorkerClient = FlightServiceClient<InterceptedService<Channel, BearerToken>>;

impl WorkerDirectory {
    /// Over this node's sessions, for when it leads, and its peers, for when it does not; the tokens open the
    /// workers' Flight services. What it asks of workers counts among `queries`.
    pub fn new(
        replica: Replica,
        peers: Arc<Peers>,
        sessions: Arc<Workers>,
        tokens: FlightTokens,
        queries: Arc<Queries>,
    ) -> Arc<Self> {
        Arc::new(Self {
            replica,
            peers,
            sessions,
            next: AtomicUsize::new(0),
            known: Mutex::new(None),
            channels: Mutex::new(HashMap::new()),
            tokens,
            queries,
        })
    }

    /// How many workers a group has, and how many slices they run at a time.
    ///
    /// # Errors
    /// Unavailable, when the leader cannot be asked.
    pub async fn size(&self, group: &WorkerGroup) -> Result<(usize, u32)> {
        let mut listed = self.listed().await?;
        listed.retain(|worker| is_of(worker, group));
        Ok((listed.len(), listed.iter().map(|worker| worker.slots).sum()))
    }

    /// The workers as the leader lists them.
    ///
    /// # Errors
    /// Unavailable, when the leader cannot be asked.
    pub async fn listed(&self) -> Result<Vec<v1::WorkerStatus>> {
        if self.replica.is_leader() {
            return Ok(self.sessions.statuses());
        }
        if let Some((at, known)) = &*self.known.lock()
            && at.elapsed() < FRESH_FOR
        {
            return Ok(known.clone());
        }
        let leader = self.replica.leader().ok_or_else(|| Error::unavailable("the cluster has no leader"))?;
        // Where there is TLS, no coordinator is of a version without it.
        let workers = match self.replica.level()? {
            0 if !self.peers.dialer().has_tls() => self.workers_by_client_port(leader).await,
            _ => self.peers.workers_of(leader).await,
        };
        let workers = workers.map_err(|error| error.context("asking the leader for its workers"))?;
        *self.known.lock() = Some((Instant::now(), workers.clone()));
        Ok(workers)
    }

    /// Asks a leader that may be of an older version, where there can be no accounts.
    async fn workers_by_client_port(&self, leader: NodeId) -> Result<Vec<v1::WorkerStatus>> {
        let address = self.peers.peer(leader).map(|peer| peer.client_address.clone()).ok_or_else(|| {
            Error::unavailable(format!("the leader {leader} is not in this node's configuration"))
        })?;
        let mut client = AdminServiceClient::new(self.channel(&address)?);
        let status = client.cluster_status(v1::ClusterStatusRequest { only_workers: true }).await;
        Ok(status.map_err(|status| error_of_status(&status))?.into_inner().workers)
    }

    /// Sends rows to a worker. Answers once it has taken them to their end.
    ///
    /// # Errors
    /// Why it did not take them; unavailable where it cannot be reached.
    pub async fn put(
        &self,
        worker: &WorkerId,
        messages: impl Stream<Item = FlightData> + Send + 'static,
    ) -> Result<()> {
        // What was heard a moment ago may be of its last process, whose token opens nothing any more.
        *self.known.lock() = None;
        let listed = self.listed().await?;
        let listed = listed.iter().find(|listed| listed.worker_id == worker.0);
        let listed = listed.ok_or_else(|| Error::unavailable(format!("worker '{worker}' disconnected")))?;
        let address = &listed.flight_address;
        let mut client = self.client(listed)?.max_encoding_message_size(usize::MAX);
        let put = async {
            let mut answers = client.do_put(messages).await?.into_inner();
            while answers.message().await?.is_some() {}
            Ok(())
        };
        put.await.map_err(|status: Status| error_of_status(&status).context(format!("worker at {address}")))
    }

    fn channel(&self, address: &str) -> Result<Channel> {
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get(address) {
            return Ok(channel.clone());
        }
        let dialer = self.peers.dialer();
        let endpoint = dialer
            .endpoint(address)?
            .connect_timeout(CONNECT_TIMEOUT)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT);
        let channel = dialer.channel(Role::Worker, &endpoint);
        if channels.len() > 1_000 {
            channels.clear();
        }
        channels.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }

    fn client(&self, worker: &v1::WorkerStatus) -> Result<WorkerClient> {
        let token =
            self.tokens.of(&WorkerId(worker.worker_id.clone()), &worker.incarnation, &worker.token_key);
        let channel = self.channel(&worker.flight_address)?;
        Ok(FlightServiceClient::with_interceptor(channel, BearerToken::new(&token)?)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES))
    }

    /// Ends once a worker has fallen silent.
    async fn silence(&self, worker: &str) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            // Of one that left the list its connection tells more.
            let listed = self.listed().await.unwrap_or_default();
            let newest = newest(&listed);
            if listed.iter().any(|listed| listed.worker_id == worker && is_silent(listed, newest)) {
                return;
            }
        }
    }

    /// Asks the workers of a group in turn until one answers. The call gets the worker's name, and must change nothing:
    /// several may carry it out.
    async fn with_worker<T, F, Fut>(&self, group: &WorkerGroup, spec: &v1::QuerySpec, call: F) -> Result<T>
    where
        F: Fn(WorkerClient, String) -> Fut,
        Fut: Future<Output = Result<T>>,
    {
        let deadline = Instant::now() + WAIT_FOR_WORKERS;
        loop {
            let listed = self.listed().await;
            let mut last = match &listed {
                Err(error) => error.clone(),
                Ok(_) => no_worker(group),
            };
            let mut listed = listed.unwrap_or_default();
            listed.retain(|worker| is_of(worker, group));
            if listed.iter().any(|worker| worker.feature_level < KNOWN_LEVEL) {
                let level = message_levels::of_query(spec);
                listed.retain(|worker| worker.feature_level >= level);
                if listed.is_empty() {
                    last = too_old(group, level);
                }
            }
            let mut turns =
                in_turn(&listed, self.next.fetch_add(1, Ordering::Relaxed)).into_iter().peekable();
            let mut asked = FuturesUnordered::new();
            while let Some(worker) = turns.next() {
                let address = &worker.flight_address;
                let answer = call(self.client(worker)?, worker.worker_id.clone());
                asked.push(answer.map(move |answer| (address, answer)));
                loop {
                    let is_last = turns.peek().is_none();
                    let answered = tokio::select! {
                        answered = asked.next() => answered,
                        () = self.silence(&worker.worker_id), if !is_last => None,
                    };
                    match answered {
                        Some((address, Err(error))) if is_passed_over(&error) => {
                            last = error.context(format!("worker at {address}"));
                            if !is_last {
                                break;
                            }
                        }
                        Some((_, answer)) => return answer,
                        None => break,
                    }
                }
            }
            if Instant::now() >= deadline {
                if listed.is_empty() {
                    self.queries.miss(group);
                }
                return Err(last);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// The columns of a query, planned by a worker of the group but not run.
    ///
    /// # Errors
    /// What is wrong with the query; unavailable without a worker.
    pub async fn describe(&self, group: &WorkerGroup, spec: &v1::QuerySpec) -> Result<SchemaRef> {
        Ok(self.describe_with_parameters(group, spec).await?.0)
    }

    /// As [`WorkerDirectory::describe`], and the types of the query's parameters.
    ///
    /// # Errors
    /// As there.
    pub async fn describe_with_parameters(
        &self,
        group: &WorkerGroup,
        spec: &v1::QuerySpec,
    ) -> Result<(SchemaRef, Vec<DataType>)> {
        let _under_way = self.queries.begin(group);
        let command = spec.encode_to_vec();
        self.with_worker(group, spec, |mut client, worker| {
            let descriptor = FlightDescriptor::new_cmd(command.clone());
            async move {
                let info = client.get_flight_info(descriptor).await;
                let info = info.map_err(|status| of_worker(error_of_status(&status), &worker))?.into_inner();
                let wrong = |e: ArrowError| Error::internal(format!("a worker returned an invalid schema: {e}"));
                // Workers of other versions say nothing of parameters.
                let parameters = match info.app_metadata.is_empty() {
                    true => Schema::empty(),
                    false => Schema::try_from(IpcMessage(info.app_metadata.clone())).map_err(wrong)?,
                };
                let types = parameters.fields().iter().map(|field| field.data_type().clone()).collect();
                Ok((Arc::new(Schema::try_from(info).map_err(wrong)?), types))
            }
        })
        .await
    }

    /// Runs a query on a worker of the group.
    ///
    /// # Errors
    /// What is wrong with the query; unavailable without a worker. Later failures are items of the stream.
    pub async fn run(
        &self,
        group: &WorkerGroup,
        spec: &v1::QuerySpec,
    ) -> Result<(SchemaRef, BoxStream<'static, Result<RecordBatch>>)> {
        self.run_noting(group, spec, &Arc::default()).await
    }

    /// The same, and notes what the worker tells of the query's progress.
    pub(crate) async fn run_noting(
        &self,
        group: &WorkerGroup,
        spec: &v1::QuerySpec,
        progress: &Arc<Mutex<v1::Progress>>,
    ) -> Result<(SchemaRef, BoxStream<'static, Result<RecordBatch>>)> {
        let under_way = self.queries.begin(group);
        let ticket = Ticket::new(spec.encode_to_vec());
        let (schema, batches) = self
            .with_worker(group, spec, |mut client, worker| {
                let (ticket, progress) = (ticket.clone(), Arc::clone(progress));
                async move {
                    let failure = move |error| of_worker(flight_error(error), &worker);
                    let data =
                        client.do_get(ticket).await.map_err(|status| failure(status.into()))?.into_inner();
                    let data = data.try_filter(move |message| {
                        let is_progress = message.data_header.is_empty();
                        if is_progress && let Ok(told) = v1::Progress::decode(&*message.app_metadata) {
                            *progress.lock() = told;
                        }
                        std::future::ready(!is_progress)
                    });
                    let data = data.map_err(|status| FlightError::Tonic(Box::new(status)));
                    let mut stream = FlightRecordBatchStream::new_from_flight_data(data);
                    // The schema comes first; a plan that fails does so here.
                    let first = stream.next().await.transpose().map_err(&failure)?;
                    let schema = stream
                        .schema()
                        .cloned()
                        .ok_or_else(|| Error::internal("a worker returned a query result without a schema"))?;
                    let batches = futures::stream::iter(first.map(Ok)).chain(stream.map_err(failure));
                    Ok((schema, batches.boxed()))
                }
            })
            .await?;
        // Until its rows are read, or nobody wants them.
        let batches = batches.inspect(move |_| {
            let _ = &under_way;
        });
        Ok((schema, batches.boxed()))
    }
}

/// Whether another worker may answer: this one is away, or has begun anew since it was listed.
fn is_passed_over(error: &Error) -> bool {
    error.kind() == ErrorKind::Unavailable
        || error.kind() == ErrorKind::PermissionDenied && error.is_retryable()
}

/// The workers in the order in which they are asked: from the `first` on, then those in trouble, then those that are
/// stopping or silent.
fn in_turn(workers: &[v1::WorkerStatus], first: usize) -> Vec<&v1::WorkerStatus> {
    let newest = newest(workers);
    let (silent, heard): (Vec<_>, Vec<_>) =
        workers.iter().partition(|worker| worker.stopping || is_silent(worker, newest));
    let (troubled, mut order): (Vec<_>, Vec<_>) =
        heard.into_iter().partition(|worker| !worker.trouble.is_empty());
    let count = order.len().max(1);
    order.rotate_left(first % count);
    order.into_iter().chain(troubled).chain(silent).collect()
}

/// When the last of the workers was heard.
fn newest(workers: &[v1::WorkerStatus]) -> i64 {
    workers.iter().map(|worker| worker.last_heartbeat_ms).max().unwrap_or_default()
}

fn is_silent(worker: &v1::WorkerStatus, newest: i64) -> bool {
    !worker.connected || newest.saturating_sub(worker.last_heartbeat_ms) > SILENT_FOR_MS
}

/// An error of a question that changes nothing: a broken connection leaves nothing unknown, and what is exhausted here
/// another worker may have.
fn of_worker(error: Error, worker: &str) -> Error {
    match error.kind() {
        ErrorKind::ResourceExhausted => error.context(format!("worker '{worker}'")),
        ErrorKind::OutcomeUnknown => {
            Error::unavailable(format!("the connection to worker '{worker}' broke: {}", error.message()))
        }
        _ => error,
    }
}

/// The group of a worker as it is listed.
pub fn group_of(worker: &v1::WorkerStatus) -> WorkerGroup {
    // The leader checked the name when the worker registered.
    WorkerGroup::of_message(&worker.group).unwrap_or_default()
}

fn is_of(worker: &v1::WorkerStatus, group: &WorkerGroup) -> bool {
    group_of(worker) == *group
}

/// What is said where nobody of a group is there.
pub fn no_worker(group: &WorkerGroup) -> Error {
    if group.is_default() {
        return Error::unavailable("no worker of warehouse 'default' is connected").hint(
            "start one: stevedore worker; SHOW WAREHOUSES lists the other warehouses, and USE WAREHOUSE \
             selects one",
        );
    }
    Error::unavailable(format!("no worker of warehouse '{group}' is connected"))
        .hint(format!("start one: stevedore worker --group {group}"))
}

fn too_old(group: &WorkerGroup, level: u32) -> Error {
    let version = first_version(level);
    Error::unavailable(format!("the workers of warehouse '{group}' are too old for this statement"))
        .hint(format!("upgrade one to Stevedore {version} or newer; system.workers lists them"))
}

fn flight_error(error: FlightError) -> Error {
    match error {
        FlightError::Tonic(status) => error_of_status(&status),
        other => Error::internal(format!("reading a query's rows from a worker: {other}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_take_turns_then_those_in_trouble_and_silent_ones_come_last() {
        let worker = |address: &str, last_heartbeat_ms, connected| v1::WorkerStatus {
            flight_address: address.to_owned(),
            last_heartbeat_ms,
            connected,
            ..Default::default()
        };
        let full = v1::WorkerStatus { trouble: "no space".to_owned(), ..worker("full", 10_000, true) };
        let workers = [
            worker("a", 10_000, true),
            worker("frozen", 6_000, true),
            full,
            worker("b", 9_000, true),
            worker("gone", 10_000, false),
        ];
        let order = |first| -> Vec<&str> {
            in_turn(&workers, first).into_iter().map(|worker| worker.flight_address.as_str()).collect()
        };
        assert_eq!(order(0), ["a", "b", "full", "frozen", "gone"]);
        assert_eq!(order(3), ["b", "a", "full", "frozen", "gone"]);
        assert!(in_turn(&[], 1).is_empty());
    }
}
