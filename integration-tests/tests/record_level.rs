//! Records what a version writes into the replicated log and state, for `coordinator/state/tests/released_logs.rs`.
//!
//! ```sh
//! STEVEDORE_RELEASED=/path/to/stevedore cargo test --workspace --test integration record_level:: -- --ignored
//! ```
//!
//! It upgrades a cluster of the latest release, runs the workload below, stops it, and writes `released_logs/level-<n>.zst`
//! for the open feature level. It refuses to replace the log of a released level. Add statements that use a new command or
//! field at the end of the workload.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::Router;
use axum::http::StatusCode;
use stevedore::client::Client;
use stevedore::load::{self, Load};
use stevedore_api::flight_sql::FixRequest;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig, TIMEOUT};
use stevedore_integration_tests::cluster_jobs::has_ended;
use stevedore_integration_tests::objectstore::listen;
use stevedore_integration_tests::{files, show, wait};
use stevedore_proto::v1::{CancelJobRequest, Job, JobPhase, SubmitJobRequest};
use stevedore_raft::log_store::{LogStore, SledLogStore};
use stevedore_raft::state_store::StateStore;
use stevedore_state::command::Envelope;
use stevedore_state::level::feature_level;
use stevedore_state::view::ReadView;
use stevedore_types::feature_level::RELEASED_LEVEL;
use stevedore_types::file_format::FormatKind;
use stevedore_types::file_identity::OnChange;
use stevedore_types::secret::Secret;

use crate::upgrade::released;

/// The setting for a coordinator that keeps no job history.
const FORGETS: &str = "job_history_days = 0";

/// The latest release runs these, so that raising the level has something to migrate.
const BEFORE_UPGRADE: [&str; 7] = [
    "CREATE TABLE old_plain (id BIGINT, row INT, text VARCHAR)",
    "CREATE TABLE old_evolving (id INT) ENABLE_SCHEMA_EVOLUTION = TRUE",
    "CREATE TABLE old_limited (id INT) STRICT = TRUE ENABLE_SCHEMA_EVOLUTION = TRUE EVOLUTION_REWRITE_LIMIT = 1000",
    "CREATE TABLE old_second (id INT) EDITION = 2",
    "CREATE TABLE old_dropped (id INT) ENABLE_SCHEMA_EVOLUTION = TRUE",
    "DROP TABLE old_dropped",
    "CREATE TASK old_task AS INSERT INTO old_second VALUES (1)",
];

