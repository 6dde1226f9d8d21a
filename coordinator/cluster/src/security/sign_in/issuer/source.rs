//! Loads an issuer's keys through its discovery document, or from a file.

use std::path::PathBuf;
use std::time::Duration;

use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use stevedore_storage::egress::{EgressPolicy, root_cause};
use stevedore_types::{Error, Result};
use url::{Host, Url};

use crate::config::IssuerConfig;

const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// Covers the whole response. It is short because a user is waiting to sign in.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A key that an issuer publishes.
#[derive(Debug, Clone)]
pub(super) struct PublicKey {
    pub(super) id: Option<String>,
    /// The only algorithm that the key may be used with. `None` allows all that it supports.
    algorithm: Option<Algorithm>,
    pub(super) key: DecodingKey,
}

impl PublicKey {
    /// Returns `None` if the JWK is not a public key for verifying signatures.
    fn of(jwk: serde_json::Value) -> Option<Self> {
        let jwk: Jwk = serde_json::from_value(jwk).ok()?;
        let is_for_signatures =
            jwk.common.public_key_use.as_ref().is_none_or(|usage| *usage == PublicKeyUse::Signature);
        let algorithm = match jwk.common.key_algorithm {
            Some(algorithm) => Some(algorithm.to_string().parse().ok()?),
            None => None,
        };
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        let is_public = key.family() != AlgorithmFamily::Hmac;
        (is_for_signatures && is_public).then_some(Self { id: jwk.common.key_id, algorithm, key })
    }

    /// Whether this key may have signed a token with this header.
    pub(super) fn fits(&self, header: &Header) -> bool {
        (header.kid.is_none() || header.kid == self.id)
            && self.algorithm.is_none_or(|algorithm| algorithm == header.alg)
            && self.key.family().algorithms().contains(&header.alg)
    }
}

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    jwks_uri: String,
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<serde_json::Value>,
}

#[derive(Debug)]
pub(super) enum KeySource {
    File(PathBuf),
    Issuer { client: reqwest::Client, name: String, discovery: Url },
}

fn parsed(url: &str) -> Result<Url> {
    Url::parse(url).map_err(|e| Error::invalid(format!("invalid issuer URL '{url}': {e}")))
}

/// Rejects URLs whose responses could be modified in transit.
fn check_transport(url: &Url) -> Result<()> {
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(ip)) => ip.is_loopback(),
        Some(Host::Ipv6(ip)) => ip.is_loopback(),
        None => false,
    };
    match url.scheme() {
        "https" => Ok(()),
        "http" if is_loopback => Ok(()),
        _ => Err(Error::invalid(format!("'{url}' is not https"))
            .hint("anyone who can modify the issuer's keys in transit can impersonate any user")),
    }
}

impl KeySource {
    pub(super) fn new(config: &IssuerConfig) -> Result<Self> {
        if let Some(file) = &config.jwks_file {
            // Report errors in the file at startup, rather than at the first sign-in.
            let text = std::fs::read(file).map_err(Error::from);
            text.and_then(|text| keys_in(&text)).map_err(|error| in_file(error, file))?;
            return Ok(Self::File(file.clone()));
        }
        let discovery = format!("{}/.well-known/openid-configuration", config.url.trim_end_matches('/'));
        let discovery = parsed(&discovery)?;
        check_transport(&discovery)?;
        // The operator configures this URL, so it may be in a private network.
        let egress = EgressPolicy { allow_private_network: true };
        let client = match &config.ca {
            Some(file) => std::fs::read(file)
                .map_err(Error::from)
                .and_then(|authorities| egress.client_trusting(&authorities))
                .map_err(|error| in_file(error, file))?,
            None => egress.client()?,
        };
        Ok(Self::Issuer { client, name: config.url.clone(), discovery })
    }

    /// Fetches the current keys.
    pub(super) async fn keys(&self) -> Result<Vec<PublicKey>> {
        match self {
            Self::File(file) => {
                let text = tokio::fs::read(file).await.map_err(Error::from);
                text.and_then(|text| keys_in(&text)).map_err(|error| in_file(error, file))
            }
            Self::Issuer { client, name, discovery } => {
                let found: Discovery = read(&get(client, discovery).await?, discovery.as_str())?;
                if found.issuer != *name {
                    return Err(Error::invalid(format!(
                        "the issuer identifies itself as '{}', but is configured as '{name}'",
                        found.issuer
                    )));
                }
                let keys = parsed(&found.jwks_uri)?;
                check_transport(&keys)?;
                keys_in(&get(client, &keys).await?)
            }
        }
    }
}

fn in_file(error: Error, file: &std::path::Path) -> Error {
    error.context(format!("file '{}' of the issuer", file.display()))
}

fn read<T: DeserializeOwned>(text: &[u8], what: &str) -> Result<T> {
    serde_json::from_slice(text).map_err(|e| Error::invalid(format!("{what} cannot be read: {e}")))
}

fn keys_in(text: &[u8]) -> Result<Vec<PublicKey>> {
    let set: KeySet = read(text, "the key set (JWKS)")?;
    let keys: Vec<_> = set.keys.into_iter().filter_map(PublicKey::of).collect();
    match keys.is_empty() {
        true => Err(Error::invalid("the key set (JWKS) contains no signing key")),
        false => Ok(keys),
    }
}

async fn get(client: &reqwest::Client, url: &Url) -> Result<Vec<u8>> {
    let failed =
        |e: reqwest::Error| Error::unavailable(format!("{url} does not respond: {}", root_cause(&e)));
    let mut response = client.get(url.clone()).timeout(RESPONSE_TIMEOUT).send().await.map_err(failed)?;
    if !response.status().is_success() {
        return Err(Error::unavailable(format!("{url} answers {}", response.status())));
    }
    let mut text = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(failed)? {
        if text.len() + piece.len() > MAX_RESPONSE_BYTES {
            return Err(Error::invalid(format!("{url} returned more than {MAX_RESPONSE_BYTES} bytes")));
        }
        text.extend_from_slice(&piece);
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_a_loopback_issuer_may_omit_tls() {
        for good in ["https://id.example.com", "http://127.0.0.1:1", "http://localhost/a", "http://[::1]/"] {
            check_transport(&good.parse().unwrap()).unwrap();
        }
        for bad in ["http://id.example.com", "http://10.0.0.1", "file:///a", "http://localhost.example.com"] {
            assert!(check_transport(&bad.parse().unwrap()).is_err(), "{bad}");
        }
    }

    #[test]
    fn non_signing_keys_are_skipped() {
        let point = r#""kty":"EC","crv":"P-256","x":"AAAA","y":"AAAA""#;
        let set = format!(
            r#"{{"keys":[{{{point},"kid":"a"}},{{{point},"kid":"b","use":"enc"}},{{"kty":"oct","k":"AAAA","kid":"c"}},
            {{"kty":"new","kid":"d"}},{{{point},"kid":"e","alg":"ES999"}},{{{point},"kid":"f","alg":"ES256","use":"sig"}}]}}"#
        );
        let found = keys_in(set.as_bytes()).unwrap();
        assert_eq!(found.iter().filter_map(|key| key.id.as_deref()).collect::<Vec<_>>(), ["a", "f"]);
        for bad in ["", "{}", r#"{"keys":[]}"#, r#"{"keys":[{"kty":"oct","k":"AAAA"}]}"#] {
            assert!(keys_in(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
