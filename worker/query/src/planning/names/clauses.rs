//! Resolves the clauses that see both the columns and the aliases of a SELECT, and chooses the aliases' names in the plan.
//!
//! DataFusion confuses an alias with a column of the same name: `SELECT sum(n) AS n … ORDER BY sum(n)` reports a duplicate
//! column. Such an alias is planned under a generated name.

use std::collections::{HashMap, HashSet};

use datafusion::execution::session_state::SessionState;
use datafusion::sql::sqlparser::ast::{Distinct, Expr, GroupByExpr, OrderByExpr, Select, SelectItem, Value};
use stevedore_types::Result;

use super::precedence::{
    Clause, GroupKeys, Usage, find_alias, group_by_items, planner_prefers_alias, prefers_alias,
};
use super::references::{Node, visit_nodes};
use super::resolver::{Level, Resolver};
use super::scope::{Column, find_columns, has_column};
use crate::planning::relational::syntax::{alias_of, column_name, item_expr, item_name, quoted};

/// The generated name of each alias that an enclosing SELECT must rename again.
pub(super) type Renamed = HashMap<String, String>;

impl Resolver<'_> {
    /// Takes a SELECT whose items are resolved, and updates the names of its `outputs`.
    pub(super) fn resolve_clauses(
        &mut self,
        select: &mut Select,
        order: &mut [OrderByExpr],
        outputs: &mut [Column],
        level: Level,
    ) -> Result<Renamed> {
        let scope = self.scopes.last().cloned().unwrap_or_default();
        let items = &select.projection;
        let is_shadowing =
            |index: &usize| alias_of(&items[*index]).is_some_and(|alias| has_column(&scope, alias));
        let shadowing: HashSet<usize> = (0..items.len()).filter(is_shadowing).collect();
        let mut grouped = GroupKeys::default();
        if !shadowing.is_empty() {
            group_by_items(&mut select.group_by, items, &scope, self.state)?;
            grouped = GroupKeys::new(&select.group_by, items, &scope, self.state)?;
        }
        sort_by_columns(order, items);

        // For each reference in order, the item that it means.
        let mut targets = Vec::new();
        // An alias of the result is renamed at no cost. Others need another SELECT, so only those that are confused are.
        let mut conflicts = if level == Level::Result { shadowing } else { HashSet::new() };
        let mut expressions =
            clause_expressions(&mut select.group_by, [&mut select.having, &mut select.qualify], order);
        for (clause, expr) in &mut expressions {
            let usage = Usage::new(expr, self.state)?;
            visit_nodes(*expr, self.state, &mut |node| {
                let Node::Reference { expr, is_aggregated } = node else { return Ok(()) };
                let name = column_name(expr).unwrap_or_default();
                let item = find_alias(items, name);
                let mut means_alias = matches!(expr, Expr::Identifier(_));
                let mut planner_takes_alias =
                    means_alias || matches!(clause, Clause::SortName | Clause::SortExpression);
                if means_alias
                    && let Some(alias) = item.and_then(|index| alias_of(&items[index]))
                    && let [index] = find_columns(&scope, None, name)[..]
                {
                    let is_unavailable = match clause {
                        Clause::GroupBy => false,
                        Clause::SortExpression if select.distinct == Some(Distinct::Distinct) => true,
                        _ => !grouped.allow(&usage, name),
                    };
                    means_alias =
                        !is_aggregated && (is_unavailable || prefers_alias(*clause, alias, &scope[index]));
                    planner_takes_alias = planner_prefers_alias(*clause, &scope[index]);
                }
                conflicts.extend(item.filter(|_| means_alias != planner_takes_alias));
                targets.push(item.filter(|_| means_alias));
                Ok(())
            })?;
        }

        let names: HashSet<_> =
            outputs.iter().filter(|column| column.has_name()).map(|column| &column.name).collect();
        // The sort keys of DISTINCT ON are columns of the input, and an enclosing SELECT must name each output.
        if matches!(select.distinct, Some(Distinct::On(_)))
            || level != Level::Result && names.len() < outputs.len()
        {
            conflicts.clear();
        }
        let renamed = self.name_aliases(&mut select.projection, &conflicts, outputs, level);
        let mut targets = targets.into_iter();
        for (_, expr) in expressions {
            visit_nodes(expr, self.state, &mut |mut node| {
                if let Node::Reference { expr, .. } = &mut node
                    && let Some(alias) =
                        targets.next().flatten().and_then(|index| alias_of(&select.projection[index]))
                {
                    **expr = Expr::Identifier(quoted(alias));
                    return Ok(());
                }
                self.bind_node(node)
            })?;
        }
        Ok(renamed)
    }

    /// Folds the aliases that name the result, unless two outputs would get the same name, and renames the `conflicts`.
    fn name_aliases(
        &mut self,
        items: &mut [SelectItem],
        conflicts: &HashSet<usize>,
        outputs: &mut [Column],
        level: Level,
    ) -> Renamed {
        let mut positions: HashMap<String, Vec<usize>> = HashMap::new();
        for (position, column) in outputs.iter().enumerate() {
            positions.entry(column.name.to_lowercase()).or_default().push(position);
        }
        let mut renamed = Renamed::new();
        for (index, item) in items.iter_mut().enumerate() {
            let SelectItem::ExprWithAlias { expr, alias } = item else { continue };
            // DataFusion drops the alias of `a AS a`, so the result has the spelling of the table.
            if column_name(expr) == Some(&alias.value) {
                continue;
            }
            let written = alias.value.clone();
            let mut name = written.to_lowercase();
            match positions.get(&name).map(Vec::as_slice) {
                Some([only]) if level != Level::Subquery => outputs[*only].rename(name.clone()),
                _ => name.clone_from(&written),
            }
            *alias = quoted(&name);
            if conflicts.contains(&index) {
                *alias = quoted(&format!("__as_{index}_{name}"));
                if level == Level::Result {
                    name.clone_from(&alias.value);
                } else {
                    renamed.insert(name.clone(), alias.value.clone());
                }
            }
            if name != written {
                self.result_aliases.insert(name, written);
            }
        }
        renamed
    }
}

