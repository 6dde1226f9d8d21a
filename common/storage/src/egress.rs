//! The egress policy, which restricts the addresses of stores, and the HTTP client that enforces it.
//!
//! A custom resolver drops addresses that the policy blocks, so the client connects only to addresses that were checked. Hosts
//! given as IP addresses are checked before every request. Only the operator's explicit [`Network`] settings select a proxy,
//! never HTTP_PROXY. A connection is attempted three times within about ten seconds. Requests to a busy store
//! are retried at the pace it asks for (`retry.rs`). Upload timeouts grow with the size, to allow for slow links.

mod network;
mod private_endpoints;

use std::error::Error as StdError;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use http::HeaderValue;
use http::header::{ACCEPT_ENCODING, CONTENT_LENGTH};
pub use network::Network;
pub(crate) use network::connection_hint;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use stevedore_types::backoff::Backoff;
use stevedore_types::error::{Error, Result};

pub use super::error_chain::root_cause;
use super::error_chain::{carried, find_source};
use super::listing_response;
use super::response_document::{Document, MissingDocument};
use super::retry::{Attempts, Failure};
use super::service::{Service, ServiceError};
use crate::reply::{MAX_BODY_BYTES, read_body, read_error};
use crate::throttling::Turns;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);
const READ_TIMEOUT: Duration = Duration::from_secs(20);
const TIMEOUT: Timeouts = Timeouts { answer: READ_TIMEOUT, slowest_line: 32 << 10 };
const CONNECT_ATTEMPTS: u32 = 3;

/// Timeouts for `object_store` requests.
#[derive(Debug, Clone, Copy)]
struct Timeouts {
    /// Maximum time from the end of a request to its response, and between two chunks of the response.
    answer: Duration,
    /// Uploads get one extra second per this many bytes.
    slowest_line: usize,
}

/// Restricts the addresses at which network stores may be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct EgressPolicy {
    /// Whether loopback, private, link-local and similar addresses are allowed.
    pub allow_private_network: bool,
}

/// The policy blocked a host. A separate type, so that it can be found in the source chain of a library's error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EgressRefused {
    pub(crate) host: String,
}

impl fmt::Display for EgressRefused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the host '{}' is in a private or reserved network, which the egress policy blocks",
            self.host
        )
    }
}

impl StdError for EgressRefused {}

impl From<EgressRefused> for Error {
    fn from(refused: EgressRefused) -> Self {
        Self::denied(refused.to_string()).hint("an operator can list it in --private-endpoints on every coordinator and worker, or allow all such \
             addresses with --allow-private-network")
    }
}

/// The policy's error, if it is why a request of [`EgressPolicy::client`] failed.
pub fn denial(error: &reqwest::Error) -> Option<Error> {
    find_source::<EgressRefused>(error).map(|refused| refused.clone().into())
}

/// All attempts to connect failed.
#[derive(Debug)]
pub(crate) struct ConnectFailed(HttpError);

impl fmt::Display for ConnectFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cannot connect")
    }
}

impl StdError for ConnectFailed {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        Some(&self.0)
    }
}

/// A store was still busy when the retry budget ran out.
#[derive(Debug)]
pub(crate) struct StillBusy {
    pub(crate) last: ServiceError,
    pub(crate) spent: Duration,
}

impl fmt::Display for StillBusy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { last, spent } = self;
        write!(f, "kept returning {}{} for {} seconds", last.status, last.after(" "), spent.as_secs())
    }
}

impl StdError for StillBusy {}

impl EgressPolicy {
    /// Whether an address may be connected to.
    pub(crate) fn permits(self, ip: IpAddr) -> bool {
        self.allow_private_network || is_public(ip)
    }

    /// Also applies the operator's private endpoints.
    fn permits_host(self, host: &str, ip: IpAddr) -> bool {
        self.permits(ip) || network::private_endpoints().is_some_and(|endpoints| endpoints.permit(host, ip))
    }

    /// Checks a host as written in a URL. Host names pass here and are checked when they are resolved.
    pub(crate) fn check_host(self, host: &str) -> Result<(), EgressRefused> {
        let bare = host.trim_start_matches('[').trim_end_matches(']');
        match bare.parse::<IpAddr>() {
            Ok(ip) if !self.permits_host(host, ip) => Err(EgressRefused { host: bare.to_owned() }),
            _ => Ok(()),
        }
    }

