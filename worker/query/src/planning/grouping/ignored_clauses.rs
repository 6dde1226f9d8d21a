//! Rejects the clauses that the parser accepts and DataFusion would silently ignore.

use std::ops::ControlFlow;

use datafusion::common::DFSchema;
use datafusion::execution::session_state::SessionState;
use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, JoinOperator, Query,
    Select, SelectItem, SetExpr, Statement, TableAlias, TableFactor, TableWithJoins, Visitor,
};
use stevedore_types::{Error, Result};
use stevedore_walk::walk;

use super::break_on_error;
use crate::planning::names::last_part;

/// # Errors
/// Returns not supported, with the name of the first such clause.
pub fn reject_ignored_clauses(statement: &Statement, state: &SessionState) -> Result<()> {
    walk(statement, &mut Clauses(state)).break_value().map_or(Ok(()), Err)
}

struct Clauses<'a>(&'a SessionState);

impl Visitor for Clauses<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Error> {
        break_on_error(check_query(query))
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Error> {
        break_on_error(check_table(factor, self.0))
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Error> {
        match expr {
            Expr::Function(function) => break_on_error(check_call(function, self.0)),
            _ => ControlFlow::Continue(()),
        }
    }
}

fn reject_if(is_present: bool, clause: &str, remedy: &str) -> Result<()> {
    if is_present { Err(Error::not_supported(clause).hint(remedy)) } else { Ok(()) }
}

/// Coordinators up to 0.7.0 ask for them with a hint, or with a call in ODBC's notation.
fn reject_old_rules(are_wanted: bool) -> Result<()> {
    reject_if(
        are_wanted,
        "the SQL rules of version 0.3",
        "upgrade the coordinators, and replace the pipe, task or view",
    )
}

fn check_query(query: &Query) -> Result<()> {
    let remedy = "write LIMIT n; to keep ties, write QUALIFY rank() OVER (ORDER BY …) <= n";
    reject_if(query.fetch.is_some(), "FETCH", remedy)?;
    for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
        reject_if(cte.from.is_some(), "FROM directly after a WITH query", "write SELECT … FROM")?;
        check_alias(&cte.alias)?;
    }
    let mut bodies = vec![query.body.as_ref()];
    while let Some(body) = bodies.pop() {
        match body {
            SetExpr::Select(select) => check_select(select)?,
            SetExpr::SetOperation { left, right, .. } => bodies.extend([left.as_ref(), right.as_ref()]),
            _ => {}
        }
    }
    Ok(())
}

fn check_select(select: &Select) -> Result<()> {
    reject_old_rules(!select.optimizer_hints.is_empty())?;
    let has_pattern = select.projection.iter().any(|item| {
        matches!(item, SelectItem::Wildcard(star) | SelectItem::QualifiedWildcard(_, star) if star.opt_ilike.is_some())
    });
    reject_if(has_pattern, "ILIKE after *", "list the columns, or write * EXCLUDE (…)")?;
    let mut search = TableCount(select.from.iter().flat_map(optional_tables).collect());
    let is_found = !search.0.is_empty()
        && (walk(&select.projection, &mut search).is_break() || walk(&select.having, &mut search).is_break());
    reject_if(
        is_found,
        "count(table.*) for the optional side of an outer join",
        "count that table's join key",
    )
}

/// The names of the tables that an outer join can fill with NULLs.
fn optional_tables(from: &TableWithJoins) -> Vec<String> {
    use JoinOperator::{FullOuter, Left, LeftOuter, Right, RightOuter};
    let (mut required, mut optional) = (vec![&from.relation], Vec::new());
    for join in &from.joins {
        if matches!(join.join_operator, Right(_) | RightOuter(_) | FullOuter(_)) {
            optional.append(&mut required);
        }
        match join.join_operator {
            Left(_) | LeftOuter(_) | FullOuter(_) => optional.push(&join.relation),
            _ => required.push(&join.relation),
        }
    }
    let name_of = |table: &TableFactor| match table {
        TableFactor::Table { name, alias: None, .. } => last_part(name),
        _ => alias_of(table).map(|alias| alias.name.value.clone()),
    };
    optional.into_iter().filter_map(name_of).collect()
}

