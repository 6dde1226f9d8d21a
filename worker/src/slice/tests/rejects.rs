//! REJECTS keeps each rejected row once, with its position in its file.

use stevedore_proto::v1::Rejects;
use stevedore_types::rejects::COLUMNS;

use super::*;

pub(super) fn spec(
    fixture: &Fixture,
    files: Vec<FileTask>,
    (mode, errors): (ErrorMode, u64),
    limit: u64,
) -> SliceSpec {
    std::fs::create_dir_all(fixture.path().join("table/rejects")).unwrap();
    let mut columns = COLUMNS.map(|(name, ty)| Column { ty, ..column(name, "INT", None) }).to_vec();
    columns.insert(0, column("status", "VARCHAR", Some("'new'")));
    let (schema, properties) = TableSchema { columns }.to_new_iceberg().unwrap();
    let table = fixture.target(&[2, 3, 4, 5, 6, 7, 8, 9, 10]);
    let target = TableTarget {
        iceberg_schema: serde_json::to_string(&schema).unwrap(),
        properties: properties.into_iter().collect(),
        data_location: table.data_location.replace("table/data", "table/rejects"),
        ..table
    };
    fixture.load(files, FormatKind::Csv, |copy| {
        copy.on_error = Some(OnError { mode: mode.into(), limit: errors });
        copy.rejects = Some(Rejects { target: Some(target), limit, started_on_ms: 1000 });
    })
}

/// File, line, row, error code and source.
fn rejected(fixture: &Fixture) -> Vec<String> {
    let shown = |row: &String| [1, 2, 3, 5, 10].map(|index| row.split('|').nth(index).unwrap()).join(" ");
    fixture.rows_in("table/rejects").iter().map(shown).collect()
}

#[tokio::test]
async fn rejected_rows_and_files_are_kept_whether_or_not_their_file_is_loaded() {
    for (on_error, rows) in
        [((ErrorMode::Continue, 0), 2), ((ErrorMode::SkipFile, 0), 0), ((ErrorMode::SkipFileN, 3), 2)]
    {
        let mut fixture = Fixture::new();
        // Rows are written early, and files are read again.
        fixture.runner.resources.settings.held_bytes = 0;
        let files = vec![
            fixture.file(4, "a.csv", "1,\"two\nlines\"\nx,bad\n3,c\n\\N,d\n"),
            fixture.file(5, "b.csv", "1,too,many\n"),
            fixture.file(6, "gone.csv", "1,a\n"),
            fixture.file(7, "cut.csv.gz", b"\x1f\x8b\x08\0\0\0\0\0\0\x03"),
        ];
        std::fs::remove_file(fixture.path().join("in/gone.csv")).unwrap();
        let spec = spec(&fixture, files, on_error, 2);
        let job = attempt_of(&spec).unwrap().slice.job;
        let SliceReport { totals, files, .. } = fixture.run(spec).await.unwrap();
        assert_eq!(
            rejected(&fixture),
            [
                "a.csv 3 2 invalid_value a.csv:2",
                "a.csv 5 4 null_value a.csv:4",
                "b.csv 1 1 column_count b.csv:1",
                "cut.csv.gz NULL NULL file_error cut.csv.gz:0",
            ]
        );
        let first = &fixture.rows_in("table/rejects")[0];
        let message = &files[0].first_error;
        let expected = format!("new|a.csv|3|2|id|invalid_value|{message}|x,bad|{job}|1970-01-01T00:00:01");
        assert!(first.starts_with(&expected), "{first}");
        assert_eq!((totals.rows, totals.errors, totals.data_files), (rows, 5, 1 + rows.min(1)));
        assert!(files.iter().all(|file| !file.note.contains("REJECTS_LIMIT")));
    }
}

#[tokio::test]
async fn the_limit_applies_to_each_file_across_its_parts_and_is_reported() {
    for (mode, errors) in [(ErrorMode::Continue, 5), (ErrorMode::SkipFile, 4)] {
        let fixture = Fixture::new();
        let content = ("1,good\n".repeat(9_999) + "x,bad\n").repeat(5);
        let files = vec![fixture.file(0, "a", &content), fixture.file(1, "b", &content)];
        let report = fixture.run(fixture.in_parts(spec(&fixture, files, (mode, 0), 3)).await).await.unwrap();
        let kept =
            |file| [10_000, 20_000, 30_000].map(|n| format!("{file} {n} {n} invalid_value {file}:{n}"));
        assert_eq!(rejected(&fixture), ["a", "b"].map(kept).concat());
        assert_eq!(report.files[1].errors, errors);
        assert!(report.files[0].note.contains("REJECTS_LIMIT is 3"), "{report:?}");
    }
}
