//! The HTTP client with which `object_store` fetches credentials.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chrono::{DateTime, Utc};
use http::header::CONTENT_LENGTH;
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::identity::{GOOGLE_METADATA, variable};
use crate::egress::{EgressPolicy, PolicyConnector};
use crate::reply::read_body;
use crate::service::{AccessToken, MAX_SMALL_BODY_BYTES};
use crate::xml::xml_text;

/// Assumed for a token that states none. The library renews a token five minutes before it expires.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(360);

/// When each temporary AWS key of the machine ends, by its id. The library keeps that to itself.
static KEY_ENDS: Mutex<BTreeMap<String, DateTime<Utc>>> = Mutex::new(BTreeMap::new());

/// `None` unless this process has fetched the key as the machine.
pub(super) fn time_left(key_id: &str) -> Option<Duration> {
    KEY_ENDS.lock().get(key_id).map(|end| (*end - Utc::now()).to_std().unwrap_or_default())
}

/// STS answers in XML, and the other services in JSON.
fn note_key_end(body: &str) {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let field = |name: &str| json[name].as_str().or_else(|| xml_text(body, name));
    if let (Some(id), Some(Ok(end))) = (field("AccessKeyId"), field("Expiration").map(str::parse)) {
        let mut ends = KEY_ENDS.lock();
        ends.retain(|_, end| *end > Utc::now());
        ends.insert(id.to_owned(), end);
    }
}

#[derive(Debug)]
pub(super) struct TokenConnector(pub(super) EgressPolicy);

impl HttpConnector for TokenConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(TokenClient(PolicyConnector::new(self.0).connect(options)?)))
    }
}

#[derive(Debug)]
struct TokenClient(HttpClient);

#[async_trait]
impl HttpService for TokenClient {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        keep_to_configured_server(&mut request);
        let (mut head, body) = self.0.execute(request).await?.into_parts();
        let body = read_body(body, MAX_SMALL_BODY_BYTES).await?;
        note_key_end(&String::from_utf8_lossy(&body));
        let body = AccessToken::parse(&body).map_or(body, |token| in_strict_form(&token));
        head.headers.remove(CONTENT_LENGTH);
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

/// After a failure, the library asks the well-known address of Google's metadata server, and so might sign in as the node.
fn keep_to_configured_server(request: &mut HttpRequest) {
    if request.headers().contains_key("metadata-flavor")
        && let (Some(host), Some(path)) = (variable(&GOOGLE_METADATA), request.uri().path_and_query())
        && let Ok(uri) = format!("http://{host}{path}").parse()
    {
        *request.uri_mut() = uri;
    }
}

/// The library requires a number in `expires_in` or a string in `expires_on`, depending on the service.
fn in_strict_form(token: &AccessToken) -> Bytes {
    let lifetime = token.lifetime.unwrap_or(DEFAULT_LIFETIME);
    let end = (Utc::now() + lifetime).timestamp().to_string();
    let json =
        json!({"access_token": token.value.expose(), "expires_in": lifetime.as_secs(), "expires_on": end});
    json.to_string().into()
}
