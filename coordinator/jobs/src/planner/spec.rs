//! Builds the slice specs that are sent to workers, including the credentials that they need.
//!
//! A spec is rebuilt from the current state for every lease. Specs are never stored, because they contain secrets.

use std::collections::BTreeMap;

use iceberg::spec::{Schema, TableMetadata, TableMetadataRef};
use stevedore_proto::v1;
use stevedore_state::catalog::{self, Table};
use stevedore_state::jobs::{self, JobSpec, RejectsTable};
use stevedore_state::level::feature_level;
use stevedore_state::streams::streams_on;
use stevedore_state::transactions;
use stevedore_state::view::ReadView;
use stevedore_tables::committer::Evolution;
use stevedore_tables::committer::options::{
    COMPATIBLE, RECOMPRESS, SERIALIZATION_POLICY, delete_files, target_file_bytes,
};
use stevedore_tables::context::SpecContext;
use stevedore_tables::external::ExternalTable;
use stevedore_tables::stores::access_of;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{AttemptKey, JobId, TableId};
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::evolution::EvolutionScope;
use stevedore_types::schema::{Column, TableSchema, inferred_type_property};
use stevedore_types::{Error, Result};

use super::copy::record_of;
use super::copy_files::{copy_source, format_json};
use super::evolution::is_unexamined;
use super::evolution::scope;
use super::keyed::KeyedMode;
use super::plan::{ColumnRewritePlan, JobPlan, UnloadPlan};
use super::relations::query_source;
use super::removal_slices;

/// Builds the spec for one attempt of a slice.
///
/// # Errors
/// Not found if something that it needs no longer exists; storage.
pub async fn slice(
    view: &dyn ReadView,
    context: SpecContext<'_>,
    attempt: AttemptKey,
    job: &JobSpec,
    plan: &JobPlan,
) -> Result<v1::SliceSpec> {
    let mut spec = slice_of_plan(view, context, attempt, job, plan).await?;
    set_start(&mut spec, record_of(view, attempt.slice.job)?.created_on_ms);
    Ok(spec)
}

/// Gives queries, transforms and column defaults one value of `now()`: that of the plan, or else the job's creation time.
fn set_start(spec: &mut v1::SliceSpec, created_on_ms: i64) {
    use v1::slice_spec::Source;
    let query = match &mut spec.source {
        Some(Source::Query(query)) => Some(query),
        Some(Source::Unload(unload)) => unload.query.as_mut(),
        Some(Source::Mutation(mutation)) => mutation.changes.as_mut(),
        Some(Source::Copy(_) | Source::Ingest(_)) | None => None,
    };
    let planned = query.as_ref().map(|query| query.started_on_ms).filter(|ms| *ms != 0);
    let started_on_ms = planned.unwrap_or(created_on_ms);
    let start = PlanOptions { started_on_ms: Some(started_on_ms), ..PlanOptions::default() };
    if let Some(query) = query {
        query.started_on_ms = started_on_ms;
        start.add_to(&mut query.settings);
    }
    start.add_to(&mut spec.settings);
}

