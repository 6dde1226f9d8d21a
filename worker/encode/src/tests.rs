//! Checks that the Parquet library can read our output, and that our statistics equal the ones it would write.
#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::sync::Arc;

use arrow::array::{
    ArrayRef, BooleanArray, Date32Array, Decimal128Array, Float32Array, Float64Array, Int32Array, Int64Array,
    LargeBinaryArray, ListArray, MapArray, RecordBatch, StringArray, StructArray, TimestampMicrosecondArray,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::{cast, concat_batches, filter_record_batch, nullif};
use arrow::datatypes::{DataType, Field, Int64Type};
use bytes::Bytes;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::basic::Encoding;
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::statistics::Statistics;
use proptest::prelude::{ProptestConfig, any, prop_oneof, proptest};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

const OPTIMIZED: PageOptions = PageOptions { compatible: false, compressed: true };

/// Writes rows in arrays of `step` rows, using the first array as the sample, and checks what is read back.
fn round_trip(batch: &RecordBatch, step: usize, options: PageOptions) -> RowGroupMetaData {
    let layout = FileLayout::new(batch.schema(), options).unwrap();
    let library = || ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
    let (mut file, _) = library().into_serialized_writer().unwrap();
    let mut group = file.next_row_group().unwrap();
    for (place, column) in batch.columns().iter().enumerate() {
        let starts = (0..column.len()).step_by(step);
        // Strings are passed as plain arrays, with a dictionary for the whole column, and with a dictionary per array.
        let in_dictionary = |texts: &ArrayRef| match texts.data_type() {
            DataType::Utf8 => {
                cast(texts, &DataType::Dictionary(Box::new(DataType::UInt32), Box::new(DataType::Utf8)))
                    .unwrap()
            }
            _ => texts.clone(),
        };
        let whole = in_dictionary(column);
        let array = |row: usize| {
            let rows = step.min(column.len() - row);
            match (row / step + step) % 4 {
                0 => column.slice(row, rows),
                1 | 2 => whole.slice(row, rows),
                _ => in_dictionary(&column.slice(row, rows)),
            }
        };
        let arrays: Vec<ArrayRef> = starts.map(array).collect();
        let mut writer = layout.begin(place, &arrays[..1]).unwrap();
        if step.is_multiple_of(2) {
            writer.defer_compression();
        }
        arrays.iter().for_each(|array| writer.write(array).unwrap());
        writer.finish().unwrap().into_iter().for_each(|chunk| chunk.append_to(&mut group).unwrap());
    }
    group.close().unwrap();

    let reader = ParquetRecordBatchReaderBuilder::try_new(Bytes::from(file.into_inner().unwrap())).unwrap();
    let ours = reader.metadata().row_group(0).clone();
    assert_eq!(ours.num_rows() as usize, batch.num_rows());
    let read: Vec<RecordBatch> = reader.build().unwrap().map(Result::unwrap).collect();
    assert_eq!(&concat_batches(&batch.schema(), &read).unwrap(), batch);

    let mut theirs = library();
    theirs.write(batch).unwrap();
    for (ours, theirs) in ours.columns().iter().zip(theirs.close().unwrap().row_group(0).columns()) {
        let told = [ours, theirs].map(|chunk| {
            let statistics = chunk.statistics().unwrap();
            // The library's bounds of floats follow the total order, which has NaN and tells the zeros apart.
            let numbers = |bounds: [Option<f64>; 2]| {
                format!(
                    "{:?}",
                    bounds.map(|bound| bound.filter(|bound| !bound.is_nan()).map(|bound| bound + 0.0))
                )
            };
            let bounds = match statistics {
                Statistics::Float(of) => {
                    numbers([of.min_opt(), of.max_opt()].map(|bound| bound.copied().map(f64::from)))
                }
                Statistics::Double(of) => numbers([of.min_opt().copied(), of.max_opt().copied()]),
                _ => format!("{:?}", [statistics.min_bytes_opt(), statistics.max_bytes_opt()]),
            };
            (bounds, statistics.null_count_opt(), chunk.unencoded_byte_array_data_bytes().unwrap_or(0))
        });
        assert_eq!(told[0], told[1], "{}", ours.column_path());
        assert_eq!(ours.repetition_level_histogram(), theirs.repetition_level_histogram());
        assert!(!options.compatible || ours.encodings().all(is_compatible));
    }
    ours
}

/// Builds a column of each type from the same numbers.
fn columns_of(numbers: &[i64]) -> Vec<ArrayRef> {
    let each = || numbers.iter().copied();
    let decimal = |precision: u8| -> ArrayRef {
        let values = each().map(|n| i128::from(n) % 10i128.pow(precision.into()));
        Arc::new(Decimal128Array::from_iter_values(values).with_precision_and_scale(precision, 1).unwrap())
    };
    let text = |n: i64| format!("{n:x}").repeat(n.rem_euclid(6) as usize);
    vec![
        Arc::new(each().map(|n| Some(n % 2 == 0)).collect::<BooleanArray>()),
        Arc::new(Int32Array::from_iter_values(each().map(|n| n as i32))),
        Arc::new(Date32Array::from_iter_values(each().map(|n| (n >> 32) as i32))),
        Arc::new(Int64Array::from_iter_values(each())),
        Arc::new(TimestampMicrosecondArray::from_iter_values(each())),
        Arc::new(Float32Array::from_iter_values(each().map(|n| n as f32 / 7.0))),
        Arc::new(Float64Array::from_iter_values(each().map(|n| f64::from_bits(n.cast_unsigned())))),
        Arc::new(StringArray::from_iter_values(each().map(text))),
        Arc::new(LargeBinaryArray::from_iter_values(each().map(i64::to_le_bytes))),
        Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(each().map(|n| Some([Some(n), None])))),
        decimal(1),
        decimal(9),
        decimal(18),
        decimal(38),
    ]
}

