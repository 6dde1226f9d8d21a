//! RESYNC BY: finds the *floor* of a change table, below which every change counts as a delete.
//!
//! The floor depends only on the rows of a snapshot. Workers get it as part of DELETE WHEN. The state of pipes decides only when
//! a snapshot is applied, never what it yields. With FOR EACH, every value of that column has its own floor.

use arrow::array::{Array, RecordBatch};
use arrow::util::display::array_value_to_string;
use futures::TryStreamExt;
use stevedore_proto::v1;
use stevedore_state::catalog::Table;
use stevedore_state::keyed::KeyedDefinition;
use stevedore_tables::context::Context;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Result, quote};

use super::field_ids::with_current_ids;
use super::guards::resync_columns;
use super::last_floor::FloorColumns;
use crate::planner::keyed::CHANGES;
use crate::planner::plan::{RelationPlan, RelationTarget};
use crate::planner::relations::relation;

const NOTHING_IS_VOID: &str = "FALSE";
/// Without the hashes in the name of an upload, which would order files at random.
const SOURCE_FILE: &str =
    "regexp_replace(\"source$file\", '^stevedore-load/(.*/|)[0-9a-f]{16}[.][0-9a-f]{32}[.]', '$1')";
const SOURCE_ROW: &str = "\"source$row\"";

/// The queries on one version of a change table. `None` is the snapshot of an empty table.
pub(super) struct Resync<'a> {
    context: &'a Context,
    changes: &'a Table,
    group: &'a WorkerGroup,
    column: Column,
    sequence: Column,
    scope: Option<Column>,
    key: Vec<Column>,
}

/// What a new floor does to the changes that a keyed table has applied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FloorEffect {
    Nothing,
    Voids,
    Revives,
}

fn quoted_name(column: &Column) -> String {
    quote::worker_name(&column.name)
}

fn typed_literal(text: &str, column: &Column) -> String {
    format!("__cast({}, '{}')", quote::worker_literal(text), column.ty)
}

impl<'a> Resync<'a> {
    /// Returns `None` without RESYNC BY.
    pub(super) async fn open(
        context: &'a Context,
        definition: &KeyedDefinition,
        changes: &'a Table,
        group: &'a WorkerGroup,
    ) -> Result<Option<Self>> {
        if definition.resync_by.is_none() {
            return Ok(None);
        }
        let metadata = context.committer.load(&changes.metadata_location).await?;
        let schema = TableSchema::from_metadata(&metadata)?;
        let definition = with_current_ids(definition, &metadata);
        let columns = resync_columns(&definition, &schema)?;
        let with_ids = |ids: &[i32]| -> Vec<Column> {
            schema.columns.iter().filter(|column| ids.contains(&column.id)).cloned().collect()
        };
        Ok(columns.map(|[column, sequence]| Self {
            context,
            changes,
            group,
            column: column.clone(),
            sequence: sequence.clone(),
            scope: with_ids(definition.resync_scope.as_slice()).pop(),
            key: with_ids(&definition.key),
        }))
    }

    pub(super) fn columns(&self) -> FloorColumns {
        FloorColumns {
            schema_id: self.changes.schema_id,
            resync_by: self.column.id,
            sequence: self.sequence.id,
            scope: self.scope.as_ref().map(|scope| scope.id),
        }
    }

    /// The condition for the changes below the floor of a snapshot.
    pub(super) async fn void_condition(&self, snapshot: Option<i64>) -> Result<String> {
        Ok(match self.floor(snapshot, None).await? {
            Some(floor) if self.scope.is_some() => {
                format!("coalesce({} < {floor}, FALSE)", quoted_name(&self.sequence))
            }
            Some(floor) => format!("{} < {floor}", quoted_name(&self.sequence)),
            None => NOTHING_IS_VOID.to_owned(),
        })
    }

    /// `is_void` is the [condition](Self::void_condition) of a later snapshot.
    pub(super) async fn effect_on(&self, applied: i64, is_void: &str) -> Result<FloorEffect> {
        let was_void = self.void_condition(Some(applied)).await?;
        if was_void == is_void {
            return Ok(FloorEffect::Nothing);
        }
        let sql =
            format!("SELECT {is_void} AS is_void FROM {CHANGES} WHERE ({is_void}) <> ({was_void}) LIMIT 1");
        Ok(match self.query_row(sql, applied, false).await?.pop().as_deref() {
            None => FloorEffect::Nothing,
            Some("true") => FloorEffect::Voids,
            Some(_) => FloorEffect::Revives,
        })
    }

    /// A warning if `is_void` removes keys that the floor of `applied` would keep. `delete_when` is the declared condition.
    pub(super) async fn removed_keys_note(
        &self,
        applied: i64,
        is_void: &str,
        delete_when: Option<&str>,
    ) -> Result<Option<Note>> {
        let Some(snapshot) = self.changes.snapshot_id.filter(|_| !self.key.is_empty()) else {
            return Ok(None);
        };
        let was_void = self.void_condition(Some(applied)).await?;
        let sequence = quoted_name(&self.sequence);
        let key: Vec<String> = self.key.iter().map(quoted_name).collect();
        let sql = format!(
            "SELECT count(*) FROM (SELECT 1 FROM {CHANGES} GROUP BY {} HAVING max({sequence}) = \
             max(CASE WHEN ({is_void}) AND NOT coalesce(({was_void}) OR ({}), FALSE) THEN {sequence} END)) AS removed",
            key.join(", "),
            delete_when.unwrap_or("FALSE")
        );
        let keys = match self.query_row(sql, snapshot, false).await.map(|row| row.concat()).as_deref() {
            Ok("0") => return Ok(None),
            Ok("1") => "1 key".to_owned(),
            Ok(count) => format!("{count} keys"),
            // The number is not worth the refresh.
            Err(error) => {
                tracing::warn!(error = %error.for_log(), "the keys that a full load removes were not counted");
                "any keys".to_owned()
            }
        };
        let text = format!(
            "a full load or truncation has removed {keys} that it lacks; if it covered only a part of the source, \
             such as one partition, run a complete one"
        );
        Ok(Some(Note::new(Code::REMOVED_KEYS, text)))
    }

