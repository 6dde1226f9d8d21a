//! Converts arrays from SQL types to storage types: TINYINT → int, BIGINT UNSIGNED → decimal(20,0), VECTOR(n) → list of float,
//! with inner fields named and numbered as Iceberg requires. For columns created by other engines, also VARCHAR → uuid or time,
//! and BINARY → fixed.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, FixedSizeBinaryBuilder, FixedSizeListArray, ListArray, MapArray, StructArray,
    Time64MicrosecondArray, UInt64Array,
};
use arrow::buffer::{OffsetBuffer, ScalarBuffer};
use arrow::compute::kernels::cast_utils::Parser;
use arrow::compute::{CastOptions, cast_with_options, take};
use arrow::datatypes::{DataType, FieldRef, Time64MicrosecondType, TimeUnit, TimestampMicrosecondType};
use iceberg::spec::Schema;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::arrow_schema_of;

/// By column index, the storage types that are narrower than their SQL types. Only columns created by other engines have them.
/// Empty if there are none.
///
/// # Errors
/// Unsupported, for a table that cannot be written.
pub fn foreign_types(schema: &Schema) -> Result<Vec<Option<DataType>>> {
    fn is_foreign(ty: &DataType) -> bool {
        match ty {
            DataType::FixedSizeBinary(_) | DataType::Time64(_) => true,
            DataType::List(item) | DataType::Map(item, _) => is_foreign(item.data_type()),
            DataType::Struct(fields) => fields.iter().any(|field| is_foreign(field.data_type())),
            _ => false,
        }
    }
    let stored = arrow_schema_of(schema)?;
    if !stored.fields().iter().any(|field| is_foreign(field.data_type())) {
        return Ok(Vec::new());
    }
    let types = stored.fields().iter().map(|field| field.data_type().clone());
    Ok(types.map(|ty| is_foreign(&ty).then_some(ty)).collect())
}

/// Converts an array to its storage type.
pub fn to_storage(array: &ArrayRef, target: &DataType) -> Result<ArrayRef> {
    if array.data_type() == target {
        return Ok(array.clone());
    }
    match (array.data_type(), target) {
        (DataType::Timestamp(unit, Some(_)), DataType::Timestamp(to, Some(zone)))
            if unit == to && *to == TimeUnit::Microsecond =>
        {
            // Both are UTC instants, with different names for UTC, so only the type changes.
            Ok(Arc::new(
                array.as_primitive::<TimestampMicrosecondType>().clone().with_timezone(zone.as_ref()),
            ))
        }
        (DataType::FixedSizeList(..), DataType::List(item)) => vector(array.as_fixed_size_list(), item),
        (DataType::List(_), DataType::List(item)) => {
            let list = array.as_list::<i32>();
            let values = to_storage(list.values(), item.data_type())?;
            let list =
                ListArray::try_new(item.clone(), list.offsets().clone(), values, list.nulls().cloned());
            Ok(Arc::new(list.map_err(|e| conversion_error(&e))?))
        }
        (DataType::Map(..), DataType::Map(entries, sorted)) => map(array.as_map(), entries, *sorted),
        (DataType::Struct(from), DataType::Struct(to)) if from.len() == to.len() => {
            let tuple = array.as_struct();
            let columns = tuple
                .columns()
                .iter()
                .zip(to)
                .map(|(column, field)| to_storage(column, field.data_type()))
                .collect::<Result<Vec<_>>>()?;
            let tuple = StructArray::try_new(to.clone(), columns, tuple.nulls().cloned());
            Ok(Arc::new(tuple.map_err(|e| conversion_error(&e))?))
        }
        (DataType::Utf8, DataType::FixedSizeBinary(width)) => {
            let uuid = |text: &str| {
                let uuid = Uuid::try_parse(text);
                uuid.map(Uuid::into_bytes)
                    .map_err(|_| Error::bad_data(format!("'{text}' is not a valid UUID")))
            };
            fixed(array.as_string::<i32>().iter().map(|text| text.map(uuid).transpose()), array.len(), *width)
        }
        (DataType::Binary, DataType::FixedSizeBinary(width)) => {
            let values = array.as_binary::<i32>().iter();
            fixed(
                values.map(|bytes| bytes.map(|bytes| of_width(bytes, *width)).transpose()),
                array.len(),
                *width,
            )
        }
        (DataType::Utf8, DataType::Time64(TimeUnit::Microsecond)) => {
            let time = |text: &str| {
                Time64MicrosecondType::parse(text).ok_or_else(|| {
                    Error::bad_data(format!("'{text}' is not a valid time of day, such as 10:11:12.5"))
                })
            };
            let times = array.as_string::<i32>().iter().map(|text| text.map(time).transpose());
            Ok(Arc::new(times.collect::<Result<Time64MicrosecondArray>>()?))
        }
        _ => {
            let options = CastOptions { safe: false, ..CastOptions::default() };
            cast_with_options(array, target, &options).map_err(|e| conversion_error(&e))
        }
    }
}

