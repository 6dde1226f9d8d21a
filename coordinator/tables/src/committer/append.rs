//! Plans appends of data files to a table, both initially and when rebasing onto newer metadata.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use iceberg::spec::{ManifestFile, NestedField, Operation, PrimitiveType, Schema, TableMetadataRef, Type};
use iceberg::{TableRequirement, TableUpdate};
use stevedore_iceberg::ancestry::{COMMIT_ID, INSERTED_ROWS};
use stevedore_iceberg::row_lineage::{JOB_ID, ROW_LINEAGE};
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};

use super::added::AddedFiles;
use super::convert::check_not_converted;
use super::evolve::Evolution;
use super::load_record::{Loads, NewRecord};
use super::pending::apply_updates;
use super::snapshot::{Change, NewSnapshot, Totals};
use super::{Committer, EXTERNAL_JOB_IDS, FENCE, JOB_IDS, PendingCommit, check_writable, failed};

/// Rows to add.
#[derive(Debug, Clone)]
pub struct Append {
    /// The data files as the workers reported them.
    pub data_files: Vec<Arc<str>>,
    /// The schema that they were written with.
    pub schema_id: i32,
    /// The partition spec that they were written with.
    pub spec_id: i32,
    /// The job that wrote them.
    pub job_id: String,
    /// Identifies this commit attempt.
    pub commit_id: String,
    /// The current time, by the leader's clock.
    pub now_ms: UnixMillis,
    /// Additional properties for the snapshot's summary.
    pub summary: BTreeMap<String, String>,
    /// New columns that are added with the rows. The data files were written with `schema_id` plus these columns.
    pub evolution: Option<Evolution>,
    /// The content of the commit's load record.
    pub loads: Loads,
}

/// One append with the rows of several jobs.
#[derive(Debug)]
pub struct GroupAppend {
    /// `None` if no job's rows fit the table.
    pub pending: Option<PendingCommit>,
    /// The jobs whose rows do not fit, by index, with the reason.
    pub rejected: Vec<(usize, Error)>,
}

impl Committer {
    /// Plans a version with the data files added. On newer metadata, this is the rebase. A snapshot is created even without
    /// data files, so that the job can find its commit.
    ///
    /// # Errors
    /// Conflict if the files no longer fit the table's columns or partitioning; storage.
    pub async fn plan_append(&self, metadata: &TableMetadataRef, append: &Append) -> Result<PendingCommit> {
        let (base, files) = self.prepare_base(metadata, append).await?;
        let mut snapshot = NewSnapshot::new(&base.metadata, append.now_ms);
        let added = self.write_added(&base.metadata, &mut snapshot, &files).await?;
        self.finish_append(base, &[append], snapshot, files.change().clone(), added).await
    }

    /// Plans one version with the data files of several appends, none of which adds columns. Appends that no longer fit are
    /// skipped.
    ///
    /// # Errors
    /// Storage; the table's format version cannot be written.
    pub async fn plan_group_append(
        &self,
        metadata: &TableMetadataRef,
        appends: &[Append],
    ) -> Result<GroupAppend> {
        check_writable(metadata)?;
        let totals = self.totals(metadata).await?;
        let mut rejected = Vec::new();
        let mut fitting = Vec::new();
        // Files that were written with the same schema and partition spec share a manifest.
        let mut by_schema: BTreeMap<(i32, i32), AddedFiles> = BTreeMap::new();
        for (index, append) in appends.iter().enumerate() {
            match fit(metadata, append).await {
                Ok((_, _, files)) => {
                    fitting.push(append);
                    match by_schema.entry((append.schema_id, append.spec_id)) {
                        Entry::Occupied(mut alike) => alike.get_mut().extend(files),
                        Entry::Vacant(first) => _ = first.insert(files),
                    }
                }
                Err(error) => rejected.push((index, error)),
            }
        }
        let Some(first) = fitting.first() else { return Ok(GroupAppend { pending: None, rejected }) };
        let mut snapshot = NewSnapshot::new(metadata, first.now_ms);
        let mut added = Vec::new();
        let mut change = Change::default();
        for files in by_schema.values() {
            added.extend(self.write_added(metadata, &mut snapshot, files).await?);
            change.added_too(files.change());
        }
        let base =
            Base { current: metadata.clone(), metadata: metadata.clone(), updates: Vec::new(), totals };
        let pending = self.finish_append(base, &fitting, snapshot, change, added).await?;
        Ok(GroupAppend { pending: Some(pending), rejected })
    }

