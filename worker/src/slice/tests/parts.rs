//! Files that are read in parts or written early give the rows, rejected rows and reports of whole, buffered files.

use proptest::prelude::*;
use stevedore_types::load_rules::WarningAction;

use super::*;

const MARKER: &[u8] = b"0123456789abcdef";
const MODES: [(ErrorMode, u64); 7] = [
    (ErrorMode::SkipFile, 0),
    (ErrorMode::SkipFileN, 2),
    (ErrorMode::SkipFileN, 4),
    (ErrorMode::SkipFilePercent, 1),
    (ErrorMode::Continue, 0),
    (ErrorMode::AbortN, 4),
    (ErrorMode::Abort, 0),
];

#[derive(Debug, Clone)]
struct Load {
    format: FileFormat,
    on_error: (ErrorMode, u64),
    rejects_limit: Option<u64>,
    skips_warned: bool,
}

#[derive(Debug, PartialEq)]
struct Outcome {
    reports: Result<Vec<FileReport>, String>,
    rejected: Vec<String>,
    rows: Vec<String>,
}

impl Load {
    async fn run(&self, files: &[Vec<u8>], portion_bytes: Option<u64>) -> Outcome {
        let mut fixture = Fixture::new();
        let tasks = (0..).zip(files).map(|(n, content)| fixture.file(n, &format!("{n}"), content)).collect();
        let mut spec = super::rejects::spec(&fixture, tasks, self.on_error, self.rejects_limit.unwrap_or(0));
        let Some(Source::Copy(copy)) = &mut spec.source else { unreachable!() };
        copy.scan.as_mut().unwrap().file_format = serde_json::to_string(&self.format).unwrap();
        copy.rejects.take_if(|_| self.rejects_limit.is_none());
        if self.skips_warned {
            spec = super::warnings::with_rule(spec, WarningAction::SkipFile, &[]);
        }
        if let Some(portion_bytes) = portion_bytes {
            spec = SliceSpec { portion_bytes, ..fixture.in_parts(spec).await };
            fixture.runner.resources.settings.held_bytes = 0;
        }
        let job = attempt_of(&spec).unwrap().slice.job.to_string();
        let reports = match fixture.run(spec).await {
            Ok(report) => Ok(report.files.into_iter().map(comparable).collect()),
            Err(failure) => Err(failure.error.to_string()),
        };
        let rows_in = |directory| if reports.is_ok() { fixture.rows_in(directory) } else { Vec::new() };
        let rejected = rows_in("table/rejects").iter().map(|row| row.replace(&job, "")).collect();
        Outcome { rejected, rows: rows_in("table/data"), reports }
    }

    async fn compare(&self, files: &[Vec<u8>], portion_bytes: u64) -> Outcome {
        let (whole, split) = (self.run(files, None).await, self.run(files, Some(portion_bytes)).await);
        assert_eq!((&whole.reports, &whole.rejected), (&split.reports, &split.rejected));
        assert!(whole.rows == split.rows, "{} rows, in parts {}", whole.rows.len(), split.rows.len());
        whole
    }
}

/// Removes the summary of the slice, the order of warnings, and what depends on how far the reader was ahead when a file was
/// given up.
fn comparable(mut report: FileReport) -> FileReport {
    if report.rows == 0 && report.checksum.is_none() {
        report.warnings.clear();
    }
    report.warnings.sort_by(|a, b| a.text.cmp(&b.text));
    FileReport { note: String::new(), note_diagnostic: None, lines: 0, ..report }
}

