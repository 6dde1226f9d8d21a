//! Forms of `coalesce` and BETWEEN that evaluate each operand exactly once. All operands have the same type.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::kernels::cmp::lt_eq;
use arrow::compute::kernels::zip::zip;
use arrow::compute::{and_kleene, is_not_null};
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

use super::call::Call;
use super::definition::{Definition, Kind};
use crate::canonical::canonical_array;
use crate::error::from_datafusion;

pub const FIRST_NON_NULL: &str = "__first_non_null";
pub const BETWEEN: &str = "__between";

pub(super) fn definitions() -> [Definition; 2] {
    [
        Definition::new(FIRST_NON_NULL, &[Kind::Any; 2], |inputs| Ok(inputs.ty(0).clone()), first_non_null),
        Definition::new(BETWEEN, &[Kind::Any; 3], |_| Ok(SqlType::Boolean), between),
    ]
    .map(Definition::receives_nulls)
}

fn first_non_null(call: &Call<'_>) -> Result<ArrayRef> {
    let operand = |index| call.read_as(index, |_| call.returns.clone())?.full(index);
    let first = operand(0)?;
    Ok(zip(&is_not_null(&first)?, &first, &operand(1)?)?)
}

fn between(call: &Call<'_>) -> Result<ArrayRef> {
    let operand = |index| -> Result<ArrayRef> {
        let values = call.full(index)?;
        Ok(canonical_array(&values).map_err(|e| from_datafusion(&e))?.unwrap_or(values))
    };
    let value = operand(0)?;
    Ok(Arc::new(and_kleene(&lt_eq(&operand(1)?, &value)?, &lt_eq(&value, &operand(2)?)?)?))
}
