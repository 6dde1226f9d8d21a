//! `power` and `log`. DataFusion's drop digits of decimals, and simplify `power(x, 0)` and `log(x, x)` to 1 even if x is NULL.

use std::sync::Arc;

use arrow::array::{ArrayRef, Decimal128Array};
use arrow::datatypes::{Decimal128Type, Float64Type};
use stevedore_decode::parse::decimal::power_of_ten;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::decimals::{Digits, MAX_DIGITS};
use crate::functions::call::Call;
use crate::functions::definition::{Definition, Inputs, Kind};

/// The exact power of a DECIMAL. The exponent is a string literal or, if the base has no fraction, any integer.
pub const DECIMAL_POWER: &str = "__decimal_power";

pub(super) fn definitions() -> [Definition; 3] {
    let double = |_: &Inputs<'_>| Ok(SqlType::Float64);
    [
        Definition::new("power", &[Kind::Float, Kind::Float], double, |call| {
            let (base, exponent) = (call.float(0)?, call.float(1)?);
            call.values::<Float64Type>(|row| Ok(Some(base.at(row).powf(exponent.at(row)))))
        })
        .or(&["pow"]),
        Definition::new("log", &[Kind::Float, Kind::Float], double, |call| {
            let (first, value) = (call.float(0)?, call.float(call.count() - 1)?);
            let base = |row| if call.count() == 1 { 10.0 } else { first.at(row) };
            call.values::<Float64Type>(|row| Ok(Some(logarithm(base(row), value.at(row)))))
        })
        .optional(1),
        Definition::new(DECIMAL_POWER, &[Kind::Any, Kind::Int], power_type, decimal_power),
    ]
}

/// The logarithm of a power of the base is an integer, which a quotient of logarithms can miss.
fn logarithm(base: f64, value: f64) -> f64 {
    let exponent = value.log(base);
    if base.powf(exponent.round()) == value { exponent.round() } else { exponent }
}

fn power_type(inputs: &Inputs<'_>) -> Result<SqlType> {
    let Digits { whole, scale } = Digits::of(&inputs.ty(0).to_arrow()).unwrap_or_default();
    let exponent =
        inputs.literal(1, "exponent").ok().and_then(|text| text.parse().ok()).unwrap_or(MAX_DIGITS);
    let digits = Digits { whole: whole.saturating_mul(exponent), scale: scale.saturating_mul(exponent) };
    if digits.scale > MAX_DIGITS {
        return Err(not_exact());
    }
    Ok(digits.to_type())
}

fn not_exact() -> Error {
    Error::invalid("this power of a DECIMAL has no exact result").hint("cast the base to DOUBLE")
}

fn decimal_power(call: &Call<'_>) -> Result<ArrayRef> {
    let digits = Digits::of(call.raw(0)?.1.data_type()).ok_or_else(not_exact)?;
    let (bases, exponents) = (call.argument_as(0, &digits.to_type())?, call.int(1)?);
    let bases = bases.column::<Decimal128Type>()?;
    let power = |(base, exponent): (i128, i64)| {
        base.checked_pow(exponent.try_into().map_err(|_| not_exact())?)
            .filter(|power| power.unsigned_abs() < power_of_ten(MAX_DIGITS).unsigned_abs())
            .ok_or_else(|| super::out_of_range("the power", call))
    };
    let powers = (0..call.rows()).map(|row| bases.get(row).zip(exponents.get(row)).map(power).transpose());
    Ok(Arc::new(powers.collect::<Result<Decimal128Array>>()?.with_data_type(call.returns.to_arrow())))
}
