//! Schema evolution: adds and widens a load's columns in the same version as its rows, under the field ids reserved for them.
//!
//! Pure logic. The ids and names in the given metadata determine whether a column is added, already exists (another load
//! added it under the same id) or no longer fits. A rebase is therefore the same call on newer metadata. A field id is never
//! given to a column other than the one that it was reserved for.

use std::collections::HashMap;
use std::sync::Arc;

use iceberg::TableUpdate;
use iceberg::spec::{NestedFieldRef, Schema, SchemaRef, TableMetadata};
use stevedore_iceberg::name_mapping::after_adding;
use stevedore_types::schema::evolution::{adds_fields, extends_to};
use stevedore_types::schema::{
    Column, TableSchema, inferred_type_property, new_iceberg_field, type_property,
};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::alter::widening::{check_widening, widened};
use super::alter::{check_partition_names, rebuilt};
use super::append::reads_as;
use super::pending::{PendingCommit, schema_updates};
use super::promotions;

/// Columns that commit together with rows.
#[derive(Debug, Clone)]
pub struct Evolution {
    /// The columns, with the field ids that were reserved for them. One that the load's schema already has is widened to this
    /// type: it keeps its id, and its new nested fields get the ids after the reserved one.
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

/// An existing column before and after a load.
struct Widening {
    old: Column,
    ty: SqlType,
    before: NestedFieldRef,
    after: NestedFieldRef,
}

impl Widening {
    /// The types of new nested fields are inferred, so the column is loaded losslessly from now on.
    fn properties(&self, known: &HashMap<String, String>) -> Vec<(String, String)> {
        let inferred = inferred_type_property(self.old.id);
        let is_inferred =
            known.get(&inferred) == Some(&self.old.ty.to_string()) || adds_fields(&self.old.ty, &self.ty);
        let keys = is_inferred.then_some(inferred).into_iter().chain([type_property(self.old.id)]);
        keys.map(|key| (key, self.ty.to_string())).collect()
    }

    /// Fails with a conflict if another statement has changed the column in a different way.
    fn is_to_be_applied(&self, current: &TableMetadata, table: &TableSchema) -> Result<bool> {
        let field = current.current_schema().as_struct().field_by_id(self.old.id);
        let column = table.columns.iter().find(|column| column.id == self.old.id);
        match field.zip(column) {
            Some((field, column))
                if field.field_type == self.after.field_type && extends_to(&self.ty, &column.ty) =>
            {
                Ok(false)
            }
            Some((field, column)) if *field == self.before && extends_to(&column.ty, &self.ty) => Ok(true),
            _ => Err(Error::conflict(format!(
                "column '{}' changed while the rows were written",
                self.old.name
            ))),
        }
    }
}

/// Returns `schema` with the changes, and the properties to set.
fn evolved(
    schema: &Schema,
    known: &HashMap<String, String>,
    added: &[Column],
    widenings: &[Widening],
) -> Result<(Schema, HashMap<String, String>)> {
    let (schema, mut properties) = with_columns(schema, added)?;
    if widenings.is_empty() {
        return Ok((schema, properties));
    }
    properties.extend(widenings.iter().flat_map(|widening| widening.properties(known)));
    let fields = schema.as_struct().fields().iter().map(|field| {
        let widening = widenings.iter().find(|widening| widening.old.id == field.id);
        Arc::clone(widening.map_or(field, |widening| &widening.after))
    });
    Ok((rebuilt(&schema, fields.collect())?, properties))
}

/// Adding a dropped field id again would bring back its old values from other files.
fn check_ids_are_new(current: &TableMetadata, schema: &Schema) -> Result<()> {
    let was_dropped = |id: i32| {
        current.current_schema().field_by_id(id).is_none()
            && current.schemas_iter().any(|old| old.field_by_id(id).is_some())
    };
    match schema.field_id_to_name_map().iter().filter(|(id, _)| was_dropped(**id)).min() {
        Some((_, name)) => {
            Err(Error::conflict(format!("column '{name}' was dropped while the rows were written")))
        }
        None => Ok(()),
    }
}

impl Evolution {
    pub fn can_widen(metadata: &TableMetadata, column: &Column, ty: &SqlType) -> bool {
        check_widening(metadata, column, ty).is_ok()
    }

    /// The schema of files that are written with `base` and these columns, and the properties of the columns.
    pub fn written_schema(
        &self,
        metadata: &TableMetadata,
        base: &Schema,
    ) -> Result<(Schema, HashMap<String, String>)> {
        let (added, widenings) = self.split(metadata, base)?;
        evolved(base, metadata.properties(), &added, &widenings)
    }

    fn split(&self, metadata: &TableMetadata, base: &Schema) -> Result<(Vec<Column>, Vec<Widening>)> {
        let (mut added, mut widenings) = (Vec::new(), Vec::new());
        if self.columns.is_empty() {
            return Ok((added, widenings));
        }
        let table = TableSchema::from_iceberg(base, metadata.properties())?;
        for column in &self.columns {
            match table.columns.iter().zip(base.as_struct().fields()).find(|(old, _)| old.name == column.name)
            {
                Some((old, before)) => {
                    let after = widened(before, &old.ty, &column.ty, &mut column.id.clone())?.into();
                    widenings.push(Widening {
                        old: old.clone(),
                        ty: column.ty.clone(),
                        before: before.clone(),
                        after,
                    });
                }
                None => added.push(column.clone()),
            }
        }
        Ok((added, widenings))
    }

    /// Rejects columns that have the name of a partition field, before any rows are written for them.
    ///
    /// # Errors
    /// Invalid input that names the column and the partition field.
    pub fn check_names(&self, metadata: &TableMetadata) -> Result<()> {
        self.columns
            .iter()
            .filter(|column| metadata.current_schema().as_struct().field_by_name(&column.name).is_none())
            .try_for_each(|column| check_partition_names(metadata, Some(column.id), &column.name))
    }

    /// Plans a version with the columns and without rows, for a catalog that cannot reserve field ids.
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
        let (new, wider) = self.split(current, base)?;
        let written = Arc::new(evolved(base, current.properties(), &new, &wider)?.0);
        let (mut added, mut widenings) = (Vec::new(), Vec::new());
        for column in new {
            if self.is_to_be_added(current, &column)? {
                added.push(column);
            }
        }
        if !wider.is_empty() {
            let table = TableSchema::from_metadata(current)?;
            for widening in wider {
                if widening.is_to_be_applied(current, &table)? {
                    widenings.push(widening);
                }
            }
        }
        if added.is_empty() && widenings.is_empty() {
            return Ok((Vec::new(), written));
        }
        let (schema, mut properties) =
            evolved(current.current_schema(), current.properties(), &added, &widenings)?;
        check_ids_are_new(current, &schema)?;
        for widening in &widenings {
            properties.extend(promotions::property(current, &widening.old.ty, &widening.ty));
        }
        let wider = widenings.into_iter().map(|widening| widening.after);
        let fields: Vec<NestedFieldRef> = added.iter().map(reserved_field).chain(wider).collect();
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
