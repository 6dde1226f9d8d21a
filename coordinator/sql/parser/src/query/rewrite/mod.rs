//! Rewrites a query's tree into the SQL that a worker runs, as specified in [`crate::render`].
//!
//! This module walks the tree and rewrites queries and SELECTs. [`relations`] handles tables and table functions,
//! [`expressions`] handles columns and casts, [`functions`] handles function calls, and [`operators`] handles operators.

mod expressions;
mod functions;
mod operators;
mod parentheses;
pub(super) mod relations;
mod subqueries;

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use expressions::{Qualifiers, literal};
pub(super) use expressions::{call, is_status_name, literal as string_literal, position_of, string};
pub(crate) use functions::rewritten_functions;
use sqlparser::ast::{
    Expr, Ident, LimitClause, Offset, OffsetRows, Query, Select, SelectItem, SelectItemQualifiedWildcardKind,
    SetExpr, Statement, TableFactor, Value, ValueWithSpan, VisitMut, VisitorMut,
};
use stevedore_types::spellings::Kind;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};
use stevedore_walk::{walk, walk_mut};

use super::names::{fold, fold_alias, fold_joins, fold_wildcard, quoted};
use super::prepare::Prepared;
use super::suffix::{FoundSuffix, Suffix};
use super::{flatten, numbers, values};
use crate::ast::{ObjectRef, RelationRef, StageSource};

/// Rewrites one query.
pub(super) struct Rewriter {
    types: Vec<SqlType>,
    paths: Vec<String>,
    stages: Vec<Option<StageSource>>,
    /// Suffixes whose table has not been visited yet.
    suffixes: Vec<FoundSuffix>,
    pub(super) parameters: usize,
    pub(super) relations: Vec<RelationRef>,
    /// The table that the statement changes. Taken when its placeholder is visited.
    pub(super) target: Option<ObjectRef>,
    /// The relation of that table.
    pub(super) target_relation: Option<String>,
    /// Whether the query reads from one of the engine's table functions.
    pub(super) reads_elsewhere: bool,
    /// All column qualifiers in the query, in lower case.
    qualifiers: HashSet<String>,
    /// The queries that enclose the current node.
    scopes: Vec<Scope>,
    /// Aliases of stage relations, in lower case, with the relation's index.
    stage_aliases: Vec<(Option<String>, usize)>,
    /// Each `$n` found: its qualifier, number and position in the text.
    positions: Vec<(Option<String>, u32, (u32, u32))>,
    /// Columns read by name, in order of appearance.
    pub(super) columns: Vec<String>,
    seen_columns: HashSet<String>,
    /// If set, receives the lower-case name of each column reference, by its position in the text.
    pub(super) references: Option<HashMap<(u32, u32), String>>,
    is_view: bool,
    /// How much text the function rewrites have duplicated.
    copied_bytes: usize,
    error: Option<Error>,
}

/// The CTEs of one query.
struct Scope {
    ctes: Vec<String>,
    recursive: bool,
    /// How many direct subqueries have been entered. The first ones are the bodies of the CTEs.
    entered: usize,
}

impl Rewriter {
    pub(super) fn new(prepared: Prepared) -> Self {
        Self {
            types: prepared.types,
            paths: prepared.paths,
            stages: prepared.stages.into_iter().map(Some).collect(),
            suffixes: prepared.suffixes,
            parameters: prepared.parameters,
            relations: Vec::new(),
            target: None,
            target_relation: None,
            reads_elsewhere: false,
            qualifiers: HashSet::new(),
            scopes: Vec::new(),
            stage_aliases: Vec::new(),
            positions: Vec::new(),
            columns: Vec::new(),
            seen_columns: HashSet::new(),
            references: None,
            is_view: prepared.is_view,
            copied_bytes: 0,
            error: None,
        }
    }

    /// Collects the names that qualify columns.
    pub(super) fn collect_names(&mut self, query: &Query) {
        let _ = walk(query, &mut Qualifiers { names: &mut self.qualifiers });
    }

    /// Rewrites a tree in place.
    pub(super) fn run(&mut self, tree: &mut impl VisitMut) -> Result<()> {
        match walk_mut(tree, self) {
            ControlFlow::Continue(()) => {
                parentheses::add(tree);
                Ok(())
            }
            ControlFlow::Break(()) => {
                Err(self.error.take().unwrap_or_else(|| Error::internal("a query was only partly rewritten")))
            }
        }
    }

    /// Rejects an `AT (…)` or `WITH …` that does not follow a name.
    pub(super) fn check_suffixes(&self) -> Result<()> {
        let Some(found) = self.suffixes.first() else { return Ok(()) };
        let of = match found.suffix {
            Suffix::At(_) => "a table",
            Suffix::With(_) => "a stream",
        };
        let error = Error::invalid(format!(
            "{} must directly follow the name of {of}, before its alias",
            found.suffix.display_name()
        ));
        Err(error.at(found.place.0, found.place.1))
    }

    fn fail(&mut self, error: Error) -> ControlFlow<()> {
        self.error.get_or_insert(error);
        ControlFlow::Break(())
    }

    fn is_cte(&self, name: &str) -> bool {
        let innermost = self.scopes.len().saturating_sub(1);
        self.scopes.iter().enumerate().any(|(i, scope)| {
            let visible = if i == innermost || scope.entered > scope.ctes.len() {
                scope.ctes.len()
            } else {
                // The body of a CTE sees the earlier CTEs, and itself if it is recursive.
                scope.entered.saturating_sub(usize::from(!scope.recursive))
            };
            scope.ctes.iter().take(visible).any(|cte| cte == name)
        })
    }