async fn slice_of_plan(
    view: &dyn ReadView,
    context: SpecContext<'_>,
    attempt: AttemptKey,
    job: &JobSpec,
    plan: &JobPlan,
) -> Result<v1::SliceSpec> {
    if let JobPlan::Unload(unload) = plan {
        return unload_slice(view, context, attempt, unload).await;
    }
    if let JobPlan::ColumnRewrite(rewrite) = plan {
        return column_rewrite_slice(view, context, attempt, job, plan, rewrite).await;
    }
    let id = attempt.slice.job;
    if let Some(removal) = jobs::job_removal(view, id)?
        && let Some((_, rewritten, part)) = removal.slices().find(|(index, ..)| *index == attempt.slice.slice)
    {
        let table = written_table(view, rewritten.table)?;
        let destination =
            Destination::own(view, context, &rewritten.metadata_location, table.options).await?;
        let layout =
            (destination.metadata.current_schema_id(), destination.metadata.default_partition_spec_id());
        let target = destination.target(&table.name, layout, &[], &[])?;
        let source = removal_slices::source(view, context.stores, id, rewritten, part)?;
        return table_slice(view, context, attempt, plan, target, v1::slice_spec::Source::Mutation(source));
    }
    let (mut target, table_options) = target(view, context, id, job, plan).await?;
    let keyed = if let JobPlan::Keyed(_, keyed) = plan { Some(keyed) } else { None };
    if let Some(columns) = keyed.and_then(|keyed| keyed.new_columns.as_ref()) {
        let (schema, properties) = columns.preview();
        target.iceberg_schema = serde_json::to_string(schema).map_err(json)?;
        target.properties.extend(properties.clone());
    }
    let (source, traceparent) = match plan {
        JobPlan::Copy(plan) => {
            let mut copy = copy_source(view, context.stores, attempt.slice, plan)?;
            copy.takes_all = job.max_files.is_some();
            let options = jobs::load_options(view, id)?;
            copy.needs_checksums = options.on_change.is_some();
            copy.takes_partial_checksums = true;
            copy.skips_unreadable = skips_unreadable(&options);
            if let Some(table) = &options.rejects {
                copy.rejects = Some(rejects(view, context, id, table).await?);
            }
            (v1::slice_spec::Source::Copy(copy), &plan.traceparent)
        }
        JobPlan::Query(plan) => {
            let query = query_source(view, context.stores, plan).await?;
            (v1::slice_spec::Source::Query(query), &plan.traceparent)
        }
        JobPlan::Mutation(plan) | JobPlan::Keyed(plan, _) => {
            let mut query = query_source(view, context.stores, &plan.query).await?;
            // Only streams need the lineage, and a rebuild is faster without it.
            if let Some(table) = job.table
                && keyed.is_some_and(|keyed| keyed.mode == KeyedMode::Rebuild && !keyed.follows_all_rows())
                && !streams_on(view, table)?.is_empty()
            {
                PlanOptions { keeps_row_lineage: true, ..PlanOptions::default() }.add_to(&mut query.settings);
            }
            if let Some(keyed) = keyed {
                keyed.add_to(&mut query);
            }
            let part = attempt.slice.slice.0;
            let share = match &plan.insertions {
                Some(insertions) if part >= plan.parts => {
                    query.sql.clone_from(insertions);
                    None
                }
                _ => Some((part, plan.parts)),
            };
            let rewritten = plan.rewritten.get(part as usize).cloned().unwrap_or_default();
            let share = share.filter(|_| rewritten.is_empty());
            number_target(&mut query, &plan.target, share);
            let target = plan.target.clone();
            let mutation = v1::MutationSource { changes: Some(query), target, rewritten };
            (v1::slice_spec::Source::Mutation(mutation), &plan.query.traceparent)
        }
        JobPlan::Ingest(plan) => (v1::slice_spec::Source::Ingest(v1::IngestSource {}), &plan.traceparent),
        JobPlan::Unload(_)
        | JobPlan::Revert(_)
        | JobPlan::RevertDeliveries(..)
        | JobPlan::ColumnRewrite(_) => {
            return Err(Error::internal("the job adds no rows to a table"));
        }
    };
    let spec = table_slice(view, context, attempt, plan, (target, table_options), source)?;
    Ok(v1::SliceSpec { traceparent: traceparent.clone().unwrap_or_default(), ..spec })
}

/// A mutation without a query or a list of files, which copies all files of its share into the target's new columns.
async fn column_rewrite_slice(
    view: &dyn ReadView,
    context: SpecContext<'_>,
    attempt: AttemptKey,
    job: &JobSpec,
    plan: &JobPlan,
    rewrite: &ColumnRewritePlan,
) -> Result<v1::SliceSpec> {
    let table = written_table(view, rewrite.table)?;
    let destination = Destination::own(view, context, &table.metadata_location, table.options).await?;
    let conversion = rewrite.reserved(view, attempt.slice.job)?;
    let (schema, properties) = conversion.apply(&destination.metadata)?;
    let (mut target, options) =
        destination.target(&job.table_name, (conversion.schema_id, job.spec_id), &[], &[])?;
    target.iceberg_schema = serde_json::to_string(&schema).map_err(json)?;
    target.properties.extend(properties);
    if let Some(first) = conversion.added.first() {
        // As in an INSERT, the other columns get their defaults.
        let ids = schema.as_struct().fields().iter().map(|field| field.id);
        target.field_ids = ids.take_while(|id| *id != first.id).collect();
    }
    let scan = v1::TableScan {
        metadata_location: table.metadata_location,
        warehouse: target.warehouse.clone(),
        numbered: true,
        empty: conversion.has_only_nulls,
        part: attempt.slice.slice.0,
        parts: rewrite.parts,
        ..Default::default()
    };
    let name = "__rel_0".to_owned();
    let query = v1::QuerySpec {
        relations: vec![v1::Relation {
            name: name.clone(),
            relation: Some(v1::relation::Relation::Table(scan)),
        }],
        settings: rewrite.settings.clone().into_iter().collect(),
        ..Default::default()
    };
    let source = v1::MutationSource { changes: Some(query), target: name, rewritten: Vec::new() };
    table_slice(view, context, attempt, plan, (target, options), v1::slice_spec::Source::Mutation(source))
}

