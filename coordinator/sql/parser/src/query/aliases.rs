//! Finds the aliases of a select list that later items or the WHERE may refer to.
//!
//! A column of the same name takes precedence, and only the worker knows the columns.

use std::collections::HashSet;
use std::ops::ControlFlow;

use sqlparser::ast::{Expr, Select, SelectItem, Visit, Visitor};
use stevedore_walk::walk;

/// Returns the aliases in lower case. A name that is used before its definition, as in `trim(a) AS a`, must be a column.
pub(super) fn reused(select: &Select) -> HashSet<String> {
    let (mut used, mut aliases) = (HashSet::new(), HashSet::new());
    for item in &select.projection {
        used.extend(names_in(item));
        if let SelectItem::ExprWithAlias { alias, .. } = item {
            aliases.extend(Some(alias.value.to_lowercase()).filter(|alias| !used.contains(alias)));
        }
    }
    used.extend(names_in(&select.selection));
    &aliases & &used
}

/// The names that may be unqualified columns, in lower case.
pub(super) fn names_in(tree: &impl Visit) -> HashSet<String> {
    let mut names = Names(HashSet::new());
    let _ = walk(tree, &mut names);
    names.0
}

struct Names(HashSet<String>);

impl Visitor for Names {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let name = match expr {
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(parts) => parts.first(),
            _ => None,
        };
        self.0.extend(name.map(|name| name.value.to_lowercase()));
        ControlFlow::Continue(())
    }
}
