//! Names select items that DataFusion would reject as duplicates, as in `UNION ALL SELECT NULL, NULL`.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Query, Select, SelectItem, SetExpr, SetQuantifier, Statement, VisitorMut,
};
use stevedore_walk::walk_mut;

use super::syntax::{column_name, item_name, quoted};

pub(super) fn name(statement: &mut Statement) {
    let _ = walk_mut(statement, &mut Namer);
}

struct Namer;

impl VisitorMut for Namer {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let is_operand = matches!(*query.body, SetExpr::SetOperation { .. });
        let mut bodies = vec![(query.body.as_mut(), false)];
        while let Some((body, is_positional)) = bodies.pop() {
            match body {
                SetExpr::Select(select) if is_positional => name_by_position(select),
                SetExpr::Select(select) => number_repeats(select, is_operand),
                SetExpr::SetOperation { left, right, set_quantifier, .. } => {
                    let by_position = matches!(
                        set_quantifier,
                        SetQuantifier::All | SetQuantifier::Distinct | SetQuantifier::None
                    );
                    bodies.extend([
                        (left.as_mut(), is_positional && by_position),
                        (right.as_mut(), by_position),
                    ]);
                }
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }
}

/// For a SELECT whose column names are not visible. Its own clauses can still refer to the first use of an alias.
pub(crate) fn name_by_position(select: &mut Select) {
    let mut aliases = HashSet::new();
    for (position, item) in select.projection.iter_mut().enumerate() {
        let name = quoted(&format!("__column_{position}"));
        match item {
            SelectItem::UnnamedExpr(expr) => {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: name }
            }
            SelectItem::ExprWithAlias { alias, .. } if !aliases.insert(alias.value.clone()) => *alias = name,
            _ => {}
        }
    }
}

/// The first repetition of `a` is named `a_2`. In the operand of a set operation, `u.a` also repeats `t.a`.
fn number_repeats(select: &mut Select, is_operand: bool) {
    let mut taken: HashSet<String> =
        select.projection.iter().filter_map(item_name).map(str::to_owned).collect();
    let mut seen = HashSet::new();
    for item in &mut select.projection {
        let SelectItem::UnnamedExpr(expr) = item else { continue };
        let text = column_name(expr)
            .filter(|_| is_operand)
            .map_or_else(|| naming_part(expr).to_string(), str::to_owned);
        if let Some(text) = seen.replace(text) {
            let name = column_name(expr).unwrap_or(&text);
            let alias = (2..usize::MAX)
                .map(|number| format!("{name}_{number}"))
                .find(|alias| taken.insert(alias.clone()));
            *item =
                SelectItem::ExprWithAlias { expr: expr.clone(), alias: quoted(&alias.unwrap_or_default()) };
        }
    }
}

/// DataFusion names a cast after its operand.
fn naming_part(expr: &Expr) -> &Expr {
    match expr {
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => naming_part(inner),
        _ => expr,
    }
}
