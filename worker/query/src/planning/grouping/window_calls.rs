//! Chooses the implementation of each call of a window function.

use std::sync::Arc;

use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{DFSchema, DFSchemaRef, ScalarValue, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::execution::FunctionRegistry;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::expr::{
    AggregateFunction, NullTreatment, WindowFunction, WindowFunctionParams,
};
use datafusion::logical_expr::{
    AggregateUDF, Expr, ExprSchemable, LogicalPlan, Projection, SortExpr, Window, WindowFrame,
    WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition, WindowUDF, ident, lit,
};
use datafusion::physical_expr::aggregate::LoweredAggregateBuilder;
use stevedore_compute::error::to_datafusion;
use stevedore_compute::functions::CAST;
use stevedore_compute::functions::aggregates::adapted;
use stevedore_compute::functions::aggregates::window::{self, Evaluators};
use stevedore_types::sql_type::SqlType;

use super::{aggregate_calls, range_frames};
use crate::planning::relational::nodes;

/// The window functions, other than aggregates, whose result depends on the frame.
const USING_FRAME: &[&str] = &["first_value", "last_value", "nth_value"];

pub(super) fn implement(window: Window, state: &SessionState) -> DfResult<LogicalPlan> {
    let Window { input, window_expr, schema } = window;
    let mut window_expr: Vec<_> = window_expr.into_iter().map(Expr::unalias).collect();
    let (width, keys) = (input.schema().fields().len(), take_computed_keys(&mut window_expr));
    let has_keys = !keys.is_empty();
    let input = if has_keys { nodes::extend(Arc::unwrap_or_clone(input), keys)?.into() } else { input };
    // The calls of one operator share their sort keys, so those with a widened key get another operator.
    let mut operators: Vec<(Option<Vec<SortExpr>>, Vec<Expr>)> = Vec::new();
    for (expr, (qualifier, result)) in window_expr.into_iter().zip(schema.iter().skip(width)) {
        let Expr::WindowFunction(mut call) = expr else {
            return internal_err!("{} is not a window function", result.name());
        };
        let written = call.params.order_by.clone();
        implement_call(&mut call, result, input.schema(), state)?;
        let widened = (call.params.order_by != written).then(|| call.params.order_by.clone());
        let call = Expr::WindowFunction(call).alias_qualified(qualifier.cloned(), result.name());
        match operators.iter_mut().find(|(keys, _)| *keys == widened) {
            Some((_, calls)) => calls.push(call),
            None => operators.push((widened, vec![call])),
        }
    }
    if !has_keys && let [(_, calls)] = operators.as_mut_slice() {
        return Ok(LogicalPlan::Window(Window { input, window_expr: std::mem::take(calls), schema }));
    }
    let stacked = operators.into_iter().try_fold(input, |input, (_, calls)| {
        Window::try_new(calls, input).map(|window| Arc::new(LogicalPlan::Window(window)))
    })?;
    Ok(LogicalPlan::Projection(Projection::new_from_schema(stacked, schema)))
}

/// Replaces computed partition keys with columns, and returns their definitions. DataFusion does not recognize its own sort by such
/// a key if the key reads a column that equals another, as after a join.
fn take_computed_keys(calls: &mut [Expr]) -> Vec<Expr> {
    let windows = calls.iter_mut().filter_map(|call| match call {
        Expr::WindowFunction(call) => Some(&mut call.params),
        _ => None,
    });
    let (windows, mut computed): (Vec<_>, Vec<Expr>) = (windows.collect(), Vec::new());
    for key in windows.iter().flat_map(|window| &window.partition_by) {
        if key.try_as_col().is_none() && key.any_column_refs() && !computed.contains(key) {
            computed.push(key.clone());
        }
    }
    let name = |index| format!("__partition_key_{index}");
    for window in windows {
        for key in window.partition_by.iter_mut().chain(window.order_by.iter_mut().map(|key| &mut key.expr)) {
            if let Some(index) = computed.iter().position(|known| known == key) {
                *key = ident(name(index));
            }
        }
    }
    computed.into_iter().enumerate().map(|(index, key)| key.unalias().alias(name(index))).collect()
}

fn implement_call(
    call: &mut WindowFunction,
    result: &FieldRef,
    schema: &DFSchemaRef,
    state: &SessionState,
) -> DfResult<()> {
    let WindowFunction { fun, params } = call;
    let mut bounds = range_frames::calendar_bounds(params, schema, state)?;
    range_frames::widen_key(params, schema)?;
    limit_offsets(&mut params.window_frame);
    let evaluators: Option<Evaluators> = match fun {
        WindowFunctionDefinition::AggregateUDF(function) => {
            params.distinct &= aggregate_calls::counts_duplicates(function);
            *function = adapted(&aggregate_calls::for_arguments(function, &params.args, schema)?);
            let slides = bounds.is_some() || !is_running(params, schema)?;
            slides.then(|| sliding(function, params, schema, state)).transpose()?
        }
        WindowFunctionDefinition::WindowUDF(function) if USING_FRAME.contains(&function.name()) => {
            let function = Arc::clone(function);
            bounds
                .as_ref()
                .map(|_| -> Evaluators { Box::new(move |args| function.partition_evaluator_factory(args)) })
        }
        WindowFunctionDefinition::WindowUDF(function) => {
            bounds = None;
            match function.name() {
                "lag" | "lead" => {
                    round_default(params, result.data_type(), schema, state)?;
                    shift(function, params, result.data_type(), schema)?
                }
                _ => None,
            }
        }
    };
    let Some(mut evaluators) = evaluators else { return Ok(()) };
    if let Some(bounds) = bounds {
        let order = SortOptions::new(!params.order_by[0].asc, params.order_by[0].nulls_first);
        evaluators = window::with_computed_bounds(evaluators, &params.window_frame, order);
        params.args.extend(bounds);
    }
    *fun = WindowFunctionDefinition::WindowUDF(window::function(fun.name(), Arc::clone(result), evaluators));
    Ok(())
}

/// Keeps the sum of a row number and an offset from wrapping around.
fn limit_offsets(frame: &mut WindowFrame) {
    for bound in [&mut frame.start_bound, &mut frame.end_bound] {
        if let WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset) = bound
            && let ScalarValue::UInt64(Some(rows)) = offset
        {
            *rows = (*rows).min(u64::MAX / 2);
        }
    }
}

