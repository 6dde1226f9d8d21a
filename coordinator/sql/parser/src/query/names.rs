//! Names a query's output columns and renders identifiers.
//!
//! An item of the outermost SELECT keeps its alias as written. An expression without an alias is named after its own text. A
//! plain column is named by the worker, which knows how the table spells it.

use std::collections::HashSet;
use std::ops::ControlFlow;

use sqlparser::ast::{
    ExcludeSelectItem, Expr, GroupByExpr, Ident, JoinConstraint, JoinOperator, ObjectNamePart, OrderByKind,
    Query, RenameSelectItem, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, TableAlias,
    TableFactor, TableWithJoins, VisitMut, VisitorMut, WildcardAdditionalOptions,
};
use sqlparser::tokenizer::Span;
use stevedore_types::schema::SOURCE_COLUMNS;
use stevedore_walk::walk_mut;

/// Returns a double-quoted identifier that prints exactly as built here.
pub(super) fn quoted(name: &str) -> Ident {
    // The library does not escape quotes that already look escaped. An identifier without a quote style is printed verbatim.
    Ident { value: crate::quote::name(name), quote_style: None, span: Span::empty() }
}

/// Whether a name is already rendered.
pub(super) fn is_rendered(ident: &Ident) -> bool {
    ident.quote_style.is_none() && ident.value.starts_with('"')
}

/// Renders a name in lower case, for case-insensitive matching.
pub(super) fn fold(ident: &mut Ident) {
    if !is_rendered(ident) {
        *ident = quoted(&ident.value.to_lowercase());
    }
}

/// The line and column of a name.
pub(super) fn line_and_column_of(ident: &Ident) -> (u32, u32) {
    let start = ident.span.start;
    (
        u32::try_from(start.line).unwrap_or(u32::MAX).max(1),
        u32::try_from(start.column).unwrap_or(u32::MAX).max(1),
    )
}

/// Lower-cases an alias and its column names. Adds AS, so that any word can be an alias.
pub(super) fn fold_alias(alias: Option<&mut TableAlias>) {
    if let Some(alias) = alias {
        alias.explicit = true;
        fold(&mut alias.name);
        for column in &mut alias.columns {
            fold(&mut column.name);
        }
    }
}

/// Lower-cases the names in the options that follow `*`.
pub(super) fn fold_wildcard(options: &mut WildcardAdditionalOptions) {
    if let Some(exclude) = &mut options.opt_exclude {
        let names = match exclude {
            ExcludeSelectItem::Single(name) => std::slice::from_mut(name),
            ExcludeSelectItem::Multiple(names) => names,
        };
        for part in names.iter_mut().flat_map(|name| &mut name.0) {
            if let ObjectNamePart::Identifier(ident) = part {
                fold(ident);
            }
        }
    }
    if let Some(except) = &mut options.opt_except {
        fold(&mut except.first_element);
        except.additional_elements.iter_mut().for_each(fold);
    }
    if let Some(replace) = &mut options.opt_replace {
        for item in &mut replace.items {
            fold(&mut item.column_name);
        }
    }
    match &mut options.opt_rename {
        Some(RenameSelectItem::Single(item)) => {
            fold(&mut item.ident);
            fold(&mut item.alias);
        }
        Some(RenameSelectItem::Multiple(items)) => {
            for item in items {
                fold(&mut item.ident);
                fold(&mut item.alias);
            }
        }
        None => {}
    }
}

