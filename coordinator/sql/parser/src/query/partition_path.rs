//! Escapes the values in the PARTITION BY of an unload. In `'dept=' || dept`, a `/` of the value must not start a directory.

use sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Query, SelectItem, SetExpr, Value,
};
use stevedore_types::location::hive_partitions::NULL;

use super::rewrite::{call, string};

/// The path is the last column of the query.
pub(super) fn escape_values(query: &mut Query) {
    let SetExpr::Select(select) = query.body.as_mut() else { return };
    let Some(SelectItem::ExprWithAlias { expr: path, .. }) = select.projection.last_mut() else { return };
    escape_parts(path, &mut false, true);
}

/// `is_in_value` says whether the constants so far end after the `=` of a directory. With `names_null`, a NULL value keeps its key,
/// because readers skip or refuse a directory without one.
fn escape_parts(part: &mut Expr, is_in_value: &mut bool, names_null: bool) {
    match part {
        Expr::Nested(inner) => escape_parts(inner, is_in_value, names_null),
        Expr::BinaryOp { left, op: BinaryOperator::StringConcat, right } => {
            escape_parts(left, is_in_value, names_null);
            escape_parts(right, is_in_value, names_null);
        }
        Expr::Value(constant) => {
            if let Value::SingleQuotedString(text) = &constant.value
                && let Some(last) = text.chars().rfind(|c| matches!(c, '/' | '='))
            {
                *is_in_value = last == '=';
            }
        }
        Expr::Function(function) if function.name.to_string().eq_ignore_ascii_case("concat") => {
            arguments(&mut function.args)
                .for_each(|argument| escape_parts(argument, is_in_value, names_null));
        }
        value if *is_in_value => {
            let right = Box::new(Expr::Nested(Box::new(std::mem::replace(value, string("")))));
            let text = Expr::BinaryOp { left: Box::new(string("")), op: BinaryOperator::StringConcat, right };
            let escaped = call("__directory_value", vec![text]);
            *value = if names_null { call("coalesce", vec![escaped, string(NULL)]) } else { escaped };
        }
        // These choose among whole paths, and a function may replace NULL.
        Expr::Function(function) => {
            arguments(&mut function.args).for_each(|argument| escape_parts(argument, &mut false, false));
        }
        Expr::Case { conditions, else_result, .. } => {
            let results =
                conditions.iter_mut().map(|when| &mut when.result).chain(else_result.as_deref_mut());
            results.for_each(|result| escape_parts(result, &mut false, names_null));
        }
        _ => {}
    }
}

fn arguments(list: &mut FunctionArguments) -> impl Iterator<Item = &mut Expr> {
    let arguments = if let FunctionArguments::List(list) = list { list.args.as_mut_slice() } else { &mut [] };
    arguments.iter_mut().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    })
}