    /// The engine rejects a CTE name that an enclosing query also defines, and a view may be embedded in any query.
    fn cte_name(&self, name: &str) -> Ident {
        quoted(&format!("{}{}", if self.is_view { "__with_" } else { "" }, name.to_lowercase()))
    }

    fn generated(&self, name: &str, prefix: &str) -> Option<usize> {
        name.strip_prefix(prefix).and_then(|digits| digits.parse().ok())
    }

    fn query(&mut self, query: &mut Query) -> Result<()> {
        if let Some(outer) = self.scopes.last_mut() {
            outer.entered += 1;
        }
        let mut scope = Scope { ctes: Vec::new(), recursive: false, entered: 0 };
        if let Some(with) = &mut query.with {
            scope.recursive = with.recursive;
            for cte in &mut with.cte_tables {
                scope.ctes.push(cte.alias.name.value.to_lowercase());
                cte.alias.name = self.cte_name(&cte.alias.name.value);
                fold_alias(Some(&mut cte.alias));
                // With an explicit AS, the rendered CTE name would not parse.
                cte.alias.explicit = false;
                // MATERIALIZED is a hint for other engines.
                cte.materialized = None;
            }
        }
        self.scopes.push(scope);
        if !query.locks.is_empty() {
            return Err(Error::not_supported("FOR UPDATE and FOR SHARE"));
        }
        if query.for_clause.is_some()
            || query.settings.is_some()
            || query.format_clause.is_some()
            || !query.pipe_operators.is_empty()
        {
            return Err(Error::not_supported("FOR, SETTINGS, FORMAT or a pipe operator after a query"));
        }
        if let Some(LimitClause::OffsetCommaLimit { offset, limit }) = &query.limit_clause {
            query.limit_clause = Some(LimitClause::LimitOffset {
                limit: Some(limit.clone()),
                offset: Some(Offset { value: offset.clone(), rows: OffsetRows::None }),
                limit_by: Vec::new(),
            });
        }
        self.set_expression(&mut query.body)
    }

    fn set_expression(&mut self, body: &mut SetExpr) -> Result<()> {
        // Chains of set operations are left-deep, so loop on the left and recurse only on the right.
        let mut body = body;
        loop {
            match body {
                SetExpr::Select(select) => return self.select(select),
                SetExpr::SetOperation { left, right, .. } => {
                    self.set_expression(right)?;
                    body = left.as_mut();
                }
                SetExpr::Values(rows) => {
                    numbers::make_exact(rows)?;
                    if let Some(union) = values::union_of(rows)? {
                        *body = union;
                    }
                    return Ok(());
                }
                SetExpr::Query(_) => return Ok(()),
                SetExpr::Table(_) => {
                    return Err(Error::not_supported("TABLE t as a query").hint("write SELECT * FROM t"));
                }
                SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => {
                    return Err(Error::not_supported("a statement that changes data inside a query"));
                }
            }
        }
    }

    fn select(&mut self, select: &mut Select) -> Result<()> {
        for (is_there, what) in [
            (select.into.is_some(), "SELECT INTO"),
            (select.top.is_some(), "TOP; write LIMIT"),
            (!select.connect_by.is_empty(), "CONNECT BY"),
            (select.prewhere.is_some(), "PREWHERE"),
            (!select.lateral_views.is_empty(), "LATERAL VIEW"),
            (!select.cluster_by.is_empty(), "CLUSTER BY in a query"),
            (!select.distribute_by.is_empty(), "DISTRIBUTE BY"),
            (!select.sort_by.is_empty(), "SORT BY"),
            (select.value_table_mode.is_some(), "SELECT AS STRUCT and AS VALUE"),
        ] {
            if is_there {
                return Err(Kind::Feature.explain(what, Error::not_supported(what)));
            }
        }
        select.optimizer_hints.clear();
        flatten::name_elements(select);
        for item in &mut select.projection {
            match item {
                SelectItem::ExprWithAlias { alias, .. } => fold(alias),
                SelectItem::QualifiedWildcard(kind, options) => {
                    if let SelectItemQualifiedWildcardKind::ObjectName(name) = kind {
                        self.qualifier(name);
                    }
                    fold_wildcard(options);
                }
                SelectItem::Wildcard(options) => fold_wildcard(options),
                SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAliases { .. } => {}
            }
        }
        for window in &mut select.named_window {
            fold(&mut window.0);
            if let sqlparser::ast::NamedWindowExpr::NamedWindow(name) = &mut window.1 {
                fold(name);
            }
        }
        for from in &mut select.from {
            fold_joins(from);
        }
        Ok(())
    }
}

impl VisitorMut for Rewriter {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        match self.query(query) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => self.fail(error),
        }
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.scopes.pop();
        match subqueries::rewrite(query) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => self.fail(error),
        }
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        match self.table_factor(factor) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => self.fail(error),
        }
    }

    fn pre_visit_statement(&mut self, _: &mut Statement) -> ControlFlow<()> {
        self.fail(Error::not_supported("a statement that changes data inside a query"))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match self.before_operands(expr) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => self.fail(error),
        }
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match self.expression(expr) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => self.fail(error),
        }
    }

    fn pre_visit_value(&mut self, ValueWithSpan { value, .. }: &mut ValueWithSpan) -> ControlFlow<()> {
        if let Value::SingleQuotedString(text) = value {
            *value = literal(text);
        }
        ControlFlow::Continue(())
    }
}
