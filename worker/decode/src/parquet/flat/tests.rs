//! Checks that this decoder agrees with the library.
#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::sync::Arc;

use ::parquet::arrow::ArrowWriter;
use ::parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use ::parquet::file::properties::{WriterProperties, WriterPropertiesBuilder, WriterVersion};
use arrow::array::{
    BinaryArray, BooleanArray, Date32Array, Float32Array, Float64Array, Int32Array, Int64Array, RecordBatch,
    StringArray, TimestampMicrosecondArray, new_empty_array,
};
use arrow::compute::{cast, concat, filter, nullif};
use bytes::Bytes;
use proptest::prelude::*;
use stevedore_types::file_format::{FileFormat, FormatKind};

use super::*;

/// A file with one column.
struct File {
    bytes: Vec<u8>,
    chunk: ColumnChunkMetaData,
    ty: DataType,
}

impl File {
    fn of(column: &ArrayRef, properties: WriterPropertiesBuilder) -> Self {
        // A column without NULLs is written as required.
        let batch = RecordBatch::try_from_iter([("a", column.clone())]).unwrap();
        let mut bytes = Vec::new();
        let mut writer = ArrowWriter::try_new(&mut bytes, batch.schema(), Some(properties.build())).unwrap();
        writer.write(&batch).unwrap();
        let chunk = writer.close().unwrap().row_group(0).column(0).clone();
        Self { bytes, chunk, ty: column.data_type().clone() }
    }

    fn batches(&self, wanted: Option<BooleanBuffer>, batch_rows: usize) -> Option<Vec<ArrayRef>> {
        let bytes = GroupBytes::fetched(vec![(0..self.bytes.len() as u64, self.bytes.clone().into())]);
        let spec = DecodeSpec {
            batch_rows,
            ..DecodeSpec::new(FileFormat::defaults(FormatKind::Parquet), Vec::new())
        };
        FlatReader::new(&self.chunk, &bytes, self.chunk.num_values() as u64, &self.ty, wanted, &spec)?
            .collect()
    }

    fn whole(&self, batches: &[ArrayRef]) -> ArrayRef {
        let batches: Vec<ArrayRef> = batches.iter().map(|batch| cast(batch, &self.ty).unwrap()).collect();
        let arrays: Vec<&dyn Array> = batches.iter().map(AsRef::as_ref).collect();
        if arrays.is_empty() { new_empty_array(&self.ty) } else { concat(&arrays).unwrap() }
    }

    fn by_library(&self) -> ArrayRef {
        let reader = ParquetRecordBatchReaderBuilder::try_new(Bytes::from(self.bytes.clone())).unwrap();
        self.whole(&reader.build().unwrap().map(|batch| batch.unwrap().column(0).clone()).collect::<Vec<_>>())
    }
}

/// Builds a column of each type from the same numbers.
fn columns_of(rows: &[(i64, bool)]) -> Vec<ArrayRef> {
    let each = || rows.iter().map(|(number, _)| *number);
    let columns: [ArrayRef; 9] = [
        Arc::new(each().map(|n| Some(n % 2 == 0)).collect::<BooleanArray>()),
        Arc::new(Int32Array::from_iter_values(each().map(|n| n as i32))),
        Arc::new(Date32Array::from_iter_values(each().map(|n| (n >> 32) as i32))),
        Arc::new(Int64Array::from_iter_values(each())),
        Arc::new(TimestampMicrosecondArray::from_iter_values(each()).with_timezone("UTC")),
        Arc::new(Float32Array::from_iter_values(each().map(|n| n as f32 / 7.0))),
        Arc::new(Float64Array::from_iter_values(each().map(|n| f64::from_bits(n.cast_unsigned())))),
        Arc::new(StringArray::from_iter_values(
            each().map(|n| format!("ä{n:x}").repeat(n.rem_euclid(6) as usize)),
        )),
        Arc::new(BinaryArray::from_iter_values(each().map(i64::to_le_bytes))),
    ];
    let nulls: BooleanArray = rows.iter().map(|(_, is_null)| Some(*is_null)).collect();
    columns.iter().map(|column| nullif(column, &nulls).unwrap()).collect()
}

/// Generates numbers with NULL flags, in stretches that differ in bit width, run length and NULLs.
fn rows() -> impl Strategy<Value = Vec<(i64, bool)>> {
    let run = prop_oneof![1..2usize, 1..40usize];
    let stretch =
        (0..64u32, run, prop_oneof![0..1u8, 0..=4u8], prop::collection::vec((any::<i64>(), 0..4u8), 1..400));
    let stretch = stretch.prop_map(|(shift, run, null_quarters, drawn)| {
        let row = |row: usize| (drawn[row / run].0 >> shift, drawn[row].1 < null_quarters);
        (0..drawn.len()).map(row).collect::<Vec<_>>()
    });
    prop::collection::vec(stretch, 1..4).prop_map(|stretches| stretches.concat())
}

