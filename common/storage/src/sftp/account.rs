//! The server, user and credentials of a store.

use std::fmt;
use std::sync::Arc;

use russh::keys::{PrivateKey, decode_secret_key};
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result, sftp};
use tokio::sync::OnceCell;
use url::Url;

use crate::StorageSpec;
use crate::egress::EgressPolicy;

pub(super) struct Account {
    /// `sftp://host[:port]`.
    pub(super) endpoint: String,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) egress: EgressPolicy,
    pub(super) host_keys: Vec<String>,
    pub(super) max_connections: u32,
    pub(super) user: String,
    pub(super) password: Option<Secret<String>>,
    pub(super) password_id: Option<String>,
    key_text: Option<Secret<String>>,
    passphrase: Option<Secret<String>>,
    key: OnceCell<Result<Arc<PrivateKey>>>,
}

impl Account {
    pub(super) fn from_spec(spec: &StorageSpec) -> Result<Self> {
        let value = |option: &str| spec.value(option);
        sftp::check_options(&value)?;
        let endpoint = sftp::endpoint_of(&spec.root);
        // A user of a connection must not be able to send its password to another server.
        let declared = value("endpoint_url").unwrap_or_default();
        if declared != endpoint {
            return Err(Error::invalid(format!(
                "the URL is on {endpoint}, but the connection is for {declared}"
            ))
            .hint("use the same host and port in the URL and in ENDPOINT_URL"));
        }
        let url = Url::parse(&endpoint)
            .map_err(|e| Error::invalid(format!("invalid endpoint '{endpoint}': {e}")))?;
        let egress = spec.policy.egress();
        egress.check_url(&url)?;
        Ok(Self {
            endpoint,
            host: url.host_str().unwrap_or_default().to_owned(),
            port: url.port().unwrap_or(sftp::DEFAULT_PORT),
            egress,
            host_keys: sftp::host_keys(&value)?,
            max_connections: sftp::max_connections(&value)?,
            user: value("user").unwrap_or_default(),
            password: value("password").map(Secret::new),
            password_id: value(sftp::PASSWORD_ID),
            key_text: value("private_key").map(Secret::new),
            passphrase: value("passphrase").map(Secret::new),
            key: OnceCell::new(),
        })
    }

    /// Decodes the key once, on another thread, because a passphrase makes that slow by design.
    pub(super) async fn private_key(&self) -> Result<Option<Arc<PrivateKey>>> {
        let Some(text) = self.key_text.clone() else { return Ok(None) };
        let passphrase = self.passphrase.clone();
        let decode = || async move {
            let decoded = tokio::task::spawn_blocking(move || decode_key(&text, passphrase.as_ref())).await;
            decoded.ok().flatten().map(Arc::new).ok_or_else(|| {
                Error::storage(
                    "PRIVATE_KEY is not a valid private key, or its PASSPHRASE is wrong or missing",
                )
                .hint("use the content of the key file, with its line breaks")
            })
        };
        self.key.get_or_init(decode).await.clone().map(Some)
    }

    pub(super) fn connection_error(&self, cause: impl fmt::Display) -> Error {
        Error::storage(format!("cannot connect to {}: {cause}", self.endpoint)).retryable(true)
    }

    pub(super) fn password_error(&self) -> Error {
        Error::storage(format!("{} rejected the password of user '{}'", self.endpoint, self.user)).hint(
            "it is not retried, because that could lock the account; to try again, set PASSWORD with ALTER CONNECTION or \
             ALTER STAGE",
        )
    }
}

fn decode_key(text: &Secret<String>, passphrase: Option<&Secret<String>>) -> Option<PrivateKey> {
    // A key in a script is often indented.
    let lines: Vec<&str> = text.expose().trim().lines().map(str::trim_start).collect();
    decode_secret_key(&lines.join("\n"), passphrase.map(|passphrase| passphrase.expose().as_str())).ok()
}
