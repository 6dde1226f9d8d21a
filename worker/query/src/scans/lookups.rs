//! Recognizes a scan that looks up a few rows, as in `WHERE id = 7`. It decodes its other columns only for the matching rows.
//!
//! A condition that matches many rows would be up to a quarter slower that way, and take more requests.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, InListExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use iceberg::spec::{DataFile, Datum, PrimitiveLiteral};

use super::row_filter::cannot_fail;

/// Integers that span this range are taken for keys.
const MIN_KEY_RANGE: u64 = 1000;

/// `has_many_values` takes the index of a column of `schema`.
pub(super) fn is_lookup(
    condition: &Arc<dyn PhysicalExpr>,
    schema: &SchemaRef,
    has_many_values: impl Fn(usize) -> bool,
) -> bool {
    let mut columns = split_conjunction(condition).into_iter().filter_map(compared_column);
    columns.any(has_many_values) && cannot_fail(condition, schema)
}

/// The column that a condition equates with one of some constants. DataFusion plans a short IN list with OR.
fn compared_column(condition: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    if let Some(list) = condition.downcast_ref::<InListExpr>() {
        return column_index(list.expr()).filter(|_| !list.negated());
    }
    let binary = condition.downcast_ref::<BinaryExpr>()?;
    match binary.op() {
        Operator::Eq if binary.right().is::<Literal>() => column_index(binary.left()),
        Operator::Or => {
            compared_column(binary.left()).filter(|left| compared_column(binary.right()) == Some(*left))
        }
        _ => None,
    }
}

fn column_index(expr: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    expr.downcast_ref::<Column>().map(Column::index)
}

/// Manifests have no counts of distinct values. But a column of a few values compresses to less than a byte per row, and keys
/// that compress as well are ascending integers.
pub(super) fn has_many_values(file: &DataFile, field_id: i32) -> bool {
    let lower = file.lower_bounds().get(&field_id).and_then(integer);
    let upper = file.upper_bounds().get(&field_id).and_then(integer);
    lower.zip(upper).is_some_and(|(lower, upper)| upper.abs_diff(lower) >= MIN_KEY_RANGE)
        || file.column_sizes().get(&field_id).is_some_and(|bytes| *bytes >= file.record_count())
}

fn integer(bound: &Datum) -> Option<i64> {
    match bound.literal() {
        PrimitiveLiteral::Int(value) => Some(i64::from(*value)),
        PrimitiveLiteral::Long(value) => Some(*value),
        _ => None,
    }
}
