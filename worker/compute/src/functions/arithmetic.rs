//! Division. `a / b` returns a DOUBLE for all numbers except decimals, and `a DIV b` returns the integer part. Both fail on a
//! zero divisor.

use std::any::Any;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::kernels::numeric::div;
use arrow::compute::{cast, unary};
use arrow::datatypes::{DataType, Float64Type, Int64Type};
use datafusion::common::plan_err;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use stevedore_types::{Error, Result};

use super::kernel::scalar_of;
use crate::error::{division_by_zero, to_datafusion};

/// The name of the function that implements `/`.
pub const DIVIDE: &str = "__divide";
/// The name of the function that implements `DIV`.
pub const DIV: &str = "__div";

pub(super) fn functions() -> Vec<ScalarUDF> {
    [false, true]
        .map(|whole| {
            ScalarUDF::new_from_impl(Division {
                whole,
                signature: Signature::user_defined(Volatility::Immutable),
            })
        })
        .into()
}

/// Whether `/` on these types returns a DOUBLE. Decimals use decimal division.
pub fn divides_as_double(left: &DataType, right: &DataType) -> bool {
    let plain = |ty: &DataType| ty.is_integer() || ty.is_floating();
    plain(left) && plain(right)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Division {
    /// True for DIV.
    whole: bool,
    signature: Signature,
}

impl Division {
    fn divide(&self, left: &ArrayRef, right: &ArrayRef) -> Result<ArrayRef> {
        if [left, right].iter().any(|side| *side.data_type() == DataType::Utf8) {
            return Err(Error::internal("a string operand of a division was not cast to a number"));
        }
        if self.whole && left.data_type().is_integer() && right.data_type().is_integer() {
            let (left, right) = (cast(left, &DataType::Int64)?, cast(right, &DataType::Int64)?);
            if right.as_primitive::<Int64Type>().iter().flatten().any(|divisor| divisor == 0) {
                return Err(division_by_zero());
            }
            return Ok(div(&left, &right)?);
        }
        let (left, right) = (cast(left, &DataType::Float64)?, cast(right, &DataType::Float64)?);
        if right.as_primitive::<Float64Type>().iter().flatten().any(|divisor| divisor == 0.0) {
            return Err(division_by_zero());
        }
        let quotient = div(&left, &right)?;
        if !self.whole {
            return Ok(quotient);
        }
        let whole: arrow::array::Float64Array = unary(quotient.as_primitive::<Float64Type>(), f64::trunc);
        Ok(cast(&whole, &DataType::Int64)?)
    }
}

impl ScalarUDFImpl for Division {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn name(&self) -> &str {
        if self.whole { DIV } else { DIVIDE }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    /// Strings have already been cast to numbers at this point.
    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        let is_known = |ty: &DataType| ty.is_numeric() || ty.is_null() || *ty == DataType::Utf8;
        if types.len() != 2 || !types.iter().all(is_known) {
            let types: Vec<String> = types.iter().map(ToString::to_string).collect();
            return plan_err!("DIV requires numbers, cannot divide {}", types.join(" by "));
        }
        Ok(types.to_vec())
    }

    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        let args: Vec<String> = args.iter().map(|arg| arg.schema_name().to_string()).collect();
        Ok(args.join(if self.whole { " DIV " } else { " / " }))
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(if self.whole { DataType::Int64 } else { DataType::Float64 })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let scalar = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let operands = ColumnarValue::values_to_arrays(&args.args)?;
        let [left, right] = operands.as_slice() else {
            return datafusion::common::internal_err!("a division must have two operands");
        };
        let quotient = self.divide(left, right).map_err(to_datafusion)?;
        if scalar && quotient.len() == 1 {
            return Ok(ColumnarValue::Scalar(scalar_of(&quotient)?));
        }
        Ok(ColumnarValue::Array(Arc::clone(&quotient)))
    }
}
