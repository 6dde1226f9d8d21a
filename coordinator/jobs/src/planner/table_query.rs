//! Runs a query of the leader's own on one version of a table.

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use stevedore_proto::v1;
use stevedore_state::catalog::Table;
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::worker_group::WorkerGroup;

use super::plan::{RelationPlan, RelationTarget};
use super::relations::relation;
use super::removal_slices::RELATION;

/// The version that the record of one of the cluster's own tables names.
pub(crate) fn current_version(table: &Table) -> RelationTarget {
    RelationTarget::Table {
        table: table.id,
        metadata_location: table.metadata_location.clone(),
        empty: false,
        snapshot_id: None,
    }
}

/// `sql` calls the table [`RELATION`]. It reads only the rows of `loads`, unless there are none.
pub(crate) async fn query_table(
    context: &Context,
    group: &WorkerGroup,
    version: RelationTarget,
    sql: String,
    loads: Vec<v1::LoadedFiles>,
    mut take: impl FnMut(&RecordBatch) -> Result<()>,
) -> Result<()> {
    let plan = RelationPlan { name: RELATION.to_owned(), target: version };
    let mut table = relation(&*context.replica.local(), &context.stores, &plan).await?;
    if let Some(v1::relation::Relation::Table(scan)) = &mut table.relation {
        scan.loads = loads;
    }
    let spec = v1::QuerySpec { sql, relations: vec![table], ..v1::QuerySpec::default() };
    let (_, mut batches) = context.directory.run(group, &spec).await?;
    while let Some(batch) = batches.try_next().await? {
        take(&batch)?;
    }
    Ok(())
}
