//! Loads many files while processes are killed repeatedly, at points chosen by a seed. The load must finish once, with every
//! row in the table once, a ledger that matches the table, and no leftover files.
//!
//! The default is two listing pages and a few kills, to keep the test short. `STEVEDORE_KILL_FILES=100000 STEVEDORE_KILLS=20
//! cargo test --workspace --test integration random_kills:: -- --ignored --nocapture` runs the full size and prints
//! measurements. `STEVEDORE_SEED` changes the random choices.
//!
//! Kill points are counted in requests to the bucket (listing pages, reads and deletions), from the first to about the last.
//! The bucket blocks the next request until the kill is done, so a load cannot outrun its kills. The delay before the kill is
//! random too, and work in progress continues during it: reports, their acceptance, and the commit.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use stevedore::client::Client;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::cluster_jobs::has_ended;
use stevedore_integration_tests::files::numbered_csv;
use stevedore_integration_tests::large_bucket::{LargeBucket, key};
use stevedore_integration_tests::oracle::Oracle;
use stevedore_integration_tests::settings::{is_full, number, seed};
use stevedore_integration_tests::show;
use stevedore_proto::v1::JobPhase;
use tokio::time::sleep;

const ROWS: usize = 2;
/// How long the load may take to resume after a kill.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Extra time per thousand files, because all files are listed and claimed before the first is read.
const TIMEOUT_PER_THOUSAND: Duration = Duration::from_secs(1);
/// How long the load may take to finish after the last kill.
const FINAL_TIMEOUT: Duration = Duration::from_secs(900);
/// The maximum number of files that one statement may read from the load history.
const MAX_HISTORY: usize = 100_000;
/// Every nth file has an invalid row.
const BAD_EVERY: usize = 50;

fn is_bad(file: usize) -> bool {
    file % BAD_EVERY == 7
}

async fn run(client: &Client, sql: &str) -> Vec<Vec<String>> {
    show::rows(&client.query(sql).await.unwrap_or_else(|error| panic!("{error}\n{sql}")))
}

/// Kills randomly chosen processes and restarts them after a delay. Returns a description of the kill.
async fn kill(cluster: &mut Cluster, random: &mut StdRng) -> String {
    let what = match random.random_range(0..10) {
        0..4 => {
            let (leader, _) = cluster.leader().await;
            cluster.kill_coordinator(leader);
            format!("leader {leader}")
        }
        4..8 => {
            let worker = random.random_range(0..cluster.workers());
            cluster.kill_worker(worker);
            format!("worker {worker}")
        }
        8 => {
            let (leader, _) = cluster.leader().await;
            let worker = random.random_range(0..cluster.workers());
            cluster.kill_coordinator(leader);
            cluster.kill_worker(worker);
            format!("leader {leader} and worker {worker}")
        }
        _ => {
            cluster.kill_all();
            "everything".to_owned()
        }
    };
    let pause = random.random_range(0..1_500);
    sleep(Duration::from_millis(pause)).await;
    cluster.restart_all();
    format!("{what}, back after {pause} ms")
}

fn parquet_files(folder: &Path, found: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(folder).into_iter().flatten() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            parquet_files(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "parquet") {
            found.insert(path.file_name().unwrap().to_str().unwrap().to_owned());
        }
    }
}

