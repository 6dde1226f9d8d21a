//! `stevedore local`: runs a coordinator and a worker in one process.

use std::fs::File;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use stevedore_cluster::config::Scheduling;
use stevedore_coordinator::node::StartOptions;
use stevedore_types::Result;
use stevedore_types::local_file::NewFile;

use super::account::password_in;
use super::audit::AuditArgs;
use super::issuer::IssuerArgs;
use super::limits::LimitArgs;
use super::network::{NetworkArgs, WarehouseOptionArgs};
use super::tls::{TlsArgs, scheme};
use super::vending::VendingArgs;
use super::{address, asked_to_stop, metrics};
use crate::config::{CoordinatorFile, IssuerFile, WorkerFile};
use crate::instance::{Instance, InstanceConfig, instance_memory};

/// The Python module waits 30 seconds for its server to exit.
const LAST_REFRESH_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, Args)]
pub(super) struct LocalArgs {
    /// The directory for the catalog, the Raft log and, unless --warehouse is set, table data.
    #[arg(long, env = "STEVEDORE_DATA_DIR")]
    data_dir: PathBuf,
    /// Listen address of the client port (Flight SQL, jobs, health and reflection).
    #[arg(long, env = "STEVEDORE_LISTEN", default_value = "127.0.0.1:8900")]
    listen: String,
    /// Listen address of the HTTP port (web console, /health, /ready, /metrics and Databend clients).
    #[arg(long, env = "STEVEDORE_HTTP", default_value = "127.0.0.1:8902")]
    http: String,
    /// Serve the web console and SQL clients on the HTTP port [default: only if it listens on loopback]
    #[arg(long, env = "STEVEDORE_HTTP_SQL", num_args = 0..=1, default_missing_value = "true")]
    http_sql: Option<bool>,
    /// A local directory that fs:// URLs may access. May be repeated.
    #[arg(long = "allow-fs", env = "STEVEDORE_ALLOW_FS", value_delimiter = ',')]
    allow_fs: Vec<PathBuf>,
    /// The location of table data: a directory, or an s3://, gs:// or abfss:// URL.
    #[arg(long, env = "STEVEDORE_WAREHOUSE")]
    warehouse: Option<String>,
    /// Let a new data directory use the warehouse of another, without its tables and load history.
    #[arg(long, env = "STEVEDORE_TAKE_OVER_WAREHOUSE")]
    take_over_warehouse: bool,
    #[command(flatten)]
    warehouse_options: WarehouseOptionArgs,
    #[command(flatten)]
    network: NetworkArgs,
    #[command(flatten)]
    vending: VendingArgs,
    /// Allow URLs with loopback and private network addresses.
    #[arg(long, env = "STEVEDORE_ALLOW_PRIVATE_NETWORK")]
    allow_private_network: bool,
    /// Let connections use the machine's identity: S3 without keys, and others with USE_MACHINE_IDENTITY.
    #[arg(long, env = "STEVEDORE_ALLOW_AMBIENT_CREDENTIALS")]
    allow_ambient_credentials: bool,
    /// Label the metrics of pipes and keyed tables with ids instead of names.
    #[arg(long, env = "STEVEDORE_HIDE_PIPE_NAMES")]
    hide_pipe_names: bool,
    /// A file with the password of the administrator `admin`, which is created if there are no users.
    #[arg(long, env = "STEVEDORE_ADMIN_PASSWORD_FILE")]
    admin_password_file: Option<PathBuf>,
    /// At startup, give this administrator the password in --admin-password-file.
    #[arg(long, env = "STEVEDORE_RESET_PASSWORD", value_name = "USER")]
    reset_password: Option<String>,
    #[command(flatten)]
    issuer: IssuerArgs,
    #[command(flatten)]
    audit: AuditArgs,
    #[command(flatten)]
    tls: TlsArgs,
    /// Allow listening on non-loopback addresses without TLS or users, and admit other accounts of this machine.
    #[arg(long, env = "STEVEDORE_INSECURE")]
    insecure: bool,
    /// Memory for loads and queries, such as 2GB [default: half the container limit; otherwise a quarter of the memory, at most
    /// 1 GiB per core and at least 512 MiB]
    #[arg(long, env = "STEVEDORE_MEMORY_BUDGET", value_name = "SIZE", value_parser = crate::size::parse_memory_budget)]
    memory_budget: Option<u64>,
    /// Memory for parsed table metadata and manifests, such as 512MiB [default: 128MiB]
    #[arg(long, env = "STEVEDORE_METADATA_CACHE_BYTES", value_name = "SIZE", value_parser = crate::size::parse_cache_size)]
    metadata_cache_bytes: Option<u64>,
    #[command(flatten)]
    limits: LimitArgs,
}

