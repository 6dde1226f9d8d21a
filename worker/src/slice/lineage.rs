//! The row lineage columns of rewritten files, which identify each row (`stevedore_iceberg::row_lineage`).
//!
//! Takes the numbers that a numbered table scan assigned to its rows. Returns batches with the four lineage columns appended to
//! the table's columns.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch, RecordBatchOptions, StringBuilder,
};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use stevedore_iceberg::{row_lineage, row_source};
use stevedore_query::scans::origins::Origins;
use stevedore_types::{Error, Result};

/// The identity of each row in a batch. NULL marks a new row.
pub(super) struct Lineage {
    /// The number of the file that each row was first written to.
    pub(super) origins: Int64Array,
    /// Each row's position in that file.
    pub(super) positions: Int64Array,
    pub(super) added: Int64Array,
    /// NULL if the current statement updates the row.
    pub(super) updated: Int64Array,
}

impl Lineage {
    /// Reads the lineage from numbering columns: origin, position, added and, unless the rows are being updated now, updated.
    pub(super) fn of(columns: &[ArrayRef]) -> Result<Self> {
        let column = |index: usize| -> Result<Int64Array> {
            let column = columns.get(index).ok_or_else(|| super::missing("the lineage of its rows"))?;
            Ok(arrow::compute::cast(column, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
        };
        let (origins, positions, added) = (column(0)?, column(1)?, column(2)?);
        let updated = if columns.len() > 3 { column(3)? } else { Int64Array::new_null(origins.len()) };
        Ok(Self { origins, positions, added, updated })
    }

    /// Marks the rows selected by `new` as new.
    pub(super) fn but_new(self, new: &BooleanArray) -> Self {
        let old = NullBuffer::new(!new.values());
        let only = |column: Int64Array| {
            let nulls = NullBuffer::union(column.nulls(), Some(&old));
            Int64Array::new(column.values().clone(), nulls)
        };
        Self {
            origins: only(self.origins),
            positions: only(self.positions),
            added: only(self.added),
            updated: only(self.updated),
        }
    }

    /// Keeps the rows selected by `keep`.
    pub(super) fn filter(&self, keep: &BooleanArray) -> Result<Self> {
        let only = |column: &Int64Array| -> Result<Int64Array> {
            Ok(arrow::compute::filter(column, keep)?.as_primitive::<Int64Type>().clone())
        };
        Ok(Self {
            origins: only(&self.origins)?,
            positions: only(&self.positions)?,
            added: only(&self.added)?,
            updated: only(&self.updated)?,
        })
    }

    /// Appends the lineage columns to rows of the table, and then the source column if there is one.
    pub(super) fn append_to(
        self,
        rows: &RecordBatch,
        origins: &Origins,
        sources: Option<ArrayRef>,
    ) -> Result<RecordBatch> {
        let mut names = StringBuilder::with_capacity(self.origins.len(), 0);
        // Rows from the same file are usually adjacent.
        let mut last: Option<(i64, Arc<str>)> = None;
        for origin in &self.origins {
            let Some(origin) = origin else {
                names.append_null();
                continue;
            };
            if last.as_ref().is_none_or(|(known, _)| *known != origin) {
                let name = origins.name(origin);
                let name =
                    name.ok_or_else(|| Error::internal("a row comes from a file that was not read"))?;
                last = Some((origin, name));
            }
            names.append_value(last.as_ref().map_or("", |(_, name)| name));
        }
        let columns: [ArrayRef; 4] = [
            Arc::new(names.finish()),
            Arc::new(self.positions),
            Arc::new(self.added),
            Arc::new(self.updated),
        ];
        with_columns(rows, columns.into_iter().chain(sources).collect())
    }
}

fn with_columns(rows: &RecordBatch, extra: Vec<ArrayRef>) -> Result<RecordBatch> {
    let schema = rows.schema();
    let mut fields: Vec<Arc<Field>> = schema.fields().iter().cloned().collect();
    let names = row_lineage::COLUMNS.map(|(name, ..)| name).into_iter().chain([row_source::COLUMN]);
    for (name, column) in names.zip(&extra) {
        fields.push(Arc::new(Field::new(name, column.data_type().clone(), true)));
    }
    let columns = rows.columns().iter().cloned().chain(extra).collect();
    let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
    RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)
        .map_err(|e| Error::internal(format!("adding lineage columns to rows: {e}")))
}
