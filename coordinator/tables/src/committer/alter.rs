//! Plans changes to a table's columns or properties, which change no rows.

mod nested;
pub(super) mod widening;

use std::collections::HashMap;

use iceberg::TableUpdate;
use iceberg::spec::{NestedField, NestedFieldRef, PartitionField, Schema, TableMetadata, Transform};
use stevedore_iceberg::converted_fields::{filled_property, was_nullable_property};
use stevedore_iceberg::name_mapping::{after_adding, after_rename};
use stevedore_iceberg::partitioning::stored_specs;
use stevedore_types::schema::field_options::{is_provisional, provisional_property};
use stevedore_types::schema::{
    Column, ColumnChange, TableSchema, default_property, new_iceberg_field, type_property,
};
use stevedore_types::{Error, Result};

use self::widening::{check_widening, widened};
use super::column_uses::{check_not_identifier, check_unused, contains, moved_properties};
use super::new_defaults::{check_no_rewrite, has_default};
use super::pending::schema_updates;
use super::{Committer, PendingCommit, check_writable, constraints};

/// The prefix of the internal columns that row-changing statements carry alongside the table's columns.
const OWN_PREFIX: &str = "__target_";

/// Rejects reserved column names.
///
/// # Errors
/// Invalid input that names the column.
pub fn check_column_name(name: &str) -> Result<()> {
    if !name.to_lowercase().starts_with(OWN_PREFIX) {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "a column cannot be named '{name}': names that begin with {OWN_PREFIX} are reserved"
    ))
    .about(name)
    .hint("give the column another name"))
}

/// Rejects a name for a column (a new one, or the column `id`) that a partition field already has. Iceberg's Java library
/// could not load such a table, even if the partition spec is no longer in use.
///
/// # Errors
/// Invalid input that names the partition field.
pub(super) fn check_partition_names(metadata: &TableMetadata, id: Option<i32>, name: &str) -> Result<()> {
    let is_own = |field: &PartitionField| {
        Some(field.source_id) == id && matches!(field.transform, Transform::Identity | Transform::Void)
    };
    let specs = stored_specs(metadata);
    let mut fields = specs.iter().flat_map(|spec| spec.fields());
    let Some(field) = fields.find(|field| field.name == name && !is_own(field)) else { return Ok(()) };
    let of =
        metadata.current_schema().name_by_field_id(field.source_id).unwrap_or("a column that was dropped");
    Err(Error::invalid(format!(
        "a column cannot be named '{name}': the table's partitioning has a field of that name ({} of {of})",
        field.transform
    ))
    .about(name)
    .hint("give the column another name; a COPY can name the columns that it loads"))
}

/// Returns the table's schema with columns appended, and their properties. Deterministic: the same metadata, columns and
/// previously reserved ids produce the same field ids.
///
/// # Errors
/// Already exists if a name is taken; invalid input for the name of a partition field, and for a NOT NULL column, which
/// existing rows could not satisfy.
pub(super) fn plan_new_columns(
    metadata: &TableMetadata,
    columns: &[Column],
    last_reserved_id: i32,
) -> Result<(Schema, HashMap<String, String>)> {
    let current = metadata.current_schema();
    let mut fields: Vec<NestedFieldRef> = current.as_struct().fields().to_vec();
    let mut properties = HashMap::new();
    let mut last_id = metadata.last_column_id().max(last_reserved_id);
    for column in columns {
        if fields.iter().any(|field| field.name.eq_ignore_ascii_case(&column.name)) {
            return Err(
                Error::already_exists(format!("column '{}' already exists", column.name)).about(&column.name)
            );
        }
        if !column.nullable && metadata.current_snapshot().is_some() {
            return Err(Error::invalid(format!(
                "column '{}' cannot be added as NOT NULL: existing rows have no value for it",
                column.name
            ))
            .hint("give it a DEFAULT"));
        }
        check_partition_names(metadata, None, &column.name)?;
        last_id += 1;
        let id = last_id;
        fields.push(new_iceberg_field(column, id, &mut last_id));
        properties.insert(type_property(id), column.ty.to_string());
        if let Some(default) = &column.default {
            properties.insert(default_property(id), default.clone());
        }
        if has_default(column) {
            properties.insert(filled_property(id), "true".to_owned());
        }
    }
    let added = fields.get(current.as_struct().fields().len()..).unwrap_or_default();
    properties.extend(after_adding(metadata.properties(), added)?);
    Ok((rebuilt(current, fields)?, properties))
}

