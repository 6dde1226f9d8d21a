//! The offsets of RANGE frames.
//!
//! DataFusion converts an offset to the type of the sort key, and adds the two in that type. That rounds the offset, wraps around
//! at the ends of the type, and reads a number beside a date as months.

use std::sync::Arc;

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, IntervalUnit};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, DFSchemaRef, ScalarValue};
use datafusion::error::Result as DfResult;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::expr::WindowFunctionParams;
use datafusion::logical_expr::{
    EmptyRelation, Expr, ExprSchemable, LogicalPlan, Projection, WindowFrame, WindowFrameBound,
    WindowFrameUnits, lit,
};
use datafusion::optimizer::AnalyzerRule;
use stevedore_compute::error::to_datafusion;
use stevedore_compute::functions::dates::Operation;
use stevedore_decode::parse::datetime::Zone;
use stevedore_types::Error;

use crate::planning::rewriting::rewrite_expressions;

/// Marks a session whose days need not have 24 hours.
#[derive(Debug)]
pub(super) struct LocalDays;

/// Parses the offsets, which DataFusion keeps as text until its type coercion.
#[derive(Debug)]
pub(super) struct RangeOffsets;

impl AnalyzerRule for RangeOffsets {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> DfResult<LogicalPlan> {
        let analyzed = plan.transform_up_with_subqueries(|node| {
            let LogicalPlan::Window(window) = &node else { return Ok(Transformed::no(node)) };
            let schema = Arc::clone(window.input.schema());
            rewrite_expressions(node, &|call| call.transform_up(|expr| parse_offsets(expr, &schema)))
        });
        analyzed.data()
    }

    fn name(&self) -> &str {
        "range_offsets"
    }
}

fn offset_of(bound: &WindowFrameBound) -> Option<&ScalarValue> {
    match bound {
        WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset) if !offset.is_null() => {
            Some(offset)
        }
        _ => None,
    }
}

/// The offsets of a RANGE frame. If there are any, the window has exactly one sort key.
fn offsets(frame: &WindowFrame) -> impl Iterator<Item = &ScalarValue> {
    let bounds = [&frame.start_bound, &frame.end_bound].into_iter();
    bounds.filter(|_| frame.units == WindowFrameUnits::Range).filter_map(offset_of)
}

fn parse_offsets(mut expr: Expr, schema: &DFSchema) -> DfResult<Transformed<Expr>> {
    let Expr::WindowFunction(call) = &mut expr else { return Ok(Transformed::no(expr)) };
    let WindowFunctionParams { window_frame: frame, order_by, .. } = &mut call.params;
    let (WindowFrameUnits::Range, Some(key)) = (frame.units, order_by.first()) else {
        return Ok(Transformed::no(expr));
    };
    let key = key.expr.get_type(schema)?;
    let is_time = matches!(key, DataType::Date32 | DataType::Timestamp(..));
    if !is_time && !key.is_numeric() && !key.is_null() {
        if offsets(frame).next().is_some() {
            let error =
                Error::invalid("RANGE with an offset must be ordered by a number, a date or a timestamp");
            return Err(to_datafusion(error.hint("cast the ORDER BY key, or write ROWS")));
        }
        // Without offsets, this means the same, and DataFusion accepts it for every type.
        frame.units = WindowFrameUnits::Groups;
    }
    let texts: Vec<&str> = offsets(frame).filter_map(|offset| offset.try_as_str().flatten()).collect();
    let number = number_type(&key, &texts);
    for bound in [&mut frame.start_bound, &mut frame.end_bound] {
        if let WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset) = bound
            && let ScalarValue::Utf8(Some(text)) = offset
        {
            if text.trim_start().starts_with('-') {
                let error = Error::invalid(format!("the frame offset '{text}' is negative"));
                return Err(to_datafusion(error.hint("swap PRECEDING and FOLLOWING instead")));
            }
            *offset = if is_time { parse_interval(text, &key)? } else { offset.cast_to(&number)? };
        }
    }
    Ok(Transformed::yes(expr))
}