fn table_slice(
    view: &dyn ReadView,
    context: SpecContext<'_>,
    attempt: AttemptKey,
    plan: &JobPlan,
    (target, options): (v1::TableTarget, BTreeMap<String, String>),
    source: v1::slice_spec::Source,
) -> Result<v1::SliceSpec> {
    let delete_files = delete_files(record_of(view, attempt.slice.job)?.kind, &target.properties, &options);
    Ok(v1::SliceSpec {
        slice: Some(slice_ref(attempt)),
        target: Some(target),
        source: Some(source),
        settings: plan.settings().clone().into_iter().collect(),
        traceparent: String::new(),
        lease_ms: context.scheduling.lease_ms.max(0) as u64,
        target_file_bytes: target_file_bytes(&options, context.scheduling),
        compatible_encodings: options.get(SERIALIZATION_POLICY).is_some_and(|policy| policy == COMPATIBLE),
        recompress: options.get(RECOMPRESS).is_none_or(|value| value != "false"),
        lane: None,
        solo_bytes: 0,
        portion_bytes: context.scheduling.portion_bytes(),
        feature_level: feature_level(view)?,
        unlisted_columns: true,
        delete_files: delete_files.into(),
    })
}

/// Enables row numbers on the relation that a statement changes, and limits it to a share of its files.
pub fn number_target(query: &mut v1::QuerySpec, target: &str, share: Option<(u32, u32)>) {
    for relation in query.relations.iter_mut().filter(|relation| relation.name == target) {
        if let Some(v1::relation::Relation::Table(scan)) = &mut relation.relation {
            scan.numbered = true;
            (scan.part, scan.parts) = share.unwrap_or_default();
        }
    }
}

async fn unload_slice(
    view: &dyn ReadView,
    context: SpecContext<'_>,
    attempt: AttemptKey,
    plan: &UnloadPlan,
) -> Result<v1::SliceSpec> {
    let target = context.stores.resolve(view, &plan.target)?;
    let folder = plan.folder(&target.prefix);
    let raw_name = if plan.raw_path { &target.prefix[folder.len()..] } else { "" };
    let mut query = query_source(view, context.stores, &plan.query).await?;
    if plan.parts > 1 {
        for relation in &mut query.relations {
            if let Some(v1::relation::Relation::Table(scan)) = &mut relation.relation {
                (scan.part, scan.parts) = (attempt.slice.slice.0, plan.parts);
            }
        }
    }
    let source = v1::UnloadSource {
        query: Some(query),
        storage: Some(target.access()),
        folder: folder.to_owned(),
        file_format: format_json(&plan.format)?,
        single: plan.single,
        max_file_bytes: plan.max_file_bytes,
        partitioned: plan.partitioned,
        query_id: if plan.include_query_id { attempt.slice.job.to_string() } else { String::new() },
        raw_name: raw_name.to_owned(),
    };
    Ok(v1::SliceSpec {
        slice: Some(slice_ref(attempt)),
        target: None,
        source: Some(v1::slice_spec::Source::Unload(source)),
        settings: plan.query.settings.clone().into_iter().collect(),
        traceparent: plan.query.traceparent.clone().unwrap_or_default(),
        lease_ms: context.scheduling.lease_ms.max(0) as u64,
        target_file_bytes: 0,
        compatible_encodings: false,
        recompress: false,
        lane: None,
        solo_bytes: 0,
        portion_bytes: 0,
        feature_level: feature_level(view)?,
        unlisted_columns: true,
        delete_files: v1::DeleteFiles::Never.into(),
    })
}