/// One statement per line; `{F}` is the directory of the files. Statements prefixed with `!` must fail, and those with `?` may
/// fail. `wait` lets tasks run.
const WORKLOAD: &str = "
CREATE DATABASE shop
CREATE DATABASE IF NOT EXISTS shop
! CREATE DATABASE shop
CREATE DATABASE passing
CREATE TABLE passing.t (a INT)
DROP DATABASE passing
! DROP DATABASE passing
CREATE CONNECTION lake STORAGE_TYPE = 's3' ENDPOINT_URL = 'https://s3.example.com' ACCESS_KEY_ID = 'AKEXAMPLE' SECRET_ACCESS_KEY = 'example-secret'
CREATE CONNECTION other STORAGE_TYPE = 's3' ENDPOINT_URL = 'https://s3.example.com' ACCESS_KEY_ID = 'AKEXAMPLE' SECRET_ACCESS_KEY = 'example-secret'
CREATE STAGE far URL = 's3://bucket/raw/' CONNECTION = (CONNECTION_NAME = 'lake') FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1) COPY_OPTIONS = (ON_ERROR = continue PURGE = true) COMMENT = 'what came in'
! DROP CONNECTION lake
ALTER STAGE far SET FILE_FORMAT = (TYPE = NDJSON) COMMENT = 'lines'
ALTER STAGE far SET CONNECTION = (CONNECTION_NAME = 'other') COPY_OPTIONS = (FORCE = true)
ALTER STAGE far UNSET FILE_FORMAT
DROP STAGE far
DROP CONNECTION other
CREATE STAGE kept FILE_FORMAT = (TYPE = NDJSON)
CREATE STAGE passing
DROP STAGE passing
CREATE STAGE raw URL = 'fs://{F}/' FILE_FORMAT = (TYPE = CSV)
CREATE FILE FORMAT pipes TYPE = CSV FIELD_DELIMITER = '|' NULL_DISPLAY = 'none'
CREATE FILE FORMAT passing TYPE = PARQUET
DROP FILE FORMAT passing
CREATE TABLE shop.orders (id BIGINT NOT NULL COMMENT 'from the shop', row INT, payload VARCHAR DEFAULT 'none') COMMENT = 'all orders'
COPY INTO shop.orders FROM @raw/numbered/
COPY INTO shop.orders FROM @raw/numbered/
COPY INTO shop.orders FROM @raw/numbered/ FORCE = TRUE MAX_FILES = 2
COPY INTO shop.orders FROM @raw/many/ MAX_FILES = 1
! COPY INTO shop.orders FROM @raw/bad/
COPY INTO shop.orders FROM @raw/bad/ ON_ERROR = CONTINUE
COPY INTO shop.orders FROM @raw/skipped/ ON_ERROR = SKIP_FILE
COPY INTO shop.orders FROM @raw/purged/ PURGE = TRUE
CREATE TABLE evolving (id INT) ENABLE_SCHEMA_EVOLUTION = true
COPY INTO evolving FROM @raw/nd/ FILE_FORMAT = (TYPE = NDJSON)
ALTER TABLE shop.orders ADD COLUMN level INT DEFAULT 7
ALTER TABLE shop.orders RENAME COLUMN payload TO text
ALTER TABLE shop.orders SET OPTIONS (target_file_size = 1048576)
RENAME TABLE shop.orders TO shop.all_orders
INSERT INTO shop.all_orders (id) VALUES (4)
TRUNCATE TABLE shop.all_orders
COPY INTO shop.all_orders (id, row, text) FROM @raw/numbered/ MAX_FILES = 2
COPY INTO shop.all_orders (id, row, text) FROM @raw/numbered/ MAX_FILES = 2
COPY INTO shop.all_orders (id, row, text) FROM (SELECT $1, $2, $3 FROM @raw/numbered/)
DROP TABLE shop.all_orders
UNDROP TABLE shop.all_orders
CREATE TABLE scrap (id INT)
DROP TABLE scrap
VACUUM DROP TABLE scrap
CREATE TABLE stock (id INT NOT NULL, item VARCHAR, qty INT DEFAULT 0)
INSERT INTO stock VALUES (1, 'bolt', 10), (2, 'nut', 5), (3, 'gear', 0)
CREATE STREAM stock_all ON TABLE stock APPEND_ONLY = false
CREATE STREAM stock_new ON TABLE stock
CREATE STREAM passing ON TABLE stock
DROP STREAM passing
UPDATE stock SET qty = qty + 1 WHERE id < 3
DELETE FROM stock WHERE id = 3
MERGE INTO stock USING (SELECT 2 AS id, 9 AS qty) s ON stock.id = s.id WHEN MATCHED THEN UPDATE SET qty = s.qty WHEN NOT MATCHED THEN INSERT (id, qty) VALUES (s.id, s.qty)
INSERT INTO stock VALUES (4, 'spring', 3)
CREATE TABLE collected AS SELECT id, item FROM stock_new
INSERT INTO collected SELECT id, item FROM stock_new
CONSUME STREAM stock_all
INSERT OVERWRITE stock SELECT * FROM stock WHERE id < 3
COPY INTO @kept/out/ FROM stock FILE_FORMAT = (TYPE = PARQUET)
BEGIN
INSERT INTO stock VALUES (5, 'in a transaction', 1)
INSERT INTO collected SELECT id, item FROM stock WHERE id = 5
COMMIT
BEGIN
DELETE FROM stock WHERE id = 5
ROLLBACK
BEGIN
! INSERT INTO stock SELECT id FROM nowhere
? COMMIT
? ROLLBACK
CREATE NOTIFICATION INTEGRATION hook TYPE = WEBHOOK ENABLED = FALSE WEBHOOK = (url = 'https://hooks.example.com/x', method = 'POST', authorization_header = 'Bearer example')
ALTER NOTIFICATION INTEGRATION hook SET COMMENT = 'nobody listens'
CREATE TASK quick SCHEDULE = 1 SECOND AS INSERT INTO collected VALUES (6, 'by a task')
CREATE TASK follower AFTER quick AS DELETE FROM collected WHERE id = 6
CREATE TASK failing ERROR_INTEGRATION = 'hook' SUSPEND_TASK_AFTER_NUM_FAILURES = 1 AS INSERT INTO nowhere VALUES (1)
CREATE TASK idle SCHEDULE = USING CRON '0 0 9 * * *' 'Europe/Paris' WHEN STREAM_STATUS('stock_new') AS SELECT 1
ALTER TASK follower RESUME
ALTER TASK quick RESUME
ALTER TASK idle RESUME
EXECUTE TASK failing
CREATE TABLE tolerant (id BIGINT)
CREATE TASK rejecting AS COPY INTO tolerant FROM @raw/bad/ ON_ERROR = CONTINUE
EXECUTE TASK rejecting
wait
ALTER TASK quick SUSPEND
DROP TASK idle
DROP TASK failing
DROP NOTIFICATION INTEGRATION hook
CREATE OR REPLACE TABLE evolving (x INT)
INSERT INTO evolving VALUES (1)
DROP TABLE evolving
? COPY INTO shop.all_orders (id, row, text) FROM @raw/lossless/ LOSSLESS = TRUE ON_ERROR = CONTINUE
? CREATE FILE FORMAT with_header TYPE = CSV PARSE_HEADER = TRUE
? OPTIMIZE TABLE stock
? CREATE VIEW counted (n) AS SELECT count(*) FROM stock
? ALTER VIEW counted RENAME TO stock_count
? CREATE VIEW passing AS SELECT 1 AS a
? DROP VIEW passing
CREATE FILE FORMAT millis TYPE = NDJSON EPOCH_UNIT = MILLISECONDS ERROR_ON_UNKNOWN_FIELD = TRUE
CREATE FILE FORMAT for_sheets TYPE = CSV ESCAPE_FORMULAS = TRUE
COPY INTO stock FROM @raw/rejected/ ON_ERROR = CONTINUE
COPY INTO stock FROM @raw/rejected/ ON_ERROR = CONTINUE
CREATE TABLE corrected (id BIGINT, row INT, text VARCHAR)
COPY INTO corrected FROM @raw/bad/ ON_ERROR = CONTINUE REJECTS = corrected_rejects
COPY INTO corrected FROM @raw/bad/ ON_ERROR = CONTINUE REJECTS = corrected_rejects FORCE = TRUE ON_CHANGE = REPLACE
REVERT FILE 'bad/1.csv' IN corrected
COPY INTO corrected FROM @raw/bad/
REVERT FILE 'bad/1.csv' IN corrected FORGET
CREATE CONNECTION paid STORAGE_TYPE = 's3'
ALTER CONNECTION paid SET REQUESTER_PAYS = TRUE
ALTER CONNECTION paid SET SSE_TYPE = 'AES256'
CREATE TABLE checked (id BIGINT CHECK (id >= 0), row INT, text VARCHAR)
COPY INTO checked FROM @raw/delivered/ MARKER_FILE = '_SUCCESS' ON_ERROR = SKIP_DELIVERY
COPY INTO checked FROM @raw/empty/ ON_WARNING = SKIP_FILE
COPY INTO checked (id) FROM @raw/nd/ FILE_FORMAT = (TYPE = NDJSON) ON_WARNING = SKIP_FILE
CREATE TABLE versions (id BIGINT NOT NULL, lsn INT NOT NULL, op VARCHAR)
INSERT INTO versions VALUES (1, 1, 'I'), (2, 1, 'I'), (3, 1, 'I')
CREATE TABLE latest FROM CHANGES versions ON (id) SEQUENCE BY (lsn) DELETE WHEN op = 'D' DEFER_REWRITES = TRUE
ALTER TABLE latest SET MAX_DELAY = 1 HOUR
INSERT INTO versions VALUES (1, 2, 'U'), (2, 2, 'D')
ALTER TABLE latest REFRESH
ALTER TABLE versions ADD COLUMN city VARCHAR
ALTER TABLE latest REFRESH
! DELETE FROM latest
! DROP TABLE versions
CREATE TABLE newest FROM CHANGES versions SEQUENCE BY (lsn) WITH TIES
ALTER TABLE newest DETACH CHANGES
CREATE OR ALTER TABLE latest FROM CHANGES versions ON (id) SEQUENCE BY (lsn) DELETE WHEN op = 'D' MAX_DELAY = 2 HOUR COMMENT = 'redefined'
CREATE OR ALTER VIEW stock_count AS SELECT max(id) AS n FROM stock
CREATE OR ALTER STREAM stock_new ON TABLE stock COMMENT = 'redefined'
CREATE TABLE live (id BIGINT, row INT, text VARCHAR)
COPY INTO live FROM @raw/numbered/ MAX_FILES = 2
CREATE STREAM of_live ON TABLE live
CREATE TABLE rebuilt AS SELECT * FROM live
COPY INTO live FROM @raw/numbered/
ALTER TABLE live SWAP WITH rebuilt
COPY INTO live FROM @raw/numbered/
ALTER TABLE live SWAP WITH rebuilt
DROP STREAM of_live
CREATE TABLE adopting AS SELECT * FROM live
DELETE FROM live WHERE row = 1
! ALTER TABLE live SWAP WITH adopting
ALTER TABLE adopting ADOPT HISTORY
CREATE TABLE queried AS SELECT $1::BIGINT AS id, $2::INT AS row, $3 AS text FROM @raw/numbered/
! COPY INTO queried FROM @raw/numbered/ ON_WARNING = ABORT (copied_rows)
ALTER TABLE queried SWAP WITH adopting
ALTER TABLE adopting ADOPT FILES FROM @raw/numbered/ PATTERN = '.*[0-2][.]csv'
ALTER TABLE adopting ADOPT NOTHING
ALTER TABLE live SET PARTITION BY (row)
ALTER TABLE live CLUSTER BY (id)
OPTIMIZE TABLE live
ALTER TABLE live ALTER COLUMN id SET NOT NULL
CREATE TABLE feed_changes (id BIGINT NOT NULL, row INT NOT NULL, text VARCHAR)
CREATE TABLE feed_state FROM CHANGES feed_changes ON (id) SEQUENCE BY (row)
COPY INTO feed_changes FROM @raw/numbered/
CREATE OR REPLACE TABLE feed_state FROM CHANGES feed_changes ON (id) SEQUENCE BY (row) DELETE WHEN id = 0
ALTER TABLE feed_state SET PARTITION BY (row)
CREATE TABLE reloaded (id BIGINT, row INT, text VARCHAR)
COPY INTO reloaded FROM @raw/numbered/
CREATE PIPE reloading AS COPY INTO reloaded FROM (SELECT $1, $2, upper($3) FROM @raw/numbered/)
ALTER PIPE reloading RELOAD
DROP PIPE reloading
CREATE FILE FORMAT events TYPE = NDJSON CHANGE_FORMAT = DEBEZIUM
CREATE TABLE replica_changes (id BIGINT NOT NULL, text VARCHAR, lsn INT NOT NULL, full_load INT)
CREATE TABLE replica FROM CHANGES replica_changes ON (id) SEQUENCE BY (lsn) RESYNC BY (full_load) UNCHANGED VALUE 'same'
INSERT INTO replica_changes VALUES (1, 'a', 1, NULL), (2, 'b', 2, 2), (2, 'same', 3, NULL)
ALTER TABLE replica REFRESH
CREATE TABLE snapshots (id INT, is_empty BOOLEAN) STRICT = TRUE
COPY INTO snapshots FROM @raw/header/ EMPTY_FILE_COLUMN = is_empty
COPY INTO old_plain FROM @raw/titled/ FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1) MAX_FILES = 1
COPY INTO old_plain FROM @raw/titled/ FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1) MAX_FILES = 1
! COPY INTO old_plain FROM @raw/titled/ FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1)
TRUNCATE TABLE old_plain
COPY INTO old_plain FROM (SELECT $1, $2, $3 FROM @raw/titled/) FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1) FILES = ('3.csv')
";