/// A type that holds a numeric key, its offsets and their sums.
fn number_type(key: &DataType, offsets: &[&str]) -> DataType {
    let is_narrow = key.is_integer() && key.primitive_width() < Some(size_of::<i64>());
    let scale = match key {
        _ if is_narrow && offsets.iter().all(|text| text.parse::<u32>().is_ok()) => return DataType::Int64,
        _ if key.is_integer() => 0,
        DataType::Decimal128(_, scale) => *scale,
        _ => return key.clone(),
    };
    let fractions = offsets.iter().filter_map(|text| text.split_once('.'));
    let scales = fractions.map(|(_, digits)| i8::try_from(digits.len()).unwrap_or(i8::MAX));
    DataType::Decimal128(DECIMAL128_MAX_PRECISION, scales.fold(scale, i8::max))
}

fn parse_interval(text: &str, key: &DataType) -> DfResult<ScalarValue> {
    let text = match text.trim().parse::<f64>() {
        Ok(number) if *key == DataType::Date32 || number == 0.0 => format!("{text} days"),
        Ok(_) => {
            let error = Error::invalid(format!("the offset {text} of a RANGE over timestamps has no unit"));
            return Err(to_datafusion(error.hint(format!("write an interval, such as INTERVAL {text} DAY"))));
        }
        Err(_) => text.to_owned(),
    };
    ScalarValue::try_from_string(text, &DataType::Interval(IntervalUnit::MonthDayNano))
}

/// Casts the sort key to the type in which the offsets are added.
pub(super) fn widen_key(window: &mut WindowFunctionParams, schema: &DFSchema) -> DfResult<()> {
    let Some(offset) = offsets(&window.window_frame).next() else { return Ok(()) };
    let key = &mut window.order_by[0].expr;
    *key = match key.get_type(schema)? {
        // Arrow's cast would also multiply the arbitrary values behind NULLs, and overflow.
        DataType::Date32 => Operation::Midnight.function(Zone::Utc).call(vec![std::mem::take(key)]),
        ty if ty.is_numeric() => std::mem::take(key).cast_to(&offset.data_type(), schema)?,
        _ => return Ok(()),
    };
    Ok(())
}

/// For a frame of months or local days over timestamps, returns the sort key and the first and last key of the frame.
pub(super) fn calendar_bounds(
    window: &WindowFunctionParams,
    schema: &DFSchemaRef,
    state: &SessionState,
) -> DfResult<Option<[Expr; 3]>> {
    let has_local_days = state.config().get_extension::<LocalDays>().is_some();
    let follows_calendar = offsets(&window.window_frame).any(|offset| {
        matches!(offset, ScalarValue::IntervalMonthDayNano(Some(offset)) if offset.months != 0 || has_local_days && offset.days != 0)
    });
    let Some(key) = window.order_by.first().filter(|_| follows_calendar) else { return Ok(None) };
    let ty @ DataType::Timestamp(..) = key.expr.get_type(schema)? else { return Ok(None) };
    let key_at = |bound: &WindowFrameBound| {
        let Some(offset) = offset_of(bound) else { return Ok(key.expr.clone()) };
        let is_later = matches!(bound, WindowFrameBound::Following(_)) == key.asc;
        let (key, offset) = (key.expr.clone(), lit(offset.clone()));
        analyzed(if is_later { key + offset } else { key - offset }, schema, state)?.cast_to(&ty, schema)
    };
    Ok(Some([
        key.expr.clone(),
        key_at(&window.window_frame.start_bound)?,
        key_at(&window.window_frame.end_bound)?,
    ]))
}

/// Gives an expression the meaning that it would have in a select list.
fn analyzed(expr: Expr, schema: &DFSchemaRef, state: &SessionState) -> DfResult<Expr> {
    let input =
        LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema: Arc::clone(schema) });
    let plan = LogicalPlan::Projection(Projection::try_new(vec![expr], Arc::new(input))?);
    let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})?;
    Ok(plan.expressions().remove(0).unalias())
}
