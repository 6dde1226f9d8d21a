//! Queries whose inputs exceed the memory, and the plans that keep their costs low.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, Int64Array};
use iceberg::spec::{Literal, Transform, UnboundPartitionSpec};
use stevedore_proto::v1::Relation;
use stevedore_types::file_format::FormatKind;

use crate::test_support::{Fixture, TestTable, column, rows_relation, stage, text};

async fn csv(fixture: &Fixture, rows: usize, line: fn(usize) -> String) -> Vec<Relation> {
    let content: String = (0..rows).map(|row| line(row) + "\n").collect();
    vec![stage(fixture, FormatKind::Csv, &[text("a.csv", &content)]).await]
}

async fn plan(fixture: &Fixture, sql: &str, relations: &[Relation]) -> String {
    fixture.rows(&format!("EXPLAIN {sql}"), relations.to_vec()).await.pop().unwrap()
}

#[tokio::test]
async fn a_join_holds_a_small_file_in_memory() {
    let fixture = Fixture::with_memory(1 << 20);
    let mut table = TestTable::create(&fixture, "big", vec![column("id", "BIGINT")]);
    table.import(vec![("id", Arc::new(Int64Array::from_iter_values(0..150_000)))], vec![]).await;
    let mut relations = csv(&fixture, 3, |row| row.to_string()).await;
    relations.push(fixture.table("big", &table.commit().await));
    let file = r#"(SELECT __cast("$1", 'BIGINT') AS k FROM __rel_0)"#;
    for (from, count) in [
        (format!("big JOIN {file} f ON id = k"), "3"),
        (format!("{file} f JOIN big ON id = k"), "3"),
        (format!("big LEFT JOIN {file} f ON id = k"), "150000"),
        (format!("big JOIN {file} f ON id < k"), "3"),
        (format!("big WHERE id IN {file}"), "3"),
        (format!("big WHERE id = 9 OR id IN {file}"), "4"),
        (format!("big WHERE id NOT IN {file}"), "149997"),
    ] {
        assert_eq!(fixture.rows(&format!("SELECT count(id) FROM {from}"), relations.clone()).await, [count]);
    }
}

#[tokio::test]
async fn a_join_does_not_hold_a_large_file_in_memory() {
    let fixture = Fixture::with_memory(1 << 20);
    let mut relations = csv(&fixture, 20_000, |row| format!("{row:0100}")).await;
    relations.push(rows_relation("few", vec![("n", "INT", Arc::new(Int32Array::from(vec![100])))]));
    let sql = r#"SELECT count("$1") FROM __rel_0 JOIN few ON character_length("$1") = n"#;
    assert_eq!(fixture.rows(sql, relations).await, ["20000"]);
}

#[tokio::test]
async fn distinct_calls_give_the_same_results_in_two_steps() {
    let (ample, scarce) = (Fixture::new(), Fixture::with_memory(8 << 20));
    let line = |row| format!("{},{},{row:0999}", row % 3, row % 11);
    let (ample_file, scarce_file) = (csv(&ample, 1000, line).await, csv(&scarce, 1000, line).await);
    let rows = r#"SELECT nullif("$1", '0') AS g, nullif(__cast("$2", 'INT'), 5) AS n FROM __rel_0"#;
    for calls in [
        "count(DISTINCT n), count(*), count(n), sum(n), avg(n), min(g), bool_or(n > 9)",
        "count(DISTINCT n), count(DISTINCT g), count(DISTINCT g, n), count(*), max(n / 2)",
        "sum(DISTINCT n), avg(DISTINCT n), count(*), sum(__cast(n, 'DECIMAL(9, 2)'))",
        "count(DISTINCT n) FILTER (WHERE n > 3), count(DISTINCT n), count(*) FILTER (WHERE n > 20)",
    ] {
        for clauses in ["", "WHERE n > 20", "GROUP BY g ORDER BY g", "GROUP BY n % 2 ORDER BY n % 2"] {
            let sql = format!("SELECT {calls} FROM ({rows}) t {clauses}");
            assert!(plan(&scarce, &sql, &scarce_file).await.contains("__distinct_"), "{sql}");
            let expected = ample.run(&sql, ample_file.clone()).await.unwrap();
            assert_eq!(scarce.run(&sql, scarce_file.clone()).await.unwrap(), expected, "{sql}");
        }
        let sql = format!("SELECT {calls} FROM ({rows}) t");
        assert!(!plan(&ample, &sql, &ample_file).await.contains("__distinct_"), "{sql}");
    }
}

