//! Rewrites the operators of DataFusion under which reports would be wrong or missing.
//!
//! - CASE evaluates each branch on a filtered batch, so the batch gets a column with the original row indexes.
//! - AND and OR may evaluate their right side for rows that the left side has decided. Those rows must not fail.
//! - IN skips its later items only if every row of the batch has a match. It becomes OR.
//! - `%` of integers does not report its zero divisors.

use std::fmt;
use std::sync::Arc;

use arrow::array::{Array, AsArray, BooleanArray, RecordBatch, UInt32Array};
use arrow::compute::{and_kleene, or_kleene};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, UInt32Type};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::utils::take_function_args;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, Column, InListExpr, NotExpr};
use datafusion::physical_expr::utils::collect_columns;

use super::collector;
use crate::functions::integer_remainder;

type Expr = Arc<dyn PhysicalExpr>;

const ROW: &str = "__row";

pub(super) fn needs_rewrite(expr: &Expr) -> bool {
    expr.exists(|expr| Ok(expr.is::<CaseExpr>() || operator(expr).is_some() || computed_list(expr).is_some()))
        .unwrap_or(true)
}

fn computed_list(expr: &Expr) -> Option<&InListExpr> {
    expr.downcast_ref::<InListExpr>()
        .filter(|test| test.list().iter().any(|item| !item.children().is_empty()))
}

fn operator(expr: &Expr) -> Option<(Kind, &BinaryExpr)> {
    let binary = expr.downcast_ref::<BinaryExpr>()?;
    match binary.op() {
        Operator::And => Some((Kind::And, binary)),
        Operator::Or => Some((Kind::Or, binary)),
        Operator::Modulo => Some((Kind::Remainder, binary)),
        _ => None,
    }
}

/// Returns an equivalent expression and its input, which lacks the unused columns because branches filter it.
pub(super) fn rewrite(expr: &Expr, batch: &RecordBatch) -> DfResult<(Expr, RecordBatch)> {
    let mut used: Vec<usize> = collect_columns(expr).iter().map(Column::index).collect();
    used.sort_unstable();
    let batch = with_row_indexes(&batch.project(&used)?)?;
    let rewritten = Arc::clone(expr).transform_up(|expr| match expr.downcast_ref::<Column>() {
        Some(column) => {
            let index = used.partition_point(|index| *index < column.index());
            Ok(Transformed::yes(Arc::new(Column::new(column.name(), index)) as Expr))
        }
        None => rewrite_node(expr, batch.schema_ref()).map(Transformed::yes),
    })?;
    Ok((rewritten.data, batch))
}

fn with_row_indexes(batch: &RecordBatch) -> DfResult<RecordBatch> {
    let (mut fields, mut columns) = (batch.schema_ref().fields().to_vec(), batch.columns().to_vec());
    fields.push(Arc::new(Field::new(ROW, DataType::UInt32, false)));
    columns.push(Arc::new(UInt32Array::from_iter_values(0..batch.num_rows() as u32)));
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)
}

fn rewrite_node(expr: Expr, schema: &Schema) -> DfResult<Expr> {
    let node =
        |kind, first: &Expr, second| Arc::new(Node { kind, operands: [Arc::clone(first), second] }) as Expr;
    let branch = |value: &Expr| match value.children().is_empty() {
        true => Arc::clone(value),
        false => node(Kind::Branch, value, Arc::new(Column::new(ROW, schema.fields().len() - 1)) as Expr),
    };
    if expr.is::<CaseExpr>() {
        let branches = expr.children().into_iter().map(branch).collect();
        return expr.with_new_children(branches);
    }
    if let Some(test) = computed_list(&expr) {
        let equals =
            |item| Arc::new(BinaryExpr::new(Arc::clone(test.expr()), Operator::Eq, Arc::clone(item))) as Expr;
        let any =
            test.list().iter().map(equals).reduce(|earlier, next| node(Kind::Or, &earlier, branch(&next)));
        return Ok(any.map_or(Arc::clone(&expr), |any| {
            if test.negated() { Arc::new(NotExpr::new(any)) } else { any }
        }));
    }
    Ok(match operator(&expr) {
        Some((kind @ (Kind::And | Kind::Or), binary)) => node(kind, binary.left(), branch(binary.right())),
        Some((kind, binary)) if expr.data_type(schema)?.is_integer() => {
            node(kind, binary.left(), Arc::clone(binary.right()))
        }
        _ => expr,
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Kind {
    /// The first operand, with its reports attributed to the row indexes in the second.
    Branch,
    And,
    Or,
    Remainder,
}

/// Has the type of its first operand.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Node {
    kind: Kind,
    operands: [Expr; 2],
}

fn short_circuit(
    is_and: bool,
    left: ColumnarValue,
    right: &Expr,
    batch: &RecordBatch,
) -> DfResult<ColumnarValue> {
    let left = left.into_array(batch.num_rows())?;
    let left = as_boolean_array(&left)?;
    let mut undecided = if is_and { left.values().clone() } else { !left.values() };
    if let Some(nulls) = left.nulls() {
        undecided = &undecided | &!nulls.inner();
    }
    let right =
        right.evaluate_selection(batch, &BooleanArray::from(undecided))?.into_array(batch.num_rows())?;
    let combine = if is_and { and_kleene } else { or_kleene };
    Ok(ColumnarValue::Array(Arc::new(combine(left, as_boolean_array(&right)?)?)))
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}({}, {})", self.kind, self.operands[0], self.operands[1])
    }
}

impl PhysicalExpr for Node {
    fn return_field(&self, schema: &Schema) -> DfResult<FieldRef> {
        Ok(Arc::new(Field::clone(&*self.operands[0].return_field(schema)?).with_nullable(true)))
    }

    fn evaluate(&self, batch: &RecordBatch) -> DfResult<ColumnarValue> {
        let [first, second] = &self.operands;
        match self.kind {
            Kind::Branch => {
                let rows = second.evaluate(batch)?.into_array(batch.num_rows())?;
                collector::selecting(rows.as_primitive::<UInt32Type>().values().clone(), || {
                    first.evaluate(batch)
                })
            }
            Kind::And | Kind::Or => {
                short_circuit(self.kind == Kind::And, first.evaluate(batch)?, second, batch)
            }
            Kind::Remainder => integer_remainder(&[first.evaluate(batch)?, second.evaluate(batch)?]),
        }
    }

    fn children(&self) -> Vec<&Expr> {
        self.operands.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Expr>) -> DfResult<Expr> {
        Ok(Arc::new(Self { kind: self.kind, operands: take_function_args("an operator", children)? }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