/// Breaks at `count(t.*)` for one of these tables. DataFusion reads it as `count(*)`.
struct TableCount(Vec<String>);

impl Visitor for TableCount {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = expr
            && let [FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table))] = &list.args[..]
            && last_part(table)
                .is_some_and(|table| self.0.iter().any(|name| name.eq_ignore_ascii_case(&table)))
        {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }
}

fn check_table(factor: &TableFactor, state: &SessionState) -> Result<()> {
    match factor {
        TableFactor::Derived { sample, .. } => {
            reject_if(sample.is_some(), "SAMPLE or TABLESAMPLE of a subquery", "write WHERE rand() < 0.1")?;
        }
        // DataFusion skips the arguments that it cannot plan.
        TableFactor::Table { name, args: Some(list), .. }
            if matches!(last_part(name).as_deref(), Some("generate_series" | "range")) =>
        {
            let is_constant = |argument: &FunctionArg| match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => {
                    state.create_logical_expr(&value.to_string(), &DFSchema::empty()).is_ok()
                }
                _ => false,
            };
            let remedy = "pass constants by position, or write unnest(generate_series(…))";
            reject_if(
                !list.args.iter().all(is_constant),
                "an argument of a series in FROM that is named or not a valid constant",
                remedy,
            )?;
        }
        _ => {}
    }
    alias_of(factor).map_or(Ok(()), check_alias)
}

fn alias_of(factor: &TableFactor) -> Option<&TableAlias> {
    match factor {
        TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::NestedJoin { alias, .. }
        | TableFactor::UNNEST { alias, .. } => alias.as_ref(),
        _ => None,
    }
}

fn check_alias(alias: &TableAlias) -> Result<()> {
    let has_type = alias.columns.iter().any(|column| column.data_type.is_some());
    reject_if(has_type, "a type after a column alias", "cast the column in the select list")
}

fn check_call(call: &Function, state: &SessionState) -> Result<()> {
    reject_old_rules(call.uses_odbc_syntax)?;
    let FunctionArguments::List(list) = &call.args else { return Ok(()) };
    let name = last_part(&call.name).unwrap_or_default().to_lowercase();
    let is_scalar = state.scalar_functions().contains_key(&name) || name == "unnest";
    let is_window = call.over.is_some() && state.window_functions().contains_key(&name);
    if !is_scalar && !is_window && !state.aggregate_functions().contains_key(&name) {
        return Ok(());
    }
    let is_distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
    let has_star = matches!(
        list.args[..],
        [FunctionArg::Unnamed(FunctionArgExpr::Wildcard | FunctionArgExpr::QualifiedWildcard(_))]
    );
    reject_if(is_distinct && has_star, "DISTINCT * in a call", "list the columns")?;
    let clauses = [
        (call.parameters != FunctionArguments::None, "a second argument list"),
        (is_distinct && (is_scalar || is_window || name == "nth_value"), "DISTINCT"),
        (is_scalar && call.over.is_some(), "OVER"),
        (is_scalar && call.filter.is_some(), "FILTER"),
        (is_scalar && !call.within_group.is_empty(), "WITHIN GROUP"),
        (is_scalar && call.null_treatment.is_some(), "IGNORE NULLS or RESPECT NULLS"),
        (is_scalar && !list.clauses.is_empty(), "a clause after the arguments"),
        (
            is_window && list.args.len() > 1 && matches!(name.as_str(), "first_value" | "last_value"),
            "a second argument",
        ),
    ];
    match clauses.into_iter().find(|(is_present, _)| *is_present) {
        Some((_, clause)) => {
            Err(Error::not_supported(format!("{clause} in a call of {name}")).hint("remove it"))
        }
        None => Ok(()),
    }
}
