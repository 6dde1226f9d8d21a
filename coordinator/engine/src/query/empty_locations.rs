//! Refuses a statement that would change the rows of a table because a location has no files, or because a JSON file
//! has none of the fields that it reads. Files with a header or schema fail in that case.
//!
//! The parser finds the parts of a query whose outcome files could reverse. Counting the rows with and without those parts
//! shows whether they select any, so `IN` and MERGE over an empty inbox still succeed.

use std::sync::Arc;

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use futures::TryStreamExt;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::worker_directory::result_parts;
use stevedore_jobs::planner::plan::{RelationPlan, RelationTarget};
use stevedore_parser::{RowBounds, row_bounds};
use stevedore_proto::v1::relation::Relation;
use stevedore_proto::v1::{QuerySpec, StageScan};
use stevedore_state::catalog::Table;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::empty_sources;
use crate::core::Engine;

/// Takes the names of the empty relations, and returns queries of the rows that a statement changes.
type ChangedRows<'a> = dyn Fn(&[&str]) -> Result<Vec<String>> + Sync + 'a;

/// What a statement does with the result of its query.
pub(crate) enum RowChange<'a> {
    Insert,
    Overwrite,
    /// DELETE, UPDATE or MERGE INTO.
    Mutation(&'a ChangedRows<'a>),
}

pub(super) async fn check(
    engine: &Engine,
    handle: &StatementHandle,
    spec: &QuerySpec,
    relations: &[RelationPlan],
    table: &Table,
    change: &RowChange<'_>,
) -> Result<()> {
    let counter = Counter { engine, handle, spec };
    for (relation, source) in empty_sources(spec, relations) {
        let empty = [relation];
        let is_cause = match change {
            RowChange::Insert => counter.adds_rows(&spec.sql, &empty).await?,
            RowChange::Overwrite => {
                // A statement that rewrites the table's own rows only keeps the rows that NOT IN accepts.
                let adds_rows =
                    !reads_table(relations, table) && counter.adds_rows(&spec.sql, &empty).await?;
                let may_have_rows = table.is_external() || table.num_rows > 0;
                adds_rows || may_have_rows && counter.drops_rows(&empty).await?
            }
            RowChange::Mutation(changed_rows) => counter.any_adds_rows(changed_rows(&empty)?, &empty).await?,
        };
        if is_cause {
            let source = engine.stores.resolve(&*engine.replica.local(), source)?;
            let message = format!(
                "the statement would change rows of table '{}' because {}",
                table.name,
                source.no_match_note().await
            );
            return Err(Error::invalid(message).diagnosed(Code::NO_MATCHING_FILE).hint(
                "correct the location; to state that it has no rows, put a file with only a header there",
            ));
        }
    }
    for relation in json_locations(spec) {
        if let Some(note) = counter.find_file_without_fields(relation, change).await? {
            let message =
                format!("the statement would change rows of table '{}', but {}", table.name, note.text);
            return Err(Error::invalid(message).diagnosed(note.diagnostic).hint(
                "if the field was renamed, read both names with coalesce; otherwise exclude the file with PATTERN",
            ));
        }
    }
    Ok(())
}

/// The relations whose files may be JSON.
fn json_locations(spec: &QuerySpec) -> Vec<&str> {
    let may_be_json = |scan: &StageScan| {
        let stated = serde_json::from_str::<FileFormat>(&scan.file_format).ok();
        !scan.files.is_empty() && stated.is_none_or(|format| format.kind.is_json())
    };
    let relations = spec.relations.iter();
    let locations =
        relations.filter(|sent| matches!(&sent.relation, Some(Relation::Stage(scan)) if may_be_json(scan)));
    locations.map(|sent| sent.name.as_str()).collect()
}

fn reads_table(relations: &[RelationPlan], table: &Table) -> bool {
    relations.iter().any(
        |relation| matches!(&relation.target, RelationTarget::Table { table: id, .. } if *id == table.id),
    )
}

/// Counts the rows of queries over the relations of a statement.
struct Counter<'a> {
    engine: &'a Engine,
    handle: &'a StatementHandle,
    spec: &'a QuerySpec,
}

impl Counter<'_> {
    /// Whether a query has rows that files could exclude.
    async fn adds_rows(&self, sql: &str, empty: &[&str]) -> Result<bool> {
        let Some(RowBounds { lower: Some(lower), .. }) = row_bounds(sql, empty) else { return Ok(false) };
        let rows = self.count(sql).await?;
        Ok(rows > 0 && rows > self.count(&lower).await?)
    }

    async fn any_adds_rows(&self, queries: Vec<String>, empty: &[&str]) -> Result<bool> {
        for sql in queries {
            if self.adds_rows(&sql, empty).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the statement's query has no rows, or lacks rows that files could select.
    async fn drops_rows(&self, empty: &[&str]) -> Result<bool> {
        let Some(bounds) = row_bounds(&self.spec.sql, empty) else { return Ok(false) };
        let rows = self.count(&self.spec.sql).await?;
        match bounds.upper {
            _ if rows == 0 => Ok(true),
            Some(upper) => Ok(self.count(&upper).await? > rows),
            None => Ok(false),
        }
    }

    /// Reads the files of a relation if their rows protect those of the table, and returns the note on one that has no field.
    async fn find_file_without_fields(&self, relation: &str, change: &RowChange<'_>) -> Result<Option<Note>> {
        let queries = match change {
            RowChange::Insert | RowChange::Overwrite => vec![self.spec.sql.clone()],
            RowChange::Mutation(changed_rows) => changed_rows(&[relation])?,
        };
        let is_overwrite = matches!(change, RowChange::Overwrite);
        for sql in queries {
            let bounds = row_bounds(&sql, &[relation]);
            if !bounds.is_some_and(|bounds| bounds.lower.is_some() || is_overwrite && bounds.upper.is_some())
            {
                continue;
            }
            let (rows, notes) = self.count_noting(&sql).await?;
            let note = notes.into_iter().find(|note| note.diagnostic.code == Code::MISSING_COLUMNS);
            if note.is_some() && (rows > 0 || is_overwrite) {
                return Ok(note);
            }
        }
        Ok(None)
    }

    async fn count(&self, sql: &str) -> Result<i64> {
        Ok(self.count_noting(sql).await?.0)
    }

    async fn count_noting(&self, sql: &str) -> Result<(i64, Vec<Note>)> {
        let (workers, id, user) = (&self.engine.workers, Uuid::new_v4(), &self.handle.user);
        let spec = QuerySpec { sql: format!("SELECT count(*) FROM ({sql}) AS __rows"), ..self.spec.clone() };
        let (schema, parts) = workers
            .run_noting(&self.handle.group()?, &spec, &Arc::default(), Some((id, user.clone())))
            .await?;
        let mut batches = result_parts::decode(schema, parts);
        let mut rows = 0;
        // There is one count for each row of parameters.
        while let Some(batch) = batches.try_next().await? {
            let counts = batch.columns().first().and_then(|column| column.as_primitive_opt::<Int64Type>());
            let counts = counts.ok_or_else(|| Error::internal("a worker returned no count"))?;
            rows += counts.iter().flatten().sum::<i64>();
        }
        Ok((rows, workers.take_notes(id, user)))
    }
}
