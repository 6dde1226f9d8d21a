//! Assembles a coordinator: the Raft node, the engine, the driver, and the services on their ports.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use arrow_flight::flight_service_server::FlightServiceServer;
use axum::Router;
use futures::FutureExt;
use futures::future::BoxFuture;
use stevedore_admin::backup::{self, Backups};
use stevedore_admin::password_reset::PasswordReset;
use stevedore_admin::sealing::{self, Sealing};
use stevedore_api::admin_service::Admin;
use stevedore_api::auth::{AuthLayer, Authenticator};
use stevedore_api::flight_sql::{FlightSql, FlightSqlServer, Locations};
use stevedore_api::job_service::Jobs;
use stevedore_api::ledger_service::Ledgers;
use stevedore_api::probes::Readiness;
use stevedore_api::raft_service::RaftMessages;
use stevedore_api::sessions::Sessions;
use stevedore_api::stage_service::StageFiles;
use stevedore_api::web::Backend;
use stevedore_api::worker_service::WorkerSessions;
use stevedore_api::{databend, iceberg, scaling};
use stevedore_cluster::config::{CoordinatorConfig, Stopping};
use stevedore_cluster::connection_leases::ConnectionLeases;
use stevedore_cluster::member_files::MemberFiles;
use stevedore_cluster::members::bootstrap::{Placement, find_placement};
use stevedore_cluster::members::cluster_marker::ClusterMarker;
use stevedore_cluster::node_stats::NodeStats;
use stevedore_cluster::peers::{PeerTransport, Peers};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::audit::AuditLog;
use stevedore_cluster::security::flight_tokens::FlightTokens;
use stevedore_cluster::security::key_ring::KeyRing;
use stevedore_cluster::security::sign_in::{Issuer, SignIn, first_user, passwords};
use stevedore_cluster::state_machine::CommandMachine;
use stevedore_cluster::worker_directory::WorkerDirectory;
use stevedore_cluster::workers::Workers;
use stevedore_cluster::{members, node_metrics};
use stevedore_engine::monitor::Monitor;
use stevedore_engine::rest_catalog::RestCatalog;
use stevedore_engine::{Engine, PipeBinder};
use stevedore_jobs::maintenance;
use stevedore_jobs::progress::{LiveProgress, ProgressBoard};
use stevedore_jobs::scheduler::job_driver::Driver;
use stevedore_jobs::scheduler::outages::{self, Outages};
use stevedore_proto::MAX_MESSAGE_BYTES;
use stevedore_proto::internal::connection_lease_service_server::ConnectionLeaseServiceServer;
use stevedore_proto::v1::admin_service_server::AdminServiceServer;
use stevedore_proto::v1::diagnostic_service_server::DiagnosticServiceServer;
use stevedore_proto::v1::job_service_server::JobServiceServer;
use stevedore_proto::v1::ledger_service_server::LedgerServiceServer;
use stevedore_proto::v1::raft_service_server::RaftServiceServer;
use stevedore_proto::v1::stage_service_server::StageServiceServer;
use stevedore_proto::v1::worker_service_server::WorkerServiceServer;
use stevedore_raft::{NodeConfig, RaftNode, Role, Start};
use stevedore_server::http_port::{self, Metrics};
use stevedore_server::tls::{self, ClusterTls};
use stevedore_state::catalog;
use stevedore_state::command::Command;
use stevedore_state::copied_directory::copied_directory;
use stevedore_status::Dialer;
use stevedore_status::port::{Incoming, only, tls_interceptor};
use stevedore_storage::{CredentialVendor, StoragePolicy};
use stevedore_tables::committer::Committer;
use stevedore_tables::context::Context;
use stevedore_tables::stores::{self, Stores};
use stevedore_types::clock::Clock;
use stevedore_types::secret::Secret;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;

use crate::cron::task_driver::CronDriver;

/// How long shutdown waits for another node to take over leadership.
const HANDOVER: Duration = Duration::from_secs(10);
/// How long shutdown waits for a checkpoint to be written to the warehouse.
const LAST_CHECKPOINT: Duration = Duration::from_secs(2);

