//! What a COPY costs the coordinator, with simulated workers that report every file as loaded without reading it.
//!
//! The default is small. `STEVEDORE_SCALE=1000,1000000 cargo test --release --workspace --test integration coordinator_scale:: --
//! --ignored --nocapture` runs 1,000 workers and a million files. `STEVEDORE_SCALE_BIN` names another binary to measure.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::cluster_jobs::has_ended;
use stevedore_integration_tests::large_bucket::LargeBucket;
use stevedore_proto::v1::coordinator_message::Message as FromCoordinator;
use stevedore_proto::v1::worker_message::Message as ToCoordinator;
use stevedore_proto::v1::worker_service_client::WorkerServiceClient;
use stevedore_proto::{MAX_MESSAGE_BYTES, v1};
use stevedore_types::feature_level::KNOWN_LEVEL;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;

/// As many as a real worker reports at a time.
const FILES_A_CHUNK: usize = 500;

/// The chunks of a report of one row per file, last first. The data file that it names does not exist.
fn report(spec: v1::SliceSpec) -> Vec<v1::ReportChunk> {
    let Some(v1::slice_spec::Source::Copy(copy)) = spec.source else { panic!("not a COPY") };
    let (tasks, slice) = (copy.scan.unwrap().files, spec.slice.unwrap());
    let outcome = v1::FileOutcome::Loaded.into();
    let loaded = |task: &v1::FileTask| v1::FileReport {
        file: task.file,
        outcome,
        rows: 1,
        lines: 1,
        ..Default::default()
    };
    let chunk = |(tasks, sequence): (&[v1::FileTask], u32)| v1::ReportChunk {
        slice: Some(slice.clone()),
        sequence,
        files: tasks.iter().map(loaded).collect(),
        ..Default::default()
    };
    let mut chunks: Vec<_> = tasks.chunks(FILES_A_CHUNK).zip(0..).map(chunk).collect();
    let (files, last) = (tasks.len() as u64, chunks.last_mut().unwrap());
    let path = format!("{}/{}-{}.parquet", spec.target.unwrap().data_location, slice.job_id, slice.slice);
    let data_file = serde_json::json!({
        "content": 0, "file_path": path, "file_format": "PARQUET", "partition": {}, "record_count": files,
        "file_size_in_bytes": 1,
    });
    (last.last, last.data_files) = (true, vec![data_file.to_string()]);
    last.totals = Some(v1::SliceTotals { files, rows: files, data_files: 1, ..Default::default() });
    chunks.reverse();
    chunks
}

/// Adds the addresses of the helpers that it is given to `helpers`.
async fn simulate_worker(url: String, number: usize, helpers: Arc<Mutex<BTreeSet<String>>>) {
    let (outbox, messages) = mpsc::channel(16);
    let send = async |message| outbox.send(v1::WorkerMessage { message: Some(message) }).await.unwrap();
    let register = v1::Register {
        worker_id: format!("simulated-{number}"),
        incarnation: "1".into(),
        flight_address: format!("http://127.0.0.1:1/{number}"),
        cores: 1,
        slots: 1,
        feature_level: KNOWN_LEVEL,
        ..Default::default()
    };
    send(ToCoordinator::Register(register)).await;
    let mut client =
        WorkerServiceClient::connect(url).await.unwrap().max_decoding_message_size(MAX_MESSAGE_BYTES);
    let mut inbox = client.session(ReceiverStream::new(messages)).await.unwrap().into_inner();
    let mut heartbeat = tokio::time::interval(Duration::from_secs(1));
    let (mut running, mut chunks) = (Vec::new(), Vec::new());
    loop {
        let message = tokio::select! {
            _ = heartbeat.tick() => {
                send(ToCoordinator::Heartbeat(v1::Heartbeat { running: running.clone(), ..Default::default() })).await;
                continue;
            }
            message = inbox.message() => message.unwrap().and_then(|message| message.message).unwrap(),
        };
        match message {
            FromCoordinator::Assign(spec) => {
                let named = spec.lane.iter().flat_map(|lane| &lane.helpers);
                helpers.lock().unwrap().extend(named.map(|helper| helper.address.clone()));
                running.extend(spec.slice.clone());
                // The next slice can arrive before the answer to the last chunk, and then waits for it.
                chunks.splice(..0, report(spec));
                if running.len() > 1 {
                    continue;
                }
            }
            FromCoordinator::ReportAnswer(answer) => {
                assert!(answer.accepted, "{:?}", answer.refused);
                running.retain(|slice| chunks.iter().any(|chunk| chunk.slice.as_ref() == Some(slice)));
            }
            _ => continue,
        }
        if let Some(chunk) = chunks.pop() {
            send(ToCoordinator::Report(chunk)).await;
        }
    }
}