    /// Checks the host of a URL before it is used with [`EgressPolicy::client`]. Host names pass here and are checked when they
    /// are resolved.
    ///
    /// # Errors
    /// Permission denied.
    pub fn check_url(self, url: &url::Url) -> Result<()> {
        Ok(self.check_host(url.host_str().unwrap_or_default())?)
    }

    /// Like [`EgressPolicy::check_target`], which cannot reach a private endpoint that is listed with a port.
    pub async fn check_request(self, url: &url::Url) -> Result<()> {
        self.check_destination(url.host_str().unwrap_or_default(), url.port_or_known_default()).await
    }

    async fn check_destination(self, host: &str, port: Option<u16>) -> Result<()> {
        self.check_endpoint(host, port)?;
        network::check_target(self, host).await
    }

    /// The addresses of a host that the policy allows, for a connection without HTTP and without a proxy.
    pub(crate) async fn resolve_allowed(self, host: &str, port: u16) -> Result<Vec<SocketAddr>> {
        self.check_endpoint(host, Some(port))?;
        let found =
            resolve(host.trim_matches(['[', ']'])).await.map_err(|e| Error::storage(e).retryable(true))?;
        let allowed = found.iter().map(SocketAddr::ip).filter(|ip| self.permits_host(host, *ip));
        let allowed: Vec<_> = allowed.map(|ip| SocketAddr::new(ip, port)).collect();
        if allowed.is_empty() {
            return Err(EgressRefused { host: host.to_owned() }.into());
        }
        Ok(allowed)
    }

    fn check_endpoint(self, host: &str, port: Option<u16>) -> Result<()> {
        self.check_host(host)?;
        let endpoints = network::private_endpoints().filter(|_| !self.allow_private_network);
        if endpoints.is_some_and(|endpoints| endpoints.exclude_port(host, port)) {
            let host = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
            return Err(EgressRefused { host }.into());
        }
        Ok(())
    }

    /// Builds a client that enforces the policy and does not follow redirects. The caller must pass the host of each request
    /// to [`EgressPolicy::check_target`].
    ///
    /// # Errors
    /// Internal, if the client cannot be built.
    pub fn client(self) -> Result<reqwest::Client> {
        self.client_with(|builder| builder.read_timeout(READ_TIMEOUT))
    }

    /// Builds a client that trusts the CAs in a PEM file in addition to the system's.
    ///
    /// # Errors
    /// Invalid input, if `authorities` does not contain valid certificates; internal, if the client cannot be built.
    pub fn client_trusting(self, authorities: &[u8]) -> Result<reqwest::Client> {
        let authorities = network::certificates(authorities)?;
        self.client_with(|builder| builder.read_timeout(READ_TIMEOUT).tls_certs_merge(authorities))
    }

    pub(crate) fn client_with(
        self,
        more: impl FnOnce(reqwest::ClientBuilder) -> reqwest::ClientBuilder,
    ) -> Result<reqwest::Client> {
        let builder = reqwest::Client::builder()
            .dns_resolver(Arc::new(PolicyResolver(self)))
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy()
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(Duration::from_secs(30))
            .tcp_keepalive(Duration::from_secs(30))
            .user_agent(concat!("stevedore/", env!("CARGO_PKG_VERSION")));
        more(network::configure(builder))
            .build()
            .map_err(|e| Error::internal(format!("building an HTTP client failed: {e}")))
    }
}

/// The IPv4 address that an IPv6 address stands for, or else the address itself.
fn embedded_v4(ip: IpAddr) -> IpAddr {
    let IpAddr::V6(v6) = ip else { return ip };
    match v6.segments() {
        [0, 0, 0, 0, 0, 0xffff | 0, high, low]
        | [0x64, 0xff9b, 0, 0, 0, 0, high, low]
        | [0x2002, high, low, ..] => Ipv4Addr::from(u32::from(high) << 16 | u32::from(low)).into(),
        _ => ip,
    }
}

fn is_public(ip: IpAddr) -> bool {
    match embedded_v4(ip) {
        IpAddr::V4(ip) => is_public_v4(ip),
        IpAddr::V6(ip) => is_public_v6(ip),
    }
}

fn is_public_v4(ip: Ipv4Addr) -> bool {
    let [a, b, c, _] = ip.octets();
    !(ip.is_unspecified()
        || ip.is_loopback()
        || ip.is_private()
        || ip.is_link_local()
        || ip.is_multicast()
        || ip.is_broadcast()
        || ip.is_documentation()
        || a == 0
        || a >= 240
        || (a == 100 && (64..128).contains(&b))
        || (a == 192 && b == 0 && c == 0)
        || (a == 198 && (b == 18 || b == 19)))
}

