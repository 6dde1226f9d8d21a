//! Adding data files to a table, the first time and again on newer metadata.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use iceberg::TableUpdate;
use iceberg::spec::{ManifestFile, Operation, PrimitiveType, Schema, TableMetadataRef, Type};
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, Result};

use super::added::AddedFiles;
use super::evolve::Evolution;
use super::load_record::{Loads, NewRecord};
use super::pending::apply_updates;
use super::snapshot::{Change, NewSnapshot, Totals};
use super::{Committer, PendingCommit, check_writable, failed};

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
    /// The try at committing it.
    pub commit_id: String,
    /// Now, by the leader's clock.
    pub now_ms: UnixMillis,
    /// More for the snapshot's summary.
    pub summary: BTreeMap<String, String>,
    /// Columns that come with the rows. The data files were written with `schema_id` and these.
    pub evolution: Option<Evolution>,
    /// What the table's folder is to say of loaded files.
    pub loads: Loads,
}

/// One append with the rows of several jobs.
#[derive(Debug)]
pub(crate) struct GroupAppend {
    /// `None` if no job's rows fit the table.
    pub(crate) pending: Option<PendingCommit>,
    /// The jobs whose rows do not fit, by index, with the reason.
    pub(crate) rejected: Vec<(usize, Error)>,
}

impl Committer {
    /// A version with the data files added. On newer metadata this is the rebase. Without data files
    /// there is still a snapshot, so that the job finds its commit.
    ///
    /// # Errors
    /// Conflict where the files no longer fit the table's columns or partitioning; storage.
    pub(crate) async fn plan_append(
        &self,
        metadata: &TableMetadataRef,
        append: &Append,
    ) -> Result<PendingCommit> {
        let (base, files) = self.prepare_base(metadata, append).await?;
        let snapshot = NewSnapshot::new(&base.metadata, append.now_ms);
        let added = self.write_added(&base.metadata, &snapshot, &files).await?;
        self.finish_append(base, &[append], snapshot, files.change().clone(), added).await
    }

    /// One version with the data files of all, which bring no columns. Those that no longer fit are left out.
    ///
    /// # Errors
    /// Storage; the table's format cannot be written.
    pub(crate) async fn plan_group_append(
        &self,
        metadata: &TableMetadataRef,
        appends: &[Append],
    ) -> Result<GroupAppend> {
        check_writable(metadata)?;
        let totals = self.totals(metadata).await?;
        let mut rejected = Vec::new();
        let mut fitting = Vec::new();
        // Files that were written with the same schema share a manifest.
        let mut by_schema: BTreeMap<i32, AddedFiles> = BTreeMap::new();
        for (place, append) in appends.iter().enumerate() {
            match fit(metadata, append).await {
                Ok((_, _, files)) => {
                    fitting.push(append);
                    match by_schema.entry(append.schema_id) {
                        Entry::Occupied(mut alike) => alike.get_mut().extend(files),
                        Entry::Vacant(first) => _ = first.insert(files),
                    }
                }
                Err(error) => rejected.push((place, error)),
            }
        }
        let Some(first) = fitting.first() else { return Ok(GroupAppend { pending: None, rejected }) };
        let snapshot = NewSnapshot::new(metadata, first.now_ms);
        let mut added = Vec::new();
        let mut change = Change::default();
        for files in by_schema.values() {
            added.extend(self.write_added(metadata, &snapshot, files).await?);
            change.added_too(files.change());
        }
        let base =
            Base { current: metadata.clone(), metadata: metadata.clone(), updates: Vec::new(), totals };
        let pending = self.finish_append(base, &fitting, snapshot, change, added).await?;
        Ok(GroupAppend { pending: Some(pending), rejected })
    }

    /// The version whose new manifests are `added`.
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
        self.merge_beside(&base.metadata, &snapshot, &mut manifests);
        // The newest first, as other engines write them: scans of recent rows find them early.
        let manifests = added.into_iter().chain(manifests).collect();
        self.finish_snapshot(base, appends, snapshot, Operation::Append, change, manifests, written).await
    }

    /// The metadata to build on, and the files as they are in it.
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
        snapshot: NewSnapshot,
        operation: Operation,
        change: Change,
        manifests: Vec<ManifestFile>,
        mut written: Vec<String>,
    ) -> Result<PendingCommit> {
        let totals = change.apply(base.totals);
        let summary = snapshot.summary(operation, &change, &totals, appends);
        let now_ms = appends.iter().map(|append| append.now_ms).max().unwrap_or_default();
        let record = NewRecord::of(&base.metadata, appends, now_ms)?;
        let recorded = async {
            match &record {
                Some(record) => self.write_record(record).await.map(Some),
                None => Ok(None),
            }
        };
        let (recorded, list) =
            tokio::try_join!(recorded, self.write_manifest_list(&base.metadata, &snapshot, manifests))?;
        written.extend(recorded);
        written.push(list.clone());
        let properties = record.map(|record| record.property).into_iter().collect();
        let mut updates = base.updates;
        let added = snapshot.updates(&base.metadata, list, summary, properties);
        updates.extend(added.map_err(|e| failed("building table metadata", e))?);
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

/// The table with the columns that come with the rows, and their files.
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
    check_fits(&schema, metadata.current_schema())?;
    if append.spec_id != metadata.default_partition_spec_id() {
        return Err(Error::conflict("the table's partitioning changed while its rows were written"));
    }
    let files = AddedFiles::check(append.data_files.clone(), &metadata, schema, append.spec_id).await?;
    Ok((metadata, updates, files))
}

/// Whether files written with one schema can be read with another: every column that both have keeps
/// its type (or a promotion of it), and columns that only the current one has may be NULL.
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
            Some(old)
                if !reads_as(&old.field_type, &field.field_type) || (field.required && !old.required) =>
            {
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
        _ => written == current,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use iceberg::spec::NestedField;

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
