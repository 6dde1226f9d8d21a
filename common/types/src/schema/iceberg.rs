//! Converts table schemas from and to Iceberg schemas and table properties.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use iceberg::spec::{
    ListType, MapType, NestedField, NestedFieldRef, PrimitiveType, Schema as IcebergSchema, StructType,
    TableMetadata, Type,
};

use super::{Column, TableSchema, check_column_count, default_property, type_property};
use crate::error::{Error, Result};
use crate::sql_type::SqlType;

impl TableSchema {
    /// The columns of a table's current schema.
    ///
    /// # Errors
    /// Unsupported, naming the column, if another engine created a type that has no SQL equivalent here.
    pub fn from_metadata(metadata: &TableMetadata) -> Result<Self> {
        Self::from_iceberg(metadata.current_schema(), metadata.properties())
    }

    /// The columns of an Iceberg schema with the table's properties.
    ///
    /// # Errors
    /// As [`TableSchema::from_metadata`].
    pub fn from_iceberg(schema: &IcebergSchema, properties: &HashMap<String, String>) -> Result<Self> {
        let columns = schema
            .as_struct()
            .fields()
            .iter()
            .map(|field| {
                let exact = properties.get(&type_property(field.id)).map(|text| SqlType::parse(text));
                let ty = exact
                    .transpose()
                    .and_then(|exact| sql_type_of(&field.field_type, exact.as_ref()))
                    .map_err(|e| e.context(format!("column '{}'", field.name)))?;
                Ok(Column {
                    id: field.id,
                    name: field.name.clone(),
                    ty,
                    nullable: !field.required,
                    default: properties
                        .get(&default_property(field.id))
                        .cloned()
                        .or_else(|| write_default(field)),
                    comment: field.doc.clone(),
                })
            })
            .collect::<Result<_>>()?;
        Ok(Self { columns })
    }

    /// Returns the Iceberg schema and table properties for a new table. Top-level fields get the ids 1…n, and nested fields
    /// follow.
    ///
    /// # Errors
    /// Invalid input for duplicate names; resource exhausted for more than [`super::MAX_COLUMNS`].
    pub fn to_new_iceberg(&self) -> Result<(IcebergSchema, BTreeMap<String, String>)> {
        check_column_count("table", self.columns.len())?;
        let mut next_id = self.columns.len() as i32;
        let mut properties = BTreeMap::new();
        let mut fields = Vec::with_capacity(self.columns.len());
        for (index, column) in self.columns.iter().enumerate() {
            let id = index as i32 + 1;
            fields.push(new_iceberg_field(column, id, &mut next_id));
            properties.insert(type_property(id), column.ty.to_string());
            if let Some(default) = &column.default {
                properties.insert(default_property(id), default.clone());
            }
        }
        let schema = IcebergSchema::builder()
            .with_fields(fields)
            .build()
            .map_err(|e| Error::invalid(format!("invalid table schema: {e}")))?;
        Ok((schema, properties))
    }
}

/// Builds the Iceberg field of a column. Nested fields get ids after `last_id`, which is updated.
pub fn new_iceberg_field(column: &Column, id: i32, last_id: &mut i32) -> NestedFieldRef {
    let field_type = storage_type_of(&column.ty, last_id);
    let mut field = NestedField::new(id, &column.name, field_type, !column.nullable);
    if let Some(comment) = &column.comment {
        field = field.with_doc(comment);
    }
    Arc::new(field)
}

/// Changes the type of an existing field and keeps its id.
pub fn widened_field(field: &NestedField, ty: &SqlType) -> NestedField {
    // Types that can be widened have no nested fields, so no id is allocated.
    let field_type = Box::new(storage_type_of(ty, &mut 0));
    NestedField { field_type, ..field.clone() }
}

