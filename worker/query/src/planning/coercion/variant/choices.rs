//! The type of a choice between a VARIANT and other values, as in CASE, `coalesce` and UNION.
//!
//! Beside a string, boolean, date or timestamp, a VARIANT is cast to that type. Otherwise the other values become VARIANTs.

use arrow::datatypes::{DataType, Field};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, ExprSchemable, when};
use stevedore_compute::error::to_datafusion;
use stevedore_compute::functions::variant::encoding::Encoding;
use stevedore_compute::functions::variant::fields::{contains, is_variant};
use stevedore_decode::variant::{MAX_NESTING, canonical_into};
use stevedore_types::sql_type::SqlType;

use super::{cast, encode, encode_all, to_variant, with_variants};
use crate::planning::coercion::{Context, sites, typed};

pub(super) fn unify(cx: &Context<'_>, variants: &Field, operands: &mut [&mut Expr]) -> DfResult<()> {
    if operands.iter().any(|operand| needs_text(cx, operand, variants)) {
        encode_all(operands.iter_mut().map(|operand| &mut **operand), Encoding::Text, cx.schema);
        return Ok(());
    }
    let types: Vec<_> =
        operands.iter().filter_map(|operand| SqlType::from_arrow(&cx.type_of(operand)?).ok()).collect();
    if let Some(ty) =
        [SqlType::Timestamp, SqlType::Date, SqlType::Boolean].iter().find(|ty| types.contains(ty))
    {
        return operands.iter_mut().try_for_each(|operand| cast(cx, operand, ty));
    }
    if operands.iter().any(|operand| cx.is_variant(operand)) {
        return operands.iter_mut().try_for_each(|operand| to_variant(cx, operand));
    }
    let ty = SqlType::from_arrow_field(variants).map_err(to_datafusion)?;
    let mut others = operands.iter_mut().filter(|operand| with_variants(operand, cx.schema).is_none());
    others.try_for_each(|operand| cx.cast(operand, &ty))
}

/// Whether an operand has strings where another has `variants`. A literal such as `'{}'` counts as a VARIANT.
fn needs_text(cx: &Context<'_>, operand: &Expr, variants: &Field) -> bool {
    let is_json = |text: &str| {
        text.starts_with(['{', '[', '"']) && canonical_into(text, MAX_NESTING, &mut String::new()).is_ok()
    };
    match operand {
        Expr::Placeholder(_) => true,
        Expr::Literal(value, _) if value.try_as_str().flatten().is_some_and(is_json) => false,
        _ if is_variant(variants) => cx.is_text(operand),
        _ => operand.to_field(cx.schema).is_ok_and(|(_, field)| {
            !contains(&field, is_variant) && contains(&field, |part| part.data_type().is_string())
        }),
    }
}

pub(super) fn expand(cx: &Context<'_>, mut call: ScalarFunction) -> DfResult<Expr> {
    let has_variants = |args: &[Expr]| args.iter().any(|arg| with_variants(arg, cx.schema).is_some());
    let is_number = |arg: &Expr| cx.type_of(arg).is_some_and(|ty| ty.is_numeric());
    match (call.func.name(), call.args.as_slice()) {
        // The second argument is only compared.
        ("nullif", args @ [value, other]) if has_variants(args) && !is_number(other) => {
            return when(typed(cx, value.clone().eq(other.clone()))?, Expr::default())
                .otherwise(value.clone());
        }
        // These return the type of the number, as they do for a string.
        ("coalesce" | "greatest" | "least" | "nullif" | "make_array", args)
            if has_variants(args) && args.iter().any(is_number) =>
        {
            encode_all(&mut call.args, Encoding::Text, cx.schema);
        }
        ("nvl", [value, other]) if cx.is_variant(value) && cx.type_of(other) == Some(DataType::Boolean) => {
            call.args.iter_mut().try_for_each(|arg| to_variant(cx, arg))?;
        }
        _ => {}
    }
    Ok(Expr::ScalarFunction(call))
}

/// Makes a choice between unified operands return their type.
pub(super) fn keep_type(cx: &Context<'_>, mut choice: Expr, encoding: Encoding) -> Expr {
    let mut variants = None;
    for operand in sites::choices(&mut choice) {
        variants = encode(operand, encoding, cx.schema).or(variants);
    }
    match variants {
        Some(field) => encoding.decode(choice, &field),
        None => choice,
    }
}
