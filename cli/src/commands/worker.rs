//! `stevedore worker`: runs one worker of a cluster.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use stevedore_server::http_port;
use stevedore_server::tls::{Role, ServerTls};
use stevedore_types::Result;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_worker::worker::{Worker, WorkerConfig};
use tokio_util::sync::CancellationToken;

use super::limits::LimitArgs;
use super::network::NetworkArgs;
use super::tls::ClusterTlsArgs;
use super::{address, asked_to_stop, metrics, required, seconds};
use crate::config::{WorkerFile, read_server};
use crate::instance::{WORKER_SHARE, default_memory};

#[derive(Debug, Args)]
pub(super) struct WorkerArgs {
    /// Path to the configuration file (TOML).
    #[arg(long, env = "STEVEDORE_CONFIG")]
    config: Option<PathBuf>,
    /// This worker's name, unique in the cluster.
    #[arg(long, env = "STEVEDORE_WORKER_ID")]
    id: Option<String>,
    /// The cluster address of a coordinator, such as http://host:8901. Repeat for each coordinator.
    #[arg(long = "coordinator", env = "STEVEDORE_COORDINATORS", value_delimiter = ',')]
    coordinators: Vec<String>,
    /// Listen address of the Flight port [default: 127.0.0.1:8903]
    #[arg(long, env = "STEVEDORE_FLIGHT_LISTEN")]
    flight_listen: Option<String>,
    /// The URL at which coordinators reach the Flight port.
    #[arg(long, env = "STEVEDORE_FLIGHT_ADVERTISE")]
    flight_advertise: Option<String>,
    /// Memory for loads and queries, such as 2GB, or auto for the default of stevedore local [default: 60% of the container limit, otherwise 512 MiB]
    #[arg(long, env = "STEVEDORE_MEMORY_BUDGET", value_name = "SIZE", value_parser = crate::size::parse_memory_budget)]
    memory_budget: Option<u64>,
    /// The number of compute threads [default: the available cores]
    #[arg(long, env = "STEVEDORE_CORES")]
    cores: Option<usize>,
    #[command(flatten)]
    limits: LimitArgs,
    /// The number of slices to run concurrently [default: --cores]
    #[arg(long, env = "STEVEDORE_SLOTS")]
    slots: Option<usize>,
    /// A directory for spill files, used by this worker only.
    #[arg(long, env = "STEVEDORE_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// The worker group. The worker runs only statements whose warehouse is this group [default: default]
    #[arg(long, env = "STEVEDORE_WORKER_GROUP")]
    group: Option<String>,
    /// Listen address of the HTTP port (/health, /ready and /metrics) [default: disabled]
    #[arg(long, env = "STEVEDORE_HTTP")]
    http: Option<String>,
    #[command(flatten)]
    tls: ClusterTlsArgs,
    #[command(flatten)]
    network: NetworkArgs,
    /// On shutdown, wait this many seconds for running work, then hand the rest back [default: 20]
    #[arg(long, env = "STEVEDORE_STOP_GRACE_SECONDS")]
    stop_grace_seconds: Option<u32>,
}

/// By default, supervisors wait at least 30 seconds before they kill a process.
const STOP_GRACE: Duration = Duration::from_secs(20);

/// Also applies the proxy and CAs to this process.
pub(super) fn assemble(args: WorkerArgs) -> Result<(WorkerConfig, Option<SocketAddr>, Option<ServerTls>)> {
    let file = read_server::<WorkerFile>(args.config.as_deref())?;
    let limits = args.limits.or(&file);
    args.network.install(NetworkArgs {
        proxy: file.proxy,
        no_proxy: file.no_proxy,
        ca_bundle: file.ca_bundle,
        private_endpoints: file.private_endpoints,
    })?;
    let coordinators = if args.coordinators.is_empty() { file.coordinators } else { args.coordinators };
    let listen = args.flight_listen.or(file.flight_listen).unwrap_or_else(|| "127.0.0.1:8903".to_owned());
    let http = args.http.or(file.http).map(|text| address("http", &text)).transpose()?;
    let (http_tls, tls) = args.tls.load(file.tls, Role::Worker)?;
    let config = WorkerConfig {
        tls,
        id: required(args.id.or(file.id), "id")?,
        coordinators: required((!coordinators.is_empty()).then_some(coordinators), "coordinators")?,
        flight_listen: address("flight_listen", &listen)?,
        flight_advertise: args.flight_advertise.or(file.flight_advertise),
        cores: args.cores.or(file.cores).unwrap_or(0),
        memory_budget: args
            .memory_budget
            .or(file.memory_budget)
            .unwrap_or_else(|| default_memory(WORKER_SHARE)),
        limits,
        slots: args.slots.or(file.slots).unwrap_or(0),
        data_dir: required(args.data_dir.or(file.data_dir), "data_dir")?,
        group: WorkerGroup::of_message(&args.group.or(file.group).unwrap_or_default())?,
        stop_grace: args.stop_grace_seconds.or(file.stop_grace_seconds).map_or(STOP_GRACE, seconds),
    };
    Ok((config, http, http_tls))
}

pub(super) async fn run(args: WorkerArgs) -> Result<()> {
    let (config, http, tls) = assemble(args)?;
    // Set up metrics first, because the worker's threads record them as soon as they start.
    let metrics = metrics()?;
    let worker = Worker::bind(config).await?;
    let (shutdown, ended) = (CancellationToken::new(), CancellationToken::new());
    let _ended = ended.clone().drop_guard();
    if let Some(listen) = http {
        http_port::serve(listen, tls, http_port::routes(worker.probes(&shutdown), metrics), ended).await?;
    }
    println!("Stevedore worker: {}", worker.flight_address());
    let stop = shutdown.clone();
    tokio::spawn(async move {
        asked_to_stop().await;
        stop.cancel();
    });
    worker.serve(shutdown).await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use clap::FromArgMatches;

    use super::*;

    fn group(config: &std::path::Path, arguments: &[&str]) -> Result<WorkerGroup> {
        let fixed = ["worker", "--config", config.to_str().unwrap()];
        let command = WorkerArgs::augment_args(clap::Command::new("worker"));
        let matches = command.get_matches_from(fixed.iter().chain(arguments));
        assemble(WorkerArgs::from_arg_matches(&matches).unwrap()).map(|(config, ..)| config.group)
    }

    #[test]
    fn a_worker_is_in_the_group_that_the_flag_names_else_the_file_else_in_the_default_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("worker.toml");
        let keys = "id = 'w'\ncoordinators = ['http://127.0.0.1:8901']\ndata_dir = '/tmp'\n";
        std::fs::write(&path, keys).unwrap();
        assert!(group(&path, &[]).unwrap().is_default());
        std::fs::write(&path, format!("{keys}group = 'ETL'\n")).unwrap();
        assert_eq!(group(&path, &[]).unwrap().as_str(), "etl");
        assert_eq!(group(&path, &["--group", "ml"]).unwrap().as_str(), "ml");
        let error = group(&path, &["--group", "a b"]).unwrap_err().to_string();
        assert!(error.contains("'a b' is not a valid worker group name"), "{error}");
    }
}
