//! Builds and inspects parts of syntax trees.

use datafusion::sql::sqlparser::ast::{
    ExcludeSelectItem, Expr, Ident, Query, SelectItem, SetExpr, TableAlias, TableFactor, TableWithJoins,
    WildcardAdditionalOptions,
};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use stevedore_types::{Error, Result};

pub(crate) fn quoted(name: &str) -> Ident {
    Ident::with_quote('"', name)
}

pub(crate) fn alias(name: &str) -> TableAlias {
    TableAlias { at: None, explicit: true, name: quoted(name), columns: Vec::new() }
}

pub(crate) fn parse(sql: &str) -> Result<Box<Query>> {
    let query = Parser::new(&GenericDialect).try_with_sql(sql).and_then(|mut parser| parser.parse_query());
    query.map_err(|e| Error::internal(format!("'{sql}' is not a query: {e}")))
}

/// `SELECT * FROM relation`.
pub(crate) fn select_all(relation: TableFactor) -> Result<Box<Query>> {
    let mut query = parse("SELECT 1")?;
    if let SetExpr::Select(select) = query.body.as_mut() {
        select.projection = vec![SelectItem::Wildcard(WildcardAdditionalOptions::default())];
        select.from = vec![TableWithJoins { relation, joins: Vec::new() }];
    }
    Ok(query)
}

pub(crate) fn column_name(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Identifier(name) => Some(&name.value),
        Expr::CompoundIdentifier(parts) => parts.last().map(|name| name.value.as_str()),
        Expr::Nested(inner) => column_name(inner),
        _ => None,
    }
}

/// The alias of a select item, or the name of the column that it is.
pub(crate) fn item_name(item: &SelectItem) -> Option<&str> {
    match item {
        SelectItem::UnnamedExpr(expr) => column_name(expr),
        SelectItem::ExprWithAlias { alias, .. } => Some(&alias.value),
        _ => None,
    }
}

pub(crate) fn alias_of(item: &SelectItem) -> Option<&str> {
    match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(&alias.value),
        _ => None,
    }
}

/// `None` for a `*`.
pub(crate) fn item_expr(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr)
        | SelectItem::ExprWithAlias { expr, .. }
        | SelectItem::ExprWithAliases { expr, .. } => Some(expr),
        SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..) => None,
    }
}

pub(crate) fn excluded(options: &WildcardAdditionalOptions) -> impl Iterator<Item = &Ident> {
    let names = match &options.opt_exclude {
        Some(ExcludeSelectItem::Single(name)) => std::slice::from_ref(name),
        Some(ExcludeSelectItem::Multiple(names)) => names,
        None => &[],
    };
    names.iter().filter_map(|name| name.0.last()?.as_ident())
}

/// The names after EXCLUDE and EXCEPT.
pub(crate) fn omitted(options: &WildcardAdditionalOptions) -> impl Iterator<Item = &Ident> {
    let except = options
        .opt_except
        .iter()
        .flat_map(|except| except.additional_elements.iter().chain([&except.first_element]));
    except.chain(excluded(options))
}