/// Small Avro blocks of `(id LONG, name STRING)`.
fn avro(records: &[(usize, &[u8])]) -> Vec<u8> {
    fn long(value: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        prost::encoding::encode_varint(2 * value as u64, &mut bytes);
        bytes
    }
    let sized = |bytes: &[u8]| [&long(bytes.len()), bytes].concat();
    let schema = br#"{"type":"record","name":"r","fields":[{"name":"id","type":"long"},{"name":"name","type":"string"}]}"#;
    let mut file = [b"Obj\x01\x02", &*sized(b"avro.schema"), &sized(schema), &[0], MARKER].concat();
    for block in records.chunks(30) {
        let data: Vec<u8> = block.iter().flat_map(|(id, name)| [long(*id), sized(name)].concat()).collect();
        file.extend([&long(block.len()), &sized(&data), MARKER].concat());
    }
    file
}

#[derive(Debug, Clone)]
struct File {
    rows: usize,
    bad_rows: Vec<usize>,
    /// The row with an unclosed quote, an unknown field or the sync marker.
    odd_row: Option<usize>,
    is_truncated: bool,
}

impl File {
    fn content(&self, kind: FormatKind) -> Vec<u8> {
        let id = |row| if self.bad_rows.contains(&row) { 999 } else { row % 100 };
        let rows = (0..self.rows).map(|row| (id(row), self.odd_row == Some(row)));
        let line = |(id, is_odd)| match (kind, is_odd) {
            (FormatKind::Csv, false) => format!("{id},some text of a row\n"),
            (FormatKind::Csv, true) => format!("{id},\"open\n"),
            (_, false) => format!("{{\"id\":{id},\"name\":\"a\"}}\n"),
            (_, true) => format!("{{\"id\":{id},\"name\":\"a\",\"other\":1}}\n"),
        };
        let mut content = match kind {
            FormatKind::Avro => {
                avro(&Vec::from_iter(rows.map(|(id, is_odd)| (id, if is_odd { MARKER } else { b"text" }))))
            }
            _ => rows.map(line).collect::<String>().into_bytes(),
        };
        content.truncate(content.len().saturating_sub(if self.is_truncated { 3 } else { 0 }));
        content
    }
}

prop_compose! {
    fn file()(
        rows in 0..400usize,
        bad_rows in prop::collection::vec(0..400usize, 0..6),
        odd_row in prop::option::weighted(0.3, 0..400usize),
        is_truncated in prop::bool::weighted(0.15),
    ) -> File {
        File { rows, bad_rows, odd_row, is_truncated }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, max_shrink_iters: 100, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow"]
    fn random_files(
        files in prop::collection::vec(file(), 1..4),
        kind in prop::sample::select(&[FormatKind::Csv, FormatKind::Ndjson, FormatKind::Avro]),
        on_error in prop::sample::select(&MODES),
        rejects_limit in prop::option::of(1..5u64),
        skips_warned in prop::bool::weighted(0.3),
        portion_bytes in 300..3000u64,
    ) {
        let load = Load { format: FileFormat::defaults(kind), on_error, rejects_limit, skips_warned };
        let files: Vec<_> = files.iter().map(|file| file.content(kind)).collect();
        tokio::runtime::Runtime::new().unwrap().block_on(load.compare(&files, portion_bytes));
    }
}

#[tokio::test]
async fn only_the_last_part_has_a_footer_and_its_count_is_of_the_whole_file() {
    for (kind, delimiter) in [(FormatKind::Csv, ','), (FormatKind::Tsv, '\t')] {
        let rows = format!("1{delimiter}{}\n", "x".repeat(1000)).repeat(1500);
        let format = FileFormat { skip_header: 1, skip_footer: 1, ..FileFormat::defaults(kind) };
        let load = Load { format, on_error: MODES[0], rejects_limit: None, skips_warned: false };
        let too_large = format!("1{delimiter}{}", "x".repeat(600 << 10));
        let files = ["TRAILER,1500\n\n", "TRAILER,1600", &too_large]
            .map(|footer| format!("title\n{rows}{footer}").into_bytes());
        let reports = load.compare(&files, 300 << 10).await.reports.unwrap();
        let found: Vec<_> = reports.iter().map(|report| (report.rows, report.warnings.len())).collect();
        assert_eq!(found, [(1500, 1), (1500, 2), (0, 0)]);
    }
}
