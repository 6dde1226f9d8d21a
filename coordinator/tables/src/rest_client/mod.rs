//! A client of the Iceberg REST catalog API.
//!
//! It sends commits exactly as given and never rebases them. A request that changes something is repeated only after a
//! response that rejected it unread: a rate limit, or an expired token.

mod auth;
mod http;
mod loaded_table;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ::http::header::{AUTHORIZATION, CONTENT_TYPE};
use ::http::{HeaderMap, HeaderName, HeaderValue, Method, Request};
use auth::Auth;
use bytes::Bytes;
use dashmap::DashMap;
use iceberg::{TableRequirement, TableUpdate};
pub(crate) use loaded_table::{LoadedTable, Properties};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Value, json};
use stevedore_parser::catalog_options::{
    ACCESS_DELEGATION, ADDRESS, CatalogOptions, HEADER_PREFIX, WAREHOUSE,
};
use stevedore_parser::connection::ConnectionOptions;
use stevedore_state::external_catalogs::{CatalogId, ExternalName};
use stevedore_storage::RequestSigner;
use stevedore_storage::egress::EgressPolicy;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::{Clock, SystemClock};
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::OnceCell;
use uuid::Uuid;

pub use self::http::is_outage;
use self::http::{Response, Transport, parse_url};

const UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const MAX_TRIES: u32 = 4;
const BACKOFF: Backoff = Backoff::unbounded(Duration::from_millis(100));
/// Ends a listing whose page tokens never do.
const MAX_PAGES: usize = 10_000;
const MAX_RECENT_TABLES: u64 = 64;
const RECENT_FOR: Duration = Duration::from_secs(600);

/// The client of each catalog, with the versions of the catalog and of its connection that it was built from.
#[derive(Default)]
pub(crate) struct RestClients(pub(crate) DashMap<CatalogId, ((u64, u64), Arc<RestClient>)>);

impl fmt::Debug for RestClients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} clients", self.0.len())
    }
}

pub struct RestClient {
    pub(crate) name: String,
    pub(crate) options: CatalogOptions,
    /// The connection that CONNECTION_NAME names.
    pub(crate) connection: Option<ConnectionOptions>,
    /// The tables that were loaded last, by UUID.
    pub(crate) recent: moka::future::Cache<Uuid, Arc<LoadedTable>>,
    address: url::Url,
    headers: HeaderMap,
    auth: Auth,
    transport: Transport,
    config: OnceCell<Config>,
}

struct Config {
    /// The URL that the paths of resources follow.
    base: String,
    /// Between the levels of a namespace, percent-encoded.
    separator: String,
    has_idempotency_keys: bool,
    properties: Properties,
}

/// A request that did not succeed.
pub(crate) struct Failure {
    pub(crate) error: Error,
    /// The catalog rejected the credentials each time that it was sent.
    pub(crate) is_denied: bool,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, is_denied: false }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        failure.error
    }
}

fn encoded(text: &str) -> impl fmt::Display {
    utf8_percent_encode(text, UNRESERVED)
}

/// The error does not quote the body, which may contain credentials.
fn parse_json<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|_| {
        Error::bad_data("the response is not that of an Iceberg REST catalog")
            .hint("check ADDRESS")
            .retryable(true)
    })
}

impl RestClient {
    /// Does no I/O. `signer` replaces the authentication in `options`.
    pub(crate) fn new(
        name: &str,
        options: CatalogOptions,
        connection: Option<ConnectionOptions>,
        signer: Option<RequestSigner>,
        egress: EgressPolicy,
    ) -> Result<Self> {
        let address = parse_url(ADDRESS, options.get(ADDRESS).unwrap_or_default())?;
        if address.query().is_some() || address.fragment().is_some() {
            return Err(Error::invalid("option 'address' must be a URL without a query string"));
        }
        let mut headers = HeaderMap::new();
        for (key, value) in &options.secrets {
            let Some(header) = key.strip_prefix(HEADER_PREFIX) else { continue };
            let header = HeaderName::try_from(header).ok().zip(HeaderValue::try_from(value.expose()).ok());
            headers.extend([
                header.ok_or_else(|| Error::invalid(format!("option '{key}' is not a valid header")))?
            ]);
        }
        let auth = signer.map_or_else(|| Auth::new(&options, &address, &headers), |s| Ok(Auth::Signed(s)))?;
        if options.get(ACCESS_DELEGATION) != Some("none") {
            headers.insert("x-iceberg-access-delegation", HeaderValue::from_static("vended-credentials"));
        }
        Ok(Self {
            name: name.to_owned(),
            transport: Transport::new(egress, &options)?,
            options,
            connection,
            recent: moka::future::Cache::builder()
                .max_capacity(MAX_RECENT_TABLES)
                .time_to_idle(RECENT_FOR)
                .build(),
            address,
            headers,
            auth,
            config: OnceCell::new(),
        })
    }

