//! Schema evolution: adds a load's new columns in the same version as its rows, under the field ids reserved for them.
//!
//! Pure logic. The ids and names in the given metadata determine whether a column is added, already exists (another load
//! added it under the same id) or no longer fits. A rebase is therefore the same call on newer metadata. A field id is never
//! given to a column other than the one that it was reserved for.

use std::collections::HashMap;
use std::sync::Arc;

use iceberg::TableUpdate;
use iceberg::spec::{NestedFieldRef, Schema, SchemaRef, TableMetadata};
use stevedore_iceberg::name_mapping::after_adding;
use stevedore_types::schema::{Column, inferred_type_property, new_iceberg_field, type_property};
use stevedore_types::{Error, Result};

use super::alter::{check_partition_names, rebuilt};
use super::append::reads_as;
use super::pending::{PendingCommit, schema_updates};

/// Columns that commit together with rows.
#[derive(Debug, Clone)]
pub struct Evolution {
    /// The columns, with the field ids that were reserved for them.
    pub columns: Vec<Column>,
}

/// Returns a schema with the columns appended under their existing ids, and the properties for those columns.
///
/// # Errors
/// Invalid input if the result is not a valid table.
pub fn with_columns(schema: &Schema, columns: &[Column]) -> Result<(Schema, HashMap<String, String>)> {
    let fields = schema.as_struct().fields().iter().cloned().chain(columns.iter().map(reserved_field));
    let types = |column: &Column| {
        [type_property(column.id), inferred_type_property(column.id)].map(|key| (key, column.ty.to_string()))
    };
    let properties = columns.iter().flat_map(types).collect();
    Ok((rebuilt(schema, fields.collect())?, properties))
}

/// Gives the columns consecutive field ids after `last_id`.
pub fn assign_ids(columns: &mut [Column], mut last_id: i32) {
    for column in columns {
        last_id += 1;
        column.id = last_id;
        new_iceberg_field(column, column.id, &mut last_id);
    }
}

/// The field of a column. Its nested fields get the ids that follow its own, as they were reserved.
fn reserved_field(column: &Column) -> NestedFieldRef {
    new_iceberg_field(column, column.id, &mut column.id.clone())
}

impl Evolution {
    /// Rejects columns that have the name of a partition field, before any rows are written for them.
    ///
    /// # Errors
    /// Invalid input that names the column and the partition field.
    pub fn check_names(&self, metadata: &TableMetadata) -> Result<()> {
        self.columns
            .iter()
            .try_for_each(|column| check_partition_names(metadata, Some(column.id), &column.name))
    }

    /// Plans a version with the columns and without rows, for a catalog that cannot reserve field ids.
    #[doc(hidden)]
    pub fn plan_alone(&self, metadata: &TableMetadata) -> Result<PendingCommit> {
        self.check_names(metadata)?;
        Ok(PendingCommit::new(
            metadata,
            self.updates(metadata, metadata.current_schema())?.0,
            Default::default(),
        ))
    }

    /// Returns the updates that add the columns, and the schema of files that were written with `base` plus these columns.
    ///
    /// # Errors
    /// Conflict if a column can no longer be added: its name is taken, it was dropped, or its type has changed.
    pub(super) fn updates(
        &self,
        current: &TableMetadata,
        base: &Schema,
    ) -> Result<(Vec<TableUpdate>, SchemaRef)> {
        let written = Arc::new(with_columns(base, &self.columns)?.0);
        let mut added = Vec::new();
        for column in &self.columns {
            if self.is_to_be_added(current, column)? {
                added.push(column.clone());
            }
        }
        if added.is_empty() {
            return Ok((Vec::new(), written));
        }
        let (schema, mut properties) = with_columns(current.current_schema(), &added)?;
        let fields: Vec<NestedFieldRef> = added.iter().map(reserved_field).collect();
        properties.extend(after_adding(current.properties(), &fields)?);
        Ok((schema_updates(schema, properties), written))
    }

    fn is_to_be_added(&self, current: &TableMetadata, column: &Column) -> Result<bool> {
        let Column { id, name, ty, .. } = column;
        let schema = current.current_schema();
        if let Some(field) = schema.as_struct().field_by_id(*id) {
            let expected = reserved_field(column);
            if !reads_as(&expected.field_type, &field.field_type) || field.required {
                return Err(Error::conflict(format!(
                    "column '{name}' changed from {ty} to {} while the rows were written",
                    field.field_type
                )));
            }
            return Ok(false);
        }
        // Adding a dropped field id again would bring back its old values from other files.
        if current.schemas_iter().any(|schema| schema.field_by_id(*id).is_some()) {
            return Err(Error::conflict(format!("column '{name}' was dropped while the rows were written")));
        }
        let taken = |field: &NestedFieldRef| field.name.to_lowercase() == name.to_lowercase();
        if let Some(field) = schema.as_struct().fields().iter().find(|field| taken(field)) {
            return Err(Error::conflict(format!(
                "column '{}' was added while the rows were written",
                field.name
            )));
        }
        Ok(true)
    }
}
