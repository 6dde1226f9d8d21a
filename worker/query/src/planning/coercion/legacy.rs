//! The typing rules of 0.3.0, for the SQL that it stored. A type shows in strings and hashes, so equal numbers are not enough.

use std::mem::take;

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, cast, lit};
use stevedore_compute::functions::dates::TO_ZONE;

use super::Context;

/// Casts the arguments of a call as 0.3.0 did.
pub(super) fn cast_arguments(cx: &Context<'_>, expr: &mut Expr) {
    let call = match expr {
        Expr::Alias(alias) => return cast_arguments(cx, &mut alias.expr),
        Expr::ScalarFunction(call) => call,
        _ => return,
    };
    let types: Vec<DataType> = call.args.iter().map_while(|argument| cx.type_of(argument)).collect();
    let has_text = types.iter().any(DataType::is_string);
    let has_decimal = types.iter().any(|ty| matches!(ty, DataType::Decimal128(..)));
    for (index, (argument, ty)) in call.args.iter_mut().zip(types).enumerate() {
        let old_type = match (call.func.name(), ty) {
            ("nvl" | "trunc", DataType::Decimal128(..)) if !has_text => DataType::Float64,
            ("nvl", DataType::Date32 | DataType::Timestamp(..)) => DataType::Utf8,
            ("ceil" | "floor" | "round" | "trunc", DataType::Int64 | DataType::UInt64) if index == 0 => {
                DataType::Float64
            }
            ("coalesce", DataType::Float64) if has_decimal => DataType::Decimal128(30, 15),
            _ => continue,
        };
        *argument = cast(take(argument), old_type);
    }
}

/// The AT TIME ZONE of 0.3.0 returns nanoseconds with a zone, a type that no column or parameter has. Three functions used that
/// zone, and all others the instant.
pub(super) fn apply_zone_of_type(cx: &Context<'_>, call: &mut ScalarFunction) -> DfResult<()> {
    if !cx.has_legacy_zones {
        return Ok(());
    }
    let time = match (call.func.name(), call.args.as_mut_slice()) {
        ("date_part", [Expr::Literal(part, _), time])
            if cx.is_utc && !part.to_string().to_lowercase().contains("epoch") =>
        {
            time
        }
        ("to_local_time" | "to_time", [time]) => time,
        _ => return Ok(()),
    };
    if let Some(DataType::Timestamp(TimeUnit::Nanosecond, Some(zone))) = cx.type_of(time)
        && !matches!(&*zone, "UTC" | "+00:00")
    {
        *time = cx.call(TO_ZONE, vec![take(time), lit(&*zone)])?;
    }
    Ok(())
}
