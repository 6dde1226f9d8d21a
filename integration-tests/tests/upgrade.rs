//! A rolling upgrade from the latest release to the version under test, coordinators first, while clients and pipes are active.
//! Nothing may be lost or done twice, and no client may wait longer than a leader change takes.
//!
//! The released binary is not in the repository:
//!
//! ```sh
//! STEVEDORE_RELEASED=/path/to/stevedore cargo test --workspace --test integration upgrade:: -- --ignored
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use stevedore::client::Client;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::web::WebServer;
use stevedore_integration_tests::{files, show, wait};
use stevedore_proto::v1;
use stevedore_proto::v1::JobPhase;
use stevedore_types::ErrorKind;
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::secret::Secret;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// How long one operation may take, including retries. This is many times the duration of a leader change.
const TIMEOUT: Duration = Duration::from_secs(60);
const ROWS: usize = 3;
/// Each has a pipe of its name, which loads the directory `piped`.
const PIPED_TABLES: [&str; 2] = ["first_edition", "second_edition"];

pub(crate) fn released() -> PathBuf {
    let path =
        std::env::var_os("STEVEDORE_RELEASED").expect("STEVEDORE_RELEASED names the program of the release");
    PathBuf::from(path).canonicalize().unwrap()
}

async fn run(client: &Client, sql: &str) -> Vec<Vec<String>> {
    show::rows(&client.query(sql).await.unwrap_or_else(|error| panic!("{error}\n{sql}")))
}

