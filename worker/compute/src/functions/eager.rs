//! A form of `coalesce` that evaluates both operands exactly once.

use arrow::compute::is_not_null;
use arrow::compute::kernels::zip::zip;

use super::definition::{Definition, Inputs, Kind};

pub const FIRST_NON_NULL: &str = "__first_non_null";

pub(super) fn definition() -> Definition {
    let first_type = |inputs: &Inputs<'_>| Ok(inputs.ty(0).clone());
    Definition::new(FIRST_NON_NULL, &[Kind::Any; 2], first_type, |call| {
        let operand = |index| call.read_as(index, |_| call.returns.clone())?.full(index);
        let first = operand(0)?;
        Ok(zip(&is_not_null(&first)?, &first, &operand(1)?)?)
    })
    .receives_nulls()
}
