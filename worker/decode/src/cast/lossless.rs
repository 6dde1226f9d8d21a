//! LOSSLESS for arrays of numbers, booleans and times; text has it from its parsers.
//!
//! What was cast is cast back. Rows that come back as they were have lost nothing; the others are held against the
//! rule of [`crate::parse::lossless`] one by one.

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::compute;
use arrow::datatypes::{Float32Type, Float64Type};
use stevedore_types::error::Result;
use stevedore_types::sql_type::SqlType;

use super::{Env, Reject, arrow_error, convert_plain, show};
use crate::parse::lossless::{float_is, is_same_number, would_change};
use crate::parse::number::Float;
use crate::spec::CastOptions;

/// Whether a cast may change values without refusing them.
pub(super) fn may_change(from: &SqlType, to: &SqlType) -> bool {
    let number = |ty: &SqlType| ty.is_numeric() || *ty == SqlType::Boolean;
    let instant = matches!(from, SqlType::Timestamp | SqlType::TimestampTz);
    number(from) && number(to) || instant && *to == SqlType::Date
}

/// The values that are those of `before`; the rows of others are rejected.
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
    let changed =
        |row: &usize| values.is_valid(*row) && !is_kept(before, &values, *row, env.options.inferred);
    let changed: Vec<usize> = differs.values().set_indices().filter(changed).collect();
    if changed.is_empty() {
        return Ok(values);
    }
    let mut mask = vec![false; values.len()];
    for row in changed {
        mask[row] = true;
        let reason = would_change(to, &show(&values, row), env.options.inferred).into();
        rejects.push(Reject { row, value: show(before, row), reason });
    }
    compute::nullif(&values, &BooleanArray::from(mask)).map_err(arrow_error)
}

/// Whether a value that does not come back as it was has lost nothing that counts.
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
