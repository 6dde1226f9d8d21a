//! Keys for comparing strings with numbers. Both sides become BINARY values that are ordered like the numbers, so that a join
//! can still hash them. No numeric type would do, because a string can have any number of digits, or be no number at all.
//!
//! The arguments are the value and a flag, which is 1 to round the value to a DOUBLE first.

use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryBuilder};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::functions::call::Call;
use crate::functions::definition::{Definition, Kind};

/// Fails for a string that is not a number.
pub const ORDERING_KEY: &str = "__number_ordering_key";
/// A string that is not a number gets a key that no number has.
pub const EQUALITY_KEY: &str = "__number_equality_key";

pub(super) fn definitions() -> [Definition; 2] {
    let ordering =
        Definition::new(ORDERING_KEY, &[Kind::Text, Kind::Int], |_| Ok(SqlType::Binary), keys).implicit();
    [ordering.lenient(EQUALITY_KEY, &[]), ordering]
}

fn keys(call: &Call<'_>) -> Result<ArrayRef> {
    let texts = call.text(0)?;
    let write = if call.int(1)?.get(0) == Some(1) { write_double } else { write_exact };
    let (mut keys, mut key) = (BinaryBuilder::with_capacity(call.rows(), call.rows() * 16), Vec::new());
    for row in 0..call.rows() {
        let text = texts.get(row);
        key.clear();
        if let Some(text) = text
            && write(text.trim_ascii(), &mut key).is_none()
            && !call.lenient
        {
            let error = Error::invalid(format!("invalid value '{text:.100}' for a comparison with a number"));
            call.fail(row, error.hint("use try_to_double to treat such values as NULL"))?;
        }
        keys.append_option(text.map(|_| &key));
    }
    Ok(Arc::new(keys.finish()))
}

fn write_double(text: &str, key: &mut Vec<u8>) -> Option<()> {
    let number: f64 = text.parse().ok()?;
    let bits = match number {
        _ if number.is_nan() => u64::MAX,
        _ if number < 0.0 => !number.to_bits(),
        _ => number.to_bits() | 1 << 63,
    };
    key.extend(bits.to_be_bytes());
    Some(())
}

/// Writes the position of the first significant digit, then the significant digits. A negative number has all bits inverted.
fn write_exact(text: &str, key: &mut Vec<u8>) -> Option<()> {
    const ZERO: u8 = 0x80;
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let (digits, exponent) = (whole.bytes().chain(fraction.bytes()), exponent.parse::<i32>().ok()?);
    if whole.len() + fraction.len() == 0 || !digits.clone().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let Some(leading_zeros) = digits.clone().position(|digit| digit != b'0') else {
        key.push(ZERO);
        return Some(());
    };
    let position = exponent.checked_add(whole.len() as i32 - leading_zeros as i32)?;
    key.push(ZERO + 1);
    key.extend((position ^ i32::MIN).to_be_bytes());
    key.extend(digits.skip(leading_zeros));
    while key.pop_if(|digit| *digit == b'0').is_some() {}
    if text.starts_with('-') {
        // The terminator makes -1 greater than -1.5.
        key.push(0);
        key.iter_mut().for_each(|byte| *byte = !*byte);
    }
    Some(())
}
