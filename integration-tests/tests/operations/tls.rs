//! Servers with TLS, from the side of users and operators.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Instant;

use stevedore::client::Client;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig, TIMEOUT, free_ports};
use stevedore_integration_tests::cluster_jobs::has_ended;
use stevedore_integration_tests::server::{self, Process};
use stevedore_integration_tests::{certs, show, wait};
use stevedore_proto::v1::raft_service_client::RaftServiceClient;
use stevedore_proto::v1::worker_service_client::WorkerServiceClient;
use stevedore_proto::v1::{GetJobRequest, HelloRequest, JobPhase, SubmitJobRequest};
use stevedore_server::tls::{Authorities, CertificateFiles, Certificates, ClusterTls, Role};
use stevedore_status::Dialer;
use tokio::time::{Duration, sleep, timeout};

/// `stevedore local` with a certificate for this machine. Its client port listens beyond loopback.
struct Server {
    process: Process,
    client_port: u16,
    http_port: u16,
    root: tempfile::TempDir,
}

impl Server {
    async fn start(root: tempfile::TempDir) -> Self {
        let certificates = root.path().join("certs");
        certs::make(&certificates, &["here".to_owned()], &[]);
        let (cert, key) = certs::pair(&certificates, "here");
        let [client_port, http_port] = free_ports(2)[..] else { unreachable!() };
        let data = root.path().join("data");
        let addresses = [format!("0.0.0.0:{client_port}"), format!("127.0.0.1:{http_port}")];
        let arguments =
            ["local", "--data-dir", text(&data), "--listen", &addresses[0], "--http", &addresses[1]];
        let files = ["--tls-cert", text(&cert), "--tls-key", text(&key)];
        let process = Process::start(&[&arguments[..], &files].concat(), &[], &root.path().join("log"));
        let server = Self { process, client_port, http_port, root };
        let start = Instant::now();
        while server.get("https", "/ready").await.is_none_or(|(status, _)| status != 200) {
            assert!(start.elapsed() < TIMEOUT, "the server is not ready within {TIMEOUT:?}");
            sleep(Duration::from_millis(50)).await;
        }
        server
    }

    async fn get(&self, scheme: &str, path: &str) -> Option<(u16, String)> {
        let ca = std::fs::read(self.root.path().join("certs/ca.crt")).unwrap();
        let client = reqwest::Client::builder()
            .add_root_certificate(reqwest::Certificate::from_pem(&ca).unwrap())
            .build()
            .unwrap();
        let answer =
            client.get(format!("{scheme}://localhost:{}{path}", self.http_port)).send().await.ok()?;
        Some((answer.status().as_u16(), answer.text().await.ok()?))
    }

