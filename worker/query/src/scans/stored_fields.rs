//! Locates a table's fields in one file, at every depth.
//!
//! Takes a table field and the file's fields at the same depth. Returns the one with the same field id or, if the file has no
//! ids, the one that the table's name mapping selects. Names and positions alone are unreliable, because other engines rename
//! and reorder columns and struct fields without rewriting the files.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, GenericListArray, MapArray, OffsetSizeTrait, StructArray};
use arrow::datatypes::{DataType, Field, Fields};
use datafusion::common::ScalarValue;
use iceberg::spec::{NestedField, Type};
use stevedore_compute::storage_types::convert;
use stevedore_types::schema::FIELD_ID;
use stevedore_types::{Error, Result};

use super::literals::initial_value;

/// The names of fields in files without field ids.
#[derive(Debug, Clone)]
pub(crate) enum Names {
    /// The same names as in the table.
    Own,
    /// The table's name mapping, by field id.
    Mapped(HashMap<i32, Vec<String>>),
    /// The table's name mapping cannot be parsed. Holds the error.
    Damaged(Error),
}

/// The Iceberg field id of a field of a file.
pub(crate) fn field_id(field: &Field) -> Option<i32> {
    field.metadata().get(FIELD_ID)?.parse().ok()
}

/// The index of a table field among the fields of a file.
///
/// # Errors
/// Returns a bad-data error if the file has no ids and the table's name mapping is damaged.
pub(crate) fn file_field_index(field: &NestedField, fields: &Fields, names: &Names) -> Result<Option<usize>> {
    let by_id = fields.iter().position(|other| field_id(other) == Some(field.id));
    if by_id.is_some() {
        return Ok(by_id);
    }
    let unnumbered = |is: &dyn Fn(&str) -> bool| {
        fields.iter().position(|other| field_id(other).is_none() && is(other.name()))
    };
    Ok(match names {
        Names::Own if fields.iter().any(|other| field_id(other).is_some()) => None,
        Names::Own => unnumbered(&|name| name == field.name)
            .or_else(|| unnumbered(&|name| name.eq_ignore_ascii_case(&field.name))),
        Names::Mapped(names) => {
            let names = names.get(&field.id).map(Vec::as_slice).unwrap_or_default();
            unnumbered(&|name| names.iter().any(|known| known == name))
        }
        Names::Damaged(error) if fields.iter().any(|other| field_id(other).is_none()) => {
            return Err(error.clone());
        }
        Names::Damaged(_) => None,
    })
}

/// The locations of a column's nested fields in a file.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Parts {
    /// The column has no nested fields.
    None,
    /// One entry for each field of a struct.
    Fields(Vec<Part>),
    /// The element of a list.
    Element(Box<Parts>),
    /// The key and the value of a map.
    Entry(Box<[Parts; 2]>),
}

/// The location of a struct field.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Part {
    Stored(usize, Parts),
    /// The file predates the field. Holds its value for all rows.
    Missing(ScalarValue),
}

/// Locates the nested fields of a column, given its table type, its type in a file and its SQL type.
///
/// # Errors
/// Fails like [`file_field_index`].
pub(crate) fn parts_of(ty: &Type, stored: &DataType, sql: &DataType, names: &Names) -> Result<Parts> {
    Ok(match (ty, stored, sql) {
        (Type::Struct(ty), DataType::Struct(stored), DataType::Struct(sql)) => {
            let part = |(field, sql): (&Arc<NestedField>, &Arc<Field>)| {
                Ok(match file_field_index(field, stored, names)? {
                    Some(index) => {
                        let stored = stored[index].data_type();
                        Part::Stored(index, parts_of(&field.field_type, stored, sql.data_type(), names)?)
                    }
                    None => Part::Missing(initial_value(field, sql.data_type())?),
                })
            };
            Parts::Fields(ty.fields().iter().zip(sql).map(part).collect::<Result<_>>()?)
        }
        (Type::List(list), stored, sql) => match (element_type(stored), element_type(sql)) {
            (Some(stored), Some(sql)) => {
                Parts::Element(Box::new(parts_of(&list.element_field.field_type, stored, sql, names)?))
            }
            _ => Parts::None,
        },
        (Type::Map(map), DataType::Map(stored, _), DataType::Map(sql, _)) => {
            match (stored.data_type(), sql.data_type()) {
                (DataType::Struct(stored), DataType::Struct(sql)) if stored.len() == 2 && sql.len() == 2 => {
                    let part = |ty: &Type, index: usize| {
                        parts_of(ty, stored[index].data_type(), sql[index].data_type(), names)
                    };
                    Parts::Entry(Box::new([
                        part(&map.key_field.field_type, 0)?,
                        part(&map.value_field.field_type, 1)?,
                    ]))
                }
                _ => Parts::None,
            }
        }
        _ => Parts::None,
    })
}

