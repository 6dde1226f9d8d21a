//! A function that returns its first argument as an array, and so hides what DataFusion would infer about it.

use std::any::Any;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

pub(super) const OPAQUE: &str = "__opaque";

/// A volatile call is neither folded nor moved, and may be NULL.
pub(super) fn opaque(arguments: Vec<Expr>, volatility: Volatility) -> Expr {
    ScalarUDF::new_from_impl(Opaque(Signature::variadic_any(volatility))).call(arguments)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Opaque(Signature);

impl ScalarUDFImpl for Opaque {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn name(&self) -> &str {
        OPAQUE
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        Ok(types[0].clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        let field = args.arg_fields[0].as_ref();
        Ok(field
            .clone()
            .with_nullable(field.is_nullable() || self.0.volatility == Volatility::Volatile)
            .into())
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        call.args.swap_remove(0).into_array(call.number_rows).map(ColumnarValue::Array)
    }
}
