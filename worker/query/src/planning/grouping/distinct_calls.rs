//! Lets `count(DISTINCT x)` spill beside other aggregates.
//!
//! Such a call holds its values in a set, which cannot spill, whereas groups can. So an aggregation of a large input becomes two:
//! the first also groups by `x`, and the second counts these groups and combines the results of the other calls. With several
//! DISTINCT arguments, each row is repeated for each of them, with NULL for the others.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::Transformed;
use datafusion::datasource::source_as_provider;
use datafusion::error::Result as DfResult;
use datafusion::execution::FunctionRegistry;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{
    Aggregate, AggregateUDF, Case, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Projection, cast,
    ident, lit,
};

use super::aggregate_calls::counts_duplicates;
use crate::planning::relational::nodes;

/// The most memory that the sets take for a short value, while they grow and are merged.
const SET_ENTRY_BYTES: usize = 256;
/// The work for each row is quadratic in the number of different DISTINCT arguments.
const MAX_COPIES: usize = 4;
/// The column that numbers the copies of a row.
const COPY: &str = "__copy";

/// Takes a node of an optimized plan.
pub(super) fn group_first(
    node: LogicalPlan,
    state: &SessionState,
    memory_bytes: usize,
) -> DfResult<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
    let calls: Option<Vec<_>> = aggregate.aggr_expr.iter().map(|call| splittable(call, aggregate)).collect();
    let calls = calls.unwrap_or_default();
    let mut distinct = Vec::new();
    for call in calls.iter().filter(|call| call.params.distinct) {
        if !distinct.contains(&call.params.args) {
            distinct.push(call.params.args.clone());
        }
    }
    if !(1..=MAX_COPIES).contains(&distinct.len())
        || matches!(aggregate.group_expr[..], [Expr::GroupingSet(_)])
        || set_bytes(&aggregate.input).saturating_mul(distinct.len()) <= memory_bytes
    {
        return Ok(Transformed::no(node));
    }
    let steps = Steps { copies: distinct.len(), ..Steps::default() };
    steps.plan(aggregate, &calls, &distinct, state).map(Transformed::yes)
}

/// The estimated size of a set with a value from each row that a plan reads.
fn set_bytes(plan: &LogicalPlan) -> usize {
    let LogicalPlan::TableScan(scan) = plan else {
        return plan.inputs().into_iter().map(set_bytes).fold(0, usize::saturating_add);
    };
    let Some(size) = source_as_provider(&scan.source).ok().and_then(|table| table.statistics()) else {
        return 0;
    };
    let [rows, bytes] = [size.num_rows, size.total_byte_size].map(|n| n.get_value().copied().unwrap_or(0));
    rows.saturating_mul(SET_ENTRY_BYTES).saturating_add(bytes)
}

/// Returns a call that two steps can compute. All of these ignore NULL, so their FILTER moves into their arguments.
fn splittable(expr: &Expr, aggregate: &Aggregate) -> Option<AggregateFunction> {
    let mut call = match expr {
        Expr::Alias(alias) => return splittable(&alias.expr, aggregate),
        Expr::AggregateFunction(call) => call.clone(),
        _ => return None,
    };
    let params = &mut call.params;
    params.distinct &= counts_duplicates(&call.func);
    let types = params.args.iter().map(|argument| argument.get_type(aggregate.input.schema()).ok());
    let types: Vec<DataType> = types.collect::<Option<_>>()?;
    let is_supported = match call.func.name() {
        "count" | "sum" | "min" | "max" | "bool_and" | "bool_or" => true,
        "avg" => params.distinct || types == [DataType::Float64],
        _ => false,
    };
    if let Some(filter) = params.filter.take() {
        for argument in &mut params.args {
            *argument = choice(filter.as_ref().clone(), std::mem::take(argument), None);
        }
    }
    let has_plain_types = !types.is_empty() && types.iter().all(|ty| !ty.is_nested() && !ty.is_null());
    (is_supported && has_plain_types).then_some(call)
}

fn choice(condition: Expr, value: Expr, otherwise: Option<Expr>) -> Expr {
    Expr::Case(Case::new(None, vec![(Box::new(condition), Box::new(value))], otherwise.map(Box::new)))
}

