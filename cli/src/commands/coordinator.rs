//! `stevedore coordinator`: runs one coordinator in a group of 1, 3 or 5.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use stevedore_cluster::config::{
    BackupSchedule, CoordinatorConfig, Joining, Limits, Peer, Scheduling, Stopping,
};
use stevedore_coordinator::Coordinator;
use stevedore_coordinator::node::StartOptions;
use stevedore_coordinator::process_clock::process_clock;
use stevedore_server::tls::Role;
use stevedore_types::ids::NodeId;
use stevedore_types::{Error, Result};
use tokio_util::sync::CancellationToken;

use super::account::password_in;
use super::audit::AuditArgs;
use super::issuer::IssuerArgs;
use super::network::{NetworkArgs, WarehouseOptionArgs};
use super::sealing_key::SealingKeyArgs;
use super::tls::{ClusterTlsArgs, scheme};
use super::vending::VendingArgs;
use super::{address, asked_to_stop, metrics, required, seconds, stop_pause};
use crate::config::{CoordinatorFile, read_server};

const HOUR_MS: i64 = 3_600_000;

#[derive(Debug, Args)]
pub(super) struct CoordinatorArgs {
    /// Path to the configuration file (TOML).
    #[arg(long, env = "STEVEDORE_CONFIG")]
    config: Option<PathBuf>,
    /// This coordinator's id, starting at 1, for static membership [default: 1]
    #[arg(long, env = "STEVEDORE_NODE_ID")]
    node_id: Option<u64>,
    /// This coordinator's name, unique in the cluster. With --join, defaults to the host name.
    #[arg(long, env = "STEVEDORE_NAME")]
    name: Option<String>,
    /// Join the warehouse's cluster, or bootstrap it if there is none. Takes the cluster addresses of the coordinators,
    /// separated by commas.
    #[arg(long, env = "STEVEDORE_JOIN", value_delimiter = ',')]
    join: Vec<String>,
    /// The URL at which other coordinators and workers reach the cluster port, such as http://host:8901. Requires --join.
    #[arg(long, env = "STEVEDORE_CLUSTER_ADDRESS")]
    cluster_address: Option<String>,
    /// The URL at which clients reach the client port, such as http://host:8900. Requires --join.
    #[arg(long, env = "STEVEDORE_CLIENT_ADDRESS")]
    client_address: Option<String>,
    /// The cluster name [default: stevedore]
    #[arg(long, env = "STEVEDORE_CLUSTER_ID")]
    cluster_id: Option<String>,
    /// The directory for the Raft log and the catalog.
    #[arg(long, env = "STEVEDORE_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// Listen address of the client port [default: 127.0.0.1:8900]
    #[arg(long, env = "STEVEDORE_LISTEN")]
    listen: Option<String>,
    /// Listen address of the cluster port, for Raft and worker sessions [default: 127.0.0.1:8901]
    #[arg(long, env = "STEVEDORE_CLUSTER_LISTEN")]
    cluster_listen: Option<String>,
    /// Listen address of the HTTP port [default: disabled]
    #[arg(long, env = "STEVEDORE_HTTP")]
    http: Option<String>,
    /// Serve the web console and SQL clients on the HTTP port [default: only if it listens on loopback]
    #[arg(long, env = "STEVEDORE_HTTP_SQL", num_args = 0..=1, default_missing_value = "true")]
    http_sql: Option<bool>,
    /// The location of table data [default: warehouse/ in the data directory]
    #[arg(long, env = "STEVEDORE_WAREHOUSE")]
    warehouse: Option<String>,
    #[command(flatten)]
    warehouse_options: WarehouseOptionArgs,
    #[command(flatten)]
    network: NetworkArgs,
    #[command(flatten)]
    vending: VendingArgs,
    /// A local directory that fs:// URLs may access. May be repeated.
    #[arg(long = "allow-fs", env = "STEVEDORE_ALLOW_FS", value_delimiter = ',')]
    allow_fs: Vec<PathBuf>,
    /// Allow URLs with loopback and private network addresses.
    #[arg(long, env = "STEVEDORE_ALLOW_PRIVATE_NETWORK")]
    allow_private_network: bool,
    /// Let connections use the machine's identity: S3 without keys, and others with USE_MACHINE_IDENTITY.
    #[arg(long, env = "STEVEDORE_ALLOW_AMBIENT_CREDENTIALS")]
    allow_ambient_credentials: bool,
    /// Label the metrics of pipes and keyed tables with ids instead of names.
    #[arg(long, env = "STEVEDORE_HIDE_PIPE_NAMES")]
    hide_pipe_names: bool,
    #[command(flatten)]
    sealing: SealingKeyArgs,
    /// Bootstrap a new cluster. Use once, on each initial member, with empty data directories.
    #[arg(long, env = "STEVEDORE_BOOTSTRAP")]
    bootstrap: bool,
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
    tls: ClusterTlsArgs,
    /// Allow listening on non-loopback addresses without TLS or users, and admit other accounts of this machine.
    #[arg(long, env = "STEVEDORE_INSECURE")]
    insecure: bool,
    /// On shutdown, report not ready but keep serving for this many seconds, so that traffic can drain [default: 0, or 5 on
    /// Kubernetes]
    #[arg(long, env = "STEVEDORE_STOP_PAUSE_SECONDS")]
    stop_pause_seconds: Option<u32>,
    /// After the pause, wait this many seconds for open calls to finish [default: 5]
    #[arg(long, env = "STEVEDORE_STOP_GRACE_SECONDS")]
    stop_grace_seconds: Option<u32>,
    /// How many seconds a job waits for an unavailable warehouse before it fails; a fifth of this if access is denied [default:
    /// 300]
    #[arg(long, env = "STEVEDORE_WAREHOUSE_WAIT_SECONDS")]
    warehouse_wait_seconds: Option<u32>,
    /// Memory for parsed table metadata and manifests, such as 512MiB [default: 128MiB]
    #[arg(long, env = "STEVEDORE_METADATA_CACHE_BYTES", value_parser = crate::size::parse_cache_size)]
    metadata_cache_bytes: Option<u64>,
    /// For tests: the Raft tick in milliseconds. An election starts after 10 to 20 ticks without a leader [default: 100]
    #[arg(long, env = "STEVEDORE_RAFT_TICK_MS", hide = true, value_parser = clap::value_parser!(u64).range(10..=1000))]
    raft_tick_ms: Option<u64>,
}