fn storage_type_of(ty: &SqlType, last_id: &mut i32) -> Type {
    let mut fresh = || {
        *last_id += 1;
        *last_id
    };
    let primitive = match ty {
        SqlType::Boolean => PrimitiveType::Boolean,
        SqlType::Int8 | SqlType::Int16 | SqlType::Int32 | SqlType::UInt8 | SqlType::UInt16 => {
            PrimitiveType::Int
        }
        SqlType::Int64 | SqlType::UInt32 => PrimitiveType::Long,
        SqlType::UInt64 => PrimitiveType::Decimal { precision: 20, scale: 0 },
        SqlType::Float32 => PrimitiveType::Float,
        SqlType::Float64 => PrimitiveType::Double,
        SqlType::Decimal(p, s) => PrimitiveType::Decimal { precision: u32::from(*p), scale: u32::from(*s) },
        SqlType::Date => PrimitiveType::Date,
        SqlType::Timestamp | SqlType::TimestampTz => PrimitiveType::Timestamptz,
        SqlType::String | SqlType::Variant => PrimitiveType::String,
        SqlType::Binary => PrimitiveType::Binary,
        SqlType::Vector(_) => {
            let id = fresh();
            return Type::List(ListType {
                element_field: NestedField::list_element(id, Type::Primitive(PrimitiveType::Float), true)
                    .into(),
            });
        }
        SqlType::Array(element) => {
            let id = fresh();
            let element = storage_type_of(element, last_id);
            return Type::List(ListType {
                element_field: NestedField::list_element(id, element, false).into(),
            });
        }
        SqlType::Map(key, value) => {
            let (key_id, value_id) = (fresh(), fresh());
            let key = storage_type_of(key, last_id);
            let value = storage_type_of(value, last_id);
            return Type::Map(MapType {
                key_field: NestedField::map_key_element(key_id, key).into(),
                value_field: NestedField::map_value_element(value_id, value, false).into(),
            });
        }
        SqlType::Tuple(fields) => {
            let ids: Vec<i32> = fields.iter().map(|_| fresh()).collect();
            let fields = fields
                .iter()
                .zip(ids)
                .map(|((name, ty), id)| NestedField::optional(id, name, storage_type_of(ty, last_id)).into())
                .collect();
            return Type::Struct(StructType::new(fields));
        }
    };
    Type::Primitive(primitive)
}

/// Returns the SQL type of a stored type. `exact` is the declared type, which applies at each nesting level where it still
/// matches the stored type. Other engines may rename, reorder, add and drop struct fields, and widen types.
fn sql_type_of(stored: &Type, exact: Option<&SqlType>) -> Result<SqlType> {
    Ok(match (stored, exact) {
        (Type::Primitive(primitive), exact) => match exact {
            Some(exact) if storage_type_of(exact, &mut 0) == *stored => exact.clone(),
            _ => natural_type(primitive)?,
        },
        (Type::List(list), Some(SqlType::Vector(n)))
            if *list.element_field.field_type == Type::Primitive(PrimitiveType::Float) =>
        {
            SqlType::Vector(*n)
        }
        (Type::List(list), exact) => {
            let element = match exact {
                Some(SqlType::Array(element)) => Some(element.as_ref()),
                _ => None,
            };
            SqlType::Array(Box::new(sql_type_of(&list.element_field.field_type, element)?))
        }
        (Type::Map(map), exact) => {
            let (key, value) = match exact {
                Some(SqlType::Map(key, value)) => (Some(key.as_ref()), Some(value.as_ref())),
                _ => (None, None),
            };
            SqlType::Map(
                Box::new(sql_type_of(&map.key_field.field_type, key)?),
                Box::new(sql_type_of(&map.value_field.field_type, value)?),
            )
        }
        (Type::Struct(fields), exact) => {
            let declared = match exact {
                Some(SqlType::Tuple(declared)) => declared.as_slice(),
                _ => &[],
            };
            let fields = fields.fields();
            // If all other fields kept their positions, a field with a different name was renamed.
            let in_place = fields.len() == declared.len()
                && fields.iter().zip(declared).all(|(field, (name, _))| {
                    field.name == *name
                        || (fields.iter().all(|other| other.name != *name)
                            && declared.iter().all(|(other, _)| *other != field.name))
                });
            let types = fields.iter().enumerate().map(|(place, field)| {
                let exact = match in_place {
                    true => declared.get(place),
                    false => declared.iter().find(|(name, _)| *name == field.name),
                };
                Ok((field.name.clone(), sql_type_of(&field.field_type, exact.map(|(_, ty)| ty))?))
            });
            SqlType::Tuple(types.collect::<Result<_>>()?)
        }
        (other, _) => return Err(Error::not_supported(format!("the Iceberg type {other}"))),
    })
}

