//! Lets WHERE and later select items refer to the aliases of a select list, by copying their expressions.
//!
//! A column takes precedence over an alias, even a column of an enclosing query.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::Volatility;
use datafusion::sql::sqlparser::ast::{Expr, Ident, Select, SelectItem, SetExpr, Statement, Visitor};
use stevedore_types::{Error, Result};
use stevedore_walk::walk;

use super::limits;
use super::names::mentioned;
use super::names::references::{Node, visit_nodes};
use super::relational::syntax::alias_of;
use crate::flatten::syntax::Call;

/// The maximum number of operators and operands that are copied for one statement.
const MAX_COPIED_TERMS: usize = 25_000;
/// The maximum depth of a copied expression.
const MAX_DEPTH: usize = 128;

const HINT: &str = "compute it in a subquery or, in COPY INTO, load it into a table first";

/// Expands the aliases in the SELECT of a COPY. `is_column` receives names in lower case.
///
/// # Errors
/// An alias is ambiguous or volatile, or its copies are too large.
pub fn expand_in_transform(
    statement: &mut Statement,
    is_column: &dyn Fn(&str) -> bool,
    state: &SessionState,
) -> Result<()> {
    let Statement::Query(query) = statement else { return Ok(()) };
    let SetExpr::Select(select) = query.body.as_mut() else { return Ok(()) };
    let factors = select
        .from
        .iter()
        .flat_map(|from| from.joins.iter().map(|join| &join.relation).chain([&from.relation]));
    let elements: Vec<_> = factors.filter_map(Call::of).flat_map(|call| call.columns).collect();
    let mut expander = Expander::new(state);
    expander
        .select(select, &|name| is_column(name) || elements.iter().any(|(element, _)| element == name))?;
    expander.finish(statement)
}

/// The aliases that the SELECT of a COPY refers to, unless its files have such columns.
pub fn of_transform(statement: &Statement) -> Vec<String> {
    let Statement::Query(query) = statement else { return Vec::new() };
    let SetExpr::Select(select) = query.body.as_ref() else { return Vec::new() };
    select.projection.iter().filter_map(alias_of).filter_map(written_alias).map(str::to_owned).collect()
}

/// Those of [`of_transform`] that WHERE or an expression reads. Others are only selected, as in `a AS b, b AS a`.
pub fn operands_of_transform(statement: &Statement) -> Vec<String> {
    let Statement::Query(query) = statement else { return Vec::new() };
    let SetExpr::Select(select) = query.body.as_ref() else { return Vec::new() };
    let computed = select
        .projection
        .iter()
        .filter(|item| !matches!(item, SelectItem::ExprWithAlias { expr: Expr::Identifier(_), .. }));
    let operands: HashSet<_> = computed
        .flat_map(mentioned)
        .chain(mentioned(&select.selection))
        .map(|name| name.to_lowercase())
        .collect();
    of_transform(statement).into_iter().filter(|alias| operands.contains(alias)).collect()
}

/// A transform names an output `__col_<n> <alias>` if it refers to the alias.
fn written_alias(output: &str) -> Option<&str> {
    Some(output.strip_prefix("__col_")?.split_once(' ')?.1)
}

/// The expressions of each alias, by its name in lower case.
type Definitions<'a> = HashMap<String, Vec<&'a Expr>>;

pub(super) struct Expander<'a> {
    state: &'a SessionState,
    copied: usize,
}

impl<'a> Expander<'a> {
    pub(super) fn new(state: &'a SessionState) -> Self {
        Self { state, copied: 0 }
    }

    pub(super) fn select(&mut self, select: &mut Select, is_column: &dyn Fn(&str) -> bool) -> Result<()> {
        let mut outputs: HashSet<String> =
            select.projection.iter().filter_map(alias_of).map(str::to_lowercase).collect();
        let mut definitions = Definitions::new();
        for item in &mut select.projection {
            name_repeat(item, &definitions, &mut outputs);
            let name = alias_of(item).map(|alias| written_alias(alias).unwrap_or(alias).to_lowercase());
            let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else {
                continue;
            };
            self.replace(expr, &definitions, false)?;
            if let Some(name) = name.filter(|name| !is_column(name)) {
                definitions.entry(name).or_default().push(expr);
            }
        }
        select.selection.iter_mut().try_for_each(|condition| self.replace(condition, &definitions, true))
    }

    fn replace(&mut self, expr: &mut Expr, definitions: &Definitions<'_>, is_filter: bool) -> Result<()> {
        visit_nodes(expr, self.state, &mut |node| {
            let Node::Reference { expr, .. } = node else { return Ok(()) };
            let Expr::Identifier(Ident { value: name, .. }) = &*expr else { return Ok(()) };
            match definitions.get(name).map(Vec::as_slice) {
                None => {}
                Some([definition]) => *expr = self.copy(name, definition, is_filter)?,
                Some(_) => {
                    let error = Error::invalid(format!("the alias '{name}' is ambiguous"));
                    return Err(error.hint("give each item its own alias"));
                }
            }
            Ok(())
        })
    }

    pub(super) fn copy(&mut self, name: &str, definition: &Expr, is_filter: bool) -> Result<Expr> {
        match walk(definition, &mut CopyCheck { expander: self, is_filter, depth: 0 }) {
            ControlFlow::Continue(()) => Ok(Expr::Nested(Box::new(definition.clone()))),
            ControlFlow::Break(why) => {
                Err(Error::invalid(format!("cannot refer to the alias '{name}' here: {why}")).hint(HINT))
            }
        }
    }

    pub(super) fn finish(self, statement: &Statement) -> Result<()> {
        if self.copied == 0 { Ok(()) } else { limits::check(statement) }
    }
}

/// Names an item that only repeats the alias `a` like a repeated column: `a_2`.
fn name_repeat(item: &mut SelectItem, definitions: &Definitions<'_>, outputs: &mut HashSet<String>) {
    if let SelectItem::UnnamedExpr(expr @ Expr::Identifier(Ident { value, .. })) = &*item
        && definitions.contains_key(value)
        && let Some(alias) =
            (2..usize::MAX).map(|n| format!("{value}_{n}")).find(|alias| outputs.insert(alias.clone()))
    {
        *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', alias) };
    }
}

/// Counts the terms of an expression, and breaks with the reason why it cannot be copied.
struct CopyCheck<'a, 'e> {
    expander: &'a mut Expander<'e>,
    is_filter: bool,
    depth: usize,
}

impl Visitor for CopyCheck<'_, '_> {
    type Break = String;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<String> {
        self.depth += 1;
        self.expander.copied += 1;
        if self.depth > MAX_DEPTH || self.expander.copied > MAX_COPIED_TERMS {
            return ControlFlow::Break("the expanded expressions are too large".to_owned());
        }
        let Expr::Function(function) = expr else { return ControlFlow::Continue(()) };
        let name = function.name.to_string();
        let known = self.expander.state.scalar_functions().get(&name);
        if known.is_some_and(|known| known.signature().volatility == Volatility::Volatile) {
            return ControlFlow::Break(format!("{name}() would return another value"));
        }
        if self.is_filter && (function.over.is_some() || name == "unnest") {
            return ControlFlow::Break(format!("{name}() is computed after WHERE"));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<String> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }
}
