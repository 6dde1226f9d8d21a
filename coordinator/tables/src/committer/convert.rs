//! Plans ALTER TABLE MODIFY COLUMN for type changes that Iceberg cannot make in place, and ADD COLUMN with a DEFAULT.
//!
//! Each converted column gets a new field id, and all data files are replaced in the same commit. To other engines, that is a dropped
//! column, an added one and a compaction. Earlier snapshots keep their schema. Columns without values need no new files.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use iceberg::spec::{MAIN_BRANCH, NestedField, PrimitiveType, Schema, TableMetadata, TableMetadataRef, Type};
use stevedore_iceberg::converted_fields::{
    Predecessor, filled_property, format_property, lossy_property, predecessors, was_nullable_property,
};
use stevedore_iceberg::name_mapping::after_adding;
use stevedore_iceberg::partitioning::stored_specs;
use stevedore_types::schema::field_options::null_if_property;
use stevedore_types::schema::{
    Column, ColumnChange, TableSchema, aliases, checks, converts_to, default_property, new_iceberg_field,
    type_property,
};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::alter::{plan_new_columns, with_changes};
use super::column_uses::{check_not_identifier, check_not_in_layout, with_type};
use super::follow::is_following;
use super::new_defaults::before_rewrite;
use super::pending::{apply_updates, schema_updates};
use super::refs::refs_of;
use super::{Append, Committer, PendingCommit, RewrittenRows, check_rewritable};

/// The columns that `changes` can change only by a rewrite, with their current ids and new types.
pub fn converted_columns(metadata: &TableMetadata, changes: &[ColumnChange]) -> Result<Vec<Column>> {
    let table = TableSchema::from_metadata(metadata)?;
    let converted = |change: &ColumnChange| {
        let (column, ty) = (table.column(&change.name)?, change.ty.as_ref()?);
        converts_to(&column.ty, ty).then(|| Column { ty: ty.clone(), ..column.clone() })
    };
    Ok(changes.iter().filter_map(converted).collect())
}

/// The changes of one statement, bound to a schema of the table.
#[derive(Debug)]
pub struct Conversion {
    pub changes: Vec<ColumnChange>,
    pub schema_id: i32,
    /// The [`converted_columns`], with their new field ids.
    pub columns: Vec<Column>,
    /// New columns, with their field ids. The existing rows get their defaults.
    pub added: Vec<Column>,
    pub timezone: String,
    /// The file format in which strings are read, as JSON.
    pub text_format: Option<String>,
    /// The columns whose values may change as in CAST.
    pub lossy_columns: Vec<String>,
    /// The columns had no values when the statement began, so the data files stay.
    pub has_only_nulls: bool,
}