    /// Plans an empty append, which makes every commit fail that is based on the current snapshot. `jobs` is for its summary.
    pub async fn plan_fence(
        &self,
        metadata: &TableMetadataRef,
        jobs: String,
        now_ms: UnixMillis,
    ) -> Result<PendingCommit> {
        let fence = Append {
            data_files: Vec::new(),
            schema_id: metadata.current_schema_id(),
            spec_id: metadata.default_partition_spec_id(),
            job_id: jobs,
            commit_id: String::new(),
            now_ms,
            summary: [(FENCE.to_owned(), String::new())].into(),
            evolution: None,
            loads: Loads::None,
        };
        let mut pending = self.plan_append(metadata, &fence).await?;
        pending.requirements.retain(|requirement| {
            matches!(
                requirement,
                TableRequirement::UuidMatch { .. } | TableRequirement::RefSnapshotIdMatch { .. }
            )
        });
        Ok(pending)
    }

    /// Builds the version whose new manifests are `added`.
    async fn finish_append(
        &self,
        base: Base,
        appends: &[&Append],
        snapshot: NewSnapshot,
        change: Change,
        added: Vec<ManifestFile>,
    ) -> Result<PendingCommit> {
        let written = added.iter().map(|manifest| manifest.manifest_path.clone()).collect();
        let mut manifests = self.live_manifests(&base.metadata).await?;
        // A merged manifest would lose the row ids that its files inherit.
        if snapshot.row_ids.is_none() {
            self.merge_in_background(&base.metadata, &snapshot, &mut manifests);
        }
        // Newest first, as other engines write them, so that scans find recent rows early.
        let manifests = added.into_iter().chain(manifests).collect();
        self.finish_snapshot(base, appends, snapshot, Operation::Append, change, manifests, written).await
    }

    /// Returns the metadata to build on, and the data files as validated against it.
    pub(super) async fn prepare_base(
        &self,
        metadata: &TableMetadataRef,
        append: &Append,
    ) -> Result<(Base, AddedFiles)> {
        check_writable(metadata)?;
        let totals = self.totals(metadata).await?;
        let (evolved, updates, files) = fit(metadata, append).await?;
        Ok((Base { current: metadata.clone(), metadata: evolved, updates, totals }, files))
    }

    #[allow(clippy::too_many_arguments, reason = "the parts of one snapshot, each used once")]
    pub(super) async fn finish_snapshot(
        &self,
        base: Base,
        appends: &[&Append],
        mut snapshot: NewSnapshot,
        operation: Operation,
        change: Change,
        mut manifests: Vec<ManifestFile>,
        mut written: Vec<String>,
    ) -> Result<PendingCommit> {
        snapshot.assign_row_ids(&mut manifests);
        let totals = change.apply(base.totals);
        let mut summary = snapshot.summary(operation, &change, &totals, appends);
        if self.is_external {
            let properties = &mut summary.additional_properties;
            let [one, several, ..] =
                [JOB_ID, JOB_IDS, COMMIT_ID, INSERTED_ROWS, ROW_LINEAGE].map(|key| properties.remove(key));
            let key = if properties.contains_key(FENCE) { FENCE } else { EXTERNAL_JOB_IDS };
            properties.extend(one.or(several).map(|jobs| (key.to_owned(), jobs)));
        }
        let now_ms = appends.iter().map(|append| append.now_ms).max().unwrap_or_default();
        let record = NewRecord::of(&base.metadata, appends, now_ms)?;
        // The metadata file must wait for these, because some engines find the newest version by listing the directory.
        let ((), recorded, list) = tokio::try_join!(
            self.write_remaining(&base.metadata, &snapshot),
            self.write_record(&record),
            self.write_manifest_list(&base.metadata, &snapshot, manifests)
        )?;
        written.extend(recorded);
        written.push(list.clone());
        let mut updates = base.updates;
        let added = snapshot.updates(&base.metadata, list, summary);
        updates.extend(added.map_err(|e| failed("building table metadata", e))?);
        updates.extend(record.updates);
        Ok(PendingCommit { written, ..PendingCommit::new(&base.current, updates, totals) })
    }
}

/// What a new snapshot is built on.
pub(super) struct Base {
    current: TableMetadataRef,
    /// `current` after `updates`, which add the columns of a schema evolution.
    pub(super) metadata: TableMetadataRef,
    updates: Vec<TableUpdate>,
    pub(super) totals: Totals,
}

