//! Hides what DataFusion knows about the keys of grouping sets.
//!
//! It assumes that a key which is constant, sorted or partitioned in the input still is in the output, although some sets replace
//! the key with NULL. It would then skip sorts, and return groups in several parts.

use std::any::Any;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result as DfResult;
use datafusion::functions::math::expr_fn::random;
use datafusion::logical_expr::{
    Aggregate, ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};

use crate::planning::rewriting::keeping_name;

pub(super) fn hide(mut aggregate: Aggregate) -> DfResult<Aggregate> {
    if let [sets @ Expr::GroupingSet(_)] = aggregate.group_expr.as_mut_slice() {
        let opaque = ScalarUDF::new_from_impl(Opaque(Signature::any(2, Volatility::Volatile)));
        // Even a volatile function counts as constant if all its arguments do.
        let hide = |key: Expr| Ok(Transformed::yes(opaque.call(vec![key.unalias(), random()])));
        *sets = keeping_name(std::mem::take(sets), &hide)?.data;
    }
    Ok(aggregate)
}

/// Returns its first argument.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Opaque(Signature);

impl ScalarUDFImpl for Opaque {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn name(&self) -> &str {
        "__opaque"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        Ok(types[0].clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        Ok(args.arg_fields[0].as_ref().clone().with_nullable(true).into())
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        call.args.swap_remove(0).into_array(call.number_rows).map(ColumnarValue::Array)
    }
}
