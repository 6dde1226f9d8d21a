//! Statements that copy and filter encoded columns, with the tables stored in a bucket.

use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::objectstore::S3Server;
use stevedore_integration_tests::show;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_insert_from_a_large_table_in_s3_takes_the_rows_of_its_query() {
    let s3 = S3Server::start(&["lake"]).await;
    let warehouse = Some(("s3://lake/wh/".to_owned(), s3.connection().to_vec()));
    let config = ClusterConfig { warehouse, coordinators: 1, workers: 1, ..ClusterConfig::default() };
    let cluster = Cluster::start(config).await;
    let client = cluster.client(cluster.leader().await.0).await;
    let run = async |sql: &str| show::rows(&client.query(sql).await.unwrap_or_else(|e| panic!("{e}\n{sql}")));
    let columns = "value AS id, value % 10 AS kind, nullif('n' || (value % 3)::VARCHAR, 'n0') AS name";
    run(&format!("CREATE TABLE source AS SELECT {columns} FROM range(0, 80000)")).await;
    // No filter; all rows pass, most, a few, none.
    for filter in ["", "WHERE id >= 0", "WHERE kind >= 4", "WHERE id BETWEEN 8 AND 12", "WHERE kind > 9"] {
        run(&format!("CREATE OR REPLACE TABLE t AS SELECT * FROM source {filter}")).await;
        let expected = run(&format!("SELECT * FROM source {filter} ORDER BY id")).await;
        assert!(run("SELECT * FROM t ORDER BY id").await == expected, "{filter}");
    }
}
