//! The columns that a select list returns, and the rewriting of `*` that makes DataFusion return the same.
//!
//! `*` has the columns of each table in the order of FROM. It omits hidden columns such as `source$file`, which DataFusion does
//! not know of, and the right keys of USING and NATURAL joins, which are rewritten to ON before DataFusion sees them.

use std::collections::{BTreeSet, HashSet};

use datafusion::sql::sqlparser::ast::{
    ExcludeSelectItem, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    ReplaceSelectElement, ReplaceSelectItem, SelectItem, SelectItemQualifiedWildcardKind as Kind,
    WildcardAdditionalOptions as Options,
};
use stevedore_compute::functions::VARIANT_GET;
use stevedore_types::schema::SOURCE_COLUMNS;
use stevedore_types::{Error, Result};

use super::last_part;
use super::scope::{Column, Origin, Role, Visibility, find_columns, has_column, is_same_name};
use crate::planning::relational::syntax::{alias_of, column_name, excluded, item_expr, omitted, quoted};

/// DataFusion names this call by its text.
const COUNT: &str = "count(*)";

pub(super) fn output_columns(item: &SelectItem, scope: &[Column]) -> Vec<Column> {
    match item {
        SelectItem::ExprWithAlias { alias, .. } => vec![computed_column(&alias.value)],
        SelectItem::ExprWithAliases { aliases, .. } => {
            aliases.iter().map(|alias| computed_column(&alias.value)).collect()
        }
        SelectItem::UnnamedExpr(expr) => vec![unnamed_output(expr, scope)],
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

fn computed_column(name: &str) -> Column {
    Column::new(name, Origin::Unqualified)
}

/// Names `stats.likes` after its key for an outer query, unless a column or another item has that name.
pub(super) fn name_fields(items: &mut [SelectItem], is_column: &dyn Fn(&str) -> bool) {
    for index in 0..items.len() {
        let SelectItem::UnnamedExpr(expr) = &items[index] else { continue };
        let Some(key) = last_key(expr).filter(|key| !is_column(key)) else { continue };
        let names = items.iter().filter_map(|item| {
            alias_of(item)
                .or_else(|| column_name(item_expr(item)?))
                .map(str::to_owned)
                .or_else(|| last_key(item_expr(item)?))
        });
        if names.filter(|name| is_same_name(name, &key)).count() == 1 {
            items[index] =
                SelectItem::ExprWithAlias { expr: expr.clone(), alias: quoted(&key.to_lowercase()) };
        }
    }
}

/// The key with which the constant path of a nested field ends.
fn last_key(expr: &Expr) -> Option<String> {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = expr else {
        return None;
    };
    let [_, FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(path)))] = &list.args[..] else {
        return None;
    };
    last_part(name).filter(|name| name == VARIANT_GET)?;
    serde_json::from_str::<Vec<String>>(&path.value.clone().into_string()?).ok()?.pop()
}

fn unnamed_output(expr: &Expr, scope: &[Column]) -> Column {
    if let Expr::Function(call) = expr
        && call.to_string().eq_ignore_ascii_case(COUNT)
    {
        return computed_column(COUNT);
    }
    // The last part of a name can also be the field of a TUPLE, which is not in the scope.
    match column_name(expr).and_then(|name| find_columns(scope, None, name).pop()) {
        Some(index) => scope[index].selected(),
        None => Column { visibility: Visibility::Unnamed, ..computed_column(&expr.to_string()) },
    }
}

/// A column as `*` returns it. One that REPLACE computes no longer belongs to its table.
fn wildcard_output(column: &Column, options: &Options) -> Column {
    match replacement(column, options) {
        Some(_) => computed_column(&column.name),
        None => column.selected(),
    }
}

/// Numbers repeated `source$…` columns. The coordinator numbers all others, but does not know whether `*` includes these.
pub(super) fn number_source_columns(items: &mut [SelectItem], scope: &[Column], has_natural_join: bool) {
    let wildcards = items.iter().filter(|item| item_expr(item).is_none());
    let in_wildcards: HashSet<_> =
        wildcards.flat_map(|item| output_columns(item, scope)).map(|column| column.name).collect();
    let numbers_repetitions = has_natural_join || has_wildcard_over_join(items, scope);
    let mut taken: HashSet<_> = items.iter().filter_map(alias_of).map(str::to_owned).collect();
    for item in items {
        let SelectItem::UnnamedExpr(expr) = item else { continue };
        let Some(name) = column_name(expr).filter(|name| SOURCE_COLUMNS.contains(name)) else { continue };
        let is_repeated =
            in_wildcards.contains(name) || (numbers_repetitions && !taken.insert(name.to_owned()));
        if is_repeated {
            let alias = quoted(&take_numbered_name(name, &mut taken));
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
        }
    }
}

