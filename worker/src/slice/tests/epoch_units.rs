//! The epoch unit of a column does not depend on how its load is split.

use super::*;

/// NULLs, then millisecond timestamps from 2024, then as many from January 1970, which look like seconds in 1997.
fn milliseconds(rows: usize) -> String {
    ["null", "1714557600000", "864000000"]
        .map(|at| format!("{{\"id\":1,\"at\":{at:13}}}\n").repeat(rows))
        .concat()
}

#[tokio::test]
async fn every_block_and_part_of_a_file_has_the_unit_of_its_first_rows() {
    const ROWS: usize = 10_000;
    for (parts, block_bytes) in [(1, 4 << 10), (1, 1 << 20), (2, 1 << 20), (5, 4 << 10)] {
        let mut fixture = Fixture::new();
        fixture.columns[1] = column("at", "TIMESTAMP", None);
        fixture.runner.resources.settings.block_bytes = block_bytes;
        let whole = fixture.file(0, "a.ndjson", milliseconds(ROWS));
        let (mut rows, mut errors) = (0, 0);
        for part in 0..parts {
            let offset = |part: u32| whole.size * u64::from(part) / u64::from(parts);
            let task = match parts {
                1 => whole.clone(),
                _ => FileTask {
                    part,
                    parts,
                    range_start: offset(part),
                    range_end: offset(part + 1),
                    ..whole.clone()
                },
            };
            let mut spec = fixture.copy(vec![task], "", ErrorMode::Continue);
            if let Some(Source::Copy(CopySource { scan: Some(scan), .. })) = &mut spec.source {
                scan.file_format = serde_json::to_string(&FileFormat::defaults(FormatKind::Ndjson)).unwrap();
            }
            let report = fixture.run(spec).await.unwrap().files.remove(0);
            assert!(report.note.is_empty() || report.note.ends_with("at in milliseconds"), "{report:?}");
            (rows, errors) = (rows + report.rows, errors + report.errors);
        }
        assert_eq!((rows, errors), (2 * ROWS as u64, ROWS as u64), "{parts} parts");
        assert!(fixture.rows().iter().all(|row| !row.contains("1997-")));
    }
}

#[tokio::test]
async fn a_slice_has_the_unit_of_files_that_other_slices_load() {
    for transform in ["", r#"SELECT "$1", __cast(btrim("$2"), 'TIMESTAMP') FROM "s1""#] {
        let mut fixture = Fixture::new();
        fixture.columns[1] = column("at", "TIMESTAMP", None);
        let first = fixture.file(0, "a.csv", "1,1714557600000\n".repeat(10));
        let second = fixture.file(1, "b.csv", "2,864000000\n".repeat(3));
        let mut spec = fixture.copy(vec![second.clone()], transform, ErrorMode::Continue);
        if let Some(Source::Copy(source)) = &mut spec.source {
            source.sample_files = vec![first, second];
        }
        let report = fixture.run(spec).await.unwrap().files.remove(0);
        assert_eq!((report.rows, report.errors), (0, 3), "{transform}");
        assert!(report.first_error.contains("read as milliseconds"), "{report:?}");
    }
}
