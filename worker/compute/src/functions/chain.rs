//! Evaluates a long chain of checked arithmetic, `a + b - c + …`, or of divisions as one call.
//!
//! Whenever DataFusion needs the type of a call, it renders the name of every call below it. Each pass over nested calls
//! therefore takes time that is cubic in their number.

use std::fmt::Write;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{ExprSchema, internal_datafusion_err, plan_datafusion_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};

use super::arithmetic::DIVIDE;
use super::checked::{Arithmetic, Checked};
use super::variant::fields;

/// Shorter chains stay nested, so that their common subexpressions are computed once.
const MIN_OPERATIONS: usize = 8;

/// Returns the operation and operands of a checked arithmetic call.
fn binary_call(expr: &Expr) -> Option<(Arithmetic, &Expr, &Expr)> {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return None };
    let [left, right] = args.as_slice() else { return None };
    Arithmetic::ALL
        .into_iter()
        .find(|operation| operation.name() == func.name())
        .map(|found| (found, left, right))
}

/// Returns the first operand, and each operation with its right operand in reverse order.
fn steps(mut expr: &Expr) -> (&Expr, Vec<(Arithmetic, &Expr)>) {
    let mut steps = Vec::new();
    while let Some((operation, left, right)) = binary_call(expr) {
        steps.push((operation, right));
        expr = left;
    }
    (expr, steps)
}

fn division(expr: &Expr) -> Option<&ScalarFunction> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == DIVIDE => Some(call),
        _ => None,
    }
}

/// One call for a long chain `a / b / c / …` with DOUBLE quotients.
fn joined_divisions(expr: &Expr) -> Option<Expr> {
    let calls: Vec<_> = std::iter::successors(division(expr), |call| division(call.args.first()?)).collect();
    let (first, later) = calls.split_last().filter(|_| calls.len() >= MIN_OPERATIONS)?;
    let mut joined = ScalarFunction::clone(first);
    joined.args.extend(later.iter().rev().flat_map(|call| &call.args[1..]).cloned());
    Some(Expr::ScalarFunction(joined))
}

fn result_type(operation: Arithmetic, left: DataType, right: DataType) -> DfResult<DataType> {
    let types = [left, right];
    let error = || {
        plan_datafusion_err!("operator {} cannot be applied to these types: {types:?}", operation.symbol())
    };
    operation.result(&types).ok_or_else(error)
}

/// Whether the expression applies a binary operator. None returns a VARIANT, so the names of a chain need not be rendered.
pub fn is_operation(expr: &Expr) -> bool {
    matches!(expr, Expr::BinaryExpr(_)) || binary_call(expr).is_some() || division(expr).is_some()
}

pub fn is_variant(expr: &Expr, schema: &dyn ExprSchema) -> bool {
    let is_plain = is_operation(expr) || matches!(expr, Expr::Literal(_, None));
    !is_plain && expr.to_field(schema).is_ok_and(|(_, field)| fields::is_variant(&field))
}

/// The type of an expression, without rendering the names of a chain.
pub fn type_of(expr: &Expr, schema: &dyn ExprSchema) -> DfResult<DataType> {
    if matches!(expr, Expr::BinaryExpr(binary) if binary.op.is_logic_operator()) {
        return Ok(DataType::Boolean);
    }
    if division(expr).is_some() {
        return Ok(DataType::Float64);
    }
    let (first, steps) = steps(expr);
    let step =
        |left, (operation, right): (Arithmetic, &Expr)| result_type(operation, left, type_of(right, schema)?);
    steps.into_iter().rev().try_fold(first.get_type(schema)?, step)
}

/// Replaces each long chain in the expression with one call that has the same name, type and values.
pub fn flatten(expr: Expr) -> DfResult<Transformed<Expr>> {
    expr.transform_down(|expr| {
        if let Some(call) = joined_divisions(&expr) {
            return Ok(Transformed::yes(call));
        }
        let (first, steps) = steps(&expr);
        if steps.len() < MIN_OPERATIONS {
            return Ok(Transformed::no(expr));
        }
        let operands = std::iter::once(first).chain(steps.iter().rev().map(|(_, right)| *right));
        let operations = steps.iter().rev().map(|(operation, _)| *operation).collect();
        let chain = Chain { operations, signature: Signature::user_defined(Volatility::Immutable) };
        let function = Arc::new(ScalarUDF::new_from_impl(chain));
        Ok(Transformed::yes(Expr::ScalarFunction(ScalarFunction::new_udf(
            function,
            operands.cloned().collect(),
        ))))
    })
}

/// Applies its operations from left to right. It has one more argument than operations.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Chain {
    operations: Vec<Arithmetic>,
    signature: Signature,
}

impl Chain {
    /// Splits the arguments into the first one and the rest, each paired with its operation.
    fn steps<T>(
        &self,
        arguments: impl IntoIterator<Item = T>,
    ) -> DfResult<(T, impl Iterator<Item = (Arithmetic, T)>)> {
        let mut arguments = arguments.into_iter();
        let first = arguments
            .next()
            .ok_or_else(|| internal_datafusion_err!("an arithmetic chain has no operands"))?;
        Ok((first, self.operations.iter().copied().zip(arguments)))
    }
}

impl ScalarUDFImpl for Chain {
    fn name(&self) -> &str {
        "__arithmetic"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        let (first, steps) = self.steps(args)?;
        let mut name = first.schema_name().to_string();
        for (operation, right) in steps {
            write!(name, " {} {}", operation.symbol(), right.schema_name())?;
        }
        Ok(name)
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        let (first, mut steps) = self.steps(types.iter().cloned())?;
        steps.try_fold(first, |left, (operation, right)| result_type(operation, left, right))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        let types: Vec<DataType> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        let nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(self.name(), self.return_type(&types)?, nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let (first, mut steps) = self.steps(args.args)?;
        steps.try_fold(first, |left, (operation, right)| {
            let ty = result_type(operation, left.data_type(), right.data_type())?;
            Checked::new(operation).invoke(&[left, right], &ty)
        })
    }
}
