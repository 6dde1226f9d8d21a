//! Keyed tables across crashes and restores.

use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::site::{STAGE, Site, create_pipe};

use super::NONE;

async fn create(site: &Site, table: &str, changes: &str) {
    site.run(&format!("CREATE TABLE {changes} (id INT NOT NULL)")).await;
    site.run(&format!("CREATE OR REPLACE TABLE {table} FROM CHANGES {changes} ON (id) MAX_DELAY = 0")).await;
}

/// Inserts a change, and does something while its refresh is running.
async fn during_refresh(site: &Site, id: u32, interruption: impl Future<Output = ()>) {
    site.s3.hold_next(Operation::Read, ".parquet");
    site.run(&format!("INSERT INTO c VALUES ({id})")).await;
    site.s3.wait_until_held(1).await;
    interruption.await;
    site.s3.release();
    site.advance_until("the change is applied", async || site.ids().await.contains(&id)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refreshes_continue_after_a_crash_and_a_restore() {
    let site = Site::start().await;
    create(&site, "t", "c").await;
    create(&site, "detached", "d").await;
    during_refresh(&site, 1, site.restart()).await;
    during_refresh(&site, 2, site.back_up()).await;
    site.run("DELETE FROM c WHERE id = 2").await;
    site.run("ALTER TABLE t REFRESH").await;
    site.run("ALTER TABLE detached DETACH CHANGES").await;
    create(&site, "newer", "n").await;

    assert_eq!(site.restore().await, NONE);
    for table in ["c", "detached", "n"] {
        site.run(&format!("INSERT INTO {table} VALUES (3)")).await;
    }
    let are_current = async || site.ids().await == [1, 3] && site.run("SELECT * FROM newer").await.len() == 1;
    site.advance_until("both tables are current", are_current).await;
}

/// Replaces `t`, and does something while the build writes its rows. The statement's client is gone by then.
async fn during_build(site: &Site, sql: &str, interruption: impl Future<Output = ()>) {
    site.s3.hold_next(Operation::Write, ".parquet");
    tokio::select! {
        result = site.try_run(sql) => panic!("the build was not held: {result:?}"),
        () = site.s3.wait_until_held(1) => {}
    }
    interruption.await;
    site.s3.release();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_is_replaced_only_by_a_complete_build() {
    let site = Site::start().await;
    let replace = "CREATE OR REPLACE TABLE t FROM CHANGES c ON (id) DELETE WHEN";
    let deliver = async |id: u32| {
        site.deliver(&format!("{id}.csv"), [id]);
        site.settle().await;
        site.run("ALTER TABLE t REFRESH").await;
    };
    site.run("CREATE TABLE c (id INT NOT NULL, v VARCHAR)").await;
    site.run(&format!("{replace} id = 0")).await;
    site.run(&create_pipe("", "COPY INTO c FROM @s")).await;
    deliver(1).await;
    site.run("CREATE STREAM new_rows ON TABLE t").await;

    site.try_run(&format!("{replace} v::INT = 1")).await.unwrap_err();
    assert_eq!(site.ids().await, [1]);
    deliver(2).await;
    assert_eq!(site.run("SELECT id FROM new_rows").await.len(), 1);

    let load_and_crash = async {
        site.run("INSERT INTO c VALUES (3, 'x')").await;
        site.run("ALTER TABLE t REFRESH").await;
        assert_eq!(site.ids().await, [1, 2, 3]);
        assert_eq!(site.run("SELECT id FROM new_rows").await.len(), 2);
        site.restart().await;
    };
    during_build(&site, &format!("{replace} id = 1"), load_and_crash).await;
    site.advance_until("the new table is current", async || site.ids().await == [2, 3]).await;
    deliver(4).await;
    assert_eq!(site.ids().await, [2, 3, 4]);
}

const REPLACE_WITHOUT_1: &str =
    "CREATE OR REPLACE TABLE t FROM CHANGES c ON (id) DELETE WHEN id = 1 MAX_DELAY = 0";

/// A site whose keyed table `t` has the ids 1 and 2.
async fn site_with_keyed_table() -> Site {
    let site = Site::start().await;
    create(&site, "t", "c").await;
    site.run("INSERT INTO c VALUES (1), (2)").await;
    site.run("ALTER TABLE t REFRESH").await;
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_build_leaves_the_old_table() {
    let site = site_with_keyed_table().await;
    site.s3.hold_next(Operation::Write, ".parquet");
    let cancel = async {
        site.s3.wait_until_held(1).await;
        let builds = site.run("SELECT id FROM system.jobs WHERE kind = 'create_table_as'").await;
        site.run(&format!("KILL '{}'", builds[0]["id"])).await;
        site.s3.release();
    };
    let (result, ()) = tokio::join!(site.try_run(REPLACE_WITHOUT_1), cancel);
    let error = result.unwrap_err();
    assert!(error.to_string().contains("cancelled"), "{error}");

    site.run("INSERT INTO c VALUES (3)").await;
    site.run("ALTER TABLE t REFRESH").await;
    assert_eq!(site.ids().await, [1, 2, 3]);
    site.run(REPLACE_WITHOUT_1).await;
    assert_eq!(site.ids().await, [2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_table_follows_a_truncate_during_its_build() {
    let site = site_with_keyed_table().await;
    let truncate = async {
        site.run("TRUNCATE TABLE c").await;
        site.run("INSERT INTO c VALUES (1), (3)").await;
    };
    during_build(&site, REPLACE_WITHOUT_1, truncate).await;
    site.advance_until("the new table is current", async || site.ids().await == [3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_taken_during_a_build_restores_the_new_table() {
    let site = site_with_keyed_table().await;
    during_build(&site, REPLACE_WITHOUT_1, site.back_up()).await;
    site.advance_until("the table is replaced", async || site.ids().await == [2]).await;

    site.restore().await;
    site.run("INSERT INTO c VALUES (3)").await;
    site.advance_until("the new table is current", async || site.ids().await == [2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_on_the_parent_continues_the_order_of_a_loaded_directory() {
    let site = Site::start().await;
    let values = async || {
        site.run("ALTER TABLE t REFRESH").await;
        site.run("SELECT v FROM t ORDER BY id").await.iter().map(|row| row["v"].clone()).collect::<Vec<_>>()
    };
    site.run("CREATE TABLE c (id INT NOT NULL, v VARCHAR)").await;
    site.run("CREATE OR REPLACE TABLE t FROM CHANGES c ON (id)").await;
    // Only the checkpoint has the base folder.
    site.back_up().await;
    site.put("08/part-1.csv", "1,august\n2,august\n");
    let options = "CONNECTION = (CONNECTION_NAME = 'lake') FILE_FORMAT = (TYPE = CSV)";
    site.run(&format!("COPY INTO c FROM 's3://{STAGE}08/' {options}")).await;
    site.put("07/part-2.csv", "1,july\n2,july\n");
    site.put("09/part-0.csv", "1,september\n");
    site.run(&create_pipe("", "COPY INTO c FROM @s")).await;
    site.settle().await;
    assert_eq!(values().await, ["september", "august"]);

    site.restore().await;
    site.put("08/part-2.csv", "1,later\n2,later\n");
    site.run("COPY INTO c FROM @s").await;
    assert_eq!(values().await, ["september", "later"]);
}

/// Creates the keyed table `k` with random keys, in data files of about 200 kB.
async fn create_with_random_keys(site: &Site, partitions: u32) {
    site.run("CREATE TABLE c (id VARCHAR NOT NULL, version BIGINT NOT NULL, shop BIGINT)").await;
    insert_versions(site, partitions, partitions * 3_000, 0).await;
    site.run(
        "CREATE TABLE k FROM CHANGES c ON (id) SEQUENCE BY (version) MAX_DELAY = 1 HOUR PARTITION BY (shop)",
    )
    .await;
}

async fn insert_versions(site: &Site, partitions: u32, keys: u32, version: u32) {
    let key = "md5('a' || number::STRING) || md5('b' || number::STRING) || md5('c' || number::STRING) || md5(number::STRING)";
    site.run(&format!("INSERT INTO c SELECT {key}, {version}, number % {partitions} FROM numbers({keys})"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refresh_rewrites_only_some_of_many_small_partitions() {
    let site = Site::start().await;
    create_with_random_keys(&site, 12).await;
    insert_versions(&site, 12, 12, 1).await;
    let before = site.store.bytes_written(".parquet");
    site.run("ALTER TABLE k REFRESH").await;
    let written = site.store.bytes_written(".parquet") - before;
    assert!(before > 4_500_000 && written < 1_400_000, "{written} bytes after {before}");
    let totals = site.run("SELECT count(*) AS keys, sum(version) AS changed FROM k").await;
    assert_eq!([&totals[0]["keys"], &totals[0]["changed"]], ["36000", "12"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn refreshes_read_unchanged_keys_from_the_store_once() {
    let site = Site::start().await;
    create_with_random_keys(&site, 3).await;
    site.run("ALTER TABLE k SET OPTIONS (DEFER_REWRITES = TRUE)").await;
    let mut reads = Vec::new();
    for version in [1, 2] {
        // Both change a key of the first partition, and the second also one of the next.
        insert_versions(&site, 3, version, version).await;
        let before = site.store.bytes_read(".parquet");
        site.run("ALTER TABLE k REFRESH").await;
        reads.push(site.store.bytes_read(".parquet") - before);
    }
    assert!(reads[1] < reads[0] / 10, "{reads:?}");
    let totals = site.run("SELECT count(*) AS keys, sum(version) AS changed FROM k").await;
    assert_eq!([&totals[0]["keys"], &totals[0]["changed"]], ["9000", "4"]);
}
