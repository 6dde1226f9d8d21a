//! Whatever holds up rows is a problem. A webhook hears once that it has opened, and once that it is resolved.

use std::time::Duration;

use serde_json::Value;
use stevedore_integration_tests::site::{STAGE, Site, create_pipe};
use stevedore_types::ErrorKind;
use stevedore_types::clock::Clock;

use super::{NONE, assert_contains};

const HOUR: Duration = Duration::from_secs(3_600);
const BAD: &str = "bad,x\n";
const CONSUMER: &str = "INSERT INTO u SELECT id FROM changes";

async fn watched_site(scope: &str) -> Site {
    let site = Site::start().await;
    site.run(&format!("ALTER NOTIFICATION INTEGRATION alerts SET WATCH = {scope}")).await;
    site
}

/// Unlike [`Site::pipe`], it names no webhook.
async fn start_pipe(site: &Site, copy_options: &str) {
    let create = create_pipe("", &format!("COPY INTO t FROM @s {copy_options}"));
    site.run(&create.replace("ERROR_INTEGRATION = 'alerts'", "")).await;
    site.settle().await;
}

/// `<name>: <code>` for each problem, apart from those of this machine's disk.
async fn problems(site: &Site) -> Vec<String> {
    let mut rows = site.run("SHOW PROBLEMS").await;
    rows.retain(|row| row["code"] != "process_trouble");
    rows.iter().map(|row| format!("{}: {}", row["name"], row["code"])).collect()
}

/// The type of each message, with the object and code if it has them. A message that was sent again counts once.
fn messages(site: &Site) -> Vec<String> {
    let mut bodies: Vec<Value> =
        site.alerts_without_delays().iter().map(|body| serde_json::from_str(body).unwrap()).collect();
    bodies.dedup();
    let describe = |body: &Value| {
        let item = &body["messages"][0];
        let words = [&body["messageType"], &item["name"], &item["code"]];
        words.into_iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
    };
    bodies.iter().map(describe).filter(|message| !message.contains("process_trouble")).collect()
}

async fn expect_problems(site: &Site, expected: &[&str]) {
    site.advance_until(&format!("the problems are {expected:?}"), async || problems(site).await == expected)
        .await;
}

async fn expect_messages(site: &Site, expected: &[&str]) {
    site.advance_until(&format!("{expected:?} have arrived"), async || {
        messages(site).len() >= expected.len()
    })
    .await;
    assert_eq!(messages(site), expected);
}

/// Lets every delay pass, so that a message that must not be sent would have been.
async fn pass_delays(site: &Site) {
    let until_ms = site.clock.now_ms() + 20 * 60_000;
    site.advance_until("twenty minutes have passed", async || site.clock.now_ms() > until_ms).await;
}

async fn apply_remedy(site: &Site) {
    let problem =
        site.run("SELECT remedy FROM system.problems WHERE code <> 'process_trouble'").await.remove(0);
    site.run(&problem["remedy"]).await;
}

