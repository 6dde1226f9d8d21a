//! Gives an existing column a type that its data files can be read as: promoted numbers and more nested fields.

use iceberg::spec::{ListType, MapType, NestedField, NestedFieldRef, StructType, TableMetadata, Type};
use stevedore_types::schema::evolution::{adds_fields, differences, extends_to};
use stevedore_types::schema::{Column, new_iceberg_field};
use stevedore_types::sql_type::SqlType::{self, Array, Map, Tuple};
use stevedore_types::{Error, Result};

use crate::committer::column_uses::{is_partitioned_by, with_type};

/// Fails unless the column can get the type in place.
pub(in crate::committer) fn check_widening(
    metadata: &TableMetadata,
    column: &Column,
    ty: &SqlType,
) -> Result<()> {
    let Column { name, ty: known, .. } = column;
    if !extends_to(known, ty) {
        return Err(Error::invalid(format!("column '{name}' ({known}) cannot be changed to {ty}"))
            .hint(remedy(known, ty)));
    }
    // Engines disagree about which DOUBLE a FLOAT partition value becomes.
    let has_floats =
        differences(name, Some(known), ty).iter().any(|change| change.from == Some(SqlType::Float32));
    let field = metadata.current_schema().field_by_id(column.id);
    if has_floats && field.is_some_and(|field| is_partitioned_by(metadata, field)) {
        return Err(Error::invalid(format!(
            "the table is partitioned by column '{name}', so its type cannot be changed"
        )));
    }
    if column.default.as_ref().is_some_and(|default| !default.eq_ignore_ascii_case("NULL"))
        && adds_fields(known, ty)
    {
        return Err(Error::invalid(format!("the default of column '{name}' lacks the new fields"))
            .hint("give the column its new type and a new DEFAULT in one MODIFY COLUMN"));
    }
    Ok(())
}

fn remedy(from: &SqlType, to: &SqlType) -> &'static str {
    match (from, to) {
        (SqlType::String, SqlType::Float32) => "FLOAT would round values; use DOUBLE or DECIMAL",
        (Tuple(_) | Array(_) | Map(..), _) => {
            "a nested type can become VARIANT, gain tuple fields, or, in another statement, change the types of its fields as a \
             column can; it must keep its field names and map keys; for other changes, add a column and fill it"
        }
        _ => {
            "allowed changes: a number to a wider type, DATE to TIMESTAMP, and numbers, dates or booleans to and from \
             VARCHAR; for other types, add a column and fill it"
        }
    }
}

/// Changes a field from one type to another that [extends](extends_to) it. New nested fields get the ids after `last_id`.
pub(in crate::committer) fn widened(
    field: &NestedField,
    from: &SqlType,
    to: &SqlType,
    last_id: &mut i32,
) -> Result<NestedField> {
    let field_type = match (&*field.field_type, from, to) {
        // Keeps the types of other engines, such as `uuid`.
        _ if from == to => return Ok(field.clone()),
        (Type::List(list), Array(from), Array(to)) => {
            Type::List(ListType::new(widened(&list.element_field, from, to, last_id)?.into()))
        }
        (Type::Map(map), Map(_, from), Map(_, to)) => Type::Map(MapType::new(
            map.key_field.clone(),
            widened(&map.value_field, from, to, last_id)?.into(),
        )),
        (Type::Struct(old), Tuple(from), Tuple(to)) => {
            let fields = to.iter().map(|(name, to)| {
                match old.fields().iter().zip(from).find(|(field, _)| field.name == *name) {
                    Some((field, (_, from))) => widened(field, from, to, last_id).map(Into::into),
                    None => Ok(new_field(name, to, last_id)),
                }
            });
            Type::Struct(StructType::new(fields.collect::<Result<_>>()?))
        }
        _ => return with_type(field, to),
    };
    if field.initial_default.is_some() || field.write_default.is_some() {
        return Err(Error::invalid(format!("the default of '{}' cannot be converted to {to}", field.name))
            .hint("remove the default in the engine that set it"));
    }
    Ok(NestedField { field_type: Box::new(field_type), ..field.clone() })
}

fn new_field(name: &str, ty: &SqlType, last_id: &mut i32) -> NestedFieldRef {
    *last_id += 1;
    let column = Column {
        id: *last_id,
        name: name.to_owned(),
        ty: ty.clone(),
        nullable: true,
        default: None,
        comment: None,
    };
    new_iceberg_field(&column, column.id, last_id)
}
