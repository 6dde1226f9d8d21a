//! Which files a pipe loads.

use stevedore_integration_tests::files;
use stevedore_integration_tests::site::{Site, create_pipe};

use super::assert_contains;

const COPY_PARQUET: &str = "COPY INTO t FROM @s FILE_FORMAT = (TYPE = PARQUET)";

fn parquet() -> Vec<u8> {
    files::parquet_of_json(r#"{"id": 1, "v": "x"}"#)
}

#[tokio::test(flavor = "multi_thread")]
async fn backfill_does_not_hide_other_partitions() {
    let site = Site::start().await;
    site.deliver("day=1/a.csv", [1]);
    site.deliver("day=2/a.csv", [2]);
    site.run(&create_pipe("PIPE_EXECUTION_PAUSED = TRUE", "COPY INTO t FROM @s")).await;
    site.run("COPY INTO t FROM (SELECT $1, $2 FROM @s WHERE day = 1)").await;
    assert_eq!(site.verify().await, ["day=1/a.csv: ok", "day=2/a.csv: not_loaded"]);
    site.run("ALTER PIPE p SET PIPE_EXECUTION_PAUSED = FALSE").await;
    site.settle().await;
    assert_eq!(site.ids().await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn widening_a_pipe_keeps_its_starting_point() {
    let site = Site::start().await;
    site.deliver("eu/old.csv", [1]);
    site.deliver("us/old.csv", [2]);
    site.run(&create_pipe("START_WITH = NEW", "COPY INTO t FROM @s/eu/")).await;
    site.settle().await;
    site.deliver("eu/new.csv", [3]);
    site.run(&create_pipe("START_WITH = NEW", "COPY INTO t FROM @s")).await;
    site.settle().await;
    assert_eq!(site.ids().await, [3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_do_not_load_a_delta_table() {
    let site = Site::start().await;
    site.run(&create_pipe("INTEGRATION = 'events'", COPY_PARQUET)).await;
    site.settle().await;
    site.put("orders/_delta_log/00000000000000000000.json", "{}");
    for name in ["orders/part-0.parquet", "orders/part-1.parquet"] {
        site.put(name, parquet());
        site.announce(name).await;
    }
    site.advance_until("the files are examined", async || site.status().await["pending_files"] == "0").await;
    assert_eq!(site.ids().await, [0_u32; 0]);
    assert_contains(&site.status().await["last_error"], "Delta Lake");
}

#[tokio::test(flavor = "multi_thread")]
async fn listing_loads_no_page_of_an_iceberg_table() {
    let site = Site::start().await;
    let content = parquet();
    for number in 0..1_100 {
        site.put(&format!("orders/data/{number:04}.parquet"), &content);
    }
    site.put("orders/metadata/v1.metadata.json", "{}");
    site.run(&create_pipe("", COPY_PARQUET)).await;
    site.advance_until("the pipe has stalled", async || {
        let status = site.status().await;
        status["state"] == "STALLED_LISTING_ERROR" && status["pending_files"] == "0"
    })
    .await;
    assert_contains(&site.status().await["state_reason"], "Iceberg");
    assert_eq!(site.ids().await.len(), 0);
}
