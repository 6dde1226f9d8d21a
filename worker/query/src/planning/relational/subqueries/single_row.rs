//! Enforces that a scalar subquery returns at most one row.
//!
//! The subquery is aggregated to its value and a flag for a second row, and the expression that reads it fails if the flag is set.
//! The aggregate itself must not fail, because it is also computed for keys that no outer row has.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, StructArray};
use arrow::compute::{is_null, nullif};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility,
};
use stevedore_compute::error::to_datafusion;
use stevedore_compute::functions::single_value;
use stevedore_types::{Error, Result};

/// Unpacks the result of [`single_value::SingleValue`].
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct OfSingleRow {
    signature: Signature,
}

impl Default for OfSingleRow {
    fn default() -> Self {
        // It can fail, so it must be evaluated only for the rows that need it.
        Self { signature: Signature::any(1, Volatility::Volatile) }
    }
}

impl ScalarUDFImpl for OfSingleRow {
    fn name(&self) -> &str {
        "__of_single_row"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        internal_err!("the type depends on the field of the argument")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        match args.arg_fields.first().map(|field| field.data_type()) {
            Some(DataType::Struct(fields)) if fields.len() == 2 => Ok(Arc::clone(&fields[0])),
            other => internal_err!("unexpected type {other:?} for the result of a scalar subquery"),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let [found] = args.args.as_slice() else {
            return internal_err!("the single-value function takes one argument");
        };
        match found {
            ColumnarValue::Array(found) => Ok(ColumnarValue::Array(values(found.as_struct())?)),
            ColumnarValue::Scalar(found) => {
                let values = values(found.to_array()?.as_struct())?;
                Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&values, 0)?))
            }
        }
    }
}

fn values(found: &StructArray) -> DfResult<ArrayRef> {
    only_single(found).map_err(to_datafusion)?;
    let value = found.column(single_value::VALUE);
    // The struct is NULL for an outer row that matches no inner row.
    Ok(if found.null_count() == 0 { Arc::clone(value) } else { nullif(value, &is_null(found)?)? })
}

fn only_single(found: &StructArray) -> Result<()> {
    let more = found.column(single_value::MORE).as_boolean();
    if more.values().set_indices().any(|row| found.is_valid(row) && more.is_valid(row)) {
        return Err(Error::invalid("a scalar subquery returned more than one row")
            .hint("reduce it to one row with max(x) or LIMIT 1, or use IN (SELECT …)"));
    }
    Ok(())
}