/// Adds an expression to those of a node, and returns its column.
fn add_column(items: &mut Vec<Expr>, prefix: &str, expr: Expr) -> Expr {
    let name = format!("__{prefix}_{}", items.len());
    items.push(expr.unalias().alias(&name));
    ident(name)
}

/// The expressions of the nodes that replace an aggregation.
#[derive(Default)]
struct Steps {
    copies: usize,
    /// Computed once for each row, before it is repeated.
    inputs: Vec<Expr>,
    first_keys: Vec<Expr>,
    first_calls: Vec<Expr>,
    second_calls: Vec<Expr>,
}

impl Steps {
    fn plan(
        mut self,
        aggregate: &Aggregate,
        calls: &[AggregateFunction],
        distinct: &[Vec<Expr>],
        state: &SessionState,
    ) -> DfResult<LogicalPlan> {
        let keys = aggregate.group_expr.iter().map(|key| add_column(&mut self.inputs, "input", key.clone()));
        let keys: Vec<Expr> = keys.collect();
        self.first_keys.clone_from(&keys);
        let mut grouped: Vec<Vec<Expr>> = Vec::new();
        for (copy, arguments) in distinct.iter().enumerate() {
            let values = self.in_copy(copy, arguments).into_iter();
            grouped.push(values.map(|value| add_column(&mut self.first_keys, "distinct", value)).collect());
        }
        let mut results = keys.clone();
        for call in calls {
            let copy =
                distinct.iter().position(|arguments| call.params.distinct && *arguments == call.params.args);
            results.push(match copy {
                Some(copy) => {
                    add_column(&mut self.second_calls, "total", call.func.call(grouped[copy].clone()))
                }
                None => self.in_two_steps(call, state)?,
            });
        }
        let rows = repeated(aggregate.input.as_ref().clone(), self.inputs, self.copies)?;
        let first = nodes::aggregate(rows, self.first_keys, self.first_calls)?;
        let second = nodes::aggregate(first, keys, self.second_calls)?;
        let outputs = results.into_iter().zip(aggregate.schema.iter()).map(|(result, (table, field))| {
            // A sum of sums has more digits.
            let result = result.cast_to(field.data_type(), second.schema())?;
            Ok(result.alias_qualified(table.cloned(), field.name()))
        });
        let outputs = outputs.collect::<DfResult<_>>()?;
        Projection::try_new_with_schema(outputs, Arc::new(second), Arc::clone(&aggregate.schema))
            .map(LogicalPlan::Projection)
    }

    /// Expressions that have these values in one copy of a row, and NULL in the others.
    fn in_copy(&mut self, copy: usize, values: &[Expr]) -> Vec<Expr> {
        let in_copy = |value: &Expr| {
            let column = add_column(&mut self.inputs, "input", value.clone());
            if self.copies == 1 { column } else { choice(ident(COPY).eq(lit(copy as u8)), column, None) }
        };
        values.iter().map(in_copy).collect()
    }

    /// The result of a call without DISTINCT.
    fn in_two_steps(&mut self, call: &AggregateFunction, state: &SessionState) -> DfResult<Expr> {
        let arguments = self.in_copy(0, &call.params.args);
        let mut combined = |first: &AggregateUDF, second: &AggregateUDF| {
            let part = add_column(&mut self.first_calls, "part", first.call(arguments.clone()));
            add_column(&mut self.second_calls, "total", second.call(vec![part]))
        };
        let (count, sum) = (state.udaf("count")?, state.udaf("sum")?);
        Ok(match call.func.name() {
            "count" => {
                let total = combined(&count, &sum);
                choice(total.clone().is_not_null(), total, Some(lit(0_i64)))
            }
            "avg" => combined(&sum, &sum) / cast(combined(&count, &sum), DataType::Float64),
            _ => combined(&call.func, &call.func),
        })
    }
}

/// Computes the items, and returns each row `copies` times.
fn repeated(input: LogicalPlan, mut items: Vec<Expr>, copies: usize) -> DfResult<LogicalPlan> {
    if copies == 1 {
        return nodes::project(input, items);
    }
    let numbers: Vec<ScalarValue> = (0..copies as u8).map(ScalarValue::from).collect();
    items
        .push(lit(ScalarValue::List(ScalarValue::new_list_nullable(&numbers, &DataType::UInt8))).alias(COPY));
    LogicalPlanBuilder::from(nodes::project(input, items)?).unnest_column(COPY)?.build()
}
