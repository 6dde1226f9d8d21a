//! The other end of a connection, and the operating-system account behind it.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use nix::unistd::{Group, Uid, User, getegid, geteuid};
use stevedore_types::{Error, Result};

use crate::platform::socket_owner;
use crate::tls::Connection;

/// The group of the Debian service, whose members are its users.
const SERVICE_GROUP: &str = "stevedore";

/// The other end of a connection. HTTP routes get it as `ConnectInfo`, and gRPC services as an extension.
#[derive(Debug, Clone)]
pub struct Remote {
    /// Behind a proxy, this is the proxy's address.
    pub address: SocketAddr,
    /// Whether the connection uses TLS.
    pub is_secured: bool,
    local: Option<SocketAddr>,
    /// Finding the account takes milliseconds, so all calls of a connection share it.
    owner: Arc<OnceLock<Uid>>,
}

impl Remote {
    pub fn new(address: SocketAddr, connection: &Connection) -> Self {
        Self {
            address,
            is_secured: connection.is_secured(),
            local: connection.local_address(),
            owner: Arc::default(),
        }
    }

    /// Whether the connection was made to a loopback address.
    pub fn is_loopback(&self) -> bool {
        self.local.is_none_or(|local| local.ip().to_canonical().is_loopback())
    }

    /// Admits the account that runs this process, root, and the members of the service's group.
    ///
    /// # Errors
    /// Permission denied, also if the account is unknown.
    pub fn check_account(&self) -> Result<()> {
        let owner = self.owner.get().copied().or_else(|| {
            let owner = Uid::from_raw(socket_owner(self.address, self.local?)?);
            Some(*self.owner.get_or_init(|| owner))
        });
        if owner.is_some_and(|owner| owner == geteuid() || owner.is_root()) {
            return Ok(());
        }
        let group = Group::from_gid(getegid()).ok().flatten().filter(|group| group.name == SERVICE_GROUP);
        let user = owner.and_then(|owner| User::from_uid(owner).ok().flatten());
        let admitted = match (&group, user) {
            (Some(group), Some(user)) if user.gid == group.gid || group.mem.contains(&user.name) => {
                return Ok(());
            }
            (Some(_), _) => format!("root and the members of the group {SERVICE_GROUP}"),
            (None, _) => "the operating-system account that runs the server".to_owned(),
        };
        Err(Error::denied(format!("this port asks for no credentials, so it admits only {admitted}")))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    async fn connected() -> (TcpStream, Connection, Remote) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, address) = listener.accept().await.unwrap();
        let connection = Connection::Plain(stream);
        let remote = Remote::new(address, &connection);
        (client, connection, remote)
    }

    #[tokio::test]
    async fn the_own_account_is_admitted() {
        let (_client, _connection, remote) = connected().await;
        remote.check_account().unwrap();
    }

    #[tokio::test]
    async fn a_closed_socket_does_not_count_as_one_of_root() {
        let (client, _connection, remote) = connected().await;
        drop(client);
        remote.check_account().unwrap_err();
    }
}
