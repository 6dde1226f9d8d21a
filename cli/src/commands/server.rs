//! Connection options: whether statements go to a server or to an embedded instance.

use std::path::{Path, PathBuf};

use clap::Args;
use stevedore_coordinator::node::StartOptions;
use stevedore_server::tls::Authorities;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, ErrorKind, Result};

use super::account::AccountArgs;
use super::asked_to_stop;
use super::network::{NetworkArgs, ProcessArgs};
use crate::client::Client;
use crate::instance::{Instance, InstanceConfig, no_metrics};
use crate::profile::{DEFAULT_PROFILE, Profile, Profiles};

/// Options for connecting to a server.
#[derive(Debug, Args)]
pub(super) struct AddressArgs {
    /// The server address [env: STEVEDORE_ADDR] [default: grpc://127.0.0.1:8900]
    #[arg(long)]
    addr: Option<String>,
    /// A PEM file with the server's CA [env: STEVEDORE_TLS_CA] [default: the system trust store]
    #[arg(long)]
    tls_ca: Option<PathBuf>,
    /// Use a profile saved by 'stevedore login' [env: STEVEDORE_PROFILE]
    #[arg(long)]
    profile: Option<String>,
    #[command(flatten)]
    account: AccountArgs,
}

impl AddressArgs {
    /// Whether DNS reports that the server's host name does not exist. Other failures may be temporary.
    pub(super) async fn is_unknown_host(&self) -> bool {
        const NO_SUCH_NAME: [&str; 4] = [
            "Name or service not known",
            "No address associated",
            "Name does not resolve",
            "nodename nor servname",
        ];
        let address = ServerAddress::from_flags_or_env(self.addr.as_deref(), None).address;
        let mut address = address.rsplit("://").next().unwrap_or_default().to_owned();
        if tokio::net::lookup_host(&address).await.is_ok() {
            return false;
        }
        // The resolver tries a short name last without a domain. A cluster without upstream DNS cannot answer that.
        let resolver = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
        let domain =
            resolver.lines().find_map(|line| line.strip_prefix("search ")?.split_whitespace().next());
        if let Some(domain) = domain.filter(|_| !address.contains('.')) {
            address = address.replacen(':', &format!(".{}.:", domain.trim_end_matches('.')), 1);
        }
        let found = tokio::net::lookup_host(address).await;
        found.is_err_and(|error| NO_SUCH_NAME.iter().any(|text| error.to_string().contains(text)))
    }

    pub(super) async fn connect(&self) -> Result<Client> {
        connect(self.addr.as_deref(), self.tls_ca.as_deref(), self.profile.as_deref(), &self.account).await
    }
}

#[derive(Debug, Args)]
pub(super) struct ServerArgs {
    /// The server address [env: STEVEDORE_ADDR] [default: grpc://127.0.0.1:8900]
    // Not a clap `env`: a variable that is always set would conflict with --data-dir, which as a flag must take precedence.
    #[arg(long, conflicts_with = "data_dir")]
    addr: Option<String>,
    /// A PEM file with the server's CA [env: STEVEDORE_TLS_CA] [default: the system trust store]
    #[arg(long, conflicts_with = "data_dir")]
    tls_ca: Option<PathBuf>,
    /// Use a profile saved by 'stevedore login' [env: STEVEDORE_PROFILE]
    #[arg(long, conflicts_with = "data_dir")]
    profile: Option<String>,
    /// Run in-process on this data directory instead of connecting to a server.
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// With --data-dir: a local directory that fs:// URLs may access. May be repeated.
    #[arg(long = "allow-fs", value_delimiter = ',', requires = "data_dir")]
    allow_fs: Vec<PathBuf>,
    /// With --data-dir: the location of table data.
    #[arg(long, requires = "data_dir")]
    warehouse: Option<String>,
    /// Let a new data directory use the warehouse of another, without its tables and load history.
    #[arg(long, env = "STEVEDORE_TAKE_OVER_WAREHOUSE")]
    take_over_warehouse: bool,
    /// With --data-dir: allow URLs with loopback and private network addresses.
    #[arg(long, requires = "data_dir")]
    allow_private_network: bool,
    #[command(flatten)]
    account: AccountArgs,
}

/// The fallback for `--addr`.
const ADDR_VARIABLE: &str = "STEVEDORE_ADDR";
/// The fallback for `--tls-ca`.
const CA_VARIABLE: &str = "STEVEDORE_TLS_CA";
/// The fallback for `--profile`.
const PROFILE_VARIABLE: &str = "STEVEDORE_PROFILE";
/// Has no scheme, so TLS is used if a CA is specified.
const DEFAULT_ADDR: &str = "127.0.0.1:8900";

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// A server's address and the CA of its certificate.
#[derive(Debug, Clone)]
pub(super) struct ServerAddress {
    pub(super) address: String,
    pub(super) tls_ca: Option<PathBuf>,
}

impl ServerAddress {
    /// Takes each value from its flag, or else from its environment variable.
    pub(super) fn from_flags_or_env(addr: Option<&str>, ca: Option<&Path>) -> Self {
        let address = addr.map(str::to_owned).or_else(|| variable(ADDR_VARIABLE));
        Self {
            address: address.unwrap_or_else(|| DEFAULT_ADDR.to_owned()),
            tls_ca: ca.map(Path::to_path_buf).or_else(|| variable(CA_VARIABLE).map(PathBuf::from)),
        }
    }

