//! Rewrites functions that the engine expresses differently: conditionals that become CASE, alternative names, time units
//! written as keywords, and conditional aggregates.
//!
//! Takes a call as written and returns the equivalent call or expression for the engine. The worker decides which functions
//! exist and which types they accept.

use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    BinaryOperator, CaseWhen, DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr,
    FunctionArgumentClause, FunctionArguments, Ident, ObjectNamePart, OrderByExpr, OrderByOptions,
    OrderBySort,
};
use stevedore_types::spellings::Kind;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::expressions::{call, string};
use crate::lexer::is_name_part;
use crate::query::names::line_and_column_of;

/// Functions with a time unit argument that may be written as a keyword, and the index of that argument.
const UNIT_ARGUMENTS: &[(&str, usize)] = &[
    ("date_add", 0),
    ("date_between", 0),
    ("date_diff", 0),
    ("date_part", 0),
    ("date_sub", 0),
    ("date_trunc", 0),
    ("dateadd", 0),
    ("datebetween", 0),
    ("datediff", 0),
    ("datepart", 0),
    ("datesub", 0),
    ("datetrunc", 0),
    ("last_day", 1),
    ("next_day", 1),
    ("previous_day", 1),
    ("timestamp_between", 0),
    ("timestamp_diff", 0),
    ("timestampadd", 0),
    ("timestampdiff", 0),
];

/// The other functions that [`replacement`] handles.
const SCALARS: &[&str] = &[
    "equal_null",
    "if",
    "iff",
    "is_not_null",
    "is_null",
    "isnotnull",
    "isnull",
    "json_array_elements",
    "json_each",
    "mod",
    "to_decimal",
    "to_number",
    "to_numeric",
    "try_to_decimal",
    "try_to_number",
    "try_to_numeric",
];
const AGGREGATES: &[&str] = &[
    "arg_max",
    "arg_min",
    "avg_if",
    "count_if",
    "countif",
    "json_array_agg",
    "max_by",
    "max_if",
    "min_by",
    "min_if",
    "quantile_cont",
    "sum_if",
    "uniq",
];

/// Returns the names of the functions that are rewritten here. The flag marks aggregates.
pub(crate) fn rewritten_functions() -> impl Iterator<Item = (&'static str, bool)> {
    let scalars = Kind::Function.aliases().map(|(name, _)| name).chain(SCALARS.iter().copied());
    let aggregates = Kind::Aggregate.aliases().map(|(name, _)| name).chain(AGGREGATES.iter().copied());
    scalars.map(|name| (name, false)).chain(aggregates.map(|name| (name, true)))
}

/// Function names are rendered without quotes, so the worker would parse a name with special characters as SQL.
pub(super) fn check_name(function: &Function) -> Result<()> {
    let mut parts = function.name.0.iter().filter_map(ObjectNamePart::as_ident);
    let Some(odd) = parts.find(|part| part.value.starts_with('$') || !part.value.chars().all(is_name_part))
    else {
        return Ok(());
    };
    let (line, column) = line_and_column_of(odd);
    let error = Error::invalid("a function name can contain only letters, digits and '_'");
    Err(error.hint("system.functions lists them").at(line, column))
}

/// Adds the size of the text that the [`replacement`] of a call duplicates to `bytes`. `decode` copies its value for each
/// search.
///
/// # Errors
/// Resource exhausted, once the copies exceed the maximum statement length.
pub(super) fn count_copies(function: &Function, bytes: &mut usize) -> Result<()> {
    let ([ObjectNamePart::Identifier(name)], FunctionArguments::List(list)) =
        (function.name.0.as_slice(), &function.args)
    else {
        return Ok(());
    };
    if let [value, _, _, others @ ..] = list.args.as_slice()
        && name.value.eq_ignore_ascii_case("decode")
    {
        *bytes += value.to_string().len() * (others.len() / 2);
    }
    if *bytes <= crate::MAX_STATEMENT_BYTES {
        return Ok(());
    }
    let (line, column) = line_and_column_of(name);
    let error =
        Error::exhausted("decode repeats its first argument for each search, and the copies exceed 1 MiB");
    Err(error.hint("compute that value in a subquery").at(line, column))
}