fn clause_expressions<'a>(
    group_by: &'a mut GroupByExpr,
    filters: [&'a mut Option<Expr>; 2],
    order: &'a mut [OrderByExpr],
) -> Vec<(Clause, &'a mut Expr)> {
    let mut expressions: Vec<_> =
        filters.into_iter().flatten().map(|filter| (Clause::Filter, filter)).collect();
    if let GroupByExpr::Expressions(keys, _) = group_by {
        expressions.extend(keys.iter_mut().map(|key| (Clause::GroupBy, key)));
    }
    for key in order {
        let clause = if is_unqualified_name(&key.expr) { Clause::SortName } else { Clause::SortExpression };
        expressions.push((clause, &mut key.expr));
    }
    expressions
}

fn is_unqualified_name(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_unqualified_name(inner),
        _ => matches!(expr, Expr::Identifier(_)),
    }
}

/// In `SELECT b.id … ORDER BY id`, the sort key is the select item, even if other tables have that column.
fn sort_by_columns(order: &mut [OrderByExpr], items: &[SelectItem]) {
    for key in order {
        let Expr::Identifier(name) = &key.expr else { continue };
        let mut named = items.iter().filter(|item| item_name(item) == Some(&name.value));
        if let (Some(SelectItem::UnnamedExpr(column)), None) = (named.next(), named.next()) {
            key.expr = column.clone();
        }
    }
}

/// In `SELECT f(a) AS a … ORDER BY f(a)`, replaces the sort key with its position, so that `f` is not applied twice.
/// After DISTINCT, DataFusion could not resolve such a key under any alias.
pub(super) fn number_sort_keys(
    order: &mut [OrderByExpr],
    select: &Select,
    state: &SessionState,
) -> Result<()> {
    if matches!(select.distinct, Some(Distinct::On(_))) {
        return Ok(());
    }
    for key in order.iter_mut().filter(|key| column_name(&key.expr).is_none()) {
        let mut folded = key.expr.clone();
        let mut needs_position = false;
        visit_nodes(&mut folded, state, &mut |node| {
            let Node::Reference { expr, .. } = node else { return Ok(()) };
            needs_position |= select.distinct.is_some();
            if let Expr::Identifier(name) = expr
                && find_alias(&select.projection, &name.value).is_some()
            {
                name.value = name.value.to_lowercase();
                needs_position = true;
            }
            Ok(())
        })?;
        let mut before_star = select.projection.iter().map_while(item_expr);
        if needs_position && let Some(index) = before_star.position(|item| *item == folded) {
            key.expr = Expr::value(Value::Number((index + 1).to_string(), false));
        }
    }
    Ok(())
}