/// Converts an attempt's key to its message form.
pub fn slice_ref(attempt: AttemptKey) -> v1::SliceRef {
    v1::SliceRef {
        job_id: attempt.slice.job.to_string(),
        slice: attempt.slice.slice.0,
        attempt: attempt.attempt.0,
    }
}

/// The table that a job writes to, and its options.
async fn target(
    view: &dyn ReadView,
    context: SpecContext<'_>,
    id: JobId,
    job: &JobSpec,
    plan: &JobPlan,
) -> Result<(v1::TableTarget, BTreeMap<String, String>)> {
    let field_ids = match plan {
        JobPlan::Copy(plan) => &plan.field_ids,
        JobPlan::Query(plan) => &plan.field_ids,
        JobPlan::Ingest(plan) => &plan.field_ids,
        JobPlan::Mutation(plan) | JobPlan::Keyed(plan, _) => &plan.query.field_ids,
        JobPlan::Unload(_)
        | JobPlan::Revert(_)
        | JobPlan::RevertDeliveries(..)
        | JobPlan::ColumnRewrite(_) => {
            return Err(Error::internal("the job adds no rows to a table"));
        }
    };
    // Use the schema that the plan is based on, even if columns were added since. All slices then write the same schema, and
    // the commit compares it with the current one.
    let brought = jobs::job_columns(view, id)?;
    let schema_id = brought.as_ref().map_or(job.schema_id, |brought| brought.schema_id);
    let (columns, field_ids) = match brought {
        Some(brought) => (brought.columns, &Vec::new()),
        None => (Vec::new(), field_ids),
    };
    let destination = destination(view, context, id, job, plan, schema_id).await?;
    let (mut target, options) =
        destination.target(&job.table_name, (schema_id, job.spec_id), &columns, field_ids)?;
    if let JobPlan::Copy(plan) = plan
        && is_unexamined(view, id, plan)?
    {
        let scope = EvolutionScope::of(&target.properties)?.unwrap_or_default();
        target.properties.extend([EvolutionScope { is_unexamined: true, ..scope }.property()?]);
    }
    Ok((target, options))
}

async fn rejects(
    view: &dyn ReadView,
    context: SpecContext<'_>,
    job: JobId,
    rejects: &RejectsTable,
) -> Result<v1::Rejects> {
    let table = written_table(view, rejects.table)?;
    let destination = Destination::own(view, context, &table.metadata_location, table.options).await?;
    let (target, _) =
        destination.target(&table.name, (rejects.schema_id, rejects.spec_id), &[], &rejects.field_ids)?;
    Ok(v1::Rejects {
        target: Some(target),
        limit: rejects.limit,
        started_on_ms: record_of(view, job)?.created_on_ms,
    })
}

/// The current record of a table that a job writes to.
pub(crate) fn written_table(view: &dyn ReadView, id: TableId) -> Result<Table> {
    let name = match catalog::table_by_id(view, id)? {
        Some(table) if table.dropped_on_ms.is_none() => return Ok(table),
        table => table.map_or_else(|| id.to_string(), |table| table.name),
    };
    Err(Error::not_found(format!("table '{name}' was dropped while the statement was running"))
        .diagnosed(Code::MISSING_TABLE)
        .hint("nothing was changed; run the statement again"))
}

pub(crate) fn columns_changed(table: &str) -> Error {
    Error::conflict(format!("the columns of table '{table}' changed while the statement was running"))
        .hint("run the statement again")
}

/// The directory of the data files of one of the cluster's own tables.
pub(crate) fn data_location(metadata: &TableMetadata) -> String {
    format!("{}/data", metadata.location().trim_end_matches('/'))
}

/// Where a job writes its data files.
struct Destination {
    metadata: TableMetadataRef,
    options: BTreeMap<String, String>,
    data_location: String,
    access: v1::StorageAccess,
}

