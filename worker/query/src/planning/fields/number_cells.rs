//! Orders the numbers of a workbook, or of a text file with a header, by value, although their columns are VARCHAR.
//!
//! Comparisons cast them. For sorting, each string gets a prefix that sorts like its number. Strings that are not numbers sort last, as
//! in Excel. The prefix is removed from the results of `min`, `max`, `least` and `greatest`.

use std::fmt::Write;
use std::mem::take;
use std::sync::Arc;

use arrow::array::{AsArray, StringBuilder};
use arrow::datatypes::{DataType, Float64Type};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::execution::FunctionRegistry;
use datafusion::logical_expr::{
    ColumnarValue, Distinct, Expr, LogicalPlan, Operator, Projection, SortExpr, Volatility, create_udf, lit,
};
use stevedore_compute::error::to_datafusion;
use stevedore_compute::functions::cast::FieldFormat;
use stevedore_compute::functions::kernel;
use stevedore_decode::spec::CastOptions;
use stevedore_types::sql_type::SqlType;

use super::conversions::Conversions;
use super::edits::text_of;
use super::origin::Origin;
use crate::planning::rewriting::rewrite_expressions;

const PREFIX_LENGTH: usize = 16;
const KEY: &str = "__number_key";

/// The operand of a call that adds or removes the prefix, or else the expression itself.
pub(super) fn without_key(expr: &Expr) -> &Expr {
    let Expr::ScalarFunction(call) = expr else { return expr };
    match (call.name(), &call.args[..]) {
        (KEY, [cell]) => cell,
        ("substr", [key, start]) if *start == lit(PREFIX_LENGTH as i64 + 1) => key,
        _ => expr,
    }
}

/// False only if SQL that a coordinator has rendered has nothing that [`order_by_value`] changes.
pub(crate) fn may_order(sql: &str) -> bool {
    let sql = sql.to_ascii_lowercase();
    ["order by", "min", "max", "least", "greatest", "between", "<", ">"].iter().any(|part| sql.contains(part))
}

pub(super) fn order_by_value(mut plan: LogicalPlan, conversions: &Conversions<'_>) -> DfResult<LogicalPlan> {
    let mut inputs = conversions.scope.inputs.iter().flat_map(|(_, origins)| origins);
    if !inputs.any(|origin| matches!(origin, Origin::NumberCell(_))) {
        return Ok(plan);
    }
    let cells = Cells(conversions);
    let mut calls: &[Expr] = &[];
    match &mut plan {
        LogicalPlan::Sort(node) => cells.sort(&mut node.expr),
        LogicalPlan::Distinct(Distinct::On(node)) => {
            cells.sort(node.sort_expr.iter_mut().flatten().skip(node.on_expr.len()))
        }
        LogicalPlan::Aggregate(node) => calls = &node.aggr_expr,
        LogicalPlan::Window(node) => calls = &node.window_expr,
        _ => {}
    }
    let has_prefix: Vec<bool> = calls.iter().map(|call| cells.is_extreme(call)).collect();
    let plan = rewrite_expressions(plan, &|expr| cells.rewrite(expr))?.data;
    if !has_prefix.contains(&true) {
        return Ok(plan);
    }
    let mut columns: Vec<Expr> = plan.schema().columns().into_iter().map(Expr::Column).collect();
    for (column, _) in
        columns.iter_mut().rev().zip(has_prefix.into_iter().rev()).filter(|(_, has_prefix)| *has_prefix)
    {
        let (table, name) = column.qualified_name();
        *column = cells.without_prefix(take(column))?.alias_qualified(table, name);
    }
    Projection::try_new(columns, Arc::new(plan)).map(LogicalPlan::Projection)
}

struct Cells<'a>(&'a Conversions<'a>);

