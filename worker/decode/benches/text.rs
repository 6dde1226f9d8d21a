//! Single-core decoding speed of CSV, NDJSON and JSON, in MB of text per second. Measures splitting and decoding together, and
//! splitting alone, which includes decompression.
#![allow(clippy::unwrap_used, missing_docs)]

use std::fmt::Write as _;
use std::hint::black_box;
use std::io::Write as _;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use flate2::write::GzEncoder;
use stevedore_decode::blocks::TextBlock;
use stevedore_decode::decompress::StoredFile;
use stevedore_decode::limits::{DecompressLimits, TextLimits};
use stevedore_decode::spec::{ColumnSource, DecodeSpec, OutputColumn};
use stevedore_decode::text::{TextInput, decode_joined, text_decoder};
use stevedore_types::Result;
use stevedore_types::file_format::{Compression, FileFormat, FormatKind};
use stevedore_types::sql_type::SqlType;

const ROWS: u64 = 200_000;
const COLUMNS: [(&str, &str); 10] = [
    ("id", "BIGINT"),
    ("name", "VARCHAR"),
    ("city", "VARCHAR"),
    ("ts", "TIMESTAMP"),
    ("price", "DOUBLE"),
    ("ratio", "DOUBLE"),
    ("qty", "INT"),
    ("flag", "BOOLEAN"),
    ("comment", "VARCHAR"),
    ("day", "DATE"),
];

/// A fixed sequence, so that every run decodes the same bytes.
struct Random(u64);

impl Random {
    fn next(&mut self, below: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % below
    }
}

fn rows(mut each: impl FnMut([String; 9], String)) {
    let mut random = Random(42);
    let cities = ["Berlin", "New York", "Tokyo", "São Paulo", "Lagos", "Sydney"];
    for i in 0..ROWS {
        let day = format!("20{:02}-{:02}-{:02}", random.next(30), 1 + random.next(12), 1 + random.next(28));
        let comment = (0..4 + random.next(6))
            .map(|_| format!("word{}", random.next(1000)))
            .collect::<Vec<_>>()
            .join(" ");
        let comment = if random.next(10) == 0 { format!("{comment}, \"so\" it is") } else { comment };
        each(
            [
                (1_000_000_000 + i * 7).to_string(),
                format!("customer-{:06}", random.next(1_000_000)),
                cities[random.next(6) as usize].to_owned(),
                format!(
                    "{day} {:02}:{:02}:{:02}.{:06}",
                    random.next(24),
                    random.next(60),
                    random.next(60),
                    random.next(1_000_000)
                ),
                format!("{}.{:02}", random.next(10_000), random.next(100)),
                format!("0.{:015}", random.next(u64::MAX >> 33) * 123_457),
                random.next(1000).to_string(),
                (random.next(2) == 0).to_string(),
                day,
            ],
            comment,
        );
    }
}

fn csv() -> Vec<u8> {
    let mut out = String::new();
    rows(|[id, name, city, ts, price, ratio, qty, flag, day], comment| {
        let comment = if comment.contains(['"', ',']) {
            format!("\"{}\"", comment.replace('"', "\"\""))
        } else {
            comment
        };
        writeln!(out, "{id},{name},{city},{ts},{price},{ratio},{qty},{flag},{comment},{day}").unwrap();
    });
    out.into_bytes()
}