/// The write default of a field in format version 3, as a SQL expression.
fn write_default(field: &NestedField) -> Option<String> {
    let json = field.write_default.clone()?.try_into_json(&field.field_type).ok()?;
    let Some(text) = json.as_str() else {
        return (json.is_number() || json.is_boolean()).then(|| json.to_string());
    };
    Some(match field.field_type.as_primitive_type()? {
        PrimitiveType::Binary | PrimitiveType::Fixed(_) => format!("unhex('{text}')"),
        _ => crate::quote::literal(text),
    })
}

/// The SQL type of a stored primitive type when no declared type applies.
fn natural_type(primitive: &PrimitiveType) -> Result<SqlType> {
    Ok(match primitive {
        PrimitiveType::Boolean => SqlType::Boolean,
        PrimitiveType::Int => SqlType::Int32,
        PrimitiveType::Long => SqlType::Int64,
        PrimitiveType::Float => SqlType::Float32,
        PrimitiveType::Double => SqlType::Float64,
        PrimitiveType::Decimal { precision, scale } => SqlType::Decimal(*precision as u8, *scale as u8),
        PrimitiveType::Date => SqlType::Date,
        PrimitiveType::Timestamp | PrimitiveType::Timestamptz => SqlType::Timestamp,
        PrimitiveType::String | PrimitiveType::Uuid | PrimitiveType::Time => SqlType::String,
        PrimitiveType::Binary | PrimitiveType::Fixed(_) => SqlType::Binary,
        other => return Err(Error::not_supported(format!("the Iceberg type {other}"))),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_exact_types_survive_iceberg() {
        let columns = [
            "BIGINT UNSIGNED",
            "VECTOR(4)",
            "VARIANT",
            "TUPLE(a INT, b ARRAY(TINYINT))",
            "MAP(VARCHAR, DATE)",
        ]
        .iter()
        .enumerate()
        .map(|(i, ty)| Column {
            id: i as i32 + 1,
            name: format!("c{i}"),
            ty: SqlType::parse(ty).unwrap(),
            nullable: i % 2 == 0,
            default: (i == 1).then(|| "NULL".to_owned()),
            comment: None,
        })
        .collect();
        let schema = TableSchema { columns };
        let (iceberg, properties) = schema.to_new_iceberg().unwrap();
        let back = TableSchema::from_iceberg(&iceberg, &properties.into_iter().collect()).unwrap();
        assert_eq!(back, schema);
    }

    #[test]
    fn nested_fields_that_another_engine_changed_keep_what_was_declared_of_them() {
        let field = |id, name: &str, ty| -> NestedFieldRef {
            NestedField::optional(id, name, Type::Primitive(ty)).into()
        };
        let read = |fields: Vec<NestedFieldRef>| {
            let column = NestedField::optional(1, "t", Type::Struct(StructType::new(fields)));
            let schema = IcebergSchema::builder().with_fields([column.into()]).build().unwrap();
            let declared = "TUPLE(a TINYINT, b VARIANT, c INT)".to_owned();
            let properties = HashMap::from([(type_property(1), declared)]);
            TableSchema::from_iceberg(&schema, &properties).unwrap().columns[0].ty.to_string()
        };
        let (int, long, text) = (PrimitiveType::Int, PrimitiveType::Long, PrimitiveType::String);
        let (a, b, c) = (field(2, "a", int.clone()), field(3, "b", text.clone()), field(4, "c", int.clone()));
        let cases: [(Vec<NestedFieldRef>, &str); 6] = [
            (vec![a.clone(), b.clone(), c.clone()], "TUPLE(a TINYINT, b VARIANT, c INT)"),
            (vec![c.clone(), a.clone(), b.clone()], "TUPLE(c INT, a TINYINT, b VARIANT)"),
            (vec![field(2, "x", int), b.clone(), c.clone()], "TUPLE(x TINYINT, b VARIANT, c INT)"),
            (vec![a.clone(), b.clone(), field(4, "c", long)], "TUPLE(a TINYINT, b VARIANT, c BIGINT)"),
            (vec![b.clone(), field(5, "d", text)], "TUPLE(b VARIANT, d VARCHAR)"),
            (
                vec![a, b, c, field(5, "u", PrimitiveType::Uuid)],
                "TUPLE(a TINYINT, b VARIANT, c INT, u VARCHAR)",
            ),
        ];
        for (fields, expected) in cases {
            assert_eq!(read(fields), expected);
        }
    }
}
