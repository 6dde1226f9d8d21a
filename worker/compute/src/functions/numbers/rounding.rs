//! `round` and `truncate` on the decimal digits of a number. A float has the digits that it displays as, so truncating 0.29 to
//! two digits leaves it unchanged.
//!
//! The arguments are the number, the digits to keep, and the maximum scale of a DECIMAL result as a string literal.

use std::sync::Arc;

use arrow::array::{ArrayRef, Decimal128Array};
use arrow::datatypes::{Decimal128Type, Float64Type, Int64Type, UInt64Type};
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

use super::decimals::{Digits, MAX_DIGITS, Rounding, shifted};
use crate::functions::call::Call;
use crate::functions::checked::within_precision;
use crate::functions::definition::{Definition, Inputs, Kind};

pub const ROUND: &str = "__round";
pub const TRUNCATE: &str = "__truncate";
/// From this magnitude on, a DOUBLE has no fraction.
const WHOLE_DOUBLES: f64 = (1u64 << 52) as f64;

pub(super) fn definitions() -> [Definition; 2] {
    [(ROUND, Rounding::HalfAwayFromZero), (TRUNCATE, Rounding::TowardZero)].map(|(name, rounding)| {
        Definition::new(name, &[Kind::Any, Kind::Int, Kind::Text], result_type, move |call| {
            match call.returns {
                SqlType::Int64 => call.values::<Int64Type>(integers(call, rounding)?),
                SqlType::UInt64 => call.values::<UInt64Type>(integers(call, rounding)?),
                SqlType::Decimal(_, scale) => decimals(call, *scale, rounding),
                _ => floats(call, rounding),
            }
        })
    })
}

/// A DOUBLE holds every integer of up to 32 bits.
fn result_type(inputs: &Inputs<'_>) -> Result<SqlType> {
    Ok(match inputs.ty(0) {
        SqlType::Decimal(precision, scale) => {
            let precision = (precision + u8::from(inputs.name() == ROUND)).min(MAX_DIGITS as u8);
            SqlType::Decimal(precision, inputs.literal(2, "scale")?.parse().unwrap_or(*scale).min(*scale))
        }
        ty @ (SqlType::Int64 | SqlType::UInt64 | SqlType::Float32) => ty.clone(),
        _ => SqlType::Float64,
    })
}

/// Keeps `digits` fractional digits of an unscaled value, and changes its scale from `from` to `to`.
fn rounded(value: i128, (from, to): (i32, i32), digits: i64, rounding: Rounding) -> Option<i128> {
    let digits = digits.clamp(-i64::from(MAX_DIGITS), to.into()) as i32;
    match rounding.divide(value, digits - from, 1).ok()? {
        0 => Some(0),
        kept => shifted(kept, to.abs_diff(digits)),
    }
}

fn integers<'a, T: TryFrom<i128>>(
    call: &'a Call<'_>,
    rounding: Rounding,
) -> Result<impl Fn(usize) -> Result<Option<T>> + 'a> {
    let (values, digits) = (call.argument_as(0, &SqlType::Decimal(20, 0))?, call.int(1)?);
    Ok(move |row| {
        let value = values.column::<Decimal128Type>()?.at(row);
        let result = rounded(value, (0, 0), digits.at(row), rounding).and_then(|value| value.try_into().ok());
        result
            .map(Some)
            .ok_or_else(|| super::out_of_range(format!("round({value}, {})", digits.at(row)), call))
    })
}

fn decimals(call: &Call<'_>, scale: u8, rounding: Rounding) -> Result<ArrayRef> {
    let from = Digits::of(call.raw(0)?.1.data_type()).unwrap_or_default();
    let (values, digits) = (call.argument_as(0, &from.to_type())?, call.int(1)?);
    let (values, scales) = (values.column::<Decimal128Type>()?, (from.scale as i32, scale.into()));
    let result = (0..call.rows()).map(|row| rounded(values.get(row)?, scales, digits.get(row)?, rounding));
    within_precision(Arc::new(result.collect::<Decimal128Array>().with_data_type(call.returns.to_arrow())))
        .map_err(|_| super::out_of_range("a rounded number", call))
}

fn floats(call: &Call<'_>, rounding: Rounding) -> Result<ArrayRef> {
    let (values, digits) = (call.argument_as(0, &SqlType::Float64)?, call.int(1)?);
    let (values, is_float32) = (values.column::<Float64Type>()?, *call.returns == SqlType::Float32);
    call.values::<Float64Type>(|row| {
        Ok(Some(rounded_float(values.at(row), digits.at(row), rounding, is_float32)))
    })
}

fn rounded_float(value: f64, digits: i64, rounding: Rounding, is_float32: bool) -> f64 {
    let (size, factor) = (value.abs(), 10f64.powi(digits.unsigned_abs().min(f64::MAX_10_EXP as u64) as i32));
    let nearest = if digits < 0 { size / factor } else { size * factor }.round();
    if nearest >= WHOLE_DOUBLES {
        return value;
    }
    // Scaling the value can carry it across a boundary, so the boundary is scaled back for the comparison.
    let unscaled = |units: f64| {
        let number = if digits < 0 { units * factor } else { units / factor };
        if is_float32 { f64::from(number as f32) } else { number }
    };
    let below = if unscaled(nearest) > size { nearest - 1.0 } else { nearest };
    let rounds_up =
        rounding == Rounding::HalfAwayFromZero && size > unscaled(below) && size >= unscaled(below + 0.5);
    unscaled(below + f64::from(rounds_up)).copysign(value)
}