async fn create_consumer(site: &Site, options: &str) {
    site.run("CREATE TABLE u (id INT)").await;
    site.run("CREATE STREAM changes ON TABLE t").await;
    site.run(&format!("CREATE TASK consume {options} AS {CONSUMER}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_file_is_announced_once_across_restarts_and_retries() {
    let site = watched_site("CLUSTER").await;
    site.put("a.csv", BAD);
    start_pipe(&site, "").await;
    expect_messages(&site, &["PROBLEM_OPENED p files_failed"]).await;
    assert_eq!(problems(&site).await, ["p: files_failed"]);
    let before = site.run("SHOW PROBLEMS LIKE 'p'").await.remove(0);
    assert_contains(&before["cause"], "'a.csv'");

    site.restart().await;
    site.run("ALTER PIPE p RETRY").await;
    site.settle().await;
    pass_delays(&site).await;
    assert_eq!(site.run("SHOW PROBLEMS LIKE 'p'").await[0]["since"], before["since"]);
    let refusal = site.try_run("ACKNOWLEDGE files_failed ON PIPE p").await.unwrap_err();
    assert_contains(refusal, "DISMISS");

    site.deliver("a.csv", [1]);
    expect_problems(&site, &NONE).await;
    site.restart().await;
    pass_delays(&site).await;
    expect_messages(&site, &["PROBLEM_OPENED p files_failed", "PROBLEM_RESOLVED p files_failed"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_that_is_named_and_watches_hears_once() {
    let site = watched_site("CLUSTER").await;
    site.put("a.csv", BAD);
    site.pipe("").await;
    pass_delays(&site).await;
    site.run("ALTER PIPE p DISMISS").await;
    assert_eq!(problems(&site).await, NONE);
    pass_delays(&site).await;
    expect_messages(&site, &["PROBLEM_OPENED p files_failed", "PROBLEM_RESOLVED p files_failed"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_marker_that_never_comes_stalls_the_pipe() {
    let site = Site::start().await;
    site.deliver("monday/a.csv", [1]);
    site.pipe("MARKER_FILE = '_SUCCESS'").await;
    site.clock.advance(HOUR);
    expect_problems(&site, &["p: files_waiting"]).await;
    let is_stall =
        |body: &String| body.contains("files_waiting") && body.contains("'_SUCCESS' does not exist");
    site.advance_until("the alert arrives", async || site.alerts().iter().any(is_stall)).await;
    site.put("monday/_SUCCESS", "");
    expect_problems(&site, &NONE).await;
    assert_eq!(site.ids().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leftover_part_file_holds_its_delivery() {
    let site = Site::start().await;
    site.deliver("monday/a.csv", [1]);
    site.put("monday/b.csv.part", "");
    site.put("monday/_SUCCESS", "");
    site.pipe("MARKER_FILE = '_SUCCESS' ON_ERROR = SKIP_DELIVERY").await;
    expect_messages(&site, &["PROBLEM_OPENED p delivery_held"]).await;
    assert_contains(site.alerts().concat(), "b.csv.part");
    assert_eq!(problems(&site).await, ["p: delivery_held"]);
    site.store.remove(&format!("{STAGE}monday/b.csv.part"));
    expect_problems(&site, &NONE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_workers_are_announced_for_their_warehouse_once_work_waits() {
    let site = watched_site("DATABASE default").await;
    for name in ["p", "q"] {
        site.run(&format!(
            "CREATE PIPE {name} AUTO_INGEST = TRUE WAREHOUSE = 'etl' AS COPY INTO t FROM @s/{name}/"
        ))
        .await;
    }
    pass_delays(&site).await;
    assert_eq!(problems(&site).await, ["p: no_workers", "q: no_workers"]);
    assert_eq!(messages(&site), NONE);
    site.deliver("p/a.csv", [1]);
    site.deliver("q/a.csv", [2]);
    expect_problems(&site, &["etl: no_workers", "p: no_workers", "q: no_workers"]).await;
    site.clock.advance(2 * HOUR);
    pass_delays(&site).await;
    expect_messages(&site, &["PROBLEM_OPENED etl no_workers"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_pause_or_suspension_is_a_problem_after_a_day() {
    let site = Site::start().await;
    create_consumer(&site, "WHEN stream_status('changes')").await;
    site.deliver("a.csv", [1]);
    start_pipe(&site, "").await;
    site.run("ALTER PIPE p SET PIPE_EXECUTION_PAUSED = TRUE").await;
    site.deliver("b.csv", [2]);
    site.advance_until("the file is pending", async || site.status().await["pending_files"] == "1").await;
    site.clock.advance(12 * HOUR);
    assert_eq!(problems(&site).await, NONE);
    site.clock.advance(13 * HOUR);
    expect_problems(&site, &["p: pipe_paused", "changes: stream_behind"]).await;
    apply_remedy(&site).await;
    expect_problems(&site, &["changes: stream_behind"]).await;
    apply_remedy(&site).await;
    site.advance_until("both rows arrive", async || site.run("SELECT id FROM u").await.len() == 2).await;
    expect_problems(&site, &NONE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_may_wait_for_two_runs_of_its_task() {
    let site = Site::start().await;
    create_consumer(&site, "SCHEDULE = 6 HOUR WHEN 1 = 0 ERROR_INTEGRATION = 'alerts'").await;
    site.run("ALTER TASK consume RESUME").await;
    site.run("INSERT INTO t VALUES (1, 'x')").await;
    site.clock.advance(11 * HOUR);
    expect_problems(&site, &NONE).await;
    site.clock.advance(3 * HOUR);
    expect_problems(&site, &["changes: stream_behind"]).await;
    expect_messages(&site, &["PROBLEM_OPENED changes stream_behind"]).await;
    site.run(CONSUMER).await;
    expect_problems(&site, &NONE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_swap_by_renaming_leaves_streams_and_keyed_tables_behind() {
    let site = Site::start().await;
    site.run("CREATE TABLE c (id INT NOT NULL, n INT NOT NULL)").await;
    site.run("CREATE STREAM changes ON TABLE c").await;
    site.run("CREATE TABLE k FROM CHANGES c ON (id) SEQUENCE BY (n)").await;
    site.run("ALTER TABLE c RENAME TO c_old").await;
    assert_eq!(problems(&site).await, NONE);
    site.run("CREATE TABLE c LIKE c_old").await;
    assert_eq!(problems(&site).await, ["k: table_replaced", "changes: table_replaced"]);
    site.run("ACKNOWLEDGE ALL ON TABLE k").await;
    site.run("INSERT INTO c VALUES (1, 1)").await;
    apply_remedy(&site).await;
    assert_eq!(problems(&site).await, NONE);
    assert_eq!(site.run("SELECT id FROM changes").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_on_a_replaced_table_reports_its_lost_changes() {
    let site = Site::start().await;
    site.run("CREATE TABLE c (id INT NOT NULL, n INT NOT NULL)").await;
    site.run("CREATE TABLE k FROM CHANGES c ON (id)").await;
    site.run("CREATE STREAM changes ON TABLE k APPEND_ONLY = FALSE").await;
    site.run("INSERT INTO c VALUES (1, 1)").await;
    site.run("ALTER TABLE k REFRESH").await;
    let refusal = site.try_run("CREATE OR ALTER TABLE k FROM CHANGES c ON (id, n)").await.unwrap_err();
    assert_contains(refusal, "discards their unconsumed changes");
    site.run("CREATE OR REPLACE TABLE k FROM CHANGES c ON (id, n)").await;
    let problem =
        site.run("SELECT cause, remedy FROM system.problems WHERE name = 'changes'").await.remove(0);
    assert_contains(&problem["cause"], "its unconsumed changes are lost");
    assert_contains(&problem["remedy"], "skips the lost changes");
    let (_, first_rows) = problem["cause"].split_once("which are ").unwrap();
    assert_eq!(site.run(first_rows).await[0]["id"], "1");
    site.run(&problem["remedy"]).await;
    assert_eq!(problems(&site).await, NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_that_stops_a_task_is_a_problem_until_someone_decides() {
    let site = Site::start().await;
    let create = "CREATE OR REPLACE TASK load SCHEDULE = 1 HOUR AS COPY INTO t FROM @s";
    site.run(create).await;
    site.run(create).await;
    assert_eq!(problems(&site).await, NONE);
    for (change, decision) in
        [(create, "RESUME"), (create, "SUSPEND"), ("ALTER TASK load UNSET SCHEDULE", "RESUME")]
    {
        site.run("ALTER TASK load RESUME").await;
        site.run(change).await;
        site.run(&format!("ALTER TASK load SET COMMENT = 'before {decision}'")).await;
        assert_eq!(problems(&site).await, ["load: task_cannot_run"], "{change}");
        site.run(&format!("ALTER TASK load {decision}")).await;
        assert_eq!(problems(&site).await, NONE, "{change}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_fails_a_task_is_one_problem_that_outlasts_the_history() {
    let site = watched_site("CLUSTER").await;
    site.put("a.csv", BAD);
    site.run("CREATE TASK load AS COPY INTO t FROM @s").await;
    site.run("EXECUTE TASK load").await;
    expect_problems(&site, &["load: task_failed"]).await;
    pass_delays(&site).await;
    site.clock.advance(8 * 24 * HOUR);
    site.advance_until("the run expires", async || {
        site.run("SELECT name FROM system.task_history").await.is_empty()
    })
    .await;
    assert_eq!(problems(&site).await, ["load: task_failed"]);
    site.store.remove(&format!("{STAGE}a.csv"));
    apply_remedy(&site).await;
    expect_problems(&site, &NONE).await;
    expect_messages(&site, &["PROBLEM_OPENED load task_failed", "PROBLEM_RESOLVED load task_failed"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_failed_file_hides_no_new_ones_and_a_pause_resolves_nothing() {
    let site = watched_site("CLUSTER").await;
    let expected = ["PROBLEM_OPENED p files_failed", "PROBLEM_UPDATED p files_failed"];
    site.put("a.csv", BAD);
    start_pipe(&site, "").await;
    expect_messages(&site, &expected[..1]).await;
    site.put("b.csv", "worse,x\n");
    site.settle().await;
    site.clock.advance(HOUR);
    expect_messages(&site, &expected).await;
    assert_contains(site.alerts().concat(), "2 files are held");
    for is_paused in [true, false] {
        site.run(&format!("ALTER PIPE p SET PIPE_EXECUTION_PAUSED = {is_paused}")).await;
        site.clock.advance(HOUR);
        pass_delays(&site).await;
    }
    assert_eq!(messages(&site), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_watches_the_tasks_that_write_to_its_database() {
    let site = Site::start().await;
    site.run("CREATE DATABASE shop").await;
    site.run("ALTER NOTIFICATION INTEGRATION alerts SET WATCH = DATABASE shop").await;
    site.run("CREATE TABLE shop.numbers AS SELECT 1 AS n").await;
    for (name, table) in [("outside", "missing"), ("inside", "shop.missing")] {
        site.run(&format!("CREATE TASK {name} AS INSERT INTO {table} SELECT n FROM shop.numbers")).await;
        site.run(&format!("EXECUTE TASK {name}")).await;
    }
    expect_problems(&site, &["inside: task_failed", "outside: task_failed"]).await;
    pass_delays(&site).await;
    site.run("CREATE TABLE shop.missing (n INT)").await;
    apply_remedy(&site).await;
    expect_messages(&site, &["PROBLEM_OPENED inside task_failed", "PROBLEM_RESOLVED inside task_failed"])
        .await;
    site.run("DROP DATABASE shop").await;
    assert_eq!(problems(&site).await, ["alerts: watch_broken", "outside: task_failed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledged_warning_returns_only_with_a_new_one() {
    let site = watched_site("CLUSTER").await;
    let copy = "COPY INTO t FROM @s ON_ERROR = CONTINUE";
    let [opened, resolved] = ["PROBLEM_OPENED t rejected_rows", "PROBLEM_RESOLVED t rejected_rows"];
    site.put("a.csv", "1,x\nbad,x\n");
    site.run(copy).await;
    expect_messages(&site, &[opened]).await;
    let unknown = site.try_run("ACKNOWLEDGE rejected ON TABLE t").await.unwrap_err();
    assert_eq!(unknown.kind(), ErrorKind::NotFound);
    assert_contains(unknown, "rejected_rows");
    apply_remedy(&site).await;
    site.restart().await;
    pass_delays(&site).await;
    assert_eq!(problems(&site).await, NONE);
    assert_eq!(site.run("SELECT code FROM system.load_warnings").await.len(), 1);

    site.put("b.csv", "2,x\nbad,x\n");
    site.run(copy).await;
    assert!(!site.run("SHOW PROBLEMS LIKE 't'").await[0]["cause"].contains("more"));
    expect_messages(&site, &[opened, resolved, opened]).await;
    site.clock.advance(25 * HOUR);
    expect_messages(&site, &[opened, resolved, opened, resolved]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_warning_about_a_skipped_file_closes_when_it_loads() {
    let site = Site::start().await;
    site.put("a.csv", BAD);
    site.run("COPY INTO t FROM @s ON_ERROR = SKIP_FILE").await;
    assert_eq!(problems(&site).await, ["t: skipped_file"]);
    site.deliver("a.csv", [1]);
    site.run("COPY INTO t FROM @s").await;
    assert_eq!(problems(&site).await, NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_condition_is_resolved_when_it_works_again() {
    let site = Site::start().await;
    create_consumer(&site, "WHEN stream_status('changes')").await;
    site.run("DROP STREAM changes").await;
    site.run("EXECUTE TASK consume").await;
    expect_problems(&site, &["consume: task_failed"]).await;
    site.run("CREATE STREAM changes ON TABLE t").await;
    apply_remedy(&site).await;
    expect_problems(&site, &NONE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_copy_is_one_problem_that_ends_with_its_dismissal() {
    let site = Site::start().await;
    site.put("a.csv", "id,v\n1,x\n");
    start_pipe(&site, "").await;
    site.put("b.csv", "id,v\n1,x\n");
    site.settle().await;
    expect_problems(&site, &["p: files_failed"]).await;
    site.run("ALTER PIPE p DISMISS").await;
    assert_eq!(problems(&site).await, NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_integration_receives_only_the_warning_of_its_own_load() {
    let site = Site::start().await;
    let tolerant = "FILE_FORMAT = (TYPE = CSV) ON_ERROR = CONTINUE";
    site.put("manual/a.csv", "1,x\nsecret,x\n");
    site.run(&format!("COPY INTO t FROM @s/manual/ {tolerant}")).await;
    pass_delays(&site).await;
    assert_eq!(problems(&site).await, ["t: rejected_rows"]);
    assert_eq!(messages(&site), NONE);

    site.put("task/b.csv", "2,x\nown,x\n");
    site.put("manual/c.csv", "3,x\nsecret,x\n");
    site.run(&format!("CREATE TASK load AS COPY INTO t FROM @s/task/ {tolerant}")).await;
    site.run("EXECUTE TASK load").await;
    site.advance_until("the task has loaded", async || site.ids().await == [1, 2]).await;
    site.run(&format!("COPY INTO t FROM @s/manual/ {tolerant}")).await;
    site.run("ALTER TASK load SET ERROR_INTEGRATION = 'alerts'").await;
    expect_messages(&site, &["PROBLEM_OPENED t rejected_rows"]).await;
    let message = site.alerts().concat();
    assert!(message.contains("'own'") && !message.contains("secret"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledgement_of_requested_behavior_lasts() {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT NOT NULL, price DECIMAL(10, 2), v VARCHAR)").await;
    let format = "TYPE = CSV ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE EMPTY_FIELD_AS = FIELD_DEFAULT";
    let copy = format!("COPY INTO t FROM @s FILE_FORMAT = ({format}) IMPLICIT_DEFAULTS = TRUE");
    site.put("a.csv", "1,1.05,x\n2,1\n,1,x\n");
    site.run(&copy).await;
    expect_problems(&site, &["t: invented_values", "t: short_rows"]).await;
    site.run("ACKNOWLEDGE ALL ON TABLE t").await;
    site.put("b.csv", "3,2.05,x\n4,1\n,2,x\n");
    site.run(&copy).await;
    pass_delays(&site).await;
    assert_eq!(problems(&site).await, NONE);
}