fn element_type(list: &DataType) -> Option<&DataType> {
    match list {
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::ListView(item)
        | DataType::LargeListView(item)
        | DataType::FixedSizeList(item, _) => Some(item.data_type()),
        _ => None,
    }
}

/// Rearranges the struct fields of a file's values to have the order and names of `sql`. Types are unchanged, except for fields
/// that the file lacks.
///
/// # Errors
/// Returns an internal error if `parts` describes a different type.
pub(crate) fn arranged(array: &ArrayRef, parts: &Parts, sql: &DataType) -> Result<ArrayRef> {
    let other = || {
        Error::internal(format!("a stored {} does not have the expected nested fields", array.data_type()))
    };
    match (parts, sql) {
        (Parts::None, _) => Ok(Arc::clone(array)),
        (Parts::Fields(parts), DataType::Struct(fields)) => {
            let source = array.as_struct_opt().ok_or_else(other)?;
            let columns = parts
                .iter()
                .zip(fields)
                .map(|(part, field)| match part {
                    Part::Stored(index, parts) => {
                        arranged(source.columns().get(*index).ok_or_else(other)?, parts, field.data_type())
                    }
                    Part::Missing(value) => value
                        .to_array_of_size(source.len())
                        .map_err(|e| stevedore_compute::error::from_datafusion(&e)),
                })
                .collect::<Result<Vec<_>>>()?;
            if columns.is_empty() {
                return Ok(Arc::clone(array));
            }
            let fields = fields.iter().zip(&columns);
            let fields: Fields = fields
                .map(|(field, column)| Field::new(field.name(), column.data_type().clone(), true))
                .collect();
            Ok(Arc::new(StructArray::try_new(fields, columns, source.nulls().cloned())?))
        }
        (Parts::Element(parts), sql) => {
            let element = element_type(sql).ok_or_else(other)?;
            match array.data_type() {
                _ if **parts == Parts::None => Ok(Arc::clone(array)),
                DataType::List(_) => list(array.as_list::<i32>(), parts, element),
                DataType::LargeList(_) => list(array.as_list::<i64>(), parts, element),
                DataType::ListView(item)
                | DataType::LargeListView(item)
                | DataType::FixedSizeList(item, _) => {
                    let array = convert(array, &DataType::List(Arc::clone(item)))?;
                    list(array.as_list::<i32>(), parts, element)
                }
                _ => Err(other()),
            }
        }
        (Parts::Entry(parts), DataType::Map(entries, _)) => {
            let source = array.as_map_opt().ok_or_else(other)?;
            let DataType::Struct(fields) = entries.data_type() else { return Err(other()) };
            let columns = source
                .entries()
                .columns()
                .iter()
                .zip(parts.iter())
                .zip(fields)
                .map(|((column, parts), field)| arranged(column, parts, field.data_type()))
                .collect::<Result<Vec<_>>>()?;
            let fields = fields.iter().zip(&columns).map(|(field, column)| {
                Field::new(field.name(), column.data_type().clone(), field.is_nullable())
            });
            let rows = StructArray::try_new(fields.collect(), columns, None)?;
            let entries = Arc::new(Field::new(entries.name(), rows.data_type().clone(), false));
            let map =
                MapArray::try_new(entries, source.offsets().clone(), rows, source.nulls().cloned(), false)?;
            Ok(Arc::new(map))
        }
        _ => Err(other()),
    }
}

fn list<O: OffsetSizeTrait>(
    source: &GenericListArray<O>,
    parts: &Parts,
    element: &DataType,
) -> Result<ArrayRef> {
    let values = arranged(source.values(), parts, element)?;
    let item = Arc::new(Field::new("element", values.data_type().clone(), true));
    let list = GenericListArray::try_new(item, source.offsets().clone(), values, source.nulls().cloned())?;
    Ok(Arc::new(list))
}
