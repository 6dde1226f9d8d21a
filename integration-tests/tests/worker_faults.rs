//! Worker faults: workers lost during bulk ingestion through any coordinator, workers whose reports are rejected or that the
//! coordinator considers dead, and callers that a worker rejects.

use std::sync::Arc;
use std::time::Duration;

use arrow::array::{ArrayRef, Int32Array, RecordBatch, StringArray};
use arrow_flight::error::FlightError;
use arrow_flight::flight_service_client::FlightServiceClient;
use arrow_flight::sql::client::FlightSqlServiceClient;
use arrow_flight::sql::{
    CommandStatementIngest, TableDefinitionOptions, TableExistsOption, TableNotExistOption,
};
use arrow_flight::{Criteria, FlightData, FlightDescriptor, Ticket};
use futures::StreamExt;
use prost::Message;
use stevedore::client::Client;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::cluster_jobs::has_ended;
use stevedore_integration_tests::oracle::Oracle;
use stevedore_integration_tests::{files, show, wait};
use stevedore_proto::v1;
use stevedore_proto::v1::worker_service_client::WorkerServiceClient;
use stevedore_proto::v1::{JobPhase, coordinator_message, worker_message};
use stevedore_types::feature_level::KNOWN_LEVEL;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request};

/// Rows per batch.
const ROWS: usize = 1_000;
const TABLE: &str = "CREATE TABLE t (file INT, row INT, payload STRING)";
const TIMEOUT: Duration = Duration::from_secs(90);

async fn run(client: &Client, sql: &str) -> Vec<Vec<String>> {
    show::rows(&client.query(sql).await.unwrap_or_else(|error| panic!("{error}\n{sql}")))
}

/// A batch with the same rows as the numbered file `file`.
fn batch(file: usize) -> RecordBatch {
    let files: ArrayRef = Arc::new(Int32Array::from(vec![file as i32; ROWS]));
    let rows: ArrayRef = Arc::new(Int32Array::from_iter_values(0..ROWS as i32));
    let payloads = (0..ROWS).map(|row| format!("payload of row {row} of file {file}"));
    let payloads: ArrayRef = Arc::new(StringArray::from_iter_values(payloads));
    RecordBatch::try_from_iter([("file", files), ("row", rows), ("payload", payloads)]).unwrap()
}

fn command(
    table: &str,
    if_missing: TableNotExistOption,
    if_there: TableExistsOption,
) -> CommandStatementIngest {
    let options = TableDefinitionOptions { if_not_exist: if_missing.into(), if_exists: if_there.into() };
    CommandStatementIngest {
        table_definition_options: Some(options),
        table: table.to_owned(),
        ..CommandStatementIngest::default()
    }
}

fn appending() -> CommandStatementIngest {
    command("t", TableNotExistOption::Fail, TableExistsOption::Append)
}

async fn sender(cluster: &Cluster, coordinator: usize) -> FlightSqlServiceClient<Channel> {
    let channel =
        Endpoint::from_shared(cluster.url(coordinator).to_owned()).unwrap().connect().await.unwrap();
    let mut client = FlightSqlServiceClient::new(channel);
    client.handshake("somebody", "anything").await.unwrap();
    client
}

