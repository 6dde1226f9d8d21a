//! Numeric functions, and the conversions that the planner inserts around numbers.

pub mod decimals;
pub mod keys;
pub mod powers;
pub mod rounding;

use arrow::array::ArrayRef;
use arrow::datatypes::{Decimal128Type, Float64Type};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

pub use super::arithmetic::FLOOR_DIV;
use super::call::Call;
pub use super::checked::ROUNDED_SCALE;
use super::definition::{Definition, Inputs, Kind};

/// Converts a string operand of arithmetic to a DOUBLE, and fails if that would change an integer.
pub const NUMBER: &str = "__number";
/// Converts a number to the nearest DOUBLE, and fails if that would change an integer.
pub const AS_DOUBLE: &str = "__as_double";
/// Casts literals such as `0.1` to the DECIMAL type in its second argument. The planner tells it apart from a user's cast.
pub const AS_WRITTEN: &str = "__as_written";
/// The number of digits that a DOUBLE always represents exactly.
const EXACT_DIGITS: usize = 15;

pub(super) fn definitions() -> Vec<Definition> {
    let double = |_: &Inputs<'_>| Ok(SqlType::Float64);
    let named_type = |inputs: &Inputs<'_>| SqlType::parse(inputs.literal(1, "type")?);
    let mut all = vec![
        Definition::new(NUMBER, &[Kind::Text], double, number),
        Definition::new(AS_DOUBLE, &[Kind::Any], double, as_double).implicit(),
        Definition::new(AS_WRITTEN, &[Kind::Any, Kind::Text], named_type, |call| {
            Ok(call.argument_as(0, call.returns)?.array)
        })
        .implicit(),
    ];
    all.extend(keys::definitions().into_iter().chain(powers::definitions()).chain(rounding::definitions()));
    all
}

fn number(call: &Call<'_>) -> Result<ArrayRef> {
    let texts = call.text(0)?;
    let numbers = call.argument_as(0, &SqlType::Float64)?;
    let numbers = numbers.column::<Float64Type>()?;
    call.values::<Float64Type>(|row| {
        let (text, number) = (texts.at(row).trim(), numbers.at(row));
        if is_changed(text, number) {
            let error = call.wrong(text, "it has more digits than a DOUBLE");
            return Err(error.hint("cast it, as in $1::BIGINT or $1::DECIMAL(38, 0)"));
        }
        Ok(Some(number))
    })
}

fn as_double(call: &Call<'_>) -> Result<ArrayRef> {
    let converted = call.argument_as(0, &SqlType::Float64)?;
    let doubles = converted.column::<Float64Type>()?;
    let is_small = |row| doubles.get(row).is_none_or(|double| double.abs() < 1e15);
    if !call.raw(0)?.1.data_type().is_integer() || (0..call.rows()).all(is_small) {
        return Ok(converted.array);
    }
    let integers = call.argument_as(0, &SqlType::Decimal(20, 0))?;
    let integers = integers.column::<Decimal128Type>()?;
    call.values::<Float64Type>(|row| match (integers.at(row), doubles.at(row)) {
        (integer, double) if integer == double as i128 => Ok(Some(double)),
        (integer, _) => {
            Err(Error::invalid(format!("{integer} has more digits than the DOUBLE that it is combined with"))
                .hint("cast it to DECIMAL(20, 0) to keep them, or to DOUBLE to round it"))
        }
    })
}

fn out_of_range(what: impl std::fmt::Display, call: &Call<'_>) -> Error {
    Error::invalid(format!("{what} is out of range for {}", call.returns)).hint("cast the argument to DOUBLE")
}

/// Whether the conversion of an integer lost digits.
fn is_changed(text: &str, number: f64) -> bool {
    text.len() > EXACT_DIGITS && text.parse::<i128>().is_ok_and(|exact| number as i128 != exact)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_numbers_that_lose_digits_are_changed() {
        for (text, changed) in [
            ("9007199254740992", false),
            ("9007199254740993", true),
            ("-9007199254740993", true),
            ("12", false),
            ("0.1000000000000000000001", false),
            ("1e300", false),
        ] {
            assert_eq!(is_changed(text, text.parse().unwrap_or_default()), changed, "{text}");
        }
    }
}
