//! `__number` converts a string operand of arithmetic to a DOUBLE, and fails if that would change the number.

use arrow::datatypes::Float64Type;
use stevedore_types::sql_type::SqlType;

use super::definition::{Definition, Kind};

/// The name of the function that converts a string operand of an arithmetic operator.
pub const NUMBER: &str = "__number";
/// The number of integer digits that a DOUBLE always represents exactly.
const EXACT_DIGITS: usize = 15;

pub(super) fn definitions() -> Vec<Definition> {
    vec![Definition::new(
        NUMBER,
        &[Kind::Text],
        |_| Ok(SqlType::Float64),
        |call| {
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
        },
    )]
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
