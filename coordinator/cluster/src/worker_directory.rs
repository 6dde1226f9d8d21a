//! Lists the workers from any coordinator, and sends queries to their Flight services.
//!
//! Workers have a session only with the leader. Other coordinators get the list from the leader and cache it briefly.
//! Queries go to the workers of a group round-robin. An unreachable worker is skipped, a degraded one (such as one with a
//! full disk) is tried after the healthy ones, and a silent one is tried last. If a worker goes silent before the first row
//! arrives, the query is also sent to the next worker and the first response wins. After the first row, silence fails the
//! query.

mod recent_notes;
pub mod result_parts;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use arrow::error::ArrowError;
use arrow_flight::flight_service_client::FlightServiceClient;
use arrow_flight::{Action, FlightData, FlightDescriptor, IpcMessage, Ticket};
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use prost::Message;
use stevedore_proto::internal::QueryFacts;
use stevedore_proto::{MAX_MESSAGE_BYTES, v1};
use stevedore_server::tls::Role;
use stevedore_status::{BearerToken, error_of_status, query_notes};
use stevedore_types::diagnostic::Note;
use stevedore_types::ids::WorkerId;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::time::Instant;
use tonic::Status;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use uuid::Uuid;

use self::recent_notes::{Asker, RecentNotes};
use self::result_parts::{ResultPart, ResultParts};
use crate::node_stats::Queries;
use crate::peers::Peers;
use crate::replica::Replica;
use crate::security::flight_tokens::FlightTokens;
use crate::workers::Workers;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CACHE_TTL: Duration = Duration::from_millis(500);
/// How long a query waits for a first worker to appear.
const WAIT_FOR_WORKERS: Duration = Duration::from_secs(10);
/// A worker whose last heartbeat is this much older than another worker's has missed a heartbeat, and counts as silent.
const SILENT_FOR_MS: i64 = 2_000;
/// How often to check whether a worker has gone silent, while waiting for its response.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A connection with pending requests is pinged at this interval, and closed if there is no response.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes in flight across all results of one worker; each result has at most 2 MiB. With HTTP/2's usual 5 MiB, three
/// paused clients would block every other query.
const CONNECTION_WINDOW: u32 = 1 << 30;
/// With the default of 16 KiB, a batch of results takes dozens of system calls.
const FRAME_BYTES: u32 = 1 << 20;

pub struct WorkerDirectory {
    replica: Replica,
    peers: Arc<Peers>,
    sessions: Arc<Workers>,
    next: AtomicUsize,
    known: Mutex<Option<(Instant, Vec<v1::WorkerStatus>)>>,
    channels: Mutex<HashMap<String, Channel>>,
    tokens: FlightTokens,
    queries: Arc<Queries>,
    notes: Arc<RecentNotes>,
}

type WorkerClient = FlightServiceClient<InterceptedService<Channel, BearerToken>>;