/// A schema with the same id and identifier fields, and different columns.
pub(super) fn rebuilt(current: &Schema, fields: Vec<NestedFieldRef>) -> Result<Schema> {
    Schema::builder()
        .with_schema_id(current.schema_id())
        .with_fields(fields)
        .with_identifier_field_ids(current.identifier_field_ids())
        .build()
        .map_err(|e| Error::invalid(format!("the columns do not form a valid table: {}", e.message())))
}

impl Committer {
    /// ALTER TABLE ADD COLUMN. Field ids up to `last_reserved_id` are reserved by loads that add columns.
    ///
    /// # Errors
    /// Already exists if a name is taken; invalid input for a NOT NULL column in a table with rows; storage.
    pub async fn plan_add_columns(
        &self,
        metadata: &TableMetadata,
        columns: &[Column],
        last_reserved_id: i32,
    ) -> Result<PendingCommit> {
        let (schema, properties) = plan_new_columns(metadata, columns, last_reserved_id)?;
        check_no_rewrite(metadata, columns)?;
        self.change_schema(metadata, schema, properties, &[]).await
    }

    /// ALTER TABLE DROP COLUMN.
    ///
    /// # Errors
    /// Not found; invalid input for the last column and for one that the table's definition or its delete files need.
    pub async fn plan_drop_column(&self, metadata: &TableMetadata, name: &str) -> Result<PendingCommit> {
        let mut fields = metadata.current_schema().as_struct().fields().to_vec();
        let index = position(&fields, name)?;
        let field = fields.remove(index);
        if fields.is_empty() {
            return Err(Error::invalid(format!("column '{name}' is the only column of the table")));
        }
        check_unused(metadata, &field, "it cannot be dropped")?;
        self.check_no_former_partitions(metadata, &field).await?;
        self.check_no_equality_deletes(metadata, &field).await?;
        let schema = rebuilt(metadata.current_schema(), fields)?;
        let (_, mut removed) = moved_properties(metadata, &field, None);
        // Keep the property with its exact type, because snapshots that have the column can still be read.
        removed.push(default_property(field.id));
        removed.extend(constraints::dropped_with(metadata, field.id, &field.name)?);
        self.change_schema(metadata, schema, HashMap::new(), &removed).await
    }

    async fn check_no_equality_deletes(&self, metadata: &TableMetadata, column: &NestedField) -> Result<()> {
        let deletes = self.delete_files(metadata, &self.live_manifests(metadata).await?).await?;
        let mut keys = deletes.iter().filter_map(|file| file.entry.data_file().equality_ids()).flatten();
        if !keys.any(|id| contains(column, id)) {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "equality delete files refer to column '{}', so it cannot be dropped",
            column.name
        ))
        .hint("compact the table first, which applies them"))
    }

    /// ALTER TABLE RENAME COLUMN.
    ///
    /// # Errors
    /// Not found; already exists; invalid input for the name of a partition field.
    pub async fn plan_rename_column(
        &self,
        metadata: &TableMetadata,
        name: &str,
        to: &str,
    ) -> Result<PendingCommit> {
        let mut fields = metadata.current_schema().as_struct().fields().to_vec();
        let index = position(&fields, name)?;
        if fields.iter().enumerate().any(|(i, f)| i != index && f.name.eq_ignore_ascii_case(to)) {
            return Err(Error::already_exists(format!("column '{to}' already exists")));
        }
        let mut field = fields[index].as_ref().clone();
        check_partition_names(metadata, Some(field.id), to)?;
        let (mut set, remove) = moved_properties(metadata, &field, Some(to));
        field.name = to.to_owned();
        fields[index] = field.into();
        set.extend(after_rename(metadata.properties(), &fields[index])?);
        let schema = rebuilt(metadata.current_schema(), fields)?;
        self.change_schema(metadata, schema, set, &remove).await
    }

    /// ALTER TABLE MODIFY COLUMN.
    ///
    /// # Errors
    /// Not found; invalid input for a type that cannot represent the existing values, or for NOT NULL if they may be NULL.
    pub async fn plan_modify_columns(
        &self,
        metadata: &TableMetadata,
        changes: &[ColumnChange],
        last_reserved_id: i32,
    ) -> Result<PendingCommit> {
        if adds_not_null(metadata, changes)? {
            return Err(Error::invalid(
                "a column cannot be changed to NOT NULL: existing rows may contain NULL",
            )
            .hint("run ALTER TABLE … MODIFY COLUMN again, which checks them"));
        }
        let (schema, properties) = with_changes(metadata, changes, last_reserved_id)?;
        self.change_schema(metadata, schema, properties, &[]).await
    }

    /// Sets and removes table properties.
    ///
    /// # Errors
    /// Invalid input for a property that Iceberg reserves; storage.
    pub async fn plan_set_properties(
        &self,
        metadata: &TableMetadata,
        set: HashMap<String, String>,
        remove: &[String],
    ) -> Result<PendingCommit> {
        check_writable(metadata)?;
        let totals = self.totals(metadata).await?;
        let invalid = |e: iceberg::Error| Error::invalid(e.message().to_owned());
        metadata
            .clone()
            .into_builder(None)
            .set_properties(set.clone())
            .and_then(|builder| builder.remove_properties(remove))
            .map_err(invalid)?;
        let updates = vec![
            TableUpdate::SetProperties { updates: set },
            TableUpdate::RemoveProperties { removals: remove.to_vec() },
        ];
        Ok(PendingCommit::new(metadata, updates, totals))
    }

    pub(super) async fn change_schema(
        &self,
        metadata: &TableMetadata,
        schema: Schema,
        set: HashMap<String, String>,
        remove: &[String],
    ) -> Result<PendingCommit> {
        check_writable(metadata)?;
        let mut updates = schema_updates(schema, set);
        updates.push(TableUpdate::RemoveProperties { removals: remove.to_vec() });
        Ok(PendingCommit::new(metadata, updates, self.totals(metadata).await?))
    }
}

