//! A soak test of any duration. It runs writers, updates, loads, stream consumers, compaction and snapshot expiry while leaders
//! and workers are killed. At the end, an independent reader must find each row once with its latest value, streams must have
//! shown every change, and the tables must have few files.
//!
//! The default is half a minute. `STEVEDORE_SOAK_SECONDS=3600 cargo test --workspace --test integration soak:: -- --ignored
//! --nocapture` runs for an hour and prints the write counts and disk usage every minute. `STEVEDORE_SEED` changes the random
//! choices. `STEVEDORE_SOAK_BINARY` selects another build. `STEVEDORE_SOAK_PYTHON` names a Python with PyIceberg, which then
//! also reads the tables.

mod rows;

use std::collections::BTreeMap;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, join_all};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rows::{Rows, Step};
use stevedore::client::Client;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::files::numbered_csv;
use stevedore_integration_tests::oracle::Oracle;
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::show;
use stevedore_proto::v1::ListJobsRequest;
use stevedore_types::{Error, ErrorKind};
use tokio::time::{sleep, timeout};

const WRITERS: usize = 6;
const ROWS_A_FILE: usize = 20;
/// After this long without a response, a statement's outcome counts as unknown.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay before a client retries.
const AFTER_FAILURE: Duration = Duration::from_millis(200);
/// The time allowed for the last statements and for table maintenance after the kills stop.
const TIMEOUT: Duration = Duration::from_secs(180);
/// The most data files that a maintained table should have.
const FEW_FILES: i64 = 50;

/// The cluster and run state shared by all clients.
struct Soak {
    coordinators: Vec<String>,
    ended: AtomicBool,
    statements: AtomicUsize,
    unanswered: AtomicUsize,
    files: AtomicUsize,
}

impl Soak {
    fn goes_on(&self) -> bool {
        !self.ended.load(Ordering::Relaxed)
    }

    /// Runs a statement on some coordinator.
    async fn run(&self, random: &mut StdRng, sql: &str) -> Result<Vec<Vec<String>>, Error> {
        let url = &self.coordinators[random.random_range(0..self.coordinators.len())];
        let answer = timeout(RESPONSE_TIMEOUT, async { Client::connect(url).await?.query(sql).await }).await;
        self.statements.fetch_add(1, Ordering::Relaxed);
        if !matches!(answer, Ok(Ok(_))) {
            sleep(AFTER_FAILURE).await;
        }
        answer
            .unwrap_or_else(|_| Err(Error::outcome_unknown(format!("no answer within {RESPONSE_TIMEOUT:?}"))))
            .map(|batches| show::rows(&batches))
            .inspect_err(|error| {
                self.unanswered.fetch_add(1, Ordering::Relaxed);
                // Kills and races explain these errors. Any other error is a bug.
                let expected = matches!(
                    error.kind(),
                    ErrorKind::Unavailable | ErrorKind::OutcomeUnknown | ErrorKind::Conflict
                );
                assert!(expected, "{error:?}\n{sql}");
            })
    }

    /// Retries a statement until it succeeds.
    async fn insist(&self, random: &mut StdRng, sql: &str) -> Vec<Vec<String>> {
        let started = Instant::now();
        loop {
            match self.run(random, sql).await {
                Ok(rows) => return rows,
                Err(error) => assert!(started.elapsed() < TIMEOUT, "{error}\n{sql}"),
            }
        }
    }

    /// Inserts, updates and deletes its own rows, and reads them back.
    async fn write(self: Arc<Self>, writer: usize, mut random: StdRng) -> Rows {
        let mut rows = Rows::new(writer as i64 * 1_000_000_000);
        while self.goes_on() {
            let step = rows.next_step(&mut random);
            let answer = self.run(&mut random, &step.sql()).await;
            if let (Step::Read(id), Ok(found)) = (&step, &answer) {
                rows.check_read(*id, found);
            }
            rows.done(&step, answer.is_ok());
        }
        rows
    }

    /// Keeps adding files to the stage.
    async fn bring_files(self: Arc<Self>, folder: PathBuf) {
        while self.goes_on() {
            let file = self.files.load(Ordering::Relaxed);
            // Write outside the stage, so that the file is not visible until it is complete.
            let arriving = folder.with_file_name("arriving");
            std::fs::write(&arriving, numbered_csv(file, ROWS_A_FILE)).unwrap();
            std::fs::rename(&arriving, folder.join(format!("{file:08}.csv"))).unwrap();
            self.files.fetch_add(1, Ordering::Relaxed);
            sleep(Duration::from_millis(400)).await;
        }
    }

