//! Implicitly casts a string that is combined with a number or boolean, as in `$1 + 1` and `$2 > 10` on the fields of a
//! CSV file.
//!
//! In arithmetic and in mathematical functions, a string becomes a DOUBLE, or causes an error that quotes it. `text_comparison`
//! compares strings with numbers. Fields of CSV and TSV files are strings whatever they represent, so they are marked to
//! distinguish them from table columns.

use arrow::datatypes::{DataType, Field};
use datafusion::common::ExprSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use stevedore_compute::functions::numbers::FLOOR_DIV;
use stevedore_compute::functions::{DIV, NUMBER, is_variant, type_of};
use stevedore_types::sql_type::SqlType;

use super::{Context, Role};

/// Marks the columns that hold fields of text files. Its value is the type that a load would give them, if that was asked for.
const OF_TEXT_FILE: &str = "stevedore.of_text_file";

/// Marks a column of a CSV or TSV file, whose strings may represent numbers or dates.
pub fn of_text_file(column: Field, inferred: Option<&SqlType>) -> Field {
    if *column.data_type() != DataType::Utf8 {
        return column;
    }
    column.with_metadata([(OF_TEXT_FILE.to_owned(), inferred.map_or_default(SqlType::to_string))])
}

/// The inferred type that [`of_text_file`] was given, if a result column is that very field.
pub(crate) fn inferred_type(column: &Field) -> Option<SqlType> {
    let text = column.metadata().get(OF_TEXT_FILE).filter(|_| *column.data_type() == DataType::Utf8)?;
    SqlType::parse(text).ok()
}

/// How an operator uses its operands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Use {
    Compute,
    Order,
    Equate,
    /// AND, OR.
    Decide,
}

impl Use {
    fn of(op: Operator) -> Option<Self> {
        Some(match op {
            Operator::Plus | Operator::Minus | Operator::Multiply | Operator::Divide | Operator::Modulo => {
                Self::Compute
            }
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => Self::Order,
            Operator::Eq | Operator::NotEq | Operator::IsDistinctFrom | Operator::IsNotDistinctFrom => {
                Self::Equate
            }
            Operator::And | Operator::Or => Self::Decide,
            _ => return None,
        })
    }
}

pub(super) fn unify(cx: &Context<'_>, role: Role, operands: &mut [&mut Expr]) -> DfResult<()> {
    match role {
        Role::Equality => coerce(cx, Operator::Eq, operands),
        Role::Ordering => coerce(cx, Operator::Lt, operands),
        Role::Choice => Ok(()),
    }
}

pub(super) fn rewrite(cx: &Context<'_>, mut expr: Expr) -> DfResult<Expr> {
    match &mut expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right })
            if matches!(Use::of(*op), Some(Use::Compute | Use::Decide)) =>
        {
            coerce(cx, *op, &mut [left, right])?
        }
        Expr::Negative(inner) if cx.is_text(inner) => cx.wrap(NUMBER, inner)?,
        Expr::ScalarFunction(ScalarFunction { func, args }) => parse_arguments(cx, func.name(), args)?,
        Expr::AggregateFunction(call) => parse_arguments(cx, call.func.name(), &mut call.params.args)?,
        Expr::WindowFunction(call) => parse_arguments(cx, call.fun.name(), &mut call.params.args)?,
        _ => {}
    }
    Ok(expr)
}

/// Converts the string arguments of a function that takes numbers.
fn parse_arguments(cx: &Context<'_>, function: &str, args: &mut [Expr]) -> DfResult<()> {
    for (index, arg) in args.iter_mut().enumerate() {
        match parameter_type(function, index).filter(|_| cx.is_text(arg)) {
            Some(CoercedType::Number) => cx.wrap(NUMBER, arg)?,
            Some(CoercedType::Type(ty)) => cx.cast(arg, &ty)?,
            None => {}
        }
    }
    Ok(())
}

