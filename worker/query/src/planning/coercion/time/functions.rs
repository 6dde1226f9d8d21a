//! Makes those of DataFusion's functions that take a timestamp follow the session's zone.

use std::mem::take;

use arrow::datatypes::DataType;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, cast};
use stevedore_compute::functions::dates::{AT_TIME_ZONE, LOCAL_TIME, Operation, PARSE_TIME};

use super::arithmetic::number;
use super::{Context, Kind, apply, is_call_of, make_instant, nested, series, wrap, zones};

/// String functions that accept a timestamp and return or test part of its ISO 8601 form.
const OF_TEXT: &[&str] = &[
    "btrim",
    "ends_with",
    "left",
    "lpad",
    "ltrim",
    "regexp_like",
    "regexp_match",
    "regexp_replace",
    "replace",
    "right",
    "rpad",
    "rtrim",
    "split_part",
    "starts_with",
    "strpos",
    "substr_index",
    "translate",
];

/// The `array_` functions whose arguments need not share an element type.
const UNRELATED_ARGUMENTS: &[&str] = &["array_construct", "array_to_string"];

pub(super) fn rewrite(cx: &Context<'_>, mut call: ScalarFunction) -> DfResult<Expr> {
    match (call.func.name(), call.args.as_mut_slice()) {
        ("date_part", [Expr::Literal(part, _), time]) => {
            let part =
                part.try_as_str().flatten().unwrap_or_default().trim_matches(['\'', '"']).to_lowercase();
            match (part.as_str(), Kind::of(cx, time)) {
                // DataFusion counts from 0.
                ("isodow", _) => {
                    return Ok(cast(cx.call("to_day_of_week", vec![take(time)])?, DataType::Int32));
                }
                // DataFusion drops the fraction of a duration.
                ("epoch", Kind::Duration) => wrap(cx, Operation::Comparable, time)?,
                ("epoch", _) => make_instant(cx, time)?,
                (_, Kind::Text | Kind::Timestamp) => make_local(cx, time)?,
                _ => {}
            }
        }
        ("date_bin", [_, times @ ..])
            if matches!(times.len(), 1 | 2) && times.iter().all(|time| is_time(cx, time)) =>
        {
            times.iter_mut().try_for_each(|time| make_instant(cx, time))?;
            return apply(cx, Operation::Bin, call.args);
        }
        ("current_time", []) => {
            return cx.call("to_time", vec![cx.call(LOCAL_TIME, vec![cx.call("now", Vec::new())?])?]);
        }
        ("to_time", [time, patterns @ ..]) => match Kind::of(cx, time) {
            Kind::Timestamp if !is_call_of(time, PARSE_TIME) => make_local(cx, time)?,
            Kind::Text if !patterns.is_empty() => {
                call.args = vec![cx.call(PARSE_TIME, take(&mut call.args))?]
            }
            _ => {}
        },
        ("range" | "generate_series", [start, _, step])
            if Kind::of(cx, step) == Kind::Interval && !is_call_of(start, LOCAL_TIME) =>
        {
            return series::of_array(cx, call);
        }
        (name, args @ [_, _, ..]) if name.starts_with("array_") && !UNRELATED_ARGUMENTS.contains(&name) => {
            nested::unify(cx, &mut Vec::from_iter(args))?
        }
        (AT_TIME_ZONE, _) => return zones::at_time_zone(cx, call),
        (name, [time, ..])
            if !cx.is_utc && OF_TEXT.contains(&name) && Kind::of(cx, time) == Kind::Timestamp =>
        {
            wrap(cx, Operation::IsoText, time)?;
        }
        (_, [count]) if matches!(Operation::of_function(&call.func), Some(Operation::Count(..))) => {
            *count = number(cx, take(count))?;
        }
        // Parameters get their values after the first run.
        (_, [_, times @ ..]) if Operation::of_function(&call.func) == Some(Operation::Bin) => {
            times.iter_mut().try_for_each(|time| make_instant(cx, time))?;
        }
        _ => {}
    }
    Ok(Expr::ScalarFunction(call))
}

fn is_time(cx: &Context<'_>, expr: &Expr) -> bool {
    matches!(Kind::of(cx, expr), Kind::Date | Kind::Timestamp | Kind::Text | Kind::Null)
}

/// Passes the local time as if it were UTC. UTC needs no conversion, so filters on date parts can still be pushed down.
pub(super) fn make_local(cx: &Context<'_>, time: &mut Expr) -> DfResult<()> {
    make_instant(cx, time)?;
    if cx.is_utc || is_call_of(time, LOCAL_TIME) { Ok(()) } else { cx.wrap(LOCAL_TIME, time) }
}
