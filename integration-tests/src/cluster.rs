//! A cluster of real processes on loopback: some coordinators, some workers, one warehouse.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use stevedore::client::Client;
use stevedore_proto::v1;
use stevedore_server::tls::Authorities;
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::secret::{SealingKey, Secret};
use tempfile::TempDir;

use crate::certs;
use crate::server::{self, Process};

/// How long a cluster may take to respond, even after a fault.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Half the default, so that elections take 0.5 to 1 s. A busy machine would miss the heartbeats of a shorter one.
const RAFT_TICK_MS: u64 = 50;

/// The size and settings of a test cluster.
#[derive(Debug, Clone)]
pub struct ClusterConfig {
    /// A worker that is silent for this long loses its slices.
    pub lease_ms: u64,
    /// The target input size of a slice.
    pub slice_bytes: u64,
    /// Each coordinator's `slice_bytes` exceeds the previous one's by this much, as during a configuration change.
    pub slice_bytes_step: u64,
    /// The target input size when small files are grouped; 0 defers to `slice_bytes`.
    pub lane_bytes: u64,
    /// Coordinators: 1, 3 or 5.
    pub coordinators: usize,
    /// Whether the coordinators discover their cluster through the warehouse.
    pub join: bool,
    pub workers: usize,
    /// The group of each worker, by index. Workers without an entry specify no group.
    pub groups: Vec<&'static str>,
    /// Extra lines for each coordinator's configuration.
    pub coordinator_options: &'static str,
    /// The location of table data and its connection options. `None` uses a directory of the cluster.
    pub warehouse: Option<(String, Vec<(&'static str, String)>)>,
    /// The credentials that tests use if the cluster has users.
    pub administrator: Option<(&'static str, &'static str)>,
    /// Environment variables of all processes.
    pub environment: Vec<(&'static str, String)>,
    /// The binary that all processes start with; `None` is the one under test.
    pub binary: Option<PathBuf>,
    /// Whether all processes serve HTTP.
    pub http: bool,
    /// Whether the processes have certificates. They also accept connections without TLS.
    pub tls: bool,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            lease_ms: 2_000,
            slice_bytes: 1,
            slice_bytes_step: 0,
            lane_bytes: 0,
            coordinators: 3,
            join: false,
            workers: 2,
            groups: Vec::new(),
            coordinator_options: "",
            warehouse: None,
            administrator: None,
            environment: Vec::new(),
            binary: None,
            http: false,
            tls: false,
        }
    }
}

struct Node {
    config: PathBuf,
    log: PathBuf,
    /// For a worker, the URL of its Flight service.
    client_url: String,
    /// Coordinators only.
    cluster_url: String,
    http_url: String,
    binary: Option<PathBuf>,
    process: Option<Process>,
}

/// A running cluster.
pub struct Cluster {
    coordinators: Vec<Node>,
    workers: Vec<Node>,
    files: PathBuf,
    warehouse: PathBuf,
    environment: Vec<(&'static str, String)>,
    administrator: Option<(&'static str, &'static str)>,
    /// The configuration shared by all coordinators.
    settings: String,
    /// The initial sealing key.
    pub sealing_key: String,
    /// Whether the initial coordinators discovered the cluster through the warehouse.
    join: bool,
    root: TempDir,
}

/// Returns ports that were just free and that no other test in this process has received.
///
/// They are below the range from which the system assigns ports, so that no outgoing connection takes one while a server starts
/// or restarts. Each process begins at a different place.
pub fn free_ports(count: usize) -> Vec<u16> {
    const FIRST: u32 = 10_000;
    const PORTS: u32 = 10_000;
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let start = std::process::id().wrapping_mul(1_009) % PORTS;
    (0..PORTS)
        .map(|_| (FIRST + (start + TRIED.fetch_add(1, Ordering::Relaxed)) % PORTS) as u16)
        .filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
        .take(count)
        .collect()
}

/// The configuration lines for a coordinator's data directory and ports.
fn coordinator_address_settings(base: &Path, name: &str, client: u16, cluster: u16) -> String {
    format!(
        "data_dir = {}\nlisten = '127.0.0.1:{client}'\ncluster_listen = '127.0.0.1:{cluster}'\n",
        toml(&base.join(name))
    )
}

/// The configuration lines for a coordinator that discovers its cluster automatically.
fn join(name: &str, addresses: impl Iterator<Item = String>) -> String {
    let addresses: Vec<String> = addresses.map(|address| format!("'{address}'")).collect();
    format!("name = '{name}'\njoin = [{}]\n", addresses.join(", "))
}

fn toml(path: &Path) -> String {
    format!("'{}'", path.display())
}

impl Cluster {
    /// Bootstraps a cluster and waits until it has a leader and its workers.
    pub async fn start(config: ClusterConfig) -> Self {
        let root = tempfile::tempdir().unwrap();
        let base = root.path().canonicalize().unwrap();
        let files = base.join("files");
        std::fs::create_dir_all(&files).unwrap();
        let ports = free_ports(config.coordinators * 2 + config.workers);
        let (client, rest) = ports.split_at(config.coordinators);
        let (cluster, flight) = rest.split_at(config.coordinators);
        let sealing_key = SealingKey::generate_text().expose().clone();
        let local = base.join("warehouse");
        let (warehouse, options) =
            config.warehouse.unwrap_or_else(|| (local.to_str().unwrap().to_owned(), Vec::new()));
        let options: Vec<String> = options.iter().map(|(key, value)| format!("{key} = '{value}'")).collect();
        let settings = format!(
            "cluster_id = 'test'\nwarehouse = '{warehouse}'\nwarehouse_options = {{ {} }}\nallow_fs = [{}]\n\
             sealing_key = '{}'\nallow_private_network = true\nlease_ms = {}\nlane_bytes = {}\n{}\n",
            options.join(", "),
            toml(&files),
            sealing_key,
            config.lease_ms,
            config.lane_bytes,
            config.coordinator_options,
        );
        let mut coordinators = Vec::new();
        for i in 0..config.coordinators {
            let name = format!("coordinator-{}", i + 1);
            let slice_bytes = config.slice_bytes + config.slice_bytes_step * i as u64;
            let mut text = format!("{settings}slice_bytes = {slice_bytes}\n");
            if config.join {
                text += &coordinator_address_settings(&base, &name, client[i], cluster[i]);
                text += &join(&name, cluster.iter().map(|port| format!("http://127.0.0.1:{port}")));
                coordinators.push(Node::new(&base, &name, &text, client[i], cluster[i]));
                continue;
            }
            let _ = write!(
                text,
                "node_id = {}\n{}",
                i + 1,
                coordinator_address_settings(&base, &name, client[i], cluster[i])
            );
            for peer in 0..config.coordinators {
                let _ = write!(
                    text,
                    "\n[[peers]]\nid = {}\ncluster_address = 'http://127.0.0.1:{}'\n\
                     client_address = 'http://127.0.0.1:{}'\n",
                    peer + 1,
                    cluster[peer],
                    client[peer],
                );
            }
            coordinators.push(Node::new(&base, &name, &text, client[i], cluster[i]));
        }
        let addresses: Vec<String> =
            cluster.iter().map(|port| format!("'http://127.0.0.1:{port}'")).collect();
        let mut workers: Vec<Node> = (0..config.workers)
            .map(|i| {
                let group =
                    config.groups.get(i).map(|group| format!("group = '{group}'\n")).unwrap_or_default();
                let text = format!(
                    "{group}id = 'worker-{}'\ncoordinators = [{}]\nflight_listen = '127.0.0.1:{}'\ncores = 1\nslots = 1\n\
                     memory_budget = 134217728\ndata_dir = {}\n",
                    i + 1,
                    addresses.join(", "),
                    flight[i],
                    toml(&base.join(format!("worker-{}", i + 1))),
                );
                Node::new(&base, &format!("worker-{}", i + 1), &text, flight[i], flight[i])
            })
            .collect();
        for node in coordinators.iter_mut().chain(&mut workers) {
            node.binary.clone_from(&config.binary);
        }
        if config.http {
            let ports = free_ports(config.coordinators + config.workers);
            for (node, port) in coordinators.iter_mut().chain(&mut workers).zip(ports) {
                node.enable_http(port);
            }
        }
        let mut environment = config.environment;
        // Released binaries have a fixed tick, and all coordinators need the same one.
        if config.binary.is_none() {
            environment.insert(0, ("STEVEDORE_RAFT_TICK_MS", RAFT_TICK_MS.to_string()));
        }
        let mut cluster = Self {
            coordinators,
            workers,
            files,
            warehouse: local,
            environment,
            administrator: config.administrator,
            settings,
            sealing_key,
            join: config.join,
            root,
        };
        if config.tls {
            cluster.secure(true);
        }
        for i in 0..cluster.coordinators.len() {
            cluster.start_coordinator(i, !cluster.join);
        }
        for i in 0..cluster.workers.len() {
            cluster.start_worker(i);
        }
        cluster.ready().await;
        cluster.founded().await;
        cluster
    }

