//! Gives `nvl` and `nvl2` the types of their results, and evaluates a volatile operand of `coalesce` only once.

use arrow::datatypes::DataType;
use datafusion::common::utils::take_function_args;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Case, Expr, ExprSchemable, cast};
use stevedore_compute::functions::CAST;
use stevedore_compute::functions::cast::target_of;
use stevedore_compute::functions::eager::FIRST_NON_NULL;
use stevedore_types::sql_type::SqlType;

use super::{Context, numbers};

/// Replaces a shorthand with the general form, before its operands are unified.
pub(super) fn expand(cx: &Context<'_>, expr: Expr) -> DfResult<Expr> {
    let Expr::ScalarFunction(mut call) = expr else { return Ok(expr) };
    match (call.name(), call.args.len()) {
        // As in `nvl(closed_on, 'never')`.
        ("nvl", 2) if call.args.iter().any(|arg| cx.is_text(arg) && !is_date_literal(cx, arg)) => {
            for arg in call.args.iter_mut().filter(|arg| cx.type_of(arg).is_some_and(|ty| ty.is_temporal())) {
                *arg = cast(std::mem::take(arg), DataType::Utf8);
            }
        }
        ("nvl", 2) => numbers::unify_like_arithmetic(cx, &mut call.args)?,
        ("nvl2", 3) => {
            let [tested, then, otherwise] = take_function_args("nvl2", call.args)?.map(Box::new);
            return Ok(Expr::Case(Case::new(
                None,
                vec![(Box::new(Expr::IsNotNull(tested)), then)],
                Some(otherwise),
            )));
        }
        _ => {}
    }
    Ok(Expr::ScalarFunction(call))
}

fn is_date_literal(cx: &Context<'_>, text: &Expr) -> bool {
    // A number such as '0' would be cast as an epoch.
    let literal = text.as_literal().filter(|value| value.to_string().parse::<f64>().is_err());
    literal.is_some_and(|value| cx.can_cast(value, &SqlType::Timestamp))
}

/// Reads the string in `coalesce(price, 0)::DOUBLE` as the type of the cast, and not as an integer. This waits for the analyzer,
/// because the SQL planner must still recognize the call as a group key.
pub(super) fn cast_operands(cx: &Context<'_>, mut expr: Expr) -> DfResult<Expr> {
    if let Expr::ScalarFunction(outer) = &mut expr
        && outer.name() == CAST
        && let Some(target) = target_of(outer).filter(SqlType::is_numeric)
        && let Expr::ScalarFunction(choice) = &mut outer.args[0]
        && choice.name() == "coalesce"
        && choice.args.iter().any(|arg| cx.is_text(arg))
        && choice.args.iter().any(|arg| cx.type_of(arg).is_some_and(|ty| ty.is_integer()))
        && !target.to_arrow().is_integer()
    {
        choice.args.iter_mut().try_for_each(|arg| cx.cast(arg, &target))?;
    }
    Ok(expr)
}

pub(super) fn rewrite(cx: &Context<'_>, expr: Expr) -> DfResult<Expr> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == "nvl" => coalesce_once(cx, nvl(cx, call)?),
        Expr::ScalarFunction(call) if call.name() == "coalesce" => coalesce_once(cx, call),
        other => Ok(other),
    }
}

/// DataFusion's `nvl` supports few types, and converts the others to floats or strings. It remains for operands without a
/// common type, as in `nvl(id, 'none')`.
fn nvl(cx: &Context<'_>, mut call: ScalarFunction) -> DfResult<ScalarFunction> {
    let coalesce = cx.function("coalesce")?;
    let types: Vec<DataType> = call.args.iter().filter_map(|arg| cx.type_of(arg)).collect();
    let awaits_value = call.args.iter().any(|arg| matches!(arg, Expr::Placeholder(_)));
    let may_be_text =
        awaits_value || types.iter().any(DataType::is_string) || types.iter().all(DataType::is_null);
    if types.len() == 2 && !may_be_text && coalesce.coerce_types(&types).is_ok() {
        call.func = coalesce;
    }
    Ok(call)
}

/// DataFusion plans `coalesce(a, b)` as `CASE WHEN a IS NOT NULL THEN a ELSE b END`.
fn coalesce_once(cx: &Context<'_>, call: ScalarFunction) -> DfResult<Expr> {
    let is_unstable = |arg: &Expr| arg.is_volatile() && arg.nullable(cx.schema).unwrap_or(true);
    let repeats = call.args.iter().rev().skip(1).any(is_unstable);
    let ty = repeats.then(|| cx.type_of(&Expr::ScalarFunction(call.clone()))).flatten();
    let Some(ty) = ty.filter(|ty| SqlType::from_arrow(ty).is_ok()) else {
        return Ok(Expr::ScalarFunction(call));
    };
    let mut args = call.args.into_iter().rev().map(|arg| arg.cast_to(&ty, cx.schema));
    let last = args.next().transpose()?.unwrap_or_default();
    args.try_fold(last, |rest, arg| {
        let arg = arg?;
        cx.call(if is_unstable(&arg) { FIRST_NON_NULL } else { "coalesce" }, vec![arg, rest])
    })
}
