//! Changes of columns under a pipe.

use stevedore_integration_tests::site::Site;

use super::swaps::notes;
use super::{NONE, assert_contains};

#[tokio::test(flavor = "multi_thread")]
async fn a_keyed_table_follows_the_wider_type_that_a_held_file_needs() {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT NOT NULL, v BIGINT)").await;
    site.run("CREATE TABLE k FROM CHANGES t ON (id) MAX_DELAY = 0").await;
    site.put("1.csv", "id,v\n1,10\n");
    site.pipe("").await;
    site.run("ALTER TABLE k REFRESH").await;
    site.run("CREATE STREAM changes ON TABLE k APPEND_ONLY = FALSE").await;
    site.put("2.csv", "id,v\n2,10.5\n");
    site.settle().await;
    let remedy = "ALTER TABLE default.t MODIFY COLUMN v DECIMAL(38, 4)";
    assert_contains(&site.run("SELECT statements FROM system.fixes").await[0]["statements"], remedy);

    site.run(remedy).await;
    site.restart().await;
    site.settle().await;
    assert_eq!(site.pipe_files().await, NONE);
    site.run("ALTER TABLE k REFRESH").await;
    assert_eq!(site.run("SELECT sum(v)::VARCHAR AS total FROM k").await[0]["total"], "20.5000");
    assert_eq!(site.run("SELECT count(*) AS n FROM changes").await[0]["n"], "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_loads_no_null_into_a_column_that_became_not_null() {
    let site = Site::start().await;
    site.deliver("1.csv", [1]);
    site.pipe("").await;
    site.run("ALTER TABLE t ALTER COLUMN id SET NOT NULL").await;
    site.put("2.csv", "\\N,x\n");
    site.deliver("3.csv", [3]);
    site.settle().await;
    assert_eq!(site.ids().await, [1, 3]);
    assert_eq!(site.pipe_files().await, ["2.csv: failed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_rewrites_the_files_from_before_a_promotion() {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT, v DECIMAL(4, 2)) ENABLE_SCHEMA_EVOLUTION = TRUE").await;
    site.run("INSERT INTO t VALUES (1, 1.5)").await;
    site.put("2.csv", "id,v\n2,12345678901234567890.25\n");
    site.pipe("FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)").await;
    let snapshots = async || site.run("SELECT * FROM system.snapshots('t')").await.len();
    site.advance_until("the old file is rewritten", async || snapshots().await == 3).await;
    assert_eq!(site.ids().await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_names_the_rewrite_that_maintenance_will_not_do() {
    let site = Site::start().await;
    let options = "ENABLE_SCHEMA_EVOLUTION = TRUE AUTO_OPTIMIZE = FALSE";
    site.run(&format!("CREATE OR REPLACE TABLE t (id INT, v DECIMAL(4, 2)) {options}")).await;
    site.run("INSERT INTO t VALUES (1, 1.5)").await;
    site.put("2.csv", "id,v\n2,12345678901234567890.25\n");
    site.pipe("FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)").await;
    let warnings = "SELECT 1 FROM system.load_warnings WHERE message LIKE '%OPTIMIZE TABLE%REWRITE%'";
    site.advance_until("the load warns", async || site.run(warnings).await.len() == 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_rewrites_a_keyed_table_that_follows_a_promotion() {
    let site = Site::start().await;
    site.run("CREATE OR REPLACE TABLE t (id INT NOT NULL, v FLOAT)").await;
    site.run("INSERT INTO t VALUES (1, 1.5)").await;
    site.run("CREATE TABLE k FROM CHANGES t ON (id)").await;
    site.run("ALTER TABLE k REFRESH").await;
    site.run("ALTER TABLE t MODIFY COLUMN v DOUBLE").await;
    site.run("ALTER TABLE k REFRESH").await;
    let rewrites = "SELECT 1 FROM system.snapshots('k') WHERE operation = 'replace'";
    site.advance_until("the old file is rewritten", async || site.run(rewrites).await.len() == 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_type_change_waits_for_a_stream_with_unconsumed_updates() {
    let site = Site::start().await;
    site.run("CREATE TABLE y (id VARCHAR, amount VARCHAR)").await;
    site.run("INSERT INTO y VALUES ('1', '1,50')").await;
    site.run("CREATE STREAM changes ON TABLE y APPEND_ONLY = FALSE").await;
    assert_eq!(notes(&site, "ALTER TABLE y ALTER COLUMN id TYPE INT").await, "");

    site.run("UPDATE y SET amount = replace(amount, ',', '.')").await;
    let change = "ALTER TABLE y ALTER COLUMN amount TYPE DECIMAL(12, 2)";
    let refusal = site.try_run(change).await.unwrap_err();
    assert_contains(refusal, "stream 'default.changes' has unconsumed updates or deletes");
    site.run("CREATE TABLE consumed (amount VARCHAR)").await;
    site.run("INSERT INTO consumed SELECT amount FROM changes").await;
    assert_eq!(notes(&site, change).await, "");
}