/// Statements as in [`WORKLOAD`]. `until` waits for a row of `system.pipes` that satisfies a condition.
const PIPES: &str = "
CREATE NOTIFICATION INTEGRATION alerts TYPE = WEBHOOK ENABLED = FALSE WEBHOOK = (url = 'http://127.0.0.1:1/alerts')
CREATE NOTIFICATION INTEGRATION queue TYPE = SQS ENABLED = FALSE SQS = (url = 'http://127.0.0.1:1/1/q', connection_name = 'lake')
CREATE NOTIFICATION INTEGRATION events TYPE = HTTP ENABLED = TRUE HTTP = (token = 'the-first-example-token')
ALTER NOTIFICATION INTEGRATION events SET HTTP = (token = 'the-second-example-token')
DROP NOTIFICATION INTEGRATION queue
CREATE TABLE piped (id BIGINT, row INT, text VARCHAR)
CREATE STAGE landing URL = 'fs://{F}/skipped/' FILE_FORMAT = (TYPE = CSV) COPY_OPTIONS = (SETTLE_TIME = 100 MILLISECOND)
CREATE PIPE polled AUTO_INGEST = TRUE MAX_DELAY = 0 ERROR_INTEGRATION = alerts IDLE_ALERT_AFTER = 1 SECOND AS COPY INTO piped FROM @landing
! CREATE PIPE polled AS COPY INTO piped FROM @landing
until loaded_files = 1 AND failed_files = 1 AND idle
ALTER PIPE polled RETRY
until failed_files = 1
ALTER PIPE polled DISMISS
ACKNOWLEDGE pipe_idle ON PIPE polled
DROP STAGE landing
until state = 'STOPPED_STAGE_DROPPED'
CREATE STAGE landing URL = 'fs://{F}/numbered/' FILE_FORMAT = (TYPE = CSV) COPY_OPTIONS = (SETTLE_TIME = 0)
until loaded_files = 7
CREATE OR REPLACE TABLE piped AS SELECT * FROM piped
until state = 'STOPPED_WOULD_RELOAD'
ALTER PIPE polled ADOPT HISTORY
CREATE PIPE filtered AUTO_INGEST = TRUE MAX_DELAY = 0 AS COPY INTO piped FROM (SELECT $1, $2, $3 FROM @raw/days/ WHERE day = 1) SETTLE_TIME = 0
until name = 'filtered' AND loaded_files = 1
ALTER PIPE filtered ADOPT FILES
CREATE STAGE feed FILE_FORMAT = (TYPE = CSV) COPY_OPTIONS = (PURGE = TRUE ON_ERROR = CONTINUE)
COPY INTO @feed/a.csv FROM (SELECT '1' a, 1 b, 2 c UNION ALL SELECT 'bad', 1, 2) SINGLE = TRUE USE_RAW_PATH = TRUE INCLUDE_QUERY_ID = FALSE
COPY INTO piped FROM @feed
COPY INTO @feed/a.csv FROM (SELECT 2 a, 1 b, 2 c) SINGLE = TRUE USE_RAW_PATH = TRUE INCLUDE_QUERY_ID = FALSE OVERWRITE = TRUE
CREATE PIPE fed AUTO_INGEST = TRUE MAX_DELAY = 0 AS COPY INTO piped FROM @feed
until name = 'fed' AND last_warning IS NOT NULL
REVERT FILE 'a.csv' IN piped ALL DELIVERIES
ALTER PIPE polled SET PIPE_EXECUTION_PAUSED = TRUE
CREATE ROLE pipe_operator
GRANT OPERATE, MONITOR ON PIPE polled TO ROLE pipe_operator
CREATE OR ALTER ROLE pipe_operator COMMENT = 'redefined'
CREATE OR ALTER PIPE polled AUTO_INGEST = TRUE MAX_DELAY = 0 ERROR_INTEGRATION = alerts AS COPY INTO piped FROM @landing ON_ERROR = SKIP_FILE
CREATE PIPE passing AS COPY INTO piped FROM @raw/lossless/ MARKER_FILE = '_SUCCESS'
ALTER PIPE passing REFRESH
DROP PIPE passing
CREATE OR REPLACE PIPE recent AUTO_INGEST = TRUE START_WITH = NEW AS COPY INTO piped FROM @raw/lossless/
COPY INTO piped FROM @raw/lossless/ SETTLE_TIME = 1 SECOND MARKER_FILE = '_SUCCESS'
ALTER NOTIFICATION INTEGRATION alerts SET EVENTS = ALL GROUP_INTERVAL = 1 SECOND
CREATE PIPE rejecting AUTO_INGEST = TRUE MAX_DELAY = 0 ERROR_INTEGRATION = alerts AS COPY INTO checked FROM @raw/bad/ ON_ERROR = CONTINUE SETTLE_TIME = 0
until name = 'rejecting' AND loaded_files = 1
CREATE TABLE drifting (id INT NULL_IF ('NA'), gone INT NOT NULL) STRICT = TRUE EVOLUTION_REWRITE_LIMIT = 1000
CREATE PIPE holding AUTO_INGEST = TRUE MAX_DELAY = 0 AS COPY INTO drifting FROM @raw/nd/ FILE_FORMAT = (TYPE = NDJSON) SETTLE_TIME = 0
until name = 'holding' AND failed_files = 1
ALTER PIPE holding MODIFY COPY ON_CHANGE = REPLACE
CREATE TABLE unexamined (id INT) STRICT = TRUE ENABLE_SCHEMA_EVOLUTION = TRUE
COPY INTO unexamined FROM @raw/nd/ FILE_FORMAT = (TYPE = NDJSON)
ALTER STAGE raw SET MONITOR_FILES = TRUE IGNORE_PATTERN = 'many/.*'
CREATE TABLE daily (id INT NOT NULL, name VARCHAR PROVISIONAL) STRICT = TRUE ENABLE_SCHEMA_EVOLUTION = TRUE
CREATE TABLE today FROM CHANGES daily SEQUENCE BY (id) WITH TIES
CREATE TABLE sharded_changes (id INT NOT NULL, shard VARCHAR NOT NULL, lsn INT NOT NULL, load_lsn INT)
CREATE TABLE sharded FROM CHANGES sharded_changes ON (id) SEQUENCE BY (lsn) RESYNC BY (load_lsn) FOR EACH (shard)
CREATE TABLE followed (id INT) ALLOW_FORMAT_UPGRADE = FALSE
INSERT INTO followed VALUES (1)
CREATE TABLE follower FROM CHANGES followed
INSERT INTO followed VALUES (2)
ALTER TABLE follower REFRESH
CREATE FILE FORMAT dms TYPE = CSV CHANGE_FORMAT = DMS CHANGE_VERSION = 2 CHANGE_TIME_FIELD = 'at'
CREATE FILE FORMAT sheets TYPE = XLSX SHEET_PATTERN = 'Q[1-4]'
COPY INTO daily FROM @raw/nd/ FILE_FORMAT = (TYPE = NDJSON) SINGLE_FILE_SNAPSHOTS = TRUE
CREATE TABLE dated (id INT, day DATE) STRICT = TRUE
CREATE PIPE answered AUTO_INGEST = TRUE MAX_DELAY = 0 AS COPY INTO dated FROM @raw/dated/ FILE_FORMAT = (TYPE = CSV DATE_ORDER = MDY) SETTLE_TIME = 0
until name IN (SELECT pipe FROM system.fixes) AND name = 'answered'
ALTER PIPE answered MODIFY COPY FILE_FORMAT = (DATE_ORDER = DMY)
until name = 'answered' AND loaded_files = 2
CREATE TABLE moved (id BIGINT, row INT, payload VARCHAR)
COPY INTO moved FROM @raw/moved/ FILE_FORMAT = (TYPE = CSV) PURGE_TO = '@raw/_done/'
CREATE TABLE second (id BIGINT, at TIMESTAMP) EDITION = 2
SETTINGS (timezone = 'Asia/Tokyo') COPY INTO second FROM @raw/zoned/ FILE_FORMAT = (TYPE = CSV)
SETTINGS (timezone = 'Europe/Paris') COPY INTO second FROM @raw/zoned/ FILE_FORMAT = (TYPE = CSV) FORCE = TRUE
! COPY INTO second FROM @raw/zoned/ FILE_FORMAT = (TYPE = CSV FIELD_DELIMITER = ';') FORCE = TRUE
ALTER PIPE holding ACCEPT FILES = ('nd/1.ndjson') WITH REJECT ROWS
ALTER TABLE today ADD DELETE WHEN id < 0
";

