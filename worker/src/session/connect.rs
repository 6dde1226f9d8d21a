//! Finds the leading coordinator and opens a session with it.

use std::time::Duration;

use futures::future::select_all;
use stevedore_proto::MAX_MESSAGE_BYTES;
use stevedore_proto::v1::coordinator_message::Message as FromCoordinator;
use stevedore_proto::v1::worker_message::Message as ToCoordinator;
use stevedore_proto::v1::worker_service_client::WorkerServiceClient;
use stevedore_proto::v1::{CoordinatorMessage, Register, WorkerMessage};
use stevedore_server::tls::Role;
use stevedore_status::{Dialer, error_of_status};
use stevedore_types::backoff::Backoff;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use super::{OUTBOX, message_of};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The keepalive interval. A connection that does not respond is dropped, because its coordinator is unreachable.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(3)).with_jitter();

/// An open session.
pub(super) struct Connection {
    pub(super) incoming: Streaming<CoordinatorMessage>,
    pub(super) outgoing: mpsc::Sender<WorkerMessage>,
    pub(super) heartbeat_interval: Duration,
    pub(super) lease: Duration,
    pub(super) flight_token: String,
}

/// A coordinator's response to the registration.
enum RegistrationResponse {
    Registered(Box<Connection>),
    /// Contains the leader's address, if known.
    NotLeader(Option<String>),
}

/// The configured coordinators, one of which is the leader.
pub(super) struct Coordinators {
    addresses: Vec<String>,
    dialer: Dialer,
}

impl Coordinators {
    pub(super) fn new(addresses: &[String], dialer: &Dialer) -> Result<Self> {
        if addresses.is_empty() {
            return Err(Error::invalid("a worker needs the address of at least one coordinator"));
        }
        for address in addresses {
            dialer.endpoint(address)?;
        }
        Ok(Self { addresses: addresses.to_vec(), dialer: dialer.clone() })
    }

    /// Tries all coordinators concurrently until the leader accepts the registration, so that a hung coordinator causes no
    /// delay.
    pub(super) async fn connect(&self, register: &Register) -> Connection {
        let asked = self.addresses.iter().map(|address| Box::pin(self.ask(address, register)));
        let (connection, ..) = select_all(asked).await;
        connection
    }

    async fn ask(&self, address: &str, register: &Register) -> Connection {
        let since = Instant::now();
        loop {
            sleep(pause(since.elapsed())).await;
            let mut answer = open(&self.dialer, address, register).await;
            if let Ok(RegistrationResponse::NotLeader(Some(leader))) = &answer
                && !self.addresses.contains(leader)
            {
                // A single configured address may front all coordinators.
                answer = open(&self.dialer, leader, register).await;
            }
            match answer {
                Ok(RegistrationResponse::Registered(connection)) => return *connection,
                Ok(RegistrationResponse::NotLeader(_)) => {}
                Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::OutcomeUnknown) => {
                    tracing::debug!(address, %error, "no session with this coordinator yet");
                }
                // This is all that the worker sees when its certificate is rejected.
                Err(error) if error.kind() == ErrorKind::Cancelled && self.dialer.has_tls() => {
                    tracing::warn!(
                        address,
                        "a coordinator closed the connection immediately: check its log to see whether it \
                         rejected this worker's certificate"
                    )
                }
                Err(error) => tracing::warn!(address, %error, "a coordinator rejected the registration"),
            }
        }
    }
}

/// The delay before the next attempt. It grows with the time since the last session, and has jitter so that the workers of a
/// cluster do not all reconnect at once.
fn pause(without_session: Duration) -> Duration {
    BACKOFF.proportional(without_session, 8)
}

async fn open(dialer: &Dialer, address: &str, register: &Register) -> Result<RegistrationResponse> {
    let endpoint = dialer
        .endpoint(address)?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true);
    let channel = dialer.channel(Role::Coordinator, &endpoint);
    let mut client = WorkerServiceClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let (outgoing, messages) = mpsc::channel(OUTBOX);
    let first = message_of(ToCoordinator::Register(register.clone()));
    outgoing.send(first).await.map_err(|_| Error::internal("a new session was closed"))?;
    let answer = async {
        let failed = |status: Status| match status.code() {
            // Distinguish this from other connection failures, because it is how a rejected certificate appears.
            Code::Cancelled if dialer.has_tls() => Error::cancelled(status.message()),
            _ => error_of_status(&status),
        };
        let mut incoming =
            client.session(dialer.request(ReceiverStream::new(messages))).await.map_err(failed)?.into_inner();
        let first = incoming.message().await.map_err(|e| error_of_status(&e))?;
        Ok::<_, Error>((incoming, first.and_then(|first| first.message)))
    };
    let (incoming, first) = tokio::time::timeout(CONNECT_TIMEOUT, answer)
        .await
        .map_err(|_| Error::unavailable("no response to the registration"))??;
    match first {
        Some(FromCoordinator::Registered(registered)) => {
            Ok(RegistrationResponse::Registered(Box::new(Connection {
                incoming,
                outgoing,
                heartbeat_interval: Duration::from_millis(registered.heartbeat_interval_ms.max(10)),
                lease: Duration::from_millis(registered.lease_ms.max(100)),
                flight_token: registered.flight_token,
            })))
        }
        Some(FromCoordinator::NotLeader(hint)) => Ok(RegistrationResponse::NotLeader(
            Some(hint.leader_address).filter(|address| !address.is_empty()),
        )),
        _ => Err(Error::unavailable("the coordinator did not respond to the registration")),
    }
}
