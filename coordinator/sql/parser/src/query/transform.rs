//! Validates the `(SELECT … FROM location [alias] [WHERE …])` of COPY INTO and splits it into its parts.

use std::ops::ControlFlow;

use sqlparser::ast::{
    CastKind, DataType, Distinct, Expr, Function, GroupByExpr, Ident, ObjectNamePart, Query, Select,
    SelectItem, SelectItemQualifiedWildcardKind, SetExpr, SetOperator, TableFactor, Visitor,
};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};
use stevedore_walk::walk;

use super::flatten::{JSON_ARRAY_ELEMENTS, JSON_EACH, is_flatten, is_named, relations};
use super::names::quoted;
use super::prepare::{STAGE, TYPE, prepare};
use super::rewrite::{is_status_name, position_of};
use super::{aliases, at_start, parse_query, rewrite};
use crate::ast::{AnalyzedTransform, ColumnRef, RelationRef, RelationTarget, StageSource, TransformItem};
use crate::lexer::Token;

const AGGREGATES: &[&str] = &[
    "any",
    "any_value",
    "approx_count_distinct",
    "approx_distinct",
    "approx_median",
    "approx_percentile_cont",
    "approx_percentile_cont_with_weight",
    "arg_max",
    "arg_min",
    "array_agg",
    "avg",
    "avg_if",
    "bit_and",
    "bit_or",
    "bit_xor",
    "bitmap_and_count",
    "bool_and",
    "bool_or",
    "boolean_and",
    "boolean_or",
    "corr",
    "count",
    "count_distinct",
    "count_if",
    "countif",
    "covar",
    "covar_pop",
    "covar_samp",
    "every",
    "first_value",
    "group_array",
    "group_array_moving_avg",
    "group_array_moving_sum",
    "group_concat",
    "grouping",
    "histogram",
    "json_array_agg",
    "json_object_agg",
    "kurtosis",
    "last_value",
    "list",
    "listagg",
    "max",
    "max_by",
    "max_if",
    "mean",
    "median",
    "min",
    "min_by",
    "min_if",
    "mode",
    "nth_value",
    "percentile_cont",
    "percentile_disc",
    "quantile",
    "quantile_cont",
    "quantile_disc",
    "quantile_tdigest",
    "regr_avgx",
    "regr_avgy",
    "regr_count",
    "regr_intercept",
    "regr_r2",
    "regr_slope",
    "regr_sxx",
    "regr_sxy",
    "regr_syy",
    "retention",
    "skewness",
    "std",
    "stddev",
    "stddev_pop",
    "stddev_samp",
    "string_agg",
    "sum",
    "sum_distinct",
    "sum_if",
    "sum_zero",
    "uniq",
    "var",
    "var_pop",
    "var_samp",
    "variance",
    "variance_pop",
    "variance_samp",
    "window_funnel",
];
const WINDOW_ONLY: &[&str] =
    &["row_number", "rank", "dense_rank", "percent_rank", "cume_dist", "ntile", "lag", "lead"];
const SET_RETURNING: &[&str] = &[
    "unnest",
    "flatten",
    "generate_series",
    "range",
    "json_each",
    "json_array_elements",
    "jq",
    "json_path_query",
    "regexp_split_to_table",
    "numbers",
];

fn transform_error(what: impl std::fmt::Display) -> Error {
    Error::invalid(format!("COPY INTO cannot transform with {what}")).hint(
        "a transform supports one location, per-row expressions, LATERAL FLATTEN, unnest and WHERE; for \
         anything else, load into a table first",
    )
}

/// Describes the function for an error message if it is not a scalar function.
pub(super) fn describe_non_scalar(function: &Function) -> Option<String> {
    let name = match function.name.0.last() {
        Some(ObjectNamePart::Identifier(ident)) => ident.value.to_lowercase(),
        _ => return None,
    };
    if function.over.is_some() || WINDOW_ONLY.contains(&name.as_str()) {
        Some(format!("window function {name}"))
    } else if AGGREGATES.contains(&name.as_str()) {
        Some(format!("aggregate function {name}"))
    } else if SET_RETURNING.contains(&name.as_str()) {
        Some(format!("set-returning function {name}"))
    } else if is_status_name(&name) {
        Some(format!("function {name}"))
    } else {
        None
    }
}

