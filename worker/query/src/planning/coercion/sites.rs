//! Finds the operands that must share a type, and passes them to every family.

use std::collections::HashMap;
use std::iter::once;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, Fields};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema, JoinConstraint};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::{InList, InSubquery, ScalarFunction, SetComparison};
use datafusion::logical_expr::type_coercion::other::get_coerce_type_for_case_expression;
use datafusion::logical_expr::{
    Between, BinaryExpr, Case, Expr, ExprSchemable, Join, LogicalPlan, Operator, Projection, Subquery, ident,
};

use super::{Context, Role, unify};

fn role_of(op: Operator) -> Option<Role> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    match op {
        Eq | NotEq | IsDistinctFrom | IsNotDistinctFrom => Some(Role::Equality),
        Lt | LtEq | Gt | GtEq => Some(Role::Ordering),
        _ => None,
    }
}

pub(super) fn unify_operands(cx: &Context<'_>, expr: &mut Expr) -> DfResult<()> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            role_of(*op).map_or(Ok(()), |role| unify(cx, role, &mut [left, right]))
        }
        Expr::Between(Between { expr, low, high, .. }) => unify(cx, Role::Ordering, &mut [expr, low, high]),
        Expr::InList(InList { expr, list, .. }) => {
            unify_all(cx, Role::Equality, once(expr.as_mut()).chain(list))
        }
        Expr::Case(case) => unify_case(cx, case),
        Expr::InSubquery(InSubquery { expr, subquery, .. }) => {
            unify_subquery(cx, Role::Equality, expr, subquery)
        }
        Expr::SetComparison(SetComparison { expr, subquery, op, .. }) => {
            role_of(*op).map_or(Ok(()), |role| unify_subquery(cx, role, expr, subquery))
        }
        Expr::ScalarFunction(call) if call.name() == "make_array" => {
            unify_all(cx, Role::Choice, &mut call.args)
        }
        _ => unify_all(cx, Role::Choice, choices(expr)),
    }
}

