//! An embedded instance: one coordinator and one worker in this process, on loopback ports.
//!
//! It runs the same code as a cluster; this module only chooses the ports. Only one process at a time may use a data directory.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use stevedore_cluster::config::{
    AuditConfig, CoordinatorConfig, IssuerConfig, Limits, Peer, Scheduling, Stopping,
};
use stevedore_coordinator::Coordinator;
use stevedore_coordinator::node::StartOptions;
use stevedore_engine::Engine;
use stevedore_files::read::ReadLimits;
use stevedore_jobs::keyed::refresh_pending;
use stevedore_server::container;
use stevedore_server::http_port::Metrics;
use stevedore_server::tls::ServerTls;
use stevedore_tables::stores::Stores;
use stevedore_types::clock::{Clock, SystemClock};
use stevedore_types::ids::NodeId;
use stevedore_types::quote::shell_word;
use stevedore_types::secret::Secret;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result, local_file};
use stevedore_worker::worker::{Worker, WorkerConfig};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::json_output;
use crate::shell::print_message;

/// A worker's memory budget for slices and queries when there is no container limit, in bytes.
pub const DEFAULT_MEMORY: u64 = 512 << 20;

/// The percentage of a container's memory limit that a worker's slices and queries share. The rest covers untracked memory: the
/// binary, allocator overhead and connection buffers.
pub(crate) const WORKER_SHARE: u64 = 60;
/// Like [`WORKER_SHARE`], for a process that also runs a coordinator.
pub(crate) const INSTANCE_SHARE: u64 = 50;

/// The default memory budget in bytes: `share` percent of the container limit, or [`DEFAULT_MEMORY`].
pub(crate) fn default_memory(share: u64) -> u64 {
    container::memory().map_or(DEFAULT_MEMORY, |container| container.limit / 100 * share)
}

/// Outside a container, an embedded instance takes at most 1/N of the memory, because other programs share the machine.
const MACHINE_SHARE_DIVISOR: u64 = 4;
const MEMORY_PER_CORE: u64 = 1 << 30;

/// The default memory budget of `stevedore local`, in bytes.
pub(crate) fn instance_memory() -> u64 {
    container::memory().map_or_else(memory_of_machine, |container| container.limit / 100 * INSTANCE_SHARE)
}

fn memory_of_machine() -> u64 {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    share_of_machine(container::total_memory().unwrap_or(0), cores as u64)
}

fn share_of_machine(memory_bytes: u64, cores: u64) -> u64 {
    (memory_bytes / MACHINE_SHARE_DIVISOR).min(cores * MEMORY_PER_CORE).max(DEFAULT_MEMORY)
}

/// The cluster id of an embedded instance.
pub(crate) const LOCAL_CLUSTER: &str = "local";

const READY_WITHIN: Duration = Duration::from_secs(30);

/// The configuration of an embedded instance.
#[derive(Debug, Clone)]
pub struct InstanceConfig {
    pub data_dir: PathBuf,
    /// Client port.
    pub listen: SocketAddr,
    /// HTTP port.
    pub http: Option<SocketAddr>,
    /// Whether the HTTP port accepts SQL from Databend clients. `None` means only on loopback.
    pub http_sql: Option<bool>,
    /// Local directories that stages may access.
    pub allowed_fs_roots: Vec<PathBuf>,
    /// Whether stages may access private addresses.
    pub allow_private_network: bool,
    /// Whether connections may use the identity of the machine.
    pub allow_ambient_credentials: bool,
    /// The location of table data.
    pub warehouse: Option<String>,
    /// The password of the administrator `admin`, which is created if there are no users.
    pub admin_password: Option<Secret<String>>,
    /// The issuer whose tokens are accepted instead of a password.
    pub issuer: Option<IssuerConfig>,
    /// TLS for the client and HTTP ports.
    pub tls: Option<ServerTls>,
    /// Allow listening on non-loopback addresses without TLS.
    pub insecure: bool,
    /// Memory for slices and queries, in bytes.
    pub memory_budget: u64,
    /// Resource limits for reading one file.
    pub limits: ReadLimits,
    pub scheduling: Scheduling,
    pub audit: AuditConfig,
}

impl InstanceConfig {
    /// The default configuration, with ports chosen by the operating system.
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
            memory_budget: instance_memory().min(memory_of_machine()),
            limits: ReadLimits::default(),
            scheduling: Scheduling::default(),
            audit: AuditConfig::default(),
        }
    }
}

/// The file in the data directory that names a warehouse elsewhere. Without it, omitting `--warehouse` would split the tables
/// between two places.
const WAREHOUSE_RECORD: &str = "warehouse-url";

/// A running instance.
pub struct Instance {
    /// The bound address of the client port.
    pub client_address: SocketAddr,
    /// The bound address of the HTTP port.
    pub http_address: Option<SocketAddr>,
    /// Weak, so that a coordinator that has ended releases its data directory.
    engine: Weak<Engine>,
    shutdown: CancellationToken,
    coordinator: JoinHandle<Result<()>>,
    worker: JoinHandle<Result<()>>,
}