impl WorkerDirectory {
    /// Uses this node's sessions while it is the leader, and its peers otherwise. The tokens give access to the workers' Flight
    /// services. Requests to workers are counted in `queries`.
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
            notes: Arc::default(),
            tokens,
            queries,
        })
    }

    /// Returns the number of workers in a group, and how many slices they can run concurrently.
    ///
    /// # Errors
    /// Unavailable if the leader cannot be reached.
    pub async fn size(&self, group: &WorkerGroup) -> Result<(usize, u32)> {
        let mut listed = self.listed().await?;
        listed.retain(|worker| is_of(worker, group));
        Ok((listed.len(), listed.iter().map(|worker| worker.slots).sum()))
    }

    /// The leader's list of workers.
    ///
    /// # Errors
    /// Unavailable if the leader cannot be reached.
    pub async fn listed(&self) -> Result<Vec<v1::WorkerStatus>> {
        if self.replica.is_leader() {
            return Ok(self.sessions.statuses());
        }
        if let Some((at, known)) = &*self.known.lock()
            && at.elapsed() < CACHE_TTL
        {
            return Ok(known.clone());
        }
        let leader = self.replica.leader().ok_or_else(|| Error::unavailable("the cluster has no leader"))?;
        let workers = self.peers.workers_of(leader).await;
        let workers = workers.map_err(|error| error.context("asking the leader for its workers"))?;
        *self.known.lock() = Some((Instant::now(), workers.clone()));
        Ok(workers)
    }

    /// Sends rows to a worker. Returns once the worker has received all of them.
    ///
    /// # Errors
    /// The worker's reason for rejecting them; unavailable if it cannot be reached.
    pub async fn put(
        &self,
        worker: &WorkerId,
        messages: impl Stream<Item = FlightData> + Send + 'static,
    ) -> Result<()> {
        // The cached entry may describe the worker's previous process, whose token is no longer valid.
        *self.known.lock() = None;
        let listed = self.listed().await?;
        let listed = listed.iter().find(|listed| listed.worker_id == worker.0);
        let listed = listed.ok_or_else(|| Error::unavailable(format!("worker '{worker}' disconnected")))?;
        let address = &listed.flight_address;
        let mut client = self.client(listed)?.max_encoding_message_size(usize::MAX);
        let put = async {
            let mut responses = client.do_put(messages).await?.into_inner();
            while responses.message().await?.is_some() {}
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
            .max_frame_size(FRAME_BYTES)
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

    /// Returns once a worker has gone silent.
    async fn silence(&self, worker: &str) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            // For a worker that has left the list, the connection is a better indicator.
            let listed = self.listed().await.unwrap_or_default();
            let newest = newest(&listed);
            if listed.iter().any(|listed| listed.worker_id == worker && is_silent(listed, newest)) {
                return;
            }
        }
    }

    /// Tries the workers of a group in order until one responds. `call` receives the worker's name. It must have no side
    /// effects, because several workers may execute it.
    async fn with_worker<T, F, Fut>(&self, group: &WorkerGroup, call: F) -> Result<T>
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
            let mut turns = in_preference_order(&listed, self.next.fetch_add(1, Ordering::Relaxed))
                .into_iter()
                .peekable();
            let mut asked = FuturesUnordered::new();
            while let Some(worker) = turns.next() {
                let address = &worker.flight_address;
                let response = call(self.client(worker)?, worker.worker_id.clone());
                asked.push(response.map(move |response| (address, response)));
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
                        Some((_, response)) => return response,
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

    /// Returns the columns of a query, which a worker of the group plans but does not run.
    ///
    /// # Errors
    /// Errors in the query; unavailable if there is no worker.
    pub async fn describe(&self, group: &WorkerGroup, spec: &v1::QuerySpec) -> Result<SchemaRef> {
        Ok(self.describe_with_parameters(group, spec).await?.0)
    }

    /// Like [`WorkerDirectory::describe`], but also returns the types of the query's parameters.
    pub async fn describe_with_parameters(
        &self,
        group: &WorkerGroup,
        spec: &v1::QuerySpec,
    ) -> Result<(SchemaRef, Vec<DataType>)> {
        let _under_way = self.queries.begin(group);
        let command = spec.encode_to_vec();
        self.with_worker(group, |mut client, worker| {
            let descriptor = FlightDescriptor::new_cmd(command.clone());
            async move {
                let info = client.get_flight_info(descriptor).await;
                let info = info.map_err(|status| of_worker(error_of_status(&status), &worker))?.into_inner();
                let wrong =
                    |e: ArrowError| Error::internal(format!("a worker returned an invalid schema: {e}"));
                // Workers of other versions do not report parameters.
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

    /// Returns what a worker learns when it resolves a query.
    ///
    /// # Errors
    /// Errors in the query; unavailable if there is no worker.
    pub async fn query_facts(&self, group: &WorkerGroup, spec: &v1::QuerySpec) -> Result<QueryFacts> {
        let _under_way = self.queries.begin(group);
        let action = Action::new(QueryFacts::ACTION, spec.encode_to_vec());
        self.with_worker(group, |mut client, worker| {
            let action = action.clone();
            async move {
                let result = async { client.do_action(action).await?.into_inner().message().await };
                let result = result.await.map_err(|status| of_worker(error_of_status(&status), &worker))?;
                let result =
                    result.ok_or_else(|| Error::internal("a worker returned no facts for a query"))?;
                QueryFacts::decode(result.body)
                    .map_err(|e| Error::internal(format!("a worker returned invalid facts for a query: {e}")))
            }
        })
        .await
    }

    /// Runs a query on a worker of the group.
    ///
    /// # Errors
    /// Errors in the query; unavailable if there is no worker. Later failures are items of the stream.
    pub async fn run(
        &self,
        group: &WorkerGroup,
        spec: &v1::QuerySpec,
    ) -> Result<(SchemaRef, BoxStream<'static, Result<RecordBatch>>)> {
        let (schema, parts) = self.run_noting(group, spec, &Arc::default(), None).await?;
        Ok((Arc::clone(&schema), result_parts::decode(schema, parts)))
    }

    /// Keeps the notes of a statement that has neither a job nor a query, for [`Self::take_notes`].
    pub fn put_notes(&self, statement: Uuid, user: &str, notes: Vec<Note>) {
        self.notes.put(&(statement, user.to_owned()), notes);
    }

    /// The notes of a query whose last row has been read.
    pub fn take_notes(&self, statement: Uuid, user: &str) -> Vec<Note> {
        self.notes.take(statement, user).unwrap_or_default()
    }

    /// Like [`WorkerDirectory::run`], but leaves the rows encoded, and records the progress and the notes that the worker
    /// reports.
    pub async fn run_noting(
        &self,
        group: &WorkerGroup,
        spec: &v1::QuerySpec,
        progress: &Arc<Mutex<v1::Progress>>,
        asker: Option<Asker>,
    ) -> Result<(SchemaRef, ResultParts)> {
        let in_flight = self.queries.begin(group);
        let ticket = Ticket::new(spec.encode_to_vec());
        let (schema, parts) = self
            .with_worker(group, |mut client, worker| {
                let (ticket, progress) = (ticket.clone(), Arc::clone(progress));
                let (recent, asker) = (Arc::clone(&self.notes), asker.clone());
                async move {
                    let failure = move |status: Status| of_worker(error_of_status(&status), &worker);
                    let data = client.do_get(ticket).await.map_err(&failure)?.into_inner();
                    let data = data.try_filter(move |message| {
                        let is_progress = message.data_header.is_empty();
                        let found = v1::QueryNotes::decode(&*message.app_metadata).unwrap_or_default();
                        if let Some(asker) = asker.as_ref().filter(|_| !found.notes.is_empty()) {
                            recent.put(asker, query_notes::shown(&found));
                        } else if is_progress
                            && let Ok(reported) = v1::Progress::decode(&*message.app_metadata)
                        {
                            *progress.lock() = reported;
                        }
                        std::future::ready(!is_progress)
                    });
                    let mut messages = data.map_err(failure).boxed();
                    let Some(header) = messages.try_next().await? else {
                        return Err(Error::internal("a worker returned a query result without a schema"));
                    };
                    let schema = Schema::try_from(&header)
                        .map_err(|e| Error::internal(format!("a worker returned an invalid schema: {e}")))?;
                    // Another worker may be tried until the first batch has arrived.
                    let first = messages.try_next().await?;
                    let messages = futures::stream::iter(first.map(Ok)).chain(messages);
                    Ok((Arc::new(schema), messages.map_ok(ResultPart::Encoded).boxed()))
                }
            })
            .await?;
        // The query counts as running until its stream is fully read or dropped.
        let parts = parts.inspect(move |_| {
            let _ = &in_flight;
        });
        Ok((schema, parts.boxed()))
    }
}

/// Whether to try another worker: this one is unreachable, or has restarted since it was listed.
fn is_passed_over(error: &Error) -> bool {
    error.kind() == ErrorKind::Unavailable
        || error.kind() == ErrorKind::PermissionDenied && error.is_retryable()
}

/// The order in which workers are tried: healthy ones starting at `first`, then degraded ones, then those that are stopping
/// or silent.
fn in_preference_order(workers: &[v1::WorkerStatus], first: usize) -> Vec<&v1::WorkerStatus> {
    let newest = newest(workers);
    let (silent, heard): (Vec<_>, Vec<_>) =
        workers.iter().partition(|worker| worker.stopping || is_silent(worker, newest));
    let (troubled, mut order): (Vec<_>, Vec<_>) =
        heard.into_iter().partition(|worker| !worker.trouble.is_empty());
    let count = order.len().max(1);
    order.rotate_left(first % count);
    order.into_iter().chain(troubled).chain(silent).collect()
}

/// The time of the most recent heartbeat from any of the workers.
fn newest(workers: &[v1::WorkerStatus]) -> i64 {
    workers.iter().map(|worker| worker.last_heartbeat_ms).max().unwrap_or_default()
}

fn is_silent(worker: &v1::WorkerStatus, newest: i64) -> bool {
    !worker.connected || newest.saturating_sub(worker.last_heartbeat_ms) > SILENT_FOR_MS
}

/// Adapts the error of a read-only request. A broken connection leaves no outcome in doubt, and another worker may have the
/// resource that is exhausted on this one.
fn of_worker(error: Error, worker: &str) -> Error {
    match error.kind() {
        ErrorKind::ResourceExhausted => error.context(format!("worker '{worker}'")),
        ErrorKind::OutcomeUnknown => {
            Error::unavailable(format!("the connection to worker '{worker}' broke: {}", error.message()))
        }
        _ => error,
    }
}

/// The group of a listed worker.
pub fn group_of(worker: &v1::WorkerStatus) -> WorkerGroup {
    // The leader checked the name when the worker registered.
    WorkerGroup::of_message(&worker.group).unwrap_or_default()
}

fn is_of(worker: &v1::WorkerStatus, group: &WorkerGroup) -> bool {
    group_of(worker) == *group
}

/// The error for a group that has no connected worker.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_rotate_with_degraded_and_unresponsive_ones_last() {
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
            in_preference_order(&workers, first)
                .into_iter()
                .map(|worker| worker.flight_address.as_str())
                .collect()
        };
        assert_eq!(order(0), ["a", "b", "full", "frozen", "gone"]);
        assert_eq!(order(3), ["b", "a", "full", "frozen", "gone"]);
        assert!(in_preference_order(&[], 1).is_empty());
    }
}