/// Version 2 uses delta encoding for integers and RLE for booleans. A small dictionary forces a fallback to other encodings.
fn file_of(
    column: &ArrayRef,
    (is_version_2, dictionary_bytes, page_rows): (bool, Option<usize>, usize),
) -> File {
    let mut properties = WriterProperties::builder()
        .set_writer_version(if is_version_2 {
            WriterVersion::PARQUET_2_0
        } else {
            WriterVersion::PARQUET_1_0
        })
        .set_dictionary_enabled(dictionary_bytes.is_some())
        .set_dictionary_page_size_limit(dictionary_bytes.unwrap_or(1))
        .set_write_batch_size(page_rows)
        .set_data_page_row_count_limit(page_rows);
    if matches!(column.data_type(), DataType::Utf8 | DataType::Binary) {
        properties = properties.set_encoding(Encoding::PLAIN);
    }
    File::of(column, properties)
}

fn layouts() -> impl Strategy<Value = (bool, Option<usize>, usize)> {
    (any::<bool>(), prop::option::of(1..9000usize), 20..700usize)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn the_wanted_rows_are_those_that_were_written(
        rows in rows(),
        layout in layouts(),
        batch_rows in 1..500usize,
        wanted in prop::option::of((prop::collection::vec(any::<bool>(), 1..50), prop_oneof![1..2usize, 1..300usize])),
    ) {
        let wanted = wanted.map(|(bits, run)| BooleanBuffer::collect_bool(rows.len(), |row| bits[row / run % bits.len()]));
        for column in columns_of(&rows) {
            let file = file_of(&column, layout);
            prop_assert!(can_read(&file.chunk, &file.ty));
            let batches = file.batches(wanted.clone(), batch_rows).unwrap();
            prop_assert!(batches.iter().all(|batch| (1..=batch_rows).contains(&batch.len())));
            let all = BooleanBuffer::new_set(rows.len());
            let expected = filter(&column, &BooleanArray::new(wanted.clone().unwrap_or(all), None)).unwrap();
            prop_assert_eq!(&file.whole(&batches), &expected);
        }
    }

    /// The pages are uncompressed, so every mutation reaches the decoder.
    #[test]
    #[ignore = "slow"]
    fn a_damaged_chunk_is_refused_or_read_as_the_library_reads_it(
        rows in rows(),
        layout in layouts(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 12),
    ) {
        for column in columns_of(&rows) {
            let mut file = file_of(&column, layout);
            let (start, length) = file.chunk.byte_range();
            for (at, byte) in &changes {
                let at = start as usize + at.index(length as usize);
                let before = std::mem::replace(&mut file.bytes[at], *byte);
                if let Some(batches) = file.batches(None, 100) {
                    prop_assert_eq!(&file.whole(&batches), &file.by_library());
                }
                file.bytes[at] = before;
            }
        }
    }
}

#[test]
fn places_that_begin_and_end_as_if_they_counted_up_are_followed() {
    let column: ArrayRef =
        Arc::new(Int64Array::from(vec![10, 11, 12, 13, 14, 11, 15, 16, 10, 12, 11, 13, 15, 16, 17, 18]));
    let file = file_of(&column, (false, Some(9000), 4));
    assert_eq!(&file.whole(&file.batches(None, 3).unwrap()), &column);
}

#[test]
fn a_long_text_that_is_stored_once_makes_short_batches() {
    let text = "x".repeat(DecodeSpec::BATCH_BYTES / 3);
    let column: ArrayRef = Arc::new(StringArray::from(vec![text.as_str(); 8]));
    let file = File::of(&column, WriterProperties::builder().set_dictionary_page_size_limit(8 << 20));
    let batches = file.batches(None, 8192).unwrap();
    assert_eq!(batches.iter().map(Array::len).collect::<Vec<_>>(), [3, 3, 2]);
}

#[test]
fn other_encodings_and_types_are_left_to_the_library() {
    let column: ArrayRef = Arc::new(StringArray::from(vec!["a"]));
    let plain = WriterProperties::builder().set_dictionary_enabled(false);
    assert!(!can_read(&File::of(&column, plain.clone()).chunk, &DataType::Utf8View));
    assert!(!can_read(
        &File::of(&column, plain.set_encoding(Encoding::DELTA_BYTE_ARRAY)).chunk,
        &DataType::Utf8
    ));
}