/// Returns the expression that replaces a call whose arguments have not been rewritten yet.
///
/// # Errors
/// Invalid input, for a wrong number of arguments.
pub(super) fn replacement(function: &mut Function) -> Result<Option<Expr>> {
    let [ObjectNamePart::Identifier(ident)] = function.name.0.as_mut_slice() else { return Ok(None) };
    let position = line_and_column_of(ident);
    let name = ident.value.to_lowercase();
    let is_scalar = name == "decode" || SCALARS.contains(&name.as_str());
    let replaced = match name.as_str() {
        _ if is_scalar && !is_plain(function) => Err(Error::invalid(format!(
            "{name} takes only positional arguments, without DISTINCT, ORDER BY, FILTER or OVER"
        ))),
        "if" | "iff" => conditional(&name, arguments(function)).map(Some),
        "decode" if argument_count(function) > 2 => decode(arguments(function)).map(Some),
        "is_null" | "isnull" => one(&name, function).map(|value| Some(Expr::IsNull(value))),
        "is_not_null" | "isnotnull" => one(&name, function).map(|value| Some(Expr::IsNotNull(value))),
        "json_array_elements" | "json_each" => one(&name, function)
            .map(|value| Some(call("unnest", vec![call(&format!("__{name}"), vec![*value])]))),
        "mod" => two(&name, function).map(|(left, right)| Some(remainder(left, right))),
        "equal_null" => two(&name, function).map(|(a, b)| Some(Expr::IsNotDistinctFrom(a.into(), b.into()))),
        "to_decimal" | "to_number" | "to_numeric" | "try_to_decimal" | "try_to_number" | "try_to_numeric" => {
            decimal(&name, function).map(Some)
        }
        "count_if" | "countif" => match <[Expr; 1]>::try_from(arguments(function)) {
            Ok([condition]) => filtered_aggregate("count", None, condition, &name, function),
            Err(_) => Err(wrong_arguments(&format!("{name}(condition)"))),
        },
        "sum_if" | "avg_if" | "min_if" | "max_if" => {
            let plain = name.trim_end_matches("_if");
            two(&name, function).and_then(|(value, condition)| {
                filtered_aggregate(plain, Some(value), condition, &name, function)
            })
        }
        "uniq" => distinct_count(&name, function),
        "arg_max" | "max_by" => extreme(&name, function, false),
        "arg_min" | "min_by" => extreme(&name, function, true),
        "quantile_cont" => quantile(&name, function),
        "json_array_agg" => {
            rename(function, "array_agg");
            Ok(Some(call("__cast", vec![Expr::Function(function.clone()), string("VARIANT")])))
        }
        _ => {
            if matches!(name.as_str(), "group_concat" | "listagg" | "string_agg")
                && argument_count(function) == 1
            {
                push_argument(function, string(""));
            }
            unit_argument(&name, function);
            if let Some(known) =
                Kind::Function.resolve_alias(&name).or_else(|| Kind::Aggregate.resolve_alias(&name))
            {
                rename(function, known);
            }
            Ok(None)
        }
    };
    replaced.map_err(|error| error.at(position.0, position.1))
}

/// Whether a call has nothing that its replacement would lose.
fn is_plain(function: &Function) -> bool {
    let FunctionArguments::List(list) = &function.args else { return true };
    list.args.iter().all(|argument| matches!(argument, FunctionArg::Unnamed(FunctionArgExpr::Expr(_))))
        && list.duplicate_treatment.is_none()
        && list.clauses.is_empty()
        && function.filter.is_none()
        && function.over.is_none()
        && function.null_treatment.is_none()
        && function.within_group.is_empty()
}

