//! Chooses a column's encoding from a sample of the first rows of a row group.
//!
//! A dictionary of mostly distinct values costs a hash per value and then falls back to plain pages anyway. Integers that are
//! close to their neighbours (keys, times) are smaller as deltas (DELTA_BINARY_PACKED), which is also cheaper than compressing
//! plain pages. Floats would often be smaller and faster as BYTE_STREAM_SPLIT, but Trino 434 cannot read that.

use std::collections::HashSet;
use std::hash::Hash;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use foldhash::fast::RandomState;
use parking_lot::Mutex;

use crate::bit_packing::GROUP;
use crate::numbers::{Number, gather};

/// The number of values sampled.
const SAMPLE: usize = 4096;
/// Chunks with at most this many rows are small. `CHUNKS_A_CHOICE` small chunks share one sample.
const SMALL_ROWS: usize = 2 * SAMPLE;
const CHUNKS_A_CHOICE: usize = 16;
/// The maximum percentage of distinct values for a dictionary. Strings are long, so a dictionary pays off sooner, and it is
/// abandoned automatically if it grows large. Numbers are as short as dictionary indexes.
const DISTINCT_STRINGS: usize = 80;
const DISTINCT_NUMBERS: usize = 25;
/// Ascending numbers, such as the key of a flattened record, do not recur after their run, so their dictionary keeps growing.
const DISTINCT_ASCENDING: usize = 5;

/// Delta encoding is used if it takes at most this percentage of the plain size.
const DELTA_BYTES: usize = 75;

/// How the values of a leaf column are encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeafEncoding {
    Plain,
    /// A dictionary until it grows large, then plain.
    Dictionary,
    /// Bit-packed deltas between neighbours.
    Delta,
}

/// The latest choice for one column, shared by all files of a writer. Sampling a small chunk costs as much as encoding it, so
/// small chunks of similar size share a sample.
#[derive(Debug, Default)]
pub(crate) struct Choices(Mutex<Option<Choice>>);

#[derive(Debug)]
struct Choice {
    encodings: Vec<LeafEncoding>,
    rows: usize,
    uses_left: usize,
}

impl Choices {
    /// Chooses an encoding for each leaf of the column, in order. `compatible` allows only plain and dictionary encoding.
    pub(crate) fn choose(&self, arrays: &[ArrayRef], compatible: bool) -> Vec<LeafEncoding> {
        let rows: usize = arrays.iter().map(|array| array.len()).sum();
        if rows > SMALL_ROWS {
            return leaf_encodings(arrays, compatible);
        }
        if let Some(last) = &mut *self.0.lock()
            && (last.rows.div_ceil(2)..=2 * last.rows).contains(&rows)
            && last.uses_left > 0
        {
            last.uses_left -= 1;
            return last.encodings.clone();
        }
        let encodings = leaf_encodings(arrays, compatible);
        *self.0.lock() = Some(Choice { encodings: encodings.clone(), rows, uses_left: CHUNKS_A_CHOICE - 1 });
        encodings
    }
}

fn leaf_encodings(arrays: &[ArrayRef], compatible: bool) -> Vec<LeafEncoding> {
    let below = |child: &dyn Fn(&ArrayRef) -> ArrayRef| {
        leaf_encodings(&arrays.iter().map(child).collect::<Vec<_>>(), compatible)
    };
    let within = |values: &dyn Array, offsets: &[i32]| {
        values.slice(offsets[0] as usize, (offsets[offsets.len() - 1] - offsets[0]) as usize)
    };
    match arrays.first().map(|array| array.data_type()) {
        None => Vec::new(),
        Some(DataType::Struct(fields)) => (0..fields.len())
            .flat_map(|field| below(&|array| array.as_struct().column(field).clone()))
            .collect(),
        Some(DataType::List(_)) => {
            below(&|array| within(array.as_list::<i32>().values(), array.as_list::<i32>().value_offsets()))
        }
        Some(DataType::Map(..)) => {
            below(&|array| within(array.as_map().entries(), array.as_map().value_offsets()))
        }
        Some(DataType::FixedSizeList(..)) => below(&|array| array.as_fixed_size_list().values().clone()),
        Some(ty) => vec![leaf_encoding(ty, &sample_of(arrays), compatible)],
    }
}

