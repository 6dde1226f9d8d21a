//! Finds the fields of a text file that a SELECT orders against each other. They have no declared type, so `9.50 > 10.00` can hold.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Statement, Visitor,
};
use stevedore_compute::functions::VARIANT_GET;
use stevedore_decode::binding::Contract;
use stevedore_query::scans::file_columns::Metadata;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, Result};
use stevedore_walk::walk;

/// The functions whose result is as untyped as their first argument.
const KEEP_TEXT: [&str; 11] = [
    VARIANT_GET,
    "btrim",
    "coalesce",
    "ifnull",
    "ltrim",
    "nullif",
    "nvl",
    "replace",
    "rtrim",
    "split_part",
    "trim",
];

/// Returns the warning if ON_WARNING accepts it. JSON numbers compare by value, so JSON gets none.
///
/// # Errors
/// Invalid input if the load would hold every file.
pub(super) fn check(statement: &Statement, kind: FormatKind, contract: &Contract) -> Result<Option<Note>> {
    if !kind.is_delimited() {
        return Ok(None);
    }
    let ControlFlow::Break([left, right]) = walk(statement, &mut Comparisons) else { return Ok(None) };
    let problem = format!(
        "the SELECT compares the untyped fields {left} and {right}, and as text 9 is greater than 10"
    );
    let remedy = "cast both to the type that you mean, such as ::DOUBLE, ::DATE or ::VARCHAR";
    if contract.rules.on_warning.applies_to(&Code::TEXT_COMPARISON) {
        return Err(Error::invalid(problem).diagnosed(Code::TEXT_COMPARISON).hint(remedy));
    }
    Ok(Some(Note::new(Code::TEXT_COMPARISON, format!("{problem}; {remedy}"))))
}

struct Comparisons;

impl Visitor for Comparisons {
    type Break = [String; 2];

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Self::Break> {
        use BinaryOperator::{Gt, GtEq, Lt, LtEq};
        let operands: Vec<&Expr> = match expr {
            Expr::BinaryOp { left, op: Gt | GtEq | Lt | LtEq, right } => vec![left, right],
            Expr::Between { expr, low, high, .. } => vec![expr, low, high],
            _ => arguments_of(expr, &["greatest", "least"]),
        };
        match operands.into_iter().map(untyped_field).collect::<Option<Vec<_>>>().as_deref() {
            Some([left, right, ..]) => ControlFlow::Break([left.clone(), right.clone()]),
            _ => ControlFlow::Continue(()),
        }
    }
}

fn untyped_field(expr: &Expr) -> Option<String> {
    let name = match expr {
        Expr::Identifier(name) => name,
        Expr::CompoundIdentifier(parts) => parts.last()?,
        Expr::Nested(inner) | Expr::Trim { expr: inner, .. } => return untyped_field(inner),
        _ => return untyped_field(arguments_of(expr, &KEEP_TEXT).first()?),
    };
    Metadata::of_name(&name.value).is_none().then(|| name.value.clone())
}

/// Empty unless the expression calls one of these functions.
fn arguments_of<'a>(expr: &'a Expr, functions: &[&str]) -> Vec<&'a Expr> {
    let Expr::Function(call) = expr else { return Vec::new() };
    let FunctionArguments::List(list) = &call.args else { return Vec::new() };
    if !functions.contains(&call.name.to_string().as_str()) {
        return Vec::new();
    }
    let values = list.args.iter().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    values.collect()
}
