//! Sets the partitioning and the cluster key of a table, which are Iceberg's default partition spec and sort order.
//!
//! Only metadata changes. Data files keep the spec that they were written with, so running jobs can still commit.

use std::collections::HashMap;

use iceberg::TableUpdate;
use iceberg::spec::{
    NestedField, NullOrder, PartitionField as StoredField, PartitionSpec, Schema, SortDirection, SortField,
    SortOrder, TableMetadata, TableMetadataBuilder, Transform, UnboundPartitionSpec,
};
use serde_json::json;
use stevedore_iceberg::partitioning::stored_specs;
use stevedore_iceberg::table_file::has_live_files;
use stevedore_parser::ast::{self, LayoutChange, PartitionTransform};
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::column_uses::contains;
use super::pending::build;
use super::{Committer, PartitionField, PendingCommit, check_writable};

/// The table property with the field ids of CLUSTER BY. It distinguishes a cluster key from another engine's sort order, which
/// definitions neither show nor remove.
const CLUSTER_KEY: &str = "stevedore.cluster-key";
/// The table property that SET PARTITION BY sets. OPTIMIZE TABLE moves no files if only other engines have changed the partitioning.
const REPARTITIONED: &str = "stevedore.repartitioned";

impl Committer {
    /// Returns `None` if the table has this layout already.
    ///
    /// # Errors
    /// Invalid input for a column that is missing or has an unsuitable type; storage.
    pub async fn plan_layout(
        &self,
        base: &TableMetadata,
        change: &LayoutChange,
    ) -> Result<Option<PendingCommit>> {
        check_writable(base)?;
        let updates = updates(base, change)?;
        if updates.is_empty() {
            return Ok(None);
        }
        Ok(Some(PendingCommit::new(base, updates, self.totals(base).await?)))
    }

    /// Rejects dropping a former partition column too early. DuckDB 1.5.5 and 1.4.4 fail filtered queries with
    /// `unordered_map::at` while the spec of a current manifest has a dropped column, even if the manifest has no live files.
    pub(super) async fn check_no_former_partitions(
        &self,
        table: &TableMetadata,
        column: &NestedField,
    ) -> Result<()> {
        let Some(snapshot) = table.current_snapshot().filter(|_| is_repartitioned(table)) else {
            return Ok(());
        };
        let manifests = self.manifests_of(table, snapshot).await?;
        let specs =
            manifests.iter().filter_map(|manifest| table.partition_spec_by_id(manifest.partition_spec_id));
        let is_used = specs
            .flat_map(|spec| spec.fields())
            .any(|field| field.transform != Transform::Void && contains(column, field.source_id));
        // An empty table has nothing to rewrite.
        if !is_used || !manifests.iter().any(has_live_files) {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "the table's snapshot still lists partitions by column '{}', so it cannot be dropped yet",
            column.name
        ))
        .hint("run OPTIMIZE TABLE, and then wait for the next load or run OPTIMIZE TABLE … REWRITE"))
    }
}

/// Extends a commit by a change of the layout, which may use the columns that the commit adds.
pub fn with_layout(
    mut pending: PendingCommit,
    base: &TableMetadata,
    change: &LayoutChange,
) -> Result<PendingCommit> {
    if !change.is_empty() {
        let edited = pending.apply(base, None)?.metadata;
        pending.updates.extend(updates(&edited, change)?);
    }
    Ok(pending)
}

/// Returns the first metadata of a table with this cluster key.
pub fn with_cluster_key(table: TableMetadata, columns: &[String]) -> Result<TableMetadata> {
    if columns.is_empty() {
        return Ok(table);
    }
    Ok(build(&table, None, &sort_updates(&table, columns)?).map_err(invalid_layout)?.metadata)
}