/// Options in addition to [`CoordinatorConfig`]; `None` selects the default.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct StartOptions {
    /// The Raft tick (100 ms). Heartbeats and elections scale with it, so all coordinators need the same value.
    pub raft_tick: Option<Duration>,
    /// How long a job waits for an unavailable warehouse (five minutes).
    pub warehouse_wait: Option<Duration>,
    /// The token that each call to the cluster port must present. Only for a single coordinator, since coordinators do not send
    /// it.
    pub cluster_token: Option<Secret<String>>,
    /// Whether the Iceberg REST catalog gives clients temporary credentials for table files.
    pub vends_credentials: bool,
    /// The role that is assumed for them on S3.
    pub vending_role_arn: Option<String>,
    /// Builds further routes for the HTTP port, such as those of the web console.
    pub web_routes: Option<fn(Backend) -> Router>,
    /// The administrator whose password becomes [`CoordinatorConfig::admin_password`].
    pub reset_password: Option<String>,
    /// Limits [`CoordinatorConfig::takes_over_warehouse`] to warehouses without tables and backups.
    pub protects_used_warehouse: bool,
    /// The memory for parsed table metadata and manifests (128 MiB).
    pub metadata_cache_bytes: Option<u64>,
}

/// A running coordinator.
pub struct Coordinator {
    /// The address of the client port.
    pub client_address: SocketAddr,
    /// The address of the cluster port.
    pub cluster_address: SocketAddr,
    /// The address of the HTTP port, if it is enabled.
    pub http_address: Option<SocketAddr>,
    /// The statement engine, for callers in the same process.
    pub engine: Arc<Engine>,
    replica: Replica,
    readiness: Readiness,
    stopping: Stopping,
    tasks: JoinSet<Result<()>>,
    /// Cancelled when a stop is requested.
    asked: CancellationToken,
    /// Stops background work, once another node is the leader.
    shutdown: CancellationToken,
    /// Stops the services. The leadership handover still needs them.
    closing: CancellationToken,
}

async fn bind(address: SocketAddr, what: &str) -> Result<TcpListener> {
    TcpListener::bind(address).await.map_err(|e| {
        Error::unavailable(format!("cannot listen on {address} for the {what} port: {e}"))
            .hint("another instance may be running; stop it or choose another address")
    })
}

