//! Notes when a query orders the fields of a text file as strings although they hold numbers, so that 9 is greater than 10.
//!
//! The operands of a sort, a comparison, `min` or `max` pass through a function that looks at their first values. Names, dates and
//! numbers of one width give no note.

use std::mem::take;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use arrow::array::AsArray;
use arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Distinct, Expr, LogicalPlan, Operator, SortExpr, Volatility, create_udf,
};
use stevedore_compute::execution::progress::ScanProgress;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::sql_type::SqlType;

use super::origin::{Origin, Scope};
use crate::planning::rewriting::rewrite_expressions;

const SAMPLED_VALUES: usize = 10_000;

/// Where the notes go. It is set after planning, by callers that report notes.
#[derive(Debug, Default)]
pub(crate) struct OrderNotes(pub(crate) OnceLock<Arc<ScanProgress>>);

pub(super) struct TextOrder<'a> {
    pub(super) scope: &'a Scope,
    pub(super) notes: Arc<OrderNotes>,
}

impl TextOrder<'_> {
    pub(super) fn watch_plan(&self, mut plan: LogicalPlan) -> DfResult<LogicalPlan> {
        match &mut plan {
            LogicalPlan::Sort(node) => self.watch_keys(&mut node.expr),
            LogicalPlan::Distinct(Distinct::On(node)) => {
                self.watch_keys(node.sort_expr.iter_mut().flatten().skip(node.on_expr.len()))
            }
            _ => false,
        };
        Ok(rewrite_expressions(plan, &|expr| expr.transform_down(|expr| Ok(self.watch_expr(expr))))?.data)
    }

    fn watch_expr(&self, mut expr: Expr) -> Transformed<Expr> {
        use Operator::{Gt, GtEq, Lt, LtEq};
        let is_changed = match &mut expr {
            Expr::BinaryExpr(binary) if matches!(binary.op, Lt | LtEq | Gt | GtEq) => {
                self.watch(vec![&mut *binary.left, &mut *binary.right])
            }
            Expr::Between(range) => self.watch(vec![&mut *range.expr, &mut *range.low, &mut *range.high]),
            Expr::ScalarFunction(call) if matches!(call.name(), "least" | "greatest") => {
                self.watch(call.args.iter_mut().collect())
            }
            Expr::AggregateFunction(call) if matches!(call.func.name(), "min" | "max") => {
                self.watch(call.params.args.iter_mut().collect())
            }
            Expr::WindowFunction(call) => {
                let is_extreme = matches!(call.fun.name(), "min" | "max");
                let has_watched_keys = self.watch_keys(&mut call.params.order_by);
                is_extreme && self.watch(call.params.args.iter_mut().collect()) || has_watched_keys
            }
            _ => false,
        };
        Transformed::new_transformed(expr, is_changed)
    }

    fn watch_keys<'e>(&self, keys: impl IntoIterator<Item = &'e mut SortExpr>) -> bool {
        let mut is_changed = false;
        for key in keys {
            is_changed |= self.watch(vec![&mut key.expr]);
        }
        is_changed
    }

    /// Takes values that are ordered against each other. A cast to VARCHAR is not a column, so it states that text is meant.
    fn watch(&self, operands: Vec<&mut Expr>) -> bool {
        let is_text_field = |operand: &Expr| {
            matches!(operand, Expr::Column(_))
                && matches!(self.scope.origin(operand), Origin::Field(_))
                && self.scope.type_of(operand) == Some(SqlType::String)
        };
        if !operands.iter().all(|operand| is_text_field(operand)) {
            return false;
        }
        let sample = Arc::new(Mutex::new(Sample::default()));
        for operand in operands {
            let field = operand.qualified_name().1;
            let sample = Arc::clone(&sample);
            let notes = Arc::clone(&self.notes);
            let body = Arc::new(move |arguments: &[ColumnarValue]| {
                if let ColumnarValue::Array(values) = &arguments[0]
                    && let Some(values) = values.as_string_opt::<i32>()
                    && let Some(progress) = notes.0.get()
                    && sample.lock().unwrap_or_else(PoisonError::into_inner).add(values.iter().flatten())
                {
                    progress.add_notes([note(&field)]);
                }
                Ok(arguments[0].clone())
            });
            let function =
                create_udf("__text_order", vec![DataType::Utf8], DataType::Utf8, Volatility::Immutable, body);
            *operand = function.call(vec![take(operand)]);
        }
        true
    }
}

fn note(field: &str) -> Note {
    let text = format!(
        "the field '{field}' has numbers but is ordered as text, so 9 is greater than 10; cast it, as with ::DOUBLE"
    );
    Note::new(Code::TEXT_COMPARISON, text)
}

#[derive(Default)]
struct Sample {
    values: usize,
    /// The number of digits before the point in the first value.
    width: Option<usize>,
    is_finished: bool,
}

impl Sample {
    /// Returns `true` once, when all values so far are numbers whose order as text can differ.
    fn add<'a>(&mut self, values: impl Iterator<Item = &'a str>) -> bool {
        if self.is_finished {
            return false;
        }
        let mut is_misordered = false;
        for value in values.take(SAMPLED_VALUES).filter(|value| !value.is_empty()) {
            let digits = value.strip_prefix('-').unwrap_or(value);
            let (whole, fraction) = digits.split_once(['.', ',']).unwrap_or((digits, ""));
            if whole.is_empty() || !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
                self.is_finished = true;
                return false;
            }
            is_misordered |= value.starts_with('-') || *self.width.get_or_insert(whole.len()) != whole.len();
            self.values += 1;
        }
        self.is_finished = is_misordered || self.values >= SAMPLED_VALUES;
        is_misordered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbers_of_several_widths_or_signs_are_misordered() {
        for (values, expected) in [
            (&["9.50", "", "100.25"][..], true),
            (&["9,5", "10,5"], true),
            (&["-1", "-2"], true),
            (&["02134", "10115"], false),
            (&["1.5", "2.25"], false),
            (&["9", "10", "n/a"], false),
            (&["2026-01-05", "2026-1-5"], false),
        ] {
            assert_eq!(Sample::default().add(values.iter().copied()), expected, "{values:?}");
        }
    }
}