    /// The directory of the cluster's CA and certificates, if it has any.
    pub fn certificates(&self) -> PathBuf {
        self.root.path().join("certs")
    }

    /// Gives all processes certificates, which they use from their next start on.
    pub fn secure(&self, is_optional: bool) {
        let names = |nodes: &[Node]| nodes.iter().map(Node::name).collect::<Vec<_>>();
        certs::make(&self.certificates(), &names(&self.coordinators), &names(&self.workers));
        for node in self.coordinators.iter().chain(&self.workers) {
            node.add_setting(&certs::settings(&self.certificates(), &node.name(), is_optional));
        }
    }

    /// Connects to a coordinator.
    ///
    /// # Errors
    /// Fails if the coordinator is unreachable.
    pub async fn connect(&self, i: usize) -> stevedore_types::Result<Client> {
        let ca = self.certificates().join("ca.crt");
        let authorities = if ca.exists() { Authorities::File(ca) } else { Authorities::System };
        let client = Client::connect_trusting(self.url(i), &authorities).await?;
        match self.administrator {
            Some((user, password)) => client.sign_in(user, &Secret::new(password.to_owned())).await,
            None => Ok(client),
        }
    }

    /// Waits until the first leader has initialized the new cluster.
    async fn founded(&self) {
        let start = Instant::now();
        let (leader, _) = self.leader().await;
        let client = self.client(leader).await;
        while client.query("USE default").await.is_err() {
            assert!(start.elapsed() < TIMEOUT, "the cluster has no database within {TIMEOUT:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        // All coordinators start with the same binary, which may be that of a release.
        let status = client.admin().cluster_status(v1::ClusterStatusRequest::default()).await.unwrap();
        let members = status.into_inner().coordinators;
        self.raised_to(members.iter().map(|member| member.feature_level).max().unwrap_or(0)).await;
    }

    /// Waits until the feature level reaches that of the version under test.
    pub async fn raised(&self) {
        self.raised_to(KNOWN_LEVEL).await;
    }

    async fn raised_to(&self, level: u32) {
        let start = Instant::now();
        while self.leader().await.1.feature_level < level {
            assert!(start.elapsed() < TIMEOUT, "the feature level is not raised within {TIMEOUT:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    fn start_coordinator(&mut self, i: usize, found: bool) {
        self.start_coordinator_with(i, found, &[]);
    }

    fn start_coordinator_with(&mut self, i: usize, found: bool, more: &[(&'static str, String)]) {
        let environment = [&self.environment, more].concat();
        let node = &mut self.coordinators[i];
        let config = node.config.clone();
        let mut arguments = vec!["coordinator", "--config", config.to_str().unwrap()];
        if found {
            arguments.push("--bootstrap");
        }
        node.start(&arguments, &environment);
    }

    fn start_worker(&mut self, i: usize) {
        let node = &mut self.workers[i];
        let config = node.config.clone();
        node.start(&["worker", "--config", config.to_str().unwrap()], &self.environment);
    }

    /// Adds and starts a coordinator that discovers the cluster automatically. Returns its index.
    pub fn add_coordinator(&mut self) -> usize {
        let base = self.root.path().canonicalize().unwrap();
        let ports = free_ports(2);
        let name = format!("coordinator-{}", self.coordinators.len() + 1);
        let others = self.coordinators.iter().map(|node| node.cluster_url.clone());
        let text = [
            &self.settings,
            &coordinator_address_settings(&base, &name, ports[0], ports[1]),
            &join(&name, others),
        ]
        .map(String::as_str)
        .concat();
        self.coordinators.push(Node::new(&base, &name, &text, ports[0], ports[1]));
        self.start_coordinator(self.coordinators.len() - 1, false);
        self.coordinators.len() - 1
    }

    /// Stops all processes, writes new addresses into every configuration file, and restarts them.
    pub async fn move_all(&mut self) {
        let port = |url: &str| url.rsplit_once(':').unwrap().1.to_owned();
        let nodes = || self.coordinators.iter().chain(&self.workers);
        let old: BTreeSet<String> =
            nodes().flat_map(|node| [port(&node.client_url), port(&node.cluster_url)]).collect();
        let moved: Vec<(String, String)> = old
            .iter()
            .zip(free_ports(old.len()))
            .map(|(old, new)| (format!("127.0.0.1:{old}"), format!("127.0.0.1:{new}")))
            .collect();
        let at = |text: &str| moved.iter().fold(text.to_owned(), |text, (old, new)| text.replace(old, new));
        for node in self.coordinators.iter_mut().chain(&mut self.workers) {
            node.process.as_ref().unwrap().terminate();
            ended(node).await;
            node.process = None;
            std::fs::write(&node.config, at(&std::fs::read_to_string(&node.config).unwrap())).unwrap();
            (node.client_url, node.cluster_url) = (at(&node.client_url), at(&node.cluster_url));
        }
        self.restart_all();
    }

    /// Sends SIGKILL to a coordinator and deletes its data.
    pub fn lose_coordinator(&mut self, i: usize) {
        self.kill_coordinator(i);
        std::fs::remove_dir_all(self.coordinator_folder(i)).unwrap();
    }

    /// Waits until a coordinator exits on its own.
    pub async fn coordinator_ends(&mut self, i: usize) {
        self.coordinator_ended(i).await;
        self.coordinators[i].process = None;
    }

    /// Restarts a coordinator with its existing data.
    pub fn restart_coordinator(&mut self, i: usize) {
        self.start_coordinator(i, false);
    }

    /// Restarts a coordinator with different sealing keys.
    pub async fn change_sealing_keys(&mut self, i: usize, keys: &str) {
        self.stop_coordinator(i).await;
        self.coordinators[i].add_setting(&format!("sealing_key = '{keys}'\n"));
        self.restart_coordinator(i);
    }

    /// Restarts a coordinator with extra environment variables, and waits until it exits on its own.
    pub async fn restart_coordinator_in_vain(&mut self, i: usize, more: &[(&'static str, String)]) {
        self.start_coordinator_with(i, false, more);
        self.coordinator_ended(i).await;
    }

    /// Restarts a coordinator on its existing data with another binary; `None` is the one under test.
    pub async fn change_coordinator(&mut self, i: usize, binary: Option<&Path>) {
        self.stop_coordinator(i).await;
        self.coordinators[i].binary = binary.map(Path::to_owned);
        self.start_coordinator(i, false);
    }

    /// Restarts a worker with another binary; `None` is the one under test.
    pub async fn change_worker(&mut self, i: usize, binary: Option<&Path>) {
        self.worker(i).terminate();
        ended(&mut self.workers[i]).await;
        self.workers[i].binary = binary.map(Path::to_owned);
        self.start_worker(i);
    }

    /// Sends SIGTERM and waits until the coordinator exits.
    pub async fn stop_coordinator(&mut self, i: usize) {
        self.coordinator(i).terminate();
        self.coordinator_ended(i).await;
    }

    async fn coordinator_ended(&mut self, i: usize) {
        ended(&mut self.coordinators[i]).await;
    }

    pub fn restart_worker(&mut self, i: usize) {
        self.start_worker(i);
    }

    /// Sends SIGKILL.
    pub fn kill_coordinator(&mut self, i: usize) {
        self.coordinators[i].process = None;
    }

    /// Sends SIGKILL.
    pub fn kill_worker(&mut self, i: usize) {
        self.workers[i].process = None;
    }

    /// Sends SIGKILL to every process.
    pub fn kill_all(&mut self) {
        for node in self.coordinators.iter_mut().chain(&mut self.workers) {
            node.process = None;
        }
    }

    /// Starts every process that is not running.
    pub fn restart_all(&mut self) {
        for i in 0..self.coordinators.len() {
            if self.coordinators[i].process.is_none() {
                self.start_coordinator(i, false);
            }
        }
        for i in 0..self.workers.len() {
            if self.workers[i].process.is_none() {
                self.start_worker(i);
            }
        }
    }

    /// The number of coordinators, running or not.
    pub fn coordinators(&self) -> usize {
        self.coordinators.len()
    }

    /// A coordinator's process.
    pub fn coordinator(&self, i: usize) -> &Process {
        self.coordinators[i].process.as_ref().unwrap()
    }

    /// The number of workers, running or not.
    pub fn workers(&self) -> usize {
        self.workers.len()
    }

    /// A worker's process.
    pub fn worker(&self, i: usize) -> &Process {
        self.workers[i].process.as_ref().unwrap()
    }

    /// A worker's spill directory.
    pub fn worker_folder(&self, i: usize) -> PathBuf {
        self.workers[i].config.with_extension("").join("spill")
    }

    pub fn worker_log(&self, i: usize) -> String {
        self.workers[i].logged()
    }

    pub fn coordinator_log(&self, i: usize) -> String {
        self.coordinators[i].logged()
    }

    /// Where a coordinator keeps its log and state.
    pub fn coordinator_folder(&self, i: usize) -> PathBuf {
        self.coordinators[i].config.with_extension("")
    }

    /// The directory that stages may refer to.
    pub fn files(&self) -> &Path {
        &self.files
    }

    /// The warehouse directory, unless the warehouse is in a bucket.
    pub fn warehouse(&self) -> &Path {
        &self.warehouse
    }

    /// The client port of a coordinator.
    pub fn url(&self, i: usize) -> &str {
        &self.coordinators[i].client_url
    }

    /// The cluster port of a coordinator, where workers register.
    pub fn cluster_url(&self, i: usize) -> &str {
        &self.coordinators[i].cluster_url
    }

    /// Sends an HTTP request to a coordinator. Returns the status and body, or `None` if there is no response.
    pub async fn coordinator_http(&self, i: usize, path: &str) -> Option<(u16, String)> {
        http(&self.coordinators[i], path).await
    }

    /// A coordinator's HTTP URL, if HTTP is enabled.
    pub fn http_url(&self, i: usize) -> &str {
        &self.coordinators[i].http_url
    }

    /// Like [`Self::coordinator_http`], for a worker.
    pub async fn worker_http(&self, i: usize, path: &str) -> Option<(u16, String)> {
        http(&self.workers[i], path).await
    }

    /// Waits until a coordinator exits on its own, and returns its exit code.
    pub async fn coordinator_exit(&mut self, i: usize) -> Option<i32> {
        exit(&mut self.coordinators[i]).await
    }

    /// Waits until a worker exits on its own, and returns its exit code.
    pub async fn worker_exit(&mut self, i: usize) -> Option<i32> {
        exit(&mut self.workers[i]).await
    }

    /// The Flight service of a worker.
    pub fn worker_url(&self, i: usize) -> &str {
        &self.workers[i].client_url
    }

    /// A client of a coordinator that must be up.
    pub async fn client(&self, i: usize) -> Client {
        self.connect(i).await.unwrap()
    }

    /// The cluster status according to a coordinator, if it responds.
    pub async fn status(&self, i: usize) -> Option<v1::ClusterStatusResponse> {
        let ask = async {
            let client = self.connect(i).await.ok()?;
            let request = v1::ClusterStatusRequest { only_workers: true };
            Some(client.admin().cluster_status(request).await.ok()?.into_inner())
        };
        tokio::time::timeout(Duration::from_secs(2), ask).await.ok()?
    }

    /// Waits until a coordinator reports itself as the leader. Returns its index and its status response.
    pub async fn leader(&self) -> (usize, v1::ClusterStatusResponse) {
        let start = Instant::now();
        loop {
            for i in 0..self.coordinators.len() {
                if self.coordinators[i].process.is_none() {
                    continue;
                }
                if let Some(status) = self.status(i).await
                    && status.leader_id == status.node_id
                    && status.node_id != 0
                {
                    return (i, status);
                }
            }
            assert!(start.elapsed() < TIMEOUT, "no leader within {TIMEOUT:?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Waits until every running worker is registered with the leader.
    pub async fn ready(&self) {
        let start = Instant::now();
        let running = self.workers.iter().filter(|node| node.process.is_some()).count();
        while self.leader().await.1.workers.len() < running {
            assert!(start.elapsed() < TIMEOUT, "not all workers came within {TIMEOUT:?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Waits until a worker is running a slice, and returns its index.
    pub async fn busy_worker(&self) -> usize {
        let start = Instant::now();
        loop {
            let (_, status) = self.leader().await;
            if let Some(worker) = status.workers.iter().find(|worker| worker.running > 0) {
                let number: usize = worker.worker_id.trim_start_matches("worker-").parse().unwrap();
                return number - 1;
            }
            assert!(start.elapsed() < TIMEOUT, "no worker runs a slice");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

async fn ended(node: &mut Node) {
    exit(node).await;
}

async fn exit(node: &mut Node) -> Option<i32> {
    let start = Instant::now();
    while node.process.as_mut().is_some_and(Process::is_running) {
        assert!(start.elapsed() < TIMEOUT, "{} runs for more than {TIMEOUT:?}", node.config.display());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    node.process.take().and_then(Process::exit_code)
}

async fn http(node: &Node, path: &str) -> Option<(u16, String)> {
    let answer = reqwest::get(format!("{}{path}", node.http_url)).await.ok()?;
    Some((answer.status().as_u16(), answer.text().await.ok()?))
}

impl Node {
    fn new(base: &Path, name: &str, config: &str, client_port: u16, cluster_port: u16) -> Self {
        let path = base.join(format!("{name}.toml"));
        std::fs::write(&path, config).unwrap();
        Self {
            config: path,
            log: base.join(format!("{name}.log")),
            client_url: format!("http://127.0.0.1:{client_port}"),
            cluster_url: format!("http://127.0.0.1:{cluster_port}"),
            http_url: String::new(),
            binary: None,
            process: None,
        }
    }

    fn enable_http(&mut self, port: u16) {
        self.add_setting(&format!("http = '127.0.0.1:{port}'\n"));
        self.http_url = format!("http://127.0.0.1:{port}");
    }

    fn name(&self) -> String {
        self.config.file_stem().unwrap().to_str().unwrap().to_owned()
    }

    fn add_setting(&self, line: &str) {
        let config = std::fs::read_to_string(&self.config).unwrap();
        let (key, _) = line.split_once('=').unwrap();
        // Replace any existing line with the same key.
        let others = config.lines().filter(|line| !line.starts_with(key)).map(|line| format!("{line}\n"));
        std::fs::write(&self.config, format!("{line}{}", others.collect::<String>())).unwrap();
    }

    fn start(&mut self, arguments: &[&str], environment: &[(&'static str, String)]) {
        if std::fs::read_to_string(&self.config).unwrap().contains("optional = false") {
            for url in [&mut self.client_url, &mut self.http_url] {
                *url = url.replace("http://", "https://");
            }
        }
        let binary = self.binary.clone().unwrap_or_else(server::binary);
        self.process = Some(Process::start_binary(&binary, arguments, environment, &self.log));
    }

    fn logged(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}