fn has_wildcard_over_join(items: &[SelectItem], scope: &[Column]) -> bool {
    let is_join = scope.iter().any(|column| column.table != scope[0].table);
    is_join && items.iter().any(|item| matches!(item, SelectItem::Wildcard(_)))
}

/// Returns the first of `name_2`, `name_3`, … that is not taken, and takes it.
fn take_numbered_name(name: &str, taken: &mut HashSet<String>) -> String {
    let mut number = 2;
    loop {
        let numbered = format!("{name}_{number}");
        if taken.insert(numbered.clone()) {
            return numbered;
        }
        number += 1;
    }
}

/// Whether another table has the name of a hidden column, so that an unqualified EXCLUDE would be ambiguous.
pub(super) fn repeats_hidden_name(scope: &[Column]) -> bool {
    let mut hidden_names = HashSet::new();
    for column in scope.iter().filter(|column| column.is_hidden()) {
        if !hidden_names.insert(&column.name) {
            return true;
        }
    }
    scope.iter().any(|column| !column.is_hidden() && hidden_names.contains(&column.name))
}

/// Adds the hidden columns to the EXCLUDE of every wildcard.
pub(super) fn exclude_hidden(items: &mut [SelectItem], scope: &[Column]) {
    for item in items {
        match item {
            SelectItem::Wildcard(options) => exclude_hidden_among(scope.iter(), options),
            SelectItem::QualifiedWildcard(Kind::ObjectName(name), options) => {
                let written = last_part(name).unwrap_or_default();
                // The planner reports an unknown table.
                let Some(first) = scope.iter().find(|column| is_same_name(&column.table, &written)) else {
                    continue;
                };
                *name = vec![quoted(&first.table)].into();
                exclude_hidden_among(scope.iter().filter(|column| column.table == first.table), options);
            }
            _ => {}
        }
    }
}

fn exclude_hidden_among<'a>(columns: impl Iterator<Item = &'a Column>, options: &mut Options) {
    let mut names: BTreeSet<&String> = excluded(options).map(|name| &name.value).collect();
    for column in columns.filter(|column| column.is_hidden()) {
        names.insert(&column.name);
    }
    options.opt_exclude = exclude_clause(names.into_iter().map(|name| quoted(name)).collect());
}

/// SQL has no empty EXCLUDE.
fn exclude_clause(names: Vec<Ident>) -> Option<ExcludeSelectItem> {
    if names.is_empty() {
        None
    } else {
        Some(ExcludeSelectItem::Multiple(names.into_iter().map(Into::into).collect()))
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
            // A column without a name can be selected only by `table.*`.
            if table.iter().any(|column| merged_key(column).is_some()) && table.iter().all(Column::has_name) {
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
    let mut omitted = Vec::new();
    let mut items = Vec::new();
    for column in table.iter().filter(|column| column.has_name()) {
        let column_name = quoted(&column.name);
        if !is_selected(column, options) {
            omitted.push(column_name);
        } else if let Some(expr) = replacement(column, options).or_else(|| merged_key(column)) {
            items.push(Box::new(ReplaceSelectElement { expr, column_name, as_keyword: true }));
        }
    }
    let mut options = Options { opt_exclude: exclude_clause(omitted), ..Options::default() };
    if !items.is_empty() {
        options.opt_replace = Some(ReplaceSelectItem { items });
    }
    SelectItem::QualifiedWildcard(Kind::ObjectName(vec![quoted(&table[0].table)].into()), options)
}

/// The value of a join key that another table provides, as in a RIGHT JOIN.
fn merged_key(column: &Column) -> Option<Expr> {
    if column.source() == column.table { None } else { Some(column.value()) }
}

/// The expression that REPLACE gives the column.
fn replacement(column: &Column, options: &Options) -> Option<Expr> {
    let mut items = options.opt_replace.iter().flat_map(|replace| &replace.items);
    items.find(|item| column.name == item.column_name.value).map(|item| item.expr.clone())
}

fn is_selected(column: &Column, options: &Options) -> bool {
    column.role != Role::Merged && !is_excluded(column, options)
}

fn is_excluded(column: &Column, options: &Options) -> bool {
    column.is_hidden() || (column.has_name() && omitted(options).any(|name| column.name == name.value))
}
