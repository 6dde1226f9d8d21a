//! `range` and `generate_series` of dates and timestamps, as arrays and as tables.
//!
//! DataFusion counts in UTC. Steps of days or months are therefore taken in local time, and the results converted to instants.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::catalog::{TableFunctionArgs, TableFunctionImpl, TableProvider};
use datafusion::common::{ScalarValue, plan_datafusion_err};
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::error::Result as DfResult;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, cast, col, lit};
use stevedore_compute::error::to_datafusion;
use stevedore_compute::functions::dates::Operation;
use stevedore_decode::cast::temporal::{MICROS_PER_DAY, local_to_utc, utc_to_local};
use stevedore_decode::parse::datetime::Zone;

use super::arithmetic::has_time;
use super::functions::make_local;
use super::{Context, Kind, apply, make_instant};

/// `range` or `generate_series` with an interval as the step.
pub(super) fn of_array(cx: &Context<'_>, mut call: ScalarFunction) -> DfResult<Expr> {
    let [bounds @ .., step] = call.args.as_mut_slice() else { return Ok(Expr::ScalarFunction(call)) };
    if bounds.iter().any(|bound| Kind::of(cx, bound) == Kind::Null) {
        return Ok(Expr::ScalarFunction(call));
    }
    let has_time = has_time(cx, step);
    if !has_time && bounds.iter().all(|bound| Kind::of(cx, bound) != Kind::Timestamp) {
        return date_series(cx, call);
    }
    let has_days = match step.as_literal() {
        Some(ScalarValue::IntervalMonthDayNano(Some(step))) => (step.months, step.days) != (0, 0),
        _ => !has_time,
    };
    if cx.is_utc || !has_days {
        bounds.iter_mut().try_for_each(|bound| make_instant(cx, bound))?;
        return Ok(Expr::ScalarFunction(call));
    }
    bounds.iter_mut().try_for_each(|bound| make_local(cx, bound))?;
    apply(cx, Operation::FromLocalTimes, vec![Expr::ScalarFunction(call)])
}

/// DataFusion's `range` ends a whole step before its bound, and so omits the last date unless the steps fit exactly.
fn date_series(cx: &Context<'_>, call: ScalarFunction) -> DfResult<Expr> {
    let ("range", [_, end, _]) = (call.name(), call.args.as_slice()) else {
        return Ok(Expr::ScalarFunction(call));
    };
    let end = cast(end.clone(), DataType::Date32);
    cx.call("array_remove", vec![cx.call("generate_series", call.args)?, end])
}

/// Makes the session's table functions follow its zone.
pub(crate) fn with_series_tables(mut state: SessionState, timezone: &str) -> SessionState {
    for name in ["range", "generate_series"] {
        if let Some(inner) = state.table_functions().get(name).map(|table| Arc::clone(table.function())) {
            state.register_udtf(name, Arc::new(SeriesTable { inner, timezone: timezone.to_owned() }));
        }
    }
    state
}

#[derive(Debug)]
struct SeriesTable {
    inner: Arc<dyn TableFunctionImpl>,
    timezone: String,
}

impl TableFunctionImpl for SeriesTable {
    fn call_with_args(&self, args: TableFunctionArgs<'_, '_>) -> DfResult<Arc<dyn TableProvider>> {
        let [start, end, step @ Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(interval)), _)] =
            args.exprs()
        else {
            return self.inner.call_with_args(args);
        };
        let session = Zone::parse(&self.timezone).map_err(to_datafusion)?;
        let clock = if (interval.months, interval.days) == (0, 0) { Zone::Utc } else { session };
        let bounds = [bound(start, session, clock)?, bound(end, session, clock)?, step.clone()];
        let times = self.inner.call_with_args(TableFunctionArgs::new(&bounds, args.session()))?;
        let instants = Operation::FromLocalTime.function(clock).call(vec![col("value")]).alias("value");
        let plan =
            LogicalPlanBuilder::scan("series", provider_as_source(times), None)?.project([instants])?;
        Ok(Arc::new(ViewTable::new(plan.build()?, None)))
    }
}

/// Converts a bound to the local time of `clock`, in the nanoseconds that DataFusion requires.
fn bound(time: &Expr, session: Zone, clock: Zone) -> DfResult<Expr> {
    let micros = match time.as_literal() {
        Some(ScalarValue::TimestampMicrosecond(Some(instant), _)) => Some(utc_to_local(*instant, clock)),
        Some(ScalarValue::Date32(Some(date))) => {
            let midnight = i64::from(*date).saturating_mul(MICROS_PER_DAY);
            if clock == session { Some(midnight) } else { local_to_utc(midnight, session) }
        }
        Some(value) if value.is_null() => return Ok(lit(ScalarValue::TimestampNanosecond(None, None))),
        _ => return Ok(time.clone()),
    };
    let nanos = micros.and_then(|micros| micros.checked_mul(1000));
    let nanos = nanos.ok_or_else(|| {
        plan_datafusion_err!("a series of timestamps must be within the years 1678 to 2261")
    })?;
    Ok(lit(ScalarValue::TimestampNanosecond(Some(nanos), None)))
}
