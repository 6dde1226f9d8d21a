//! Authenticates requests to a catalog.

use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Request};
use stevedore_parser::catalog_options::{
    CREDENTIAL, CatalogOptions, TOKEN, TOKEN_ENDPOINT, TOKEN_PARAMETERS,
};
use stevedore_storage::RequestSigner;
use stevedore_storage::service::{AccessToken, MAX_SMALL_BODY_BYTES};
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::Mutex;
use tokio::time::Instant;
use url::{Url, form_urlencoded};

use super::http::{Failure, Transport, outage, parse_url};

/// The default and the maximum lifetime of a token.
const TOKEN_LIFETIME: Duration = Duration::from_secs(3600);

pub(super) enum Auth {
    None,
    Bearer(HeaderValue),
    ClientCredentials(Box<OAuth>),
    Signed(RequestSigner),
}

/// The client credentials flow of OAuth2.
pub(super) struct OAuth {
    endpoint: Url,
    headers: HeaderMap,
    form: Bytes,
    /// With the time to renew it.
    token: Mutex<Option<(HeaderValue, Instant)>>,
}

fn bearer(token: &str) -> Result<HeaderValue> {
    let value = HeaderValue::try_from(format!("Bearer {token}"));
    let mut value = value.map_err(|_| Error::invalid("the token contains an invalid character"))?;
    value.set_sensitive(true);
    Ok(value)
}

impl Auth {
    /// `headers` are also sent to the token endpoint if it is on the catalog's server.
    pub(super) fn new(options: &CatalogOptions, address: &Url, headers: &HeaderMap) -> Result<Self> {
        let Some(credential) = options.get(CREDENTIAL) else {
            return options.get(TOKEN).map_or(Ok(Self::None), |token| bearer(token).map(Self::Bearer));
        };
        let default = format!("{}/v1/oauth/tokens", address.as_str().trim_end_matches('/'));
        let endpoint = parse_url(TOKEN_ENDPOINT, options.get(TOKEN_ENDPOINT).unwrap_or(&default))?;
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("grant_type", "client_credentials");
        match credential.split_once(':') {
            Some((id, secret)) => form.append_pair("client_id", id).append_pair("client_secret", secret),
            None => form.append_pair("client_secret", credential),
        };
        for name in TOKEN_PARAMETERS {
            form.extend_pairs(
                options.get(name).or((name == "scope").then_some("catalog")).map(|value| (name, value)),
            );
        }
        let mut headers =
            if endpoint.origin() == address.origin() { headers.clone() } else { HeaderMap::new() };
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        Ok(Self::ClientCredentials(Box::new(OAuth {
            endpoint,
            headers,
            form: form.finish().into(),
            token: Mutex::default(),
        })))
    }

    pub(super) async fn apply(
        &self,
        transport: &Transport,
        request: &mut Request<Bytes>,
    ) -> Result<(), Failure> {
        let token = match self {
            Self::None => return Ok(()),
            Self::Signed(signer) => {
                return Ok(signer.sign(request).await.map_err(|error| match error.kind() {
                    ErrorKind::Unavailable => outage(error.to_string()),
                    _ => error,
                })?);
            }
            Self::Bearer(token) => token.clone(),
            Self::ClientCredentials(oauth) => oauth.token(transport).await.map_err(|failure| Failure {
                error: failure.error.context("requesting an OAuth2 token"),
                ..failure
            })?,
        };
        request.headers_mut().insert(AUTHORIZATION, token);
        Ok(())
    }

    /// Discards the token that the catalog rejected. Returns whether another one can be obtained.
    pub(super) async fn discard(&self, rejected: Option<&HeaderValue>) -> bool {
        let Self::ClientCredentials(oauth) = self else { return false };
        oauth.token.lock().await.take_if(|(token, _)| Some(&*token) == rejected);
        true
    }
}

impl OAuth {
    async fn token(&self, transport: &Transport) -> Result<HeaderValue, Failure> {
        let mut known = self.token.lock().await;
        if let Some((token, _)) = known.as_ref().filter(|(_, renew_at)| Instant::now() < *renew_at) {
            return Ok(token.clone());
        }
        let request = Request::post(self.endpoint.as_str()).body(self.form.clone());
        let mut request = request.map_err(|e| Error::invalid(format!("invalid token endpoint: {e}")))?;
        request.headers_mut().clone_from(&self.headers);
        let requested = Instant::now();
        let body =
            transport.send(request, MAX_SMALL_BODY_BYTES).await.map_err(|failure| match failure.class {
                Some(class) if !class.is_transient() => Error::denied(failure.error.message())
                    .hint(format!("check CREDENTIAL, SCOPE and \"{TOKEN_ENDPOINT}\""))
                    .into(),
                _ => failure,
            })?;
        let token = AccessToken::parse(&body).ok_or_else(|| {
            Error::denied("the response has no token").hint(format!("check \"{TOKEN_ENDPOINT}\""))
        })?;
        let lifetime = token.lifetime.unwrap_or(TOKEN_LIFETIME).min(TOKEN_LIFETIME);
        let header = bearer(token.value.expose())?;
        *known = Some((header.clone(), requested + lifetime / 2));
        Ok(header)
    }
}
