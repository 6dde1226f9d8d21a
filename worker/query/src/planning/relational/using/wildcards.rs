//! The columns that a select list returns. `*` has those of each table in the order of FROM, without the right keys of USING.

use datafusion::sql::sqlparser::ast::{
    ExcludeSelectItem, Expr, ReplaceSelectElement, ReplaceSelectItem, SelectItem,
    SelectItemQualifiedWildcardKind as Kind, WildcardAdditionalOptions as Options,
};
use stevedore_types::{Error, Result};

use super::scope::{Column, Name, Role};
use crate::planning::names::last_part;
use crate::planning::relational::syntax::{column_name, omitted, quoted};

/// DataFusion names this call by its text.
const COUNT: &str = "count(*)";

pub(super) fn output_names(item: &SelectItem, scope: &[Column]) -> Vec<Name> {
    let name = |column: &Column| column.name.clone();
    match item {
        SelectItem::ExprWithAlias { alias, .. } => vec![Name::Known(alias.value.clone())],
        SelectItem::UnnamedExpr(Expr::Function(call)) if call.to_string().eq_ignore_ascii_case(COUNT) => {
            vec![Name::Known(COUNT.to_owned())]
        }
        SelectItem::UnnamedExpr(expr) => {
            // The last part of a name can also be the field of a TUPLE.
            let known = column_name(expr).filter(|name| scope.iter().any(|column| column.is_called(name)));
            vec![known.map_or_else(|| Name::Generated(expr.to_string()), |name| Name::Known(name.to_owned()))]
        }
        SelectItem::Wildcard(options) => {
            scope.iter().filter(|column| is_selected(column, options)).map(name).collect()
        }
        SelectItem::QualifiedWildcard(Kind::ObjectName(table), options) => {
            let table = last_part(table).unwrap_or_default();
            scope
                .iter()
                .filter(|column| column.table == table && !is_excluded(column, options))
                .map(name)
                .collect()
        }
        SelectItem::QualifiedWildcard(Kind::Expr(_), _) => Vec::new(),
    }
}

/// Replaces `*` with items for each table.
pub(super) fn expand(items: Vec<SelectItem>, scope: &[Column]) -> Result<Vec<SelectItem>> {
    let mut expanded = Vec::new();
    for item in items {
        let SelectItem::Wildcard(options @ Options { opt_rename: None, .. }) = &item else {
            expanded.push(item);
            continue;
        };
        if let Some(name) =
            omitted(options).find(|name| !scope.iter().any(|column| column.is_called(&name.value)))
        {
            return Err(
                Error::invalid(format!("unknown column '{}' in EXCLUDE", name.value)).about(&name.value)
            );
        }
        for table in scope.chunk_by(|a, b| a.table == b.table) {
            let has_other_source = table.iter().any(|column| column.source() != column.table);
            if has_other_source && table.iter().all(|column| column.name.known().is_some()) {
                let selected = table.iter().filter(|column| is_selected(column, options));
                expanded.extend(selected.map(|column| column_item(column, options)));
            } else {
                expanded.push(table_item(table, options));
            }
        }
    }
    Ok(expanded)
}

/// Unlike REPLACE, a reference keeps the spelling of the column's name.
fn column_item(column: &Column, options: &Options) -> SelectItem {
    match replacement(column, options) {
        Some(expr) => {
            SelectItem::ExprWithAlias { expr, alias: quoted(column.name.known().unwrap_or_default()) }
        }
        None => SelectItem::UnnamedExpr(column.value()),
    }
}

/// `t.* EXCLUDE (…) REPLACE (…)`.
fn table_item(table: &[Column], options: &Options) -> SelectItem {
    let (mut omitted, mut items) = (Vec::new(), Vec::new());
    for column in table {
        let Some(column_name) = column.name.known().map(quoted) else { continue };
        let key = || (column.source() != column.table).then(|| column.value());
        if !is_selected(column, options) {
            omitted.push(column_name);
        } else if let Some(expr) = replacement(column, options).or_else(key) {
            items.push(Box::new(ReplaceSelectElement { expr, column_name, as_keyword: true }));
        }
    }
    let options = Options {
        opt_exclude: (!omitted.is_empty()).then_some(ExcludeSelectItem::Multiple(omitted)),
        opt_replace: (!items.is_empty()).then_some(ReplaceSelectItem { items }),
        ..Options::default()
    };
    SelectItem::QualifiedWildcard(Kind::ObjectName(vec![quoted(&table[0].table)].into()), options)
}

fn replacement(column: &Column, options: &Options) -> Option<Expr> {
    let mut items = options.opt_replace.iter().flat_map(|replace| &replace.items);
    items.find(|item| column.is_called(&item.column_name.value)).map(|item| item.expr.clone())
}

fn is_selected(column: &Column, options: &Options) -> bool {
    column.role != Role::Merged && !is_excluded(column, options)
}

fn is_excluded(column: &Column, options: &Options) -> bool {
    omitted(options).any(|name| column.name.known() == Some(&name.value))
}
