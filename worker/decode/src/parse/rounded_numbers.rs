//! Reports an integer or DECIMAL column that loses digits of a fraction. Binary noise does not count, as in a strict table.

use std::cell::Cell;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Decimal128Type, Float32Type, Float64Type};
use stevedore_types::sql_type::SqlType;

use super::decimal::{Digits, power_of_ten};
use super::lossless::{decimal_keeps, is_float_noise};
use super::rounded_floats::RoundingReport;
use crate::findings::Finding;

/// The relative error of a DOUBLE's 15 digits.
const DOUBLE_NOISE: f64 = 5e-15;

/// The decimal places of an integer or DECIMAL type.
pub(crate) fn exact_scale(ty: &SqlType) -> Option<u8> {
    match ty {
        SqlType::Decimal(_, scale) => Some(*scale),
        _ => ty.is_integer().then_some(0),
    }
}

/// Whether an array of floats or decimals has a value with more than `scale` decimal places.
pub(crate) fn exceeds_scale(array: &ArrayRef, scale: u8) -> bool {
    let factor = 10_f64.powi(i32::from(scale));
    let is_rounded = |value: f64, noise: f64| {
        let scaled = value * factor;
        (scaled - scaled.round()).abs() > scaled.abs() * noise
    };
    match array.data_type() {
        DataType::Float64 => {
            array.as_primitive::<Float64Type>().iter().flatten().any(|value| is_rounded(value, DOUBLE_NOISE))
        }
        DataType::Float32 => {
            let mut values = array.as_primitive::<Float32Type>().iter().flatten();
            values.any(|value| is_rounded(f64::from(value), f64::from(f32::EPSILON)))
        }
        DataType::Decimal128(_, places) => match u32::try_from(i32::from(*places) - i32::from(scale)) {
            Ok(lost_places @ 1..=38) => {
                let unit = power_of_ten(lost_places);
                array.as_primitive::<Decimal128Type>().iter().flatten().any(|value| value % unit != 0)
            }
            _ => false,
        },
        _ => false,
    }
}

/// Examines the strings of a batch that miss their parser's fast path, until one is rounded.
#[derive(Default)]
pub(super) struct RoundingWatch {
    report: Option<RoundingReport>,
    is_reported: Cell<bool>,
}

impl RoundingWatch {
    pub(super) fn new(report: Option<RoundingReport>) -> Self {
        Self { report, is_reported: Cell::new(false) }
    }

    /// `number` must be valid.
    #[inline]
    pub(super) fn examine(&self, number: &[u8], scale: u8) {
        if let Some(report) = &self.report
            && !self.is_reported.get()
            && !decimal_keeps(number, u32::from(scale))
            && is_rounded(number.trim_ascii(), scale)
        {
            report.send(Finding::RoundedNumbers);
            self.is_reported.set(true);
        }
    }
}

#[cold]
fn is_rounded(number: &[u8], scale: u8) -> bool {
    if Digits::parse(number).ok().is_none_or(|digits| digits.fits_scale(u32::from(scale))) {
        return false;
    }
    let places = usize::from(scale);
    let value = std::str::from_utf8(number).ok().and_then(|text| text.parse::<f64>().ok());
    !value.is_some_and(|value| is_float_noise(number, &format!("{value:.places$}")))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{Float32Array, Float64Array};

    use super::*;

    #[test]
    fn only_lost_digits_count_as_rounding() {
        for (number, scale, expected) in [
            ("32.5", 0, true),
            ("10.495", 2, true),
            ("25e-1", 0, true),
            ("2.0", 0, false),
            ("007", 0, false),
            ("19.99", 2, false),
            ("0.30000000000000004", 2, false),
        ] {
            assert_eq!(is_rounded(number.as_bytes(), scale), expected, "{number}");
            let doubles: ArrayRef = Arc::new(Float64Array::from(vec![number.parse::<f64>().ok()]));
            assert_eq!(exceeds_scale(&doubles, scale), expected, "{number} as DOUBLE");
            let floats: ArrayRef = Arc::new(Float32Array::from(vec![number.parse::<f32>().ok()]));
            assert_eq!(exceeds_scale(&floats, scale), expected, "{number} as FLOAT");
        }
    }
}