impl Conversion {
    /// Returns the new schema, and the properties to set.
    ///
    /// # Errors
    /// Invalid input for a change that is not allowed; conflict if the table has another schema by now.
    pub fn apply(&self, metadata: &TableMetadata) -> Result<(Schema, HashMap<String, String>)> {
        if metadata.current_schema_id() != self.schema_id {
            return Err(Error::conflict("another statement changed the table's columns during the rewrite")
                .hint("run the statement again"));
        }
        check_rewritable(metadata)?;
        let converted =
            |name: &str| self.columns.iter().find(|column| column.name.eq_ignore_ascii_case(name));
        check_text_defaults(metadata, &self.changes)?;
        let mut in_place = self.changes.clone();
        for change in in_place.iter_mut().filter(|change| converted(&change.name).is_some()) {
            change.ty = None;
        }
        let (schema, mut properties) = with_changes(metadata, &in_place, 0)?;
        // The job has reserved no ids for them.
        if schema.highest_field_id() > metadata.last_column_id() {
            return Err(Error::not_supported(
                "adding nested fields in a statement that rewrites another column",
            )
            .hint("change the columns in separate statements"));
        }
        let mut fields = schema.as_struct().fields().to_vec();
        for field in &mut fields {
            let Some(column) = self.columns.iter().find(|column| column.name == field.name) else { continue };
            check_unreferenced(metadata, field)?;
            for key in [aliases::property, null_if_property] {
                if let Some(list) = metadata.properties().get(&key(field.id)) {
                    properties.insert(key(column.id), list.clone());
                }
            }
            let default = default_property(field.id);
            let default =
                properties.remove(&default).or_else(|| metadata.properties().get(&default).cloned());
            properties.extend(default.map(|default| (default_property(column.id), default)));
            properties.extend([
                (type_property(column.id), column.ty.to_string()),
                Predecessor { id: field.id, timezone: &self.timezone }.property(column.id),
            ]);
            if let Some(format) =
                self.text_format.as_ref().filter(|_| has_format(metadata, field, &column.ty))
            {
                properties.insert(format_property(column.id), format.clone());
            }
            if self.lossy_columns.iter().any(|name| name.eq_ignore_ascii_case(&column.name)) {
                properties.insert(lossy_property(column.id), "true".to_owned());
            }
            let mut new = with_type(field, &column.ty)?;
            new.id = column.id;
            // Nested fields have the ids that follow, as they were reserved.
            new.field_type
                .clone_from(&new_iceberg_field(column, column.id, &mut column.id.clone()).field_type);
            *field = new.into();
        }
        let old_fields = schema.as_struct().fields();
        let new_ids: HashMap<i32, i32> =
            old_fields.iter().zip(&fields).map(|(old, new)| (old.id, new.id)).collect();
        properties.extend(checks::renumbered(metadata.properties(), |id| new_ids.get(&id).copied()));
        let identifiers = schema.identifier_field_ids().map(|id| new_ids.get(&id).copied().unwrap_or(id));
        plan_new_columns(metadata, &Vec::from_iter(self.added.iter().map(before_rewrite)), 0)?;
        for column in &self.added {
            fields.push(new_iceberg_field(column, column.id, &mut column.id.clone()));
            properties.insert(type_property(column.id), column.ty.to_string());
            properties.extend(column.default.clone().map(|default| (default_property(column.id), default)));
            properties.insert(filled_property(column.id), "true".to_owned());
            // Streams read the replaced files.
            properties.insert(was_nullable_property(column.id), "true".to_owned());
        }
        if !self.added.is_empty() {
            properties.extend(after_adding(metadata.properties(), &fields[old_fields.len()..])?);
        }
        let converted = Schema::builder()
            .with_schema_id(schema.schema_id())
            .with_fields(fields)
            .with_identifier_field_ids(identifiers)
            .build()
            .map_err(|e| Error::invalid(format!("the columns do not form a valid table: {}", e.message())))?;
        Ok((converted, properties))
    }

    /// The table's metadata with the new columns, and with its current files.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub fn preview(&self, metadata: &TableMetadata) -> Result<TableMetadata> {
        let (schema, properties) = self.apply(metadata)?;
        Ok(apply_updates(metadata, None, &schema_updates(schema, properties))?.metadata)
    }
}

/// Whether a column has strings that a file format applies to. Those that an earlier conversion wrote are in SQL's notation.
fn has_format(metadata: &TableMetadata, column: &NestedField, to: &SqlType) -> bool {
    *column.field_type == Type::Primitive(PrimitiveType::String)
        && !matches!(to, SqlType::Variant | SqlType::Binary)
        && predecessors(metadata.properties(), column.id).next().is_none()
}

/// A rewrite checks the stored strings, but not the default, which every later write would fail on.
fn check_text_defaults(metadata: &TableMetadata, changes: &[ColumnChange]) -> Result<()> {
    let table = TableSchema::from_metadata(metadata)?;
    for change in changes.iter().filter(|change| change.default.is_none()) {
        if let Some(Column { name, ty: SqlType::String, default: Some(default), .. }) =
            table.column(&change.name)
            && let Some(ty) = change.ty.as_ref().filter(|ty| **ty != SqlType::String)
            && !default.eq_ignore_ascii_case("NULL")
        {
            return Err(Error::invalid(format!(
                "the default of column '{name}', {default}, is not of type {ty}"
            ))
            .hint("give the column a new DEFAULT in the same statement"));
        }
    }
    Ok(())
}

/// Rejects a column whose field id the table's definition refers to.
fn check_unreferenced(metadata: &TableMetadata, column: &NestedField) -> Result<()> {
    let consequence = "its type cannot be changed";
    check_not_in_layout(metadata, column, consequence)?;
    // The identifiers of a keyed table are its key, which a rebuild makes unique again.
    if !is_following(metadata) {
        check_not_identifier(metadata, column, consequence)?;
    }
    if stored_specs(metadata).iter().flat_map(|spec| spec.fields()).any(|field| field.source_id == column.id)
    {
        return Err(Error::invalid(format!(
            "the table was partitioned by column '{}', so {consequence}",
            column.name
        )));
    }
    Ok(())
}

