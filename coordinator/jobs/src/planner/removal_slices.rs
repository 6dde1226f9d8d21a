//! Builds the worker messages for slices that remove the rows of earlier loads.

use stevedore_proto::v1;
use stevedore_state::jobs::{self, RewrittenTable};
use stevedore_state::ledger::LoadId;
use stevedore_state::view::ReadView;
use stevedore_tables::stores::Stores;
use stevedore_types::ids::JobId;
use stevedore_types::row_action::RowAction;
use stevedore_types::{Error, Result};

/// The name of the table in queries about loads.
pub(crate) const RELATION: &str = "__loaded";

/// Groups loads by job. They must be in order.
pub(crate) fn loaded_files(loads: impl Iterator<Item = LoadId>) -> Vec<v1::LoadedFiles> {
    let loads: Vec<LoadId> = loads.collect();
    let of_job = |loads: &[LoadId]| v1::LoadedFiles {
        job_id: loads[0].job.to_string(),
        files: loads.iter().map(|load| load.file.0).collect(),
    };
    loads.chunk_by(|a, b| a.job == b.job).map(of_job).collect()
}

/// A DELETE of the rows of the job's removed loads from one share of a table's data files.
pub(super) fn source(
    view: &dyn ReadView,
    stores: &Stores,
    job: JobId,
    table: &RewrittenTable,
    part: u32,
) -> Result<v1::MutationSource> {
    let loads = loaded_files(jobs::removed_loads(view, job)?.iter().map(|load| load.id));
    // A scan without loads would return every row.
    if loads.is_empty() {
        return Err(Error::internal(format!("job {job} has no loads to remove")));
    }
    let scan = v1::TableScan {
        metadata_location: table.metadata_location.clone(),
        warehouse: Some(stores.table_access(view, &table.metadata_location)?),
        numbered: true,
        part,
        parts: table.slices,
        loads,
        ..v1::TableScan::default()
    };
    // The condition also makes a worker fail that would ignore `loads`.
    let condition =
        if table.keeps_updated { "NOT \"source$updated\"" } else { "\"source$file_index\" IS NOT NULL" };
    let changes = v1::QuerySpec {
        sql: format!(
            "SELECT \"__target_file\", \"__target_row\", {} AS \"__target_action\" FROM \"{RELATION}\" WHERE {condition}",
            RowAction::Delete
        ),
        relations: vec![v1::Relation {
            name: RELATION.to_owned(),
            relation: Some(v1::relation::Relation::Table(scan)),
        }],
        ..v1::QuerySpec::default()
    };
    Ok(v1::MutationSource { changes: Some(changes), target: RELATION.to_owned(), rewritten: Vec::new() })
}