/// Whether this function aggregates the rows of the enclosing query.
pub(super) fn is_aggregate(function: &Function) -> bool {
    matches!(function.name.0.last(), Some(ObjectNamePart::Identifier(name))
        if function.over.is_none() && AGGREGATES.contains(&name.value.to_lowercase().as_str()))
}

struct TransformChecks {
    found: Option<Error>,
    allows_unnest: bool,
}

impl Visitor for TransformChecks {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.found = Some(transform_error("a subquery"));
        ControlFlow::Break(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let Expr::Function(function) = expr else { return ControlFlow::Continue(()) };
        let is_unnest =
            ["unnest", JSON_EACH, JSON_ARRAY_ELEMENTS].iter().any(|name| is_named(&function.name, name));
        if self.allows_unnest && is_unnest {
            return ControlFlow::Continue(());
        }
        let Some(what) = describe_non_scalar(function) else { return ControlFlow::Continue(()) };
        let position = match function.name.0.first() {
            Some(ObjectNamePart::Identifier(ident)) => ident.span.start,
            _ => return ControlFlow::Continue(()),
        };
        let error = transform_error(format!("the {what}"));
        self.found = Some(match (u32::try_from(position.line), u32::try_from(position.column)) {
            (Ok(line), Ok(column)) if line > 0 => error.at(line, column),
            _ => error,
        });
        ControlFlow::Break(())
    }
}

/// Rejects constructs that are not allowed in a transform, naming them in the error.
fn check(query: &Query) -> Result<()> {
    if query.with.is_some() {
        return Err(transform_error("WITH (common table expressions)"));
    }
    let select = match query.body.as_ref() {
        SetExpr::Select(select) => select,
        SetExpr::SetOperation { op, .. } => {
            return Err(transform_error(format!(
                "the set operation {}",
                match op {
                    SetOperator::Union => "UNION",
                    SetOperator::Except | SetOperator::Minus => "EXCEPT",
                    SetOperator::Intersect => "INTERSECT",
                }
            )));
        }
        SetExpr::Query(_) => return Err(transform_error("a query in parentheses")),
        SetExpr::Values(_) => return Err(transform_error("VALUES; use INSERT instead")),
        _ => return Err(transform_error("anything but SELECT")),
    };
    if query.order_by.is_some() {
        return Err(transform_error("ORDER BY"));
    }
    if query.limit_clause.is_some() || query.fetch.is_some() {
        return Err(transform_error("LIMIT or OFFSET"));
    }
    check_select(select)
}

