//! An embedded instance: one coordinator and one worker in this process, on loopback ports.
//!
//! It runs the very code of a cluster; only the ports are chosen here. One process at a time may use a data
//! folder.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use stevedore_coordinator::Coordinator;
use stevedore_coordinator::config::{
    AuditConfig, CoordinatorConfig, IssuerConfig, Limits, Peer, Scheduling, Stopping,
};
use stevedore_coordinator::node::StartOptions;
use stevedore_server::container;
use stevedore_server::http_port::Metrics;
use stevedore_server::tls::ServerTls;
use stevedore_types::ids::NodeId;
use stevedore_types::secret::Secret;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};
use stevedore_worker::read::ReadLimits;
use stevedore_worker::worker::{Worker, WorkerConfig};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Memory that the worker's slices and queries share where no container has a limit, bytes.
pub const DEFAULT_MEMORY: u64 = 512 << 20;

/// Of a container's limit, what a worker's slices and queries share, percent. The rest is for what is not counted: the
/// program, its allocator, buffers of connections.
pub const WORKER_SHARE: u64 = 60;
/// The same where a coordinator runs in the process too.
pub const INSTANCE_SHARE: u64 = 50;

/// The memory that slices and queries share where nothing is set, bytes.
pub fn default_memory(share: u64) -> u64 {
    container::memory().map_or(DEFAULT_MEMORY, |container| container.limit / 100 * share)
}

/// The name of an instance's cluster.
pub(crate) const LOCAL_CLUSTER: &str = "local";

const READY_WITHIN: Duration = Duration::from_secs(30);

/// What an embedded instance is told.
#[derive(Debug, Clone)]
pub struct InstanceConfig {
    /// The data folder.
    pub data_dir: PathBuf,
    /// Client port.
    pub listen: SocketAddr,
    /// HTTP port.
    pub http: Option<SocketAddr>,
    /// Whether the HTTP port takes SQL, from Databend's clients; `None`: on loopback only.
    pub http_sql: Option<bool>,
    /// Local folders that stages may name.
    pub allowed_fs_roots: Vec<PathBuf>,
    /// Whether stages may name private addresses.
    pub allow_private_network: bool,
    /// Whether S3 connections without keys use the identity of the machine.
    pub allow_ambient_credentials: bool,
    /// Where table data lies.
    pub warehouse: Option<String>,
    /// The password of the administrator `admin`, who is created as long as there are no users.
    pub admin_password: Option<Secret<String>>,
    /// Whose tokens users may show in place of a password.
    pub issuer: Option<IssuerConfig>,
    /// What secures the client port and HTTP.
    pub tls: Option<ServerTls>,
    /// Listen on other addresses than loopback without TLS.
    pub insecure: bool,
    /// Bytes of memory for slices and queries.
    pub memory_budget: u64,
    /// What one text file may ask for.
    pub limits: ReadLimits,
    /// Sizes and times.
    pub scheduling: Scheduling,
    /// The audit log.
    pub audit: AuditConfig,
}

impl InstanceConfig {
    /// The defaults, on ports that the system chooses.
    pub fn new(data_dir: PathBuf) -> Self {
        Self {
            data_dir,
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            http: None,
            http_sql: None,
            allowed_fs_roots: Vec::new(),
            allow_private_network: false,
            allow_ambient_credentials: false,
            warehouse: None,
            tls: None,
            admin_password: None,
            issuer: None,
            insecure: false,
            memory_budget: default_memory(INSTANCE_SHARE).min(DEFAULT_MEMORY),
            limits: ReadLimits::default(),
            scheduling: Scheduling::default(),
            audit: AuditConfig::default(),
        }
    }
}

/// A running instance.
pub struct Instance {
    /// Where the client port answers.
    pub client_address: SocketAddr,
    /// Where HTTP answers.
    pub http_address: Option<SocketAddr>,
    shutdown: CancellationToken,
    coordinator: JoinHandle<Result<()>>,
    worker: JoinHandle<Result<()>>,
}

