//! Assembles a worker: the query engine, the threads and memory, the Flight service and the session.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use stevedore_files::health::WorkFolder;
use stevedore_files::read::{ReadLimits, WorkerResources};
use stevedore_files::spare_memory;
use stevedore_files::write::Encoders;
use stevedore_proto::v1::Register;
use stevedore_query::scans::stage_files::StageFiles;
use stevedore_query::{EngineConfig, QueryEngine};
use stevedore_server::http_port::Probes;
use stevedore_server::tls::{ClusterTls, ServerTls};
use stevedore_status::port::{Incoming, tls_interceptor};
use stevedore_status::{BearerToken, Dialer};
use stevedore_storage::{Stores, protect_credential_files, protect_local_path, protected_local_paths};
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::secret::Secret;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result, extra_slots};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::service::interceptor::InterceptedService;

use crate::connection_leases::RemoteArbiter;
use crate::flight::WorkerFlight;
use crate::flight_token::FlightToken;
use crate::session::{SessionConfig, run_session};
use crate::slice::{LaneResources, SliceRunner};
use crate::worker_metrics;

/// The limit on what queries spill to disk.
const SPILL_BYTES: u64 = 64 << 30;

/// How long calls have to finish after the grace period ends.
const CLOSING: Duration = Duration::from_secs(1);

/// A caller that does not respond for twice this long is gone, and the rows retained for it are freed.
const CALLER_SILENCE: Duration = Duration::from_secs(60);

#[derive(Debug, Clone)]
pub struct WorkerConfig {
    /// The worker's name, unique in the cluster.
    pub id: String,
    /// Cluster addresses of coordinators, `host:port` or URLs.
    pub coordinators: Vec<String>,
    /// The listen address of the Flight service. Port 0 picks a free port.
    pub flight_listen: SocketAddr,
    /// The URL at which coordinators reach the Flight service (`http://host:port`). Defaults to the listen address.
    pub flight_advertise: Option<String>,
    /// The number of compute threads; 0 means one per core.
    pub cores: usize,
    /// Bytes of memory shared by slices and queries; 0 means 2 GiB.
    pub memory_budget: u64,
    /// The number of concurrent slices of large jobs; 0 means one per core.
    pub slots: usize,
    /// Per-file read limits.
    pub limits: ReadLimits,
    /// The worker's private directory for spill files.
    pub data_dir: PathBuf,
    /// The worker's group. It runs the statements that name this group.
    pub group: WorkerGroup,
    /// TLS for the Flight service and for calls to other processes of the cluster.
    pub tls: Option<ClusterTls>,
    /// On shutdown, how long running work may continue. Unfinished slices are then given back.
    pub stop_grace: Duration,
}

/// A worker that is listening but has no session yet.
pub struct Worker {
    listener: TcpListener,
    engine: Arc<QueryEngine>,
    runner: Arc<SliceRunner>,
    session: SessionConfig,
    tls: Option<ServerTls>,
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker").field("session", &self.session).finish_non_exhaustive()
    }
}

impl Worker {
    /// Binds the Flight address and starts the threads.
    ///
    /// # Errors
    /// Fails if the address, the directory or the threads are unavailable.
    pub async fn bind(config: WorkerConfig) -> Result<Self> {
        spare_memory::set_up_allocator();
        let cores = match config.cores {
            0 => std::thread::available_parallelism().map_or(1, usize::from),
            cores => cores,
        };
        let memory = if config.memory_budget == 0 { 2 << 30 } else { config.memory_budget };
        let slots = if config.slots == 0 { cores } else { config.slots };
        let listener = TcpListener::bind(config.flight_listen)
            .await
            .map_err(|e| Error::from(e).context(format!("listening on {}", config.flight_listen)))?;
        let flight_address = advertised(&config, listener.local_addr()?)?;
        let dialer = Dialer::new(config.tls.as_ref())?;
        let tls = config.tls.as_ref().map(ClusterTls::server).transpose()?;
        let stores = Arc::new(Stores::default());
        // A quarter for reading, half for queries, and the rest for the files being written.
        let mut resources = WorkerResources::new(cores, memory / 4)?;
        resources.settings.limits = config.limits;
        // A worker starts without a usable disk, and its health reports that.
        let _ = stevedore_types::local_file::create_private_directory(&config.data_dir);
        let folder = WorkFolder::new(config.data_dir.join("spill"));
        folder.take().await;
        protect_local_path(folder.path());
        protect_credential_files();
        resources.spill_dir = folder.path().into();
        let stages = Arc::new(StageFiles::new(stores.clone(), resources.clone()));
        let engine = Arc::new(QueryEngine::new(EngineConfig {
            cores,
            memory_bytes: usize::try_from(memory / 2).unwrap_or(usize::MAX),
            spill_dir: folder.path().to_owned(),
            spill_bytes: SPILL_BYTES,
            stores: stores.clone(),
            stages: stages.clone(),
        })?);
        let encoders = Encoders::new(resources.cpu.clone(), memory / 4);
        let runner = Arc::new(SliceRunner {
            engine: engine.clone(),
            stores,
            resources,
            encoders,
            stages,
            inbox: Arc::default(),
            lanes: LaneResources::new(cores),
            folder,
            token: FlightToken::default(),
            dialer: dialer.clone(),
        });
        let register = Register {
            worker_id: config.id,
            incarnation: uuid::Uuid::new_v4().to_string(),
            flight_address,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cores: u32::try_from(cores).unwrap_or(u32::MAX),
            memory_budget: memory,
            slots: u32::try_from(slots).unwrap_or(u32::MAX),
            group: config.group.to_string(),
            feature_level: KNOWN_LEVEL,
            protected_paths: protected_local_paths().into_iter().collect(),
        };
        let token = runner.token.clone();
        let session = SessionConfig {
            slots: extra_slots::max_running(register.slots) as usize,
            register,
            coordinators: config.coordinators,
            token,
            dialer,
            stop_grace: config.stop_grace,
            standing: Arc::default(),
        };
        Ok(Self { listener, engine, runner, session, tls })
    }

