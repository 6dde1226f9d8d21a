//! Authentication for the client port: the caller is identified before any service sees the call.
//!
//! The layer wraps the whole server, so new services are covered automatically. Only health checks and reflection, which expose
//! no data, are open to everyone.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http::header::AUTHORIZATION;
use http::{Extensions, Request, Response};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::audit::{AuditLog, Entry, calling_from};
use stevedore_cluster::security::sign_in::{Caller, SignIn, basic_text, known_user};
use stevedore_server::remote::Remote;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::view::ReadView;
use stevedore_status::status_of;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, ErrorKind, Result};
use tonic::body::Body;
use tower::{Layer, Service};

/// Services that need no authentication.
const OPEN: [&str; 2] = ["/grpc.health.v1.Health/", "/grpc.reflection."];

/// The call with which a client begins a session.
const HANDSHAKE: &str = "/arrow.flight.protocol.FlightService/Handshake";

/// Authenticates callers and records this in the audit log.
#[derive(Clone)]
pub struct Authenticator {
    /// Verifies credentials.
    pub sign_in: Arc<SignIn>,
    pub audit: AuditLog,
    /// The state that holds the user accounts.
    pub replica: Replica,
    /// Whether every operating-system account may use a loopback port while the cluster has no users.
    pub is_insecure: bool,
}

impl Authenticator {
    /// Identifies the caller from the `authorization` header.
    ///
    /// # Errors
    /// Unauthenticated; unavailable; permission denied for another operating-system account.
    pub(crate) async fn authenticate(
        &self,
        shown: Option<&str>,
        remote: &Remote,
        begins_session: bool,
    ) -> Result<Caller> {
        let from = Some(remote.address.ip());
        let caller = self.sign_in.caller(shown, from).await;
        match (&caller, shown) {
            (Ok(Caller::Anybody), _) if !self.is_insecure && remote.is_loopback() => {
                let hint = "connect as such an account, let it run CREATE USER and then sign in, or start the server \
                            with --insecure";
                remote.check_account().map_err(|error| error.hint(hint))?;
            }
            (Ok(Caller::User { name, session: None, .. }), _) => {
                self.audit.signed_in(name, from, begins_session);
            }
            (Err(error), Some(shown)) if error.kind() == ErrorKind::Unauthenticated => {
                let user = self.user_named_by(shown);
                self.audit.sign_in_failed(user.as_deref(), from, error);
            }
            _ => {}
        }
        caller
    }

    /// The user named in a header, if that user exists.
    fn user_named_by(&self, shown: &str) -> Option<String> {
        let text = basic_text(shown.trim().split_once(' ')?.1)?;
        let (name, _) = text.split_once(':')?;
        known_user(&*self.replica.local(), name).ok().flatten().map(|user| user.name)
    }
}

/// A layer that adds authentication to services.
#[derive(Clone)]
pub struct AuthLayer(pub Authenticator);

/// A service that requires authentication.
#[derive(Clone)]
pub struct AuthService<S> {
    authenticator: Authenticator,
    inner: S,
}

impl<S> Layer<S> for AuthLayer {
    type Service = AuthService<S>;

    fn layer(&self, inner: S) -> AuthService<S> {
        AuthService { authenticator: self.0.clone(), inner }
    }
}

impl<S> Service<Request<Body>> for AuthService<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, std::result::Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<std::result::Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        // The call must go to the instance that was polled for readiness.
        let next = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, next);
        let authenticator = self.authenticator.clone();
        Box::pin(async move {
            if OPEN.iter().any(|open| request.uri().path().starts_with(open)) {
                return inner.call(request).await;
            }
            let shown =
                request.headers().get(AUTHORIZATION).map(|value| value.to_str().unwrap_or("?").to_owned());
            let Some(remote) = request.extensions().get::<Remote>().cloned() else {
                return Ok(status_of(Error::internal("a call has no connection")).into_http());
            };
            let begins_session = request.uri().path() == HANDSHAKE;
            let caller = match authenticator.authenticate(shown.as_deref(), &remote, begins_session).await {
                Ok(caller) => caller,
                Err(error) => return Ok(status_of(error).into_http()),
            };
            let renewed = match &caller {
                Caller::User { session: Some(session), .. } => authenticator.sign_in.renewed(session),
                _ => None,
            };
            request.extensions_mut().insert(caller);
            let mut response = calling_from(Some(remote.address.ip()), inner.call(request)).await?;
            if let Some(token) = renewed.and_then(|token| format!("Bearer {token}").parse().ok()) {
                response.headers_mut().entry(AUTHORIZATION).or_insert(token);
            }
            Ok(response)
        })
    }
}

/// The authenticated caller. A call that did not pass through authentication is anonymous.
pub(crate) fn caller_of(extensions: &Extensions) -> Caller {
    extensions.get().cloned().unwrap_or(Caller::Anybody)
}

/// Rejects cluster administration calls unless the caller has SUPER in `view`.
///
/// # Errors
/// Unauthenticated; permission denied.
pub(crate) fn require_super(view: Arc<dyn ReadView>, caller: &Caller, entry: &mut Entry) -> Result<()> {
    let rights = Rights::of(view, &caller.who())?;
    entry.role(rights.current_role());
    if rights.may(Privilege::Super, &Object::Everything)? {
        return Ok(());
    }
    Err(Error::denied(format!("{} may not administer the cluster: SUPER is required", rights.shown()))
        .hint("an administrator can run GRANT SUPER ON *.* TO ROLE …"))
}