impl Instance {
    /// Starts an instance and waits until it can serve.
    ///
    /// # Errors
    /// Whatever is wrong with the folder or the ports.
    pub async fn start(config: InstanceConfig, metrics: Metrics) -> Result<Self> {
        let shutdown = CancellationToken::new();
        let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let node_id = NodeId(1);
        let roots = config
            .allowed_fs_roots
            .iter()
            .map(|root| {
                root.canonicalize()
                    .map_err(|e| Error::from(e).context(format!("allowed directory '{}'", root.display())))
            })
            .collect::<Result<Vec<_>>>()?;
        // Other accounts of the machine can reach loopback too, and a worker gets credentials.
        let token = Secret::new(uuid::Uuid::new_v4().simple().to_string());
        let mut options = StartOptions::default();
        options.cluster_token = Some(token.clone());
        let coordinator = Coordinator::start_with_options(
            CoordinatorConfig {
                node_id,
                cluster_id: LOCAL_CLUSTER.to_owned(),
                data_dir: config.data_dir.clone(),
                listen: config.listen,
                cluster_listen: loopback,
                http_listen: config.http,
                http_sql: config.http_sql,
                peers: vec![Peer {
                    id: node_id,
                    name: "local".to_owned(),
                    cluster_address: format!("http://{loopback}"),
                    client_address: format!("http://{}", config.listen),
                }],
                join: None,
                bootstrap: true,
                takes_over_warehouse: true,
                warehouse: config.warehouse,
                warehouse_options: Vec::new(),
                allowed_fs_roots: roots,
                allow_private_network: config.allow_private_network,
                allow_ambient_credentials: config.allow_ambient_credentials,
                sealing_key: None,
                tls: config.tls,
                // Both ends are in this process.
                cluster_tls: None,
                admin_password: config.admin_password,
                issuer: config.issuer,
                insecure: config.insecure,
                flight_locations: false,
                state_cache_bytes: None,
                limits: Limits::default(),
                scheduling: config.scheduling,
                stopping: Stopping::default(),
                backups: None,
                audit: config.audit,
            },
            options,
            metrics,
            shutdown.clone(),
        )
        .await?;
        coordinator.ready(READY_WITHIN).await?;
        let worker = Worker::bind(WorkerConfig {
            id: "local".to_owned(),
            coordinators: vec![format!("http://{}", coordinator.cluster_address)],
            flight_listen: loopback,
            flight_advertise: None,
            cores: 0,
            memory_budget: config.memory_budget,
            limits: config.limits,
            slots: 0,
            data_dir: config.data_dir.join("worker"),
            group: WorkerGroup::default(),
            tls: None,
            // What it runs goes on with the next start.
            stop_grace: Duration::ZERO,
        })
        .await?
        .with_cluster_token(&token)?;
        let (client_address, http_address) = (coordinator.client_address, coordinator.http_address);
        let worker = tokio::spawn(worker.serve(shutdown.clone()));
        // Whatever keeps it away is told when it ends.
        let _ = tokio::time::timeout(READY_WITHIN, coordinator.engine.has_worker()).await;
        let coordinator = tokio::spawn(coordinator.wait());
        Ok(Self { client_address, http_address, shutdown, coordinator, worker })
    }

    /// The client port as a URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.client_address)
    }

    /// Runs until a part of it ends by itself.
    ///
    /// # Errors
    /// Why it ended.
    pub async fn ended(&mut self) -> Result<()> {
        let result = tokio::select! {
            ended = &mut self.coordinator => ended,
            ended = &mut self.worker => ended,
        };
        result.map_err(|e| Error::internal(format!("the instance panicked: {e}")))?
    }

    /// Stops it.
    ///
    /// # Errors
    /// What failed on the way.
    pub async fn stop(self) -> Result<()> {
        self.shutdown.cancel();
        let _ = self.worker.await;
        self.coordinator.await.map_err(|e| Error::internal(format!("the coordinator panicked: {e}")))?
    }
}

/// Metrics that are not collected.
pub fn no_metrics() -> Metrics {
    Arc::new(String::new)
}