/// Takes a run from each array. Adjacent values show repetition, and distant runs show whether the values drift.
fn sample_of(arrays: &[ArrayRef]) -> Vec<ArrayRef> {
    let values = arrays.iter().map(|array| array.len() - array.null_count()).sum::<usize>().max(SAMPLE);
    arrays.iter().map(|array| array.slice(0, (array.len() * SAMPLE).div_ceil(values))).collect()
}

fn leaf_encoding(ty: &DataType, sample: &[ArrayRef], compatible: bool) -> LeafEncoding {
    use LeafEncoding::{Dictionary, Plain};
    let of_bytes =
        |values: Vec<&[u8]>| if repeat(values.iter(), DISTINCT_STRINGS) { Dictionary } else { Plain };
    let arrays = sample.iter();
    match ty {
        DataType::Utf8 | DataType::Dictionary(..) => {
            let texts: Vec<ArrayRef> = arrays.filter_map(|array| cast(array, &DataType::Utf8).ok()).collect();
            of_bytes(
                texts
                    .iter()
                    .flat_map(|array| array.as_string::<i32>())
                    .flatten()
                    .map(str::as_bytes)
                    .collect(),
            )
        }
        DataType::Binary => of_bytes(arrays.flat_map(|array| array.as_binary::<i32>()).flatten().collect()),
        DataType::LargeBinary => {
            of_bytes(arrays.flat_map(|array| array.as_binary::<i64>()).flatten().collect())
        }
        DataType::Int32 | DataType::UInt32 | DataType::Date32 | DataType::Decimal128(..=9, _) => {
            of_numbers::<i32>(sample, !compatible)
        }
        DataType::Int64
        | DataType::UInt64
        | DataType::Timestamp(..)
        | DataType::Time64(_)
        | DataType::Decimal128(..) => of_numbers::<i64>(sample, !compatible),
        DataType::Float32 => of_numbers::<f32>(sample, false),
        DataType::Float64 => of_numbers::<f64>(sample, false),
        narrow if narrow.is_integer() => Dictionary,
        _ => Plain,
    }
}

/// Whether at most `percent` percent of the values are distinct.
fn repeat<T: Hash + Eq>(mut values: impl ExactSizeIterator<Item = T>, percent: usize) -> bool {
    let most = values.len() * percent / 100;
    let mut distinct = HashSet::with_capacity_and_hasher(most + 1, RandomState::default());
    values.all(|value| !distinct.insert(value) || distinct.len() <= most)
}

fn of_numbers<T: Number>(sample: &[ArrayRef], may_be_deltas: bool) -> LeafEncoding {
    let mut values: Vec<T> = Vec::new();
    sample.iter().for_each(|array| gather(array.as_ref(), 0..array.len(), &mut values));
    let repeats = |percent| repeat(values.iter().map(|value| value.bits()), percent);
    let suits_deltas = || may_be_deltas && values.len() > GROUP && has_small_deltas(&values);
    if !repeats(DISTINCT_NUMBERS) {
        if suits_deltas() { LeafEncoding::Delta } else { LeafEncoding::Plain }
    } else if ascends_in_runs(&values) && !repeats(DISTINCT_ASCENDING) && suits_deltas() {
        LeafEncoding::Delta
    } else {
        LeafEncoding::Dictionary
    }
}

/// Allows a few descents, because the batches of several files may alternate.
fn ascends_in_runs<T: Number>(values: &[T]) -> bool {
    let ascents = values.windows(2).filter(|pair| pair[0] < pair[1]).count();
    let descents = values.windows(2).filter(|pair| pair[0] > pair[1]).count();
    8 * descents < ascents && 2 * ascents < values.len()
}

