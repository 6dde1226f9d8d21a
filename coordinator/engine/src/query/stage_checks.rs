//! Reports valid statements that do not read what they name: a location without files, or a column that the files lack.

use std::sync::LazyLock;

use regex::Regex;
use stevedore_jobs::planner::plan::RelationPlan;
use stevedore_proto::v1::QuerySpec;
use stevedore_proto::v1::relation::Relation;
use stevedore_state::catalog::Table;
use stevedore_tables::committer::options::is_strict;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::{Error, ErrorKind, Result};

use super::empty_source;
use crate::core::Engine;
use crate::session::handle::StatementHandle;

/// In rendered SQL, an IN subquery over one relation that selects an unqualified name, possibly within casts or calls.
#[expect(clippy::expect_used, reason = "the pattern is a constant")]
static IN_SUBQUERY: LazyLock<Regex> = LazyLock::new(|| {
    let name = r#"(?:"[^"]*")+"#;
    let item = format!(r"(?:\w+\()*(?<column>{name})(?:, '[^']*'|\))*(?: AS {name})?");
    let from = format!(r#"(?<from>"(?<relation>__rel_\d+)"(?: AS {name})?)"#);
    let end = r"(?:\)| WHERE | GROUP | ORDER | LIMIT )";
    Regex::new(&format!(r" IN \(SELECT (?:DISTINCT )?{item} FROM {from}{end}")).expect("a valid pattern")
});

/// Adds notes to a statement that is about to run. `target` is the existing table that it changes.
///
/// # Errors
/// Invalid input if the target is strict, and an IN subquery selects a column that its files lack.
pub(crate) async fn check_stage_reads(
    engine: &Engine,
    handle: &StatementHandle,
    spec: &QuerySpec,
    relations: &[RelationPlan],
    target: Option<&Table>,
) -> Result<()> {
    if let Some(source) = empty_source(spec, relations) {
        let source = engine.stores.resolve(&*engine.replica.local(), source)?;
        let note = Note::new(Code::NO_MATCHING_FILE, source.no_match_note().await);
        engine.workers.put_notes(handle.id, &handle.user, vec![note]);
    }
    let Some(column) = Box::pin(find_outer_column(engine, handle, spec)).await? else { return Ok(()) };
    let problem = format!(
        "the files of the IN subquery have no column '{column}', so it selects the outer query's column"
    );
    let remedy = "select a column of the files, or $1";
    if let Some(table) = target.filter(|table| is_strict(&table.options)) {
        return Err(Error::invalid(format!("{problem}, and table '{}' is strict", table.name)).hint(remedy));
    }
    let text = match target.and_then(|table| undo_advice(handle, table)) {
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

/// Plans the name that each IN subquery over files selects without the outer query, and returns the first that is not found.
async fn find_outer_column(
    engine: &Engine,
    handle: &StatementHandle,
    spec: &QuerySpec,
) -> Result<Option<String>> {
    for relation in &spec.relations {
        if !matches!(&relation.relation, Some(Relation::Stage(scan)) if !scan.files.is_empty()) {
            continue;
        }
        let subquery = IN_SUBQUERY.captures_iter(&spec.sql).find(|found| found["relation"] == relation.name);
        let Some(subquery) = subquery else { continue };
        let column = subquery["column"].trim_matches('"');
        if column.starts_with('$') {
            continue;
        }
        let probe = QuerySpec {
            sql: format!("SELECT {} FROM {}", &subquery["column"], &subquery["from"]),
            relations: vec![relation.clone()],
            settings: spec.settings.clone(),
            ..QuerySpec::default()
        };
        // The statement itself reports any other error.
        let described = engine.workers.describe(&handle.group()?, &probe).await;
        if described
            .is_err_and(|error| error.kind() == ErrorKind::NotFound && error.subject() == Some(column))
        {
            return Ok(Some(column.to_owned()));
        }
    }
    Ok(None)
}