/// Loads the bucket while killing processes, and checks the result. With `purge`, some files are invalid and skipped, and
/// loaded files are deleted.
async fn load_under_kills(purge: bool) {
    let files = number("STEVEDORE_KILL_FILES", if is_full() { 3_000 } else { 1_200 }) as usize;
    let kills = number("STEVEDORE_KILLS", 4) as usize;
    let seed = seed();
    println!("{files} files, {kills} kills, purge {purge}");
    let mut random = StdRng::seed_from_u64(seed);
    let content = move |file: usize| match purge && is_bad(file) {
        true => format!("{}no number,0,x\n", numbered_csv(file, ROWS)),
        false => numbered_csv(file, ROWS),
    };
    let bucket = LargeBucket::start_with(files, content).await;
    // At most a few hundred slices.
    let slice_bytes = (files as u64 * 60 / 200).max(2_000);
    let mut cluster = Cluster::start(ClusterConfig { slice_bytes, ..ClusterConfig::default() }).await;
    let (leader, _) = cluster.leader().await;
    let client = cluster.client(leader).await;
    run(&client, "CREATE TABLE t (file INT, row INT, payload STRING) AUTO_OPTIMIZE = FALSE").await;
    run(&client, &bucket.create_stage("s")).await;

    // Each file takes one read, plus a lookup and a deletion if it is purged. A listing page has a thousand files.
    let requests = files * if purge { 3 } else { 1 } + files / 1_000;
    let mut points: Vec<usize> = (0..kills).map(|_| random.random_range(0..requests * 9 / 10)).collect();
    points.sort_unstable();
    let copy = if purge {
        "COPY INTO t FROM @s/in/ ON_ERROR = SKIP_FILE PURGE = TRUE"
    } else {
        "COPY INTO t FROM @s/in/"
    };
    let started = Instant::now();
    let (mut passed, mut killed) = (0, 0);
    bucket.pass_only(points.first().copied().unwrap_or(usize::MAX));
    let job = cluster.submit((leader + 1) % 3, copy, "kills").await;
    for (place, point) in points.iter().enumerate() {
        // Requests repeated after a kill count too, so the last kill points come before the end.
        if place > 0 {
            bucket.pass_only(point - passed);
        }
        passed = *point;
        let patience = TIMEOUT + TIMEOUT_PER_THOUSAND * (files as u32 / 1_000);
        assert!(bucket.wait_until_held(patience).await, "the load stands still before request {point}");
        sleep(Duration::from_millis(random.random_range(0..400))).await;
        let phase = cluster.find_job("kills").await.map(|job| job.phase());
        let what = kill(&mut cluster, &mut random).await;
        killed += 1;
        println!("{:6.1} s, request {point} ({phase:?}): {what}", started.elapsed().as_secs_f64());
    }
    bucket.pass_all();
    let patience = FINAL_TIMEOUT + TIMEOUT_PER_THOUSAND * (files as u32 / 1_000) * 2;
    let ended = cluster.find_job_until("kills", patience, "ended", has_ended).await;
    let took = started.elapsed();
    assert_eq!((ended.job_id.as_str(), ended.phase()), (job.as_str(), JobPhase::Committed), "{ended:?}");
    println!("{files} files, {killed} kills, {} requests: {:.1} s", bucket.requests(), took.as_secs_f64());

    let good: Vec<usize> = (0..files).filter(|file| !purge || !is_bad(*file)).collect();
    assert_eq!(ended.rows_loaded, (good.len() * ROWS) as u64);
    cluster.ready().await;
    let (leader, _) = cluster.leader().await;
    let client = cluster.client(leader).await;

    // An independent reader finds every row of every valid file once.
    let oracle = Oracle::new(cluster.url(leader));
    let found = oracle.numbered_rows("t").await;
    let doubled = found.iter().filter(|(_, times)| **times > 1).count();
    let missing = good
        .iter()
        .flat_map(|file| (0..ROWS).map(move |row| (*file as i64, row as i64)))
        .filter(|at| !found.contains_key(at));
    assert_eq!((doubled, missing.count(), found.len()), (0, 0, good.len() * ROWS));

    // The ledger has the same files, each once, with the same row counts. One statement can read only part of a large ledger.
    let history = "SELECT count(*), count(DISTINCT file_name), sum(rows_loaded) FROM copy_history('t')
                   WHERE status = 'loaded'";
    let counted = good.len().to_string();
    if files <= MAX_HISTORY {
        let rows = (good.len() * ROWS).to_string();
        assert_eq!(run(&client, history).await, [[counted.clone(), counted, rows]]);
    }

    // Exactly the loaded files were deleted.
    if purge {
        assert_eq!(bucket.deleted(), good);
    } else {
        assert!(bucket.deleted().is_empty());
        assert!(run(&client, copy).await.is_empty(), "a repeated COPY loads nothing");
    }
    let left_out =
        run(&client, &format!("SELECT count(*) FROM list_stage(location => '@s/{}')", key(7))).await;
    assert_eq!(left_out, [["1"]]);

    // Files written by lost attempts are swept.
    let wanted: BTreeSet<String> = oracle
        .data_files("t")
        .await
        .iter()
        .map(|path| path.file_name().unwrap().to_str().unwrap().to_owned())
        .collect();
    let start = Instant::now();
    loop {
        let mut there = BTreeSet::new();
        parquet_files(cluster.warehouse(), &mut there);
        if there == wanted {
            break;
        }
        assert!(start.elapsed() < TIMEOUT, "{} data files, {} of the table", there.len(), wanted.len());
        sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_load_that_is_killed_again_and_again_ends_exactly_once() {
    load_under_kills(false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_load_that_is_killed_again_and_again_purges_exactly_what_it_loaded() {
    load_under_kills(true).await;
}
