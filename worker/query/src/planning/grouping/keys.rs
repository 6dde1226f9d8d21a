//! Spells out the keys of GROUP BY, DISTINCT ON and ORDER BY. DataFusion ignores `WITH ROLLUP`, and takes a position for a
//! constant unless it directly follows GROUP BY or ORDER BY.

use datafusion::sql::sqlparser::ast::{
    CastKind, DataType, Distinct, Expr, GroupByExpr, GroupByWithModifier, OrderBy, OrderByKind, Select,
    SelectItem, Value,
};
use stevedore_types::{Error, Result};

use crate::planning::names::mentioned;
use crate::planning::relational::syntax::item_expr;

/// The longest ROLLUP or CUBE that is rewritten as GROUPING SETS.
const MAX_ELEMENTS: usize = 12;

/// Turns `a, b WITH ROLLUP` into `ROLLUP (a, b)`, and likewise the other modifiers. Returns whether there was one.
pub(super) fn apply_modifier(group_by: &mut GroupByExpr) -> Result<bool> {
    let (GroupByExpr::All(modifiers) | GroupByExpr::Expressions(_, modifiers)) = group_by;
    let Some(modifier) = modifiers.pop() else { return Ok(false) };
    let refusal = |form: &str| {
        let error = Error::not_supported(format!("{modifier} {form}"));
        Err(error.hint("write GROUP BY ROLLUP (…), CUBE (…) or GROUPING SETS (…)"))
    };
    let GroupByExpr::Expressions(keys, others) = group_by else {
        return refusal("after GROUP BY ALL with *");
    };
    if !others.is_empty() || keys.iter_mut().any(|key| sets_of(key).is_some()) {
        return refusal("after other grouping sets");
    }
    let singles = keys.iter().map(|key| vec![key.clone()]).collect();
    *keys = match &modifier {
        GroupByWithModifier::Rollup | GroupByWithModifier::Cube if keys.is_empty() => Vec::new(),
        GroupByWithModifier::Rollup => vec![Expr::Rollup(singles)],
        GroupByWithModifier::Cube => vec![Expr::Cube(singles)],
        GroupByWithModifier::GroupingSets(sets) => vec![sets.clone()],
        GroupByWithModifier::Totals => return refusal("after GROUP BY"),
    };
    Ok(true)
}

fn sets_of(key: &mut Expr) -> Option<&mut Vec<Vec<Expr>>> {
    match key {
        Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => Some(sets),
        _ => None,
    }
}

/// Lists the sets of each `()`, and of each ROLLUP or CUBE with composite or repeated elements, which DataFusion rejects.
pub(super) fn list_irregular_sets(group_by: &mut GroupByExpr) {
    let GroupByExpr::Expressions(keys, _) = group_by else { return };
    let is_irregular = |elements: &[Vec<Expr>]| {
        elements.len() <= MAX_ELEMENTS
            && elements
                .iter()
                .enumerate()
                .any(|(index, element)| element.len() != 1 || elements[..index].contains(element))
    };
    for key in keys {
        *key = Expr::GroupingSets(match key {
            Expr::Tuple(keys) if keys.is_empty() => vec![Vec::new()],
            Expr::Rollup(elements) if is_irregular(elements) => {
                (0..=elements.len()).rev().map(|length| elements[..length].concat()).collect()
            }
            Expr::Cube(elements) if is_irregular(elements) => {
                elements.iter().fold(vec![Vec::new()], |sets, element| {
                    sets.into_iter().flat_map(|set| [[set.as_slice(), element].concat(), set]).collect()
                })
            }
            _ => continue,
        });
    }
}

/// Turns `ORDER BY (1)` into `ORDER BY 1`.
pub(super) fn unwrap_positions(order_by: &mut OrderBy) {
    let OrderByKind::Expressions(keys) = &mut order_by.kind else { return };
    for key in keys.iter_mut().filter(|key| is_integer(&key.expr)) {
        while let Expr::Nested(inner) = &key.expr {
            key.expr = inner.as_ref().clone();
        }
    }
}

/// Replaces the positions in grouping sets and DISTINCT ON with their select items.
pub(super) fn resolve_positions(select: &mut Select) -> Result<()> {
    let items = &select.projection;
    if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
        let mut keys = keys.iter_mut().filter_map(sets_of).flatten().flatten();
        keys.try_for_each(|key| resolve_position(key, items))?;
    }
    if let Some(Distinct::On(keys)) = &mut select.distinct {
        keys.iter_mut().try_for_each(|key| resolve_position(key, items))?;
    }
    Ok(())
}

fn resolve_position(key: &mut Expr, items: &[SelectItem]) -> Result<()> {
    let Expr::Value(value) = key else { return Ok(()) };
    let Value::Number(digits, _) = &value.value else { return Ok(()) };
    let Ok(position) = digits.parse::<usize>() else { return Ok(()) };
    let mut before_star = items.iter().map_while(item_expr);
    let item = position.checked_sub(1).and_then(|index| before_star.nth(index)).ok_or_else(|| {
        Error::invalid(format!("position {position} is not in the select list, or depends on a *"))
            .hint("write the column's name")
    })?;
    *key = item.clone();
    Ok(())
}

/// Casts the constant in `SELECT 2 AS n … GROUP BY n`, which DataFusion would take for a position after resolving the alias.
pub(super) fn cast_integer_aliases(select: &mut Select) {
    let GroupByExpr::Expressions(keys, _) = &select.group_by else { return };
    let names = mentioned(keys);
    for item in &mut select.projection {
        if let SelectItem::ExprWithAlias { expr, alias } = item
            && names.contains(&alias.value)
            && is_integer(expr)
        {
            let (kind, data_type) = (CastKind::Cast, DataType::BigInt(None));
            *expr = Expr::Cast { kind, expr: Box::new(expr.clone()), data_type, format: None };
        }
    }
}

fn is_integer(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } => is_integer(inner),
        Expr::Value(value) => {
            matches!(&value.value, Value::Number(digits, _) if digits.parse::<i64>().is_ok())
        }
        _ => false,
    }
}