    async fn send_once(&self, mut request: Request<Bytes>) -> Result<(Response, Option<HeaderValue>)> {
        self.transport.wait_for_turn().await?;
        self.auth.apply(&self.transport, &mut request).await?;
        let token = request.headers().get(AUTHORIZATION).cloned();
        Ok((self.transport.send(request).await?, token))
    }

    /// Sends a GET, or a POST if there is a body. Returns the body of a successful response.
    async fn send(&self, url: &str, body: Option<&Value>) -> Result<Bytes, Failure> {
        let mut request = Request::builder().uri(url);
        if body.is_some() {
            request = request.method(Method::POST).header(CONTENT_TYPE, "application/json");
            if self.config.get().is_some_and(|config| config.has_idempotency_keys) {
                request = request.header("idempotency-key", Uuid::now_v7().to_string());
            }
        }
        let request = request.body(body.map(Value::to_string).unwrap_or_default().into());
        let mut request: Request<Bytes> =
            request.map_err(|e| Error::invalid(format!("invalid request: {e}")))?;
        request.headers_mut().extend(self.headers.clone());

        let (mut is_denied, mut is_renewed, mut tries) = (true, false, 0);
        loop {
            tries += 1;
            let (error, may_repeat) = match self.send_once(request.clone()).await {
                Ok((response, _)) if response.status.is_success() => return Ok(response.body),
                Ok((response, token)) => {
                    let status = response.status.as_u16();
                    is_denied &= matches!(status, 401 | 403);
                    let renews =
                        matches!(status, 401 | 419) && !is_renewed && self.auth.discard(token.as_ref()).await;
                    is_renewed |= renews;
                    (response.error(), renews || status == 429)
                }
                Err(error) => {
                    is_denied = false;
                    (error, false)
                }
            };
            if tries == MAX_TRIES || !(may_repeat || (body.is_none() && is_outage(&error))) {
                return Err(Failure { error: error.context(format!("catalog '{}'", self.name)), is_denied });
            }
            tokio::time::sleep(BACKOFF.exponential(tries)).await;
        }
    }

    async fn config(&self) -> Result<&Config> {
        #[derive(Deserialize)]
        struct Body {
            defaults: Option<Properties>,
            overrides: Option<Properties>,
            #[serde(rename = "idempotency-key-lifetime")]
            lifetime: Option<String>,
        }
        let fetch = || async {
            let address = self.address.as_str().trim_end_matches('/');
            let query = self.options.get(WAREHOUSE).map(|name| format!("?warehouse={}", encoded(name)));
            let body = self.send(&format!("{address}/v1/config{}", query.unwrap_or_default()), None).await;
            let body = body.map_err(|Failure { error, .. }| match error.kind() {
                // It must not be taken for a missing table.
                ErrorKind::NotFound | ErrorKind::InvalidInput => Error::invalid(error.message_with_context())
                    .hint("check ADDRESS (without /v1) and WAREHOUSE"),
                _ => error,
            })?;
            let body: Body = parse_json(&body).map_err(|e| e.context(format!("catalog '{}'", self.name)))?;
            let properties: Properties = body.defaults.into_iter().chain(body.overrides).flatten().collect();
            // The credentials are never sent to another server.
            let is_here =
                |uri: &&String| url::Url::parse(uri).is_ok_and(|uri| uri.origin() == self.address.origin());
            let address =
                properties.get("uri").filter(is_here).map_or(address, |uri| uri.trim_end_matches('/'));
            // The prefix is already encoded, and may contain slashes.
            let prefix = properties.get("prefix").map(|prefix| prefix.trim_matches('/')).unwrap_or_default();
            Ok(Config {
                base: format!("{address}/v1/{prefix}").trim_end_matches('/').to_owned(),
                separator: properties.get("namespace-separator").map_or("%1F", String::as_str).to_owned(),
                has_idempotency_keys: body.lifetime.is_some(),
                properties,
            })
        };
        self.config.get_or_try_init(fetch).await
    }

    /// Checks the address and the credentials.
    pub async fn check(&self) -> Result<()> {
        let url = format!("{}/namespaces?pageSize=1", self.config().await?.base);
        // Some catalogs serve their configuration to anyone. The credentials need not be allowed to list.
        match self.send(&url, None).await {
            Err(Failure { error, .. }) if self::http::is_rejection(&error) => Err(error),
            _ => Ok(()),
        }
    }