    /// Waits until the server prints `words`, and returns the rest of that line.
    async fn printed_after(&self, words: &str) -> String {
        let start = Instant::now();
        loop {
            let log = std::fs::read_to_string(self.root.path().join("log")).unwrap();
            if let Some((rest, _)) = log.split_once(words).and_then(|(_, rest)| rest.split_once('\n')) {
                return rest.to_owned();
            }
            assert!(start.elapsed() < TIMEOUT, "'{words}' is not in\n{log}");
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Runs `stevedore sql`. `ca` names a file in the certificate directory.
    async fn ask(&self, scheme: &str, ca: Option<&str>, password: Option<&str>) -> Output {
        let address = format!("{scheme}localhost:{}", self.client_port);
        let mut command = Command::new(server::binary());
        command.args(["sql", "--addr", &address, "--format", "csv", "-e", "SELECT 40 + 2 AS n"]);
        if let Some(password) = password {
            command.args(["--user", "admin"]).env("STEVEDORE_PASSWORD", password);
        }
        if let Some(ca) = ca {
            command.arg("--tls-ca").arg(self.root.path().join("certs").join(ca));
        }
        tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap()
    }

    async fn error(&self, scheme: &str, ca: Option<&str>) -> String {
        let output = self.ask(scheme, ca, None).await;
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_server_with_a_certificate_takes_tls_only_and_says_so() {
    let server = Server::start(tempfile::tempdir().unwrap()).await;
    // A new server that is reachable from other hosts always requires authentication.
    let error = server.error("grpc+tls://", Some("ca.crt")).await;
    assert!(error.contains("no credentials were provided"), "{error}");
    let password = server.printed_after("shown only this once: ").await;
    for scheme in ["grpc+tls://", "https://", ""] {
        let output = server.ask(scheme, Some("ca.crt"), Some(&password)).await;
        assert_eq!(String::from_utf8_lossy(&output.stdout), "n\n42\n", "{output:?}");
    }
    let error = server.error("grpc://", None).await;
    assert!(error.contains("this port requires TLS"), "{error}");
    let error = server.error("grpc+tls://", None).await;
    assert!(error.contains("--tls-ca"), "{error}");
    let error = server.error("grpc+tls://", Some("here/tls.key")).await;
    assert!(error.contains("contains no certificate"), "{error}");
    let (status, answer) = server.get("http", "/ready").await.unwrap();
    assert_eq!((status, answer.as_str()), (400, "this port takes TLS only: write https://...\n"));

    // An invalid certificate and key pair is reported, and the previous pair stays in use until a valid one appears.
    let certificates = server.root.path().join("certs");
    std::fs::write(certificates.join("here/tls.key"), "no key").unwrap();
    server.until_metrics_say("stevedore_certificate_refused", " 1").await;
    certs::make(&certificates, &["here".to_owned()], &[]);
    server.until_metrics_say("stevedore_certificate_refused", " 0").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_server_that_was_founded_without_accounts_stays_open_and_warns() {
    let root = tempfile::tempdir().unwrap();
    let mut founding = Command::new(server::binary());
    founding.args(["sql", "-e", "SELECT 1", "--data-dir"]).arg(root.path().join("data"));
    let output = founding.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let server = Server::start(root).await;
    server.printed_after("the cluster has no users").await;
    let output = server.ask("grpc+tls://", Some("ca.crt"), None).await;
    assert!(output.status.success(), "{output:?}");
}

impl Server {
    async fn until_metrics_say(&self, metric: &str, ending: &str) {
        let start = Instant::now();
        loop {
            self.process.hang_up();
            let (_, page) = self.get("https", "/metrics").await.unwrap();
            if page.lines().any(|line| line.starts_with(metric) && line.ends_with(ending)) {
                return;
            }
            assert!(start.elapsed() < TIMEOUT, "{metric} does not become{ending} in\n{page}");
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// A client that inserts consecutive numbers into a table, each with its own idempotency key. It prefers TLS.
struct Writer {
    /// The addresses of all coordinators, without schemes.
    hosts: Vec<String>,
    ca: PathBuf,
    written: AtomicUsize,
    is_asked_to_stop: AtomicBool,
}

impl Writer {
    fn new(cluster: &Cluster) -> Arc<Self> {
        let host = |i| cluster.url(i).split_once("://").unwrap().1.to_owned();
        Arc::new(Self {
            hosts: (0..cluster.coordinators()).map(host).collect(),
            ca: cluster.certificates().join("ca.crt"),
            written: AtomicUsize::new(0),
            is_asked_to_stop: AtomicBool::new(false),
        })
    }

    async fn write(&self) {
        while !self.is_asked_to_stop.load(Ordering::Relaxed) {
            let (number, start) = (self.written.load(Ordering::Relaxed), Instant::now());
            for host in self.hosts.iter().cycle() {
                if timeout(Duration::from_secs(10), self.insert(host, number)).await.is_ok_and(|done| done) {
                    break;
                }
                assert!(start.elapsed() < TIMEOUT, "{number} is not written within {TIMEOUT:?}");
                sleep(Duration::from_millis(50)).await;
            }
            self.written.store(number + 1, Ordering::Relaxed);
        }
    }

    /// Whether the number was written through this coordinator, now or before.
    async fn insert(&self, host: &str, number: usize) -> bool {
        let authorities = Authorities::File(self.ca.clone());
        let client = match Client::connect_trusting(&format!("grpc+tls://{host}"), &authorities).await {
            Ok(client) => client,
            Err(_) => match Client::connect(&format!("grpc://{host}")).await {
                Ok(client) => client,
                Err(_) => return false,
            },
        };
        let key = format!("number {number}");
        let request = SubmitJobRequest {
            sql: format!("INSERT INTO t VALUES ({number})"),
            idempotency_key: key.clone(),
            ..Default::default()
        };
        if client.jobs().submit_job(request).await.is_err() {
            return false;
        }
        loop {
            let request = GetJobRequest { idempotency_key: key.clone(), ..Default::default() };
            let Ok(job) = client.jobs().get_job(request).await else { return false };
            let job = job.into_inner();
            if has_ended(&job) {
                assert_eq!(job.phase(), JobPhase::Committed, "{job:?}");
                return true;
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until a write that started after this call has completed.
    async fn goes_on(&self) {
        let wanted = self.written.load(Ordering::Relaxed) + 2;
        wait::until("the client writes again", || async { self.written.load(Ordering::Relaxed) >= wanted })
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cluster_goes_to_tls_process_by_process_while_it_works() {
    let mut cluster = Cluster::start(ClusterConfig::default()).await;
    cluster.client(0).await.query("CREATE TABLE t (n INT)").await.unwrap();
    cluster.secure(true);
    let writer = Writer::new(&cluster);
    let writing = tokio::spawn({
        let writer = writer.clone();
        async move { writer.write().await }
    });
    // First all processes accept and prefer TLS, then they require it.
    for is_optional in [true, false] {
        cluster.secure(is_optional);
        for i in 0..cluster.coordinators() {
            cluster.change_coordinator(i, None).await;
            timeout(TIMEOUT, writer.goes_on()).await.unwrap();
        }
        for i in 0..cluster.workers() {
            cluster.change_worker(i, None).await;
            timeout(TIMEOUT, writer.goes_on()).await.unwrap();
        }
    }
    writer.is_asked_to_stop.store(true, Ordering::Relaxed);
    writing.await.unwrap();
    let written = writer.written.load(Ordering::Relaxed);
    cluster.ready().await;
    for i in 0..cluster.coordinators() {
        let rows =
            show::rows(&cluster.client(i).await.query("SELECT count(*), sum(n) FROM t").await.unwrap());
        assert_eq!(rows, [[written.to_string(), (0..written).sum::<usize>().to_string()]]);
    }

    // A caller without a cluster certificate gets no information.
    let plain = cluster.cluster_url(0).to_owned();
    let mut stranger = WorkerServiceClient::connect(plain).await.unwrap();
    let refused = stranger.session(futures::stream::pending()).await.unwrap_err();
    assert!(refused.message().contains("this port requires TLS"), "{refused}");
    // A worker's certificate is not accepted for calls between coordinators either.
    let as_worker = cluster.certificates().join("worker-1");
    let files = CertificateFiles {
        certificate: as_worker.join("tls.crt"),
        key: as_worker.join("tls.key"),
        authorities: Some(as_worker.join("ca.crt")),
    };
    let tls = ClusterTls::new(Certificates::load(files).unwrap(), Role::Worker, false).unwrap();
    let dialer = Dialer::new(Some(&tls)).unwrap();
    let endpoint = dialer.endpoint(cluster.cluster_url(0)).unwrap();
    let mut raft = RaftServiceClient::new(dialer.channel(Role::Coordinator, &endpoint));
    let refused = raft.hello(HelloRequest { cluster_id: "test".to_owned(), ..Default::default() }).await;
    let refused = refused.unwrap_err();
    assert!(refused.message().contains("stevedore://test/coordinator"), "{refused}");

    // A revoked worker loses its session, even though the session began with an earlier certificate. The other worker continues.
    certs::make(&cluster.certificates(), &[], &["worker-1".to_owned()]);
    for (name, is_known) in [("worker-9", false), ("worker-1", true)] {
        let mut command = Command::new(server::binary());
        command.args(["certs", "--revoke", name, "--out"]).arg(cluster.certificates());
        let output = command.output().unwrap();
        assert_eq!(output.status.success(), is_known, "{output:?}");
    }
    for i in 0..cluster.coordinators() {
        cluster.coordinator(i).hang_up();
    }
    let start = Instant::now();
    loop {
        let (leader, status) = cluster.leader().await;
        if status.workers.iter().map(|worker| worker.worker_id.as_str()).eq(["worker-2"]) {
            cluster.client(leader).await.query("INSERT INTO t VALUES (0)").await.unwrap();
            break;
        }
        assert!(start.elapsed() < TIMEOUT, "{:?}", status.workers);
        sleep(Duration::from_millis(50)).await;
    }
}
