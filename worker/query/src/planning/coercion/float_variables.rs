//! A FLOAT variable is a FLOAT beside another FLOAT and in a result. Elsewhere, it is the DOUBLE that has its digits.
//!
//! A FLOAT column holds 1.19 as 1.190000057…, so only a FLOAT equals it. But that error must not reach an amount or a DOUBLE
//! that a procedure computes from its parameter. The plan therefore has a DOUBLE with a mark, which follows it through subqueries.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, ExprSchema};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    BinaryExpr, ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};
use datafusion::sql::sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArguments, Value};
use stevedore_compute::functions::{CAST, TRY_CAST};
use stevedore_types::sql_type::SqlType;

use super::{Context, Role};
use crate::planning::calls::call;

const FUNCTION: &str = "__float_variable";
const MARK: &str = "stevedore.float_variable";

/// The function that returns its argument with the mark.
pub(crate) fn function() -> ScalarUDF {
    ScalarUDF::new_from_impl(FloatVariable(Signature::exact(vec![DataType::Float64], Volatility::Immutable)))
}

/// Replaces the form in which coordinators write a FLOAT variable: `to_float32(to_string('1.19'))`.
pub(super) fn recognize(expr: &mut ast::Expr) {
    let digits = argument_of(expr, "to_float32").and_then(|text| argument_of(text, "to_string"));
    if let Some(digits @ ast::Expr::Value(literal)) = digits
        && matches!(literal.value, Value::SingleQuotedString(_) | Value::Null)
    {
        *expr = call(FUNCTION, [call("to_float64", [digits.clone()])]);
    }
}

fn argument_of<'a>(expr: &'a ast::Expr, name: &str) -> Option<&'a ast::Expr> {
    let ast::Expr::Function(function) = expr else { return None };
    let FunctionArguments::List(list) = &function.args else { return None };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] = list.args.as_slice() else { return None };
    (function.name.0.last()?.as_ident()?.value == name).then_some(argument)
}

/// Gives the result columns that are variables this type. `planned` has the marks.
pub(crate) fn with_result_type(result: SchemaRef, planned: &DFSchema, ty: &DataType) -> SchemaRef {
    if !planned.fields().iter().any(|field| has_mark(field)) {
        return result;
    }
    let mut fields = Vec::new();
    for (field, planned) in result.fields().iter().zip(planned.fields()) {
        let field = field.as_ref().clone();
        fields.push(if has_mark(planned) { field.with_data_type(ty.clone()) } else { field });
    }
    Arc::new(Schema::new(fields))
}

pub(super) fn unify(cx: &Context<'_>, role: Role, operands: &mut [&mut Expr]) -> DfResult<()> {
    // `f = -:v` compares FLOATs, but `coalesce(f, :v * 2)` keeps the digits of the product.
    let is_narrowed = if role == Role::Choice { is_variable } else { is_derived };
    narrow_beside_float(cx, operands, is_narrowed)
}

/// Narrows the operands of operators and functions.
pub(super) fn narrow_operands(cx: &Context<'_>, expr: &mut Expr) -> DfResult<()> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, right, .. }) => {
            narrow_beside_float(cx, &mut [left, right], is_variable)
        }
        Expr::ScalarFunction(call) if !call.args.iter().any(|argument| is_variable(cx, argument)) => Ok(()),
        Expr::ScalarFunction(call) if call.name() == "typeof" => {
            call.args.iter_mut().try_for_each(|argument| cx.cast(argument, &SqlType::Float32))
        }
        Expr::ScalarFunction(call) => {
            narrow_beside_float(cx, &mut Vec::from_iter(&mut call.args), is_variable)
        }
        _ => Ok(()),
    }
}

/// Casts the selected operands to FLOAT if the first other floating-point operand has FLOATs.
fn narrow_beside_float(
    cx: &Context<'_>,
    operands: &mut [&mut Expr],
    is_narrowed: fn(&Context<'_>, &Expr) -> bool,
) -> DfResult<()> {
    let (narrowed, others): (Vec<_>, Vec<_>) =
        operands.iter_mut().partition(|operand| is_narrowed(cx, operand));
    if narrowed.is_empty() {
        return Ok(());
    }
    let mut types = others.iter().filter_map(|operand| cx.type_of(operand)).map(element_type);
    if types.find(DataType::is_floating) != Some(DataType::Float32) {
        return Ok(());
    }
    narrowed.into_iter().try_for_each(|operand| cx.cast(operand, &SqlType::Float32))
}

fn element_type(ty: DataType) -> DataType {
    match ty {
        DataType::List(item) | DataType::FixedSizeList(item, _) => item.data_type().clone(),
        scalar => scalar,
    }
}

fn has_mark(field: &Field) -> bool {
    *field.data_type() == DataType::Float64 && field.metadata().contains_key(MARK)
}

fn is_variable(cx: &Context<'_>, expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) => call.name() == FUNCTION,
        Expr::Alias(alias) => is_variable(cx, &alias.expr),
        Expr::Column(column) => cx.schema.field_from_column(column).is_ok_and(|field| has_mark(field)),
        Expr::OuterReferenceColumn(field, _) => has_mark(field),
        Expr::ScalarSubquery(query) => query.subquery.schema().fields().iter().any(|field| has_mark(field)),
        _ => false,
    }
}

/// Whether this is a variable, or a DOUBLE only because it is computed from one.
fn is_derived(cx: &Context<'_>, expr: &Expr) -> bool {
    if is_variable(cx, expr) {
        return true;
    }
    if matches!(expr, Expr::ScalarFunction(call) if matches!(call.name(), CAST | TRY_CAST | "to_float64")) {
        return false;
    }
    let mut others = Vec::new();
    let mut has_variable = false;
    let _ = expr.apply_children(|operand| {
        if is_derived(cx, operand) {
            has_variable = true;
        } else {
            others.push(operand);
        }
        Ok(TreeNodeRecursion::Continue)
    });
    has_variable
        && cx.type_of(expr) == Some(DataType::Float64)
        && !others.iter().any(|other| cx.type_of(other) == Some(DataType::Float64))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct FloatVariable(Signature);

impl ScalarUDFImpl for FloatVariable {
    fn name(&self) -> &str {
        FUNCTION
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(DataType::Float64)
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> DfResult<FieldRef> {
        let field = Field::new(FUNCTION, DataType::Float64, true);
        Ok(Arc::new(field.with_metadata([(MARK.to_owned(), String::new())])))
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        Ok(call.args.swap_remove(0))
    }
}
