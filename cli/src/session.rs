//! A client's session. Sends its token with each call and adopts the newer tokens that responses carry.
//!
//! A token is valid for a day, and the server renews it after half a day, so an idle client makes periodic keepalive calls. If
//! the session ends anyway (the machine slept, or the password changed), the client signs in again. The call that discovered
//! this fails, because session state such as the current database is lost.

use std::fmt;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use arrow_flight::flight_service_client::FlightServiceClient;
use arrow_flight::{Action, HandshakeRequest};
use futures::future::BoxFuture;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Request, Response, StatusCode};
use parking_lot::RwLock;
use stevedore_api::sessions::INHERITED_SESSION;
use stevedore_status::status_of;
use stevedore_types::{Error, ErrorKind};
use tonic::body::Body;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{self, Channel};
use tonic::{Code, Status};
use tower::Service;

/// A token is renewed only in the second half of its day, so this must be less than 12 hours.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(4 * 3_600);

struct Kept {
    channel: Channel,
    /// The token sent with each call.
    token: RwLock<HeaderValue>,
    /// The credentials for starting a new session. `None` if no user signed in.
    credentials: Option<MetadataValue<Ascii>>,
    /// Held while signing in again.
    turn: tokio::sync::Mutex<()>,
}

/// A channel whose calls all belong to one session.
#[derive(Clone)]
pub struct Session {
    channel: Channel,
    kept: Arc<Kept>,
    /// The value of the header [`INHERITED_SESSION`].
    pub(crate) inherited: Option<HeaderValue>,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Session")
    }
}

/// Starts a session with the user's credentials and returns its token.
pub(crate) async fn handshake(
    channel: &Channel,
    credentials: &MetadataValue<Ascii>,
) -> std::result::Result<HeaderValue, Status> {
    let mut request = tonic::Request::new(futures::stream::iter([HandshakeRequest::default()]));
    request.metadata_mut().insert("authorization", credentials.clone());
    let answer = FlightServiceClient::new(channel.clone()).handshake(request).await?;
    let headers = answer.metadata().clone().into_headers();
    if let Some(token) = headers.get(AUTHORIZATION) {
        return Ok(sensitive(token));
    }
    let is_grpc =
        headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    Err(if is_grpc { Status::internal("the server returned no token") } else { wrong_port() })
}

fn wrong_port() -> Status {
    let error =
        Error::new(ErrorKind::Unsupported, "the address is not a client port; it may be the web console's");
    status_of(error.hint("use the client port, which is 8900 by default: --addr grpc://HOST:8900"))
}

fn sensitive(token: &HeaderValue) -> HeaderValue {
    let mut token = token.clone();
    token.set_sensitive(true);
    token
}

impl Kept {
    /// Signs in again after the server rejected this token. Returns whether there is a new session.
    async fn renew(&self, refused: &HeaderValue) -> bool {
        let Some(credentials) = &self.credentials else { return false };
        let _turn = self.turn.lock().await;
        if *self.token.read() != *refused {
            return true;
        }
        match handshake(&self.channel, credentials).await {
            Ok(token) => {
                *self.token.write() = token;
                true
            }
            Err(status) => {
                tracing::debug!(%status, "signing in again failed");
                false
            }
        }
    }
}