pub(super) async fn assemble(args: CoordinatorArgs) -> Result<CoordinatorConfig> {
    assemble_or(args, None).await
}

/// Uses `data_dir` if none is configured. Also applies the proxy and CAs to this process.
pub(super) async fn assemble_or(
    args: CoordinatorArgs,
    data_dir: Option<PathBuf>,
) -> Result<CoordinatorConfig> {
    let file = read_server::<CoordinatorFile>(args.config.as_deref())?;
    let audit = args.audit.or(&file);
    args.network.install(NetworkArgs {
        proxy: file.proxy,
        no_proxy: file.no_proxy,
        ca_bundle: file.ca_bundle,
        private_endpoints: file.private_endpoints,
    })?;
    if args.hide_pipe_names || file.hide_pipe_names {
        stevedore_pipes::labels::hide_pipe_names_in_metrics();
    }
    let node_id = NodeId(args.node_id.or(file.node_id).unwrap_or(1));
    let listen = args.listen.or(file.listen).unwrap_or_else(|| "127.0.0.1:8900".to_owned());
    let cluster_listen =
        args.cluster_listen.or(file.cluster_listen).unwrap_or_else(|| "127.0.0.1:8901".to_owned());
    let name = args.name.or(file.name);
    let addresses = if args.join.is_empty() { file.join } else { args.join };
    let told_id = args.node_id.is_some() || file.node_id.is_some();
    let cluster_address = args.cluster_address.or(file.cluster_address);
    let client_address = args.client_address.or(file.client_address);
    let join = match addresses.is_empty() {
        false if told_id => {
            return Err(Error::invalid("join and node_id cannot be used together")
                .hint("with join, the cluster assigns the ids; remove node_id"));
        }
        false => Some(Joining {
            addresses,
            me: Peer {
                id: NodeId(0),
                name: name.clone().map_or_else(host_name, Ok)?,
                cluster_address: reachable("cluster_address", cluster_address, &cluster_listen)?,
                client_address: reachable("client_address", client_address, &listen)?,
            },
        }),
        true if cluster_address.is_some() || client_address.is_some() => {
            return Err(Error::invalid("cluster_address and client_address require join")
                .hint("without join, list the addresses of all coordinators in peers"));
        }
        true => None,
    };
    let named = |id: NodeId| match &name {
        Some(name) if id == node_id => name.clone(),
        _ => format!("coordinator-{id}"),
    };
    let mut peers: Vec<Peer> = file
        .peers
        .into_iter()
        .map(|peer| Peer {
            id: NodeId(peer.id),
            name: named(NodeId(peer.id)),
            cluster_address: peer.cluster_address,
            client_address: peer.client_address,
        })
        .collect();
    if peers.is_empty() && join.is_none() {
        peers.push(Peer {
            id: node_id,
            name: named(node_id),
            cluster_address: format!("http://{cluster_listen}"),
            client_address: format!("http://{listen}"),
        });
    }
    let (tls, cluster_tls) = args.tls.load(file.tls, Role::Coordinator)?;
    let defaults = Scheduling::default();
    let usual = BackupSchedule::default();
    let backups = BackupSchedule {
        every_ms: file.backup_every_hours.map_or(usual.every_ms, |hours| i64::from(hours) * HOUR_MS),
        keep: file.backup_keep.unwrap_or(usual.keep).max(1),
        keep_ms: file.backup_keep_days.map_or(usual.keep_ms, |days| i64::from(days) * 24 * HOUR_MS),
    };
    let of_file = SealingKeyArgs::of_file(file.sealing_key, file.sealing_key_command);
    Ok(CoordinatorConfig {
        node_id,
        join,
        cluster_id: args.cluster_id.or(file.cluster_id).unwrap_or_else(|| "stevedore".to_owned()),
        data_dir: required(args.data_dir.or(file.data_dir).or(data_dir), "data_dir")?,
        listen: address("listen", &listen)?,
        cluster_listen: address("cluster_listen", &cluster_listen)?,
        http_listen: args.http.or(file.http).map(|text| address("http", &text)).transpose()?,
        http_sql: args.http_sql.or(file.http_sql),
        bootstrap: args.bootstrap,
        takes_over_warehouse: false,
        peers,
        warehouse: args.warehouse.or(file.warehouse),
        warehouse_options: args.warehouse_options.over(file.warehouse_options)?,
        allowed_fs_roots: if args.allow_fs.is_empty() { file.allow_fs } else { args.allow_fs },
        allow_private_network: args.allow_private_network || file.allow_private_network.unwrap_or(false),
        allow_ambient_credentials: args.allow_ambient_credentials
            || file.allow_ambient_credentials.unwrap_or(false),
        sealing_key: args.sealing.load(of_file).await?,
        tls,
        cluster_tls,
        admin_password: args
            .admin_password_file
            .or(file.admin_password_file)
            .as_deref()
            .map(password_in)
            .transpose()?,
        issuer: args.issuer.load(file.issuer)?,
        insecure: args.insecure || file.insecure.unwrap_or(false),
        flight_locations: file.flight_locations.unwrap_or(false),
        state_cache_bytes: file.state_cache_bytes,
        limits: Limits::default(),
        scheduling: Scheduling {
            lease_ms: file.lease_ms.unwrap_or(defaults.lease_ms),
            slice_bytes: file.slice_bytes.unwrap_or(defaults.slice_bytes),
            lane_bytes: file.lane_bytes.unwrap_or(defaults.lane_bytes),
            target_file_bytes: file.target_file_bytes.unwrap_or(defaults.target_file_bytes),
            job_history_days: file.job_history_days.map_or(defaults.job_history_days, i64::from),
            task_history_days: file.task_history_days.map_or(defaults.task_history_days, i64::from),
            keep_unused_ms: file
                .keep_unused_minutes
                .map_or(defaults.keep_unused_ms, |minutes| i64::from(minutes) * 60_000),
            orphans_after_ms: file
                .orphans_after_hours
                .map_or(defaults.orphans_after_ms, |hours| i64::from(hours) * HOUR_MS),
            keep_load_records_ms: backups.keep_ms,
            ..defaults
        },
        backups: (backups.every_ms > 0).then_some(backups),
        audit,
        stopping: Stopping {
            pause: args.stop_pause_seconds.or(file.stop_pause_seconds).map_or_else(stop_pause, seconds),
            grace: args
                .stop_grace_seconds
                .or(file.stop_grace_seconds)
                .map_or(Stopping::default().grace, seconds),
        },
    })
}

