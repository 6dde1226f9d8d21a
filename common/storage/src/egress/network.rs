//! The operator's HTTP proxy, private endpoints and additional CAs. They apply to every outgoing HTTP client of the process.
//!
//! A proxy resolves host names itself, so the client's resolver cannot enforce the egress policy. Instead, each target is
//! resolved and checked here before the request is sent.

use std::collections::HashMap;
use std::sync::{LazyLock, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use reqwest::{Certificate, ClientBuilder, NoProxy, Proxy};
use stevedore_types::error::{Error, Result};
use url::Url;

use super::private_endpoints::PrivateEndpoints;
use super::{EgressPolicy, EgressRefused, resolve, root_cause};

/// The clouds' metadata services. A proxy would return its own identity.
const NEVER_PROXIED: &str = "169.254.0.0/16,fd00:ec2::/32,metadata.google.internal";
/// How long a checked host name is not resolved again.
const CHECKED_FOR: Duration = Duration::from_secs(30);

static NETWORK: OnceLock<Network> = OnceLock::new();
/// Without those that cannot be parsed, which would fail every client.
static SYSTEM_AUTHORITIES: LazyLock<Vec<Certificate>> = LazyLock::new(|| {
    let found = rustls_native_certs::load_native_certs().certs;
    let usable = found.iter().filter(|der| rustls::RootCertStore::empty().add((*der).clone()).is_ok());
    usable.filter_map(|der| Certificate::from_der(der).ok()).collect()
});

/// How this process reaches stores, token services and webhooks.
#[derive(Default)]
pub struct Network {
    proxy: Option<(Proxy, Url)>,
    authorities: Vec<Certificate>,
    private_endpoints: PrivateEndpoints,
    /// Host names with only permitted addresses, and when they were resolved.
    checked: Mutex<HashMap<String, Instant>>,
}

impl std::fmt::Debug for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Network").field("proxy", &self.proxy_address()).finish_non_exhaustive()
    }
}

impl Network {
    /// Sends requests through a proxy, except to the hosts, domains and CIDR ranges in `no_proxy`.
    ///
    /// # Errors
    /// Invalid input, which never quotes the URL because it may contain a password.
    pub fn with_proxy(mut self, url: &str, no_proxy: &[String]) -> Result<Self> {
        let wrong = || Error::invalid("invalid proxy URL").hint("use http://[user:password@]host:port");
        let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.ok_or_else(wrong)?;
        let direct = NoProxy::from_string(&format!("{NEVER_PROXIED},{}", no_proxy.join(",")));
        self.proxy = Some((Proxy::all(url.clone()).map_err(|_| wrong())?.no_proxy(direct), url));
        Ok(self)
    }

    /// Trusts the CAs in a PEM file in addition to the system's.
    ///
    /// # Errors
    /// Invalid input if it contains no valid certificate.
    pub fn with_authorities(mut self, pem: &[u8]) -> Result<Self> {
        self.authorities = certificates(pem)?;
        Ok(self)
    }

    /// Exempts hosts, domains and CIDR ranges from the egress policy.
    pub fn with_private_endpoints(mut self, entries: &[String]) -> Result<Self> {
        self.private_endpoints = PrivateEndpoints::parse(entries)?;
        Ok(self)
    }

    /// Applies the settings to all clients that are built from now on. Only the first call has an effect.
    pub fn install(self) {
        let _ = NETWORK.set(self);
    }

    /// The proxy's host and port.
    fn proxy_address(&self) -> Option<&str> {
        self.proxy.as_ref().map(|(_, url)| &url[url::Position::BeforeHost..url::Position::AfterPort])
    }
}

pub(super) fn certificates(pem: &[u8]) -> Result<Vec<Certificate>> {
    let certificates = Certificate::from_pem_bundle(pem)
        .map_err(|e| Error::invalid(format!("the certificates cannot be read: {}", root_cause(&e))))?;
    if certificates.is_empty() {
        return Err(Error::invalid("no certificate found").hint("a PEM file is expected"));
    }
    Ok(certificates)
}

pub(super) fn configure(builder: ClientBuilder) -> ClientBuilder {
    // The library's own way reads the system's CAs for each client, and fails without any, even for plain HTTP.
    let builder = builder.tls_certs_only(SYSTEM_AUTHORITIES.iter().cloned());
    let Some(network) = NETWORK.get() else { return builder };
    let builder = builder.tls_certs_merge(network.authorities.iter().cloned());
    match &network.proxy {
        Some((proxy, _)) => builder.proxy(proxy.clone()),
        None => builder,
    }
}

pub(super) fn private_endpoints() -> Option<&'static PrivateEndpoints> {
    NETWORK.get().map(|network| &network.private_endpoints)
}

/// Whether this is the name of the proxy, which may have a private address.
pub(super) fn is_proxy(host: &str) -> bool {
    let proxy = NETWORK.get().and_then(|network| network.proxy.as_ref());
    proxy.is_some_and(|(_, url)| url.host_str() == Some(host))
}

/// With a proxy, checks all addresses of a target, since the proxy may choose any of them.
pub(super) async fn check_target(policy: EgressPolicy, host: &str) -> Result<()> {
    let restricted = NETWORK.get().filter(|network| network.proxy.is_some() && !policy.allow_private_network);
    let Some(network) = restricted else { return Ok(()) };
    if network.checked.lock().get(host).is_some_and(|at| at.elapsed() < CHECKED_FOR) {
        return Ok(());
    }
    let addresses = resolve(host.trim_matches(['[', ']'])).await.map_err(|cause| {
        Error::unavailable(format!("cannot apply the egress policy: {cause}")).hint(
            "if only the proxy can resolve names, an operator can set allow_private_network and restrict \
             targets in the proxy",
        )
    })?;
    if !addresses.iter().all(|address| policy.permits_host(host, address.ip())) {
        return Err(EgressRefused { host: host.to_owned() }.into());
    }
    let mut checked = network.checked.lock();
    checked.retain(|_, at| at.elapsed() < CHECKED_FOR);
    checked.insert(host.to_owned(), Instant::now());
    Ok(())
}

/// The remedy for a failed connection, if the proxy or an unknown CA may be the cause.
pub(crate) fn connection_hint(cause: &str) -> Option<String> {
    if cause.contains("UnknownIssuer") {
        return Some("an operator can trust a private CA with ca_bundle".to_owned());
    }
    let proxy = NETWORK.get()?.proxy_address()?;
    Some(format!(
        "requests go through the proxy '{proxy}': check its credentials and that it allows this host, or list \
         the host in no_proxy"
    ))
}
