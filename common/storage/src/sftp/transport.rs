//! Opens an SSH connection to an address that the egress policy allows, and verifies the host key. Sends no credentials.

use std::net::Shutdown;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use russh::client::{Config, Handle, Handler, connect_stream};
use russh::keys::{Algorithm, HashAlg, PublicKey, PublicKeyOrCertificate};
use russh::{Disconnect, Preferred, cipher, kex};
use stevedore_types::{Error, Result};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::account::Account;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection ends after three intervals without any data.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Large enough that only the requests in flight limit the throughput.
const WINDOW_BYTES: u32 = 32 << 20;

pub(super) struct Transport {
    pub(super) ssh: Handle<HostKeyCheck>,
    _socket: SocketGuard,
}

/// The library's task owns the socket and can outlive its handle, but a connection must end with its lease.
struct SocketGuard(std::net::TcpStream);

impl Drop for SocketGuard {
    fn drop(&mut self) {
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

pub(super) struct HostKeyCheck {
    trusted: Vec<String>,
    refused: Arc<OnceLock<PublicKey>>,
}

impl Handler for HostKeyCheck {
    type Error = russh::Error;

    async fn check_server_key(&mut self, presented: &PublicKeyOrCertificate) -> Result<bool, Self::Error> {
        let PublicKeyOrCertificate::PublicKey { key, .. } = presented else { return Ok(false) };
        let is_trusted = self.trusted.contains(&fingerprint(key));
        if !is_trusted {
            let _ = self.refused.set(key.clone());
        }
        Ok(is_trusted)
    }
}

impl Transport {
    /// A server has keys of several types, and a fingerprint does not reveal its type, so each is tried. `key_types` is the
    /// order in which to try them; the one that succeeds moves to the front.
    pub(super) async fn open(account: &Account, key_types: &mut [Algorithm]) -> Result<Self> {
        let mut untried = key_types.to_vec();
        let mut refused_keys = Vec::new();
        while !untried.is_empty() {
            let (stream, socket) = connect(account).await?;
            let refused = Arc::new(OnceLock::new());
            let check = HostKeyCheck { trusted: account.host_keys.clone(), refused: Arc::clone(&refused) };
            let error = match connect_stream(ssh_config(&untried), stream, check).await {
                Ok(ssh) => {
                    key_types.sort_by_key(|key_type| !untried.contains(key_type));
                    return Ok(Self { ssh, _socket: socket });
                }
                Err(error) => error,
            };
            let Some(key) = refused.get() else {
                if refused_keys.is_empty() {
                    return Err(account.connection_error(error));
                }
                break;
            };
            if refused_keys.contains(&fingerprint(key)) {
                break;
            }
            refused_keys.push(fingerprint(key));
            untried.retain(|key_type| match key_type {
                Algorithm::Rsa { .. } => !key.algorithm().is_rsa(),
                other => *other != key.algorithm(),
            });
        }
        Err(host_key_error(account, &refused_keys.join(", ")))
    }

    /// Waits briefly for the server, so that it no longer counts this connection when the next one arrives.
    pub(super) async fn close(mut self) {
        let closing = async {
            let _ = self.ssh.disconnect(Disconnect::ByApplication, "", "").await;
            let _ = (&mut self.ssh).await;
        };
        let _ = timeout(CLOSE_TIMEOUT, closing).await;
    }
}

fn fingerprint(key: &PublicKey) -> String {
    key.fingerprint(HashAlg::Sha256).to_string()
}

fn host_key_error(account: &Account, presented: &str) -> Error {
    let finding = if account.host_keys.is_empty() { "is unknown" } else { "does not match HOST_KEY" };
    Error::storage(format!("the host key of {} {finding}, so no credentials were sent", account.endpoint))
        .hint(format!(
            "confirm the fingerprint with the server's operator, then set HOST_KEY = '{presented}'"
        ))
}

fn ssh_config(key_types: &[Algorithm]) -> Arc<Config> {
    let mut preferred = Preferred { key: key_types.to_vec().into(), ..Preferred::DEFAULT };
    // Servers in FIPS mode may offer only these.
    let curves = [kex::ECDH_SHA2_NISTP256, kex::ECDH_SHA2_NISTP384, kex::ECDH_SHA2_NISTP521];
    preferred.kex.to_mut().splice(1..1, curves);
    let after_groups =
        preferred.kex.iter().position(|name| *name == kex::DH_G14_SHA256).map_or(0, |at| at + 1);
    preferred.kex.to_mut().insert(after_groups, kex::DH_G16_SHA512);
    preferred.cipher.to_mut().insert(0, cipher::AES_128_GCM);
    let mut config = Config::default();
    config.preferred = preferred;
    config.window_size = WINDOW_BYTES;
    config.keepalive_interval = Some(KEEPALIVE_INTERVAL);
    Arc::new(config)
}

async fn connect(account: &Account) -> Result<(TcpStream, SocketGuard)> {
    let mut cause = String::new();
    for address in account.egress.resolve_allowed(&account.host, account.port).await? {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => {
                stream.set_nodelay(true)?;
                let socket = stream.into_std()?;
                return Ok((TcpStream::from_std(socket.try_clone()?)?, SocketGuard(socket)));
            }
            Ok(Err(error)) => cause = error.to_string(),
            Err(_) => cause = "timed out".to_owned(),
        }
    }
    Err(account.connection_error(cause))
}