fn check_select(select: &Select) -> Result<()> {
    match &select.distinct {
        None | Some(Distinct::All) => {}
        Some(_) => return Err(transform_error("DISTINCT")),
    }
    match &select.group_by {
        GroupByExpr::Expressions(expressions, modifiers)
            if expressions.is_empty() && modifiers.is_empty() => {}
        _ => return Err(transform_error("GROUP BY")),
    }
    let joined: Vec<_> = select.from.iter().flat_map(relations).skip(1).collect();
    let expands = |factor: &&TableFactor| is_flatten(factor) || matches!(factor, TableFactor::UNNEST { .. });
    let is_star =
        |item: &SelectItem| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
    for (is_there, what) in [
        (select.having.is_some(), "HAVING"),
        (select.qualify.is_some(), "QUALIFY"),
        (!select.named_window.is_empty(), "WINDOW"),
        (!joined.iter().all(expands), "a join"),
        (
            !joined.is_empty() && select.projection.iter().any(is_star),
            "'*' beside FLATTEN or unnest; list the columns",
        ),
    ] {
        if is_there {
            return Err(transform_error(what));
        }
    }
    let Some(from) = select.from.first() else {
        return Err(
            transform_error("a SELECT that reads no location").hint("write SELECT … FROM @stage/path")
        );
    };
    match &from.relation {
        TableFactor::Table { args: Some(_), name, .. } => {
            return Err(transform_error(format!("the table function {}", name.to_string().to_lowercase())));
        }
        TableFactor::Table { name, .. } if name.to_string().trim_matches('"').starts_with(STAGE) => {}
        TableFactor::Table { name, .. } => {
            return Err(Error::invalid(format!(
                "COPY INTO reads from a stage or a location, and '{name}' is the name of a table"
            ))
            .hint(format!("INSERT INTO … SELECT … FROM {name} reads tables; a stage is written @{name}")));
        }
        TableFactor::Derived { .. } => return Err(transform_error("a subquery")),
        TableFactor::NestedJoin { .. } => return Err(transform_error("a join")),
        TableFactor::UNNEST { .. } => return Err(transform_error("unnest before the location")),
        _ => return Err(transform_error("this kind of source")),
    }
    let mut refusals = TransformChecks { found: None, allows_unnest: true };
    let _ = walk(&select.projection, &mut refusals);
    refusals.allows_unnest = false;
    let _ = walk(&select.from, &mut refusals);
    let _ = walk(&select.selection, &mut refusals);
    refusals.found.map_or(Ok(()), Err)
}

/// Returns whether the select list has a `*`. `alias` is the location's, in lower case.
fn check_star(select: &Select, alias: Option<&str>) -> Result<bool> {
    let mut stars = select.projection.iter().filter_map(|item| match item {
        SelectItem::Wildcard(options) => Some((None, options)),
        SelectItem::QualifiedWildcard(qualifier, options) => Some((Some(qualifier), options)),
        _ => None,
    });
    let Some((qualifier, options)) = stars.next() else { return Ok(false) };
    if stars.next().is_some() {
        return Err(transform_error("more than one '*'"));
    }
    if options.opt_exclude.is_some()
        || options.opt_except.is_some()
        || options.opt_replace.is_some()
        || options.opt_rename.is_some()
        || options.opt_ilike.is_some()
    {
        return Err(transform_error("'*' with EXCLUDE, REPLACE or RENAME"));
    }
    let is_alias = |name: &[ObjectNamePart]| match name {
        [ObjectNamePart::Identifier(name)] => alias == Some(&name.value.to_lowercase()),
        _ => false,
    };
    match qualifier {
        None => Ok(true),
        Some(SelectItemQualifiedWildcardKind::ObjectName(name)) if is_alias(&name.0) => Ok(true),
        Some(star) => Err(Error::invalid(format!("'{star}' does not name the alias of the location"))),
    }
}