/// Returns the metadata with the append's new columns, the updates that add them, and the validated data files.
async fn fit(
    current: &TableMetadataRef,
    append: &Append,
) -> Result<(TableMetadataRef, Vec<TableUpdate>, AddedFiles)> {
    let base = current
        .schema_by_id(append.schema_id)
        .cloned()
        .ok_or_else(|| Error::conflict(format!("the table no longer has schema {}", append.schema_id)))?;
    let (updates, schema) = match &append.evolution {
        Some(evolution) => evolution.updates(current, &base)?,
        None => (Vec::new(), base),
    };
    let metadata = match updates.is_empty() {
        true => current.clone(),
        false => Arc::new(apply_updates(current, None, &updates)?.metadata),
    };
    check_not_converted(&schema, &metadata)?;
    check_fits(&schema, metadata.current_schema())?;
    // Another engine may have changed the partitioning. Files with an earlier partition spec remain valid.
    let files = AddedFiles::check(append.data_files.clone(), &metadata, schema, append.spec_id).await?;
    Ok((metadata, updates, files))
}

/// Checks that files written with one schema can be read with another. Every shared column must keep its type or be
/// promoted, and columns that only the current schema has must be nullable.
fn check_fits(written: &Schema, current: &Schema) -> Result<()> {
    if written.schema_id() == current.schema_id() {
        return Ok(());
    }
    for field in current.as_struct().fields() {
        match written.field_by_id(field.id) {
            None if field.required => {
                return Err(Error::conflict(format!(
                    "column '{}' (NOT NULL) was added while the rows were written",
                    field.name
                )));
            }
            Some(old) if field.required && !old.required => {
                return Err(Error::conflict(format!(
                    "column '{}' was made NOT NULL while the rows were written",
                    field.name
                ))
                .diagnosed(Code::CONSTRAINT_ADDED)
                .hint("nothing was changed; write the rows again"));
            }
            Some(old) if !reads_as(&old.field_type, &field.field_type) => {
                return Err(Error::conflict(format!(
                    "column '{}' changed from {} to {} while the rows were written",
                    field.name, old.field_type, field.field_type
                )));
            }
            _ => {}
        }
    }
    Ok(())
}

pub(super) fn reads_as(written: &Type, current: &Type) -> bool {
    match (written, current) {
        (Type::Primitive(PrimitiveType::Int), Type::Primitive(PrimitiveType::Long))
        | (Type::Primitive(PrimitiveType::Float), Type::Primitive(PrimitiveType::Double)) => true,
        (
            Type::Primitive(PrimitiveType::Decimal { precision: p, scale: s }),
            Type::Primitive(PrimitiveType::Decimal { precision: q, scale: t }),
        ) => s == t && p <= q,
        (Type::List(written), Type::List(current)) => {
            field_reads_as(&written.element_field, &current.element_field)
        }
        (Type::Map(written), Type::Map(current)) => {
            written.key_field == current.key_field
                && field_reads_as(&written.value_field, &current.value_field)
        }
        (Type::Struct(written), Type::Struct(current)) => {
            let is_kept =
                |old: &NestedField| current.field_by_id(old.id).is_some_and(|new| field_reads_as(old, new));
            written.fields().iter().all(|old| is_kept(old))
                && current.fields().iter().all(|new| !new.required || written.field_by_id(new.id).is_some())
        }
        _ => written == current,
    }
}

fn field_reads_as(written: &NestedField, current: &NestedField) -> bool {
    written.id == current.id
        && (written.required || !current.required)
        && reads_as(&written.field_type, &current.field_type)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use super::*;

    fn schema(id: i32, fields: Vec<NestedField>) -> Schema {
        Schema::builder().with_schema_id(id).with_fields(fields.into_iter().map(Arc::new)).build().unwrap()
    }

    #[test]
    fn files_fit_while_their_columns_keep_their_types() {
        let int = || Type::Primitive(PrimitiveType::Int);
        let long = || Type::Primitive(PrimitiveType::Long);
        let string = || Type::Primitive(PrimitiveType::String);
        let written = schema(0, vec![NestedField::optional(1, "a", int())]);
        let cases = [
            (vec![NestedField::optional(1, "renamed", int()), NestedField::optional(2, "b", string())], true),
            (vec![NestedField::optional(1, "a", long())], true),
            (vec![NestedField::optional(2, "b", string())], true),
            (vec![NestedField::optional(1, "a", string())], false),
            (vec![NestedField::required(1, "a", int())], false),
            (vec![NestedField::optional(1, "a", int()), NestedField::required(2, "b", int())], false),
        ];
        for (fields, fits) in cases {
            let current = schema(1, fields);
            assert_eq!(check_fits(&written, &current).is_ok(), fits, "{current}");
        }
    }
}
