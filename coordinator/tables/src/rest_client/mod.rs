//! A client of the Iceberg REST catalog API.
//!
//! It never rebases a commit. A request that changes something is repeated only after a
//! response that rejected it unread: a rate limit, an expired token, or credentials that cannot be vended.

pub(crate) mod assigned_ids;
mod auth;
mod http;
mod loaded_table;
mod retries;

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
use stevedore_parser::connection::StoreOptions;
use stevedore_state::external_catalogs::{CatalogId, ExternalName};
use stevedore_storage::RequestSigner;
use stevedore_storage::egress::EgressPolicy;
use stevedore_storage::service::Class;
use stevedore_types::clock::{Clock, SystemClock};
use stevedore_types::diagnostic::Code;
use stevedore_types::quote::qualified;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::OnceCell;
use tokio::time::Instant;
use uuid::Uuid;

pub(crate) use self::http::Failure;
pub use self::http::is_outage;
use self::http::{Transport, parse_url};
use self::retries::Retries;

const UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const DELEGATION_HEADER: &str = "x-iceberg-access-delegation";
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// Ends a listing whose page tokens never do.
const MAX_PAGES: usize = 10_000;
/// The limit for the responses of recent tables. It holds the largest one, or 256 small ones.
const MAX_RECENT_BYTES: u64 = MAX_RESPONSE_BYTES as u64;
const MIN_TABLE_BYTES: usize = 1 << 20;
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
    pub(crate) connection: Option<StoreOptions>,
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

fn update_json(update: &TableUpdate, last_column_id: i32) -> Value {
    let mut json = json!(update);
    // The field is deprecated, but some catalogs require it, or would lower it when the newest column is dropped.
    if let TableUpdate::AddSchema { schema } = update {
        json["last-column-id"] = last_column_id.max(schema.highest_field_id()).into();
    }
    json
}

impl RestClient {
    /// Does no I/O. `signer` replaces the authentication in `options`.
    pub(crate) fn new(
        name: &str,
        options: CatalogOptions,
        connection: Option<StoreOptions>,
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
            headers.insert(DELEGATION_HEADER, HeaderValue::from_static("vended-credentials"));
        }
        Ok(Self {
            name: name.to_owned(),
            transport: Transport::new(egress, &options)?,
            options,
            connection,
            recent: moka::future::Cache::builder()
                .max_capacity(MAX_RECENT_BYTES)
                .weigher(|_, table: &Arc<LoadedTable>| {
                    u32::try_from(table.response_bytes.max(MIN_TABLE_BYTES)).unwrap_or(u32::MAX)
                })
                .time_to_idle(RECENT_FOR)
                .build(),
            address,
            headers,
            auth,
            config: OnceCell::new(),
        })
    }

    /// Adds the credentials to `request`.
    async fn send_once(&self, request: &mut Request<Bytes>) -> Result<Bytes, Failure> {
        let prepare = async {
            self.transport.wait_for_turn().await?;
            self.auth.apply(&self.transport, request).await
        };
        prepare.await.map_err(|unsent| Failure { is_refused: true, ..unsent })?;
        self.transport.send(request.clone(), MAX_RESPONSE_BYTES).await
    }

    fn request(&self, method: &Method, url: &str, body: Option<&Value>) -> Result<Request<Bytes>> {
        let mut request = Request::builder().method(method).uri(url);
        if body.is_some() {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        if method != Method::GET && self.config.get().is_some_and(|config| config.has_idempotency_keys) {
            request = request.header("idempotency-key", Uuid::now_v7().to_string());
        }
        let request = request.body(body.map(Value::to_string).unwrap_or_default().into());
        let mut request: Request<Bytes> =
            request.map_err(|e| Error::invalid(format!("invalid request: {e}")))?;
        request.headers_mut().extend(self.headers.clone());
        Ok(request)
    }

    /// Sends a GET, or a POST if there is a body. Returns the body of a successful response.
    async fn send(&self, url: &str, body: Option<&Value>) -> Result<Bytes, Failure> {
        self.send_with(if body.is_some() { Method::POST } else { Method::GET }, url, body).await
    }

    async fn send_with(&self, method: Method, url: &str, body: Option<&Value>) -> Result<Bytes, Failure> {
        let mut request = self.request(&method, url, body)?;
        let (started, mut retries, mut is_renewed) = (Instant::now(), Retries::default(), false);
        loop {
            let mut sent = request.clone();
            let failure = match self.send_once(&mut sent).await {
                Ok(body) => return Ok(body),
                Err(failure) => failure,
            };
            let is_rejected = matches!(failure.class, Some(Class::Expired | Class::Unauthenticated));
            if is_rejected && !is_renewed && self.auth.discard(sent.headers().get(AUTHORIZATION)).await {
                is_renewed = true;
            } else if failure.class == Some(Class::CannotVend)
                && sent.headers().contains_key(DELEGATION_HEADER)
            {
                // It needs a new idempotency key, or the catalog would repeat its response.
                request = self.request(&method, url, body)?;
                request.headers_mut().remove(DELEGATION_HEADER);
            } else if let Some(pause) = retries.pause(&failure, method == Method::GET, started.elapsed()) {
                tokio::time::sleep(pause).await;
            } else {
                return Err(Failure {
                    error: failure.error.context(format!("catalog '{}'", self.name)),
                    ..failure
                });
            }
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
            Err(Failure { error, .. }) if error.has_code(&Code::REJECTED_CREDENTIALS) => Err(error),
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
    pub(crate) async fn create_table(&self, database: &str, request: &Value) -> Result<(), Failure> {
        self.send(&format!("{}/tables", self.namespace_url(database).await?), Some(request)).await.map(drop)
    }

    /// With `purges`, the catalog also deletes the table's files.
    pub(crate) async fn drop_table(&self, name: &ExternalName, purges: bool) -> Result<(), Failure> {
        let url = format!("{}?purgeRequested={purges}", self.table_url(name).await?);
        self.send_with(Method::DELETE, &url, None).await.map(drop)
    }

    pub(crate) async fn load_table(&self, name: &ExternalName) -> Result<Arc<LoadedTable>> {
        let (url, now_ms) = (self.table_url(name).await?, SystemClock.now_ms());
        let body = self.send(&url, None).await.map_err(|Failure { error, .. }| match error.kind() {
            ErrorKind::NotFound => Error::not_found(format!("table '{name}' does not exist"))
                .diagnosed(Code::MISSING_TABLE)
                .about(&name.table)
                .hint(format!("SHOW TABLES FROM {} lists them", qualified([&*name.catalog, &name.database]))),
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
        let updates = base.corrections.iter().chain(updates);
        let updates: Vec<Value> =
            updates.map(|update| update_json(update, base.metadata.last_column_id())).collect();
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
