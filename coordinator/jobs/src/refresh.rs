//! Plans the work that compares a change table's rows by key: the refresh of a keyed table, its verification, and the removal
//! of superseded changes. See `worker/src/slice/mutate/keyed/README.md`.
//!
//! The jobs are leased and committed like a MERGE INTO. Their callers hold the row change lock.

use std::collections::BTreeMap;

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::UInt64Type;
use futures::TryStreamExt;
use iceberg::spec::{Operation, TableMetadata, TableMetadataRef};
use stevedore_iceberg::ancestry::Ancestry;
use stevedore_iceberg::row_lineage;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{JobKind, JobSpec};
use stevedore_tables::committer::{Following, check_rewritable};
use stevedore_tables::context::Context;
use stevedore_tables::external::ExternalTable;
use stevedore_tables::new_table::NewTablePlan;
use stevedore_types::ids::{JobId, StreamId, TableId};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use crate::planner::keyed::{CHANGES, KeyedMode, KeyedPlan, STREAM, TARGET};
use crate::planner::plan::{JobPlan, MutationPlan, QueryPlan, RelationPlan, RelationTarget};
use crate::planner::relations::query_source;
use crate::planner::table_size::TableSize;

/// Fewer new changes never cause a rebuild, which rewrites the whole keyed table.
const MIN_ROWS_TO_REBUILD: u64 = 1_000_000;

/// Which changes win. Columns are field ids of the change table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRules {
    pub keys: Vec<i32>,
    pub sequence: Vec<i32>,
    /// Rendered for workers.
    pub delete_when: Option<String>,
    pub with_ties: bool,
    pub unchanged_value: Option<String>,
    pub settings: BTreeMap<String, String>,
}

impl KeyRules {
    pub(crate) fn delete_also_when(&mut self, condition: &str) {
        let declared = self.delete_when.as_deref().unwrap_or("FALSE");
        self.delete_when = Some(format!("({declared}) OR ({condition})"));
    }

    fn plan(&self, mode: KeyedMode) -> KeyedPlan {
        let Self { keys, sequence, delete_when, with_ties, unchanged_value, settings: _ } = self.clone();
        KeyedPlan { mode, keys, sequence, delete_when, with_ties, unchanged_value, new_columns: None }
    }

    /// How to apply the changes after the snapshot `from`.
    fn mode_since(&self, changes: &TableMetadata, from: i64) -> KeyedMode {
        let range = (from, changes.current_snapshot_id().unwrap_or(0));
        if self.keys.is_empty() && !self.with_ties {
            // Even another engine's compaction gives rows other origins than the follower has.
            if row_lineage::explain(changes, range.0, range.1).is_err() {
                return KeyedMode::Rebuild;
            }
            if let Some(applied) = changes.snapshot_by_id(from).filter(|_| has_only_appends(changes, from)) {
                return KeyedMode::Append { after: applied.sequence_number() };
            }
        }
        let before = TableSize::at(changes, Some(from));
        let new_rows = TableSize::at(changes, None).growth_since(before).rows;
        if row_lineage::explained_ranges(changes, range, false).is_err()
            || new_rows > before.rows.max(MIN_ROWS_TO_REBUILD)
        {
            return KeyedMode::Rebuild;
        }
        KeyedMode::Apply
    }

    fn query(&self, relations: Vec<(&str, RelationTarget)>) -> QueryPlan {
        let named = |(name, target): (&str, _)| RelationPlan { name: name.to_owned(), target };
        QueryPlan {
            sql: String::new(),
            relations: relations.into_iter().map(named).collect(),
            parameters: None,
            field_ids: Vec::new(),
            settings: self.settings.clone(),
            traceparent: None,
            new_table: None,
            overwrite: false,
            started_on_ms: 0,
        }
    }
}

fn job_plan(keyed: KeyedPlan, query: QueryPlan, target: &TableMetadata, parts: u32) -> JobPlan {
    let mutation = MutationPlan {
        query,
        target: TARGET.to_owned(),
        base_snapshot: target.current_snapshot_id(),
        parts,
        insertions: None,
        rewritten: Vec::new(),
    };
    JobPlan::Keyed(Box::new(mutation), Box::new(keyed))
}

/// How a keyed table differs from the winners of its change table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Differences {
    /// The rows that the keyed table has.
    pub rows: u64,
    pub missing: u64,
    pub extra: u64,
    pub different: u64,
}