/// Lower-cases the USING columns of joins, including parenthesised joins.
pub(super) fn fold_joins(from: &mut TableWithJoins) {
    for join in &mut from.joins {
        let constraint = match &mut join.join_operator {
            JoinOperator::Join(constraint)
            | JoinOperator::Inner(constraint)
            | JoinOperator::Left(constraint)
            | JoinOperator::LeftOuter(constraint)
            | JoinOperator::Right(constraint)
            | JoinOperator::RightOuter(constraint)
            | JoinOperator::FullOuter(constraint)
            | JoinOperator::CrossJoin(constraint)
            | JoinOperator::Semi(constraint)
            | JoinOperator::LeftSemi(constraint)
            | JoinOperator::RightSemi(constraint)
            | JoinOperator::Anti(constraint)
            | JoinOperator::LeftAnti(constraint)
            | JoinOperator::RightAnti(constraint)
            | JoinOperator::StraightJoin(constraint) => constraint,
            JoinOperator::AsOf { constraint, .. } => constraint,
            JoinOperator::CrossApply
            | JoinOperator::OuterApply
            | JoinOperator::ArrayJoin
            | JoinOperator::LeftArrayJoin
            | JoinOperator::InnerArrayJoin => continue,
        };
        if let JoinConstraint::Using(columns) = constraint {
            for part in columns.iter_mut().flat_map(|name| &mut name.0) {
                if let ObjectNamePart::Identifier(ident) = part {
                    fold(ident);
                }
            }
        }
        if let TableFactor::NestedJoin { table_with_joins, .. } = &mut join.relation {
            fold_joins(table_with_joins);
        }
    }
    if let TableFactor::NestedJoin { table_with_joins, .. } = &mut from.relation {
        fold_joins(table_with_joins);
    }
}

/// The SELECT whose items name the output.
fn outermost_select(query: &mut Query) -> Option<&mut Select> {
    let mut body = query.body.as_mut();
    loop {
        match body {
            SetExpr::Select(select) => return Some(select),
            SetExpr::SetOperation { left, .. } => body = left.as_mut(),
            SetExpr::Query(inner) => body = inner.body.as_mut(),
            _ => return None,
        }
    }
}

/// If the expression is a column, returns its name and its full text as written.
fn column_of(expr: &Expr) -> Option<(String, String)> {
    let parts: Vec<String> = match expr {
        Expr::Identifier(ident) => vec![ident.value.to_lowercase()],
        Expr::CompoundIdentifier(parts) => parts.iter().map(|part| part.value.to_lowercase()).collect(),
        _ => return None,
    };
    Some((parts.last()?.clone(), parts.join(".")))
}

/// Adds an alias to every plain column that a SELECT already outputs by name or through `*`, because the engine rejects
/// duplicate columns. The first repetition of `a` is named `a_2`.
pub(super) fn number_repeats(tree: &mut impl VisitMut) {
    let _ = walk_mut(tree, &mut Repeats);
}

struct Repeats;

impl VisitorMut for Repeats {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        // Parenthesised queries are visited separately.
        let mut bodies = vec![query.body.as_mut()];
        while let Some(body) = bodies.pop() {
            match body {
                SetExpr::Select(select) => number_repeats_of(select),
                SetExpr::SetOperation { left, right, .. } => bodies.extend([left.as_mut(), right.as_mut()]),
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }
}

fn number_repeats_of(select: &mut Select) {
    let mut taken: HashSet<String> = HashSet::new();
    let mut seen: HashSet<String> = HashSet::new();
    let mut stars: HashSet<String> = HashSet::new();
    let mut every_column = false;
    for item in &select.projection {
        match item {
            SelectItem::UnnamedExpr(expr) => taken.extend(column_of(expr).map(|(name, _)| name)),
            SelectItem::ExprWithAlias { alias, .. } => drop(taken.insert(alias.value.to_lowercase())),
            SelectItem::Wildcard(options) => every_column |= leaves_all(options),
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), options)
                if leaves_all(options) =>
            {
                if let Some(ObjectNamePart::Identifier(last)) = name.0.last() {
                    stars.insert(last.value.to_lowercase());
                }
            }
            SelectItem::QualifiedWildcard(..) | SelectItem::ExprWithAliases { .. } => {}
        }
    }
    for item in &mut select.projection {
        let SelectItem::UnnamedExpr(expr) = item else { continue };
        let Some((name, whole)) = column_of(expr) else { continue };
        let qualifier = whole.strip_suffix(&format!(".{name}")).and_then(|rest| rest.rsplit('.').next());
        let is_in_star = every_column || qualifier.is_some_and(|qualifier| stars.contains(qualifier));
        // Only the worker knows whether such a name refers to a hidden column, which `*` omits.
        let may_be_hidden = SOURCE_COLUMNS.contains(&name.as_str());
        if seen.insert(whole) && (!is_in_star || may_be_hidden) {
            continue;
        }
        let alias = unique(name, &mut taken, &HashSet::new());
        let expr = std::mem::replace(expr, Expr::Identifier(Ident::new("")));
        *item = SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', alias) };
    }
}