impl Instance {
    /// Starts an instance and waits until it is ready.
    ///
    /// # Errors
    /// Fails if the data directory or a port cannot be used.
    pub async fn start(config: InstanceConfig, metrics: Metrics) -> Result<Self> {
        Self::launch(config, Vec::new(), StartOptions::default(), Arc::new(SystemClock), metrics).await
    }

    /// Like [`Self::start`], for a server.
    pub async fn launch(
        config: InstanceConfig,
        warehouse_options: Vec<(String, String)>,
        mut options: StartOptions,
        clock: Arc<dyn Clock>,
        metrics: Metrics,
    ) -> Result<Self> {
        let record = config.data_dir.join(WAREHOUSE_RECORD);
        let warehouse = config.warehouse.clone();
        if let (None, Ok(known)) = (&warehouse, std::fs::read_to_string(&record)) {
            return Err(Error::invalid(format!(
                "the tables of '{}' are in '{known}'",
                config.data_dir.display()
            ))
            .hint(format!(
                "add --warehouse {}, or delete '{}' if they have moved",
                shell_word(&known),
                record.display()
            )));
        }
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
        // Other local users can reach loopback too, and workers receive credentials, so the cluster port needs a token.
        let token = Secret::new(uuid::Uuid::new_v4().simple().to_string());
        options.cluster_token = Some(token.clone());
        options.web_routes = Some(stevedore_console::routes);
        let coordinator = Coordinator::start(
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
                warehouse_options,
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
            clock,
            metrics,
            shutdown.clone(),
        )
        .await?;
        coordinator.ready(READY_WITHIN).await?;
        if let Some(url) = warehouse.filter(|url| Path::new(url) != config.data_dir.join("warehouse")) {
            local_file::write(&record, url)?;
        }
        if let Some(warning) = coordinator.shared_warehouse_warning()? {
            print_message(&format!("warning: {warning}"));
        }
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
            // Interrupted work resumes at the next start.
            stop_grace: Duration::ZERO,
        })
        .await?
        .with_cluster_token(&token)?;
        let (client_address, http_address) = (coordinator.client_address, coordinator.http_address);
        let worker = tokio::spawn(worker.serve(shutdown.clone()));
        // If the worker fails to register, its error is reported when it ends.
        let _ = tokio::time::timeout(READY_WITHIN, coordinator.engine.has_worker()).await;
        let engine = Arc::downgrade(&coordinator.engine);
        let coordinator = tokio::spawn(coordinator.wait());
        Ok(Self { client_address, http_address, engine, shutdown, coordinator, worker })
    }

    /// The client port as a URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.client_address)
    }

    pub(crate) fn stores(&self) -> Weak<Stores> {
        self.engine.upgrade().map_or_else(Weak::new, |engine| Arc::downgrade(&engine.context().stores))
    }

    /// Waits until the coordinator or the worker exits on its own, and returns its result.
    pub async fn ended(&mut self) -> Result<()> {
        let result = tokio::select! {
            ended = &mut self.coordinator => ended,
            ended = &mut self.worker => ended,
        };
        result.map_err(|e| Error::internal(format!("the instance panicked: {e}")))?
    }

    /// Applies the pending changes of keyed tables, which would otherwise wait for a later start. Prints a warning for each table
    /// that fails, or is not current when `give_up` completes.
    pub(crate) async fn refresh_keyed_tables(&self, give_up: impl Future<Output = ()>) -> Result<()> {
        let Some(context) = self.engine.upgrade().map(|engine| engine.context()) else { return Ok(()) };
        let given_up = CancellationToken::new();
        let mut refreshing = refresh_pending(&context, &given_up);
        let notes = tokio::select! {
            notes = &mut refreshing => notes,
            () = give_up => {
                given_up.cancel();
                refreshing.await
            }
        };
        for note in notes? {
            json_output::warn(&note);
            print_message(&format!("{}: {note}", json_output::label(&note)));
        }
        Ok(())
    }

    /// Stops the instance and returns the coordinator's result.
    pub async fn stop(self) -> Result<()> {
        self.shutdown.cancel();
        let _ = self.worker.await;
        self.coordinator.await.map_err(|e| Error::internal(format!("the coordinator panicked: {e}")))?
    }
}

/// A metrics source that reports nothing.
pub fn no_metrics() -> Metrics {
    Arc::new(String::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_budget_follows_memory_and_cores() {
        const GIB: u64 = 1 << 30;
        assert_eq!(share_of_machine(GIB, 8), DEFAULT_MEMORY);
        assert_eq!(share_of_machine(16 * GIB, 8), 4 * GIB);
        assert_eq!(share_of_machine(64 * GIB, 2), 2 * GIB);
    }
}