/// Analyses the query inside the parentheses of COPY INTO. Also returns the options given with its location.
pub(crate) fn analyze_transform(text: &str, tokens: &[Token]) -> Result<(AnalyzedTransform, StageSource)> {
    if !tokens
        .first()
        .is_some_and(|t| t.is_word("SELECT") || t.is_word("WITH") || t.is_sym("(") || t.is_word("VALUES"))
    {
        return Err(at_start(Error::invalid("expected SELECT … FROM a stage or location"), tokens));
    }
    let prepared = prepare(text, tokens)?;
    let mut query = parse_query(text, tokens, &prepared)?;
    check(&query).map_err(|e| at_start(e, tokens))?;
    let SetExpr::Select(select) = query.body.as_mut() else {
        return Err(Error::internal("a transform is not a SELECT"));
    };
    let alias = match select.from.first().map(|from| &from.relation) {
        Some(TableFactor::Table { alias, .. }) => alias.as_ref().map(|alias| alias.name.value.to_lowercase()),
        _ => None,
    };
    let has_star = check_star(select, alias.as_deref()).map_err(|e| at_start(e, tokens))?;
    let mut pieces: Vec<(Option<ColumnRef>, Option<SqlType>, Option<String>)> = Vec::new();
    let reused = aliases::reused(select);
    for (i, item) in select.projection.iter_mut().enumerate() {
        let (expr, written) = match item {
            SelectItem::UnnamedExpr(expr) => (expr.clone(), None),
            SelectItem::ExprWithAlias { expr, alias } => (expr.clone(), Some(alias.value.clone())),
            SelectItem::ExprWithAliases { .. } => {
                return Err(Error::not_supported("several aliases for one expression"));
            }
            SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..) => {
                pieces.push((None, None, None));
                continue;
            }
        };
        let (source, cast) = simple_piece(&expr, alias.as_deref(), &prepared.types);
        // Name the outputs by position, because two expressions may be identical.
        let name = match written.as_deref().map(str::to_lowercase) {
            Some(written) if reused.contains(&written) => format!("__col_{i} {written}"),
            _ => format!("__col_{i}"),
        };
        pieces.push((source, cast, written));
        *item = SelectItem::ExprWithAlias { expr, alias: quoted(&name) };
    }
    let parameters = prepared.parameters;
    let (query, mut rewriter) = rewrite(query, prepared)?;
    let columns = std::mem::take(&mut rewriter.columns);
    let mut relations = rewriter.relations.into_iter();
    let (relation, stage) = match (relations.next(), relations.next()) {
        (Some(RelationRef { name, target: RelationTarget::Stage(stage) }), None) => (name, stage),
        _ => return Err(Error::internal("a transform does not read exactly one location")),
    };
    let sql = query.to_string();
    let SetExpr::Select(select) = query.body.as_ref() else {
        return Err(Error::internal("a transform is not a SELECT"));
    };
    let items = (!has_star || pieces.len() > 1).then(|| {
        pieces
            .into_iter()
            .zip(&select.projection)
            .map(|((source, cast, alias), item)| {
                let sql = match item {
                    SelectItem::ExprWithAlias { expr, .. } | SelectItem::UnnamedExpr(expr) => {
                        expr.to_string()
                    }
                    other => other.to_string(),
                };
                TransformItem { source, cast, sql, alias }
            })
            .collect()
    });
    let transform = AnalyzedTransform {
        sql,
        relation,
        location: stage.location.clone(),
        items,
        filter: select.selection.as_ref().map(ToString::to_string),
        positions: stage.positions.clone(),
        columns,
        parameters,
    };
    Ok((transform, stage))
}

/// A column, or a cast of one.
fn simple_piece(expr: &Expr, alias: Option<&str>, types: &[SqlType]) -> (Option<ColumnRef>, Option<SqlType>) {
    match expr {
        Expr::Nested(inner) => simple_piece(inner, alias, types),
        Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, format: None } => {
            let ty = match data_type {
                DataType::Custom(name, _) => name
                    .to_string()
                    .strip_prefix(TYPE)
                    .and_then(|i| i.parse::<usize>().ok())
                    .and_then(|i| types.get(i)),
                _ => None,
            };
            match (column(expr, alias), ty) {
                (Some(source), Some(ty)) => (Some(source), Some(ty.clone())),
                _ => (None, None),
            }
        }
        other => (column(other, alias), None),
    }
}

fn column(expr: &Expr, alias: Option<&str>) -> Option<ColumnRef> {
    let of = |ident: &Ident| match position_of(&ident.value) {
        Some(position) => ColumnRef::Position(position),
        None => ColumnRef::Name(ident.value.clone()),
    };
    match expr {
        Expr::Nested(inner) => column(inner, alias),
        Expr::Identifier(ident) => Some(of(ident)),
        Expr::CompoundIdentifier(parts) => match parts.as_slice() {
            [qualifier, ident] if alias.is_some_and(|alias| qualifier.value.to_lowercase() == alias) => {
                Some(of(ident))
            }
            _ => None,
        },
        _ => None,
    }
}
