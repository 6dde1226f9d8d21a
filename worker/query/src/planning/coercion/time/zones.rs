//! AT TIME ZONE. As in PostgreSQL, it turns an instant into the zone's local time, and a local time into an instant.

use datafusion::error::Result as DfResult;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::sql::sqlparser::ast;
use stevedore_compute::functions::dates::{AT_TIME_ZONE, FROM_ZONE, TO_ZONE};

use super::{Context, Kind};
use crate::planning::calls;

/// Replaces the operator with a call. DataFusion would plan it as a cast that cannot be told from those that it adds itself.
pub(in crate::planning::coercion) fn lower_at_time_zone(expr: &mut ast::Expr) {
    let ast::Expr::AtTimeZone { timestamp, time_zone } = expr else { return };
    let operands = [timestamp, time_zone]
        .map(|operand| std::mem::replace(&mut **operand, ast::Expr::value(ast::Value::Null)));
    *expr = calls::call(AT_TIME_ZONE, operands);
}

pub(super) fn at_time_zone(cx: &Context<'_>, call: ScalarFunction) -> DfResult<Expr> {
    match call.args.first().map(|time| (Kind::of(cx, time), time)) {
        None | Some((Kind::Null, _)) => Ok(Expr::ScalarFunction(call)),
        Some((Kind::Text | Kind::Date, _)) => cx.call(FROM_ZONE, call.args),
        Some((_, time)) => cx.call(if is_converted(time) { FROM_ZONE } else { TO_ZONE }, call.args),
    }
}

/// Whether a TIMESTAMP is computed from another zone's local time, as in `date_trunc('day', ts AT TIME ZONE 'Asia/Tokyo')`.
fn is_converted(time: &Expr) -> bool {
    match time {
        Expr::ScalarFunction(call) => match call.name() {
            // `ts AT TIME ZONE 'UTC' AT TIME ZONE zone` is the usual way to get the local time of a time that is stored in UTC.
            TO_ZONE => !call.args.last().is_some_and(is_utc),
            FROM_ZONE => false,
            "to_local_time" => true,
            _ => call.args.iter().any(is_converted),
        },
        Expr::BinaryExpr(binary) => is_converted(&binary.left),
        _ => false,
    }
}

fn is_utc(zone: &Expr) -> bool {
    zone.as_literal()
        .and_then(|name| name.try_as_str().flatten())
        .is_some_and(|name| name.eq_ignore_ascii_case("UTC"))
}
