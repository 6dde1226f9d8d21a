//! The Parquet schema of a table's data files, with the types required by the Iceberg specification.
//!
//! The Parquet library's conversion from Arrow differs in two ways: it stores one-digit decimals as INT64, and it does not
//! annotate UUIDs.

use std::sync::Arc;

use arrow::datatypes::Schema as ArrowSchema;
use iceberg::spec::{PrimitiveType, Schema};
use parquet::arrow::ArrowSchemaConverter;
use parquet::basic::{LogicalType, Type as PhysicalType};
use parquet::errors::ParquetError;
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use stevedore_types::{Error, Result};

/// `arrow_schema` is the Arrow form of `schema`, with field ids.
pub(super) fn parquet_schema(schema: &Schema, arrow_schema: &ArrowSchema) -> Result<SchemaDescriptor> {
    let converted = ArrowSchemaConverter::new().convert(arrow_schema);
    let root = converted.and_then(|converted| with_iceberg_types(&converted.root_schema_ptr(), schema));
    root.map(SchemaDescriptor::new)
        .map_err(|e| Error::not_supported(format!("these columns in Parquet: {e}")))
}

pub(super) fn first_columns(schema: &SchemaDescriptor, count: usize) -> SchemaDescriptor {
    let root = schema.root_schema();
    let (basic_info, fields) = (root.get_basic_info().clone(), root.get_fields()[..count].to_vec());
    SchemaDescriptor::new(Arc::new(Type::GroupType { basic_info, fields }))
}

fn with_iceberg_types(node: &TypePtr, schema: &Schema) -> Result<TypePtr, ParquetError> {
    let info = node.get_basic_info();
    if let Type::GroupType { fields, .. } = node.as_ref() {
        let fields =
            fields.iter().map(|field| with_iceberg_types(field, schema)).collect::<Result<_, _>>()?;
        return Ok(Arc::new(Type::GroupType { basic_info: info.clone(), fields }));
    }
    let Some(field) = info.has_id().then(|| schema.field_by_id(info.id())).flatten() else {
        return Ok(node.clone());
    };
    let leaf = match field.field_type.as_primitive_type() {
        Some(PrimitiveType::Decimal { precision: ..=9, .. }) => {
            Type::primitive_type_builder(info.name(), PhysicalType::INT32)
                .with_logical_type(info.logical_type_ref().cloned())
                .with_precision(node.get_precision())
                .with_scale(node.get_scale())
        }
        Some(PrimitiveType::Uuid) => {
            Type::primitive_type_builder(info.name(), PhysicalType::FIXED_LEN_BYTE_ARRAY)
                .with_logical_type(Some(LogicalType::Uuid))
                .with_length(16)
        }
        _ => return Ok(node.clone()),
    };
    leaf.with_repetition(info.repetition()).with_id(Some(field.id)).build().map(Arc::new)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::write::arrow_schema_of;
    use iceberg::spec::{ListType, NestedField};

    use super::*;

    /// Physical type, length and annotation, which must be the same in a list as in a column.
    fn stored_as(ty: PrimitiveType) -> (PhysicalType, i32, Option<LogicalType>) {
        let list = ListType::new(NestedField::list_element(3, ty.clone().into(), false).into());
        let fields = [
            NestedField::required(1, "flat", ty.into()),
            NestedField::optional(2, "nested", iceberg::spec::Type::List(list)),
        ];
        let schema = Schema::builder().with_fields(fields.map(Arc::new)).build().unwrap();
        let stored = parquet_schema(&schema, &arrow_schema_of(&schema).unwrap()).unwrap();
        let [flat, nested] = [(0, 1, 0), (1, 3, 3)].map(|(index, id, levels)| {
            let leaf = stored.column(index);
            assert_eq!((leaf.self_type().get_basic_info().id(), leaf.max_def_level()), (id, levels));
            (leaf.physical_type(), leaf.type_length().max(0), leaf.logical_type_ref().cloned())
        });
        assert_eq!(flat, nested);
        flat
    }

    #[test]
    fn decimals_have_the_narrowest_type_of_the_specification() {
        for precision in 1..=38 {
            let fits = |bytes: &i32| 10u128.pow(precision) <= 1 << (8 * bytes - 1);
            let (physical, length) = match precision {
                ..=9 => (PhysicalType::INT32, 0),
                10..=18 => (PhysicalType::INT64, 0),
                _ => (PhysicalType::FIXED_LEN_BYTE_ARRAY, (1..=16).find(fits).unwrap()),
            };
            let annotation = LogicalType::decimal(1, precision as i32);
            assert_eq!(
                stored_as(PrimitiveType::Decimal { precision, scale: 1 }),
                (physical, length, Some(annotation))
            );
        }
    }

    #[test]
    fn only_uuids_are_annotated_as_uuids() {
        let fixed = PhysicalType::FIXED_LEN_BYTE_ARRAY;
        assert_eq!(stored_as(PrimitiveType::Uuid), (fixed, 16, Some(LogicalType::Uuid)));
        assert_eq!(stored_as(PrimitiveType::Fixed(16)), (fixed, 16, None));
    }
}
