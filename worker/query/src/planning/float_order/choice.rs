//! Functions that compare floats and return one of them: `greatest`, `least` and `nullif`. They compare canonical values and
//! return the argument as it was given, so `nullif(f, -999)` keeps the sign of a zero.

use std::sync::Arc;

use arrow::compute::kernels::cmp::eq;
use arrow::compute::kernels::zip::zip;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use stevedore_compute::canonical::canonical_value;

/// The replacement for `function`, if it needs one. Its arguments must already be coerced.
pub(super) fn replacement(function: &Arc<ScalarUDF>) -> Option<Arc<ScalarUDF>> {
    let is_choice = matches!(function.name(), "greatest" | "least" | "nullif");
    (is_choice && !function.inner().is::<Choice>()).then(|| {
        let signature = Signature::variadic_any(Volatility::Immutable);
        Arc::new(ScalarUDF::new_from_impl(Choice { function: Arc::clone(function), signature }))
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Choice {
    function: Arc<ScalarUDF>,
    signature: Signature,
}

impl ScalarUDFImpl for Choice {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        self.function.return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        self.function.return_field_from_args(args)
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let (given, rows) = (call.args.clone(), call.number_rows);
        let mut changed = false;
        for argument in &mut call.args {
            if let Some(canonical) = canonical_value(argument)? {
                (*argument, changed) = (canonical, true);
            }
        }
        let compared = call.args.clone();
        let chosen = self.function.invoke_with_args(call)?;
        if !changed || !chosen.data_type().is_floating() {
            return Ok(chosen);
        }
        let chosen = chosen.into_array(rows)?;
        let mut result = Arc::clone(&chosen);
        // Iterate in reverse, so that the first of several equal arguments wins.
        for (given, compared) in given.into_iter().zip(compared).rev() {
            result = zip(&eq(&chosen, &compared.into_array(rows)?)?, &given.into_array(rows)?, &result)?;
        }
        Ok(ColumnarValue::Array(result))
    }
}