fn of_width(bytes: &[u8], width: i32) -> Result<&[u8]> {
    if i32::try_from(bytes.len()) == Ok(width) {
        return Ok(bytes);
    }
    let bytes = bytes.len();
    Err(Error::bad_data(format!("a value has {bytes} bytes; the column holds values of {width} bytes")))
}

/// Builds an array of fixed-length values.
fn fixed<T: AsRef<[u8]>>(
    values: impl Iterator<Item = Result<Option<T>>>,
    rows: usize,
    width: i32,
) -> Result<ArrayRef> {
    let mut array = FixedSizeBinaryBuilder::with_capacity(rows, width);
    for value in values {
        match value? {
            Some(value) => array.append_value(value).map_err(|e| conversion_error(&e))?,
            None => array.append_null(),
        }
    }
    Ok(Arc::new(array.finish()))
}

fn conversion_error(error: &arrow::error::ArrowError) -> Error {
    Error::bad_data(format!("a value does not fit the stored type: {error}"))
}

fn map(map: &MapArray, entries: &FieldRef, sorted: bool) -> Result<ArrayRef> {
    let DataType::Struct(fields) = entries.data_type() else {
        return Err(Error::internal("map entries must be a struct"));
    };
    let columns = map
        .entries()
        .columns()
        .iter()
        .zip(fields)
        .map(|(column, field)| to_storage(column, field.data_type()))
        .collect::<Result<Vec<_>>>()?;
    let converted = StructArray::try_new(fields.clone(), columns, None).map_err(|e| conversion_error(&e))?;
    let map =
        MapArray::try_new(entries.clone(), map.offsets().clone(), converted, map.nulls().cloned(), sorted);
    Ok(Arc::new(map.map_err(|e| conversion_error(&e))?))
}