/// Whether the changes make a column NOT NULL that existing rows may have NULL in.
pub fn adds_not_null(metadata: &TableMetadata, changes: &[ColumnChange]) -> Result<bool> {
    let table = TableSchema::from_metadata(metadata)?;
    let restricts = |change: &ColumnChange| {
        change.nullable == Some(false) && table.column(&change.name).is_some_and(|column| column.nullable)
    };
    Ok(metadata.current_snapshot().is_some() && changes.iter().any(restricts))
}

/// Returns the table's schema after changes that need no rewrite, and the properties to set. If [`adds_not_null`], the caller
/// must check the rows.
pub(super) fn with_changes(
    metadata: &TableMetadata,
    changes: &[ColumnChange],
    last_reserved_id: i32,
) -> Result<(Schema, HashMap<String, String>)> {
    let mut last_id = metadata.last_column_id().max(last_reserved_id);
    let mut changed = Vec::new();
    let columns = TableSchema::from_metadata(metadata)?.columns;
    let mut fields = metadata.current_schema().as_struct().fields().to_vec();
    let mut properties = HashMap::new();
    for change in changes {
        let index = position(&fields, &change.name)?;
        let column = &columns[index];
        let mut field = fields[index].as_ref().clone();
        if let Some(ty) = change.ty.as_ref().filter(|ty| **ty != column.ty) {
            let default = column.default.clone().filter(|_| change.default.is_none());
            check_widening(metadata, &Column { default, ..column.clone() }, ty)?;
            field = widened(&field, &column.ty, ty, &mut last_id)?;
            changed.push(field.clone().into());
            properties.insert(type_property(column.id), ty.to_string());
        }
        if change.ty.is_some() && is_provisional(metadata.properties(), column.id) {
            properties.insert(provisional_property(column.id), false.to_string());
        }
        if change.nullable == Some(false) && column.nullable && metadata.current_snapshot().is_some() {
            properties.insert(was_nullable_property(column.id), true.to_string());
        }
        if change.nullable == Some(true) {
            check_not_identifier(metadata, &field, "it must be NOT NULL")?;
        }
        if let Some(nullable) = change.nullable {
            field.required = !nullable;
        }
        if let Some(default) = &change.default {
            properties.insert(default_property(column.id), default.clone());
        }
        if let Some(comment) = &change.comment {
            field.doc = (!comment.is_empty()).then(|| comment.clone());
        }
        fields[index] = field.into();
    }
    if !changed.is_empty() {
        properties.extend(after_adding(metadata.properties(), &changed)?);
    }
    Ok((rebuilt(metadata.current_schema(), fields)?, properties))
}

fn position(fields: &[NestedFieldRef], name: &str) -> Result<usize> {
    fields
        .iter()
        .position(|field| field.name == name)
        .or_else(|| fields.iter().position(|field| field.name.eq_ignore_ascii_case(name)))
        .ok_or_else(|| Error::not_found(format!("column '{name}' does not exist")).about(name))
}