/// Enough files that later listing pages are not sent once the first is known to be loaded.
const LISTED: usize = 600;
/// Enough files that the table can change while they load.
const SLICES: usize = 60;

fn write_files(folder: &Path) {
    for file in 0..LISTED {
        let name = format!("many/{file:0>200}.csv");
        files::write(&folder.join(name), files::numbered_csv(file, 1));
    }
    for file in 0..SLICES {
        let record = format!("{{\"id\": {file}, \"brought\": 1}}\n");
        files::write(&folder.join(format!("brought/{file}.ndjson")), record);
    }
    for file in 0..6 {
        files::write(&folder.join(format!("numbered/{file}.csv")), files::numbered_csv(file, 3));
        files::write(&folder.join(format!("days/day={file}/a.csv")), files::numbered_csv(file + 30, 3));
        files::write(&folder.join(format!("purged/{file}.csv")), files::numbered_csv(file + 10, 3));
        files::write(&folder.join(format!("moved/{file}.csv")), files::numbered_csv(file + 40, 3));
        files::write(&folder.join(format!("lossless/{file}.csv")), files::numbered_csv(file + 20, 3));
    }
    files::write(&folder.join("bad/1.csv"), "1,1,a\nno number,2,b\n");
    std::os::unix::fs::symlink("0.csv", folder.join("lossless/link.csv")).unwrap();
    files::write(&folder.join("rejected/1.csv"), "no number,a,1\n");
    files::write(&folder.join("skipped/1.csv"), "3,1,a\nno number,2,b\n");
    files::write(&folder.join("skipped/2.csv"), "2,1,a\n");
    files::write(&folder.join("delivered/1.csv"), "1,1,a\n");
    files::write(&folder.join("delivered/2.csv"), "-2,1,a\n");
    files::write(&folder.join("delivered/_SUCCESS"), "");
    files::write(&folder.join("dated/1.csv"), "id,day\n1,03/04/2026\n");
    files::write(&folder.join("dated/2.csv"), "id,day\n2,25/04/2026\n");
    files::write(&folder.join("zoned/day=1/1.csv"), "id,at\n1,2026-03-04 12:00:00\n");
    files::write(&folder.join("titled/1.csv"), "order,line,remark\n1,1,a\n");
    files::write(&folder.join("titled/2.csv"), "order,line,remark\n2,1,a\n");
    files::write(&folder.join("titled/3.csv"), "line,order,remark\n1,3,a\n");
    files::write(&folder.join("empty/1.csv"), "");
    files::write(&folder.join("header/1.csv"), "id\n");
    files::write(&folder.join("nd/1.ndjson"), "{\"id\": 1, \"name\": \"a\"}\n{\"id\": 2, \"size\": 1.5}\n");
}