/// A vector's elements are never NULL, but in Arrow a NULL vector still has slots for them. Those slots are removed.
fn vector(list: &FixedSizeListArray, item: &FieldRef) -> Result<ArrayRef> {
    let width = list.value_length() as usize;
    let (values, lengths): (ArrayRef, Vec<usize>) = match list.nulls() {
        Some(nulls) if nulls.null_count() > 0 => {
            let slots =
                nulls.valid_indices().flat_map(|row| (row * width) as u64..((row + 1) * width) as u64);
            let values = take(list.values(), &UInt64Array::from_iter_values(slots), None);
            let lengths = nulls.iter().map(|valid| if valid { width } else { 0 }).collect();
            (values.map_err(|e| conversion_error(&e))?, lengths)
        }
        _ => (list.values().clone(), vec![width; list.len()]),
    };
    let total: usize = lengths.iter().sum();
    if i32::try_from(total).is_err() {
        return Err(Error::exhausted(format!(
            "a batch has {total} vector elements, more than one batch can hold"
        )));
    }
    let values = to_storage(&values, item.data_type())?;
    if values.null_count() > 0 {
        return Err(Error::bad_data("an element of a vector is NULL"));
    }
    let mut end = 0;
    let offsets: Vec<i32> = std::iter::once(0)
        .chain(lengths.iter().map(|length| {
            end += *length as i32;
            end
        }))
        .collect();
    let offsets = OffsetBuffer::new(ScalarBuffer::from(offsets));
    let list = ListArray::try_new(item.clone(), offsets, values, list.nulls().cloned());
    Ok(Arc::new(list.map_err(|e| conversion_error(&e))?))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use arrow::array::{BinaryArray, Float32Array, Int8Array, Int32Array, StringArray, UInt64Array};
    use arrow::buffer::NullBuffer;
    use arrow::datatypes::{Decimal128Type, Field, Float32Type, Int32Type};

    use super::*;

    #[test]
    fn small_and_unsigned_integers_widen() {
        let tiny: ArrayRef = Arc::new(Int8Array::from(vec![Some(-128), None]));
        let stored = to_storage(&tiny, &DataType::Int32).unwrap();
        assert_eq!(stored.as_primitive::<Int32Type>(), &Int32Array::from(vec![Some(-128), None]));
        let big: ArrayRef = Arc::new(UInt64Array::from(vec![u64::MAX]));
        let stored = to_storage(&big, &DataType::Decimal128(20, 0)).unwrap();
        assert_eq!(stored.as_primitive::<Decimal128Type>().value(0), i128::from(u64::MAX));
    }

    #[test]
    fn foreign_column_types_convert_or_name_the_invalid_value() {
        let texts = |text| -> ArrayRef { Arc::new(StringArray::from(vec![Some(text), None])) };
        let uuid = |text| to_storage(&texts(text), &DataType::FixedSizeBinary(16));
        let stored = uuid("8F14E45F-ceea-467f-9d1e-0123456789ab").unwrap();
        assert_eq!(stored.as_fixed_size_binary().value(0)[..4], [0x8f, 0x14, 0xe4, 0x5f]);
        assert!(
            stored.is_null(1) && uuid("8f14").unwrap_err().to_string().contains("'8f14' is not a valid UUID")
        );
        let time = |text| to_storage(&texts(text), &DataType::Time64(TimeUnit::Microsecond));
        let stored = time("10:11:12.000013").unwrap();
        assert_eq!(stored.as_primitive::<Time64MicrosecondType>().value(0), 36_672_000_013);
        assert!(stored.is_null(1) && time("25:00:00").unwrap_err().to_string().contains("'25:00:00'"));
        let bytes: ArrayRef = Arc::new(BinaryArray::from(vec![Some(b"abcd".as_slice()), None]));
        let stored = to_storage(&bytes, &DataType::FixedSizeBinary(4)).unwrap();
        assert!(stored.as_fixed_size_binary().value(0) == b"abcd" && stored.is_null(1));
        let error = to_storage(&bytes, &DataType::FixedSizeBinary(5)).unwrap_err().to_string();
        assert!(error.contains("a value has 4 bytes; the column holds values of 5 bytes"), "{error}");
    }

    #[test]
    fn a_null_vector_leaves_no_elements() {
        let item = Arc::new(Field::new("element", DataType::Float32, false));
        let values = Arc::new(Float32Array::from(vec![1.0, 2.0, 9.0, 9.0, 3.0, 4.0]));
        let nulls = NullBuffer::from(vec![true, false, true]);
        let vectors: ArrayRef = Arc::new(FixedSizeListArray::new(item.clone(), 2, values, Some(nulls)));
        // Also test a sliced array, whose values start at an offset.
        for (array, expected) in [
            (vectors.clone(), vec![Some(vec![1.0, 2.0]), None, Some(vec![3.0, 4.0])]),
            (vectors.slice(1, 2), vec![None, Some(vec![3.0, 4.0])]),
            (vectors.slice(2, 1), vec![Some(vec![3.0, 4.0])]),
        ] {
            let stored = to_storage(&array, &DataType::List(item.clone())).unwrap();
            let lists: Vec<Option<Vec<f32>>> = stored
                .as_list::<i32>()
                .iter()
                .map(|list| list.map(|l| l.as_primitive::<Float32Type>().values().to_vec()))
                .collect();
            assert_eq!(lists, expected);
            assert_eq!(
                stored.as_list::<i32>().values().len(),
                expected.iter().flatten().map(Vec::len).sum::<usize>()
            );
        }
    }
}