/// Returns the advertised URL of a port: the configured one, or else the listen address unless that is a wildcard.
fn reachable(option: &str, told: Option<String>, listen: &str) -> Result<String> {
    match told {
        Some(address) => Ok(address),
        None if address(option, listen)?.ip().is_unspecified() => Err(Error::invalid(format!(
            "{option} is not set, and other hosts cannot connect to the listen address {listen}"
        ))
        .hint(format!(
            "set {option} to a URL at which this coordinator is reachable, such as http://host:port"
        ))),
        None => Ok(format!("http://{listen}")),
    }
}

/// Returns the host name, which in Kubernetes is the pod name.
fn host_name() -> Result<String> {
    stevedore_server::platform::host_name().ok_or_else(|| {
        Error::invalid("name is not set, and the host name is unknown")
            .hint("set name, --name or STEVEDORE_NAME")
    })
}

pub(super) fn start_options(args: &CoordinatorArgs) -> Result<StartOptions> {
    let mut options = StartOptions::default();
    options.reset_password.clone_from(&args.reset_password);
    options.web_routes = Some(stevedore_console::routes);
    options.raft_tick = args.raft_tick_ms.map(Duration::from_millis);
    options.warehouse_wait = args.warehouse_wait_seconds.map(seconds);
    options.metadata_cache_bytes = args.metadata_cache_bytes;
    let file = read_server(args.config.as_deref())?;
    args.vending.clone().apply(&file, &mut options)?;
    Ok(options)
}

pub(super) async fn run(args: CoordinatorArgs) -> Result<()> {
    let options = start_options(&args)?;
    let config = assemble(args).await?;
    let scheme = scheme(config.tls.as_ref());
    let shutdown = CancellationToken::new();
    let asked = shutdown.clone();
    tokio::spawn(async move {
        asked_to_stop().await;
        asked.cancel();
    });
    // A coordinator that is still waiting to join has nothing to hand over, so it can stop immediately.
    let coordinator = tokio::select! {
        started = Coordinator::start(config, options, process_clock(), metrics()?, shutdown.clone()) => started?,
        () = shutdown.cancelled() => return Ok(()),
    };
    println!("Stevedore coordinator: {scheme}://{}", coordinator.client_address);
    coordinator.wait().await
}
