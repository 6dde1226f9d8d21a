//! Connections to other workers, kept between tasks.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use stevedore_proto::MAX_MESSAGE_BYTES;
use stevedore_proto::v1::WorkerPeer;
use stevedore_proto::v1::lane_service_client::LaneServiceClient;
use stevedore_server::tls::Role;
use stevedore_status::{BearerToken, Dialer};
use stevedore_types::Result;
use stevedore_types::secret::Secret;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const KEPT_FOR: Duration = Duration::from_secs(60);
/// Flow control windows that keep data moving when a round trip takes tens of milliseconds.
const STREAM_WINDOW: u32 = 8 << 20;
const CONNECTION_WINDOW: u32 = 32 << 20;
const FRAME_BYTES: u32 = 1 << 20;

pub(super) type LaneClient = LaneServiceClient<InterceptedService<Channel, BearerToken>>;

/// Channels by address, each with its last use.
#[derive(Debug, Default)]
pub(super) struct Peers(Mutex<HashMap<String, (Channel, Instant)>>);

impl Peers {
    /// A call fails once the peer has been silent for about `lease_ms`.
    ///
    /// # Errors
    /// The address or the token is malformed.
    pub(super) fn client(&self, dialer: &Dialer, peer: &WorkerPeer, lease_ms: u64) -> Result<LaneClient> {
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
        Ok(LaneServiceClient::with_interceptor(channel, BearerToken::new(&Secret::new(peer.token.clone()))?)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES))
    }
}
