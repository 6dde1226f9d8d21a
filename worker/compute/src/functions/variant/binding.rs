//! Records in each call which of its arguments are VARIANTs.
//!
//! Only field metadata distinguishes a VARIANT from a VARCHAR. DataFusion drops metadata when it moves an expression into a scan,
//! replaces a column with a constant, or simplifies an argument. A bound call does not depend on it.

use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::ExprSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use stevedore_types::sql_type::SqlType;

use super::encoding::Conversion;
use super::{VARIANT_COMPARED_TEXT, VARIANT_GET, VARIANT_TEXT};
use crate::functions::is_variant;

/// Binds the calls in a typed expression. Names and types do not change, but the functions can no longer be downcast.
pub fn bind(expr: Expr, schema: &dyn ExprSchema) -> DfResult<Transformed<Expr>> {
    expr.transform_up(|mut expr| {
        if let Expr::ScalarFunction(ScalarFunction { func, args }) = &mut expr
            && may_read_metadata(func)
        {
            let variants: Vec<bool> = args.iter().map(|arg| is_variant(arg, schema)).collect();
            if variants.contains(&true) {
                *func = Arc::new(ScalarUDF::new_from_impl(Bound { function: Arc::clone(func), variants }));
                return Ok(Transformed::yes(expr));
            }
        }
        Ok(Transformed::no(expr))
    })
}

pub(super) fn without_binding(function: &ScalarUDF) -> &ScalarUDF {
    function.inner().downcast_ref::<Bound>().map_or(function, |bound| &bound.function)
}

fn may_read_metadata(function: &ScalarUDF) -> bool {
    let inner = function.inner();
    !(inner.is::<Bound>()
        || inner.is::<Conversion>()
        || matches!(function.name(), VARIANT_GET | VARIANT_TEXT | VARIANT_COMPARED_TEXT))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Bound {
    function: Arc<ScalarUDF>,
    /// One for each argument.
    variants: Vec<bool>,
}

impl Bound {
    fn typed(&self, fields: &[FieldRef]) -> Vec<FieldRef> {
        let typed = |(field, is_variant): (&FieldRef, &bool)| match is_variant {
            true => Arc::new(SqlType::Variant.to_field(field.name(), field.is_nullable())),
            false => Arc::clone(field),
        };
        fields.iter().zip(&self.variants).map(typed).collect()
    }
}

impl ScalarUDFImpl for Bound {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        self.function.schema_name(args)
    }

    fn signature(&self) -> &Signature {
        self.function.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        self.function.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        self.function.return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        self.function
            .return_field_from_args(ReturnFieldArgs { arg_fields: &self.typed(args.arg_fields), ..args })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        self.function
            .invoke_with_args(ScalarFunctionArgs { arg_fields: self.typed(&args.arg_fields), ..args })
    }

    fn simplify(&self, args: Vec<Expr>, context: &SimplifyContext) -> DfResult<ExprSimplifyResult> {
        self.function.simplify(args, context)
    }

    fn short_circuits(&self) -> bool {
        self.function.short_circuits()
    }
}