    /// Sets the token that the worker presents when it registers.
    ///
    /// # Errors
    /// Internal, if the token is not a valid header value.
    pub fn with_cluster_token(mut self, token: &Secret<String>) -> Result<Self> {
        self.session.dialer = self.session.dialer.with_token(BearerToken::new(token)?);
        Ok(self)
    }

    /// The advertised URL of the Flight service.
    pub fn flight_address(&self) -> &str {
        &self.session.register.flight_address
    }

    /// The HTTP health probes. The worker is ready from its first registration until shutdown begins.
    pub fn probes(&self, shutdown: &CancellationToken) -> Probes {
        let (standing, shutdown) = (self.session.standing.clone(), shutdown.clone());
        Probes {
            health: Arc::new(|| Ok(())),
            started: Arc::new(|| Ok(())),
            ready: Arc::new(move || match standing.has_registered() {
                _ if shutdown.is_cancelled() => Err("the worker is stopping".to_owned()),
                true => Ok(()),
                false => Err("no coordinator has accepted the worker's registration yet".to_owned()),
            }),
        }
    }

    /// Serves until `shutdown`, and then lets running work continue for the configured grace period.
    ///
    /// # Errors
    /// Fails if the Flight service stops unexpectedly or the session cannot start.
    pub fn serve(self, shutdown: CancellationToken) -> BoxFuture<'static, Result<()>> {
        // Without boxing, the services would be compiled in the caller's crate, which is built after all others.
        Box::pin(self.served(shutdown))
    }

    async fn served(self, shutdown: CancellationToken) -> Result<()> {
        let arbiter = RemoteArbiter::new(self.session.coordinators.clone(), self.session.dialer.clone());
        self.runner.stores.set_lease_arbiter(Arc::new(arbiter));
        // Keep the Flight service up during the grace period: finishing slices receive rows through it, and queries continue.
        let closing = CancellationToken::new();
        let grace = self.session.stop_grace;
        let flight = tonic::transport::Server::builder()
            .http2_keepalive_interval(Some(CALLER_SILENCE))
            .http2_keepalive_timeout(Some(CALLER_SILENCE))
            .layer(tls_interceptor(self.tls.as_ref()))
            .add_service(InterceptedService::new(
                WorkerFlight::new(self.engine, self.runner.clone()).into_server(),
                self.runner.token.guard(),
            ))
            .serve_with_incoming_shutdown(
                Incoming::new(self.listener, self.tls.as_ref())?,
                closing.clone().cancelled_owned(),
            );
        let _spare = AbortOnDropHandle::new(tokio::spawn(spare_memory::give_back(
            self.runner.resources.memory.clone(),
        )));
        let session = &self.session;
        let measured =
            worker_metrics::keep(session.register.clone(), session.standing.clone(), self.runner.clone());
        let _measured = AbortOnDropHandle::new(tokio::spawn(measured));
        // Check the worker's health before it gets any work.
        self.runner.folder.look().await;
        let _folder = AbortOnDropHandle::new(tokio::spawn(self.runner.folder.clone().watch()));
        let session = async {
            let ended = run_session(self.session, self.runner, shutdown.clone()).await;
            closing.cancel();
            ended
        };
        let too_late = async {
            shutdown.cancelled().await;
            tokio::time::sleep(grace).await;
            closing.cancelled().await;
            tokio::time::sleep(CLOSING).await;
        };
        let flight =
            async { flight.await.map_err(|e| Error::internal(format!("the Flight service ended: {e}"))) };
        tokio::select! {
            ended = async { tokio::try_join!(flight, session) } => ended.map(|_| ()),
            () = too_late => {
                tracing::warn!("aborting the queries that are still running");
                Ok(())
            }
        }
    }
}

impl WorkerConfig {
    /// Validates the addresses without binding or connecting.
    ///
    /// # Errors
    /// Invalid input that names the address.
    pub fn check(&self) -> Result<()> {
        advertised(self, self.flight_listen).map(drop)
    }
}

fn advertised(config: &WorkerConfig, bound: SocketAddr) -> Result<String> {
    match &config.flight_advertise {
        Some(address)
            if !address.contains('[')
                && address.rsplit("//").next().is_some_and(|host| host.matches(':').count() > 1) =>
        {
            Err(Error::invalid(format!("flight_advertise '{address}' is not a valid URL"))
                .hint("put an IPv6 address in brackets, as in http://[fd00::1]:8903"))
        }
        Some(url) if url.contains("://") => Ok(url.clone()),
        Some(address) => Ok(format!("http://{address}")),
        None if bound.ip().is_unspecified() => {
            Err(Error::invalid(format!("a worker that listens on {bound} needs an advertised address"))
                .hint("set the advertised Flight address to a host and port that coordinators can reach"))
        }
        None => Ok(format!("http://{bound}")),
    }
}