impl Cells<'_> {
    fn is_cell(&self, expr: &Expr) -> bool {
        matches!(self.0.scope.origin(expr), Origin::NumberCell(_))
            && self.0.scope.type_of(expr) == Some(SqlType::String)
    }

    /// Whether these are cells, or cells and numbers in quotes.
    fn are_cells<'e>(&self, operands: impl IntoIterator<Item = &'e Expr>) -> bool {
        let is_number = |operand: &Expr| text_of(operand).is_some_and(|text| text.parse::<f64>().is_ok());
        let mut others = operands.into_iter().filter(|operand| !is_number(operand)).peekable();
        others.peek().is_some() && others.all(|operand| self.is_cell(operand))
    }

    /// Whether a call returns the smallest or the largest of some cells.
    fn is_extreme(&self, expr: &Expr) -> bool {
        let (name, arguments) = match expr {
            Expr::Alias(alias) => return self.is_extreme(&alias.expr),
            Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
            Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
            Expr::ScalarFunction(call) => (call.name(), &call.args),
            _ => return false,
        };
        matches!(name, "min" | "max" | "least" | "greatest") && self.are_cells(arguments)
    }

    /// Rewrites a node before its operands, whose origin is lost when they are rewritten.
    fn rewrite(&self, mut expr: Expr) -> DfResult<Transformed<Expr>> {
        let is_extreme = self.is_extreme(&expr);
        match &mut expr {
            Expr::BinaryExpr(binary)
                if matches!(binary.op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq)
                    && self.are_cells([&*binary.left, &*binary.right]) =>
            {
                self.cast_to_numbers([&mut *binary.left, &mut *binary.right])?
            }
            Expr::Between(range) if self.are_cells([&*range.expr, &*range.low, &*range.high]) => {
                self.cast_to_numbers([&mut *range.expr, &mut *range.low, &mut *range.high])?
            }
            Expr::ScalarFunction(call) if is_extreme => {
                self.add_prefixes(&mut call.args);
                expr = self.without_prefix(expr)?;
            }
            Expr::AggregateFunction(call) if is_extreme => self.add_prefixes(&mut call.params.args),
            Expr::AggregateFunction(call) if !call.params.distinct => self.sort(&mut call.params.order_by),
            Expr::WindowFunction(call) => {
                self.add_prefixes(call.params.args.iter_mut().filter(|_| is_extreme));
                self.sort(&mut call.params.order_by);
            }
            _ => {}
        }
        Ok(Transformed::yes(expr.map_children(|operand| self.rewrite(operand))?.data))
    }

    fn cast_to_numbers<const N: usize>(&self, operands: [&mut Expr; N]) -> DfResult<()> {
        for operand in operands {
            *operand = self.0.cast(take(operand), &SqlType::Float64, false)?;
        }
        Ok(())
    }

    fn sort<'e>(&self, keys: impl IntoIterator<Item = &'e mut SortExpr>) {
        self.add_prefixes(keys.into_iter().map(|key| &mut key.expr).filter(|key| self.is_cell(key)))
    }

    fn add_prefixes<'e>(&self, cells: impl IntoIterator<Item = &'e mut Expr>) {
        for cell in cells {
            let format = self.0.scope.origin(cell).format();
            let body = Arc::new(move |arguments: &[ColumnarValue]| with_prefix(arguments, format.as_ref()));
            let function = create_udf(KEY, vec![DataType::Utf8], DataType::Utf8, Volatility::Immutable, body);
            *cell = function.call(vec![take(cell)]);
        }
    }

    fn without_prefix(&self, key: Expr) -> DfResult<Expr> {
        Ok(self.0.state.udf("substr")?.call(vec![key, lit(PREFIX_LENGTH as i64 + 1)]))
    }
}

fn with_prefix(arguments: &[ColumnarValue], format: Option<&FieldFormat>) -> DfResult<ColumnarValue> {
    let texts = ColumnarValue::values_to_arrays(arguments)?.swap_remove(0);
    let (field, options) = (SqlType::String.to_field("", true), CastOptions::default());
    let numbers = match format {
        Some(format) => format.cast(&texts, &field, &SqlType::Float64, &options),
        None => kernel::cast(&texts, &field, &SqlType::Float64, &options),
    };
    let numbers = numbers.map_err(to_datafusion)?.values;
    let mut keys = StringBuilder::new();
    for (text, number) in texts.as_string::<i32>().iter().zip(numbers.as_primitive::<Float64Type>()) {
        if text.is_some() {
            write!(keys, "{:0PREFIX_LENGTH$x}", number.map_or(u64::MAX, ordered_bits))?;
        }
        keys.append_option(text);
    }
    Ok(ColumnarValue::Array(Arc::new(keys.finish())))
}

fn ordered_bits(number: f64) -> u64 {
    if number < 0.0 { !number.to_bits() } else { number.to_bits() | 1 << 63 }
}
