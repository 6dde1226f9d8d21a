//! Converts changes to rows of the keyed table. Columns match by name, because an external catalog assigns its own field ids.

use std::collections::HashMap;

use arrow::array::RecordBatch;
use stevedore_proto::v1::TableTarget;
use stevedore_types::Result;
use stevedore_types::schema::{Column, TableSchema};

use super::Keyed;
use super::columns::quoted;
use crate::slice::insert::Insert;
use crate::transform::Checks;

pub(super) struct Values {
    /// The end of the select list.
    pub(super) list: Vec<String>,
    insert: Insert,
}

impl Values {
    pub(super) fn with_checks(self, checks: Checks) -> Self {
        Self { insert: self.insert.with_checks(checks), ..self }
    }

    pub(super) fn of(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let columns =
            Vec::from_iter(batch.num_columns().saturating_sub(self.list.len())..batch.num_columns());
        self.insert.apply(&batch.project(&columns)?, 0)
    }
}

/// The columns of `table` that `other` has too, and their field ids there.
fn matched(table: &TableSchema, other: &TableSchema) -> (TableSchema, Vec<i32>) {
    let ids: HashMap<String, i32> = other.columns.iter().map(|column| (quoted(column), column.id)).collect();
    let with_id = |column: &Column| Some((column.clone(), *ids.get(&quoted(column))?));
    let (columns, ids) = table.columns.iter().filter_map(with_id).unzip();
    (TableSchema { columns }, ids)
}

impl Keyed<'_> {
    /// The columns of the keyed table that come from the change table.
    pub(super) fn shared_columns(&self) -> TableSchema {
        matched(&self.target.schema, &self.changes.schema).0
    }

    pub(super) fn values(&self, from: &TableSchema, to: &TableSchema) -> Result<Values> {
        let (from, field_ids) = matched(from, to);
        let (engine, target) = (&self.runner.engine, TableTarget { field_ids, ..TableTarget::default() });
        let insert = Insert::compile(
            engine,
            &self.query.settings,
            &target,
            to,
            &from.to_arrow(),
            "a batch of changes",
        )?;
        Ok(Values { list: from.columns.iter().map(quoted).collect(), insert: insert.lossless() })
    }
}