pub struct KeyedTable<'a> {
    pub rules: KeyRules,
    pub changes: &'a Table,
    /// For an external table, the record that has its ledger.
    pub target: &'a Table,
    /// The version of an external table to work on.
    pub external: Option<&'a ExternalTable>,
    pub name: &'a str,
    pub group: WorkerGroup,
}

impl KeyedTable<'_> {
    /// The job that applies the changes after the snapshot `since`, or else rebuilds the table. The caller adds the stream
    /// offset that it commits. The rebuild of an external table can commit `new_columns` too.
    pub(crate) async fn refresh_job(
        &self,
        context: &Context,
        job: JobId,
        since: Option<(StreamId, i64)>,
        new_columns: Option<Following>,
    ) -> Result<JobSpec> {
        let changes = context.committer.load(&self.changes.metadata_location).await?;
        let (target, version) = self.target_version(context).await?;
        let mut relations = vec![(CHANGES, own_version(self.changes)), (TARGET, version)];
        let (all, slice_bytes) = (TableSize::at(&changes, None), context.scheduling.slice_bytes);
        let mode = since.map_or(KeyedMode::Rebuild, |(_, from)| self.rules.mode_since(&changes, from));
        let added_parts = |from| all.growth_since(TableSize::at(&changes, Some(from))).parts(slice_bytes);
        let parts = match (&mode, since) {
            (KeyedMode::Append { .. }, Some((_, from))) => added_parts(from),
            (KeyedMode::Apply, Some((stream, from))) => {
                let stream = RelationTarget::Stream {
                    stream,
                    table: self.changes.id,
                    metadata_location: self.changes.metadata_location.clone(),
                    from: Some(from),
                    to: changes.current_snapshot_id(),
                    append_only: false,
                    consume: false,
                };
                relations.push((STREAM, stream));
                added_parts(from).max(rewritten_size(&target).parts(slice_bytes))
            }
            _ => keyed_parts(context, &changes, &self.group).await?,
        };
        let plan = KeyedPlan { new_columns, ..self.rules.plan(mode) };
        self.job(context, job, plan, relations, &target, parts).await
    }

    /// Compares the table with the winners in the snapshot `applied` of the change table.
    pub async fn verify(&self, context: &Context, applied: Option<i64>) -> Result<Differences> {
        let changes = RelationTarget::Table {
            table: self.changes.id,
            metadata_location: self.changes.metadata_location.clone(),
            empty: applied.is_none(),
            snapshot_id: applied,
        };
        let (_, target) = self.target_version(context).await?;
        let plan = self.rules.query(vec![(CHANGES, changes), (TARGET, target)]);
        let mut query = query_source(&*context.replica.local(), &context.stores, &plan).await?;
        self.rules.plan(KeyedMode::Verify).add_to(&mut query);
        let (_, batches) = context.directory.run(&self.group, &query).await?;
        let batches: Vec<RecordBatch> = batches.try_collect().await?;
        batches
            .iter()
            .find_map(differences)
            .ok_or_else(|| Error::internal("a verification returned no counts"))
    }

    async fn target_version(&self, context: &Context) -> Result<(TableMetadataRef, RelationTarget)> {
        let Some(table) = self.external else {
            return Ok((
                context.committer.load(&self.target.metadata_location).await?,
                own_version(self.target),
            ));
        };
        let version = RelationTarget::ExternalTable {
            name: table.name.clone(),
            uuid: table.metadata().uuid(),
            metadata: table.metadata_for_scan(None).await?,
            snapshot_id: None,
        };
        Ok((table.metadata().clone(), version))
    }

    async fn job(
        &self,
        context: &Context,
        job: JobId,
        keyed: KeyedPlan,
        relations: Vec<(&str, RelationTarget)>,
        target: &TableMetadata,
        parts: u32,
    ) -> Result<JobSpec> {
        check_rewritable(target)?;
        let (kind, statement) = match keyed.mode {
            KeyedMode::DropBeaten { .. } => {
                (JobKind::Delete, format!("DELETE FROM {} -- CHANGE_RETENTION", self.name))
            }
            _ => (JobKind::Merge, format!("ALTER TABLE {} REFRESH", self.name)),
        };
        let plan = job_plan(keyed, self.rules.query(relations), target, parts);
        let plan = plan.store(job, context.stores.warehouse().store()).await?;
        Ok(JobSpec {
            table: Some(self.target.id),
            table_name: self.name.to_owned(),
            epoch: self.target.epoch,
            schema_id: target.current_schema_id(),
            spec_id: target.default_partition_spec_id(),
            ..JobSpec::without_files(kind, statement, plan, self.group.clone())
        })
    }
}