fn parameter_type(function: &str, index: usize) -> Option<CoercedType> {
    Some(match function {
        "round" | "trunc" if index > 0 => CoercedType::Type(SqlType::Int64),
        "bit_and" | "bit_or" | "bit_xor" | "factorial" | "gcd" | "lcm" => CoercedType::Type(SqlType::Int64),
        DIV | FLOOR_DIV | "abs" | "acos" | "acosh" | "asin" | "asinh" | "atan" | "atan2" | "atanh"
        | "cbrt" | "ceil" | "cos" | "cosh" | "cot" | "degrees" | "div0" | "divnull" | "exp" | "floor"
        | "isnan" | "iszero" | "ln" | "log10" | "log2" | "nanvl" | "radians" | "round" | "signum" | "sin"
        | "sinh" | "sqrt" | "tan" | "tanh" | "trunc" => CoercedType::Number,
        "approx_median"
        | "approx_percentile_cont"
        | "avg"
        | "corr"
        | "covar_pop"
        | "covar_samp"
        | "median"
        | "percentile_cont"
        | "stddev"
        | "stddev_pop"
        | "sum"
        | "var"
        | "var_pop" => CoercedType::Number,
        _ if function.starts_with("regr_") => CoercedType::Number,
        _ => return None,
    })
}

/// Casts the first operand to suit the others, and the others to suit the first.
fn coerce(cx: &Context<'_>, op: Operator, operands: &mut [&mut Expr]) -> DfResult<()> {
    let types: Option<Vec<_>> = operands.iter().map(|operand| TextType::of(operand, cx.schema)).collect();
    let (Some(used), Some(types @ [first, others @ ..])) = (Use::of(op), types.as_deref()) else {
        return Ok(());
    };
    // A string that is compared with any string stays one.
    let beside_first = others.iter().find(|ty| matches!(ty, TextType::Text)).or(others.first());
    let besides = beside_first.into_iter().chain(std::iter::repeat(first));
    for ((operand, ty), other) in operands.iter_mut().zip(types).zip(besides) {
        match target(used, ty, other) {
            Some(CoercedType::Number) => cx.wrap(NUMBER, operand)?,
            Some(CoercedType::Type(ty)) => cx.cast(operand, &ty)?,
            None => {}
        }
    }
    Ok(())
}

/// The type to cast one operand to, given the other.
fn target(used: Use, ty: &TextType, other: &TextType) -> Option<CoercedType> {
    let TextType::Text = *ty else { return None };
    match (used, other) {
        (Use::Compute, TextType::Text | TextType::Number) => Some(CoercedType::Number),
        (Use::Order | Use::Equate | Use::Decide, TextType::Boolean) => {
            Some(CoercedType::Type(SqlType::Boolean))
        }
        _ => None,
    }
}

enum CoercedType {
    Number,
    Type(SqlType),
}

/// The classification of a type for string coercion.
enum TextType {
    Text,
    Number,
    Boolean,
    Other,
}

impl TextType {
    /// Returns `None` if the type is not known yet.
    fn of(expr: &Expr, schema: &dyn ExprSchema) -> Option<Self> {
        Some(match type_of(expr, schema).ok()? {
            _ if is_variant(expr, schema) => Self::Other,
            DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => Self::Text,
            ty if ty.is_numeric() => Self::Number,
            DataType::Boolean => Self::Boolean,
            _ => Self::Other,
        })
    }
}

/// Whether the expression is a field of a text file, or is computed from one.
pub(super) fn is_field(expr: &Expr, schema: &dyn ExprSchema) -> bool {
    let is_marked = |expr: &Expr| match expr {
        Expr::Column(column) => {
            schema.metadata(column).is_ok_and(|metadata| metadata.contains_key(OF_TEXT_FILE))
        }
        _ => false,
    };
    expr.exists(|expr| Ok(is_marked(expr))).unwrap_or(false)
}