    /// A warning if void changes follow the floor's row in the files, and `applied` lacks some of them. The full load may not
    /// contain them, as with a transaction that was open when it began.
    pub(super) async fn late_change_note(&self, is_void: &str, applied: Option<i64>) -> Result<Option<Note>> {
        let Some(snapshot) = self.changes.snapshot_id.filter(|_| is_void != NOTHING_IS_VOID) else {
            return Ok(None);
        };
        let column = quoted_name(&self.column);
        let sql = format!(
            "SELECT {SOURCE_FILE}, {SOURCE_ROW} FROM {CHANGES} WHERE {column} IS NOT NULL ORDER BY {column} DESC, 1, 2 LIMIT 1"
        );
        let floor_row = self.query_row(sql, snapshot, false).await?;
        let [file, row] = floor_row.as_slice() else { return Ok(None) };
        let name = quote::worker_literal(file);
        // If an earlier full load follows too, names are reused or do not sort by time.
        let sql = format!(
            "SELECT count(*), min({SOURCE_FILE}) FROM {CHANGES} WHERE {is_void} \
             AND ({SOURCE_FILE} > {name} OR ({SOURCE_FILE} = {name} AND {SOURCE_ROW} >= {row})) HAVING count({column}) = 0"
        );
        let late = self.query_row(sql.clone(), snapshot, false).await?;
        let [count, first_file] = late.as_slice() else { return Ok(None) };
        if let Some(applied) = applied
            && self.query_row(sql, applied, false).await? == late
        {
            return Ok(None);
        }
        let text = format!(
            "changes that follow the full load in '{file}' have a lower sequence and are ignored ({count}, the first in \
             '{first_file}'); if their transaction was open when it began, run another full load (Debezium: a blocking snapshot)"
        );
        Ok(Some(Note::new(Code::OUTDATED_CHANGES, text)))
    }

    /// Excludes from the `sealed` rows those that set their floor, which applies again if later loads are reverted.
    pub(super) async fn without_floor_rows(&self, sealed: String) -> Result<String> {
        let floor = self.floor(self.changes.snapshot_id, Some(&sealed)).await?;
        Ok(match floor {
            Some(floor) => format!("{sealed} AND (({} = {floor}) IS NOT TRUE)", quoted_name(&self.column)),
            None => sealed,
        })
    }

    /// As an expression. `filter` is a condition on a numbered scan.
    async fn floor(&self, snapshot: Option<i64>, filter: Option<&str>) -> Result<Option<String>> {
        let Some(snapshot) = snapshot else { return Ok(None) };
        let column = quoted_name(&self.column);
        let condition = filter.unwrap_or("TRUE");
        // IS NOT NULL lets statistics exclude most data files.
        let rows = format!("{CHANGES} WHERE {column} IS NOT NULL AND {condition}");
        let Some(scope) = &self.scope else {
            let floor = self
                .query_row(format!("SELECT max({column}) FROM {rows}"), snapshot, filter.is_some())
                .await?;
            return Ok(floor.first().map(|text| typed_literal(text, &self.column)));
        };
        let name = quoted_name(scope);
        let sql = format!("SELECT {name}, max({column}) FROM {rows} GROUP BY {name} ORDER BY {name}");
        let mut cases = String::new();
        for batch in self.query(sql, snapshot, filter.is_some()).await? {
            for row in 0..batch.num_rows() {
                let value = typed_literal(&array_value_to_string(batch.column(0), row)?, scope);
                let floor = typed_literal(&array_value_to_string(batch.column(1), row)?, &self.column);
                cases += &format!(" WHEN {name} = {value} THEN {floor}");
            }
        }
        Ok((!cases.is_empty()).then(|| format!("(CASE{cases} END)")))
    }

    /// The values other than NULL of a query that has at most one row.
    async fn query_row(&self, sql: String, snapshot: i64, is_numbered: bool) -> Result<Vec<String>> {
        let batches = self.query(sql, snapshot, is_numbered).await?;
        let columns = batches.iter().flat_map(RecordBatch::columns);
        let values = columns.filter(|values| !values.is_empty() && values.is_valid(0));
        values.map(|values| Ok(array_value_to_string(values, 0)?)).collect()
    }

    async fn query(&self, sql: String, snapshot: i64, is_numbered: bool) -> Result<Vec<RecordBatch>> {
        let target = RelationTarget::Table {
            table: self.changes.id,
            metadata_location: self.changes.metadata_location.clone(),
            empty: false,
            snapshot_id: Some(snapshot),
        };
        let plan = RelationPlan { name: CHANGES.to_owned(), target };
        let mut table = relation(&*self.context.replica.local(), &self.context.stores, &plan).await?;
        if let Some(v1::relation::Relation::Table(scan)) = &mut table.relation {
            scan.current_columns = true;
            scan.numbered = is_numbered;
        }
        let query = v1::QuerySpec { sql, relations: vec![table], ..v1::QuerySpec::default() };
        let (_, batches) = self.context.directory.run(self.group, &query).await?;
        batches.try_collect().await
    }
}