/// How to attach other engines to a server without users.
fn catalog_lines(url: &str) -> String {
    format!(
        "Iceberg REST catalog: {url}\n  \
         DuckDB:    ATTACH 'stevedore' AS stevedore (TYPE iceberg, ENDPOINT '{url}', AUTHORIZATION_TYPE 'none');\n  \
         PyIceberg: pyiceberg.catalog.load_catalog('stevedore', uri='{url}')\n"
    )
}

pub(super) async fn run(args: LocalArgs) -> Result<()> {
    args.network.install(NetworkArgs::default())?;
    if args.hide_pipe_names {
        stevedore_pipes::labels::hide_pipe_names_in_metrics();
    }
    let warehouse_options = args.warehouse_options.over(Default::default())?;
    let mut options = StartOptions::default();
    options.reset_password = args.reset_password;
    options.protects_used_warehouse = !args.take_over_warehouse;
    options.metadata_cache_bytes = args.metadata_cache_bytes;
    args.vending.apply(&CoordinatorFile::default(), &mut options)?;
    let config = InstanceConfig {
        data_dir: args.data_dir,
        listen: address("--listen", &args.listen)?,
        http: Some(address("--http", &args.http)?),
        http_sql: args.http_sql,
        allowed_fs_roots: args.allow_fs,
        allow_private_network: args.allow_private_network,
        allow_ambient_credentials: args.allow_ambient_credentials,
        warehouse: args.warehouse,
        tls: args.tls.load()?,
        admin_password: args.admin_password_file.as_deref().map(password_in).transpose()?,
        issuer: args.issuer.load(IssuerFile::default())?,
        insecure: args.insecure,
        memory_budget: args.memory_budget.unwrap_or_else(instance_memory),
        limits: args.limits.or(&WorkerFile::default()),
        scheduling: Scheduling::default(),
        audit: args.audit.or(&CoordinatorFile::default()),
    };
    let (scheme, has_tls) = (scheme(config.tls.as_ref()), config.tls.is_some());
    let (http_sql, data_dir) = (config.http_sql, config.data_dir.clone());
    let mut instance = Instance::launch(
        config,
        warehouse_options,
        options,
        std::sync::Arc::new(stevedore_types::clock::SystemClock),
        metrics()?,
    )
    .await?;
    let address = &format!("{scheme}://{}", instance.client_address);
    // The Python module publishes the address of a server that it has started.
    let _published = match crate::events::is_enabled() {
        true => None,
        false => Some(publish_address(&data_dir, scheme, instance.client_address)?),
    };
    println!("Stevedore is ready: {address}");
    crate::events::Event::Ready { address }.emit();
    if let Some(http) = instance.http_address.filter(|http| http_sql.unwrap_or(http.ip().is_loopback())) {
        let url = format!("http{}://{http}", if has_tls { "s" } else { "" });
        eprint!("Web console: {url}/\n{}", catalog_lines(&format!("{url}/iceberg")));
    }
    tokio::select! {
        () = asked_to_stop() => {}
        ended = instance.ended() => return ended,
    }
    let mut refreshed = Ok(());
    // A script's server may never run for as long as MAX_DELAY.
    if crate::events::is_enabled() {
        refreshed = instance.refresh_keyed_tables(tokio::time::sleep(LAST_REFRESH_TIMEOUT)).await;
    }
    instance.stop().await.and(refreshed)
}

/// Lets the Python module find the server that has a data directory. It trusts the address while the returned file is open.
fn publish_address(data_dir: &Path, scheme: &str, mut address: SocketAddr) -> Result<File> {
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            Ipv6Addr::LOCALHOST.into()
        });
    }
    let file = NewFile::create(&data_dir.join("server.address"))?;
    let lock = file.lock()?;
    file.finish_with(format!("{scheme}://{address}"))?;
    Ok(lock)
}
