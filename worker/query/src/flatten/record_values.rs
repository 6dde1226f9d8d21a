//! Finds the parts of expressions that read only the record, so that they are evaluated before it is expanded.
//!
//! Otherwise a document would be copied and read for each of its elements, which takes quadratic time. Errors are [deferred] to
//! where the part was, so a record without elements, a filtered row or a CASE branch that is not taken raises none.

use std::cell::RefCell;
use std::collections::HashMap;

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, ident};
use stevedore_compute::expand::deferred;
use stevedore_compute::functions::VARIANT_GET;

use crate::planning::relational::nodes::contains;

/// A small argument can give these a huge result, so they run only for the rows that need them.
const GENERATORS: [&str; 8] =
    ["repeat", "lpad", "rpad", "space", "array_repeat", "array_resize", "range", "generate_series"];

/// For each column that is the same for all elements of a record, its value in terms of the expansion's input.
pub type Definitions = HashMap<Column, Expr>;

/// The values to compute before one expansion.
pub struct RecordValues {
    /// Distinguishes the names of different expansions.
    number: usize,
    indexes: RefCell<HashMap<Expr, usize>>,
}

impl RecordValues {
    pub fn new(number: usize) -> Self {
        Self { number, indexes: RefCell::default() }
    }

    fn name(&self, index: usize) -> String {
        format!("__col_record_{}_{index}", self.number)
    }

    fn column(&self, value: Expr) -> Expr {
        let mut indexes = self.indexes.borrow_mut();
        let next = indexes.len();
        ident(self.name(*indexes.entry(value).or_insert(next)))
    }

    /// Replaces the largest parts that read only the record with new columns.
    pub fn extract(&self, expr: Expr, record: &Definitions) -> DfResult<Transformed<Expr>> {
        expr.transform_down(|expr| {
            if matches!(expr, Expr::Column(_) | Expr::Alias(_)) {
                return Ok(Transformed::no(expr));
            }
            let column = match of_record(&expr, record).filter(Expr::any_column_refs) {
                Some(value) if never_fails(&value) => self.column(value),
                Some(value) => deferred::outcome(self.column(deferred::attempt(value))),
                None => return Ok(Transformed::no(expr)),
            };
            Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
        })
    }

    /// The names and definitions of the new columns.
    pub fn into_columns(self) -> Vec<(String, Expr)> {
        let mut values = Vec::from_iter(self.indexes.take());
        values.sort_by_key(|(_, index)| *index);
        values.into_iter().map(|(value, index)| (self.name(index), value)).collect()
    }
}

/// Restates an expression in terms of the expansion's input, if it can be evaluated there.
pub(super) fn of_record(expr: &Expr, record: &Definitions) -> Option<Expr> {
    if contains(expr, |part| !is_movable(part, record)) {
        return None;
    }
    let restated = expr.clone().transform_up(|part| {
        Ok(match part {
            Expr::Column(column) => Transformed::yes(record[&column].clone()),
            Expr::Alias(alias) if alias.metadata.is_none() => Transformed::yes(*alias.expr),
            other => Transformed::no(other),
        })
    });
    restated.data().ok()
}

fn is_movable(part: &Expr, record: &Definitions) -> bool {
    match part {
        Expr::Column(column) => record.contains_key(column),
        Expr::ScalarFunction(call) if call.name() == deferred::OUTCOME => false,
        Expr::ScalarFunction(call) => !part.is_volatile_node() && !GENERATORS.contains(&call.name()),
        Expr::AggregateFunction(_) | Expr::WindowFunction(_) | Expr::GroupingSet(_) => false,
        _ => true,
    }
}

fn never_fails(value: &Expr) -> bool {
    match value {
        Expr::ScalarFunction(call) if call.name() == VARIANT_GET => {
            matches!(call.args.first(), Some(Expr::Column(_)))
        }
        _ => deferred::attempted(value).is_some(),
    }
}