/// Whether `*` selects every column.
fn leaves_all(options: &WildcardAdditionalOptions) -> bool {
    options.opt_exclude.is_none() && options.opt_except.is_none() && options.opt_rename.is_none()
}

/// As [`name_outputs`], for a query whose columns another query reads.
pub(super) fn name_outputs_in_lower_case(query: &mut Query, texts: &[String]) {
    for item in outermost_select(query).into_iter().flat_map(|select| &mut select.projection) {
        if let SelectItem::ExprWithAlias { alias, .. } = item {
            alias.value = alias.value.to_lowercase();
        }
    }
    name_outputs(query, &texts.iter().map(|text| text.to_lowercase()).collect::<Vec<_>>());
}

/// Assigns output names to the items of the outermost SELECT, and gives references to them in ORDER BY, GROUP BY, HAVING and
/// QUALIFY the same spelling.
pub(super) fn name_outputs(query: &mut Query, texts: &[String]) {
    let Some(select) = outermost_select(query) else { return };
    let texts = if texts.len() == select.projection.len() { texts } else { &[] };
    let mut taken: HashSet<String> = HashSet::new();
    let mut columns: HashSet<String> = HashSet::new();
    let mut aliases: Vec<String> = Vec::new();
    for (i, item) in select.projection.iter_mut().enumerate() {
        match item {
            SelectItem::UnnamedExpr(expr) => {
                if let Some((name, _)) = column_of(expr) {
                    columns.insert(name);
                    continue;
                }
                let text = texts.get(i).filter(|text| !text.is_empty());
                let name = unique(text.cloned().unwrap_or_else(|| expr.to_string()), &mut taken, &columns);
                let expr = std::mem::replace(expr, Expr::Identifier(Ident::new("")));
                *item = SelectItem::ExprWithAlias { expr, alias: quoted(&name) };
            }
            SelectItem::ExprWithAlias { alias, .. } => {
                let name = unique(alias.value.clone(), &mut taken, &HashSet::new());
                aliases.push(name.clone());
                *alias = quoted(&name);
            }
            SelectItem::Wildcard(_)
            | SelectItem::QualifiedWildcard(..)
            | SelectItem::ExprWithAliases { .. } => {}
        }
    }
    // A reference in lower case already matches an alias in lower case.
    aliases.retain(|alias| alias.chars().any(char::is_uppercase));
    if aliases.is_empty() {
        return;
    }
    let mut spelling = Spelling { aliases };
    let is_plain = matches!(query.body.as_ref(), SetExpr::Select(_));
    if let Some(order_by) = &mut query.order_by
        && let OrderByKind::Expressions(expressions) = &mut order_by.kind
    {
        for expression in expressions {
            let _ = walk_mut(&mut expression.expr, &mut spelling);
        }
    }
    if !is_plain {
        return;
    }
    if let Some(select) = outermost_select(query) {
        if let GroupByExpr::Expressions(expressions, _) = &mut select.group_by {
            for expression in expressions {
                let _ = walk_mut(expression, &mut spelling);
            }
        }
        for condition in [&mut select.having, &mut select.qualify].into_iter().flatten() {
            let _ = walk_mut(condition, &mut spelling);
        }
    }
}

/// Makes a name unique by appending a number if needed.
fn unique(name: String, taken: &mut HashSet<String>, columns: &HashSet<String>) -> String {
    let mut candidate = name.clone();
    let mut number = 2usize;
    while taken.contains(&candidate) || columns.contains(&candidate) {
        candidate = format!("{name}_{number}");
        number += 1;
    }
    taken.insert(candidate.clone());
    candidate
}

struct Spelling {
    aliases: Vec<String>,
}

impl VisitorMut for Spelling {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        // A subquery has its own scope.
        ControlFlow::Break(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Identifier(ident) = expr {
            let folded = ident.value.to_lowercase();
            if let Some(alias) = self.aliases.iter().find(|alias| alias.to_lowercase() == folded) {
                *ident = quoted(alias);
            }
        }
        ControlFlow::Continue(())
    }
}