/// Whether rows only enter the frame, so that DataFusion can keep a running aggregate. If a RANGE ends before the current row,
/// it would not wait for the peers of a NULL key in the next batch.
fn is_running(window: &WindowFunctionParams, schema: &DFSchema) -> DfResult<bool> {
    let frame = &window.window_frame;
    let ends_early =
        frame.units == WindowFrameUnits::Range && matches!(frame.end_bound, WindowFrameBound::Preceding(_));
    Ok(frame.is_ever_expanding() && !(ends_early && window.order_by[0].expr.nullable(schema)?))
}

/// Also moves DISTINCT into the function, and FILTER into the arguments.
fn sliding(
    function: &Arc<AggregateUDF>,
    params: &mut WindowFunctionParams,
    schema: &DFSchema,
    state: &SessionState,
) -> DfResult<Evaluators> {
    let (arguments, distinct) = (params.args.clone(), std::mem::take(&mut params.distinct));
    let call = AggregateFunction::new_udf(
        Arc::clone(function),
        arguments,
        distinct,
        None,
        Vec::new(),
        params.null_treatment,
    );
    let call = Expr::AggregateFunction(call);
    let context = Default::default();
    let call =
        LoweredAggregateBuilder::new(&call, schema, schema.as_arrow(), state.execution_props(), &context)
            .build()?
            .aggregate;
    params.args.push(params.filter.take().map_or(lit(true), |condition| condition.is_true()));
    Ok(window::sliding(call))
}

/// Converts the default of `lag` or `lead` to an integer result as a cast does. DataFusion would truncate it.
fn round_default(
    params: &mut WindowFunctionParams,
    ty: &DataType,
    schema: &DFSchema,
    state: &SessionState,
) -> DfResult<()> {
    let Some(default) = params.args.get_mut(2).filter(|_| ty.is_integer()) else { return Ok(()) };
    let from = default.get_type(schema)?;
    let is_whole = |value: &ScalarValue| {
        value.cast_to(ty).and_then(|whole| whole.cast_to(&from)).is_ok_and(|whole| whole == *value)
    };
    if from.is_numeric() && !default.as_literal().is_some_and(is_whole) {
        let target = SqlType::from_arrow(ty).map_err(to_datafusion)?;
        *default = state.udf(CAST)?.call(vec![std::mem::take(default), lit(target.to_string())]);
    }
    Ok(())
}

/// Also fills in the optional arguments. Returns `None` for the calls of `lag` and `lead` that DataFusion gets right.
fn shift(
    function: &Arc<WindowUDF>,
    params: &mut WindowFunctionParams,
    ty: &DataType,
    schema: &DFSchema,
) -> DfResult<Option<Evaluators>> {
    let offset = params.args.get(1).cloned().unwrap_or(lit(1_i64)).unalias();
    let default = params.args.get(2).cloned().unwrap_or(lit(ScalarValue::Null)).unalias();
    let is_constant =
        offset.as_literal().is_some_and(|offset| !offset.is_null()) && default.as_literal().is_some();
    let is_valid = offset.get_type(schema).is_ok_and(|ty| ty.is_integer() || ty.is_null());
    if !is_valid || is_constant && params.null_treatment != Some(NullTreatment::IgnoreNulls) {
        return Ok(None);
    }
    let cast = |expr: Expr, ty| match expr.as_literal() {
        Some(value) => value.cast_to(ty).map(lit),
        None => expr.cast_to(ty, schema),
    };
    let offset = cast(offset, &DataType::Int64)?;
    let looks_back =
        function.name() == "lag" && matches!(offset.as_literal(), Some(ScalarValue::Int64(Some(1..))));
    params.args = vec![cast(params.args[0].clone(), ty)?, offset, cast(default, ty)?];
    Ok(Some(window::shift(Arc::clone(function), is_constant && looks_back)))
}
