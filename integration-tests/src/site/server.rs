//! A coordinator and a worker on a runtime of their own, so that a test can end all their tasks at once, as a crash does.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures::FutureExt;
use futures::future::BoxFuture;
use stevedore::client::Client;
use stevedore::instance::{DEFAULT_MEMORY, no_metrics};
use stevedore_admin::restore::{self, BackupSource, Options, Progress};
use stevedore_cluster::config::{CoordinatorConfig, Peer, Scheduling};
use stevedore_coordinator::Coordinator;
use stevedore_coordinator::node::StartOptions;
use stevedore_server::timer::TestClock;
use stevedore_types::Result;
use stevedore_types::ids::NodeId;
use stevedore_worker::worker::{Worker, WorkerConfig};
use tokio::runtime::{Builder, Runtime};

use crate::objectstore::S3Server;

pub(super) struct Server {
    pub(super) client: Client,
    pub(super) url: String,
    pub(super) http_address: SocketAddr,
    _threads: Threads,
}

/// Dropping it is the crash.
struct Threads {
    runtime: Option<Runtime>,
    stop_raft: Option<BoxFuture<'static, Result<()>>>,
}

impl Drop for Threads {
    fn drop(&mut self) {
        let (runtime, stop_raft) = (self.runtime.take(), self.stop_raft.take());
        // A runtime cannot be stopped from within another.
        let stopping = std::thread::spawn(|| {
            runtime.unwrap().shutdown_timeout(Duration::from_secs(10));
            stop_raft.map(futures::executor::block_on)
        });
        drop(stopping.join());
    }
}

fn any_port() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 0).into()
}

fn config(data: &Path, s3: &S3Server) -> CoordinatorConfig {
    let options = s3.connection().into_iter().chain([("region", "us-east-1".to_owned())]);
    let (id, address) = (NodeId(1), format!("http://{}", any_port()));
    CoordinatorConfig {
        node_id: id,
        cluster_id: "local".to_owned(),
        data_dir: data.to_owned(),
        listen: any_port(),
        cluster_listen: any_port(),
        http_listen: Some(any_port()),
        http_sql: None,
        peers: vec![Peer {
            id,
            name: "local".to_owned(),
            cluster_address: address.clone(),
            client_address: address,
        }],
        join: None,
        bootstrap: true,
        takes_over_warehouse: true,
        warehouse: Some("s3://warehouse/w/".to_owned()),
        warehouse_options: options.map(|(key, value)| (key.to_owned(), value)).collect(),
        allowed_fs_roots: Vec::new(),
        allow_private_network: true,
        allow_ambient_credentials: false,
        sealing_key: Some(BASE64_STANDARD.encode([7; 32])),
        tls: None,
        cluster_tls: None,
        admin_password: None,
        issuer: None,
        insecure: false,
        flight_locations: false,
        state_cache_bytes: None,
        limits: Default::default(),
        scheduling: Default::default(),
        stopping: Default::default(),
        backups: None,
        audit: Default::default(),
    }
}

async fn launch(config: CoordinatorConfig, options: StartOptions, clock: TestClock) -> Result<Coordinator> {
    let data_dir = config.data_dir.join("worker");
    let shutdown = Default::default();
    let coordinator = Coordinator::start(config, options, Arc::new(clock), no_metrics(), shutdown).await?;
    coordinator.ready(Duration::from_secs(30)).await?;
    let worker = Worker::bind(WorkerConfig {
        id: "local".to_owned(),
        coordinators: vec![format!("http://{}", coordinator.cluster_address)],
        flight_listen: any_port(),
        flight_advertise: None,
        cores: 2,
        memory_budget: DEFAULT_MEMORY,
        limits: Default::default(),
        // Enough for other jobs to overtake one that is held.
        slots: 4,
        data_dir,
        group: Default::default(),
        tls: None,
        stop_grace: Duration::ZERO,
    });
    tokio::spawn(worker.await?.serve(Default::default()));
    coordinator.engine.has_worker().await;
    Ok(coordinator)
}

impl Server {
    pub(super) async fn start(
        data: &Path,
        s3: &S3Server,
        clock: &TestClock,
        scheduling: &Scheduling,
        options: StartOptions,
    ) -> Self {
        let mut config = config(data, s3);
        config.scheduling.clone_from(scheduling);
        let runtime = Builder::new_multi_thread()
            .worker_threads(2)
            .thread_stack_size(8 << 20)
            .enable_all()
            .build()
            .unwrap();
        let tasks = runtime.handle().clone();
        let mut threads = Threads { runtime: Some(runtime), stop_raft: None };
        let coordinator = tasks.spawn(launch(config, options, clock.clone())).await.unwrap().unwrap();
        let raft = coordinator.engine.replica().handle().clone();
        threads.stop_raft = Some(async move { raft.shutdown(false).await }.boxed());
        let (url, http_address) =
            (format!("http://{}", coordinator.client_address), coordinator.http_address.unwrap());
        tasks.spawn(async { coordinator.wait().await.unwrap() });
        Self { client: Client::connect(&url).await.unwrap(), url, http_address, _threads: threads }
    }
}

/// Restores the newest backup into `data`. Returns the warnings.
pub(super) async fn restore(data: &Path, s3: &S3Server) -> Vec<String> {
    let mut options = Options::default();
    options.accepts_gaps = true;
    restore::restore(&config(data, s3), &BackupSource::Newest, options, &Progress::default())
        .await
        .unwrap()
        .warnings
}