fn batch_of(columns: impl IntoIterator<Item = ArrayRef>) -> RecordBatch {
    RecordBatch::try_from_iter(columns.into_iter().enumerate().map(|(n, column)| (format!("c{n}"), column)))
        .unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    /// Stretches of rows differ in bit width, run length and NULLs, so each encoding also gets values that it was not chosen
    /// for.
    #[test]
    fn values_and_statistics_are_those_that_the_library_writes(
        stretches in proptest::collection::vec(
            (1..900usize, 0..64u32, prop_oneof![1..2usize, 1..80usize], prop_oneof![0..1u32, 0..=4u32]),
            1..4,
        ),
        step in 1..900usize,
        (seed, compatible, compressed) in any::<(u64, bool, bool)>(),
    ) {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut numbers, mut nulls, mut number) = (Vec::new(), Vec::new(), 0);
        for (rows, shift, run, null_quarters) in stretches {
            for row in 0..rows {
                if row % run == 0 {
                    number = random.random::<i64>() >> shift;
                }
                numbers.push(number);
                nulls.push(random.random_ratio(null_quarters, 4));
            }
        }
        let nulls = BooleanArray::from(nulls);
        let columns = columns_of(&numbers).into_iter().map(|column| nullif(&column, &nulls).unwrap());
        round_trip(&batch_of(columns), step, PageOptions { compatible, compressed });
    }
}

#[test]
fn each_part_gets_its_rows_in_their_order() {
    let numbers: Vec<i64> = StdRng::seed_from_u64(1).random_iter().take(500).collect();
    let nulls: BooleanArray = (0..500).map(|row| Some(row > 300 && row % 3 == 0)).collect();
    let batch = batch_of(columns_of(&numbers).into_iter().map(|column| nullif(&column, &nulls).unwrap()));
    let part_of: Vec<u32> = numbers.iter().map(|n| n.rem_euclid(7) as u32).collect();
    let cuts = [0..1, 1..203, 203..500];
    let batches = cuts.clone().map(|rows| batch.slice(rows.start, rows.len()));
    let rows_of =
        |part| filter_record_batch(&batch, &part_of.iter().map(|of| Some(*of == part)).collect()).unwrap();
    let expected: Vec<RecordBatch> = (0..7).map(rows_of).collect();
    let part_of = cuts.map(|rows| part_of[rows].to_vec());
    assert_eq!(scatter(&batches, &part_of, 7).unwrap(), expected);

    let packer = Packer::new(batch.schema()).unwrap();
    let packed = packer.deal(&batches, &part_of, 7).unwrap();
    assert_eq!(packer.unpack(&packed.concat()).unwrap(), concat_batches(&batch.schema(), &expected).unwrap());
    assert!(packer.unpack(&packed[0][..packed[0].len() - 1]).is_err());
}

