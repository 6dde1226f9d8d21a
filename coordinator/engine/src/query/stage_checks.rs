//! Reports valid statements that do not read what they name: a location without files, or a column that the files lack.

use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::plan::RelationPlan;
use stevedore_parser::subqueries_reading;
use stevedore_proto::internal::OuterName;
use stevedore_proto::v1::QuerySpec;
use stevedore_proto::v1::relation::Relation;
use stevedore_state::catalog::Table;
use stevedore_tables::committer::options::is_strict;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::{Error, ErrorKind, Result};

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
/// Invalid input if the target is strict, and the statement would change its rows because files or their columns are missing.
pub(crate) async fn check_stage_reads(
    engine: &Engine,
    handle: &StatementHandle,
    spec: &QuerySpec,
    relations: &[RelationPlan],
    target: Option<Target<'_>>,
) -> Result<()> {
    let strict_target = target.as_ref().filter(|target| is_strict(&target.table.options));
    let reads_files = spec.relations.iter().any(|sent| matches!(sent.relation, Some(Relation::Stage(_))));
    if let Some(target) = strict_target.filter(|_| reads_files) {
        let check = empty_locations::check(engine, handle, spec, relations, target.table, &target.change);
        run_cancellable(engine, handle, Box::pin(check)).await?;
    }
    if let Some(source) = empty_source(spec, relations) {
        let source = engine.stores.resolve(&*engine.replica.local(), source)?;
        let note = Note::new(Code::NO_MATCHING_FILE, source.no_match_note().await);
        engine.workers.put_notes(handle.id, &handle.user, vec![note]);
    }
    let search = Box::pin(find_outer_name(engine, handle, spec, strict_target.is_some()));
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
    if let Some(Target { table, .. }) = strict_target {
        return Err(Error::invalid(format!("{problem}, and table '{}' is strict", table.name)).hint(remedy));
    }
    let text = match target.and_then(|target| undo_advice(handle, target.table)) {
        Some(advice) => format!("{problem}; to undo the change, {advice}"),
        None => format!("{problem}; {remedy}"),
    };
    engine.workers.put_notes(handle.id, &handle.user, vec![Note::new(Code::MISSING_SELECTED_FIELDS, text)]);
    Ok(())
}

fn undo_advice(handle: &StatementHandle, table: &Table) -> Option<String> {
    if handle.transaction_id().is_some() {
        return Some("run ROLLBACK".to_owned());
    }
    Some(format!("restore the rows from the table AT (SNAPSHOT => '{}')", table.snapshot_id?))
}

/// Asks a worker whether a subquery over files reads an outer column instead of theirs.
async fn find_outer_name(
    engine: &Engine,
    handle: &StatementHandle,
    spec: &QuerySpec,
    is_required: bool,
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
    if engine.workers.has_only_workers_without_facts(&group).await
        && (!is_required || are_uncorrelated(engine, handle, spec, subqueries).await?)
    {
        return Ok(None);
    }
    Ok(run_cancellable(engine, handle, engine.workers.query_facts(&group, spec)).await?.outer_name)
}

/// Keeps most statements running during an upgrade from 0.5: a subquery that can be planned alone has no outer names.
async fn are_uncorrelated(
    engine: &Engine,
    handle: &StatementHandle,
    spec: &QuerySpec,
    subqueries: Vec<String>,
) -> Result<bool> {
    for sql in subqueries {
        let alone = QuerySpec { sql, parameters: Vec::new(), ..spec.clone() };
        match engine.workers.describe(&handle.group()?, &alone).await {
            Err(error) if error.kind() == ErrorKind::Unavailable => return Err(error),
            Err(_) => return Ok(false),
            Ok(_) => {}
        }
    }
    Ok(true)
}