impl Destination {
    async fn own(
        view: &dyn ReadView,
        context: SpecContext<'_>,
        metadata_location: &str,
        options: BTreeMap<String, String>,
    ) -> Result<Self> {
        let metadata = context.committer.load(metadata_location).await?;
        Ok(Self {
            data_location: data_location(&metadata),
            metadata,
            options,
            access: context.stores.table_access(view, metadata_location)?,
        })
    }

    /// The table with this schema and partition spec plus new `columns`, and its options.
    fn target(
        self,
        name: &str,
        (schema_id, spec_id): (i32, i32),
        columns: &[Column],
        field_ids: &[i32],
    ) -> Result<(v1::TableTarget, BTreeMap<String, String>)> {
        let schema = self.metadata.schema_by_id(schema_id).ok_or_else(|| columns_changed(name))?;
        let mut target = table_target(&self.metadata, schema, columns, name, field_ids)?;
        // The commit also uses the partition spec of the plan, even if another engine has changed the default since.
        if let Some(spec) = self.metadata.partition_spec_by_id(spec_id) {
            target.partition_spec = serde_json::to_string(spec.as_ref()).map_err(json)?;
        }
        (target.data_location, target.warehouse) = (self.data_location, Some(self.access));
        Ok((target, self.options))
    }
}

async fn destination(
    view: &dyn ReadView,
    context: SpecContext<'_>,
    id: JobId,
    job: &JobSpec,
    plan: &JobPlan,
    schema_id: i32,
) -> Result<Destination> {
    if let Some(record) = jobs::job(view, id)?
        && let Some(mut table) = ExternalTable::of_job(context.stores, view, &record).await?
    {
        let known = table.metadata();
        if known.schema_by_id(schema_id).is_none() || known.partition_spec_by_id(job.spec_id).is_none() {
            table = table.refreshed().await?;
        }
        let data_location = table.data_location();
        let access = access_of(&table.storage(context.stores, &data_location).await?.0);
        return Ok(Destination {
            metadata: table.metadata().clone(),
            options: table.options(),
            data_location,
            access,
        });
    }
    let (metadata_location, options) = match (plan.new_table(), job.table) {
        (Some(new), _) => (new.metadata_location.clone(), new.options.clone()),
        (None, Some(table)) => {
            let table = transactions::table_of_job(view, job.transaction, table)?
                .ok_or_else(|| Error::not_found("the table was dropped while the statement was running"))?;
            (table.metadata_location, table.options)
        }
        (None, None) => return Err(Error::internal("a job without a table has no target")),
    };
    Destination::own(view, context, &metadata_location, options).await
}

fn json(error: serde_json::Error) -> Error {
    Error::internal(format!("table metadata cannot be encoded: {error}"))
}

/// Describes a table for a worker, including the load's new columns but without an output location.
pub(crate) fn table_target(
    metadata: &TableMetadata,
    schema: &Schema,
    columns: &[Column],
    name: &str,
    field_ids: &[i32],
) -> Result<v1::TableTarget> {
    let evolution = Evolution { columns: columns.iter().filter(|column| column.id != 0).cloned().collect() };
    evolution.check_names(metadata)?;
    let (schema, types) = evolution.written_schema(metadata, schema)?;
    let mut properties = metadata.properties().clone();
    let scope = scope(metadata, &schema, columns);
    properties.extend(
        scope.unwritten.iter().map(|column| (inferred_type_property(column.id), column.ty.to_string())),
    );
    properties.extend([scope.property()?]);
    properties.extend(types);
    // Reject a schema that the SQL dialect cannot represent here, rather than on the worker.
    TableSchema::from_iceberg(&schema, &properties)?;
    Ok(v1::TableTarget {
        name: name.to_owned(),
        table_uuid: metadata.uuid().to_string(),
        iceberg_schema: serde_json::to_string(&schema).map_err(json)?,
        partition_spec: serde_json::to_string(metadata.default_partition_spec().as_ref()).map_err(json)?,
        properties,
        data_location: String::new(),
        warehouse: None,
        field_ids: field_ids.to_vec(),
    })
}

/// A pipe retries unreadable files itself.
pub(crate) fn skips_unreadable(options: &jobs::LoadOptions) -> bool {
    options.pipe.is_some()
}