    async fn namespace_url(&self, database: &str) -> Result<String> {
        let config = self.config().await?;
        if database.split('.').any(str::is_empty) {
            return Err(Error::invalid(format!("'{database}' is not a valid name of a namespace")));
        }
        let levels: Vec<String> = database.split('.').map(|level| encoded(level).to_string()).collect();
        Ok(format!("{}/namespaces/{}", config.base, levels.join(&config.separator)))
    }

    async fn table_url(&self, name: &ExternalName) -> Result<String> {
        Ok(format!("{}/tables/{}", self.namespace_url(&name.database).await?, encoded(&name.table)))
    }

    /// The items of `field` in all pages.
    async fn list(&self, url: &str, field: &str) -> Result<Vec<Value>> {
        let (mut items, mut query) = (Vec::new(), String::new());
        for _ in 0..MAX_PAGES {
            let mut page: Value = parse_json(&self.send(&format!("{url}{query}"), None).await?)?;
            items.append(page.get_mut(field).and_then(Value::as_array_mut).unwrap_or(&mut Vec::new()));
            match page["next-page-token"].as_str().filter(|token| !token.is_empty()) {
                Some(token) => query = format!("?pageToken={}", encoded(token)),
                None => return Ok(items),
            }
        }
        Err(Error::exhausted(format!("a listing of catalog '{}' has more than {MAX_PAGES} pages", self.name)))
    }

    /// The top-level namespaces.
    pub async fn databases(&self) -> Result<Vec<String>> {
        let namespaces =
            self.list(&format!("{}/namespaces", self.config().await?.base), "namespaces").await?;
        let name =
            |levels: &Vec<Value>| levels.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(".");
        Ok(namespaces.iter().filter_map(Value::as_array).map(name).collect())
    }

    pub async fn has_database(&self, database: &str) -> Result<bool> {
        match self.send(&self.namespace_url(database).await?, None).await {
            Err(Failure { error, .. }) if error.kind() == ErrorKind::NotFound => Ok(false),
            found => Ok(found.map(|_| true)?),
        }
    }

    pub async fn create_database(&self, database: &str) -> Result<()> {
        let body = json!({"namespace": database.split('.').collect::<Vec<_>>(), "properties": {}});
        Ok(self.send(&format!("{}/namespaces", self.config().await?.base), Some(&body)).await.map(drop)?)
    }

    pub async fn tables(&self, database: &str) -> Result<Vec<String>> {
        let tables =
            self.list(&format!("{}/tables", self.namespace_url(database).await?), "identifiers").await?;
        Ok(tables.iter().filter_map(|table| table["name"].as_str()).map(str::to_owned).collect())
    }

    /// `request` is a CreateTableRequest.
    pub(crate) async fn create_table(&self, database: &str, request: &Value) -> Result<()> {
        Ok(self
            .send(&format!("{}/tables", self.namespace_url(database).await?), Some(request))
            .await
            .map(drop)?)
    }

    pub(crate) async fn load_table(&self, name: &ExternalName) -> Result<Arc<LoadedTable>> {
        let (url, now_ms) = (self.table_url(name).await?, SystemClock.now_ms());
        let body = self.send(&url, None).await.map_err(|Failure { error, .. }| match error.kind() {
            ErrorKind::NotFound => Error::not_found(format!("table '{name}' does not exist"))
                .diagnosed(Code::MISSING_TABLE)
                .about(&name.table)
                .hint(format!("SHOW TABLES FROM {}.{} lists them", name.catalog, name.database)),
            _ => error,
        })?;
        let loaded = LoadedTable::parse(body, &self.config().await?.properties, now_ms).await;
        Ok(self.remember(loaded.map_err(|error| error.context(format!("table '{name}'")))?).await)
    }

    /// After a failure, the commit may have been applied, or may be applied later.
    pub(crate) async fn commit(
        &self,
        name: &ExternalName,
        base: &LoadedTable,
        requirements: &[TableRequirement],
        updates: &[TableUpdate],
    ) -> Result<Arc<LoadedTable>, Failure> {
        let identifier =
            json!({"namespace": name.database.split('.').collect::<Vec<_>>(), "name": name.table});
        let body = json!({"identifier": identifier, "requirements": requirements, "updates": updates});
        let body = self.send(&self.table_url(name).await?, Some(&body)).await?;
        Ok(self.remember(base.after_commit(LoadedTable::parse(body, &Properties::new(), 0).await?)).await)
    }

    async fn remember(&self, table: LoadedTable) -> Arc<LoadedTable> {
        let table = Arc::new(table);
        self.recent.insert(table.metadata.uuid(), table.clone()).await;
        table
    }
}