fn is_public_v6(ip: Ipv6Addr) -> bool {
    match ip.segments() {
        // Teredo, documentation, and everything outside global unicast: loopback, fe80::/10, fc00::/7, ff00::/8.
        [0x2001, 0, ..] | [0x2001, 0x0db8, ..] => false,
        [first, ..] => first & 0xe000 == 0x2000,
    }
}

async fn resolve(host: &str) -> Result<Vec<SocketAddr>, String> {
    let found = tokio::time::timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host((host, 0))).await;
    let found = found.map_err(|_| format!("resolving the name '{host}' timed out"))?;
    let found: Vec<_> = found.map_err(|e| format!("the name '{host}' does not resolve: {e}"))?.collect();
    if found.is_empty() {
        return Err(format!("the name '{host}' resolves to no address"));
    }
    Ok(found)
}

#[derive(Debug, Clone, Copy)]
struct PolicyResolver(EgressPolicy);

impl Resolve for PolicyResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let policy = self.0;
        Box::pin(async move {
            let host = name.as_str().to_owned();
            let mut allowed = resolve(&host).await?;
            allowed.retain(|address| policy.permits_host(&host, address.ip()) || network::is_proxy(&host));
            if allowed.is_empty() {
                return Err(Box::new(EgressRefused { host }) as Box<dyn StdError + Send + Sync>);
            }
            Ok(Box::new(allowed.into_iter()) as Addrs)
        })
    }
}

/// Provides `object_store` with a client that enforces the policy. Clones share the client.
#[derive(Debug, Clone)]
pub(crate) struct PolicyConnector {
    policy: EgressPolicy,
    /// Default for requests without an Accept-Encoding header.
    accept_encoding: HeaderValue,
    client: Arc<OnceLock<HttpClient>>,
}

impl PolicyConnector {
    pub(crate) fn new(policy: EgressPolicy) -> Self {
        Self { policy, accept_encoding: HeaderValue::from_static("identity"), client: Arc::default() }
    }

    pub(crate) fn client(&self) -> Result<HttpClient> {
        if let Some(client) = self.client.get() {
            return Ok(client.clone());
        }
        let service = PolicyService::new(self.policy, TIMEOUT, self.accept_encoding.clone())?;
        Ok(self.client.get_or_init(|| HttpClient::new(service)).clone())
    }

    /// For stores that would otherwise decompress gzip-encoded objects when serving them.
    pub(crate) fn with_gzip(self) -> Self {
        Self { accept_encoding: HeaderValue::from_static("gzip"), ..self }
    }
}

impl HttpConnector for PolicyConnector {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        self.client().map_err(carried)
    }
}

#[derive(Debug)]
struct PolicyService {
    policy: EgressPolicy,
    patience: Timeouts,
    client: reqwest::Client,
    /// Created lazily for the first large upload, because each client loads the system's certificates.
    uploads: OnceLock<reqwest::Client>,
    accept_encoding: HeaderValue,
    turns: Arc<Turns>,
}

impl PolicyService {
    fn new(policy: EgressPolicy, patience: Timeouts, accept_encoding: HeaderValue) -> Result<Self> {
        let client = policy.client_with(|builder| builder.read_timeout(patience.answer))?;
        Ok(Self {
            policy,
            patience,
            client,
            uploads: OnceLock::new(),
            accept_encoding,
            turns: Arc::default(),
        })
    }

    /// Returns the client for uploads. It has no read timeout, because nothing is read while a body is being sent.
    fn uploads(&self) -> Result<&reqwest::Client, HttpError> {
        if let Some(client) = self.uploads.get() {
            return Ok(client);
        }
        let client = self.policy.client_with(|builder| builder);
        let client = client.map_err(|e| HttpError::new(HttpErrorKind::Unknown, e))?;
        Ok(self.uploads.get_or_init(|| client))
    }

    /// Sends a request and records the time until the response starts.
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (method, started) = (request.method().to_string(), std::time::Instant::now());
        let answer = self.send_in_time(request).await;
        if answer.as_ref().is_ok_and(|answer| answer.status().is_success()) {
            self.turns.record_success();
        }
        let code = match &answer {
            Ok(answer) => answer.status().as_str().to_owned(),
            Err(_) => "none".to_owned(),
        };
        metrics::histogram!("stevedore_store_request_seconds", "method" => method, "code" => code)
            .record(started.elapsed());
        answer
    }

    async fn send_in_time(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let Timeouts { answer, slowest_line } = self.patience;
        let bytes = request.body().content_length();
        if bytes < slowest_line {
            return HttpService::call(&self.client, request).await;
        }
        let deadline = answer + Duration::from_secs((bytes / slowest_line) as u64);
        match tokio::time::timeout(deadline, HttpService::call(self.uploads()?, request)).await {
            Ok(answer) => answer,
            Err(late) => Err(HttpError::new(HttpErrorKind::Timeout, late)),
        }
    }
}

