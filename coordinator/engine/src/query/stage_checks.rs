//! Reports valid statements that do not read what they name: a location without files, or a column that the files lack.

use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::plan::RelationPlan;
use stevedore_parser::subqueries_reading;
use stevedore_proto::internal::OuterName;
use stevedore_proto::v1::QuerySpec;
use stevedore_proto::v1::relation::Relation;
use stevedore_state::catalog::Table;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::{Error, Result};

use super::empty_locations::{self, RowChange};
use super::{empty_source, run_cancellable};
use crate::core::Engine;

/// The existing table that a statement changes.
pub(crate) struct Target<'a> {
    pub(crate) table: &'a Table,
    pub(crate) change: RowChange<'a>,
}

/// Adds notes to a statement that is about to run.
///
/// # Errors
/// Invalid input if the statement would change the rows of its target because files or their columns are missing.
pub(crate) async fn check_stage_reads(
    engine: &Engine,
    handle: &StatementHandle,
    spec: &QuerySpec,
    relations: &[RelationPlan],
    target: Option<Target<'_>>,
) -> Result<()> {
    let reads_files = spec.relations.iter().any(|sent| matches!(sent.relation, Some(Relation::Stage(_))));
    if reads_files && let Some(target) = &target {
        let check = empty_locations::check(engine, handle, spec, relations, target.table, &target.change);
        run_cancellable(engine, handle, Box::pin(check)).await?;
    }
    if let Some(source) = empty_source(spec, relations) {
        let source = engine.stores.resolve(&*engine.replica.local(), source)?;
        let note = Note::new(Code::NO_MATCHING_FILE, source.no_match_note().await);
        engine.workers.put_notes(handle.id, &handle.user, vec![note]);
    }
    let search = Box::pin(find_outer_name(engine, handle, spec));
    let Some(OuterName { name, is_selected_for_in }) = search.await? else { return Ok(()) };
    let (problem, remedy) = if is_selected_for_in {
        (
            format!(
                "the files of the IN subquery have no column '{name}', so it selects the outer query's column"
            ),
            "select a column of the files, or $1",
        )
    } else {
        (
            format!("the files of a subquery have no column '{name}', so it reads the outer query's column"),
            "name a column of the files, or qualify the outer column with its table",
        )
    };
    if target.is_some() {
        return Err(Error::invalid(problem).hint(remedy));
    }
    let text = format!("{problem}; {remedy}");
    engine.workers.put_notes(handle.id, &handle.user, vec![Note::new(Code::MISSING_SELECTED_FIELDS, text)]);
    Ok(())
}

/// Asks a worker whether a subquery over files reads an outer column instead of theirs.
async fn find_outer_name(
    engine: &Engine,
    handle: &StatementHandle,
    spec: &QuerySpec,
) -> Result<Option<OuterName>> {
    let mut locations = Vec::new();
    for relation in &spec.relations {
        let is_of_files = match &relation.relation {
            Some(Relation::Stage(scan)) => !scan.files.is_empty(),
            Some(Relation::Table(scan)) => scan.is_of_files,
            _ => false,
        };
        if is_of_files {
            locations.push(relation.name.as_str());
        }
    }
    if locations.is_empty() {
        return Ok(None);
    }
    let subqueries = subqueries_reading(&spec.sql, &locations);
    if subqueries.is_empty() {
        return Ok(None);
    }
    let group = handle.group()?;

    Ok(run_cancellable(engine, handle, engine.workers.query_facts(&group, spec)).await?.outer_name)
}
