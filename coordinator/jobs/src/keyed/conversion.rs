//! Converts the columns of a keyed table after ALTER TABLE has converted those of its change table.
//!
//! It is the same job, so the new type and its values are one commit, and streams see no change. The rebuild that follows
//! corrects the rows for which the new type chooses another winner.

use std::collections::BTreeMap;

use iceberg::spec::TableMetadata;
use stevedore_iceberg::converted_fields::{format_property, lossy_property, predecessors};
use stevedore_state::Command;
use stevedore_state::jobs::{self, JobKind, JobSpec};
use stevedore_state::keyed::{self, KeyedTable};
use stevedore_tables::committer::Following;
use stevedore_tables::context::Context;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::{Error, ErrorKind, Result};

use super::guards::check_owner;
use crate::planner::plan::{ColumnRewritePlan, JobPlan};
use crate::planner::table_size::TableSize;

/// The rewrite that gives the keyed table `table` the types of `changes`. `None` if it needs none.
pub(super) fn plan(
    context: &Context,
    table: TableId,
    metadata: &TableMetadata,
    changes: &TableMetadata,
) -> Result<Option<ColumnRewritePlan>> {
    let conversions = Following::conversions(changes, metadata)?;
    if conversions.is_empty() {
        return Ok(None);
    }
    let mut settings = BTreeMap::new();
    let mut options = PlanOptions::default();
    for (id, change) in &conversions {
        if let Some(old) = predecessors(changes.properties(), *id).next() {
            settings.insert("timezone".to_owned(), old.timezone.to_owned());
        }
        if let Some(format) = changes.properties().get(&format_property(*id)) {
            options.text_format = Some(format.clone());
        }
        if changes.properties().contains_key(&lossy_property(*id)) {
            options.lossy_columns.push(change.name.clone());
        }
    }
    options.add_to(&mut settings);
    let plan = ColumnRewritePlan {
        table,
        changes: conversions.into_iter().map(|(_, change)| change).collect(),
        added: Vec::new(),
        base_snapshot: metadata.current_snapshot_id(),
        parts: TableSize::at(metadata, None).parts(context.scheduling.slice_bytes),
        settings,
    };
    plan.preview(metadata)?;
    Ok(Some(plan))
}

/// Gives a keyed table of the cluster's own catalog the types of `changes`.
pub(super) async fn follow(context: &Context, keyed: &KeyedTable, changes: &TableMetadata) -> Result<()> {
    if keyed.followed_schema_id == changes.current_schema_id() {
        return Ok(());
    }
    wait_for_conversions(context, keyed.table).await?;
    let replica = &context.replica;
    let table = keyed::record(&*replica.read().await?, keyed.table)?;
    let metadata = context.committer.load(&table.metadata_location).await?;
    let sql_name = keyed::sql_name(&*replica.local(), table.id)?;
    let rebuild_hint = format!("build it again with CREATE OR REPLACE TABLE {sql_name} FROM CHANGES …");
    let plan = plan(context, table.id, &metadata, changes).map_err(|error| error.hint(&rebuild_hint))?;
    let Some(mut plan) = plan else { return Ok(()) };
    plan.skip_empty_columns(context, &metadata).await?;
    let job = JobId::generate();
    let plan = JobPlan::ColumnRewrite(Box::new(plan)).store(job, context.stores.warehouse().store()).await?;
    let owner = keyed.owner(&*replica.local())?;
    let statement = format!("ALTER TABLE {sql_name} REFRESH");
    let spec = JobSpec {
        table: Some(table.id),
        table_name: keyed::full_name(&*replica.local(), table.id)?,
        epoch: table.epoch,
        schema_id: table.schema_id,
        spec_id: table.spec_id,
        asked_by: check_owner(replica.local(), owner, keyed.definition.change_table, &keyed.options)?,
        ..JobSpec::without_files(JobKind::AlterTable, statement, plan, keyed.options.warehouse.clone())
    };
    replica.propose(Command::CreateJob { job, spec }).await?;
    let job = replica.wait_for_job(job).await?;
    if job.phase.is_committed() {
        return Ok(());
    }
    let error =
        jobs::job_error(&job).unwrap_or_else(|| Error::cancelled(format!("job {} was cancelled", job.id)));
    if matches!(error.kind(), ErrorKind::BadData | ErrorKind::NotFound) {
        return Err(error.hint(rebuild_hint));
    }
    Err(error)
}

/// The refresh that has started one may be gone.
async fn wait_for_conversions(context: &Context, table: TableId) -> Result<()> {
    let replica = &context.replica;
    let live = jobs::live_jobs_of_table(&*replica.local(), table)?;
    for id in live {
        let job = jobs::job(&*replica.local(), id)?;
        if job.is_some_and(|job| job.kind == JobKind::AlterTable) {
            replica.wait_for_job(id).await?;
        }
    }
    Ok(())
}
