//! Computes the partition of each row, using the transforms of the Iceberg specification.
//!
//! Takes rows in their storage types. Returns the distinct partition values and the partition of each row. Times are rounded
//! down to whole days or hours (also before 1970), and numbers to multiples of the width. Strings are truncated by characters
//! and binary values by bytes. Fails for a number whose partition value is out of range for its type, because no engine could
//! read it.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, Date32Array, Int32Array, LargeBinaryArray, PrimitiveArray,
    RecordBatch,
};
use arrow::compute::{is_null, nullif};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int32Type, Int64Type,
    Time64MicrosecondType, TimeUnit, TimestampMicrosecondType,
};
use arrow::row::{RowConverter, SortField};
use iceberg::spec::{
    Literal, NestedFieldRef, PartitionSpec, PrimitiveLiteral, PrimitiveType, Schema, Struct, StructType,
    Transform, Type,
};
use iceberg::transform::{BoxedTransformFunction, create_transform_function};
use stevedore_decode::arrow_border::through_older;
use stevedore_iceberg::partitioning::check_transform;
use stevedore_types::{Error, Result};
use uuid::Uuid;

const MICROS_PER_HOUR: i64 = 3_600_000_000;
const MICROS_PER_DAY: i64 = 24 * MICROS_PER_HOUR;

/// The partitioning of a table.
pub(super) struct PartitionValues {
    fields: Vec<TransformedField>,
}

/// A partition or sort field: a transform of a column or of a nested field.
pub struct TransformedField {
    /// The index of its column, followed by the indexes of the nested fields down to the source field.
    path: Vec<usize>,
    name: String,
    transform: Transform,
    /// Needed because UUIDs are stored like any other binary value of their length.
    is_uuid: bool,
    /// The library's implementation, used in the cases where it is correct.
    function: BoxedTransformFunction,
}

impl PartitionValues {
    /// # Errors
    /// Unsupported, for a transform that this version does not know.
    pub(super) fn new(schema: &Schema, spec: &PartitionSpec) -> Result<Self> {
        let fields =
            spec.fields().iter().map(|field| TransformedField::new(schema, field.source_id, field.transform));
        Ok(Self { fields: fields.collect::<Result<_>>()? })
    }

    /// Returns the distinct partitions of the rows and, for each batch, each row's index into them.
    ///
    /// # Errors
    /// Bad data, for a number whose partition value is out of range.
    pub(super) fn of(&self, batches: &[RecordBatch]) -> Result<(Vec<Struct>, Vec<Vec<u32>>)> {
        let mut indexes: HashMap<Box<[u8]>, u32, foldhash::fast::RandomState> = HashMap::default();
        let (mut partitions, mut part_of): (Vec<Struct>, _) = (Vec::new(), Vec::new());
        for batch in batches {
            let mut parts = Vec::with_capacity(batch.num_rows());
            let values = self.fields.iter().map(|field| field.of(batch.column(field.column())));
            let values = values.collect::<Result<Vec<_>>>()?;
            let types = values.iter().map(|values| SortField::new(values.data_type().clone())).collect();
            let keys = RowConverter::new(types)?.convert_columns(&values)?;
            for (row, key) in keys.iter().enumerate() {
                let index = match indexes.get(key.data()) {
                    Some(index) => *index,
                    None => {
                        let partition =
                            self.fields.iter().zip(&values).map(|(field, values)| field.literal(values, row));
                        let index = partitions.len() as u32;
                        indexes.insert(key.data().into(), index);
                        partitions.push(partition.collect::<Result<_>>()?);
                        index
                    }
                };
                parts.push(index);
            }
            part_of.push(parts);
        }
        Ok((partitions, part_of))
    }
}

/// Finds a field by id in a struct, at any depth of nested structs.
fn find<'a>(fields: &'a StructType, id: i32, path: &mut Vec<usize>) -> Option<&'a NestedFieldRef> {
    fields.fields().iter().enumerate().find_map(|(index, field)| {
        path.push(index);
        let found = match field.field_type.as_ref() {
            _ if field.id == id => Some(field),
            Type::Struct(fields) => find(fields, id, path),
            _ => None,
        };
        if found.is_none() {
            path.pop();
        }
        found
    })
}