#[tokio::test]
async fn a_duplicate_check_and_the_latest_row_of_each_key_spill() {
    let fixture = Fixture::with_memory(16 << 20);
    let file = csv(&fixture, 300_000, |row| format!("{:032},{row}", row % 290_000)).await;
    let duplicates = r#"SELECT count(DISTINCT "$1"), count(*) FROM __rel_0"#;
    assert_eq!(fixture.rows(duplicates, file.clone()).await, ["290000|300000"]);
    let latest =
        r#"SELECT "$2" AS v FROM __rel_0 QUALIFY row_number() OVER (PARTITION BY "$1" ORDER BY "$2") = 1"#;
    assert_eq!(fixture.rows(&format!("SELECT count(v) FROM ({latest}) t"), file).await, ["290000"]);
}

#[tokio::test]
async fn manifests_of_other_partitions_are_not_read() {
    let fixture = Fixture::new();
    let mut table = TestTable::create(&fixture, "parts", vec![column("p", "INT")]);
    let spec = UnboundPartitionSpec::builder().add_partition_field(1, "p", Transform::Identity).unwrap();
    table.map_metadata(|builder| builder.add_default_partition_spec(spec.build()).unwrap());
    for value in [1, 3] {
        let values: ArrayRef = Arc::new(Int32Array::from(vec![value]));
        table.import(vec![("p", values)], vec![Some(Literal::int(value))]).await;
    }
    let location = table.commit().await;
    fixture.warehouse.file_io().delete(location.replace("v1.metadata.json", "data.avro")).await.unwrap();
    for (condition, is_skipped) in
        [("p = 4", true), ("p < 1 OR p > 3", true), ("p IS NULL", true), ("p >= 3", false), ("p <> 1", false)]
    {
        let sql = format!("SELECT p FROM t WHERE {condition}");
        assert_eq!(fixture.run(&sql, vec![fixture.table("t", &location)]).await.is_ok(), is_skipped, "{sql}");
    }
}

#[tokio::test]
async fn long_chains_keep_the_order_of_their_operands() {
    let fixture = Fixture::new();
    let file = csv(&fixture, 1, |_| "7".to_owned()).await;
    let chain = |first: &str, step: fn(i32) -> String| {
        format!("SELECT {first}{} AS v FROM __rel_0", (1..40).map(step).collect::<String>())
    };
    let number = r#"__cast("$1", 'DOUBLE')"#;

    let quotient = chain(number, |n| format!(" / {n}"));
    let expected = (1..40).fold(7.0, |value, n| value / f64::from(n));
    assert_eq!(fixture.rows(&quotient, file.clone()).await[0].parse(), Ok(expected));
    assert_eq!(plan(&fixture, &quotient, &file).await.matches("__divide(").count(), 1);

    let sum = chain(number, |n| format!(" - 0.{n}"));
    let expected = (1..40).fold(7.0, |value: f64, n| value - format!("0.{n}").parse::<f64>().unwrap());
    assert_eq!(fixture.rows(&sum, file.clone()).await[0].parse(), Ok(expected));

    let joined = chain(r#""$1""#, |n| format!(" || {n}"));
    let expected = (1..40).fold("7".to_owned(), |value, n| format!("{value}{n}"));
    assert_eq!(fixture.rows(&joined, file.clone()).await, [expected]);
    // Only regrouping makes two constants the operands of one operator.
    assert!(plan(&fixture, &joined, &file).await.contains("3839"));
}