fn ndjson() -> Vec<u8> {
    let mut out = String::new();
    rows(|[id, name, city, ts, price, ratio, qty, flag, day], comment| {
        let comment = comment.replace('"', "\\\"");
        writeln!(out, r#"{{"id":{id},"name":"{name}","city":"{city}","ts":"{ts}","price":{price},"ratio":{ratio},"qty":{qty},"flag":{flag},"comment":"{comment}","day":"{day}"}}"#).unwrap();
    });
    out.into_bytes()
}

/// The same records as one JSON array.
fn json() -> Vec<u8> {
    let lines = String::from_utf8(ndjson()).unwrap();
    format!("[{}]\n", lines.trim_end().replace('\n', ",\n")).into_bytes()
}

/// Every other line has its first field moved to the end, so no line has the same shape as the previous one.
fn ndjson_in_changing_order() -> Vec<u8> {
    let mut out = String::new();
    for (number, line) in String::from_utf8(ndjson()).unwrap().lines().enumerate() {
        let (first, rest) = line[1..line.len() - 1].split_once(',').unwrap();
        let (front, back) = if number % 2 == 0 { (first, rest) } else { (rest, first) };
        writeln!(out, "{{{front},{back}}}").unwrap();
    }
    out.into_bytes()
}

/// Wraps each record in an object with one field.
fn nested() -> Vec<u8> {
    let lines = String::from_utf8(ndjson()).unwrap();
    lines.lines().flat_map(|line| [r#"{"event":"#, line, "}\n"]).collect::<String>().into_bytes()
}

/// A file and the columns to read from it.
struct Case {
    name: &'static str,
    format: FileFormat,
    compression: Compression,
    columns: &'static [(&'static str, &'static str)],
    text_bytes: usize,
    stored: Bytes,
}

impl Case {
    fn new(name: &'static str, kind: FormatKind, text: Vec<u8>) -> Self {
        Self {
            name,
            format: FileFormat::defaults(kind),
            compression: Compression::None,
            columns: &COLUMNS,
            text_bytes: text.len(),
            stored: text.into(),
        }
    }

    fn gzipped(self) -> Self {
        let mut gzip = GzEncoder::new(Vec::new(), flate2::Compression::default());
        gzip.write_all(&self.stored).unwrap();
        Self { compression: Compression::Gzip, stored: gzip.finish().unwrap().into(), ..self }
    }

    fn spec(&self) -> DecodeSpec {
        let columns = self.columns.iter().enumerate().map(|(i, (name, ty))| OutputColumn {
            name: (*name).to_owned(),
            ty: Some(SqlType::parse(ty).unwrap()),
            source: match self.format.kind {
                FormatKind::Csv => ColumnSource::Position(i),
                _ => ColumnSource::Name((*name).to_owned()),
            },
            nullable: true,
            has_default: false,
        });
        let mut spec = DecodeSpec::new(self.format.clone(), columns.collect());
        spec.record_fields = Some(self.columns.len());
        spec
    }

    /// Drops each block before splitting off the next, like a pipeline without a backlog.
    fn cut(&self, each: &mut dyn FnMut(TextBlock) -> Result<()>) {
        let (decompress, text) = (DecompressLimits::default(), TextLimits::default());
        let input = TextInput::new(&self.format, self.compression, decompress, text).unwrap();
        let file = StoredFile::from_bytes(&self.stored, std::path::Path::new("."));
        input.read(file, &mut |read| each(read.block)).unwrap();
    }
}

fn bench(c: &mut Criterion) {
    for case in [
        Case::new("CSV", FormatKind::Csv, csv()),
        Case::new("CSV with gzip", FormatKind::Csv, csv()).gzipped(),
        Case::new("NDJSON", FormatKind::Ndjson, ndjson()),
        Case::new("NDJSON in changing order", FormatKind::Ndjson, ndjson_in_changing_order()),
        Case {
            columns: &[("event", "VARIANT")],
            ..Case::new("NDJSON to VARIANT", FormatKind::Ndjson, nested())
        },
        Case::new("JSON", FormatKind::Json, json()),
    ] {
        let decoder = text_decoder(Arc::new(case.spec())).unwrap();
        let mut group = c.benchmark_group(case.name);
        group.throughput(Throughput::BytesDecimal(case.text_bytes as u64));
        group.sample_size(10).warm_up_time(Duration::from_secs(1)).measurement_time(Duration::from_secs(4));
        group.bench_function("cut", |b| {
            b.iter(|| {
                let mut bytes = 0;
                case.cut(&mut |block| {
                    bytes += black_box(&block.bytes).len();
                    Ok(())
                });
                assert!(bytes.abs_diff(case.text_bytes) < 10);
            });
        });
        group.bench_function("cut and decode", |b| {
            b.iter(|| {
                let mut rows = 0;
                case.cut(&mut |block| {
                    decoder.decode_each(block, &mut |batch| {
                        assert!(batch.errors.is_empty());
                        rows += batch.batch.num_rows();
                        Ok(ControlFlow::Continue(()))
                    })?;
                    Ok(())
                });
                assert_eq!(rows as u64, ROWS);
            });
        });
        group.finish();
    }
}

/// Benchmarks a group of files with 100 rows each.
fn small_files(c: &mut Criterion) {
    const FILES: usize = 32;
    const FILE_ROWS: usize = 100;
    let text = csv();
    let lines: Vec<&[u8]> = text.split_inclusive(|byte| *byte == b'\n').take(FILES * FILE_ROWS).collect();
    let mut files = Vec::new();
    for file in lines.chunks(FILE_ROWS) {
        Case::new("", FormatKind::Csv, file.concat()).cut(&mut |block| {
            files.push(block);
            Ok(())
        });
    }
    let spec = Arc::new(Case::new("", FormatKind::Csv, Vec::new()).spec());
    let decoder = text_decoder(Arc::clone(&spec)).unwrap();
    let mut group = c.benchmark_group("small CSV files");
    group.throughput(Throughput::BytesDecimal(lines.concat().len() as u64));
    group.bench_function("one by one", |b| {
        b.iter(|| files.iter().map(|file| decoder.decode(file.clone()).unwrap()).collect::<Vec<_>>());
    });
    group.bench_function("joined", |b| {
        b.iter(|| decode_joined(&*decoder, &spec.format, &files, usize::MAX).unwrap());
    });
    group.finish();
}

criterion_group!(benches, bench, small_files);
criterion_main!(benches);
