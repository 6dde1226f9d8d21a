//! A column of each common kind, written by our writer and by the Parquet library's, and dealt out to partitions.
#![allow(clippy::unwrap_used, missing_docs)]

use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array, Int64Array, RecordBatch, StringArray};
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use parquet::arrow::ArrowWriter;
use parquet::basic::{Compression, ZstdLevel};
use parquet::file::properties::WriterProperties;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use stevedore_encode::{FileLayout, PageOptions, scatter};

const ROWS: usize = 256 << 10;

fn chunks(criterion: &mut Criterion) {
    let numbers = || StdRng::seed_from_u64(1).random_iter::<u32>().take(ROWS).map(i64::from);
    let columns: [(&str, ArrayRef); 6] = [
        ("integers", Arc::new(numbers().collect::<Int64Array>())),
        ("mostly_null", Arc::new(numbers().map(|n| (n % 20 == 0).then_some(n)).collect::<Int64Array>())),
        ("doubles", Arc::new(numbers().map(|n| n as f64 / 1e6).collect::<Float64Array>())),
        ("prices", Arc::new(numbers().map(|n| (n % 1_000_000) as f64 / 100.0).collect::<Float64Array>())),
        ("names", Arc::new(StringArray::from_iter_values(numbers().map(|n| format!("berth-{}", n % 2000))))),
        ("texts", Arc::new(StringArray::from_iter_values(numbers().map(|n| format!("/orders/{n}/items"))))),
    ];
    for (name, column) in columns {
        let batch = RecordBatch::try_from_iter_with_nullable([(name, column, true)]).unwrap();
        let layout =
            FileLayout::new(batch.schema(), PageOptions { compatible: false, compressed: true }).unwrap();
        let mut group = criterion.benchmark_group(name);
        group.throughput(Throughput::Elements(ROWS as u64));
        group.bench_function("ours", |bencher| {
            bencher.iter(|| {
                let mut writer = layout.begin(0, batch.columns()).unwrap();
                writer.write(batch.column(0)).unwrap();
                writer.finish().unwrap()
            });
        });
        let part_of = [numbers().map(|n| n as u32 % 30).collect()];
        group.bench_function("scatter", |bencher| {
            bencher.iter(|| scatter(std::slice::from_ref(&batch), &part_of, 30).unwrap());
        });
        group.bench_function("library", |bencher| {
            bencher.iter(|| {
                let zstd =
                    WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default()));
                let mut writer =
                    ArrowWriter::try_new(std::io::sink(), batch.schema(), Some(zstd.build())).unwrap();
                writer.write(&batch).unwrap();
                writer.close().unwrap()
            });
        });
    }
}

criterion_group!(benches, chunks);
criterion_main!(benches);
