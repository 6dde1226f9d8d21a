//! Keyed tables across crashes and restores.

use stevedore_integration_tests::objectstore::Operation;
use stevedore_integration_tests::site::Site;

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