/// The columns of CLUSTER BY. Empty if the table has no sort order, or one that another engine has set.
pub fn cluster_key(table: &TableMetadata) -> Vec<String> {
    let fields = &table.default_sort_order().fields;
    let is_plain = fields.iter().all(|field| *field == sort_field(field.source_id));
    if !is_plain || table.properties().get(CLUSTER_KEY) != Some(&source_ids(fields)) {
        return Vec::new();
    }
    let names = fields.iter().filter_map(|field| table.current_schema().name_by_field_id(field.source_id));
    names.map(str::to_owned).collect()
}

pub(super) fn is_repartitioned(table: &TableMetadata) -> bool {
    table.properties().contains_key(REPARTITIONED)
}

/// The columns that the table is partitioned or clustered by.
pub fn used_columns(table: &TableMetadata) -> Vec<String> {
    let sources = partition_sources(table);
    let partitions = sources.iter().filter_map(|(id, _)| table.current_schema().name_by_field_id(*id));
    partitions.map(str::to_owned).chain(cluster_key(table)).collect()
}

pub fn partition_field(field: &ast::PartitionField) -> PartitionField {
    let transform = match field.transform {
        PartitionTransform::Identity => Transform::Identity,
        PartitionTransform::Year => Transform::Year,
        PartitionTransform::Month => Transform::Month,
        PartitionTransform::Day => Transform::Day,
        PartitionTransform::Hour => Transform::Hour,
        PartitionTransform::Bucket(n) => Transform::Bucket(n),
        PartitionTransform::Truncate(n) => Transform::Truncate(n),
    };
    PartitionField { column: field.column.clone(), transform }
}

fn updates(table: &TableMetadata, change: &LayoutChange) -> Result<Vec<TableUpdate>> {
    let mut updates = Vec::new();
    if let Some(fields) = &change.partition_by {
        updates.extend(partition_updates(table, fields)?);
    }
    if let Some(columns) = &change.cluster_by {
        updates.extend(sort_updates(table, columns)?);
    }
    // At the commit, a refusal would be an internal error.
    build(table, None, &updates).map_err(invalid_layout)?;
    Ok(updates)
}

fn invalid_layout(error: iceberg::Error) -> Error {
    Error::invalid(format!("the table cannot be partitioned or clustered that way: {}", error.message()))
}

/// The source and the transform of each field that partitions new files.
fn partition_sources(table: &TableMetadata) -> Vec<(i32, Transform)> {
    let fields = table.default_partition_spec().fields().iter();
    let in_use = fields.filter(|field| field.transform != Transform::Void);
    in_use.map(|field| (field.source_id, field.transform)).collect()
}

fn partition_updates(table: &TableMetadata, fields: &[ast::PartitionField]) -> Result<Vec<TableUpdate>> {
    let fields: Vec<_> = fields.iter().map(partition_field).collect();
    let columns = TableSchema::from_metadata(table)?;
    let spec = partition_spec(&columns, table.current_schema(), &fields, &stored_specs(table))?;
    if spec.fields().iter().map(|field| (field.source_id, field.transform)).eq(partition_sources(table)) {
        return Ok(Vec::new());
    }
    Ok(vec![
        TableUpdate::AddSpec { spec },
        TableUpdate::SetDefaultSpec { spec_id: TableMetadataBuilder::LAST_ADDED },
        TableUpdate::SetProperties { updates: HashMap::from([(REPARTITIONED.to_owned(), true.to_string())]) },
    ])
}

