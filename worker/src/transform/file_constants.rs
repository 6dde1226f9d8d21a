//! Evaluates the parts of an expression that depend only on the file, such as a date in its name, for one row of each batch.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, RecordBatch, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{FieldRef, Schema};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use stevedore_compute::error::from_datafusion;
use stevedore_compute::row_errors::without_reports;
use stevedore_types::Result;

/// A larger value is computed for each row, so that the limits of its functions apply to the whole batch.
const MAX_VALUE_BYTES: usize = 1 << 10;

type Expr = Arc<dyn PhysicalExpr>;

/// `is_constant` says whether the column at an index has the same value in all rows of every batch.
pub(super) fn evaluated_once(expr: Expr, is_constant: impl Fn(usize) -> bool) -> Result<Expr> {
    let wrapped = expr.transform_down(|part| {
        let columns = collect_columns(&part);
        let is_of_file = !columns.is_empty() && columns.iter().all(|column| is_constant(column.index()));
        if !is_of_file || part.children().is_empty() || is_volatile(&part) {
            return Ok(Transformed::no(part));
        }
        Ok(Transformed::new(Arc::new(FileConstant(part)) as Expr, true, TreeNodeRecursion::Jump))
    });
    wrapped.data().map_err(|e| from_datafusion(&e))
}

#[derive(Debug, Eq)]
struct FileConstant(Expr);

impl PartialEq for FileConstant {
    fn eq(&self, other: &Self) -> bool {
        self.0.eq(&other.0)
    }
}

impl Hash for FileConstant {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl fmt::Display for FileConstant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl PhysicalExpr for FileConstant {
    fn return_field(&self, input: &Schema) -> DfResult<FieldRef> {
        self.0.return_field(input)
    }

    /// If the first row fails, all rows are evaluated, so that each reports its error.
    fn evaluate(&self, batch: &RecordBatch) -> DfResult<ColumnarValue> {
        let rows = batch.num_rows();
        if rows > 1
            && let Ok(ColumnarValue::Array(first)) = without_reports(|| self.0.evaluate(&batch.slice(0, 1)))
            && first.len() == 1
            && first.to_data().get_slice_memory_size()? <= MAX_VALUE_BYTES
        {
            return Ok(ColumnarValue::Array(take(&first, &UInt32Array::from_value(0, rows), None)?));
        }
        self.0.evaluate(batch)
    }

    fn children(&self) -> Vec<&Expr> {
        vec![&self.0]
    }

    /// The new expression may depend on other columns, so it is not wrapped.
    fn with_new_children(self: Arc<Self>, mut children: Vec<Expr>) -> DfResult<Expr> {
        Ok(children.pop().unwrap_or(self))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt_sql(f)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::array::{ArrayRef, AsArray, Int64Array};
    use arrow::datatypes::Int64Type;
    use datafusion::logical_expr::Operator;
    use datafusion::physical_expr::expressions::{BinaryExpr, Column, lit};

    use super::*;

    #[test]
    fn only_the_first_row_of_a_constant_column_is_read() {
        let binary =
            |left: Expr, operator, right: Expr| -> Expr { Arc::new(BinaryExpr::new(left, operator, right)) };
        let of_file = binary(Arc::new(Column::new("file", 0)), Operator::Multiply, lit(10_i64));
        let expr = binary(of_file, Operator::Plus, Arc::new(Column::new("field", 1)));
        let column: ArrayRef = Arc::new(Int64Array::from(vec![1, 2, 3]));
        let batch = RecordBatch::try_from_iter([("file", column.clone()), ("field", column)]).unwrap();
        let expr = evaluated_once(expr, |index| index == 0).unwrap();
        let values = expr.evaluate(&batch).unwrap().into_array(3).unwrap();
        assert_eq!(values.as_primitive::<Int64Type>().values(), &[11, 12, 13]);
    }
}
