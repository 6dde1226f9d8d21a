//! The partitioning and the cluster key change while rows are being written.

use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::site::Site;

const REPARTITION: &str = "ALTER TABLE t SET PARTITION BY (bucket(2, id))";

/// Runs `sql` while `writer` writes its first data file.
async fn interrupt<T>(site: &Site, writer: impl Future<Output = T>, sql: &str) -> T {
    site.s3.hold_next(Operation::Write, ".parquet");
    let meanwhile = async {
        site.s3.wait_until_held(1).await;
        site.run(sql).await;
        site.s3.release();
    };
    tokio::join!(writer, meanwhile).0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_loads_and_corrects_files_across_layouts() {
    let site = Site::start().await;
    site.deliver("a.csv", [2, 1]);
    site.pipe("ON_CHANGE = REPLACE").await;
    let load = async {
        site.deliver("b.csv", [4, 3]);
        site.settle().await;
    };
    interrupt(&site, load, REPARTITION).await;
    assert_eq!(site.ids().await, [1, 2, 3, 4]);

    let correct = async {
        site.deliver("a.csv", [5, 2, 1]);
        site.advance_until("the file is replaced", async || site.ids().await == [1, 2, 3, 4, 5]).await;
    };
    interrupt(&site, correct, "ALTER TABLE t SET PARTITION BY (v)").await;

    site.run("ALTER TABLE t CLUSTER BY (id)").await;
    site.run("CREATE STREAM changes ON TABLE t APPEND_ONLY = FALSE").await;
    site.run("OPTIMIZE TABLE t COMPACT").await;
    assert!(site.run("SELECT id FROM changes").await.is_empty());
    assert_eq!(site.settle().await["state"], "RUNNING");
    assert_eq!(site.verify().await, ["a.csv: ok", "b.csv: ok"]);
    site.run("REVERT FILE 'b.csv' IN t").await;
    assert_eq!(site.ids().await, [1, 2, 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_commit_files_of_the_earlier_partitioning() {
    let site = Site::start().await;
    for (sql, expected) in [
        ("INSERT INTO t VALUES (3, 'x')", vec![1, 2, 3]),
        ("UPDATE t SET id = 7 WHERE id = 1", vec![2, 7]),
        ("OPTIMIZE TABLE t COMPACT", vec![1, 2]),
    ] {
        site.run("CREATE OR REPLACE TABLE t (id INT, v VARCHAR) PARTITION BY (v) AUTO_OPTIMIZE = FALSE")
            .await;
        site.run("INSERT INTO t VALUES (1, 'x')").await;
        site.run("INSERT INTO t VALUES (2, 'x')").await;
        interrupt(&site, site.run(sql), REPARTITION).await;
        assert_eq!(site.ids().await, expected, "{sql}");
        site.run("OPTIMIZE TABLE t COMPACT").await;
        assert_eq!(site.ids().await, expected, "{sql}");
    }
}
