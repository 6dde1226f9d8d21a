//! The columns that a select list returns. `*` has those of each table in the order of FROM, without the right keys of USING.

use std::collections::{BTreeSet, HashSet};

use datafusion::sql::sqlparser::ast::{
    ExcludeSelectItem, Expr, ReplaceSelectElement, ReplaceSelectItem, SelectItem,
    SelectItemQualifiedWildcardKind as Kind, WildcardAdditionalOptions as Options,
};
use stevedore_types::schema::SOURCE_COLUMNS;
use stevedore_types::{Error, Result};

use super::last_part;
use super::scope::{Column, Origin, Role, Visibility, find_columns, has_column, is_same_name};
use crate::planning::relational::syntax::{alias_of, column_name, excluded, item_expr, omitted, quoted};

/// DataFusion names this call by its text.
const COUNT: &str = "count(*)";

pub(super) fn output_columns(item: &SelectItem, scope: &[Column]) -> Vec<Column> {
    let computed = |name: &str| Column::new(name, Origin::Unqualified);
    match item {
        SelectItem::ExprWithAlias { alias, .. } => vec![computed(&alias.value)],
        SelectItem::UnnamedExpr(Expr::Function(call)) if call.to_string().eq_ignore_ascii_case(COUNT) => {
            vec![computed(COUNT)]
        }
        SelectItem::UnnamedExpr(expr) => {
            // The last part of a name can also be the field of a TUPLE.
            match column_name(expr).and_then(|name| find_columns(scope, None, name).pop()) {
                Some(index) => vec![scope[index].selected()],
                None => vec![Column { visibility: Visibility::Unnamed, ..computed(&expr.to_string()) }],
            }
        }
        SelectItem::Wildcard(options) => {
            let selected = scope.iter().filter(|column| is_selected(column, options));
            selected.map(|column| wildcard_output(column, options)).collect()
        }
        SelectItem::QualifiedWildcard(Kind::ObjectName(table), options) => {
            let table = last_part(table).unwrap_or_default();
            let columns = scope.iter().filter(|column| is_same_name(&column.table, &table));
            let selected = columns.filter(|column| !is_excluded(column, options));
            selected.map(|column| wildcard_output(column, options)).collect()
        }
        SelectItem::QualifiedWildcard(Kind::Expr(_), _) => Vec::new(),
    }
}

/// A column as `*` returns it. One that REPLACE computes no longer belongs to its table.
fn wildcard_output(column: &Column, options: &Options) -> Column {
    match replacement(column, options) {
        Some(_) => Column::new(&column.name, Origin::Unqualified),
        None => column.selected(),
    }
}

/// Numbers repeated `source$…` columns. The coordinator numbers all others, but does not know whether `*` includes these.
pub(super) fn number_source_columns(items: &mut [SelectItem], scope: &[Column], has_natural_join: bool) {
    let wildcards = items.iter().filter(|item| item_expr(item).is_none());
    let in_wildcards: HashSet<_> =
        wildcards.flat_map(|item| output_columns(item, scope)).map(|column| column.name).collect();
    let is_join = scope.iter().any(|column| column.table != scope[0].table);
    let numbers_all =
        has_natural_join || is_join && items.iter().any(|item| matches!(item, SelectItem::Wildcard(_)));
    let mut taken: HashSet<_> = items.iter().filter_map(alias_of).map(str::to_owned).collect();
    for item in items {
        let SelectItem::UnnamedExpr(expr) = item else { continue };
        let Some(name) = column_name(expr).filter(|name| SOURCE_COLUMNS.contains(name)) else { continue };
        if in_wildcards.contains(name) || numbers_all && !taken.insert(name.to_owned()) {
            let alias = (2..usize::MAX)
                .map(|number| format!("{name}_{number}"))
                .find(|alias| taken.insert(alias.clone()));
            *item =
                SelectItem::ExprWithAlias { expr: expr.clone(), alias: quoted(&alias.unwrap_or_default()) };
        }
    }
}

/// Whether another table has the name of a hidden column, so that an unqualified EXCLUDE would be ambiguous.
pub(super) fn repeats_hidden_name(scope: &[Column]) -> bool {
    let mut hidden = HashSet::new();
    scope.iter().any(|column| column.is_hidden() && !hidden.insert(&column.name))
        || scope.iter().any(|column| !column.is_hidden() && hidden.contains(&column.name))
}

pub(super) fn exclude_hidden(items: &mut [SelectItem], scope: &[Column]) {
    for item in items {
        let (table, options) = match item {
            SelectItem::Wildcard(options) => (None, options),
            SelectItem::QualifiedWildcard(Kind::ObjectName(name), options) => {
                let written = last_part(name).unwrap_or_default();
                let Some(column) = scope.iter().find(|column| is_same_name(&column.table, &written)) else {
                    continue;
                };
                *name = vec![quoted(&column.table)].into();
                (Some(&column.table), options)
            }
            _ => continue,
        };
        let hidden = scope
            .iter()
            .filter(|column| column.is_hidden() && table.is_none_or(|table| *table == column.table));
        let written = excluded(options).iter().map(|name| &name.value);
        let names: BTreeSet<_> = hidden.map(|column| &column.name).chain(written).collect();
        let names: Vec<_> = names.into_iter().map(|name| quoted(name)).collect();
        options.opt_exclude = (!names.is_empty()).then_some(ExcludeSelectItem::Multiple(names));
    }
}

/// Replaces `*` with items for each table.
pub(super) fn expand(items: Vec<SelectItem>, scope: &[Column]) -> Result<Vec<SelectItem>> {
    let mut expanded = Vec::new();
    for item in items {
        let SelectItem::Wildcard(options @ Options { opt_rename: None, opt_ilike: None, .. }) = &item else {
            expanded.push(item);
            continue;
        };
        if let Some(name) = omitted(options).find(|name| !has_column(scope, &name.value)) {
            return Err(
                Error::invalid(format!("unknown column '{}' in EXCLUDE", name.value)).about(&name.value)
            );
        }
        for table in scope.chunk_by(|a, b| a.table == b.table) {
            let has_other_source = table.iter().any(|column| column.source() != column.table);
            if has_other_source && table.iter().all(Column::has_name) {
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
        Some(expr) => SelectItem::ExprWithAlias { expr, alias: quoted(&column.name) },
        None => SelectItem::UnnamedExpr(column.value()),
    }
}

/// `t.* EXCLUDE (…) REPLACE (…)`.
fn table_item(table: &[Column], options: &Options) -> SelectItem {
    let (mut omitted, mut items) = (Vec::new(), Vec::new());
    for column in table.iter().filter(|column| column.has_name()) {
        let column_name = quoted(&column.name);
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
    items
        .find(|item| column.role != Role::Repeated && column.name == item.column_name.value)
        .map(|item| item.expr.clone())
}

fn is_selected(column: &Column, options: &Options) -> bool {
    column.role != Role::Merged && !is_excluded(column, options)
}

fn is_excluded(column: &Column, options: &Options) -> bool {
    column.is_hidden() || column.has_name() && omitted(options).any(|name| column.name == name.value)
}
