//! Every loaded row has its file and record number, and every file its checksum, whichever path loads it.

use arrow::array::{Int64Array, StringArray};
use iceberg::spec::{StructType, Transform};
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;
use stevedore_iceberg::{data_file_json, source_bounds};
use stevedore_types::checksum::Checksum;

use super::*;

/// In these tests, a record consists of its number and the name of its file.
fn fixture() -> Fixture {
    Fixture { columns: vec![column("n", "BIGINT", None), column("name", "VARCHAR", None)], ..Fixture::new() }
}

/// Every hundredth record is invalid, and has two lines.
fn csv_file(fixture: &Fixture, number: u32, records: u32) -> FileTask {
    let name = format!("{number}.csv");
    let record = |n: u32| if n.is_multiple_of(100) { "x,\"a\nb\"\n".into() } else { format!("{n},{name}\n") };
    fixture.file(number, &name, (1..=records).map(record).collect::<String>())
}

fn parquet_file(fixture: &Fixture) -> FileTask {
    let numbers: ArrayRef = Arc::new(Int64Array::from_iter_values(1..=132_000));
    let names: ArrayRef = Arc::new(StringArray::from(vec!["a.parquet"; numbers.len()]));
    let batch =
        RecordBatch::try_from_iter_with_nullable([("n", numbers, true), ("name", names, true)]).unwrap();
    let properties = WriterProperties::builder()
        .set_max_row_group_row_count(Some(66_000))
        .set_compression(Compression::ZSTD(Default::default()));
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties.build())).unwrap();
    writer.write(&batch).unwrap();
    fixture.file(0, "a.parquet", writer.into_inner().unwrap())
}

async fn assert_loads(fixture: &Fixture, spec: SliceSpec, count: usize) -> SliceReport {
    let report = fixture.run(spec.clone()).await.unwrap();
    let rows = fixture.rows();
    assert_eq!(rows.len(), count);
    for row in rows {
        let values: Vec<_> = row.split('|').collect();
        assert_eq!(values[2], format!("{}:{}", values[1], values[0]));
    }
    let Some(Source::Copy(copy)) = spec.source else { unreachable!() };
    for (task, file) in copy.scan.unwrap().files.iter().zip(&report.files) {
        let bytes = std::fs::read(fixture.path().join("in").join(&task.path)).unwrap();
        assert_eq!(file.checksum, Some(Checksum::of(&bytes)), "{}", task.name);
    }
    report
}

#[tokio::test]
async fn rejected_and_filtered_records_count() {
    for (mode, held_bytes) in
        [(ErrorMode::Continue, 0), (ErrorMode::SkipFileN, 0), (ErrorMode::SkipFileN, 1 << 20)]
    {
        let mut fixture = fixture();
        fixture.runner.resources.settings.held_bytes = held_bytes;
        let files = vec![csv_file(&fixture, 3, 250), csv_file(&fixture, 8, 9)];
        let spec = fixture.load(files, FormatKind::Csv, |copy| {
            copy.transform = r#"SELECT "$1", "$2" FROM "s1" WHERE "$1" <> '7'"#.into();
            copy.on_error = Some(OnError { mode: mode.into(), limit: 5 });
        });
        assert_loads(&fixture, spec, 247 + 8).await;
    }
}

#[tokio::test]
async fn joined_small_files_are_told_apart_and_bounded_in_the_manifest() {
    let fixture = fixture();
    let files = (10..130).map(|number| csv_file(&fixture, number, 1 + number % 3)).collect();
    let spec = fixture.load(files, FormatKind::Csv, |_| {});
    let (job, schema) = (attempt_of(&spec).unwrap().slice.job, schema_of(&fixture.target(&[])).unwrap());
    let report = assert_loads(&fixture, spec, 240).await;
    let schema = source_bounds::with_bound_fields(&schema).unwrap();
    let file = data_file_json::from_json(&report.data_files[0], 0, &StructType::new(Vec::new()), &schema);
    assert_eq!(source_bounds::loads(&file.unwrap()), Some((job, 10)..=(job, 129)));
}

#[tokio::test]
async fn the_parts_of_a_text_file_continue_its_numbering() {
    let fixture = fixture();
    let files = vec![csv_file(&fixture, 0, 10_000), csv_file(&fixture, 1, 5), csv_file(&fixture, 2, 10_000)];
    assert_loads(&fixture, fixture.in_parts(fixture.load(files, FormatKind::Csv, |_| {})).await, 19_805)
        .await;
    assert!(segments_in(open(&fixture.data_files()[0]).metadata()).unwrap().segments().len() > 10);
}

#[tokio::test]
#[ignore = "slow"]
async fn copied_and_filtered_row_groups_keep_their_positions() {
    let filtered = r#"SELECT "n", "name" FROM "s1" WHERE "n" > 10 AND "n" <> 50000"#;
    for (transform, is_split, rows) in [("", false, 132_000), ("", true, 132_000), (filtered, false, 131_989)]
    {
        let fixture = fixture();
        let spec = fixture.load(vec![parquet_file(&fixture)], FormatKind::Parquet, |copy| {
            (copy.transform, copy.needs_checksums) = (transform.into(), true);
        });
        assert_loads(&fixture, if is_split { fixture.in_parts(spec).await } else { spec }, rows).await;
        let footer = open(&fixture.data_files()[0]).metadata().clone();
        assert_eq!(footer.num_row_groups(), 2, "the source file's row groups must be kept");
        assert!(footer.row_groups().iter().all(|group| group.column(2).compressed_size() < 200));
    }
}

#[tokio::test]
async fn the_file_of_a_partition_describes_only_its_own_sources() {
    let fixture = fixture();
    let files = (0..100).map(|number| csv_file(&fixture, number, 20)).collect();
    let mut spec = fixture.load(files, FormatKind::Csv, |_| {});
    let target = spec.target.as_mut().unwrap();
    let by_name = PartitionSpec::builder(schema_of(target).unwrap()).add_partition_field(
        "name",
        "name",
        Transform::Identity,
    );
    target.partition_spec = serde_json::to_string(&by_name.unwrap().build().unwrap()).unwrap();
    assert_loads(&fixture, spec, 2000).await;
    let segments = |path: PathBuf| segments_in(open(&path).metadata()).unwrap().segments().len();
    assert_eq!(fixture.data_files().into_iter().map(segments).collect::<Vec<_>>(), [1; 100]);
}

#[tokio::test]
async fn an_insert_writes_no_source() {
    let fixture = fixture();
    fixture.run(fixture.insert("SELECT 2, 'b'", &[])).await.unwrap();
    assert_eq!(fixture.rows(), ["2|b"]);
}

#[tokio::test]
async fn a_text_part_that_an_older_version_planned_has_exact_lines_and_no_source() {
    let fixture = fixture();
    let file = fixture.file(0, "a.tsv", "1\ta\n2\tb\n3\tc\nx\td\n");
    let part = FileTask { range_start: 8, range_end: 16, part: 1, parts: 2, ..file };
    let aborting = fixture.load(vec![part.clone()], FormatKind::Tsv, |copy| copy.on_error = None);
    let error = fixture.run(fixture.in_parts(aborting).await).await.unwrap_err().error.to_string();
    assert!(error.contains("line 4:"), "{error}");
    fixture.run(fixture.in_parts(fixture.load(vec![part], FormatKind::Tsv, |_| {})).await).await.unwrap();
    assert_eq!(fixture.rows(), ["3|c"]);
}