impl TransformedField {
    /// # Errors
    /// Unsupported, for a transform that this version does not know.
    pub fn new(schema: &Schema, source_id: i32, transform: Transform) -> Result<Self> {
        let mut path = Vec::new();
        // The source of a `void` field may have been dropped. Any column gives the number of rows.
        let any_column = schema.as_struct().fields().first().filter(|_| transform == Transform::Void);
        let source_id = any_column.map_or(source_id, |column| column.id);
        let source = find(schema.as_struct(), source_id, &mut path).ok_or_else(|| {
            Error::internal(format!(
                "the table is partitioned or sorted by field {source_id}, which is not in its schema"
            ))
        })?;
        let name = schema.name_by_field_id(source.id).unwrap_or(&source.name).to_owned();
        check_transform(transform, &name)?;
        Ok(Self {
            path,
            name,
            transform,
            is_uuid: *source.field_type == Type::Primitive(PrimitiveType::Uuid),
            function: create_transform_function(&transform)?,
        })
    }

    /// The index of the source column in the table.
    pub fn column(&self) -> usize {
        self.path[0]
    }

    /// Computes the field's values from the source column in its storage type.
    pub fn of(&self, column: &ArrayRef) -> Result<ArrayRef> {
        let other = || Error::internal(format!("the rows are missing column '{}'", self.name));
        let mut source = column.clone();
        for index in &self.path[1..] {
            let parent = source.as_struct_opt().ok_or_else(other)?;
            let field = parent.columns().get(*index).ok_or_else(other)?;
            // The fields of a NULL struct may have arbitrary values.
            source = nullif(field, &is_null(parent)?)?;
        }
        self.values(&source)
    }

    fn values(&self, column: &ArrayRef) -> Result<ArrayRef> {
        Ok(match (self.transform, column.data_type()) {
            (Transform::Identity, _) => column.clone(),
            (Transform::Void, _) => Arc::new(Int32Array::new_null(column.len())),
            (Transform::Day, DataType::Timestamp(TimeUnit::Microsecond, _)) => {
                let times = column.as_primitive::<TimestampMicrosecondType>();
                let days: Date32Array = times.unary(|time| time.div_euclid(MICROS_PER_DAY) as i32);
                Arc::new(days)
            }
            (Transform::Hour, DataType::Timestamp(TimeUnit::Microsecond, _)) => {
                let times = column.as_primitive::<TimestampMicrosecondType>();
                let hours: Int32Array = times.unary(|time| time.div_euclid(MICROS_PER_HOUR) as i32);
                Arc::new(hours)
            }
            (Transform::Truncate(width), DataType::Int32) => {
                let width = i64::from(width);
                Arc::new(self.truncated::<Int32Type>(column, |value| {
                    let value = i64::from(value);
                    i32::try_from(value - value.rem_euclid(width)).ok()
                })?)
            }
            (Transform::Truncate(width), DataType::Int64) => {
                let width = i64::from(width);
                Arc::new(
                    self.truncated::<Int64Type>(column, |value| value.checked_sub(value.rem_euclid(width)))?,
                )
            }
            (Transform::Truncate(width), DataType::Decimal128(precision, scale)) => {
                let width = i128::from(width);
                // The number of bytes that manifests use for this precision.
                let bytes = Type::decimal_required_bytes(u32::from(*precision))?;
                let least = i128::MIN >> (128 - 8 * bytes);
                let values = self.truncated::<Decimal128Type>(column, |value| {
                    value.checked_sub(value.rem_euclid(width)).filter(|value| *value >= least)
                })?;
                Arc::new(values.with_precision_and_scale(*precision, *scale)?)
            }
            (Transform::Truncate(width), DataType::LargeBinary) => {
                let width = width as usize;
                let cut = |value: &'_ [u8]| value.len().min(width);
                let values = column.as_binary::<i64>().iter();
                Arc::new(
                    values.map(|value| value.map(|value| &value[..cut(value)])).collect::<LargeBinaryArray>(),
                )
            }
            _ => through_older(column, |values| Ok(self.function.transform(values)?))?,
        })
    }