#[test]
fn differences_of_every_width_wrap_around() {
    let ends = [i64::MIN, i64::MAX, 0, i32::MIN.into(), i32::MAX.into(), -1, i64::MIN];
    let widths = (0..64).flat_map(|bit| (0..128).map(move |n| (n % 2) << bit));
    let numbers: Vec<i64> = (0..1000).chain(widths).chain(ends).collect();
    let group = round_trip(&batch_of(columns_of(&numbers)), 1000, OPTIMIZED);
    for column in [1, 3] {
        assert!(group.column(column).encodings().any(|encoding| encoding == Encoding::DELTA_BINARY_PACKED));
    }
}

#[test]
fn a_dictionary_that_grows_large_gives_way_to_plain_pages() {
    let numbers = || (0..300_000).map(|n: i64| if n < 5000 { n % 7 } else { n });
    let columns: [ArrayRef; 2] = [
        Arc::new(Int64Array::from_iter_values(numbers())),
        Arc::new(StringArray::from_iter_values(numbers().map(|n| n.to_string()))),
    ];
    let group = round_trip(&batch_of(columns), 5000, PageOptions { compressed: false, ..OPTIMIZED });
    for chunk in group.columns() {
        let dictionary_bytes = chunk.data_page_offset() - chunk.dictionary_page_offset().unwrap();
        assert!((1 << 20..3 << 19).contains(&dictionary_bytes), "{dictionary_bytes}");
    }
}

#[test]
fn entries_of_a_dictionary_may_differ_in_their_length_or_last_byte_alone() {
    let texts = (0..900).map(|n| "\0".repeat(n % 40) + ["", "a", "b"][n % 3]);
    let group =
        round_trip(&batch_of([Arc::new(StringArray::from_iter_values(texts)) as ArrayRef]), 900, OPTIMIZED);
    assert!(group.column(0).dictionary_page_offset().is_some());
}

#[test]
fn whole_pages_may_be_null() {
    let numbers: Vec<i64> = (0..70_000).map(|n| n * 7919).collect();
    for nulls in [0..40_000, 1000..69_000] {
        let nulls: BooleanArray = (0..numbers.len()).map(|row| Some(nulls.contains(&row))).collect();
        let columns = columns_of(&numbers).into_iter().map(|column| nullif(&column, &nulls).unwrap());
        round_trip(&batch_of(columns), 8192, OPTIMIZED);
    }
}

#[test]
fn a_value_may_be_larger_than_a_page_and_a_dictionary() {
    for first in ["a", "b"] {
        let texts =
            [first.to_owned(), "a".to_owned(), "x".repeat(3 << 20), String::new(), "z".repeat(300 << 10)];
        round_trip(&batch_of([Arc::new(StringArray::from_iter_values(texts)) as ArrayRef]), 2, OPTIMIZED);
    }
}

#[test]
fn runs_of_consecutive_integers_keep_their_exceptions() {
    let mut values: Vec<i64> = (0..1000).chain(1 << 39..(1 << 39) + 1000).collect();
    // The block's first and last values still suggest a run.
    values.swap(300, 301);
    let batch = RecordBatch::try_from_iter([("n", Arc::new(Int64Array::from(values)) as ArrayRef)]).unwrap();
    let group = round_trip(&batch, 700, OPTIMIZED);
    assert!(group.column(0).encodings().any(|encoding| encoding == Encoding::DELTA_BINARY_PACKED));
}

#[test]
fn a_counter_chunk_holds_its_range_in_a_few_bytes() {
    for rows in [1, 2, 128, 129, 130, 600_000] {
        let values = 5 << 39..(5 << 39) + rows;
        let column: ArrayRef = Arc::new(Int64Array::from_iter_values(values.clone()));
        let batch = RecordBatch::try_from_iter_with_nullable([("n", column, true)]).unwrap();
        let layout = FileLayout::new(batch.schema(), OPTIMIZED).unwrap().with_counter(0);
        let chunk = layout.counter_chunk(values).unwrap();
        let writer = ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
        let (mut file, _) = writer.into_serialized_writer().unwrap();
        let mut group = file.next_row_group().unwrap();
        chunk.append_to(&mut group).unwrap();
        group.close().unwrap();
        let reader =
            ParquetRecordBatchReaderBuilder::try_new(Bytes::from(file.into_inner().unwrap())).unwrap();
        let stored = reader.metadata().row_group(0).column(0);
        assert!(stored.compressed_size() < 256);
        assert_eq!(stored.statistics(), round_trip(&batch, 8192, OPTIMIZED).column(0).statistics());
        assert_eq!(reader.with_batch_size(1 << 20).build().unwrap().next().unwrap().unwrap(), batch);
    }
}