fn has_small_deltas<T: Number>(values: &[T]) -> bool {
    let mut deltas = Vec::new();
    T::write_deltas(values, &mut deltas);
    deltas.len() * 100 <= size_of_val(values) * DELTA_BYTES
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use std::sync::Arc;

    use arrow::array::{
        Date32Array, Float64Array, Int64Array, ListArray, StringArray, TimestampMicrosecondArray,
    };
    use arrow::datatypes::Int32Type;

    use super::*;

    #[test]
    fn small_chunks_of_a_similar_size_share_a_sample_for_a_while() {
        let column = |rows: i64, distinct: i64| -> [ArrayRef; 1] {
            [Arc::new(Int64Array::from_iter_values((0..rows).map(|n| n % distinct)))]
        };
        let choices = Choices::default();
        assert_eq!(choices.choose(&column(1000, 3), false), [LeafEncoding::Dictionary]);
        for _ in 1..CHUNKS_A_CHOICE {
            assert_eq!(choices.choose(&column(1500, 1500), false), [LeafEncoding::Dictionary]);
        }
        assert_eq!(choices.choose(&column(1500, 1500), false), [LeafEncoding::Delta]);
        // Large chunks, and chunks of a different size, get their own sample.
        assert_eq!(choices.choose(&column(5000, 3), false), [LeafEncoding::Dictionary]);
        assert_eq!(choices.choose(&column(9000, 9000), false), [LeafEncoding::Delta]);
    }

    #[test]
    fn every_column_gets_the_encoding_that_its_values_ask_for() {
        use LeafEncoding::{Delta, Dictionary, Plain};

        let hash = |n: i64| {
            let mixed = n.wrapping_mul(-7_046_029_254_386_353_131);
            (mixed ^ (mixed >> 29)).wrapping_mul(-4_658_895_280_553_007_687)
        };
        let rows = 0..20_000_i64;
        let columns: Vec<(&str, ArrayRef)> = vec![
            ("id", Arc::new(Int64Array::from_iter_values(rows.clone()))),
            ("kind", Arc::new(Int64Array::from_iter_values(rows.clone().map(|n| n % 100)))),
            ("hash", Arc::new(Int64Array::from_iter_values(rows.clone().map(hash)))),
            (
                "at",
                Arc::new(TimestampMicrosecondArray::from_iter(
                    rows.clone().map(|n| (n % 7 > 0).then_some(1_700_000_000_000_000 + n * 999_983)),
                )),
            ),
            ("day", Arc::new(Date32Array::from_iter_values((0..20_000).map(|n| n / 2)))),
            ("name", Arc::new(StringArray::from_iter_values(rows.clone().map(|n| format!("n{}", n % 999))))),
            ("uuid", Arc::new(StringArray::from_iter_values(rows.clone().map(|n| format!("u{n}"))))),
            (
                "latitude",
                Arc::new(Float64Array::from_iter_values(
                    rows.clone().map(|n| 30.0 + (hash(n).cast_unsigned() % 10_000_000) as f64 / 1e6),
                )),
            ),
            (
                "speed",
                Arc::new(Float64Array::from_iter_values(
                    rows.clone().map(|n| (hash(n).cast_unsigned() % 300) as f64 / 100.0),
                )),
            ),
            (
                "tags",
                Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(
                    (0..20_000).map(|n| Some(vec![Some(n % 3)])),
                )),
            ),
            ("nothing", Arc::new(Int64Array::new_null(20_000))),
            ("parent", Arc::new(Int64Array::from_iter_values(rows.clone().map(|n| n / 6)))),
            ("hour", Arc::new(Int64Array::from_iter_values(rows.clone().map(|n| n / 500)))),
        ];
        let in_four = |column: &ArrayRef| [0, 1, 2, 3].map(|n| column.slice(n * 5000, 5000));
        let encodings: Vec<LeafEncoding> =
            columns.iter().flat_map(|(_, column)| leaf_encodings(&in_four(column), false)).collect();
        assert_eq!(
            encodings,
            [
                Delta, Dictionary, Plain, Delta, Delta, Dictionary, Plain, Plain, Dictionary, Dictionary,
                Dictionary, Delta, Dictionary
            ]
        );
    }
}
