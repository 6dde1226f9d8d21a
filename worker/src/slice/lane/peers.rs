//! Calls to other workers, over connections that are kept between tasks.

use std::collections::HashMap;
use std::future::ready;
use std::time::{Duration, Instant};

use arrow_flight::FlightData;
use arrow_flight::flight_service_client::FlightServiceClient;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use stevedore_proto::MAX_MESSAGE_BYTES;
use stevedore_proto::v1::{FetchRows, LaneOutput, LaneTask, WorkerPeer};
use stevedore_server::tls::Role;
use stevedore_status::{BearerToken, Dialer, error_of_status};
use stevedore_types::Result;
use stevedore_types::secret::Secret;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

use super::flight_data::{self, Decoder, FETCH, RUN};
use super::output::IpcStream;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const KEPT_FOR: Duration = Duration::from_secs(60);
/// Flow control windows that keep data moving when a round trip takes tens of milliseconds.
const STREAM_WINDOW: u32 = 8 << 20;
const CONNECTION_WINDOW: u32 = 32 << 20;
const FRAME_BYTES: u32 = 1 << 20;

pub(super) type Connection = InterceptedService<Channel, BearerToken>;
type Messages<T> = BoxStream<'static, Result<T>>;

/// Channels by address, each with its last use.
#[derive(Debug, Default)]
pub(in crate::slice) struct Peers(Mutex<HashMap<String, (Channel, Instant)>>);

impl Peers {
    /// A call fails once the peer has been silent for about `lease_ms`.
    ///
    /// # Errors
    /// The address or the token is malformed.
    pub(in crate::slice) fn get(&self, dialer: &Dialer, peer: &WorkerPeer, lease_ms: u64) -> Result<Peer> {
        let mut channels = self.0.lock();
        channels.retain(|_, (_, used)| used.elapsed() < KEPT_FOR);
        let channel = match channels.remove(&peer.address) {
            Some((channel, _)) => channel,
            None => {
                let silence = Duration::from_millis((lease_ms / 2).max(500));
                let endpoint = dialer
                    .endpoint(&peer.address)?
                    .connect_timeout(CONNECT_TIMEOUT)
                    .initial_stream_window_size(STREAM_WINDOW)
                    .initial_connection_window_size(CONNECTION_WINDOW)
                    .max_frame_size(FRAME_BYTES)
                    .http2_keep_alive_interval(silence)
                    .keep_alive_timeout(silence)
                    .keep_alive_while_idle(true);
                dialer.channel(Role::Worker, &endpoint)
            }
        };
        channels.insert(peer.address.clone(), (channel.clone(), Instant::now()));
        Ok(Peer(InterceptedService::new(channel, BearerToken::new(&Secret::new(peer.token.clone()))?)))
    }
}

pub(in crate::slice) struct Peer(Connection);

impl Peer {
    /// Runs a task. The rows that it retains are freed when the stream is dropped.
    pub(in crate::slice) async fn run(&self, task: LaneTask) -> Result<Messages<LaneOutput>> {
        self.exchange(flight_data::request(RUN, &task), Decoder::output).await
    }

    /// Returns one bucket of retained rows.
    pub(in crate::slice) async fn fetch(&self, request: &FetchRows) -> Result<Messages<IpcStream>> {
        self.exchange(flight_data::request(FETCH, request), Decoder::rows).await
    }

    async fn exchange<T: Send + 'static>(
        &self,
        request: FlightData,
        decode: fn(&mut Decoder, FlightData) -> Result<Option<T>>,
    ) -> Result<Messages<T>> {
        let mut client = FlightServiceClient::new(self.0.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let response =
            client.do_exchange(stream::iter([request])).await.map_err(|status| error_of_status(&status))?;
        let messages = response.into_inner().map_err(|status| error_of_status(&status));
        let mut decoder = Decoder::default();
        Ok(messages.try_filter_map(move |message| ready(decode(&mut decoder, message))).boxed())
    }
}
