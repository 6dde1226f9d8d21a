//! Finds and replaces the VARIANTs within a type, at any depth.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use stevedore_types::sql_type::JSON_EXTENSION;

pub fn is_variant(field: &Field) -> bool {
    field.data_type().is_string() && field.extension_type_name() == Some(JSON_EXTENSION)
}

/// Whether the field or any field within it passes the test.
pub fn contains(field: &Field, test: fn(&Field) -> bool) -> bool {
    test(field) || children(field).iter().any(|child| contains(child, test))
}

pub(super) fn children(field: &Field) -> &[FieldRef] {
    match field.data_type() {
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::FixedSizeList(item, _)
        | DataType::Map(item, _) => std::slice::from_ref(item),
        DataType::Struct(fields) => fields,
        _ => &[],
    }
}

/// Gives `field` the type of `leaf` wherever `pattern`, which has the same shape, passes the test.
pub fn replaced(field: &Field, pattern: &Field, test: fn(&Field) -> bool, leaf: &Field) -> Field {
    if test(pattern) {
        return leaf.clone().with_name(field.name()).with_nullable(field.is_nullable());
    }
    let child = |(index, child): (usize, &FieldRef)| match children(pattern).get(index) {
        Some(pattern) => Arc::new(replaced(child, pattern, test, leaf)),
        None => Arc::clone(child),
    };
    field.clone().with_data_type(match field.data_type() {
        DataType::List(item) => DataType::List(child((0, item))),
        DataType::LargeList(item) => DataType::LargeList(child((0, item))),
        DataType::FixedSizeList(item, size) => DataType::FixedSizeList(child((0, item)), *size),
        DataType::Map(entries, sorted) => DataType::Map(child((0, entries)), *sorted),
        DataType::Struct(fields) => DataType::Struct(fields.iter().enumerate().map(child).collect()),
        other => other.clone(),
    })
}
