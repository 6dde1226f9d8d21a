//! The operands of arithmetic, and the search for the rows that fail it.

use arrow::array::{Array, ArrayRef, AsArray, Datum};
use arrow::compute::{CastOptions, cast, cast_with_options, nullif};
use arrow::datatypes::{DataType, Float64Type};
use arrow::error::ArrowError;
use arrow::util::display::array_value_to_string;
use datafusion::logical_expr::Operator;
use stevedore_types::{Error, Result};

use crate::row_errors::{mask, report};

/// A column or a constant.
#[derive(Clone)]
pub(super) struct Operand {
    pub(super) array: ArrayRef,
    pub(super) constant: bool,
}

impl Datum for Operand {
    fn get(&self) -> (&dyn Array, bool) {
        (self.array.as_ref(), self.constant)
    }
}

impl Operand {
    pub(super) fn cast(&self, to: &DataType) -> Result<Self, ArrowError> {
        if self.array.data_type() == to {
            return Ok(self.clone());
        }
        let array =
            cast_with_options(&self.array, to, &CastOptions { safe: false, ..CastOptions::default() })?;
        Ok(Self { array, constant: self.constant })
    }

    fn row(&self, row: usize) -> Self {
        if self.constant {
            return self.clone();
        }
        Self { array: self.array.slice(row, 1), constant: false }
    }

    pub(super) fn text(&self) -> String {
        array_value_to_string(&self.array, 0).unwrap_or_default()
    }
}

/// Runs a kernel that stops at its first bad row. If it does, reports the bad rows and runs it again without them.
/// `describe` gets the operands of one row.
pub(super) fn compute_reporting(
    operands: &[Operand],
    operator: Operator,
    ty: &DataType,
    kernel: impl Fn(&[Operand]) -> Result<ArrayRef, ArrowError>,
    describe: impl Fn(&[Operand], ArrowError) -> Error,
) -> Result<ArrayRef> {
    if let Ok(values) = kernel(operands) {
        return Ok(values);
    }
    let rows = operands.iter().find(|side| !side.constant).map_or(1, |side| side.array.len());
    let without_bad_rows = |candidates: Vec<usize>| -> Result<Vec<Operand>> {
        let mut bad = Vec::new();
        for row in candidates {
            let sides: Vec<Operand> = operands.iter().map(|side| side.row(row)).collect();
            if let Err(error) = kernel(&sides) {
                report(row, rows, || describe(&sides, error))?;
                bad.push(row);
            }
        }
        let (bad, mut rest) = (mask(rows, bad.into_iter()), operands.to_vec());
        for side in rest.iter_mut().filter(|side| !side.constant) {
            side.array = nullif(&side.array, &bad)?;
        }
        Ok(rest)
    };
    if let Ok(values) = kernel(&without_bad_rows(suspects(operands, operator, ty, rows).unwrap_or_default())?)
    {
        return Ok(values);
    }
    // An intermediate value can overflow although the result fits.
    kernel(&without_bad_rows((0..rows).collect())?).map_err(|error| describe(&[], error))
}

/// The rows whose result, estimated as a DOUBLE, is undefined or not clearly within the range of its type.
fn suspects(operands: &[Operand], operator: Operator, ty: &DataType, rows: usize) -> Option<Vec<usize>> {
    let doubles = |side: &Operand| {
        let values = cast(&side.array, &DataType::Float64).ok()?.as_primitive::<Float64Type>().clone();
        let step = usize::from(!side.constant);
        Some(move |row: usize| values.is_valid(row * step).then(|| values.value(row * step)))
    };
    let (left, right) = (doubles(operands.first()?)?, doubles(operands.last()?)?);
    let estimate = |left: f64, right: f64| match operator {
        _ if operands.len() == 1 => left,
        Operator::Plus => left + right,
        Operator::Minus => left - right,
        Operator::Multiply => left * right,
        Operator::Modulo if right != 0.0 => 0.0,
        _ => left / right,
    };
    let limit = 0.999 * max_magnitude(ty);
    let fits =
        |row| left(row).zip(right(row)).is_none_or(|(left, right)| estimate(left, right).abs() < limit);
    Some((0..rows).filter(|row| !fits(*row)).collect())
}

fn max_magnitude(ty: &DataType) -> f64 {
    match (ty, ty.primitive_width()) {
        (DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale), _) => {
            10f64.powi(i32::from(*precision) - i32::from(*scale))
        }
        (_, Some(bytes)) if ty.is_integer() => {
            2f64.powi(8 * bytes as i32 - i32::from(ty.is_signed_integer()))
        }
        _ => f64::INFINITY,
    }
}