/// The operands that have the type of the result, if the node returns one of them.
pub(super) fn choices(expr: &mut Expr) -> Vec<&mut Expr> {
    match expr {
        Expr::Case(case) => branches(case).collect(),
        Expr::ScalarFunction(ScalarFunction { func, args }) => match func.name() {
            "coalesce" | "nvl" | "ifnull" | "nullif" | "greatest" | "least" => args.iter_mut().collect(),
            _ => Vec::new(),
        },
        Expr::WindowFunction(window) => match window.fun.name() {
            "lag" | "lead" => window.params.args.iter_mut().step_by(2).collect(),
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

pub(super) fn unify_all<'a>(
    cx: &Context<'_>,
    role: Role,
    operands: impl IntoIterator<Item = &'a mut Expr>,
) -> DfResult<()> {
    let mut operands = Vec::from_iter(operands);
    if operands.len() < 2 { Ok(()) } else { unify(cx, role, &mut operands) }
}

/// Unifies each position of compared tuples, as in `(a, b) IN ((1, 2), (3, 4))`.
pub(super) fn unify_tuples(cx: &Context<'_>, role: Role, operands: &mut [&mut Expr]) -> DfResult<()> {
    let tuples = operands.iter_mut().map(|operand| match &mut **operand {
        Expr::ScalarFunction(call) if call.name() == "struct" => Some(&mut call.args),
        _ => None,
    });
    let mut tuples: Vec<_> = tuples.collect::<Option<_>>().unwrap_or_default();
    (0..tuples.first().map_or(0, |tuple| tuple.len()))
        .try_for_each(|index| unify_all(cx, role, tuples.iter_mut().filter_map(|tuple| tuple.get_mut(index))))
}

fn branches(case: &mut Case) -> impl Iterator<Item = &mut Expr> {
    case.when_then_expr.iter_mut().map(|(_, then)| then.as_mut()).chain(case.else_expr.as_deref_mut())
}

fn unify_case(cx: &Context<'_>, case: &mut Case) -> DfResult<()> {
    if let Some(tested) = case.expr.as_deref_mut() {
        let values = case.when_then_expr.iter_mut().map(|(when, _)| when.as_mut());
        unify_all(cx, Role::Equality, once(tested).chain(values))?;
    }
    unify_all(cx, Role::Choice, branches(case))?;
    // DataFusion reports the type of the first branch as that of the CASE, so the branches get their common type now.
    let Some(types) = branches(case).map(|branch| cx.type_of(branch)).collect::<Option<Vec<_>>>() else {
        return Ok(());
    };
    let otherwise = types.last().filter(|_| case.else_expr.is_some());
    let Some(common) = get_coerce_type_for_case_expression(&types, otherwise) else { return Ok(()) };
    for (branch, ty) in branches(case).zip(types) {
        if ty != common && ty != DataType::Null {
            *branch = std::mem::take(branch).cast_to(&common, cx.schema)?;
        }
    }
    Ok(())
}

fn unify_subquery(cx: &Context<'_>, role: Role, tested: &mut Expr, subquery: &mut Subquery) -> DfResult<()> {
    if subquery.subquery.schema().fields().len() != 1 {
        return Ok(());
    }
    let plan = &mut subquery.subquery;
    let (mut values, schema) = stand_ins(std::slice::from_ref(plan), 0)?;
    unify_all(&cx.with_schema(&cx.schema.join(&schema)?), role, once(tested).chain(&mut values))?;
    // A converted column needs a new name, because a correlated condition may read the original.
    replace_columns(plan, values, |value, _| value.alias("__compared"))
}

/// Unifies each column of the inputs of a UNION.
pub(super) fn unify_inputs(cx: &Context<'_>, inputs: &mut [Arc<LogicalPlan>]) -> DfResult<()> {
    let mut rows = vec![Vec::new(); inputs.len()];
    for index in 0..inputs.first().map_or(0, |input| input.schema().fields().len()) {
        let (mut values, schema) = stand_ins(inputs, index)?;
        unify_all(&cx.with_schema(&schema), Role::Choice, &mut values)?;
        rows.iter_mut().zip(values).for_each(|(row, value)| row.push(value));
    }
    let keep_name = |value: Expr, column: Column| value.alias_qualified(column.relation, column.name);
    inputs.iter_mut().zip(rows).try_for_each(|(input, row)| replace_columns(input, row, keep_name))
}

/// Unifies the keys of USING, NATURAL, INTERSECT and EXCEPT. The two sides may have columns of the same name.
pub(super) fn unify_keys(cx: &Context<'_>, join: &mut Join) -> DfResult<()> {
    for (left, right) in &mut join.on {
        let fields = [left.to_field(join.left.schema())?.1, right.to_field(join.right.schema())?.1];
        let (mut values, schema) = columns_for(fields.iter().map(AsRef::as_ref))?;
        unify_all(&cx.with_schema(&schema), Role::Equality, &mut values)?;
        for (key, value) in [left, right].into_iter().zip(values) {
            if !matches!(value, Expr::Column(_)) {
                *key = substituted(value, key)?;
                // The keys of USING must be plain columns.
                join.join_constraint = JoinConstraint::On;
            }
        }
    }
    Ok(())
}

/// Returns a column with a unique name for each field, and the schema of these columns.
fn columns_for<'a>(fields: impl Iterator<Item = &'a Field>) -> DfResult<(Vec<Expr>, DFSchema)> {
    let fields: Fields =
        fields.zip(1..).map(|(field, n)| field.clone().with_name(format!("__operand_{n}"))).collect();
    let columns = fields.iter().map(|field| ident(field.name())).collect();
    Ok((columns, DFSchema::from_unqualified_fields(fields, HashMap::new())?))
}

/// Returns an operand that represents one column of each plan: its literal if it is one, otherwise a column of the schema.
fn stand_ins(plans: &[Arc<LogicalPlan>], index: usize) -> DfResult<(Vec<Expr>, DFSchema)> {
    let (columns, schema) = columns_for(plans.iter().map(|plan| plan.schema().field(index).as_ref()))?;
    let operands =
        plans.iter().zip(columns).map(|(plan, column)| literal_at(plan, index).cloned().unwrap_or(column));
    Ok((operands.collect(), schema))
}

fn literal_at(plan: &LogicalPlan, index: usize) -> Option<&Expr> {
    let LogicalPlan::Projection(projection) = plan else { return None };
    let mut expr = projection.expr.get(index)?;
    while let Expr::Alias(alias) = expr {
        expr = &alias.expr;
    }
    matches!(expr, Expr::Literal(..)).then_some(expr)
}

/// Applies to the columns of a plan what the families did to their [`stand_ins`].
fn replace_columns(
    plan: &mut Arc<LogicalPlan>,
    values: Vec<Expr>,
    named: fn(Expr, Column) -> Expr,
) -> DfResult<()> {
    let is_same =
        |index, value: &Expr| matches!(value, Expr::Column(_)) || literal_at(plan, index) == Some(value);
    if values.iter().enumerate().all(|(index, value)| is_same(index, value)) {
        return Ok(());
    }
    let names = plan.schema().columns();
    let (sources, input) = match plan.as_ref() {
        LogicalPlan::Projection(projection) => (projection.expr.clone(), &projection.input),
        _ => (names.iter().cloned().map(Expr::Column).collect(), &*plan),
    };
    let columns = values.into_iter().zip(sources).zip(names).enumerate();
    let columns = columns.map(|(index, ((value, source), name))| match is_same(index, &value) {
        true => Ok(source),
        false => Ok(named(substituted(value, &source.unalias())?, name)),
    });
    let projection = Projection::try_new(columns.collect::<DfResult<_>>()?, Arc::clone(input))?;
    *plan = Arc::new(LogicalPlan::Projection(projection));
    Ok(())
}

/// Replaces the stand-in column within `value`.
fn substituted(value: Expr, source: &Expr) -> DfResult<Expr> {
    let replace = |expr| match expr {
        Expr::Column(_) => Ok(Transformed::yes(source.clone())),
        other => Ok(Transformed::no(other)),
    };
    Ok(value.transform_up(replace)?.data)
}
