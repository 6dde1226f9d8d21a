//! The range of a column's values in a pass, by which statistics exclude data files from its searches.

use arrow::array::ArrayRef;
use datafusion::functions_aggregate::min_max::{MaxAccumulator, MinAccumulator};
use datafusion::logical_expr::{Accumulator, Expr, ident, lit};
use stevedore_compute::error::from_datafusion;
use stevedore_types::Result;
use stevedore_types::schema::{Column, TableSchema};

pub(super) struct Bounds {
    column: Column,
    min: MinAccumulator,
    max: MaxAccumulator,
    /// Another engine can append a NULL that only a CHECK constraint forbids.
    has_nulls: bool,
}

impl Bounds {
    pub(super) fn new(column: &Column) -> Result<Self> {
        let data_type = column.ty.to_arrow();
        let min = MinAccumulator::try_new(&data_type).map_err(|e| from_datafusion(&e))?;
        let max = MaxAccumulator::try_new(&data_type).map_err(|e| from_datafusion(&e))?;
        Ok(Self { column: column.clone(), min, max, has_nulls: false })
    }

    pub(super) fn extend(&mut self, values: &ArrayRef) -> Result<()> {
        self.has_nulls |= values.null_count() > 0;
        let values = std::slice::from_ref(values);
        self.min
            .update_batch(values)
            .and_then(|()| self.max.update_batch(values))
            .map_err(|e| from_datafusion(&e))
    }

    /// The lower and the upper bound as conditions. `None` if the table's column may be ordered differently.
    pub(super) fn conditions(&mut self, table: &TableSchema) -> Option<[Expr; 2]> {
        let name = self.column.name.to_lowercase();
        let is_same = |column: &Column| column.name.to_lowercase() == name && column.ty == self.column.ty;
        if self.has_nulls || !table.columns.iter().any(is_same) {
            return None;
        }
        let (min, max) = (self.min.evaluate().ok()?, self.max.evaluate().ok()?);
        Some([ident(&name).gt_eq(lit(min)), ident(&name).lt_eq(lit(max))])
    }
}
