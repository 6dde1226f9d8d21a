//! Describes a file's column: its name, its declared type, and the source type for casts.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use stevedore_types::error::Result;
use stevedore_types::sql_type::{EXTENSION_NAME, JSON_EXTENSION, SqlType};

use super::calendar::hybrid_leaves;
use super::normalized_field;
use crate::cast;
use crate::names::name_unnamed;

/// A top-level column of a file.
#[derive(Debug, Clone)]
pub struct FileColumn {
    pub name: String,
    /// The declared type as an Arrow field. JSON is marked with the extension `arrow.json`.
    pub field: Field,
    /// The type that arrays are cast to first, if USE_LOGIC_TYPE = false requires a different one.
    pub(crate) physical: Option<DataType>,
    /// The source field for casts.
    pub(crate) source: Field,
    /// The field of the library's arrays, if they must be converted to `field` first.
    pub(crate) raw: Option<Field>,
    /// The dates and timestamps that use the hybrid calendar, if any. See [`hybrid_leaves`].
    pub(crate) hybrid: Option<Field>,
}

impl FileColumn {
    /// Creates a column whose strings may be declared as JSON. They are treated as strings until they are parsed.
    pub(crate) fn unchecked(field: Field, physical: Option<DataType>) -> Self {
        Self {
            name: field.name().clone(),
            source: without_json(&field),
            field,
            physical,
            raw: None,
            hybrid: None,
        }
    }

    /// Creates a column from a library that has its own representation of unions and wide timestamps.
    pub(crate) fn settled(raw: Field) -> Self {
        let field = normalized_field(&raw);
        Self {
            name: raw.name().clone(),
            source: field.clone(),
            field,
            physical: None,
            raw: Some(raw),
            hybrid: None,
        }
    }

    /// The column's SQL type when no other type is requested.
    ///
    /// # Errors
    /// The column has no SQL type. The error names it.
    pub fn natural_type(&self) -> Result<SqlType> {
        cast::natural_type(&self.field).map_err(|error| error.context(format!("column '{}'", self.name)))
    }

    /// Like [`Self::natural_type`], which has VARCHAR for the null type. This has none, or VARIANT inside a nested type.
    ///
    /// # Errors
    /// The column has no SQL type.
    pub fn known_type(&self) -> Result<Option<SqlType>> {
        if self.field.data_type().is_null() {
            return Ok(None);
        }
        cast::natural_type(&with_json_for_nulls(&self.field)).map(Some)
    }

    /// Creates a column whose strings may be declared as JSON, from a library that has its own representation of unions.
    pub(crate) fn foreign(raw: Field) -> Self {
        let field = normalized_field(&raw);
        let raw = without_json(&raw);
        let source = normalized_field(&raw);
        let raw = (source.data_type() != raw.data_type()).then_some(raw);
        Self { name: field.name().clone(), source, field, physical: None, raw, hybrid: None }
    }

    /// Marks the leaves that use the hybrid calendar. `is_hybrid` is called for each leaf in order.
    pub(crate) fn with_hybrid(mut self, mut is_hybrid: impl FnMut(&Field) -> bool) -> Self {
        if self.physical.is_none() {
            self.hybrid = hybrid_leaves(self.raw.as_ref().unwrap_or(&self.field), &mut is_hybrid);
        }
        self
    }
}

/// Returns the name, type and nullability of each column.
///
/// # Errors
/// A column has no SQL type. The error names it.
pub fn columns_in_sql(columns: &[FileColumn]) -> Result<Vec<(String, SqlType, bool)>> {
    let mut in_sql = columns
        .iter()
        .map(|column| Ok((column.name.clone(), column.natural_type()?, column.field.is_nullable())))
        .collect::<Result<Vec<_>>>()?;
    name_unnamed(in_sql.iter_mut().map(|(name, ..)| name));
    Ok(in_sql)
}

/// Maps each field of a nested type. Returns `None` for a type without fields.
pub(crate) fn map_fields(
    data_type: &DataType,
    mut walk: impl FnMut(&FieldRef) -> FieldRef,
) -> Option<DataType> {
    Some(match data_type {
        DataType::List(item) => DataType::List(walk(item)),
        DataType::LargeList(item) => DataType::LargeList(walk(item)),
        DataType::ListView(item) => DataType::ListView(walk(item)),
        DataType::LargeListView(item) => DataType::LargeListView(walk(item)),
        DataType::FixedSizeList(item, n) => DataType::FixedSizeList(walk(item), *n),
        DataType::Map(entries, sorted) => DataType::Map(walk(entries), *sorted),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(walk).collect()),
        _ => return None,
    })
}

fn with_json_for_nulls(field: &Field) -> Field {
    if field.data_type().is_null() {
        return SqlType::Variant.to_field(field.name(), true);
    }
    match map_fields(field.data_type(), |field| Arc::new(with_json_for_nulls(field))) {
        Some(data_type) => field.clone().with_data_type(data_type),
        None => field.clone(),
    }
}

/// Removes the JSON marker from a field, at any depth.
pub(crate) fn without_json(field: &Field) -> Field {
    let data_type = map_fields(field.data_type(), |field| Arc::new(without_json(field)));
    let data_type = data_type.unwrap_or_else(|| field.data_type().clone());
    let mut metadata = field.metadata().clone();
    if metadata.get(EXTENSION_NAME).is_some_and(|name| name == JSON_EXTENSION) {
        metadata.remove(EXTENSION_NAME);
    }
    field.clone().with_data_type(data_type).with_metadata(metadata)
}
