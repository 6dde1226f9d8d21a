//! Applies the session's time zone.

use arrow::datatypes::DataType;
use datafusion::common::ExprSchema;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, ExprSchemable};
use stevedore_compute::functions::LOCAL_TIME;

use super::{Context, Role};

pub(super) fn unify(_: &Context<'_>, _: Role, _: &mut [&mut Expr]) -> DfResult<()> {
    Ok(())
}

pub(super) fn rewrite(cx: &Context<'_>, mut expr: Expr) -> DfResult<Expr> {
    // `EXTRACT(HOUR FROM t)` uses local time. UTC needs no conversion, so filters on date parts can still be pushed down.
    if let Expr::ScalarFunction(ScalarFunction { func, args }) = &mut expr
        && !cx.is_utc
        && func.name() == "date_part"
        && is_local_part(args, cx.schema)
        && let Some(moment) = args.last_mut()
    {
        cx.wrap(LOCAL_TIME, moment)?;
    }
    Ok(expr)
}

/// Whether the requested `date_part` depends on the time zone.
fn is_local_part(args: &[Expr], schema: &dyn ExprSchema) -> bool {
    let [part, moment] = args else { return false };
    let is_epoch = matches!(part, Expr::Literal(part, _)
        if part.try_as_str().flatten().is_some_and(|part| part.eq_ignore_ascii_case("epoch")));
    let is_done =
        matches!(moment, Expr::ScalarFunction(ScalarFunction { func, .. }) if func.name() == LOCAL_TIME);
    let is_instant = || {
        let field = moment.to_field(schema);
        field.is_ok_and(|(_, field)| matches!(field.data_type(), DataType::Timestamp(..)))
    };
    !is_epoch && !is_done && is_instant()
}