    fn truncated<T: ArrowPrimitiveType>(
        &self,
        column: &ArrayRef,
        truncate: impl Fn(T::Native) -> Option<T::Native>,
    ) -> Result<PrimitiveArray<T>> {
        column.as_primitive::<T>().try_unary(|value| {
            truncate(value).ok_or_else(|| {
                Error::bad_data(format!(
                    "column '{}': {value:?} has no partition: the result of {} is out of range for the \
                     column's type",
                    self.name, self.transform
                ))
                .hint("filter out such rows, or load them into a table whose column has a wider type")
            })
        })
    }

    /// The partition value for one row.
    fn literal(&self, values: &ArrayRef, row: usize) -> Result<Option<Literal>> {
        if values.is_null(row) || values.data_type().is_null() {
            return Ok(None);
        }
        Ok(Some(match values.data_type() {
            DataType::Boolean => Literal::bool(values.as_boolean().value(row)),
            DataType::Int32 => Literal::int(values.as_primitive::<Int32Type>().value(row)),
            DataType::Date32 => Literal::date(values.as_primitive::<Date32Type>().value(row)),
            DataType::Int64 => Literal::long(values.as_primitive::<Int64Type>().value(row)),
            DataType::Time64(TimeUnit::Microsecond) => {
                Literal::time(values.as_primitive::<Time64MicrosecondType>().value(row))
            }
            DataType::Timestamp(TimeUnit::Microsecond, _) => {
                Literal::timestamp(values.as_primitive::<TimestampMicrosecondType>().value(row))
            }
            DataType::Float32 => Literal::float(values.as_primitive::<Float32Type>().value(row)),
            DataType::Float64 => Literal::double(values.as_primitive::<Float64Type>().value(row)),
            DataType::Decimal128(..) => Literal::Primitive(PrimitiveLiteral::Int128(
                values.as_primitive::<Decimal128Type>().value(row),
            )),
            DataType::Utf8 => Literal::string(values.as_string::<i32>().value(row)),
            DataType::LargeBinary => Literal::binary(values.as_binary::<i64>().value(row).to_vec()),
            DataType::FixedSizeBinary(_) => {
                let value = values.as_fixed_size_binary().value(row);
                match <[u8; 16]>::try_from(value) {
                    Ok(bytes) if self.is_uuid => Literal::uuid(Uuid::from_bytes(bytes)),
                    _ => Literal::fixed(value.to_vec()),
                }
            }
            other => {
                return Err(Error::not_supported(format!("writing a table that is partitioned by {other}")));
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::write::arrow_schema_of;
    use arrow::array::{Decimal128Array, Int64Array, StructArray, TimestampMicrosecondArray};
    use iceberg::spec::NestedField;

    use super::*;

    fn split(
        ty: PrimitiveType,
        transform: Transform,
        values: ArrayRef,
    ) -> Result<Vec<(Option<Literal>, usize)>> {
        let column = NestedField::optional(1, "c", Type::Primitive(ty)).into();
        let schema = Schema::builder().with_fields([column]).build().unwrap();
        let spec = PartitionSpec::builder(schema.clone()).add_partition_field("c", "p", transform).unwrap();
        let (partitions, part_of) = PartitionValues::new(&schema, &spec.build().unwrap())?
            .of(&[RecordBatch::try_new(arrow_schema_of(&schema).unwrap(), vec![values])?])?;
        let rows = |part| part_of[0].iter().filter(|of| **of == part).count();
        Ok((0..).zip(partitions).map(|(part, partition)| (partition[0].clone(), rows(part))).collect())
    }

    #[test]
    fn times_before_1970_round_down() {
        // 1969-12-30 23:59:59.5, 1969-12-31 00:00 and 23:59:59.999999, 1970-01-01.
        let times = [-86_400_500_000, -86_400_000_000, -1, 0].map(Some);
        let parts = |transform| {
            let times = TimestampMicrosecondArray::from(times.to_vec()).with_timezone("+00:00");
            split(PrimitiveType::Timestamptz, transform, Arc::new(times)).unwrap()
        };
        let int = |value, rows| (Some(Literal::int(value)), rows);
        assert_eq!(parts(Transform::Day), [int(-2, 1), int(-1, 2), int(0, 1)]);
        assert_eq!(parts(Transform::Hour), [int(-25, 1), int(-24, 1), int(-1, 1), int(0, 1)]);
        assert_eq!(parts(Transform::Month), [int(-1, 3), int(0, 1)]);
        assert_eq!(parts(Transform::Year), [int(-1, 3), int(0, 1)]);
    }

    #[test]
    fn values_are_truncated_as_the_specification_says_or_refused() {
        let truncate = |ty, width, values| split(ty, Transform::Truncate(width), values);
        let numbers = Arc::new(Int32Array::from(vec![Some(-1), None, Some(-10), Some(9), Some(0)]));
        let expected = [(Some(Literal::int(-10)), 2), (None, 1), (Some(Literal::int(0)), 2)];
        assert_eq!(truncate(PrimitiveType::Int, 10, numbers).unwrap(), expected);
        let bytes = Arc::new(LargeBinaryArray::from(vec![b"abcd".as_slice(), b"ab", b"a"]));
        let expected =
            [(Some(Literal::binary(b"ab".to_vec())), 2), (Some(Literal::binary(b"a".to_vec())), 1)];
        assert_eq!(truncate(PrimitiveType::Binary, 2, bytes).unwrap(), expected);
        let least = |ty, values: ArrayRef| truncate(ty, 10, values).unwrap_err().to_string();
        let error = least(PrimitiveType::Int, Arc::new(Int32Array::from(vec![i32::MIN])));
        assert!(error.contains("column 'c': -2147483648 has no partition"), "{error}");
        least(PrimitiveType::Long, Arc::new(Int64Array::from(vec![i64::MIN])));
        // A two-digit decimal is stored in one byte, which cannot hold a partition value below -128.
        let decimal = PrimitiveType::Decimal { precision: 2, scale: 1 };
        let tenths = Decimal128Array::from(vec![-99]).with_precision_and_scale(2, 1).unwrap();
        let expected = [(Some(Literal::Primitive(PrimitiveLiteral::Int128(-100))), 1)];
        assert_eq!(truncate(decimal.clone(), 10, Arc::new(tenths.clone())).unwrap(), expected);
        assert!(truncate(decimal, 1000, Arc::new(tenths)).is_err());
    }

    #[test]
    fn a_field_of_a_struct_partitions_too() {
        let field = NestedField::optional(2, "b", Type::Primitive(PrimitiveType::Int)).into();
        let column = NestedField::optional(1, "a", Type::Struct(StructType::new(vec![field]))).into();
        let schema = Schema::builder().with_fields([column]).build().unwrap();
        let spec =
            PartitionSpec::builder(schema.clone()).add_partition_field("a.b", "p", Transform::Identity);
        let arrow = arrow_schema_of(&schema).unwrap();
        let DataType::Struct(fields) = arrow.field(0).data_type() else { panic!("{arrow}") };
        let numbers = Arc::new(Int32Array::from(vec![7, 7, 8]));
        let structs = StructArray::new(fields.clone(), vec![numbers], Some(vec![true, false, true].into()));
        let rows = RecordBatch::try_new(arrow.clone(), vec![Arc::new(structs)]).unwrap();
        let (parts, _) =
            PartitionValues::new(&schema, &spec.unwrap().build().unwrap()).unwrap().of(&[rows]).unwrap();
        let partitions: Vec<Option<Literal>> = parts.iter().map(|partition| partition[0].clone()).collect();
        assert_eq!(partitions, [Some(Literal::int(7)), None, Some(Literal::int(8))]);
    }

    #[test]
    fn partitions_come_in_the_order_of_their_first_rows() {
        let values = Arc::new(Int64Array::from(vec![2, 1, 2, 1, 3]));
        let parts = split(PrimitiveType::Long, Transform::Identity, values).unwrap();
        let long = |value: i64, rows| (Some(Literal::long(value)), rows);
        assert_eq!(parts, [long(2, 2), long(1, 2), long(3, 1)]);
    }
}