/// The job that writes all winners to a table that its commit creates. The caller adds the statement.
pub(crate) async fn build_job(
    context: &Context,
    job: JobId,
    rules: KeyRules,
    changes: &Table,
    table: NewTablePlan,
    group: WorkerGroup,
) -> Result<JobSpec> {
    let source = context.committer.load(&changes.metadata_location).await?;
    let target = context.committer.load(&table.metadata_location).await?;
    let table_name = format!("{}.{}", table.database, table.name);
    let version = RelationTarget::Table {
        // It has no id yet, and workers need none.
        table: TableId(0),
        metadata_location: table.metadata_location.clone(),
        empty: false,
        snapshot_id: None,
    };
    let relations = vec![(CHANGES, own_version(changes)), (TARGET, version)];
    let query = QueryPlan { new_table: Some(table), ..rules.query(relations) };
    let parts = keyed_parts(context, &source, &group).await?;
    let plan = job_plan(rules.plan(KeyedMode::Rebuild), query, &target, parts);
    let plan = plan.store(job, context.stores.warehouse().store()).await?;
    Ok(JobSpec {
        table_name,
        schema_id: target.current_schema_id(),
        spec_id: target.default_partition_spec_id(),
        ..JobSpec::without_files(JobKind::CreateTableAs, String::new(), plan, group)
    })
}

/// The job that deletes each sealed change that another sealed change beats. `sealed` is a condition on a numbered scan.
pub(crate) async fn drop_beaten_job(
    context: &Context,
    job: JobId,
    rules: KeyRules,
    changes: &Table,
    name: &str,
    group: WorkerGroup,
    sealed: String,
) -> Result<JobSpec> {
    let table = KeyedTable { rules, changes, target: changes, external: None, name, group };
    let (metadata, version) = table.target_version(context).await?;
    let relations = vec![(CHANGES, version.clone()), (TARGET, version)];
    let parts = keyed_parts(context, &metadata, &table.group).await?;
    let plan = table.rules.plan(KeyedMode::DropBeaten { sealed });
    table.job(context, job, plan, relations, &metadata, parts).await
}

/// The number of slices of a job that finds the winners of all keys.
async fn keyed_parts(context: &Context, changes: &TableMetadata, group: &WorkerGroup) -> Result<u32> {
    let (workers, _) = context.directory.size(group).await?;
    Ok(TableSize::at(changes, None).keyed_parts(context.scheduling.slice_bytes, workers))
}

/// Whether the commits after an ancestor of the current snapshot have only inserted and compacted rows.
fn has_only_appends(changes: &TableMetadata, from: i64) -> bool {
    let ancestry = Ancestry::of(changes);
    let mut steps = ancestry
        .steps_to(changes.current_snapshot_id())
        .take_while(|step| step.snapshot.snapshot_id() != from);
    steps.all(|step| {
        matches!(step.snapshot.summary().operation, Operation::Append | Operation::Replace)
            && !step.gap.removes_rows
    })
}

/// How much of a keyed table a small refresh may rewrite.
fn rewritten_size(target: &TableMetadata) -> TableSize {
    match target.properties().get("write.merge.mode") {
        Some(mode) if mode.eq_ignore_ascii_case("merge-on-read") => TableSize::default(),
        _ => TableSize::at(target, None),
    }
}

fn own_version(table: &Table) -> RelationTarget {
    let metadata_location = table.metadata_location.clone();
    RelationTarget::Table { table: table.id, metadata_location, empty: false, snapshot_id: None }
}

fn differences(batch: &RecordBatch) -> Option<Differences> {
    let count =
        |name| batch.column_by_name(name)?.as_primitive_opt::<UInt64Type>()?.values().first().copied();
    Some(Differences {
        rows: count("rows")?,
        missing: count("missing")?,
        extra: count("extra")?,
        different: count("different")?,
    })
}