async fn proposed_bytes(cluster: &Cluster) -> f64 {
    let (_, metrics) = cluster.coordinator_http(0, "/metrics").await.unwrap();
    let value = metrics.lines().find_map(|line| line.strip_prefix("stevedore_raft_proposed_bytes_total "));
    value.unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn what_a_load_of_very_many_files_on_very_many_workers_costs() {
    let scale = std::env::var("STEVEDORE_SCALE").unwrap_or_else(|_| "20,20000".to_owned());
    let (workers, files) = scale.split_once(',').expect("workers,files");
    let (workers, files): (usize, usize) = (workers.parse().unwrap(), files.parse().unwrap());
    let patience = Duration::from_secs(120 + files as u64 / 1_000);
    let bucket = LargeBucket::start(files, 1).await;
    let config = ClusterConfig {
        coordinators: 1,
        workers: 0,
        slice_bytes: 128 << 20,
        lease_ms: 10_000,
        http: true,
        binary: std::env::var_os("STEVEDORE_SCALE_BIN").map(Into::into),
        ..ClusterConfig::default()
    };
    let cluster = Cluster::start(config).await;
    let (mut simulated, helpers) = (JoinSet::new(), Arc::<Mutex<BTreeSet<String>>>::default());
    for number in 0..workers {
        simulated.spawn(simulate_worker(cluster.cluster_url(0).to_owned(), number, helpers.clone()));
    }
    let load = async {
        while cluster.leader().await.1.workers.len() < workers {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let client = cluster.client(0).await;
        client.query("CREATE TABLE t (file INT, row INT, payload STRING)").await.unwrap();
        client.query(&bucket.create_stage("s")).await.unwrap();
        let (before, started) = (proposed_bytes(&cluster).await, Instant::now());
        cluster.submit(0, "COPY INTO t FROM @s/in/", "all").await;
        let mut seconds = Vec::new();
        for phase in [v1::JobPhase::Claiming, v1::JobPhase::Running] {
            cluster.find_job_until("all", patience, "further", |job| job.phase() > phase).await;
            seconds.push(started.elapsed().as_secs_f64());
        }
        let job = cluster.find_job_until("all", patience, "ended", has_ended).await;
        let (all, logged) = (started.elapsed().as_secs_f64(), proposed_bytes(&cluster).await - before);
        assert_eq!((job.phase(), job.rows_loaded), (v1::JobPhase::Committed, files as u64), "{job:?}");
        println!(
            "{workers} workers, {files} files: {:.0} files/s; claiming {:.1} s, running {:.1} s, committing {:.1} s; \
             {:.0} Raft bytes per file; peak memory {} MiB",
            files as f64 / all,
            seconds[0],
            seconds[1] - seconds[0],
            all - seconds[1],
            logged / files as f64,
            cluster.coordinator(0).peak_memory() >> 20,
        );
    };
    tokio::select! {
        loaded = tokio::time::timeout(3 * patience, load) => loaded.expect("the load ends"),
        ended = simulated.join_next() => panic!("a simulated worker ended: {ended:?}"),
    }
    // Lanes of 16,384 files are fewer than the workers, so the others are named as helpers.
    let named = helpers.lock().unwrap().len();
    assert!(named >= workers / 4, "{named} helpers");
}