    /// Runs a statement repeatedly.
    async fn repeat(self: Arc<Self>, sql: &'static str, pause: Duration, mut random: StdRng) {
        while self.goes_on() {
            let _ = self.run(&mut random, sql).await;
            sleep(pause).await;
        }
    }
}

/// Returns the number of data files and of other files under a directory, and their total size in MiB.
fn on_disk(folder: &Path) -> (usize, usize, f64) {
    let (mut data, mut others, mut bytes) = (0, 0, 0);
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
            // Skip files that were deleted in the meantime.
            let Ok(metadata) = entry.metadata() else { continue };
            if metadata.is_dir() {
                folders.push(entry.path());
                continue;
            }
            bytes += metadata.len();
            match entry.path().extension().is_some_and(|extension| extension == "parquet") {
                true => data += 1,
                false => others += 1,
            }
        }
    }
    (data, others, bytes as f64 / f64::from(1 << 20))
}

/// Kills leaders and workers until the time is up, and prints a status line every minute.
async fn kill(cluster: &mut Cluster, soak: &Soak, seconds: u64, random: &mut StdRng) {
    let (started, mut told, mut kills) = (Instant::now(), 0, 0);
    // A long run leaves time for work that happens minutes later, such as file deletion.
    let longest = Duration::from_secs((seconds / 30).max(12));
    while started.elapsed() < Duration::from_secs(seconds) {
        sleep(random.random_range(Duration::from_secs(3)..longest)).await;
        match random.random_range(0..8) {
            0..3 => {
                let (leader, _) = cluster.leader().await;
                cluster.kill_coordinator(leader);
            }
            3..6 => cluster.kill_worker(random.random_range(0..cluster.workers())),
            6 => cluster.kill_coordinator(random.random_range(0..cluster.coordinators())),
            _ => cluster.kill_all(),
        }
        sleep(Duration::from_millis(random.random_range(0..2_000))).await;
        cluster.restart_all();
        kills += 1;
        let minutes = started.elapsed().as_secs() / 60;
        if minutes > told {
            told = minutes;
            let (data, others, mib) = on_disk(cluster.warehouse());
            println!(
                "{minutes:3} min, {kills} kills: {} statements, {} of them unanswered, {} files loaded; \
                 on disk {data} data files, {others} others, {mib:.1} MiB",
                soak.statements.load(Ordering::Relaxed),
                soak.unanswered.load(Ordering::Relaxed),
                soak.files.load(Ordering::Relaxed),
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn rows_and_changes_are_there_once_whatever_is_killed_and_tables_stay_small() {
    let seconds = number("STEVEDORE_SOAK_SECONDS", 30);
    let seed = seed();
    println!("{seconds} s");
    let mut random = StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::start(ClusterConfig {
        slice_bytes: 1 << 20,
        binary: std::env::var_os("STEVEDORE_SOAK_BINARY").map(PathBuf::from),
        coordinator_options: "keep_unused_minutes = 1",
        ..ClusterConfig::default()
    })
    .await;
    cluster.raised().await;
    let folder = cluster.files().join("in");
    std::fs::create_dir(&folder).unwrap();
    let soak = Arc::new(Soak {
        coordinators: (0..cluster.coordinators()).map(|i| cluster.url(i).to_owned()).collect(),
        ended: AtomicBool::new(false),
        statements: AtomicUsize::new(0),
        unanswered: AtomicUsize::new(0),
        files: AtomicUsize::new(0),
    });
    let stage = format!("CREATE STAGE s URL = 'fs://{}/' FILE_FORMAT = (TYPE = CSV)", folder.display());
    for sql in [
        stage.as_str(),
        "CREATE TABLE written (file BIGINT, row BIGINT) DATA_RETENTION_NUM_SNAPSHOTS_TO_KEEP = 100",
        "CREATE TABLE loaded (file BIGINT, row BIGINT, payload STRING) DATA_RETENTION_NUM_SNAPSHOTS_TO_KEEP = 100",
        "CREATE TABLE changes (file BIGINT, row BIGINT, times INT)",
        "CREATE TABLE shown (file BIGINT, row BIGINT)",
        "CREATE STREAM of_written ON TABLE written APPEND_ONLY = FALSE",
        "CREATE STREAM of_loaded ON TABLE loaded",
    ] {
        soak.insist(&mut random, sql).await;
    }

    const COPY: &str = "COPY INTO loaded FROM @s";
    const CHANGES: &str = "INSERT INTO changes SELECT file, row, \
                           CASE WHEN change$action = 'INSERT' THEN 1 ELSE -1 END FROM of_written";
    const SHOWN: &str = "INSERT INTO shown SELECT file, row FROM of_loaded";
    let mut another = || StdRng::seed_from_u64(random.random());
    let writers: Vec<_> =
        (0..WRITERS).map(|writer| tokio::spawn(soak.clone().write(writer, another()))).collect();
    let pause = Duration::from_millis(500);
    let others: Vec<BoxFuture<'static, ()>> = vec![
        Box::pin(soak.clone().bring_files(folder)),
        Box::pin(soak.clone().repeat(COPY, pause, another())),
        Box::pin(soak.clone().repeat(COPY, pause, another())),
        Box::pin(soak.clone().repeat(CHANGES, pause * 4, another())),
        Box::pin(soak.clone().repeat(SHOWN, pause * 4, another())),
    ];
    let others: Vec<_> = others.into_iter().map(tokio::spawn).collect();
    kill(&mut cluster, &soak, seconds, &mut random).await;
    soak.ended.store(true, Ordering::Relaxed);
    let mut written = Rows::new(0);
    for rows in join_all(writers).await {
        written.take(rows.unwrap());
    }
    for other in join_all(others).await {
        other.unwrap();
    }

    // Work left by a killed client or coordinator must end before the final checks.
    cluster.ready().await;
    within(TIMEOUT, "jobs are still running", async || {
        let (leader, _) = cluster.leader().await;
        let request = ListJobsRequest { only_live: true, ..Default::default() };
        let jobs = cluster.client(leader).await.jobs().list_jobs(request).await.unwrap().into_inner().jobs;
        jobs.iter().all(|job| job.kind == "compact")
    })
    .await;
    for sql in [COPY, CHANGES, SHOWN] {
        soak.insist(&mut random, sql).await;
    }
    let (leader, _) = cluster.leader().await;
    let oracle = Oracle::new(cluster.url(leader));
    let files = soak.files.load(Ordering::Relaxed);
    oracle.assert_exactly_once("loaded", files, ROWS_A_FILE).await;
    oracle.assert_exactly_once("shown", files, ROWS_A_FILE).await;
    let found = oracle.numbered_rows("written").await;
    written.check(&found);
    if let Ok(python) = std::env::var("STEVEDORE_SOAK_PYTHON") {
        for table in ["written", "loaded", "shown"] {
            let location = format!("SELECT metadata_location FROM system.tables WHERE name = '{table}'");
            let read = read_by_pyiceberg(&python, &soak.insist(&mut random, &location).await[0][0]).await;
            assert!(read == oracle.numbered_rows(table).await, "PyIceberg finds other rows in '{table}'");
            println!("PyIceberg finds the same {} rows in '{table}'", read.len());
        }
    }

    // Replaying the stream's changes in order must reproduce the table.
    let sums = "SELECT file, row, sum(times) FROM changes GROUP BY file, row HAVING sum(times) <> 0";
    let sums: BTreeMap<(i64, i64), usize> = soak
        .insist(&mut random, sums)
        .await
        .iter()
        .map(|sum| ((sum[0].parse().unwrap(), sum[1].parse().unwrap()), sum[2].parse().unwrap()))
        .collect();
    assert_eq!(sums.len(), found.len());
    assert!(sums == found, "the stream showed other changes than there were");

    within(TIMEOUT, "a table has many files", async || {
        let files = "SELECT max(files) FROM system.table_health";
        let files = soak.insist(&mut StdRng::seed_from_u64(1), files).await;
        files[0][0].parse::<i64>().unwrap() < FEW_FILES
    })
    .await;
    println!(
        "{} rows written, {} files loaded, {:?} on disk",
        found.len(),
        files,
        on_disk(cluster.warehouse())
    );
}

/// Counts the occurrences of each row.
async fn read_by_pyiceberg(python: &str, location: &str) -> BTreeMap<(i64, i64), usize> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("python/support/programs/numbered_rows.py");
    let output = tokio::process::Command::new(python).arg(script).arg(location).output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut rows = BTreeMap::new();
    for row in serde_json::from_slice::<Vec<(i64, i64)>>(&output.stdout).unwrap() {
        *rows.entry(row).or_default() += 1;
    }
    rows
}

async fn within<F: Future<Output = bool>>(patience: Duration, otherwise: &str, reached: impl Fn() -> F) {
    let started = Instant::now();
    while !reached().await {
        assert!(started.elapsed() < patience, "{otherwise} after {patience:?}");
        sleep(Duration::from_millis(500)).await;
    }
}