async fn run(client: &Client, line: &str, folder: &Path) {
    let (mark, sql) = match line.split_once(' ') {
        Some((mark @ ("!" | "?"), sql)) => (mark, sql),
        _ => ("", line),
    };
    let result = client.query(&sql.replace("{F}", folder.to_str().unwrap())).await;
    match (mark, result) {
        ("!", Ok(_)) => panic!("not refused: {sql}"),
        ("", Err(error)) => panic!("{error}\n{sql}"),
        ("?", Err(error)) => println!("refused: {sql}: {error}"),
        _ => {}
    }
}

/// Formats the log and the state as lines: the index and command of each entry, then the last index, then each key in
/// hexadecimal with its value (`0x…` if binary). Also returns the command names.
fn recorded(folder: &Path) -> (u32, String, BTreeSet<&'static str>) {
    let log = SledLogStore::open(&folder.join("log"), 16 << 20).unwrap();
    let state = StateStore::open(&folder.join("state"), 16 << 20).unwrap();
    assert_eq!(log.start().index, 1, "the log was cut off: the workload is too long");
    let view = state.view();
    let mut text = String::new();
    let mut names = BTreeSet::new();
    for entry in log.entries(2, view.applied() + 1, u64::MAX).unwrap() {
        if !entry.data.is_empty() {
            names.insert(Envelope::decode(&entry.data).unwrap().command.name());
            writeln!(text, "{} {}", entry.index, std::str::from_utf8(&entry.data).unwrap()).unwrap();
        }
    }
    writeln!(text, "{}", view.applied()).unwrap();
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let mut after = None;
    loop {
        let page = view.scan(b"", after.as_deref(), 1000).unwrap();
        let Some((last, _)) = page.last() else { break };
        after = Some(last.clone());
        for (key, value) in &page {
            match std::str::from_utf8(value) {
                Ok(value) if !value.contains(char::is_control) => {
                    writeln!(text, "{} {value}", hex(key)).unwrap()
                }
                _ => writeln!(text, "{} 0x{}", hex(key), hex(value)).unwrap(),
            }
        }
    }
    (feature_level(&view).unwrap(), text, names)
}

