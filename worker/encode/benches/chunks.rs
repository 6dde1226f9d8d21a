//! Benchmarks writing a column of each common kind with our writer and with the Parquet library's, and scattering it to
//! partitions.
#![allow(clippy::unwrap_used, missing_docs)]

use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{ArrayRef, BooleanArray, Float64Array, Int64Array, RecordBatch, StringArray};
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use parquet::arrow::ArrowWriter;
use parquet::basic::{Compression, ZstdLevel};
use parquet::file::properties::WriterProperties;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use stevedore_encode::{FileLayout, Packer, PageOptions, scatter};

const ROWS: usize = 256 << 10;

fn chunks(criterion: &mut Criterion) {
    let numbers = || StdRng::seed_from_u64(1).random_iter::<u32>().take(ROWS).map(i64::from);
    let columns: [(&str, ArrayRef); 7] = [
        ("booleans", Arc::new(numbers().map(|n| Some(n % 2 == 0)).collect::<BooleanArray>())),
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
        group
            .sample_size(20)
            .warm_up_time(Duration::from_millis(300))
            .measurement_time(Duration::from_secs(1));
        group.bench_function("ours", |bencher| {
            bencher.iter(|| {
                let mut writer = layout.begin(0, batch.columns()).unwrap();
                writer.write(batch.column(0)).unwrap();
                writer.finish().unwrap()
            });
        });
        // The row counts are what a ten-column writer buffers for that many partitions.
        for (parts, at_a_time) in [(30, 16 << 10), (1000, 64 << 10)] {
            let part_of = [numbers().take(at_a_time).map(|n| n as u32 % parts).collect()];
            group.bench_function(format!("scatter to {parts}"), |bencher| {
                bencher.iter(|| {
                    for first in (0..ROWS).step_by(at_a_time) {
                        black_box(
                            scatter(&[batch.slice(first, at_a_time)], &part_of, parts as usize).unwrap(),
                        );
                    }
                });
            });
        }
        let (packer, part_of) =
            (Packer::new(batch.schema()).unwrap(), [numbers().map(|n| n as u32 % 1000).collect()]);
        group.bench_function("pack to 1000, and unpack", |bencher| {
            bencher.iter(|| {
                for packed in packer.deal(std::slice::from_ref(&batch), &part_of, 1000).unwrap() {
                    black_box(packer.unpack(&packed).unwrap());
                }
            });
        });
        group.bench_function("ours, in files of 2,048 rows", |bencher| {
            bencher.iter(|| {
                for first in (0..ROWS).step_by(2048) {
                    let rows = [batch.column(0).slice(first, 2048)];
                    let mut writer = layout.begin(0, &rows).unwrap();
                    writer.write(&rows[0]).unwrap();
                    black_box(writer.finish().unwrap());
                }
            });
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