fn rename(function: &mut Function, name: &str) {
    if let [ObjectNamePart::Identifier(ident)] = function.name.0.as_mut_slice() {
        name.clone_into(&mut ident.value);
    }
}

fn argument_count(function: &Function) -> usize {
    match &function.args {
        FunctionArguments::List(list) => list.args.len(),
        _ => 0,
    }
}

fn push_argument(function: &mut Function, argument: Expr) {
    if let FunctionArguments::List(list) = &mut function.args {
        list.args.push(FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)));
    }
}

/// Returns the arguments of a call. Those that are not plain expressions are skipped, which makes the argument count wrong.
fn arguments(function: &Function) -> Vec<Expr> {
    let FunctionArguments::List(list) = &function.args else { return Vec::new() };
    list.args
        .iter()
        .filter_map(|argument| match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
            _ => None,
        })
        .collect()
}

fn wrong_arguments(form: &str) -> Error {
    Error::invalid(format!("wrong number of arguments; write {form}"))
}

fn one(name: &str, function: &Function) -> Result<Box<Expr>> {
    match <[Expr; 1]>::try_from(arguments(function)) {
        Ok([value]) => Ok(Box::new(value)),
        Err(_) => Err(wrong_arguments(&format!("{name}(value)"))),
    }
}

fn two(name: &str, function: &Function) -> Result<(Expr, Expr)> {
    match <[Expr; 2]>::try_from(arguments(function)) {
        Ok([first, second]) => Ok((first, second)),
        Err(_) => Err(wrong_arguments(&format!("{name} with two arguments"))),
    }
}

/// Builds a CASE, which evaluates only the selected branch.
fn case(conditions: Vec<CaseWhen>, otherwise: Option<Expr>) -> Expr {
    Expr::Case {
        case_token: AttachedToken::empty(),
        end_token: AttachedToken::empty(),
        operand: None,
        conditions,
        else_result: otherwise.map(Box::new),
    }
}

/// `if(condition, value, …, otherwise)`.
fn conditional(name: &str, arguments: Vec<Expr>) -> Result<Expr> {
    if arguments.len() < 3 || arguments.len().is_multiple_of(2) {
        return Err(wrong_arguments(&format!(
            "{name}(condition, value, otherwise) or {name}(condition, value, condition, value, …, otherwise)"
        )));
    }
    let mut rest = arguments.into_iter();
    let mut conditions = Vec::new();
    loop {
        let Some(first) = rest.next() else { return Ok(case(conditions, None)) };
        match rest.next() {
            Some(result) => conditions.push(CaseWhen { condition: first, result }),
            None => return Ok(case(conditions, Some(first))),
        }
    }
}

/// `decode(value, search, result, …[, otherwise])`. NULL matches NULL.
fn decode(arguments: Vec<Expr>) -> Result<Expr> {
    let mut rest = arguments.into_iter();
    let value = rest.next().ok_or_else(|| wrong_arguments("decode(value, search, result, …)"))?;
    let mut conditions = Vec::new();
    loop {
        let Some(search) = rest.next() else { return Ok(case(conditions, None)) };
        match rest.next() {
            Some(result) => {
                let condition = Expr::IsNotDistinctFrom(Box::new(value.clone()), Box::new(search));
                conditions.push(CaseWhen { condition, result });
            }
            None => return Ok(case(conditions, Some(search))),
        }
    }
}

fn remainder(left: Expr, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op: BinaryOperator::Modulo, right: Box::new(right) }
}