async fn record_upgrade(cluster: &mut Cluster) {
    let client = cluster.client(0).await;
    for sql in BEFORE_UPGRADE {
        client.query(sql).await.unwrap();
    }
    cluster.change_coordinator(0, None).await;
    cluster.raised().await;
    for i in 0..cluster.workers() {
        cluster.change_worker(i, None).await;
    }
    cluster.ready().await;
}

/// Records jobs that are removed as soon as they end, then restores the normal job history.
async fn record_trimming(cluster: &mut Cluster) {
    cluster.client(0).await.query("CREATE TABLE forgotten (id INT)").await.unwrap();
    cluster.submit(0, "INSERT INTO forgotten VALUES (1)", "forgotten").await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    cluster.stop_coordinator(0).await;
    let config = cluster.coordinator_folder(0).with_extension("toml");
    let text = std::fs::read_to_string(&config).unwrap();
    assert!(text.contains(FORGETS));
    std::fs::write(&config, text.replace(FORGETS, "")).unwrap();
    cluster.restart_coordinator(0);
    cluster.ready().await;
}

/// A load adds a column, but the table gains another of that name before the commit, so the slices run again.
async fn record_reopening(cluster: &Cluster, client: &Client) {
    client.query("CREATE TABLE grows (id INT) ENABLE_SCHEMA_EVOLUTION = true").await.unwrap();
    let copy = "COPY INTO grows FROM @raw/brought/ FILE_FORMAT = (TYPE = NDJSON)";
    cluster.submit(0, copy, "reopened").await;
    let is_running = |job: &Job| job.phase() == JobPhase::Running;
    cluster.find_job_until("reopened", TIMEOUT, "running", is_running).await;
    client.query("ALTER TABLE grows ADD COLUMN brought DOUBLE").await.unwrap();
    cluster.find_job_until("reopened", TIMEOUT, "ended", has_ended).await;
}

