//! Validates Hive 0.11 and 0.12 decimals, in which each value has its own scale.
//!
//! The library converts them all to one scale, and would silently truncate digits or overflow. So we first check that each
//! value fits.

use std::io::{BufRead, BufReader, Read};

use super::footer::{OLD_PRECISION, OLD_SCALE};
use super::integers::each_signed;

/// Checks a column, given its stream of unbounded integers and its stream of scales.
///
/// # Errors
/// A value does not fit. The error names it.
pub(super) fn check(values: impl Read, scales: &[u8], version_2: bool) -> Result<(), String> {
    let mut values = BufReader::new(values);
    let mut wrong = None;
    each_signed(scales, version_2, &mut |scale| {
        // Leave missing or damaged data for the library to report.
        let value = number(&mut values)?;
        if value.is_none_or(|value| !fits(value, scale)) {
            let shown = value.map_or_else(
                || "with more than 38 digits".to_owned(),
                |value| format!("{value}e{}", scale.saturating_neg()),
            );
            wrong = Some(format!(
                "has a decimal {shown}; Hive 0.11 and 0.12 decimals must fit DECIMAL({OLD_PRECISION}, \
                 {OLD_SCALE})"
            ));
            return None;
        }
        Some(())
    });
    wrong.map_or(Ok(()), Err)
}

/// Whether a value can be converted to the common scale exactly.
fn fits(value: i128, scale: i64) -> bool {
    let places = i64::from(OLD_SCALE).saturating_sub(scale);
    let Some(factor) =
        u32::try_from(places.unsigned_abs()).ok().and_then(|places| 10i128.checked_pow(places))
    else {
        return value == 0;
    };
    if places < 0 {
        return value % factor == 0;
    }
    let most = 10u128.pow(OLD_PRECISION);
    value.checked_mul(factor).is_some_and(|value| value.unsigned_abs() < most)
}

/// Reads the next number. Returns `None` if there is none, and `Some(None)` if it is too large.
fn number(values: &mut impl BufRead) -> Option<Option<i128>> {
    let (mut value, mut place, mut fits) = (0u128, 0, true);
    loop {
        let byte = *values.fill_buf().ok()?.first()?;
        values.consume(1);
        let bits = u128::from(byte & 0x7f);
        match bits.checked_shl(place).filter(|shifted| shifted >> place == bits) {
            Some(shifted) => value |= shifted,
            None => fits &= bits == 0,
        }
        place += 7;
        if byte & 0x80 == 0 {
            return Some(fits.then_some((value >> 1) as i128 ^ -((value & 1) as i128)));
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn written(value: i128) -> Vec<u8> {
        let mut rest = ((value << 1) ^ (value >> 127)) as u128;
        let mut bytes = Vec::new();
        while rest >= 0x80 {
            bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        bytes.push(rest as u8);
        bytes
    }

    /// Checks three values with these scales, encoded as version 1 runs.
    fn told(values: [i128; 3], scales: [u8; 3]) -> Result<(), String> {
        let scales = [&[0xfd][..], &scales.map(|scale| scale * 2)].concat();
        check(&values.map(written).concat()[..], &scales, false)
    }

    #[test]
    fn values_that_would_change_are_told() {
        assert_eq!(told([120, -5, 123_456_786_547_456], [2, 2, 7]), Ok(()));
        assert_eq!(told([10i128.pow(19), 50, i128::from(i64::MIN)], [0, 19, 18]), Ok(()));
        let error = told([1, 5, 1], [0, 19, 0]).unwrap_err();
        assert!(error.starts_with("has a decimal 5e-19;"), "{error}");
        let error = told([1, 10i128.pow(20), 1], [0, 0, 0]).unwrap_err();
        assert!(error.starts_with("has a decimal 100000000000000000000e0;"), "{error}");
    }
}