/// `to_decimal(value[, precision[, scale]])` or `to_decimal(precision, scale)(value)`.
fn decimal(name: &str, function: &Function) -> Result<Expr> {
    let form = format!("{name}(value, precision, scale)");
    let mut rest = arguments(function).into_iter();
    let value = rest.next().ok_or_else(|| wrong_arguments(&form))?;
    let parameters: Vec<String> = match (&function.parameters, rest.len()) {
        (FunctionArguments::List(list), 0) => list.args.iter().map(ToString::to_string).collect(),
        (FunctionArguments::None, 0) => vec!["38".to_owned(), "0".to_owned()],
        (FunctionArguments::None, 1 | 2) => {
            rest.map(|size| size.to_string()).chain(["0".to_owned()]).take(2).collect()
        }
        _ => return Err(wrong_arguments(&form)),
    };
    if parameters.iter().any(|size| size.parse::<u64>().is_err()) {
        let error = Error::invalid(format!("the precision and scale of {name} must be integer literals"));
        return Err(error.hint(format!("write {form}; a format is not supported")));
    }
    let ty = SqlType::parse(&format!("DECIMAL({})", parameters.join(", ")))?;
    let cast = if name.starts_with("try_") { "__try_cast" } else { "__cast" };
    Ok(call(cast, vec![value, string(&ty.to_string())]))
}

/// Builds an aggregate over the rows that satisfy a condition. Without a value, it counts them.
fn filtered_aggregate(
    plain: &str,
    value: Option<Expr>,
    condition: Expr,
    name: &str,
    function: &mut Function,
) -> Result<Option<Expr>> {
    if function.filter.is_some() {
        return Err(Error::not_supported(format!("FILTER after {name}")));
    }
    rename(function, plain);
    if let FunctionArguments::List(list) = &mut function.args {
        list.args =
            vec![FunctionArg::Unnamed(value.map_or(FunctionArgExpr::Wildcard, FunctionArgExpr::Expr))];
    }
    function.filter = Some(Box::new(condition));
    Ok(None)
}

fn distinct_count(name: &str, function: &mut Function) -> Result<Option<Expr>> {
    one(name, function)?;
    rename(function, "count");
    if let FunctionArguments::List(list) = &mut function.args {
        list.duplicate_treatment = Some(DuplicateTreatment::Distinct);
    }
    Ok(None)
}

/// `arg_max(value, by)`: `value` from the row with the largest `by`. Rows where `by` is NULL sort last.
fn extreme(name: &str, function: &mut Function, smallest: bool) -> Result<Option<Expr>> {
    let (value, by) = two(name, function)?;
    rename(function, "first_value");
    if let FunctionArguments::List(list) = &mut function.args {
        list.args = vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(value))];
        list.clauses = vec![FunctionArgumentClause::OrderBy(vec![OrderByExpr {
            expr: by,
            options: OrderByOptions {
                sort: Some(if smallest { OrderBySort::Asc } else { OrderBySort::Desc }),
                nulls_first: Some(false),
            },
            with_fill: None,
        }])];
    }
    Ok(None)
}

/// `quantile_cont(0.5)(value)`.
fn quantile(name: &str, function: &mut Function) -> Result<Option<Expr>> {
    let value = *one(name, function)?;
    let level = match std::mem::replace(&mut function.parameters, FunctionArguments::None) {
        FunctionArguments::List(list) if list.args.len() == 1 => list,
        _ => return Err(wrong_arguments(&format!("{name}(level)(value), as in {name}(0.5)(x)"))),
    };
    rename(function, "percentile_cont");
    function.args = FunctionArguments::List(level);
    function.within_group =
        vec![OrderByExpr { expr: value, options: OrderByOptions::default(), with_fill: None }];
    Ok(None)
}

/// `date_trunc(MONTH, x)`: converts the unit keyword to the string that the engine expects.
fn unit_argument(name: &str, function: &mut Function) {
    let Some((_, position)) = UNIT_ARGUMENTS.iter().find(|(known, _)| *known == name) else { return };
    let FunctionArguments::List(list) = &mut function.args else { return };
    if let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))) = list.args.get_mut(*position)
        && let Expr::Identifier(Ident { value, quote_style: None, .. }) = argument
    {
        *argument = string(&value.to_lowercase());
    }
}