/// A random tree of lists, maps and tuples. NULL rows have children too, and offsets do not start at zero.
fn nested(random: &mut StdRng, rows: usize, depth: u32) -> ArrayRef {
    let null_quarters = [0, 0, 1, 3][random.random_range(0..4)];
    let nulls: NullBuffer = (0..rows).map(|_| !random.random_ratio(null_quarters, 4)).collect();
    if depth == 0 {
        let shift = random.random_range(30..64);
        let numbers: Vec<i64> = (0..rows).map(|_| random.random::<i64>() >> shift).collect();
        let values = columns_of(&numbers).swap_remove(random.random_range(0..14));
        return nullif(&values, &BooleanArray::from(!nulls.inner())).unwrap();
    }
    let are_optional: bool = random.random();
    let field = |name: &str, array: &ArrayRef| {
        Arc::new(Field::new(name, array.data_type().clone(), are_optional || array.null_count() > 0))
    };
    let longest = if rows < 20 { 90 } else { 3 };
    let offsets = OffsetBuffer::<i32>::from_lengths((0..=rows).map(|_| random.random_range(0..=longest)))
        .slice(1, rows);
    if random.random_ratio(1, 3) {
        let (a, b) = (nested(random, rows, depth - 1), nested(random, rows, 0));
        return Arc::new(StructArray::new([field("a", &a), field("b", &b)].into(), vec![a, b], Some(nulls)));
    }
    let values = nested(random, offsets[rows] as usize, depth - 1);
    if random.random() {
        return Arc::new(ListArray::new(field("element", &values), offsets, values, Some(nulls)));
    }
    let keys: ArrayRef = Arc::new(Int32Array::from_iter_values(0..offsets[rows]));
    let fields = [Arc::new(Field::new("key", DataType::Int32, false)), field("value", &values)];
    let entries = StructArray::new(fields.clone().into(), vec![keys, values], None);
    Arc::new(MapArray::new(
        Field::new_struct("key_value", fields, false).into(),
        offsets,
        entries,
        Some(nulls),
        false,
    ))
}

proptest! {
    #[test]
    fn nested_values_and_statistics_are_those_that_the_library_writes(
        seed in any::<u64>(), rows in 1..100usize, depth in 1..4u32, step in 1..100usize,
    ) {
        round_trip(&batch_of([nested(&mut StdRng::seed_from_u64(seed), rows, depth)]), step, OPTIMIZED);
    }
}

#[test]
fn a_list_may_be_longer_than_a_page() {
    let lists = (0..40).map(|row| Some((0..if row % 20 == 3 { 70_000 } else { row }).map(Some)));
    let lists: ArrayRef = Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(lists));
    round_trip(&batch_of([lists]), 40, OPTIMIZED);
}

#[test]
fn other_threads_compress_pages_of_text_in_any_order() {
    let texts = (0..20_000_u64).map(|n| format!("{:x} ", n.wrapping_mul(0x9e37_79b9_7f4a_7c15)).repeat(5));
    let batch = batch_of([Arc::new(StringArray::from_iter_values(texts)) as ArrayRef]);
    let layout = FileLayout::new(batch.schema(), OPTIMIZED).unwrap();
    let pages = |is_deferred: bool| {
        let mut writer = layout.begin(0, batch.columns()).unwrap();
        if is_deferred {
            writer.defer_compression();
        }
        writer.write(batch.column(0)).unwrap();
        let (pending, held) = (writer.take_pending(), writer.memory_bytes());
        assert_eq!(pending.len(), if is_deferred { 6 } else { 0 });
        // The first page is left to the writer.
        std::thread::scope(|threads| {
            pending.iter().skip(1).rev().for_each(|page| _ = threads.spawn(|| page.compress()))
        });
        writer.collect_compressed();
        assert_eq!(writer.memory_bytes() < held, is_deferred);
        match writer.finish().unwrap().remove(0) {
            stevedore_decode::parquet::EncodedChunk::Pages { metadata, pages, .. } => (metadata, pages),
            _ => panic!("the library wrote a column of strings"),
        }
    };
    assert_eq!(pages(true), pages(false));
}