impl Coordinator {
    /// Opens the stores, and starts the node and its services. Returns once the ports are open; the group may not have a leader
    /// yet.
    ///
    /// # Errors
    /// If the configuration is invalid, or the data directory or the ports cannot be used.
    pub fn start(
        config: CoordinatorConfig,
        options: StartOptions,
        clock: Arc<dyn Clock>,
        metrics: Metrics,
        asked: CancellationToken,
    ) -> BoxFuture<'static, Result<Self>> {
        // Boxed, or everything that it starts would be compiled in the caller's crate, which is built after all the others.
        Box::pin(Self::started(config, options, clock, metrics, asked))
    }

    /// Set for a copied data directory that uses the warehouse of its original. Commands without a server show no problems.
    pub fn shared_warehouse_warning(&self) -> Result<Option<String>> {
        let copy = copied_directory(&*self.replica.local())?.filter(|copy| copy.shares_warehouse);
        Ok(copy.map(|copy| format!("{}; {}", copy.describe(), copy.hint())))
    }

    async fn started(
        mut config: CoordinatorConfig,
        options: StartOptions,
        clock: Arc<dyn Clock>,
        metrics: Metrics,
        asked: CancellationToken,
    ) -> Result<Self> {
        let shutdown = CancellationToken::new();
        config.validate()?;
        stevedore_cluster::data_folder::prepare(&config.data_dir)?;
        let client_listener = bind(config.listen, "client").await?;
        let cluster_listener = bind(config.cluster_listen, "cluster").await?;
        let client_address = client_listener.local_addr()?;
        let cluster_address = cluster_listener.local_addr()?;

        let warehouse = stores::connect_warehouse(&config).await?;
        if options.protects_used_warehouse {
            stevedore_admin::takeover::check(&config, warehouse.store()).await?;
        }
        let keys = KeyRing::new(sealing::keys(&config)?)?;
        let issuer = config.issuer.take().map(Issuer::new).transpose()?;
        let first_password = match &config.admin_password {
            Some(password) => Some(passwords::hash(password).await.map_err(|e| e.context("admin password"))?),
            None => None,
        };
        let reset =
            options.reset_password.clone().map(|user| PasswordReset::new(user, first_password.clone()));
        let reset = reset.transpose()?;
        let tokens = FlightTokens::new(keys.clone());
        let stores = Stores::new(
            warehouse,
            keys.clone(),
            StoragePolicy {
                allow_private_network: config.allow_private_network,
                allowed_fs_roots: config.allowed_fs_roots.clone(),
                allow_ambient_credentials: config.allow_ambient_credentials,
            },
        );
        stevedore_cluster::data_folder::protect_warehouse(stores.warehouse());
        let warehouse = stores.warehouse().store().clone();
        let dialer = Dialer::new(config.cluster_tls.as_ref())?;
        let place = match &config.join {
            Some(joining) => find_placement(&config, joining, &dialer, &warehouse, &keys.ids()).await?,
            None => configured_placement(&config)?,
        };
        config.node_id = place.me.id;
        let first_admin = first_user::plan(&config, first_password, place.start).await?;
        let peers = Peers::new(&config.cluster_id, place.me.clone(), &config.peers, dialer)?;
        for other in &place.others {
            peers.heard(other.id, &other.cluster_address);
        }
        let mut is_known_key = sealing::agrees(&peers, &keys).await?;
        let replica = Self::start_raft(&config, options.raft_tick, &place, &peers, clock.clone()).await?;
        stevedore_cluster::data_folder::restrict_state(&config.data_dir);
        members::bootstrap::finish_bootstrap(&config.data_dir)?;
        if config.join.is_some() {
            // Only this node's own state knows the other members.
            members::presence::follow(&replica);
            is_known_key = sealing::agrees(&peers, &keys).await?;
        }
        sealing::take_over(&replica, &keys)?;
        let mut tasks = JoinSet::new();
        tasks.spawn(members::level::keep_raised(replica.clone(), shutdown.clone()).map(Ok));
        stevedore_admin::relocation::run(&replica, stores.warehouse(), &config.data_dir).await?;
        let member_files = MemberFiles::open(replica.clone(), &config).await?;
        let leases = Arc::new(ConnectionLeases::new(replica.clone()));
        stores.set_lease_arbiter(leases.clone());
        let mut committer = Committer::for_cluster(stores.warehouse().store(), replica.clone());
        if let Some(bytes) = options.metadata_cache_bytes {
            committer.set_cache_bytes(bytes);
        }

        let config = Arc::new(config);
        let workers = Arc::new(Workers::default());
        let progress = Arc::new(ProgressBoard::default());
        let vitals = NodeStats::new(warehouse.clone(), replica.timer().clone());
        let queries = vitals.queries.clone();
        let directory =
            WorkerDirectory::new(replica.clone(), peers.clone(), workers.clone(), tokens.clone(), queries);
        let live = LiveProgress::new(progress.clone(), replica.clone());
        let measuring = shutdown
            .clone()
            .run_until_cancelled_owned(stevedore_jobs::progress::measure(live.clone(), metrics.clone()));
        let vendor = || CredentialVendor::new(stores.warehouse(), options.vending_role_arn.clone());
        let vendor = options.vends_credentials.then(vendor).transpose()?;
        if vendor.is_some() && config.http_listen.is_none() {
            tracing::warn!("vend_credentials has no effect without an HTTP port; set http too");
        }
        let context = Context {
            replica: replica.clone(),
            stores: stores.clone(),
            directory: directory.clone(),
            committer,
            scheduling: config.scheduling.clone(),
            queues: Arc::default(),
        };
        let audit = AuditLog::open(
            config.audit,
            peers.me().name.clone(),
            config.data_dir.join("audit"),
            clock.clone(),
        )?;
        if let Some(reset) = &reset {
            reset.check_key(&replica, &keys, &audit).await?;
        }
        let engine = Arc::new(Engine::new(context.clone(), live, audit.clone(), vitals.clone()));
        let cron = CronDriver::new(engine.clone(), stores.clone(), config.scheduling.task_history_days);
        let outages =
            Outages::new(vitals.warehouse.clone(), options.warehouse_wait.unwrap_or(outages::DEFAULT_WAIT));
        let driver = Driver::new(context.clone(), workers.clone(), outages);

        let hiding = shutdown.clone().run_until_cancelled_owned(member_files.clone().keep_in_sync());
        tasks.spawn(hiding.map(|_| Ok(())));
        let journal = config.data_dir.join("unused-files");
        tasks.spawn(maintenance::delete_unused(context.clone(), journal, shutdown.clone()));
        let watched = context.clone();
        let timeouts =
            stevedore_cluster::leadership::while_leading(replica.clone(), shutdown.clone(), move |term| {
                term.run_until_cancelled_owned(stevedore_jobs::statement_timeout::watch_jobs(watched.clone()))
                    .map(drop)
            });
        tasks.spawn(timeouts.map(Ok));
        tasks.spawn(stevedore_jobs::keyed::driver::run(context.clone(), shutdown.clone()).map(Ok));
        let driving = driver.clone().run(shutdown.clone());
        tasks.spawn(async move {
            driving.await;
            Ok(())
        });
        let binder = Arc::new(PipeBinder::new(engine.clone()));
        tasks.spawn(
            stevedore_pipes::driver::run(
                replica.clone(),
                binder,
                driver.clone(),
                stores.clone(),
                shutdown.clone(),
            )
            .map(Ok),
        );
        tasks.spawn(Monitor::new(&engine).watch_problems(shutdown.clone()).map(Ok));
        let scheduled = cron.run(shutdown.clone());
        tasks.spawn(async move {
            scheduled.await;
            Ok(())
        });
        if !is_known_key {
            tasks.spawn(sealing::agree(peers.clone(), keys.clone(), shutdown.clone()));
        }
        tasks.spawn(sealing::follow(replica.clone(), keys.clone(), shutdown.clone()));
        let own_key_file = config.sealing_key.is_none().then(|| sealing::key_file(&config));
        let sealing = Sealing::new(replica.clone(), keys.clone(), warehouse.clone(), own_key_file);
        let sealed_anew = sealing.clone().keep(shutdown.clone());
        let in_line = members::reconciler::reconcile_while_leader(replica.clone(), shutdown.clone());
        let witness = members::cluster_marker::keep(
            replica.clone(),
            warehouse.clone(),
            config.cluster_id.clone(),
            shutdown.clone(),
        );
        let checkpoints =
            backup::checkpoint_writer::keep(replica.clone(), warehouse.clone(), shutdown.clone());
        let logged = shutdown.clone().run_until_cancelled_owned(members::leader_log::run(replica.clone()));
        tasks.spawn(async move {
            tokio::join!(in_line, sealed_anew, checkpoints, logged);
            Ok(())
        });
        tasks.spawn(witness);
        let backups = Backups::new(
            replica.clone(),
            warehouse,
            keys.clone(),
            config.cluster_id.clone(),
            config.data_dir.clone(),
        );
        if let Some(schedule) = config.backups {
            let made =
                backup::schedule::keep(backups.clone(), schedule, vitals.backups.clone(), shutdown.clone());
            tasks.spawn(async move {
                made.await;
                Ok(())
            });
        }
        let addresses = config.join.as_ref().map(|joining| joining.addresses.clone()).unwrap_or_default();
        tasks.spawn(members::presence::keep(replica.clone(), addresses, shutdown.clone()));
        let readiness = Readiness::default();
        let bootstrap = bootstrap_cluster(replica.clone(), stores.clone(), config.clone(), shutdown.clone());
        tasks.spawn({
            let readiness = readiness.clone();
            async move { bootstrap.await.inspect_err(|error| readiness.fail(error)) }
        });

        let needs_users = first_admin.is_some();
        let sign_in = SignIn::new(replica.clone(), keys.clone(), issuer, needs_users);
        tasks.spawn(first_user::settle(replica.clone(), first_admin, config.clone(), shutdown.clone()));

        let closing = CancellationToken::new();
        let cluster_tls = config.cluster_tls.as_ref();
        let secured = cluster_tls.map(ClusterTls::server).transpose()?;
        let only = |role| {
            only(role, cluster_tls).with_token(options.cluster_token.clone()).insecure(config.insecure)
        };
        let cluster_server = Server::builder()
            .layer(tls_interceptor(secured.as_ref()))
            .add_service(InterceptedService::new(
                RaftServiceServer::new(RaftMessages::new(
                    context.clone(),
                    workers.clone(),
                    progress.clone(),
                    config.cluster_id.clone(),
                    keys.clone(),
                    (vitals.clone(), audit.clone()),
                    closing.clone(),
                ))
                .max_decoding_message_size(MAX_MESSAGE_BYTES),
                only(tls::Role::Coordinator),
            ))
            .add_service(InterceptedService::new(
                WorkerServiceServer::new(
                    WorkerSessions::new(
                        replica.clone(),
                        workers.clone(),
                        driver,
                        progress,
                        config.scheduling.clone(),
                        tokens,
                        closing.clone(),
                    )
                    .with_member_files(member_files),
                )
                .max_encoding_message_size(MAX_MESSAGE_BYTES)
                .max_decoding_message_size(MAX_MESSAGE_BYTES),
                only(tls::Role::Worker),
            ))
            .add_service(InterceptedService::new(
                ConnectionLeaseServiceServer::from_arc(leases),
                only(tls::Role::Worker).or_coordinators(),
            ))
            .serve_with_incoming_shutdown(
                Incoming::new(cluster_listener, secured.as_ref())?,
                closing.clone().cancelled_owned(),
            );
        tasks.spawn(async move {
            cluster_server.await.map_err(|e| Error::internal(format!("the cluster port: {e}")))
        });

        let sessions = Arc::new(Sessions::new(clock, config.limits.sessions, config.limits.session_idle_ms));
        let has_tls = config.tls.as_ref().is_some_and(|tls| !tls.is_optional);
        let locations = config.flight_locations.then(|| Locations { coordinators: peers.clone(), has_tls });
        let flight = FlightSqlServer::new(
            FlightSql::new(engine.clone(), sessions.clone(), sign_in.clone())?,
            locations,
        );
        let (health, health_service) = tonic_health::server::health_reporter();
        health.set_serving::<FlightServiceServer<FlightSqlServer>>().await;
        health.set_serving::<JobServiceServer<Jobs>>().await;
        let reflection = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(stevedore_proto::DESCRIPTOR_SET)
            .build_v1()
            .map_err(|e| Error::internal(format!("gRPC reflection: {e}")))?;
        let authenticator = Authenticator {
            sign_in,
            audit: audit.clone(),
            replica: replica.clone(),
            is_insecure: config.insecure,
        };
        let admin = Admin::new(
            replica.clone(),
            workers,
            directory,
            vitals.clone(),
            config.clone(),
            (backups, sealing, audit.clone()),
        );
        let client_server = Server::builder()
            .http2_keepalive_interval(Some(Duration::from_secs(20)))
            .layer(tls_interceptor(config.tls.as_ref()))
            .layer(AuthLayer(authenticator.clone()))
            .add_service(health_service)
            .add_service(reflection)
            .add_service(
                FlightServiceServer::new(flight)
                    .max_decoding_message_size(config.limits.batch_bytes)
                    .max_encoding_message_size(usize::MAX),
            )
            .add_service(
                JobServiceServer::new(Jobs::new(engine.clone()))
                    .max_decoding_message_size(config.limits.message_bytes),
            )
            .add_service(
                DiagnosticServiceServer::new(Jobs::new(engine.clone()))
                    .max_decoding_message_size(config.limits.message_bytes),
            )
            .add_service(
                LedgerServiceServer::new(Ledgers { engine: engine.clone() })
                    .max_decoding_message_size(config.limits.message_bytes),
            )
            .add_service(
                StageServiceServer::new(StageFiles::new(engine.clone(), sessions))
                    .max_decoding_message_size(config.limits.message_bytes),
            )
            .add_service(AdminServiceServer::new(admin.clone()))
            .serve_with_incoming_shutdown(
                Incoming::new(client_listener, config.tls.as_ref())?,
                closing.clone().cancelled_owned(),
            );
        tasks.spawn(async move {
            client_server.await.map_err(|e| Error::internal(format!("the client port: {e}")))
        });

        tasks.spawn({
            let (readiness, replica, shutdown) = (readiness.clone(), replica.clone(), shutdown.clone());
            async move {
                if let Some(reset) = reset {
                    let result = shutdown.run_until_cancelled(reset.run(&replica, &keys, &audit)).await;
                    result.transpose().inspect_err(|error| readiness.fail(error))?;
                }
                readiness.reach(replica, needs_users, shutdown).await
            }
        });
        let http_address = match config.http_listen {
            Some(listen) => {
                let scaling = scaling::routes(replica.clone(), vitals.clone());
                let catalog = Arc::new(RestCatalog::new(&engine));
                let catalog = iceberg::routes(catalog, authenticator.clone(), &config, vendor);
                let pipes = stevedore_api::pipes::routes(
                    engine.clone(),
                    authenticator.clone(),
                    stores.clone(),
                    &config,
                );
                let web = options.web_routes.map(|routes| {
                    routes(Backend::new(engine.clone(), authenticator.clone(), admin, &config))
                });
                let sql = databend::routes(engine.clone(), authenticator, &config, closing.clone());
                let routes = http_port::routes(readiness.probes(&replica), metrics)
                    .merge(scaling)
                    .merge(sql)
                    .merge(pipes)
                    .merge(catalog)
                    .merge(web.unwrap_or_default());
                Some(http_port::serve(listen, config.tls.clone(), routes, closing.clone()).await?)
            }
            None => None,
        };
        let measured = node_metrics::keep(replica.clone(), vitals, config.data_dir.clone(), shutdown.clone());
        tasks.spawn(async move {
            tokio::join!(measured, measuring);
            Ok(())
        });
        tracing::info!(%client_address, %cluster_address, http_address = http_address.map(tracing::field::display), "the coordinator is up");
        Ok(Self {
            client_address,
            cluster_address,
            http_address,
            engine,
            replica,
            readiness,
            stopping: config.stopping.clone(),
            tasks,
            asked,
            shutdown,
            closing,
        })
    }

    async fn start_raft(
        config: &CoordinatorConfig,
        tick: Option<Duration>,
        place: &Placement,
        peers: &Arc<Peers>,
        clock: Arc<dyn Clock>,
    ) -> Result<Replica> {
        let voters = match config.join {
            Some(_) => vec![place.me.id],
            None => config.peers.iter().map(|peer| peer.id).collect(),
        };
        let mut node = NodeConfig::new(place.me.id, config.cluster_id.clone(), voters);
        node.incarnation.clone_from(&place.incarnation);
        node.data_dir = Some(config.data_dir.join("raft"));
        node.state_cache_bytes = config.state_cache_bytes.unwrap_or(node.state_cache_bytes);
        if let Some(tick) = tick {
            node.set_tick(tick);
        }
        let start = place.start;
        let transport =
            Arc::new(PeerTransport { peers: peers.clone(), runtime: tokio::runtime::Handle::current() });
        // Opening the stores reads from disk.
        let handle =
            tokio::task::spawn_blocking(move || RaftNode::start(node, start, CommandMachine, transport))
                .await
                .map_err(|e| Error::internal(format!("starting the Raft node: {e}")))??;
        peers.attach(handle.clone());
        Ok(Replica::new(handle, peers.clone(), clock))
    }

    /// Waits until the group has a leader and the catalog exists.
    ///
    /// # Errors
    /// Unavailable, if that takes longer than `patience`.
    pub async fn ready(&self, patience: Duration) -> Result<()> {
        self.readiness.wait(patience).await
    }

    /// Runs until it is asked to stop or the node fails. Then it reports not ready, hands over leadership, and lets open calls
    /// finish.
    ///
    /// # Errors
    /// The reason why the node failed.
    pub async fn wait(mut self) -> Result<()> {
        let handle = self.replica.handle().clone();
        let result = tokio::select! {
            () = self.asked.cancelled() => Ok(()),
            ended = handle.ended() => ended.map_err(|e| e.context("the Raft node stopped")),
            Some(ended) = self.tasks.join_next() => match ended {
                Ok(Ok(())) => Ok(()),
                Ok(Err(error)) => Err(error),
                Err(panic) => Err(Error::internal(format!("a task of the coordinator panicked: {panic}"))),
            },
        };
        self.readiness.end();
        if result.is_ok() {
            // Keep leading and serving during the pause, so that callers are not affected.
            tokio::select! {
                () = tokio::time::sleep(self.stopping.pause) => {}
                _ = handle.ended() => {}
            }
            // Without a successor, nobody else would confirm the last commits for a restore.
            if self.replica.is_leader() {
                let _ = tokio::time::timeout(LAST_CHECKPOINT, self.replica.wait_for_checkpoint()).await;
            }
        }
        if self.replica.is_leader() && handle.transfer_leadership(None).await.is_ok() {
            let mut status = self.replica.status();
            let handed_over = status.wait_for(|status| status.role != Role::Leader);
            let _ = tokio::time::timeout(HANDOVER, handed_over).await;
        }
        self.shutdown.cancel();
        self.closing.cancel();
        let stop = async { while self.tasks.join_next().await.is_some() {} };
        let grace = self.stopping.grace;
        if tokio::time::timeout(grace, stop).await.is_err() {
            tracing::warn!("aborting calls that are still open after {grace:?}");
        }
        // With other voters, the next leader writes the hints, and ours could overwrite newer ones.
        if result.is_ok()
            && self.replica.status().borrow().membership.voters.len() == 1
            && self.replica.is_leader()
        {
            let context = self.engine.context();
            let written =
                tokio::time::timeout(LAST_CHECKPOINT, maintenance::write_last_hints(&context)).await;
            if !matches!(written, Ok(Ok(()))) {
                tracing::warn!(
                    "the version hints of recently changed tables may be stale until the next start"
                );
            }
        }
        self.engine.audit().written().await;
        handle.shutdown(true).await?;
        result
    }
}

