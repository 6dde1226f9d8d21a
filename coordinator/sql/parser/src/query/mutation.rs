//! The query inside DELETE, UPDATE and MERGE INTO: one SELECT over the target, split into its parts.

use std::ops::ControlFlow;

use sqlparser::ast::{
    Expr, GroupByExpr, Ident, JoinConstraint, JoinOperator, ObjectNamePart, Query, Select, SelectItem,
    SetExpr, TableAlias, TableFactor, Visitor, VisitorMut,
};
use stevedore_types::spellings::Kind;
use stevedore_types::{Error, Result};
use stevedore_walk::{walk, walk_mut};

use super::names::{is_rendered, line_and_column_of, number_repeats};
use super::prepare::prepare;
use super::repeatable::is_repeatable;
use super::rewrite::Rewriter;
use super::transform::is_aggregate;
use super::{at_start, parse_query};
use crate::ast::{ObjectRef, RelationRef};
use crate::lexer::Token;

/// The placeholder for the target in the tokens of the generated SELECT.
pub(crate) const TARGET: &str = "__target";

/// Describes where an item of the generated SELECT comes from in the statement.
#[derive(Clone, Copy)]
pub(crate) struct Item {
    /// The clause that errors name.
    pub(crate) clause: &'static str,
    /// Whether the item belongs to WHEN NOT MATCHED, which has no target row.
    pub(crate) of_source: bool,
    /// The line and column where the item starts.
    pub(crate) place: (u32, u32),
}

/// The rendered parts of the SELECT.
#[derive(Debug)]
pub(crate) struct Pieces {
    pub(crate) items: Vec<String>,
    pub(crate) from: String,
    /// The join of a MERGE: the source, the qualifier of its columns, and the ON condition.
    pub(crate) join: Option<(String, String, String)>,
    /// WHERE.
    pub(crate) filter: Option<String>,
    pub(crate) relations: Vec<RelationRef>,
    /// The target's relation.
    pub(crate) target: String,
    pub(crate) parameters: usize,
    /// Whether the sources return the same rows on every read.
    pub(crate) repeatable: bool,
}

/// Analyses the generated SELECT of a statement. Errors mention the statement's name. `alias` is the rendered qualifier of the
/// target's columns.
pub(crate) fn analyze_mutation(
    text: &str,
    tokens: &[Token],
    items: &[Item],
    statement: &str,
    (target, alias): (&ObjectRef, &str),
) -> Result<Pieces> {
    let prepared = prepare(text, tokens)?;
    let mut query = parse_query(text, tokens, &prepared)?;
    if let SetExpr::Select(select) = query.body.as_mut() {
        reject_aggregates(select, items)?;
        // Only FROM is affected: the SELECT's own items are values, not named columns.
        number_repeats(&mut select.from);
    }
    let mut rewriter = Rewriter::new(prepared);
    rewriter.collect_names(&query);
    rewriter.target = Some(target.clone());
    rewriter.run(query.as_mut())?;
    rewriter.assign_positions()?;
    rewriter.check_suffixes()?;
    check(&query, statement).map_err(|e| at_start(e, tokens))?;
    let lost = || Error::internal(format!("the target of {statement} is missing"));
    let on = match query.body.as_ref() {
        SetExpr::Select(select) => joined(select).map(|(_, on)| on),
        _ => None,
    };
    let repeatable = is_repeatable(&query, on);
    let SetExpr::Select(select) = query.body.as_mut() else { return Err(lost()) };
    let join = joined(select);
    let join = join.and_then(|(source, on)| Some((source.to_string(), alias_of(source)?, on.to_string())));
    if let Some((_, source, _)) = &join {
        if source == alias {
            let error =
                Error::invalid(format!("the source of {statement} has the same name as the target, {alias}"));
            return Err(at_start(error.hint("give it an alias: USING t AS s"), tokens));
        }
        of_source_alone(select, items, source, alias)?;
    }
    let items = select.projection.iter().map(|item| match item {
        SelectItem::UnnamedExpr(expr) => Ok(expr.to_string()),
        _ => Err(at_start(
            Error::invalid(format!("{statement} takes an expression, not '*' or an alias")),
            tokens,
        )),
    });
    Ok(Pieces {
        items: items.collect::<Result<_>>()?,
        from: select.from.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
        join,
        filter: select.selection.as_ref().map(Expr::to_string),
        target: rewriter.target_relation.clone().ok_or_else(lost)?,
        parameters: rewriter.parameters,
        repeatable,
        relations: rewriter.relations,
    })
}

/// Returns the relation that the target is joined with, and the join condition.
fn joined(select: &Select) -> Option<(&TableFactor, &Expr)> {
    let join = select.from.first()?.joins.first()?;
    let (JoinOperator::Join(JoinConstraint::On(on)) | JoinOperator::Inner(JoinConstraint::On(on))) =
        &join.join_operator
    else {
        return None;
    };
    Some((&join.relation, on))
}