    pub(super) async fn connect(&self) -> Result<Client> {
        let authorities = self.tls_ca.clone().map_or(Authorities::System, Authorities::File);
        Client::connect_trusting(&self.address, &authorities).await
    }
}

/// Returns the specified profile. Otherwise returns the default profile, unless an address is specified: its token must not be
/// sent to another server.
fn chosen_profile(named: Option<&str>, addr: Option<&str>) -> Result<Option<Profile>> {
    let named = named.map(str::to_owned).or_else(|| variable(PROFILE_VARIABLE));
    if named.is_none() && (addr.is_some() || variable(ADDR_VARIABLE).is_some()) {
        return Ok(None);
    }
    let found = match Profiles::own() {
        Some(profiles) => profiles.load(named.as_deref().unwrap_or(DEFAULT_PROFILE))?,
        None => None,
    };
    match (found, named) {
        (None, Some(name)) => Err(Error::not_found(format!("profile '{name}' does not exist"))
            .hint(format!("create it with stevedore login --profile {name}"))),
        (found, _) => Ok(found),
    }
}

/// Connects and signs in with the profile's token.
pub(super) async fn connect_as(profile: &Profile, place: &ServerAddress) -> Result<Client> {
    place.connect().await?.sign_in_with_token(&profile.token).await.map_err(|error| match error.kind() {
        ErrorKind::Unauthenticated => error.hint("sign in again: stevedore login"),
        _ => error,
    })
}

/// Connects to the server given by the flags, then a profile, then the environment variables.
async fn connect(
    addr: Option<&str>,
    ca: Option<&Path>,
    profile: Option<&str>,
    account: &AccountArgs,
) -> Result<Client> {
    let Some(profile) = chosen_profile(profile, addr)? else {
        return account.sign_in(ServerAddress::from_flags_or_env(addr, ca).connect().await?).await;
    };
    let place = ServerAddress {
        address: addr.unwrap_or(&profile.address).to_owned(),
        tls_ca: ca.map(Path::to_path_buf).or_else(|| profile.tls_ca.clone()),
    };
    match account.user() {
        Some(_) => account.sign_in(place.connect().await?).await,
        None => connect_as(&profile, &place).await,
    }
}

fn suggest_connecting(error: Error) -> Error {
    if !error.has_code(&Code::DATA_DIRECTORY_IN_USE) {
        return error;
    }
    error.hint("if that is a server, omit --data-dir to connect to it; otherwise wait for it to finish")
}

impl ServerArgs {
    pub(super) fn is_embedded(&self) -> bool {
        self.data_dir.is_some()
    }

    /// The local directories that an embedded instance writes to.
    pub(super) fn own_directories(&self) -> impl Iterator<Item = PathBuf> {
        let warehouse = self
            .warehouse
            .as_deref()
            .map(|url| url.trim_start_matches("fs://").trim_start_matches("file://"));
        self.data_dir.clone().into_iter().chain(warehouse.map(PathBuf::from))
    }

    /// Calls `run` with a client of the server, or of an embedded instance that is stopped afterwards. An embedded instance may
    /// also read `folders`.
    pub(super) async fn run(
        &self,
        folders: Vec<PathBuf>,
        run: impl AsyncFnOnce(Client) -> Result<()>,
    ) -> Result<()> {
        let Some(data_dir) = self.data_dir.clone() else {
            let (addr, ca) = (self.addr.as_deref(), self.tls_ca.as_deref());
            return run(connect(addr, ca, self.profile.as_deref(), &self.account).await?).await;
        };
        let mut config = InstanceConfig {
            allowed_fs_roots: self.allow_fs.iter().cloned().chain(folders).collect(),
            warehouse: self.warehouse.clone(),
            allow_private_network: self.allow_private_network,
            ..InstanceConfig::new(data_dir)
        };
        let ProcessArgs { network, warehouse_options, memory_budget } = ProcessArgs::of_environment()?;
        config.memory_budget = memory_budget.unwrap_or(config.memory_budget);
        network.install(NetworkArgs::default())?;
        let options =
            if config.warehouse.is_some() { warehouse_options.over(Default::default())? } else { Vec::new() };
        let mut start = StartOptions::default();
        start.protects_used_warehouse = !self.take_over_warehouse;
        let instance = Instance::launch(
            config,
            options,
            start,
            std::sync::Arc::new(stevedore_types::clock::SystemClock),
            no_metrics(),
        )
        .await
        .map_err(suggest_connecting)?;
        let signed_in = async { self.account.sign_in(Client::connect(&instance.url()).await?).await };
        let result = match signed_in.await {
            Ok(mut client) => {
                client.embedded_stores = instance.stores();
                run(client).await
            }
            Err(error) => Err(error),
        };
        let is_interrupted = result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Cancelled);
        let give_up = async {
            if !is_interrupted {
                asked_to_stop().await;
            }
        };
        let refreshed = instance.refresh_keyed_tables(give_up).await;
        instance.stop().await.and(result).and(refreshed)
    }
}