/// Loads into the REST catalog of a second cluster.
async fn record_external_catalog(client: &Client, folder: &Path) {
    let warehouse = Some((folder.join("lake").to_str().unwrap().to_owned(), Vec::new()));
    let config =
        ClusterConfig { coordinators: 1, workers: 1, warehouse, http: true, ..ClusterConfig::default() };
    let lake = Cluster::start(config).await;
    let address = format!("{}/iceberg", lake.http_url(0));
    let create = format!(
        "CREATE CATALOG far TYPE = ICEBERG CONNECTION = (ADDRESS = '{address}' \"header.x\" = 'example')"
    );
    for sql in [
        &create,
        "CREATE TABLE far.default.t (id INT) ENABLE_SCHEMA_EVOLUTION = true",
        "COPY INTO far.default.t FROM @raw/nd/ FILE_FORMAT = (TYPE = NDJSON)",
        "CREATE ROLE far_reader",
        "GRANT SELECT ON far.default.* TO ROLE far_reader",
        "RESOLVE TABLE far.default.t",
        "ALTER TABLE far.default.t CLEAR LOAD HISTORY",
        "INSERT INTO far.default.t (id) VALUES (1)",
        "COPY INTO far.default.t (id) FROM (SELECT $1 FROM @raw/bad/) ON_ERROR = CONTINUE REJECTS = default.default.far_rejects",
        "DROP CATALOG far",
    ] {
        run(client, sql, folder).await;
    }
}

async fn record_procedures(client: &Client) {
    for sql in [
        "CREATE PROCEDURE twice(n INT) RETURNS INT AS 'RETURN n'",
        "CREATE PROCEDURE twice() RETURNS TABLE(n INT) AS 'SELECT 2'",
        "CREATE OR ALTER PROCEDURE twice(n INT) RETURNS INT AS 'RETURN 2 * n'",
        "GRANT USAGE ON PROCEDURE twice TO ROLE public",
        "CALL PROCEDURE twice()",
        "DROP PROCEDURE twice()",
    ] {
        client.query(sql).await.unwrap();
    }
    let call = SubmitJobRequest { sql: "CALL PROCEDURE twice(1)".to_owned(), ..Default::default() };
    let job_id = client.jobs().submit_job(call).await.unwrap().into_inner().job_id;
    client.jobs().cancel_job(CancelJobRequest { job_id }).await.unwrap();
}

/// One load creates its table and joins a transaction. The other cannot join.
async fn record_loads_in_transaction(cluster: &Cluster, client: &Client) {
    let session = cluster.client(0).await;
    session.query("BEGIN").await.unwrap();
    let open = client.query("SELECT id FROM system.transactions WHERE phase = 'open'").await.unwrap();
    for (table, on_change) in [("joined", None), ("beside", Some(OnChange::Replace))] {
        let (sources, transaction) = (vec!["@raw/nd/".to_owned()], show::rows(&open).concat().pop());
        let load = Load {
            sources,
            table: table.to_owned(),
            format: Some(FormatKind::Ndjson),
            create: true,
            on_change,
            transaction,
            ..Load::default()
        };
        Box::pin(load::run(client, &load, &Default::default(), &mut std::io::sink())).await.unwrap();
    }
    session.query("COMMIT").await.unwrap();
}

async fn record_pipes(client: &Client, folder: &Path) {
    for line in PIPES.lines().filter(|line| !line.is_empty()) {
        if let Some(condition) = line.strip_prefix("until ") {
            let query = format!("SELECT name FROM system.pipes WHERE {condition}");
            wait::until(condition, || async { !show::rows(&client.query(&query).await.unwrap()).is_empty() })
                .await;
        } else {
            run(client, line, folder).await;
        }
    }
}

