//! ADD CONSTRAINT while another session commits.

use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::site::Site;

use super::assert_contains;

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_arrive_while_the_table_is_read_are_checked_too() {
    let site = Site::start().await;
    for (other, is_valid) in [
        ("INSERT INTO t VALUES (-1)", false),
        ("UPDATE t SET id = -1", false),
        ("INSERT INTO t VALUES (2)", true),
    ] {
        site.run("CREATE OR REPLACE TABLE t (id INT) AUTO_OPTIMIZE = FALSE AS SELECT 1").await;
        site.s3.hold_next(Operation::Read, ".parquet");
        let meanwhile = async {
            site.s3.wait_until_held(1).await;
            site.run(other).await;
            site.s3.release();
        };
        let (added, ()) = tokio::join!(site.try_run("ALTER TABLE t ADD CHECK (id > 0)"), meanwhile);
        assert_eq!(added.is_ok(), is_valid, "{other}: {added:?}");
        let error = added.and(site.try_run("INSERT INTO t VALUES (-1)").await).unwrap_err();
        assert_contains(error, "is violated by id = -1");
    }
}
