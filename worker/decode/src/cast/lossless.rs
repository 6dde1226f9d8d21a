//! Implements LOSSLESS for arrays of numbers, booleans and times. For strings, the parsers do the check.
//!
//! The result of a cast is cast back. Rows that round-trip lost nothing. The others are checked one by one against the rules in
//! [`crate::parse::lossless`].

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::compute;
use arrow::datatypes::{ArrowPrimitiveType, Float32Type, Float64Type};
use stevedore_types::error::Result;
use stevedore_types::sql_type::SqlType;

use super::{Env, Reject, arrow_error, convert_plain, show};
use crate::parse::lossless::{
    MAX_EXACT_DOUBLE, SHORTENED, float_is, is_float_noise, is_same_number, is_whole, would_change,
};
use crate::parse::number::Float;
use crate::spec::CastOptions;

pub(super) const TIME_AS_NUMBER: &str = "it is a DATE or TIMESTAMP, and the unit of the column's numbers is unknown; convert it in the SELECT of a COPY";

/// Whether a cast may change values without rejecting them.
pub(super) fn may_change(from: &SqlType, to: &SqlType) -> bool {
    let number = |ty: &SqlType| ty.is_numeric() || *ty == SqlType::Boolean;
    let instant = matches!(from, SqlType::Timestamp | SqlType::TimestampTz);
    number(from) && number(to) || instant && *to == SqlType::Date
}

/// Keeps the values that equal those in `before`, and rejects the other rows.
pub(super) fn without_changed(
    before: &ArrayRef,
    from: &SqlType,
    values: ArrayRef,
    to: &SqlType,
    env: &Env<'_>,
    rejects: &mut Vec<Reject>,
) -> Result<ArrayRef> {
    let options = CastOptions { lossless: false, ..env.options.clone() };
    let plain = Env { options: &options, zone: env.zone };
    let field = to.to_field("", true);
    let back = convert_plain(&values, &field, to, from, &plain, &mut Vec::new())?;
    let differs = compute::kernels::cmp::distinct(before, &back).map_err(arrow_error)?;
    let CastOptions { inferred, is_of_load, .. } = *env.options;
    let is_noise = |row| {
        is_of_load
            && *from == SqlType::Float64
            && is_float_noise(show(before, row).as_bytes(), &show(&values, row))
    };
    let changed = |row: &usize| {
        values.is_valid(*row) && !is_kept(before, &values, *row, inferred || is_of_load) && !is_noise(*row)
    };
    let changed: Vec<usize> = differs.values().set_indices().filter(changed).collect();
    let shortened = if is_of_load && is_whole(to) { rows_beyond_exact_integers(before) } else { Vec::new() };
    if changed.is_empty() && shortened.is_empty() {
        return Ok(values);
    }
    let mut mask = vec![false; values.len()];
    for row in shortened {
        mask[row] = true;
        rejects.push(Reject { row, hint: None, value: show(before, row), reason: SHORTENED.into() });
    }
    for row in changed {
        mask[row] = true;
        let reason = would_change(to, &show(&values, row), env.options.inferred).into();
        rejects.push(Reject { row, hint: None, value: show(before, row), reason });
    }
    compute::nullif(&values, &BooleanArray::from(mask)).map_err(arrow_error)
}

/// The rows in which a FLOAT or DOUBLE is so large that several integers would have become that value.
fn rows_beyond_exact_integers(floats: &ArrayRef) -> Vec<usize> {
    fn beyond<T: ArrowPrimitiveType<Native: Into<f64>>>(floats: &ArrayRef, limit: u64) -> Option<Vec<usize>> {
        let values = floats.as_primitive_opt::<T>()?.values();
        let is_beyond = |row: &usize| f64::abs(values[*row].into()) > limit as f64;
        Some((0..values.len()).filter(is_beyond).filter(|row| floats.is_valid(*row)).collect())
    }
    beyond::<Float64Type>(floats, MAX_EXACT_DOUBLE)
        .or_else(|| beyond::<Float32Type>(floats, 1 << f32::MANTISSA_DIGITS))
        .unwrap_or_default()
}

/// Whether a value that does not round-trip is acceptable anyway.
fn is_kept(before: &ArrayRef, values: &ArrayRef, row: usize, inferred: bool) -> bool {
    let number = || show(before, row);
    if let Some(floats) = values.as_primitive_opt::<Float64Type>() {
        float_is(floats.value(row), number().as_bytes(), inferred)
    } else if let Some(floats) = values.as_primitive_opt::<Float32Type>() {
        // Printing each element of a vector would be slow.
        let value = floats.value(row);
        !inferred && value.rounds_fractions_only() || float_is(value, number().as_bytes(), inferred)
    } else {
        is_same_number(&number(), &show(values, row))
    }
}