/// Rejects aggregates over the changed rows, because they belong to no single row. A window function has a value per row, so it
/// is allowed in values but not in ON or WHERE.
fn reject_aggregates(select: &Select, items: &[Item]) -> Result<()> {
    let search = |tree: &Expr, clause, windows| {
        let mut search = Aggregates { clause, windows, within: 0, found: None };
        let _ = walk(tree, &mut search);
        search.found.map_or(Ok(()), Err)
    };
    for (item, Item { clause, .. }) in select.projection.iter().zip(items) {
        if let SelectItem::UnnamedExpr(expr) = item {
            search(expr, clause, true)?;
        }
    }
    if let Some((_, on)) = joined(select) {
        search(on, "ON", false)?;
    }
    match &select.selection {
        Some(filter) => search(filter, "WHERE", false),
        None => Ok(()),
    }
}

/// Finds aggregates and disallowed window functions outside subqueries.
struct Aggregates {
    clause: &'static str,
    /// Whether window functions are allowed.
    windows: bool,
    within: usize,
    found: Option<Error>,
}

impl Visitor for Aggregates {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.within += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.within -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let Expr::Function(function) = expr else { return ControlFlow::Continue(()) };
        let Some(ObjectNamePart::Identifier(name)) = function.name.0.last() else {
            return ControlFlow::Continue(());
        };
        let kind = if function.over.is_some() { "window" } else { "aggregate" };
        let refused = match kind {
            "window" => !self.windows,
            _ => is_aggregate(function),
        };
        if self.within > 0 || !refused {
            return ControlFlow::Continue(());
        }
        let (line, column) = line_and_column_of(name);
        let error = Error::invalid(format!("{kind} functions are not allowed in {}", self.clause))
            .hint("compute it in a subquery: (SELECT …)");
        self.found = Some(error.at(line, column));
        ControlFlow::Break(())
    }
}

/// Resolves unqualified columns to the source in clauses that have no target row.
fn of_source_alone(select: &mut Select, items: &[Item], source: &str, target: &str) -> Result<()> {
    for (item, Item { place: (line, column), .. }) in
        select.projection.iter_mut().zip(items).filter(|(_, item)| item.of_source)
    {
        if let SelectItem::UnnamedExpr(expr) = item {
            let mut columns = SourceColumns { source, target, within: 0, of_target: None };
            let _ = walk_mut(expr, &mut columns);
            if let Some(name) = columns.of_target {
                let error = Error::invalid(format!(
                    "cannot read target column {name} in WHEN NOT MATCHED, which has no target row"
                ));
                return Err(error.hint("use columns of the source").at(*line, *column));
            }
        }
    }
    Ok(())
}

/// Qualifies columns, outside of subqueries.
struct SourceColumns<'a> {
    source: &'a str,
    target: &'a str,
    within: usize,
    of_target: Option<String>,
}

impl VisitorMut for SourceColumns<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.within += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.within -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            _ if self.within > 0 => {}
            Expr::Identifier(name) if is_rendered(name) => {
                *expr = Expr::CompoundIdentifier(vec![Ident::new(self.source), name.clone()]);
            }
            Expr::CompoundIdentifier(parts)
                if parts.first().is_some_and(|part| part.value == self.target) =>
            {
                self.of_target = Some(expr.to_string());
                return ControlFlow::Break(());
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

fn alias_of(factor: &TableFactor) -> Option<String> {
    let alias: &Option<TableAlias> = match factor {
        TableFactor::Table { alias, .. } | TableFactor::Derived { alias, .. } => alias,
        _ => return None,
    };
    alias.as_ref().map(|alias| alias.name.to_string())
}

/// Rejects the clauses that could follow WHERE in a SELECT.
fn check(query: &Query, statement: &str) -> Result<()> {
    let refuse = |what: &str| {
        let feature = format!("{what} in {statement}");
        Err(Kind::Feature.explain(&feature, Error::not_supported(feature.as_str())))
    };
    let SetExpr::Select(select) = query.body.as_ref() else {
        return refuse("a set operation");
    };
    let Select { group_by, having, qualify, named_window, .. } = select.as_ref();
    match group_by {
        GroupByExpr::Expressions(expressions, modifiers)
            if expressions.is_empty() && modifiers.is_empty() => {}
        _ => return refuse("GROUP BY"),
    }
    for (is_there, what) in [
        (having.is_some(), "HAVING"),
        (qualify.is_some(), "QUALIFY"),
        (!named_window.is_empty(), "WINDOW"),
        (query.order_by.is_some(), "ORDER BY"),
        (query.limit_clause.is_some() || query.fetch.is_some(), "LIMIT"),
    ] {
        if is_there {
            return refuse(what);
        }
    }
    Ok(())
}