/// Makes periodic keepalive calls until the session is dropped.
async fn keep(session: Weak<Kept>) {
    loop {
        tokio::time::sleep(KEEPALIVE_INTERVAL).await;
        let Some(kept) = session.upgrade() else { return };
        let session = Session { channel: kept.channel.clone(), kept, inherited: None };
        let call = Action { r#type: "GetSessionOptions".to_owned(), body: Default::default() };
        if let Err(status) = FlightServiceClient::new(session).do_action(call).await {
            tracing::debug!(%status, "session keepalive failed");
        }
    }
}

impl Session {
    /// Creates a session from a token. With `credentials`, the client signs in again when the session ends.
    pub(crate) fn new(
        channel: Channel,
        token: &HeaderValue,
        credentials: Option<MetadataValue<Ascii>>,
    ) -> Self {
        let has_user = credentials.is_some();
        let kept = Arc::new(Kept {
            channel: channel.clone(),
            token: RwLock::new(sensitive(token)),
            credentials,
            turn: tokio::sync::Mutex::default(),
        });
        if has_user {
            tokio::spawn(keep(Arc::downgrade(&kept)));
        }
        Self { channel, kept, inherited: None }
    }

    pub(crate) fn credentials(&self) -> Option<&MetadataValue<Ascii>> {
        self.kept.credentials.as_ref()
    }

    /// The underlying channel, without the session's token.
    pub(crate) fn channel(&self) -> &Channel {
        &self.channel
    }
}

fn ended() -> Error {
    Error::unauthenticated("the session expired, and you were signed in to a new one")
        .hint("run the statement again; the effects of USE and SET were reset")
}

impl Service<Request<Body>> for Session {
    type Response = Response<Body>;
    type Error = transport::Error;
    type Future = BoxFuture<'static, std::result::Result<Response<Body>, transport::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<std::result::Result<(), transport::Error>> {
        self.channel.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let shown = self.kept.token.read().clone();
        request.headers_mut().insert(AUTHORIZATION, shown.clone());
        if let Some(inherited) = &self.inherited {
            request.headers_mut().insert(INHERITED_SESSION, inherited.clone());
        }
        let (answer, kept) = (self.channel.call(request), self.kept.clone());
        Box::pin(async move {
            let answer = answer.await?;
            if answer.status() == StatusCode::NOT_FOUND {
                return Ok(wrong_port().into_http());
            }
            if let Some(newer) = answer.headers().get(AUTHORIZATION) {
                *kept.token.write() = sensitive(newer);
            }
            let is_refused = Status::from_header_map(answer.headers())
                .is_some_and(|status| status.code() == Code::Unauthenticated);
            if is_refused && kept.renew(&shown).await {
                return Ok(status_of(ended()).into_http());
            }
            Ok(answer)
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::convert::Infallible;
    use std::future::{Ready, poll_fn, ready};

    use stevedore_status::port::Incoming;
    use tonic::server::NamedService;
    use tonic::transport::{Endpoint, Server};

    use super::*;

    /// Records the token of each call and responds with a newer one.
    #[derive(Clone, Default)]
    struct Renewing(Arc<RwLock<Vec<HeaderValue>>>);

    impl NamedService for Renewing {
        const NAME: &'static str = "renewing";
    }

    impl Service<Request<Body>> for Renewing {
        type Response = Response<Body>;
        type Error = Infallible;
        type Future = Ready<std::result::Result<Response<Body>, Infallible>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::result::Result<(), Infallible>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, request: Request<Body>) -> Self::Future {
            let mut shown = self.0.write();
            shown.push(request.headers()[AUTHORIZATION].clone());
            let newer = format!("Bearer {}", shown.len());
            let answer = Response::builder().header(AUTHORIZATION, newer).header("grpc-status", "0");
            ready(Ok(answer.body(Body::empty()).unwrap()))
        }
    }

    #[tokio::test]
    async fn the_newest_token_is_shown() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let service = Renewing::default();
        let server = Server::builder().add_service(service.clone());
        tokio::spawn(server.serve_with_incoming(Incoming::new(listener, None).unwrap()));
        let channel = Endpoint::from_shared(address).unwrap().connect_lazy();
        let session = Session::new(channel, &HeaderValue::from_static("Bearer 0"), None);
        for _ in 0..3 {
            // A clone shares the session.
            let mut session = session.clone();
            poll_fn(|cx| session.poll_ready(cx)).await.unwrap();
            session.call(Request::builder().uri("/renewing/x").body(Body::empty()).unwrap()).await.unwrap();
        }
        assert_eq!(*service.0.read(), ["Bearer 0", "Bearer 1", "Bearer 2"]);
    }
}
