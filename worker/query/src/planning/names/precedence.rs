//! Decides whether a name in GROUP BY, HAVING, QUALIFY or ORDER BY refers to a select alias or to a column.

use datafusion::execution::session_state::SessionState;
use datafusion::sql::sqlparser::ast::{Expr, GroupByExpr, SelectItem};
use stevedore_types::Result;

use super::references::{Node, visit_nodes};
use super::scope::{Column, Origin, Role, find_columns, has_column, is_same_name};
use crate::planning::relational::syntax::{alias_of, column_name, item_expr, quoted};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Clause {
    GroupBy,
    /// HAVING or QUALIFY.
    Filter,
    /// A sort key that is only a name.
    SortName,
    SortExpression,
}

/// The position of the item with this alias. An exact spelling takes precedence.
pub(super) fn find_alias(items: &[SelectItem], name: &str) -> Option<usize> {
    let exact = items.iter().position(|item| alias_of(item) == Some(name));
    exact.or_else(|| {
        items.iter().position(|item| alias_of(item).is_some_and(|alias| is_same_name(alias, name)))
    })
}

/// The index of the item that a key such as `2` refers to.
pub(super) fn item_index(key: &Expr) -> Option<usize> {
    let Expr::Value(position) = key else { return None };
    position.to_string().parse::<usize>().ok()?.checked_sub(1)
}

/// Whether DataFusion takes a name for the alias, although this column has it too.
pub(super) fn planner_prefers_alias(clause: Clause, column: &Column) -> bool {
    match clause {
        Clause::GroupBy => false,
        Clause::Filter => column.role != Role::Plain || column.origin == Origin::Unqualified,
        Clause::SortName | Clause::SortExpression => true,
    }
}

/// Whether a name outside of aggregates means the alias, although the column could be used there too.
pub(super) fn prefers_alias(clause: Clause, alias: &str, column: &Column) -> bool {
    // Released queries rely on both `monthname(d) AS D … ORDER BY month(D)` and `length(s) AS s … ORDER BY -s`.
    let keeps_column = column.origin == Origin::Relation && alias.contains(char::is_uppercase);
    match clause {
        Clause::GroupBy => false,
        Clause::Filter => column.role != Role::Plain && !keeps_column,
        Clause::SortName => true,
        Clause::SortExpression => !keeps_column,
    }
}

/// What an expression reads.
#[derive(Default)]
pub(super) struct Usage {
    /// The expression without qualifiers and parentheses, in lower case.
    text: String,
    /// The names outside of aggregates, in lower case.
    names: Vec<String>,
    has_aggregate: bool,
}

impl Usage {
    pub(super) fn new(expr: &Expr, state: &SessionState) -> Result<Self> {
        let mut usage = Self::default();
        let mut expr = expr.clone();
        visit_nodes(&mut expr, state, &mut |node| {
            usage.has_aggregate |= matches!(node, Node::Aggregate);
            if let Node::Reference { expr, is_aggregated: false } = node {
                let name = column_name(expr).unwrap_or_default().to_lowercase();
                *expr = Expr::Identifier(quoted(&name));
                usage.names.push(name);
            }
            Ok(())
        })?;
        usage.text = expr.to_string().to_lowercase().replace(['(', ')'], "");
        Ok(usage)
    }
}

/// The keys of a SELECT's groups. `None` if it has no groups, or if its keys may depend on a `*`.
#[derive(Default)]
pub(super) struct GroupKeys(Option<Vec<Usage>>);

impl GroupKeys {
    pub(super) fn new(
        group_by: &GroupByExpr,
        items: &[SelectItem],
        scope: &[Column],
        state: &SessionState,
    ) -> Result<Self> {
        let Some(values) = items.iter().map(item_expr).collect::<Option<Vec<_>>>() else {
            return Ok(Self(None));
        };
        let mut usages = values.iter().map(|value| Usage::new(value, state)).collect::<Result<Vec<_>>>()?;
        let GroupByExpr::Expressions(keys, _) = group_by else {
            usages.retain(|usage| !usage.has_aggregate);
            return Ok(Self(Some(usages)));
        };
        let has_groups = !keys.is_empty() || usages.iter().any(|usage| usage.has_aggregate);
        let mut pending: Vec<_> = keys.iter().collect();
        let mut found = Vec::new();
        while let Some(key) = pending.pop() {
            let mut item = None;
            match key {
                Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
                    pending.extend(sets.iter().flatten())
                }
                Expr::Tuple(keys) => pending.extend(keys),
                Expr::Nested(key) => pending.push(key),
                Expr::Value(_) => item = item_index(key),
                Expr::Identifier(name) if !has_column(scope, &name.value) => {
                    item = find_alias(items, &name.value)
                }
                _ => {}
            }
            found.push(Usage::new(item.and_then(|index| values.get(index)).unwrap_or(&key), state)?);
        }
        Ok(Self(has_groups.then_some(found)))
    }

    /// Whether an expression may read a column outside of aggregates: it contains a key that does. True in doubt.
    pub(super) fn allow(&self, reader: &Usage, column: &str) -> bool {
        let provides =
            |key: &Usage| key.names.contains(&column.to_lowercase()) && reader.text.contains(&key.text);
        self.0.as_ref().is_none_or(|keys| keys.iter().any(provides))
    }
}

/// Replaces a key with the item of that alias where grouping by the column of the same name would be an error.
pub(super) fn group_by_items(
    group_by: &mut GroupByExpr,
    items: &[SelectItem],
    scope: &[Column],
    state: &SessionState,
) -> Result<()> {
    let grouped = GroupKeys::new(group_by, items, scope, state)?;
    let GroupByExpr::Expressions(keys, _) = group_by else { return Ok(()) };
    for key in keys {
        let Expr::Identifier(name) = key else { continue };
        let Some(item) = find_alias(items, &name.value).and_then(|index| item_expr(&items[index])) else {
            continue;
        };
        let is_ambiguous = find_columns(scope, None, &name.value).len() > 1;
        let usage = Usage::new(item, state)?;
        let mut columns = usage.names.iter().filter(|name| has_column(scope, name));
        if !usage.has_aggregate && columns.any(|name| is_ambiguous || !grouped.allow(&usage, name)) {
            *key = item.clone();
        }
    }
    Ok(())
}