/// Reads a response with a success status. Returns the store's error if the body is not the expected document.
async fn read_document(
    expected: Document,
    request: &HttpRequest,
    answer: HttpResponse,
) -> Result<Result<HttpResponse, ServiceError>, HttpError> {
    let (mut head, body) = answer.into_parts();
    let mut body = read_body(body, MAX_BODY_BYTES).await?;
    if !expected.matches(&body) {
        let answer = HttpResponse::from_parts(head, body.into());
        return Ok(Err(read_error(Service::General, request, answer).await.0));
    }
    if expected == Document::Listing {
        body = listing_response::checked(body).map_err(|cut| HttpError::new(HttpErrorKind::Unknown, cut))?;
        head.headers.remove(CONTENT_LENGTH);
    }
    Ok(Ok(HttpResponse::from_parts(head, body.into())))
}

/// The library would read the response to a POST without a limit.
async fn bounded(answer: HttpResponse) -> Result<HttpResponse, HttpError> {
    let (head, body) = answer.into_parts();
    Ok(HttpResponse::from_parts(head, read_body(body, MAX_BODY_BYTES).await?.into()))
}

#[async_trait]
impl HttpService for PolicyService {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let uri = request.uri();
        let default_port = if uri.scheme_str() == Some("http") { 80 } else { 443 };
        let (host, port) = (uri.host().unwrap_or_default(), uri.port_u16().or(Some(default_port)));
        // `object_store` does not retry errors of kind `Unknown`.
        self.policy
            .check_destination(host, port)
            .await
            .map_err(|e| HttpError::new(HttpErrorKind::Unknown, e))?;
        let document = Document::expected_by(&request);
        request.headers_mut().entry(ACCEPT_ENCODING).or_insert_with(|| self.accept_encoding.clone());
        let (started, mut busy_attempts) = (std::time::Instant::now(), Attempts::default());
        let mut attempt = 1;
        loop {
            match self.send(request.clone()).await {
                Err(e) if find_source::<EgressRefused>(&e).is_some() => {
                    return Err(HttpError::new(HttpErrorKind::Unknown, ConnectFailed(e)));
                }
                Err(e) if e.kind() == HttpErrorKind::Connect || is_connect_timeout(&e) => {
                    if attempt >= CONNECT_ATTEMPTS {
                        return Err(HttpError::new(HttpErrorKind::Unknown, ConnectFailed(e)));
                    }
                    tokio::time::sleep(backoff(attempt)).await;
                    attempt += 1;
                }
                Ok(answer) if !answer.status().is_success() => {
                    let (last, answer) =
                        read_error(Service::of_request(request.headers()), &request, answer).await;
                    let Some(failure) = Failure::for_client(&last, request.method()) else {
                        return Ok(answer);
                    };
                    match busy_attempts.pause(failure, started.elapsed()) {
                        Some(pause) => self.turns.wait(failure, pause).await,
                        None if failure == Failure::Broken => return Ok(answer),
                        None => {
                            let error = StillBusy { last, spent: started.elapsed() };
                            return Err(HttpError::new(HttpErrorKind::Unknown, error));
                        }
                    }
                }
                Ok(answer) if let Some(expected) = document => {
                    let last = match read_document(expected, &request, answer).await? {
                        Ok(answer) => return Ok(answer),
                        Err(last) => last,
                    };
                    let failure = Failure::of_class(last.class, last.retry_after).unwrap_or(Failure::Broken);
                    let Some(pause) = busy_attempts.pause(failure, started.elapsed()) else {
                        return Err(HttpError::new(
                            HttpErrorKind::Unknown,
                            MissingDocument { expected, last },
                        ));
                    };
                    tokio::time::sleep(pause).await;
                }
                Ok(answer) if request.method() == http::Method::POST => return bounded(answer).await,
                other => return other,
            }
        }
    }
}

/// Returns the delay before the next attempt, with jitter.
pub(crate) fn backoff(attempt: u32) -> Duration {
    Backoff::new(Duration::from_millis(100), Duration::from_millis(3_200)).with_jitter().exponential(attempt)
}

