//! Detects values in files that are more precise than SQL types allow.

use arrow::array::{Array, ArrayRef, AsArray, GenericListArray, OffsetSizeTrait};
use arrow::buffer::BooleanBuffer;
use arrow::compute;
use arrow::datatypes::{DataType, Decimal128Type, Int64Type, TimeUnit, TimestampNanosecondType};

/// Returns the rows that contain a timestamp with nanoseconds, at any depth, or `None` if there are none. `declared` is the
/// type in the file, which is needed because the array may represent timestamps as decimal nanoseconds.
pub(super) fn rows_with_nanoseconds(array: &ArrayRef, declared: &DataType) -> Option<BooleanBuffer> {
    let rows = match (array.data_type(), declared) {
        (DataType::Timestamp(TimeUnit::Nanosecond, _), DataType::Timestamp(..)) => {
            let values = array.as_primitive::<TimestampNanosecondType>().values();
            BooleanBuffer::collect_bool(values.len(), |row| values[row] % 1000 != 0)
        }
        (DataType::Decimal128(..), DataType::Timestamp(..)) => {
            let values = array.as_primitive::<Decimal128Type>().values();
            BooleanBuffer::collect_bool(values.len(), |row| values[row] % 1000 != 0)
        }
        (DataType::Dictionary(_, values), DataType::Dictionary(_, declared)) if values.is_temporal() => {
            rows_with_nanoseconds(&compute::cast(array, values).ok()?, declared)?
        }
        (DataType::List(_), DataType::List(item)) => of_lists(array.as_list::<i32>(), item.data_type())?,
        (DataType::LargeList(_), DataType::LargeList(item)) => {
            of_lists(array.as_list::<i64>(), item.data_type())?
        }
        (DataType::FixedSizeList(_, size), DataType::FixedSizeList(item, _)) => {
            let size = usize::try_from(*size).ok()?;
            let items = rows_with_nanoseconds(array.as_fixed_size_list().values(), item.data_type())?;
            BooleanBuffer::collect_bool(array.len(), |row| {
                (row * size..(row + 1) * size).any(|item| items.value(item))
            })
        }
        (DataType::Map(..), DataType::Map(entries, _)) => {
            let (map, declared) = (array.as_map(), entries.data_type());
            let entries: ArrayRef = std::sync::Arc::new(map.entries().clone());
            of_ranges(&rows_with_nanoseconds(&entries, declared)?, map.value_offsets())
        }
        (DataType::Struct(_), DataType::Struct(fields)) => {
            let columns = array.as_struct().columns().iter().zip(fields);
            let rows = columns.filter_map(|(column, field)| rows_with_nanoseconds(column, field.data_type()));
            rows.reduce(|a, b| &a | &b)?
        }
        _ => return None,
    };
    let rows = array.nulls().map_or_else(|| rows.clone(), |nulls| &rows & nulls.inner());
    (rows.count_set_bits() > 0).then_some(rows)
}

fn of_lists<O: OffsetSizeTrait>(lists: &GenericListArray<O>, item: &DataType) -> Option<BooleanBuffer> {
    Some(of_ranges(&rows_with_nanoseconds(lists.values(), item)?, lists.value_offsets()))
}

fn of_ranges<O: OffsetSizeTrait>(items: &BooleanBuffer, offsets: &[O]) -> BooleanBuffer {
    offsets
        .windows(2)
        .map(|ends| (ends[0].as_usize()..ends[1].as_usize()).any(|item| items.value(item)))
        .collect()
}

/// Whether DOUBLE would round any BIGINT in an array.
pub(super) fn exceeds_double(array: &ArrayRef) -> bool {
    let is_rounded = |value: i64| value as f64 as i128 != i128::from(value);
    let is_large = |value: &i64| value.unsigned_abs() > 1 << f64::MANTISSA_DIGITS;
    array.as_primitive_opt::<Int64Type>().is_some_and(|integers| {
        integers.values().iter().any(is_large) && integers.iter().flatten().any(is_rounded)
    })
}
