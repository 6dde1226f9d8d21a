//! The row lineage columns of rewritten files, which identify each row (`stevedore_iceberg::row_lineage`).
//!
//! Takes the numbers that a numbered table scan assigned to its rows. Returns batches with the four lineage columns appended to
//! the table's columns.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, DictionaryArray, Int64Array, RecordBatch, RecordBatchOptions,
    StringBuilder, UInt32Array,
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
        let columns: [ArrayRef; 4] = [
            origin_names(&self.origins, origins)?,
            Arc::new(self.positions),
            Arc::new(self.added),
            Arc::new(self.updated),
        ];
        with_columns(rows, columns.into_iter().chain(sources).collect())
    }
}

/// Returns a dictionary, because a name is long, and many rows share it.
fn origin_names(numbers: &Int64Array, origins: &Origins) -> Result<ArrayRef> {
    let mut names = StringBuilder::new();
    let mut known_keys: HashMap<i64, u32> = HashMap::new();
    let mut keys = vec![0; numbers.len()];
    // Rows from the same file are usually adjacent.
    let mut last: Option<(i64, u32)> = None;
    for (key, number) in keys.iter_mut().zip(numbers) {
        let Some(number) = number else { continue };
        let next_key = known_keys.len() as u32;
        *key = match last {
            Some((last_number, key)) if last_number == number => key,
            _ => match known_keys.entry(number) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => {
                    let name = origins.name(number);
                    names.append_value(
                        name.ok_or_else(|| Error::internal("a row comes from a file that was not read"))?,
                    );
                    *new.insert(next_key)
                }
            },
        };
        last = Some((number, *key));
    }
    let keys = UInt32Array::new(keys.into(), numbers.nulls().cloned());
    Ok(Arc::new(DictionaryArray::try_new(keys, Arc::new(names.finish()))?))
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