fn is_connect_timeout(e: &HttpError) -> bool {
    find_source::<reqwest::Error>(e).is_some_and(reqwest::Error::is_connect)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use futures::StreamExt;

    use super::*;

    const STRICT: EgressPolicy = EgressPolicy { allow_private_network: false };

    #[test]
    fn private_and_reserved_addresses_are_refused_in_every_spelling() {
        for ip in [
            "127.0.0.1",
            "127.9.9.9",
            "10.0.0.1",
            "172.16.0.1",
            "172.31.255.255",
            "192.168.1.1",
            "169.254.169.254",
            "0.0.0.0",
            "0.1.2.3",
            "100.64.0.1",
            "100.127.255.255",
            "192.0.0.1",
            "198.18.0.1",
            "224.0.0.1",
            "255.255.255.255",
            "240.0.0.1",
            "::",
            "::1",
            "fe80::1",
            "fc00::1",
            "fd00:ec2::254",
            "ff02::1",
            "::ffff:127.0.0.1",
            "::ffff:10.0.0.1",
            "::127.0.0.1",
            "64:ff9b::7f00:1",
            "64:ff9b:1::1",
            "2002:7f00:1::",
            "2001:0:1::1",
            "2001:db8::1",
        ] {
            assert!(!STRICT.permits(ip.parse().unwrap()), "{ip} was permitted");
            assert!(EgressPolicy { allow_private_network: true }.permits(ip.parse().unwrap()));
        }
        for ip in ["1.1.1.1", "52.216.0.1", "172.32.0.1", "100.128.0.1", "2606:4700::1111", "::ffff:8.8.8.8"]
        {
            assert!(STRICT.permits(ip.parse().unwrap()), "{ip} was refused");
        }
    }

    #[test]
    fn hosts_written_as_addresses_are_checked_without_dns() {
        assert!(STRICT.check_host("[::1]").is_err());
        assert!(STRICT.check_host("169.254.169.254").is_err());
        assert!(STRICT.check_host("example.com").is_ok());
    }

    #[test]
    fn a_client_takes_more_authorities_from_a_pem_file_and_nothing_else() {
        let made = rcgen::generate_simple_self_signed(vec!["id.example.com".to_owned()]).unwrap();
        STRICT.client_trusting(made.cert.pem().as_bytes()).unwrap();
        let error = STRICT.client_trusting(b"no certificate").unwrap_err().to_string();
        assert!(error.contains("no certificate found"), "{error}");
    }

    /// Uploads `bytes` bytes to a server that reads each chunk slowly, and so responds later than the timeout for small
    /// requests allows.
    async fn upload(patience: Timeouts, bytes: usize) -> Result<http::StatusCode, HttpErrorKind> {
        let answer = |request: axum::extract::Request| async {
            let mut pieces = request.into_body().into_data_stream();
            let mut taken = 0;
            while let Some(piece) = pieces.next().await {
                taken += piece.unwrap().len();
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
            taken.to_string()
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let app = axum::Router::new().fallback(axum::routing::any(answer));
        tokio::spawn(async move { axum::serve(listener, app).await });
        let policy = EgressPolicy { allow_private_network: true };
        let service = PolicyService::new(policy, patience, HeaderValue::from_static("identity")).unwrap();
        let body = vec![b'x'; bytes].into();
        let answer = service.call(http::Request::put(url).body(body).unwrap()).await.map_err(|e| e.kind())?;
        let status = answer.status();
        assert_eq!(answer.into_body().bytes().await.unwrap(), bytes.to_string());
        Ok(status)
    }

    #[tokio::test]
    async fn an_upload_over_a_slow_line_has_time_for_its_size() {
        let patience = Timeouts { answer: Duration::from_millis(100), slowest_line: 32 << 10 };
        assert_eq!(upload(patience, 2 << 20).await.unwrap(), http::StatusCode::OK);
        // A small upload has the same timeout as any other request.
        assert_eq!(upload(patience, 1 << 10).await.unwrap_err(), HttpErrorKind::Timeout);
    }

    #[tokio::test]
    async fn a_name_that_resolves_to_loopback_is_refused() {
        let error = PolicyResolver(STRICT).resolve("localhost".parse().unwrap()).await.err().unwrap();
        assert!(find_source::<EgressRefused>(&*error).is_some(), "{error}");
        let allowed = PolicyResolver(EgressPolicy { allow_private_network: true });
        assert!(allowed.resolve("localhost".parse().unwrap()).await.is_ok());
    }
}
