//! Arithmetic on integers and decimals that rounds once, at the end.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, Datum, Decimal128Array, PrimitiveArray};
use arrow::compute::{CastOptions, cast_with_options, try_binary};
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Decimal128Type, i256};
use arrow::error::ArrowError;
use stevedore_decode::parse::decimal::power_of_ten;
use stevedore_types::sql_type::SqlType;

/// The maximum precision of a DECIMAL.
pub const MAX_DIGITS: u32 = DECIMAL128_MAX_PRECISION as u32;

type Result<T> = std::result::Result<T, ArrowError>;

/// The number of digits before and after the decimal point.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Digits {
    pub whole: u32,
    pub scale: u32,
}

impl Digits {
    /// Returns `None` unless the type is an integer or a decimal.
    pub fn of(ty: &DataType) -> Option<Self> {
        let (precision, scale) = match ty {
            DataType::Int8 | DataType::UInt8 => (3, 0),
            DataType::Int16 | DataType::UInt16 => (5, 0),
            DataType::Int32 | DataType::UInt32 => (10, 0),
            DataType::Int64 | DataType::UInt64 => (20, 0),
            DataType::Decimal128(precision, scale) => (u32::from(*precision), u32::try_from(*scale).ok()?),
            _ => return None,
        };
        Some(Self { whole: precision.saturating_sub(scale), scale })
    }

    pub fn total(self) -> u32 {
        self.whole.saturating_add(self.scale)
    }

    /// Enough digits for the values of both.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self { whole: self.whole.max(other.whole), scale: self.scale.max(other.scale) }
    }

    /// The DECIMAL with this scale, and as many of the whole digits as fit.
    pub fn to_type(self) -> SqlType {
        SqlType::Decimal(self.total().clamp(1, MAX_DIGITS) as u8, self.scale.min(MAX_DIGITS) as u8)
    }
}

/// A DECIMAL if both types are exact, otherwise DOUBLE.
pub(crate) fn common_type(left: &SqlType, right: &SqlType) -> SqlType {
    let digits = Digits::of(&left.to_arrow()).zip(Digits::of(&right.to_arrow()));
    digits.map_or(SqlType::Float64, |(left, right)| left.union(right).to_type())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Rounding {
    HalfAwayFromZero,
    TowardZero,
    Down,
}

impl Rounding {
    /// What to add to a truncated quotient that left a remainder.
    fn adjustment(self, is_negative: bool, reaches_half: bool) -> i128 {
        match self {
            Self::HalfAwayFromZero if reaches_half => 1 - 2 * i128::from(is_negative),
            Self::Down if is_negative => -1,
            _ => 0,
        }
    }

    /// `dividend × 10^shift / divisor`.
    pub(crate) fn divide(self, dividend: i128, shift: i32, divisor: i128) -> Result<i128> {
        if divisor == 0 {
            return Err(ArrowError::DivideByZero);
        }
        let (up, down) = (shift.max(0).unsigned_abs(), shift.min(0).unsigned_abs());
        let (Some(dividend), Some(divisor)) = (shifted(dividend, up), shifted(divisor, down)) else {
            return self.divide_wide(widened(dividend, up)?, widened(divisor, down)?);
        };
        let quotient = dividend / divisor;
        let rest = (dividend - quotient * divisor).unsigned_abs();
        if rest == 0 {
            return Ok(quotient);
        }
        Ok(quotient + self.adjustment((dividend < 0) != (divisor < 0), rest >= divisor.unsigned_abs() - rest))
    }

    fn divide_wide(self, dividend: i256, divisor: i256) -> Result<i128> {
        let (mut quotient, rest) = (dividend / divisor, (dividend % divisor).wrapping_abs());
        if rest != i256::ZERO {
            let is_negative = dividend.is_negative() != divisor.is_negative();
            quotient += i256::from_i128(self.adjustment(is_negative, rest >= divisor.wrapping_abs() - rest));
        }
        quotient.to_i128().ok_or_else(overflow)
    }
}

pub(crate) fn overflow() -> ArrowError {
    ArrowError::ArithmeticOverflow(String::new())
}

/// `value × 10^digits`, if it fits.
pub(super) fn shifted(value: i128, digits: u32) -> Option<i128> {
    value.checked_mul(power_of_ten(digits)).filter(|_| digits <= MAX_DIGITS)
}

fn widened(value: i128, digits: u32) -> Result<i256> {
    let factor = i256::from_i128(10).checked_pow(digits);
    factor.and_then(|factor| i256::from_i128(value).checked_mul(factor)).ok_or_else(overflow)
}

/// A column or a constant of integers or decimals.
pub(crate) struct Decimals {
    values: Decimal128Array,
    is_constant: bool,
}

impl Decimals {
    pub(crate) fn of(operand: &dyn Datum) -> Result<Self> {
        let (array, is_constant) = operand.get();
        let ty = Digits::of(array.data_type()).unwrap_or_default().to_type().to_arrow();
        let values = cast_with_options(array, &ty, &CastOptions { safe: false, ..CastOptions::default() })?;
        Ok(Self { values: values.as_primitive().clone(), is_constant })
    }

    pub(crate) fn scale(&self) -> i32 {
        self.values.scale().into()
    }

    /// Applies `operation` to the unscaled values of each row without a NULL.
    pub(crate) fn combine<T: ArrowPrimitiveType>(
        &self,
        other: &Self,
        operation: impl Fn(i128, i128) -> Result<T::Native>,
    ) -> Result<PrimitiveArray<T>> {
        let (left, right) = (&self.values, &other.values);
        match (self.is_constant, other.is_constant) {
            (true, false) if left.is_null(0) => Ok(PrimitiveArray::new_null(right.len())),
            (false, true) if right.is_null(0) => Ok(PrimitiveArray::new_null(left.len())),
            (true, false) => right.try_unary(|right| operation(left.value(0), right)),
            (false, true) => left.try_unary(|left| operation(left, right.value(0))),
            _ => try_binary(left, right, operation),
        }
    }

    fn decimals(
        &self,
        other: &Self,
        ty: &DataType,
        operation: impl Fn(i128, i128) -> Result<i128>,
    ) -> Result<ArrayRef> {
        Ok(Arc::new(self.combine::<Decimal128Type>(other, operation)?.with_data_type(ty.clone())))
    }

    pub(crate) fn quotient(&self, divisor: &Self, ty: &DataType, rounding: Rounding) -> Result<ArrayRef> {
        let shift = scale_of(ty) + divisor.scale() - self.scale();
        self.decimals(divisor, ty, |dividend, divisor| rounding.divide(dividend, shift, divisor))
    }

    pub(crate) fn product(&self, other: &Self, ty: &DataType) -> Result<ArrayRef> {
        let (shift, rounding) = (scale_of(ty) - self.scale() - other.scale(), Rounding::HalfAwayFromZero);
        let divisor = widened(1, shift.unsigned_abs())?;
        self.decimals(other, ty, |left, right| match left.checked_mul(right) {
            Some(product) if shift == 0 => Ok(product),
            Some(product) => rounding.divide(product, shift, 1),
            None => rounding.divide_wide(i256::from_i128(left) * i256::from_i128(right), divisor),
        })
    }
}

fn scale_of(ty: &DataType) -> i32 {
    Digits::of(ty).unwrap_or_default().scale as i32
}
