//! Expands the select aliases among the keys of DISTINCT ON and of its ORDER BY.
//!
//! DataFusion 53 looks for these keys only in the input, so `SELECT DISTINCT ON (g) -n AS n … ORDER BY g, n` sorts by the column.

use datafusion::sql::sqlparser::ast::{Distinct, Expr, OrderByExpr, Select, SelectItem};
use stevedore_types::Result;

use super::mentioned;
use super::precedence::{find_alias, item_index};
use crate::planning::aliases::Expander;
use crate::planning::relational::syntax::{column_name, item_expr};

pub(super) fn expand_aliases(
    select: &mut Select,
    order: &mut [OrderByExpr],
    expander: &mut Expander<'_>,
) -> Result<()> {
    let Some(Distinct::On(distinct_keys)) = &mut select.distinct else { return Ok(()) };
    // The leading sort keys repeat the distinct keys, so `DISTINCT ON (g) … ORDER BY t.g` means the column twice.
    let leading_keys = order.iter().take(distinct_keys.len()).map(|key| &key.expr);
    let qualified_names: Vec<String> = leading_keys
        .chain(distinct_keys.iter())
        .filter(|key| matches!(key, Expr::CompoundIdentifier(_)))
        .filter_map(column_name)
        .map(str::to_owned)
        .collect();
    for key in distinct_keys.iter_mut().chain(order.iter_mut().map(|key| &mut key.expr)) {
        let Some(SelectItem::ExprWithAlias { expr, alias }) = find_item(&select.projection, key) else {
            continue;
        };
        // A copy of an integer would be taken for a position.
        let is_constant = mentioned(expr).is_empty();
        if !is_constant && !qualified_names.contains(&alias.value.to_lowercase()) {
            *key = expander.copy(&alias.value, expr, false)?;
        }
    }
    Ok(())
}

/// The item that a key refers to by its alias or position.
fn find_item<'a>(items: &'a [SelectItem], key: &Expr) -> Option<&'a SelectItem> {
    match key {
        Expr::Identifier(name) => items.get(find_alias(items, &name.value)?),
        _ => items.iter().take_while(|item| item_expr(item).is_some()).nth(item_index(key)?),
    }
}