async fn ingest_all(
    cluster: &Cluster,
    coordinator: usize,
    command: CommandStatementIngest,
    batches: std::ops::Range<usize>,
) -> Result<i64, String> {
    let rows = futures::stream::iter(batches.map(|number| Ok(batch(number))));
    let mut sender = sender(cluster, coordinator).await;
    sender.execute_ingest(command, rows).await.map_err(|error| error.to_string())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_coordinator_takes_rows_to_be_ingested() {
    let cluster = Cluster::start(ClusterConfig::default()).await;
    let (leader, _) = cluster.leader().await;
    run(&cluster.client(leader).await, TABLE).await;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    for (turn, coordinator) in followers.into_iter().chain([leader]).enumerate() {
        let rows = ingest_all(&cluster, coordinator, appending(), turn * 10..turn * 10 + 10).await;
        assert_eq!(rows, Ok(10 * ROWS as i64));
        // Once the client has the response, the rows are visible through any coordinator.
        let counted = run(&cluster.client(coordinator).await, "SELECT count(*) FROM t").await;
        assert_eq!(counted, [[((turn + 1) * 10 * ROWS).to_string()]]);
    }
    Oracle::new(cluster.url(leader)).assert_exactly_once("t", 30, ROWS).await;
    let create = command("made", TableNotExistOption::Create, TableExistsOption::Fail);
    assert_eq!(ingest_all(&cluster, followers[0], create.clone(), 0..3).await, Ok(3 * ROWS as i64));
    Oracle::new(cluster.url(leader)).assert_exactly_once("made", 3, ROWS).await;
    let error = ingest_all(&cluster, followers[1], create, 0..3).await.unwrap_err();
    assert!(error.contains("already exists"), "{error}");
}

/// A client in the middle of sending.
struct Sending {
    batches: mpsc::Sender<Result<RecordBatch, FlightError>>,
    answer: JoinHandle<Result<i64, FlightError>>,
}

impl Sending {
    async fn start(cluster: &Cluster, coordinator: usize) -> Self {
        let (batches, rows) = mpsc::channel(1);
        let mut sender = sender(cluster, coordinator).await;
        let rows = ReceiverStream::new(rows);
        let answer = tokio::spawn(async move { sender.execute_ingest(appending(), rows).await });
        Self { batches, answer }
    }

    async fn send(&self, batches: std::ops::Range<usize>) {
        for number in batches {
            // A call that has ended accepts no more batches.
            if self.batches.send(Ok(batch(number))).await.is_err() {
                return;
            }
        }
    }

    async fn answer(self) -> Result<i64, String> {
        drop(self.batches);
        let answer = timeout(TIMEOUT, self.answer).await.expect("the client is answered").unwrap();
        answer.map_err(|error| error.to_string())
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_worker_that_is_killed_while_it_takes_rows_loads_all_of_them_or_none() {
    const BATCHES: usize = 40;
    let mut cluster = Cluster::start(ClusterConfig::default()).await;
    let (leader, _) = cluster.leader().await;
    let client = cluster.client(leader).await;
    run(&client, TABLE).await;
    let mut loaded = 0;
    // Kill the worker before the first row, midway, and after all rows are sent.
    for (turn, sent_before) in [0, BATCHES / 2, BATCHES].into_iter().enumerate() {
        let coordinator = (leader + turn) % 3;
        let first = loaded * BATCHES;
        let sending = Sending::start(&cluster, coordinator).await;
        // The first message includes the schema.
        sending.send(first..first + 1).await;
        let busy = cluster.busy_worker().await;
        sending.send(first + 1..first + sent_before.max(1)).await;
        cluster.kill_worker(busy);
        sending.send(first + sent_before.max(1)..first + BATCHES).await;
        let answer = sending.answer().await;
        let counted = run(&client, "SELECT count(*) FROM t").await;
        match &answer {
            Ok(rows) => {
                assert_eq!(*rows as usize, BATCHES * ROWS);
                loaded += 1;
            }
            Err(error) => assert!(error.contains("nothing was loaded; send them again"), "{error}"),
        }
        assert_eq!(counted, [[(loaded * BATCHES * ROWS).to_string()]], "{answer:?}");
        assert!(turn == 2 || answer.is_err(), "rows were sent to a worker that was dead");
        // Resend the rows to the remaining worker, unless they were acknowledged, so that none is duplicated.
        if answer.is_err() {
            let again = ingest_all(&cluster, coordinator, appending(), first..first + BATCHES).await;
            assert_eq!(again, Ok((BATCHES * ROWS) as i64));
            loaded += 1;
        }
        Oracle::new(cluster.url(leader)).assert_exactly_once("t", loaded * BATCHES, ROWS).await;
        cluster.restart_worker(busy);
        cluster.ready().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_worker_takes_calls_of_its_own_cluster_only() {
    let config = ClusterConfig { coordinators: 1, workers: 1, ..ClusterConfig::default() };
    let cluster = Cluster::start(config).await;
    let channel = Endpoint::from_shared(cluster.worker_url(0).to_owned()).unwrap().connect().await.unwrap();
    let query = v1::QuerySpec { sql: "SELECT 1 AS a".into(), ..v1::QuerySpec::default() }.encode_to_vec();
    for guess in [None, Some("Bearer "), Some("Bearer 0123456789abcdef"), Some("Basic c29tZWJvZHk6")] {
        let mut worker = FlightServiceClient::with_interceptor(channel.clone(), |mut call: Request<()>| {
            if let Some(guess) = guess {
                call.metadata_mut().insert("authorization", guess.parse().unwrap());
            }
            Ok(call)
        });
        let put =
            FlightData { flight_descriptor: Some(FlightDescriptor::new_cmd("x")), ..Default::default() };
        let refused = [
            worker.do_get(Ticket::new(query.clone())).await.map(drop),
            worker.get_flight_info(FlightDescriptor::new_cmd(query.clone())).await.map(drop),
            worker.do_put(futures::stream::iter([put])).await.map(drop),
            worker.list_flights(Criteria::default()).await.map(drop),
        ];
        for refused in refused {
            let status = refused.unwrap_err();
            assert_eq!(status.code(), Code::PermissionDenied, "{status:?}");
            assert!(
                status.message().contains("only from the coordinators and workers of its cluster"),
                "{status:?}"
            );
        }
    }
    assert_eq!(run(&cluster.client(0).await, "SELECT 1 AS a").await, [["1"]]);
}

/// A fake worker driven by the test.
struct Played {
    outbox: mpsc::Sender<v1::WorkerMessage>,
    inbox: tonic::Streaming<v1::CoordinatorMessage>,
    signs_of_life: JoinHandle<()>,
}

impl Drop for Played {
    fn drop(&mut self) {
        self.signs_of_life.abort();
    }
}

impl Played {
    async fn register(cluster: &Cluster) -> Self {
        let channel =
            Endpoint::from_shared(cluster.cluster_url(0).to_owned()).unwrap().connect().await.unwrap();
        let (outbox, messages) = mpsc::channel(8);
        let register = v1::Register {
            worker_id: "played".into(),
            incarnation: "once".into(),
            flight_address: "http://127.0.0.1:1".into(),
            version: "test".into(),
            cores: 1,
            memory_budget: 1 << 30,
            slots: 1,
            feature_level: KNOWN_LEVEL,
            ..Default::default()
        };
        let message = Some(worker_message::Message::Register(register));
        outbox.send(v1::WorkerMessage { message }).await.unwrap();
        let session = WorkerServiceClient::new(channel).session(ReceiverStream::new(messages)).await.unwrap();
        let outbox_of_signs = outbox.clone();
        let signs_of_life = tokio::spawn(async move {
            let progress = || worker_message::Message::Progress(v1::SliceProgress::default());
            while outbox_of_signs.send(v1::WorkerMessage { message: Some(progress()) }).await.is_ok() {
                sleep(Duration::from_millis(200)).await;
            }
        });
        Self { outbox, inbox: session.into_inner(), signs_of_life }
    }

    async fn next(&mut self) -> coordinator_message::Message {
        let message = timeout(TIMEOUT, self.inbox.next()).await.expect("the coordinator says something");
        message.unwrap().unwrap().message.unwrap()
    }

    /// Waits for the next slice assignment.
    async fn assigned(&mut self) -> v1::SliceRef {
        loop {
            if let coordinator_message::Message::Assign(spec) = self.next().await {
                return spec.slice.unwrap();
            }
        }
    }

    /// Sends a report and returns the error with which it is rejected.
    async fn refused(&mut self, report: v1::ReportChunk) -> v1::ErrorInfo {
        let slice = report.slice.clone();
        let message = Some(worker_message::Message::Report(report));
        self.outbox.send(v1::WorkerMessage { message }).await.unwrap();
        loop {
            if let coordinator_message::Message::ReportAnswer(answer) = self.next().await {
                assert_eq!((answer.slice, answer.accepted), (slice, false));
                return answer.refused.unwrap();
            }
        }
    }
}

async fn until_no_worker_is_registered(cluster: &Cluster) {
    wait::until("no worker is registered", || async { cluster.leader().await.1.workers.is_empty() }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_worker_that_speaks_after_its_lease_ran_out_is_made_to_register_again() {
    let config = ClusterConfig { coordinators: 1, workers: 0, ..ClusterConfig::default() };
    let cluster = Cluster::start(config).await;
    let mut worker = Played::register(&cluster).await;
    assert!(matches!(worker.next().await, coordinator_message::Message::Registered(_)));
    worker.signs_of_life.abort();
    until_no_worker_is_registered(&cluster).await;
    let message = Some(worker_message::Message::Heartbeat(v1::Heartbeat::default()));
    worker.outbox.send(v1::WorkerMessage { message }).await.unwrap();
    // A response would keep the worker in a session that gets no work.
    let answer = timeout(TIMEOUT, worker.inbox.message()).await.expect("the session ends");
    assert_eq!(answer.unwrap(), None);
}

/// A way to corrupt a report.
type Break = fn(&mut v1::ReportChunk);

/// A valid report for one file of two rows.
fn report(slice: &v1::SliceRef) -> v1::ReportChunk {
    let file = v1::FileReport {
        file: 0,
        outcome: v1::FileOutcome::Loaded.into(),
        rows: 2,
        lines: 2,
        ..v1::FileReport::default()
    };
    let totals = v1::SliceTotals {
        files: 1,
        rows: 2,
        data_files: 1,
        input_bytes: 9,
        output_bytes: 9,
        ..Default::default()
    };
    v1::ReportChunk {
        slice: Some(slice.clone()),
        sequence: 0,
        files: vec![file],
        data_files: vec!["{\"file_path\":\"none\"}".to_owned()],
        last: true,
        totals: Some(totals),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_report_that_cannot_be_recorded_is_a_failure_of_its_slice_and_ends_the_load_in_time() {
    let config = ClusterConfig { coordinators: 1, workers: 1, ..ClusterConfig::default() };
    let mut cluster = Cluster::start(config).await;
    let client = cluster.client(0).await;
    run(&client, TABLE).await;
    files::write(&cluster.files().join("in/0.csv"), files::numbered_csv(0, 2));
    let stage =
        format!("CREATE STAGE s URL = 'fs://{}/' FILE_FORMAT = (TYPE = CSV)", cluster.files().display());
    run(&client, &stage).await;
    cluster.kill_worker(0);
    until_no_worker_is_registered(&cluster).await;
    let mut worker = Played::register(&cluster).await;
    let job = cluster.submit(0, "COPY INTO t FROM @s/in/", "refused").await;

    let slice = worker.assigned().await;
    assert_eq!((slice.job_id.as_str(), slice.slice, slice.attempt), (job.as_str(), 0, 1));
    // A report for another attempt is stale, and does not fail the running attempt.
    for attempt in [0, 2] {
        let stale = v1::SliceRef { attempt, ..slice.clone() };
        let error = worker.refused(report(&stale)).await;
        assert!(error.message.contains("attempt"), "{error:?}");
    }
    // Send each invalid report in turn. Each one fails its attempt.
    let broken: [(&str, Break); 5] = [
        ("is not a JSON object", |report| report.data_files = vec!["{\"file_path\":".to_owned()]),
        ("is described in", |report| {
            report.data_files = vec![format!("{{\"file_path\":\"{}\"}}", "x".repeat(60 << 10))];
        }),
        ("the limit is 65536", |report| {
            report.data_files = vec![format!("{{\"file_path\":\"{}\"}}", "x".repeat(200 << 10))]
        }),
        ("are not the sums", |report| report.totals.as_mut().unwrap().rows = 3),
        ("no outcome", |report| report.files[0].outcome = 0),
    ];
    let mut slice = slice;
    for (number, (told, break_it)) in broken.into_iter().enumerate() {
        assert_eq!((slice.slice, slice.attempt as usize), (0, number + 1));
        let mut report = report(&slice);
        break_it(&mut report);
        let error = worker.refused(report).await;
        assert!(error.message.contains(told), "{error:?}");
        if number < 4 {
            slice = worker.assigned().await;
        }
    }
    // The fifth failure of a single-file slice fails the load.
    let ended = cluster.find_job_until("refused", TIMEOUT, "ended", has_ended).await;
    assert_eq!(ended.phase(), JobPhase::Aborted, "{ended:?}");
    let error = ended.error.unwrap();
    assert!(error.message.contains("no outcome"), "{error:?}");
    assert_eq!(run(&client, "SHOW TABLES").await.len(), 1);

    // The load's claims are released.
    drop(worker);
    until_no_worker_is_registered(&cluster).await;
    cluster.restart_worker(0);
    cluster.ready().await;
    assert_eq!(run(&client, "COPY INTO t FROM @s/in/").await.len(), 1);
    Oracle::new(cluster.url(0)).assert_exactly_once("t", 1, 2).await;
}

/// A worker with an unusable disk gets work only if no other worker can take it, and failures there state the cause.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn work_that_needs_a_disk_goes_to_workers_that_have_one() {
    const SPILLS: &str = "SELECT count(*) FROM (SELECT p, row_number() OVER (ORDER BY k) AS n FROM \
        (SELECT number % 997 AS k, repeat(number::STRING, 200) AS p FROM numbers(200000))) WHERE length(p) > n * 0";
    let mut cluster = Cluster::start(ClusterConfig { coordinators: 1, ..ClusterConfig::default() }).await;
    let client = cluster.client(0).await;
    run(&client, TABLE).await;
    let folder = cluster.worker_folder(0);
    std::fs::remove_dir_all(&folder).unwrap();
    std::fs::write(&folder, "in the way").unwrap();
    let troubles = "SELECT id FROM system.workers WHERE trouble LIKE '%cannot use spill directory%' \
        AND disk_free IS NULL";
    timeout(TIMEOUT, async {
        while run(&client, troubles).await != [["worker-1"]] {
            sleep(Duration::from_millis(50)).await;
        }
    })
    .await
    .expect("the worker tells its trouble");
    // Two healthy workers would alternate.
    for _ in 0..3 {
        assert_eq!(run(&client, SPILLS).await, [["200000"]]);
    }

    cluster.kill_worker(1);
    // Work that needs no disk still runs.
    run(&client, "INSERT INTO t VALUES (1, 1, 'x')").await;
    let error = client.query(SPILLS).await.unwrap_err().to_string();
    assert!(error.contains("worker 'worker-1'") && error.contains(folder.to_str().unwrap()), "{error}");
    assert!(error.contains("set the worker's data_dir"), "{error}");
}