/// The placement of a coordinator that is configured with its id and its peers.
fn configured_placement(config: &CoordinatorConfig) -> Result<Placement> {
    let me = config.peers.iter().find(|peer| peer.id == config.node_id);
    let me = me.ok_or_else(|| Error::internal("this node is not among the validated peers"))?.clone();
    let start = match (config.bootstrap, config.peers.len()) {
        (true, 1) => Start::OpenOrBootstrap,
        (true, _) => Start::Bootstrap,
        (false, _) => Start::Open,
    };
    Ok(Placement { me, start, incarnation: None, others: Vec::new() })
}

/// Bootstraps the catalog once. The first node's proposal wins and the others are rejected, then all continue.
async fn bootstrap_cluster(
    replica: Replica,
    stores: Arc<Stores>,
    config: Arc<CoordinatorConfig>,
    shutdown: CancellationToken,
) -> Result<()> {
    let warehouse = stores.warehouse().store();
    let found = async {
        loop {
            // Read the marker before the catalog, because this cluster writes its own marker only after the catalog exists.
            let witness = ClusterMarker::read(warehouse).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read the warehouse's cluster marker");
                None
            });
            if let Ok(view) = replica.read().await {
                if catalog::cluster(&*view)?.is_some() {
                    return Ok::<(), Error>(());
                }
                if let Some(witness) = witness.filter(|said| said.founder != replica.handle().incarnation()) {
                    // `stevedore local` may replace an earlier data directory of its own, but never a cluster.
                    let is_allowed = config.takes_over_warehouse && witness.cluster_id == config.cluster_id;
                    witness.give_way(warehouse, is_allowed).await?;
                }
                let command = Command::Bootstrap { cluster_id: config.cluster_id.clone() };
                match replica.propose(command).await {
                    Ok(_) => return Ok(()),
                    Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(()),
                    Err(error) => tracing::debug!(%error, "the catalog has not been initialized yet"),
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        () = shutdown.cancelled() => Ok(()),
        result = found => {
            result?;
            shutdown.cancelled().await;
            Ok(())
        }
    }
}
