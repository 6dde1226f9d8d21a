//! Unloads with more partitions than open files.

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use stevedore_types::unloaded_file::UnloadedFile;

use super::*;

const ROWS: i64 = 30_000;
const PARTITIONS: usize = 100;

/// Unloads 30 MB with 1 MiB for writing, checks the rows, and returns the number of files.
async fn unload(mut fixture: Fixture) -> usize {
    fixture.runner.encoders = Encoders::new(fixture.runner.resources.cpu.clone(), 1 << 20);
    let sql = format!(
        "SELECT value, repeat('x', 1000) AS padding, value % {PARTITIONS} AS path FROM range({ROWS})"
    );
    let source = UnloadSource {
        query: Some(QuerySpec { sql, ..QuerySpec::default() }),
        storage: Some(fixture.access("in")),
        file_format: serde_json::to_string(&FileFormat::defaults(FormatKind::Parquet)).unwrap(),
        max_file_bytes: 64 << 20,
        partitioned: true,
        query_id: "q".to_owned(),
        ..UnloadSource::default()
    };
    let report = fixture.run(fixture.spec(Source::Unload(source), &[])).await.unwrap();
    let mut values = vec![Vec::new(); PARTITIONS];
    for json in &report.data_files {
        let file: UnloadedFile = serde_json::from_str(json).unwrap();
        let partition: usize = file.name.split_once('/').unwrap().0.parse().unwrap();
        let content = std::fs::File::open(fixture.path().join("in").join(file.hidden)).unwrap();
        for batch in ParquetRecordBatchReaderBuilder::try_new(content).unwrap().build().unwrap() {
            let batch = batch.unwrap();
            values[partition].extend(batch.column(0).as_primitive::<Int64Type>().iter().flatten());
        }
    }
    for (partition, mut values) in (0..).zip(values) {
        values.sort_unstable();
        assert_eq!(values, Vec::from_iter((partition..ROWS).step_by(PARTITIONS)));
    }
    assert_eq!(fixture.runner.encoders.memory_used(), 0);
    report.data_files.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn spilled_partitions_get_one_file_each() {
    assert_eq!(unload(Fixture::new()).await, PARTITIONS);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_disk_files_end_early() {
    let mut fixture = Fixture::new();
    let obstacle = fixture.path().join("not-a-directory");
    std::fs::write(&obstacle, "").unwrap();
    fixture.runner.folder = WorkFolder::new(obstacle);
    assert!(unload(fixture).await > PARTITIONS);
}