/// Retries a statement with an idempotency key, through any coordinator that responds, until it succeeds.
async fn once(urls: &[String], sql: &str, key: &str) {
    let start = Instant::now();
    let mut try_number = 0;
    let mut last = String::new();
    loop {
        assert!(start.elapsed() < TIMEOUT, "{sql}: not done within {TIMEOUT:?}: {last}");
        try_number += 1;
        let url = &urls[try_number % urls.len()];
        let submitted = async {
            let client = Client::connect(url).await.map_err(|error| error.to_string())?;
            let request = v1::SubmitJobRequest {
                sql: sql.to_owned(),
                idempotency_key: key.to_owned(),
                ..Default::default()
            };
            client.jobs().submit_job(request).await.map_err(|status| status.to_string())?;
            loop {
                let request = v1::GetJobRequest { idempotency_key: key.to_owned(), ..Default::default() };
                let job =
                    client.jobs().get_job(request).await.map_err(|status| status.to_string())?.into_inner();
                match job.phase() {
                    JobPhase::Committed => return Ok(true),
                    JobPhase::Aborted | JobPhase::Cancelled => return Ok(false),
                    _ => sleep(Duration::from_millis(50)).await,
                }
            }
        };
        match timeout(Duration::from_secs(15), submitted).await {
            Ok(Ok(true)) => return,
            Ok(Ok(false)) => panic!("{sql} failed"),
            Ok(Err(error)) => last = error,
            Err(_) => last = "no answer in time".to_owned(),
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Clients that run until they are stopped.
struct Work {
    stop: Arc<AtomicBool>,
    done: Vec<Arc<AtomicUsize>>,
    clients: Vec<JoinHandle<()>>,
}

impl Work {
    fn begin(cluster: &Cluster) -> Self {
        let urls: Vec<String> = (0..cluster.coordinators()).map(|i| cluster.url(i).to_owned()).collect();
        let folder = cluster.files().to_owned();
        let mut work = Self { stop: Arc::default(), done: Vec::new(), clients: Vec::new() };
        work.client(&urls, move |number| {
            files::write(&folder.join(format!("in/{number}.csv")), files::numbered_csv(number, ROWS));
            // The pipes must never see a part of a file.
            let draft = folder.join("draft");
            files::write(&draft, format!("file,row,payload\n{}", files::numbered_csv(number, ROWS)));
            std::fs::rename(draft, folder.join(format!("piped/{number}.csv"))).unwrap();
            "COPY INTO loaded FROM @s/in/".to_owned()
        });
        work.client(&urls, |number| format!("INSERT INTO inserted VALUES ({number})"));
        work.client(&urls, |_| "INSERT INTO consumed SELECT id FROM changes".to_owned());
        work.client(&urls, |_| "UPDATE updated SET times = times + 1".to_owned());
        work
    }

    fn client(&mut self, urls: &[String], statement: impl Fn(usize) -> String + Send + 'static) {
        let (stop, done, urls) = (self.stop.clone(), Arc::new(AtomicUsize::new(0)), urls.to_owned());
        let name = self.clients.len();
        self.done.push(done.clone());
        self.clients.push(tokio::spawn(async move {
            while !stop.load(Ordering::Relaxed) {
                let number = done.load(Ordering::Relaxed);
                once(&urls, &statement(number), &format!("client {name}, {number}")).await;
                done.store(number + 1, Ordering::Relaxed);
            }
        }));
    }

    /// Waits until every client has started and completed another operation, and the pipes have loaded its files.
    async fn goes_on(&self, cluster: &Cluster) {
        for (name, done) in self.done.iter().enumerate() {
            let (start, wanted) = (Instant::now(), done.load(Ordering::Relaxed) + 2);
            while done.load(Ordering::Relaxed) < wanted {
                assert!(!self.clients[name].is_finished(), "client {name} gave up");
                assert!(start.elapsed() < TIMEOUT * 2, "client {name} stands still");
                sleep(Duration::from_millis(50)).await;
            }
        }
        wait_for_pipes(cluster, self.done[0].load(Ordering::Relaxed)).await;
    }

    /// Stops the clients and returns the number of operations that each completed.
    async fn end(self) -> Vec<usize> {
        self.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            client.await.unwrap();
        }
        self.done.iter().map(|done| done.load(Ordering::Relaxed)).collect()
    }
}

/// Waits until each pipe has loaded at least this many files.
async fn wait_for_pipes(cluster: &Cluster, files: usize) {
    for table in PIPED_TABLES {
        let query = format!("SELECT count(DISTINCT n) >= {files} FROM {table} AS t (n, r, p)");
        wait::until(&format!("the pipe {table} has loaded {files} files"), async || {
            // A query can fail while the leader or a worker is changing.
            let Ok(client) = cluster.connect(cluster.leader().await.0).await else { return false };
            client.query(&query).await.is_ok_and(|result| show::rows(&result) == [["true"]])
        })
        .await;
    }
}

async fn members(cluster: &Cluster, i: usize) -> v1::ClusterStatusResponse {
    let client = cluster.client(i).await;
    client.admin().cluster_status(v1::ClusterStatusRequest::default()).await.unwrap().into_inner()
}

/// Checks that every row appears once in the results of the loads, pipes, inserts, stream consumption, updates and the task.
async fn check(client: &Client, done: &[usize]) {
    let rows = (done[0] * ROWS).to_string();
    for table in PIPED_TABLES.into_iter().chain(["loaded"]) {
        let count = format!("SELECT count(*), count(DISTINCT n * 100 + r) FROM {table} AS t (n, r, p)");
        assert_eq!(run(client, &count).await, [[rows.clone(), rows.clone()]], "{table}");
    }
    let inserted = done[1].to_string();
    run(client, "INSERT INTO consumed SELECT id FROM changes").await;
    for table in ["inserted", "consumed"] {
        let count = format!("SELECT count(*), count(DISTINCT id) FROM {table}");
        assert_eq!(run(client, &count).await, [[inserted.clone(), inserted.clone()]], "{table}");
    }
    assert_eq!(run(client, "SELECT times FROM updated").await, [[done[3].to_string()]]);
    let runs = run(
        client,
        "SELECT count(*) FROM task_history('tick', RESULT_LIMIT => 10000) WHERE state = 'SUCCEEDED'",
    )
    .await;
    assert_eq!(run(client, "SELECT count(*) FROM ticks").await, runs);
    assert_ne!(runs, [["0"]]);
}

async fn begin(binary: &Path) -> (Cluster, Work) {
    let config = ClusterConfig { binary: Some(binary.to_owned()), ..ClusterConfig::default() };
    let cluster = Cluster::start(config).await;
    let client = cluster.client(0).await;
    let stage =
        format!("CREATE STAGE s URL = 'fs://{}/' FILE_FORMAT = (TYPE = CSV)", cluster.files().display());
    std::fs::create_dir_all(cluster.files().join("piped")).unwrap();
    for sql in [
        "CREATE TABLE loaded (file INT, row INT, payload STRING)",
        "CREATE TABLE inserted (id INT)",
        "CREATE TABLE consumed (id INT)",
        "CREATE TABLE ticks (id INT)",
        "CREATE TABLE updated (times INT)",
        "INSERT INTO updated VALUES (0)",
        "CREATE STREAM changes ON TABLE inserted",
        "CREATE TASK tick SCHEDULE = 1 SECOND AS INSERT INTO ticks VALUES (1)",
        "ALTER TASK tick RESUME",
        &stage,
        // The first pipe loads by position, because the header names no column. The second loads by name.
        "CREATE TABLE first_edition (a INT, b INT, c STRING)",
        "CREATE PIPE first_edition AUTO_INGEST = TRUE MAX_DELAY = 0 LIST_INTERVAL = 200 MILLISECOND \
         AS COPY INTO first_edition FROM @s/piped/ FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1) SETTLE_TIME = 0",
        "CREATE TABLE second_edition (file INT, row INT, payload STRING) EDITION = 2",
        "CREATE PIPE second_edition AUTO_INGEST = TRUE MAX_DELAY = 0 LIST_INTERVAL = 200 MILLISECOND \
         AS COPY INTO second_edition FROM @s/piped/ SETTLE_TIME = 0",
    ] {
        run(&client, sql).await;
    }
    let work = Work::begin(&cluster);
    work.goes_on(&cluster).await;
    (cluster, work)
}

async fn end(cluster: &Cluster, work: Work) {
    let done = work.end().await;
    let client = cluster.client(cluster.leader().await.0).await;
    run(&client, "ALTER TASK tick SUSPEND").await;
    let start = Instant::now();
    while run(&client, "SELECT count(*) FROM task_history('tick') WHERE completed_time IS NULL").await
        != [["0"]]
    {
        assert!(start.elapsed() < TIMEOUT, "a run does not end");
        sleep(Duration::from_millis(100)).await;
    }
    wait_for_pipes(cluster, done[0]).await;
    let unloaded = "SELECT file FROM system.pipe_files";
    wait::until("no file is pending or held", async || run(&client, unloaded).await.is_empty()).await;
    println!("done by the clients: {done:?}");
    check(&client, &done).await;

    // The warehouse now records its cluster.
    let file = cluster.warehouse().join("_stevedore/cluster.json");
    let start = Instant::now();
    while !std::fs::read_to_string(&file).is_ok_and(|text| text.contains(r#""cluster_id": "test""#)) {
        assert!(start.elapsed() < TIMEOUT, "{} does not name the cluster", file.display());
        sleep(Duration::from_millis(100)).await;
    }

    // The cluster has no accounts until the first user is created.
    assert!(run(&client, "SHOW USERS").await.is_empty());
    let stranger = cluster.client(cluster.leader().await.0).await;
    run(&client, "CREATE USER ada IDENTIFIED BY 'a password' WITH DEFAULT_ROLE = 'account_admin'").await;
    assert_eq!(stranger.query("SELECT 1").await.unwrap_err().kind(), ErrorKind::Unauthenticated);
    let ada = stranger.sign_in("ada", &Secret::new("a password".to_owned())).await.unwrap();
    assert_eq!(run(&ada, "SELECT times FROM updated").await, [[done[3].to_string()]]);
}

/// The work must continue with only old workers, with both versions, and with only new ones.
async fn upgrade_workers(cluster: &mut Cluster, work: &Work) {
    work.goes_on(cluster).await;
    for i in 0..cluster.workers() {
        cluster.change_worker(i, None).await;
        cluster.ready().await;
        work.goes_on(cluster).await;
    }
}

/// Upgrades the leader first and rolls it back. Then upgrades the current leader each time, and the workers last.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the program of a release: STEVEDORE_RELEASED"]
async fn leaders_first_and_back_again() {
    let released = released();
    let (mut cluster, work) = begin(&released).await;
    let (first, status) = cluster.leader().await;
    let released_level = status.feature_level;
    assert!(released_level < KNOWN_LEVEL);
    cluster.change_coordinator(first, None).await;
    work.goes_on(&cluster).await;
    // Nothing that the release cannot read has been written yet.
    assert_eq!(cluster.leader().await.1.feature_level, released_level);
    cluster.change_coordinator(first, Some(&released)).await;
    work.goes_on(&cluster).await;

    let mut waiting: Vec<usize> = (0..cluster.coordinators()).collect();
    while !waiting.is_empty() {
        let (leader, _) = cluster.leader().await;
        let place = waiting.iter().position(|i| *i == leader).unwrap_or_default();
        cluster.change_coordinator(waiting.remove(place), None).await;
        work.goes_on(&cluster).await;
    }
    cluster.raised().await;
    upgrade_workers(&mut cluster, &work).await;

    let status = members(&cluster, 0).await;
    assert_eq!(status.feature_level, KNOWN_LEVEL);
    assert!(status.coordinators.iter().all(|one| one.reachable && one.feature_level == KNOWN_LEVEL));
    end(&cluster, work).await;
}

/// Upgrades the followers first, then the leader, then the workers.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the program of a release: STEVEDORE_RELEASED"]
async fn followers_first_and_the_workers_last() {
    let released = released();
    let (mut cluster, work) = begin(&released).await;
    let (leader, _) = cluster.leader().await;
    for i in (0..cluster.coordinators()).filter(|i| *i != leader).chain([leader]) {
        cluster.change_coordinator(i, None).await;
        work.goes_on(&cluster).await;
    }
    cluster.raised().await;
    upgrade_workers(&mut cluster, &work).await;
    end(&cluster, work).await;
}

async fn small_released_cluster() -> Cluster {
    let config =
        ClusterConfig { binary: Some(released()), coordinators: 1, workers: 1, ..ClusterConfig::default() };
    Cluster::start(config).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the program of a release: STEVEDORE_RELEASED"]
async fn a_signed_url_is_not_loaded_again() {
    let mut cluster = small_released_cluster().await;
    files::write(&cluster.files().join("a.csv"), "1\n");
    let web = WebServer::start(cluster.files().to_owned()).await;
    let url = format!("'{}/a.csv?sig=hush'", web.url());
    let client = cluster.client(0).await;
    run(&client, &format!("CREATE STAGE signed URL = {url} FILE_FORMAT = (TYPE = CSV)")).await;
    for sql in ["CREATE TABLE t (a INT)", "CREATE TABLE u (a INT)", "COPY INTO t FROM @signed"] {
        run(&client, sql).await;
    }
    cluster.change_coordinator(0, None).await;
    cluster.raised().await;
    cluster.change_worker(0, None).await;
    let client = cluster.client(0).await;
    for table in ["t", "u"] {
        run(&client, &format!("COPY INTO {table} FROM {url} FILE_FORMAT = (TYPE = CSV)")).await;
        run(&client, &format!("COPY INTO {table} FROM @signed")).await;
        assert_eq!(run(&client, &format!("SELECT count(*) FROM {table}")).await, [["1"]]);
    }
    assert!(!format!("{:?}", run(&client, "SHOW STAGES").await).contains("hush"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the program of a release: STEVEDORE_RELEASED"]
async fn rows_that_the_release_wrote_can_be_corrected() {
    const TABLES: [&str; 3] = ["old_cluster", "old_worker", "old_rewrite"];
    // The idle worker is never upgraded, so data files keep the form that the release reads.
    let (binary, groups) = (Some(released()), vec!["default", "idle"]);
    let config = ClusterConfig { binary, coordinators: 1, workers: 2, groups, ..ClusterConfig::default() };
    let mut cluster = Cluster::start(config).await;
    let (file, client) = (cluster.files().join("a.csv"), cluster.client(0).await);
    files::write(&file, "1\n2\n");
    let url = format!("fs://{}/", cluster.files().display());
    run(&client, &format!("CREATE STAGE s URL = '{url}' FILE_FORMAT = (TYPE = CSV)")).await;
    for table in TABLES {
        run(&client, &format!("CREATE TABLE {table} (a INT)")).await;
    }
    run(&client, "COPY INTO old_cluster FROM @s").await;
    cluster.change_coordinator(0, None).await;
    cluster.raised().await;
    let client = cluster.client(0).await;
    run(&client, "COPY INTO old_worker FROM @s").await;
    cluster.change_worker(0, None).await;
    run(&client, "COPY INTO old_rewrite FROM @s").await;
    cluster.change_worker(0, Some(&released())).await;
    // The session of the previous worker can still be listed.
    let probe = "SELECT sum(a) FROM old_rewrite";
    wait::until("the released worker answers", async || client.query(probe).await.is_ok()).await;
    run(&client, "UPDATE old_rewrite SET a = 0 WHERE a = 1").await;
    cluster.change_worker(0, None).await;
    cluster.ready().await;

    files::write(&file, "3\n");
    for table in TABLES {
        let sources = format!("SELECT count(*), count(source$file) FROM {table}");
        assert_eq!(run(&client, &sources).await, [["2", "2"]], "{table}");
        run(&client, &format!("COPY INTO {table} FROM @s ON_CHANGE = REPLACE")).await;
        assert_eq!(run(&client, &format!("SELECT a FROM {table}")).await, [["3"]], "{table}");
        run(&client, &format!("REVERT FILE 'a.csv' IN {table}")).await;
        assert_eq!(run(&client, &sources).await, [["0", "0"]], "{table}");
    }
}