/// Branches are read with the current schema, so the converted columns would be NULL in their files.
pub fn check_no_branches(metadata: &TableMetadata) -> Result<()> {
    let refs =
        refs_of(metadata).map_err(|e| Error::internal(format!("the table's refs cannot be read: {e}")))?;
    match refs.iter().find(|(name, reference)| *name != MAIN_BRANCH && reference.is_branch()) {
        Some((name, _)) => {
            Err(Error::not_supported(format!("rewriting a column of a table with the branch '{name}'"))
                .hint("drop the branch in the engine that created it"))
        }
        None => Ok(()),
    }
}

/// Rejects files that were written with a field that has since been replaced, because readers would miss its values, and files that
/// lack a column which all rows have been given.
pub(super) fn check_not_converted(written: &Schema, metadata: &TableMetadata) -> Result<()> {
    let is_written = |id| written.field_by_id(id).is_some();
    for field in metadata.current_schema().as_struct().fields() {
        if !is_written(field.id)
            && predecessors(metadata.properties(), field.id).any(|old| is_written(old.id))
        {
            return Err(Error::conflict(format!(
                "the type of column '{}' changed while the rows were written",
                field.name
            ))
            .hint("run the statement again"));
        }
        if !is_written(field.id) && metadata.properties().contains_key(&filled_property(field.id)) {
            let text =
                format!("column '{}' was added with a DEFAULT while the rows were written", field.name);
            return Err(Error::conflict(text).hint("run the statement again"));
        }
    }
    Ok(())
}

impl Committer {
    /// Plans the version with the new schema, in which the converted files replace `removed`. They were read in the snapshot `base`
    /// or later, so `removed` also has the delete files that each of them had to itself.
    ///
    /// # Errors
    /// A retryable conflict unless `removed` has each of the table's files once; as [`Conversion::apply`] and [`Self::plan_rewrite`].
    pub async fn plan_conversion(
        &self,
        metadata: &TableMetadataRef,
        conversion: &Conversion,
        append: &Append,
        removed: &[String],
        base: Option<i64>,
    ) -> Result<PendingCommit> {
        check_no_branches(metadata)?;
        let (schema, properties) = conversion.apply(metadata)?;
        let removed = if !conversion.has_only_nulls {
            self.all_data_files(metadata, removed, base).await?
        } else if self.has_only_nulls(metadata, &conversion.changes).await? {
            Vec::new()
        } else {
            return Err(Error::conflict("a column got its first values while its type was changed")
                .hint("run the statement again"));
        };
        let mut updates = schema_updates(schema, properties);
        let converted = Arc::new(apply_updates(metadata, None, &updates)?.metadata);
        let append = Append { schema_id: converted.current_schema_id(), ..append.clone() };
        let rewrite = self
            .plan_rewrite(&converted, &append, &removed, metadata.current_snapshot_id(), RewrittenRows::Same)
            .await?;
        updates.extend(rewrite.updates);
        Ok(PendingCommit {
            written: rewrite.written,
            ..PendingCommit::new(metadata, updates, rewrite.totals)
        })
    }

    /// The table's data files, provided that the slices have `read` each once, with its current deletes.
    async fn all_data_files(
        &self,
        metadata: &TableMetadataRef,
        read: &[String],
        base: Option<i64>,
    ) -> Result<Vec<String>> {
        let live = self.compaction_candidates(metadata, u64::MAX, usize::MAX).await?;
        let deletes = self.delete_files_at(metadata, metadata.current_snapshot()).await?;
        let seen = base.and_then(|id| metadata.snapshot_by_id(id)).map_or(0, |base| base.sequence_number());
        let distinct: HashSet<&str> = read.iter().map(String::as_str).collect();
        let (applied, others): (Vec<_>, Vec<_>) =
            deletes.iter().partition(|delete| distinct.contains(delete.entry.file_path()));
        if live.len() + applied.len() != read.len()
            || !live.iter().all(|file| distinct.contains(file.location.as_str()))
            || others.iter().any(|delete| delete.entry.file_sequence_number.unwrap_or(delete.sequence) > seen)
        {
            return Err(Error::conflict("the table's data files changed during the rewrite").retryable(true));
        }
        Ok(live.into_iter().map(|file| file.location).collect())
    }
}