/// A field that one of the `earlier` specs has keeps its name, and gets its old id when the spec is added. Any other field gets a
/// name of its own, because engines merge the fields of all specs into one struct.
pub(super) fn partition_spec(
    columns: &TableSchema,
    schema: &Schema,
    fields: &[PartitionField],
    earlier: &[PartitionSpec],
) -> Result<UnboundPartitionSpec> {
    let earlier: Vec<&StoredField> = earlier.iter().flat_map(PartitionSpec::fields).collect();
    let mut names: Vec<String> = Vec::new();
    let mut bound = Vec::new();
    for field in fields {
        let transform = field.transform;
        let (column, source) = find_column(columns, schema, "PARTITION BY", &field.column)?;
        transform.result_type(&source.field_type).map_err(|_| {
            Error::invalid(format!(
                "a table cannot be partitioned by {transform} of column '{}' ({})",
                column.name, column.ty
            ))
        })?;
        let is_same = |old: &StoredField| old.source_id == source.id && old.transform == transform;
        let is_taken = |name: &String| {
            let is_own = transform == Transform::Identity && *name == column.name;
            names.contains(name)
                || (!is_own && columns.column(name).is_some())
                || earlier.iter().any(|old| old.name == *name && !is_same(old))
        };
        let mut name = match earlier.iter().rfind(|old| is_same(old)) {
            Some(old) => old.name.clone(),
            None => partition_name(&column.name, transform),
        };
        while is_taken(&name) {
            name.push('_');
        }
        bound.push(json!({"source-id": source.id, "name": name, "transform": transform}));
        names.push(name);
    }
    serde_json::from_value(json!({"fields": bound})).map_err(|e| invalid_layout(e.into()))
}

fn partition_name(column: &str, transform: Transform) -> String {
    match transform {
        Transform::Bucket(_) => format!("{column}_bucket"),
        Transform::Truncate(_) => format!("{column}_trunc"),
        Transform::Year => format!("{column}_year"),
        Transform::Month => format!("{column}_month"),
        Transform::Day => format!("{column}_day"),
        Transform::Hour => format!("{column}_hour"),
        _ => column.to_owned(),
    }
}

fn find_column<'a>(
    columns: &'a TableSchema,
    schema: &'a Schema,
    clause: &str,
    name: &str,
) -> Result<(&'a Column, &'a NestedField)> {
    let missing = || Error::invalid(format!("{clause} column '{name}' is not a column of the table"));
    let column = columns.column(name).ok_or_else(missing)?;
    let field = schema.as_struct().field_by_name(&column.name).ok_or_else(missing)?;
    Ok((column, field.as_ref()))
}

fn sort_updates(table: &TableMetadata, names: &[String]) -> Result<Vec<TableUpdate>> {
    let fields = sort_fields(table, names)?;
    let key = (!fields.is_empty()).then(|| source_ids(&fields));
    if table.default_sort_order().fields == fields && table.properties().get(CLUSTER_KEY) == key.as_ref() {
        return Ok(Vec::new());
    }
    let property = match key {
        Some(key) => TableUpdate::SetProperties { updates: HashMap::from([(CLUSTER_KEY.to_owned(), key)]) },
        None => TableUpdate::RemoveProperties { removals: vec![CLUSTER_KEY.to_owned()] },
    };
    Ok(vec![
        // The builder chooses the id, and reuses that of an equal order.
        TableUpdate::AddSortOrder { sort_order: SortOrder { order_id: 0, fields } },
        TableUpdate::SetDefaultSortOrder { sort_order_id: i64::from(TableMetadataBuilder::LAST_ADDED) },
        property,
    ])
}

fn sort_fields(table: &TableMetadata, names: &[String]) -> Result<Vec<SortField>> {
    let columns = TableSchema::from_metadata(table)?;
    let mut fields = Vec::new();
    for name in names {
        let (column, source) = find_column(&columns, table.current_schema(), "CLUSTER BY", name)?;
        if !source.field_type.is_primitive() || column.ty == SqlType::Variant {
            return Err(Error::invalid(format!(
                "a table cannot be clustered by column '{}' ({})",
                column.name, column.ty
            )));
        }
        let field = sort_field(source.id);
        if fields.contains(&field) {
            return Err(Error::invalid(format!("duplicate column '{}' in CLUSTER BY", column.name)));
        }
        fields.push(field);
    }
    Ok(fields)
}

fn sort_field(source_id: i32) -> SortField {
    SortField {
        source_id,
        transform: Transform::Identity,
        direction: SortDirection::Ascending,
        null_order: NullOrder::First,
    }
}

fn source_ids(fields: &[SortField]) -> String {
    fields.iter().map(|field| field.source_id.to_string()).collect::<Vec<_>>().join(",")
}
