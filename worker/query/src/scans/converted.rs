//! Reads a column from files that were written before ALTER TABLE rewrote it with another type.
//!
//! Streams read such files for their deleted rows and earlier batches. The values go through the same casts as in the rewrites.

use std::sync::Arc;

use arrow::array::ArrayRef;
use iceberg::spec::{NestedFieldRef, TableMetadata};
use stevedore_compute::functions::cast::{FieldFormat, cast_column};
use stevedore_compute::storage_types;
use stevedore_decode::cast::CastContext;
use stevedore_decode::spec::CastOptions;
use stevedore_iceberg::converted_fields::{format_property, lossy_property, predecessors};
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

/// One type change of a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TypeChange {
    /// The field that held the values before.
    pub(crate) field: NestedFieldRef,
    from: SqlType,
    to: SqlType,
    timezone: String,
    format: Option<FieldFormat>,
    is_lossless: bool,
}

/// The type changes of a column, latest first.
pub(crate) fn type_changes(metadata: &TableMetadata, column: &Column) -> Result<Vec<TypeChange>> {
    let (mut changes, mut ty) = (Vec::new(), None);
    let mut successor = column.id;
    for old in predecessors(metadata.properties(), column.id) {
        let versions =
            metadata.schemas_iter().filter_map(|schema| Some((schema, schema.field_by_id(old.id)?)));
        let Some((schema, field)) = versions.max_by_key(|(schema, _)| schema.schema_id()) else { break };
        let columns = TableSchema::from_iceberg(schema, metadata.properties())?.columns;
        let Some(from) = columns.into_iter().find(|column| column.id == old.id) else { break };
        let to = ty.replace(from.ty.clone()).unwrap_or_else(|| column.ty.clone());
        let format = FieldFormat::stored(metadata.properties().get(&format_property(successor)), &to)?;
        changes.push(TypeChange {
            field: Arc::clone(field),
            from: from.ty,
            to,
            timezone: old.timezone.to_owned(),
            format,
            is_lossless: !metadata.properties().contains_key(&lossy_property(successor)),
        });
        successor = old.id;
    }
    Ok(changes)
}

impl TypeChange {
    /// # Errors
    /// Bad data if the new type cannot hold a value. The rewrite could not check rows that were deleted before it.
    pub(crate) fn apply(&self, stored: &ArrayRef) -> Result<ArrayRef> {
        let field = self.from.to_field(&self.field.name, true);
        let values = storage_types::convert(stored, field.data_type())?;
        let options = CastOptions {
            timezone: self.timezone.clone(),
            lossless: self.is_lossless,
            ..CastOptions::default()
        };
        let context = CastContext { column_number: 1, column_name: self.field.name.clone() };
        let cast = cast_column(self.format.as_ref(), &values, &field, &self.to, &options, &context)?;
        if cast.rejects.is_empty() {
            return Ok(cast.values);
        }
        Err(Error::bad_data(format!(
            "column '{}' was changed to {}, which cannot hold the value of an earlier row",
            self.field.name, self.to
        ))
        .hint("read the stream without this column, or recreate it"))
    }
}