/// The webhook fails once, and then receives a problem and its resolution.
async fn record_problems(client: &Client) {
    let bodies = Arc::new(Mutex::new(Vec::new()));
    let received = bodies.clone();
    let receive = move |body: String| async move {
        let mut bodies = received.lock().unwrap();
        bodies.push(body);
        if bodies.len() == 1 { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK }
    };
    let (address, receiver) = listen(Router::new().fallback(receive)).await;
    let create_webhook = format!(
        "CREATE NOTIFICATION INTEGRATION watcher TYPE = WEBHOOK ENABLED = TRUE WEBHOOK = (url = 'http://{address}/') \
         WATCH = DATABASE watched WEBHOOK_SECRET = 'an-example-secret'"
    );
    for sql in [
        "CREATE DATABASE watched",
        &create_webhook,
        "CREATE TABLE watched.t (n INT)",
        "CREATE STREAM watched.changes ON TABLE watched.t",
        "ALTER TABLE watched.t RENAME TO watched.renamed",
        "CREATE TASK watched AS INSERT INTO watched.t VALUES (1)",
        "EXECUTE TASK watched",
    ] {
        client.query(sql).await.unwrap();
    }
    wait::until("the problem is announced", async || bodies.lock().unwrap().len() == 2).await;
    client.query("ACKNOWLEDGE ALL ON TASK watched").await.unwrap();
    wait::until("the problem is resolved", async || bodies.lock().unwrap().len() == 3).await;
    client.query("DROP TASK watched").await.unwrap();
    receiver.abort();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes a file of the repository: run it when the open level changes"]
async fn record() {
    let groups = vec!["default", "etl"];
    let config = ClusterConfig {
        binary: Some(released()),
        coordinators: 1,
        groups,
        coordinator_options: FORGETS,
        ..ClusterConfig::default()
    };
    let mut cluster = Cluster::start(config).await;
    record_upgrade(&mut cluster).await;
    record_trimming(&mut cluster).await;
    let folder = cluster.files().to_owned();
    write_files(&folder);
    let client = cluster.client(0).await;
    for line in WORKLOAD.lines().filter(|line| !line.is_empty()) {
        if line == "wait" {
            let started = Instant::now();
            let ended = "SELECT count(DISTINCT name) FROM task_history() WHERE completed_time IS NOT NULL";
            while show::rows(&client.query(ended).await.unwrap()) != [["4"]] {
                assert!(started.elapsed() < Duration::from_secs(60), "not all tasks have run");
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        } else {
            run(&client, line, &folder).await;
        }
    }
    // Lose a worker while it runs a slice, and cancel a job.
    client.query("CREATE TABLE copied (id INT, row INT, text VARCHAR)").await.unwrap();
    cluster.worker(0).freeze();
    cluster.submit(0, "COPY INTO copied FROM @raw/numbered/", "lost").await;
    let cancelled = cluster.submit(0, "INSERT INTO copied VALUES (1, 1, 'never')", "cancelled").await;
    let cancel = stevedore_proto::v1::CancelJobRequest { job_id: cancelled };
    client.jobs().cancel_job(cancel).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.kill_worker(0);
    tokio::time::sleep(Duration::from_secs(3)).await;
    cluster.restart_worker(0);
    cluster.find_job_until("lost", TIMEOUT, "ended", has_ended).await;
    record_reopening(&cluster, &client).await;
    record_loads_in_transaction(&cluster, &client).await;
    record_procedures(&client).await;
    record_external_catalog(&client, &folder).await;
    record_pipes(&client, &folder).await;
    let sql = "CREATE OR ALTER TABLE unexamined (id INT)".to_owned();
    let definition = FixRequest::RecordDefinition { sql, database: "default".to_owned() };
    client.fix_request::<()>(&definition).await.unwrap();
    let sql = "CREATE OR ALTER TABLE unexamined (id BIGINT)".to_owned();
    let database = "default".to_owned();
    for request in [
        FixRequest::RecordCopiedDefinition { sql: sql.clone(), database: database.clone() },
        FixRequest::RecordDefinition { sql, database: database.clone() },
        FixRequest::RecordDefinition { sql: "CREATE OR ALTER STAGE raw".to_owned(), database },
    ] {
        client.fix_request::<()>(&request).await.unwrap();
    }
    record_problems(&client).await;
    // Its worker never returns.
    cluster.kill_worker(1);
    wait::until("the warehouse is dropped", || async { client.query("DROP WAREHOUSE etl").await.is_ok() })
        .await;
    // Another user rewrites a task.
    client
        .query("CREATE USER ada IDENTIFIED BY 'a password' WITH DEFAULT_ROLE = 'account_admin'")
        .await
        .unwrap();
    let ada = client.sign_in("ada", &Secret::new("a password".to_owned())).await.unwrap();
    ada.query("ALTER TASK quick MODIFY AS SELECT 1").await.unwrap();
    ada.query("SET timezone = 'Asia/Tokyo'").await.unwrap();
    tokio::time::sleep(Duration::from_secs(3)).await;
    cluster.stop_coordinator(0).await;

    let (level, text, names) = recorded(&cluster.coordinator_folder(0).join("raft"));
    assert!(level > RELEASED_LEVEL, "level {level} is released and its log is frozen: raise KNOWN_LEVEL");
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../coordinator/state/tests/released_logs");
    std::fs::create_dir_all(&released).unwrap();
    let path = released.join(format!("level-{level}.zst"));
    std::fs::write(&path, zstd::encode_all(text.as_bytes(), 19).unwrap()).unwrap();
    println!("{}: {} bytes, commands: {names:?}", path.display(), path.metadata().unwrap().len());
}
