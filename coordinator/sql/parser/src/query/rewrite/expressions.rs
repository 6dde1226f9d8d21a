//! Rewrites expressions into the form that workers understand: columns by name and by position, VARIANT fields, casts and
//! functions.

use std::collections::HashSet;
use std::ops::ControlFlow;

use sqlparser::ast::{
    AccessExpr, CastKind, DataType, Expr, Function, FunctionArg as LibArg, FunctionArgExpr,
    FunctionArgumentList, FunctionArguments, Ident, ObjectName, ObjectNamePart, Query, SelectItem, SetExpr,
    TableFactor, TimezoneInfo, Value, ValueWithSpan, Visitor, WindowType,
};
use sqlparser::tokenizer::Span;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result, quote};

use super::relations::STREAM_STATUS;
use super::{Rewriter, functions, operators};
use crate::ast::{RelationRef, RelationTarget, TableFunction};
use crate::query::names::{fold, is_rendered, line_and_column_of, quoted};
use crate::query::prepare::{PATH, TYPE};
use crate::query::{numbers, table_functions};

impl Rewriter {
    /// Records in each stage relation which of its columns are read by position.
    pub(in crate::query) fn assign_positions(&mut self) -> Result<()> {
        for (qualifier, number, (line, column)) in std::mem::take(&mut self.positions) {
            let mut found = false;
            for (alias, index) in &self.stage_aliases {
                if qualifier.is_some() && qualifier != *alias {
                    continue;
                }
                found = true;
                if let Some(RelationRef { target: RelationTarget::Stage(source), .. }) =
                    self.relations.get_mut(*index)
                    && let Err(place) = source.positions.binary_search(&number)
                {
                    source.positions.insert(place, number);
                }
            }
            if !found {
                return Err(Error::invalid(format!(
                    "${number} refers to a file column by position, but {}",
                    match &qualifier {
                        Some(qualifier) => format!("'{qualifier}' is not a stage or location in the query"),
                        None => "the query reads no stage or location".to_owned(),
                    }
                ))
                .at(line, column));
            }
        }
        Ok(())
    }

    /// Applies the changes that must happen before an expression's operands are rewritten.
    pub(super) fn before_operands(&mut self, expr: &mut Expr) -> Result<()> {
        operators::check(expr)?;
        if let Some(decimal) = numbers::exact(expr) {
            *expr = decimal;
        }
        if let Expr::CompoundFieldAccess { root, access_chain } = expr {
            merge_root(root, access_chain);
            *expr = elements(root, access_chain)?;
        }
        if let Expr::Function(function) = expr {
            functions::check_name(function)?;
            functions::count_copies(function, &mut self.copied_bytes)?;
            if let Some(WindowType::WindowSpec(spec)) = &mut function.over {
                spec.order_by.retain(|item| !is_constant_query(&item.expr));
            }
            if let [ObjectNamePart::Identifier(name)] = function.name.0.as_slice()
                && let Some(source) = status_source(&name.value)
            {
                *expr = self.status(function, source)?;
            } else if let Some(other) = functions::replacement(function)? {
                *expr = other;
            }
        }
        Ok(())
    }

    /// Rewrites an expression after its operands have been rewritten.
    pub(super) fn expression(&mut self, expr: &mut Expr) -> Result<()> {
        match expr {
            Expr::Identifier(ident) if !is_rendered(ident) => {
                let ident = ident.clone();
                self.column(None, &ident);
                *expr = Expr::Identifier(quoted(&ident.value.to_lowercase()));
            }
            Expr::CompoundIdentifier(parts) if !parts.iter().all(is_rendered) => {
                let parts = std::mem::take(parts);
                *expr = self.compound(parts);
            }
            Expr::QualifiedWildcard(name, _) => self.qualifier(name),
            Expr::Cast { kind, expr: inner, data_type, format } => {
                if format.is_some() {
                    return Err(Error::not_supported("CAST with FORMAT"));
                }
                let inner = take(inner);
                *expr = self.cast(kind, inner, data_type)?;
            }
            Expr::TypedString(typed) => {
                // The engine reads `TIMESTAMPTZ '…'` itself, and accepts other notations than a cast.
                let names_zone =
                    matches!(typed.data_type, DataType::Timestamp(_, zone) if zone != TimezoneInfo::None);
                if !names_zone && let Ok(ty) = SqlType::parse(&typed.data_type.to_string()) {
                    let value = Expr::Value(typed.value.clone());
                    *expr = call("__cast", vec![value, string(&ty.to_string())]);
                }
            }
            Expr::Function(function) => {
                if let [ObjectNamePart::Identifier(ident)] = function.name.0.as_mut_slice() {
                    *ident = Ident::new(ident.value.to_lowercase());
                    function.uses_odbc_syntax = false;
                }
                match &mut function.over {
                    Some(WindowType::NamedWindow(name)) => fold(name),
                    Some(WindowType::WindowSpec(spec)) => {
                        if let Some(name) = &mut spec.window_name {
                            fold(name);
                        }
                    }
                    None => {}
                }
            }
            _ => {
                if let Some(other) = operators::replacement(expr) {
                    *expr = other;
                }
            }
        }
        Ok(())
    }

    fn column(&mut self, qualifier: Option<&Ident>, ident: &Ident) {
        if let Some(number) = position_of(&ident.value) {
            let qualifier = qualifier.map(|ident| ident.value.to_lowercase());
            self.positions.push((qualifier, number, line_and_column_of(ident)));
            return;
        }
        if let Some(references) = &mut self.references {
            references.insert(line_and_column_of(ident), ident.value.to_lowercase());
        }
        let name = if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_lowercase() };
        if self.seen_columns.insert(name.clone()) {
            self.columns.push(name);
        }
    }

    /// `[db.]t.c`, `t.c`, or a field of a column: `c.f`.
    fn compound(&mut self, parts: Vec<Ident>) -> Expr {
        let mut parts = parts;
        let is_qualifier =
            |ident: &Ident, names: &HashSet<String>| names.contains(&ident.value.to_lowercase());
        // Strip the prefix from `db.t.c` and `catalog.db.t.c`, unless `t` is a column of `db`. Tables are aliased to their bare
        // names.
        let is_table = |at: usize| parts.get(at).is_some_and(|part| is_qualifier(part, &self.qualifiers));
        let before = (0..parts.len().saturating_sub(1).min(3)).find(|at| is_table(*at));
        parts.drain(..before.unwrap_or(0));
        let qualified =
            parts.len() >= 2 && parts.first().is_some_and(|first| is_qualifier(first, &self.qualifiers));
        let mut rest = parts.into_iter();
        let qualifier = if qualified { rest.next() } else { None };
        let Some(column) = rest.next() else { return Expr::Identifier(Ident::new("")) };
        self.column(qualifier.as_ref(), &column);
        let path: Vec<serde_json::Value> = rest.map(|ident| serde_json::Value::from(ident.value)).collect();
        let column = quoted(&column.value.to_lowercase());
        let column = match qualifier {
            Some(qualifier) => {
                Expr::CompoundIdentifier(vec![quoted(&qualifier.value.to_lowercase()), column])
            }
            None => Expr::Identifier(column),
        };
        if path.is_empty() {
            return column;
        }
        call("__variant_get", vec![column, string(&serde_json::Value::from(path).to_string())])
    }

    fn cast(&mut self, kind: &CastKind, expr: Expr, data_type: &DataType) -> Result<Expr> {
        let name = match data_type {
            DataType::Custom(name, modifiers) if modifiers.is_empty() => name.to_string(),
            _ => return Err(Error::not_supported(format!("a cast to {data_type} here"))),
        };
        if let Some(path) = self.generated(&name, PATH).and_then(|i| self.paths.get(i)) {
            return Ok(call("__variant_get", vec![expr, string(path)]));
        }
        let Some(ty) = self.generated(&name, TYPE).and_then(|i| self.types.get(i)) else {
            return Err(Error::internal("the type of a cast is missing"));
        };
        let function = match kind {
            CastKind::Cast | CastKind::DoubleColon => "__cast",
            CastKind::TryCast | CastKind::SafeCast => "__try_cast",
        };
        Ok(call(function, vec![expr, string(&ty.to_string())]))
    }

    /// Rewrites `STREAM_STATUS('s')` or `SYSTEM$PIPE_STATUS('p')` to a subquery on a table function.
    fn status(&mut self, function: &Function, (name, column): (&str, &str)) -> Result<Expr> {
        let FunctionArguments::List(list) = &function.args else {
            return Err(Error::invalid(format!("{name} takes a name in quotes")));
        };
        let arguments = self.constants(name, list.args.clone())?;
        table_functions::check(name, &arguments)?;
        let name = name.to_owned();
        let index = self.add_relation(RelationTarget::Function(TableFunction { name, arguments }));
        // Use the final text, so that nothing in it is rewritten again.
        let text = format!("(SELECT \"{column}\" FROM \"__rel_{index}\")");
        Ok(Expr::Value(ValueWithSpan { value: Value::Placeholder(text), span: Span::empty() }))
    }

    /// `t.*` and `db.t.*`: tables are aliased to their own names.
    pub(super) fn qualifier(&self, name: &mut ObjectName) {
        if let Some(ObjectNamePart::Identifier(last)) = name.0.last().cloned()
            && !is_rendered(&last)
        {
            *name = ObjectName(vec![ObjectNamePart::Identifier(quoted(&last.value.to_lowercase()))]);
        }
    }
}

/// Whether an expression is a query of one constant, as in `OVER (ORDER BY (SELECT NULL))`, which imposes no order.
fn is_constant_query(expr: &Expr) -> bool {
    let Expr::Subquery(query) = expr else { return false };
    let SetExpr::Select(select) = query.body.as_ref() else { return false };
    select.from.is_empty()
        && matches!(select.projection.as_slice(), [SelectItem::UnnamedExpr(Expr::Value(_))])
}

/// For a scalar function that reports on a stream or a pipe, the table function and the column that have its value.
fn status_source(name: &str) -> Option<(&'static str, &'static str)> {
    match name.to_ascii_lowercase().as_str() {
        STREAM_STATUS | "system$stream_has_data" | "system$stream_status" => {
            Some((STREAM_STATUS, "has_data"))
        }
        "system$pipe_status" => Some(("system$pipe_status", "status")),
        _ => None,
    }
}

pub(in crate::query) fn is_status_name(name: &str) -> bool {
    status_source(name).is_some()
}

/// Names that qualify columns: aliases, tables, CTEs.
pub(super) struct Qualifiers<'a> {
    pub(super) names: &'a mut HashSet<String>,
}

impl Visitor for Qualifiers<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.names.insert(cte.alias.name.value.to_lowercase());
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        let alias = match factor {
            TableFactor::Table { name, alias, .. } => {
                if alias.is_none()
                    && let Some(ObjectNamePart::Identifier(last)) = name.0.last()
                {
                    self.names.insert(last.value.to_lowercase());
                }
                alias
            }
            TableFactor::Derived { alias, .. }
            | TableFactor::TableFunction { alias, .. }
            | TableFactor::Function { alias, .. }
            | TableFactor::UNNEST { alias, .. }
            | TableFactor::NestedJoin { alias, .. } => alias,
            _ => return ControlFlow::Continue(()),
        };
        if let Some(alias) = alias {
            self.names.insert(alias.name.value.to_lowercase());
        }
        ControlFlow::Continue(())
    }
}

/// The n of `$n`.
pub(in crate::query) fn position_of(name: &str) -> Option<u32> {
    name.strip_prefix('$').filter(|digits| digits.bytes().all(|b| b.is_ascii_digit()))?.parse().ok()
}

/// Merges the leading names of `a.b[1]` into one compound name.
fn merge_root(root: &mut Expr, chain: &mut Vec<AccessExpr>) {
    let Expr::Identifier(first) = root else { return };
    let names =
        chain.iter().take_while(|access| matches!(access, AccessExpr::Dot(Expr::Identifier(_)))).count();
    if names == 0 {
        return;
    }
    let mut parts = vec![first.clone()];
    for access in chain.drain(..names) {
        if let AccessExpr::Dot(Expr::Identifier(ident)) = access {
            parts.push(ident);
        }
    }
    *root = Expr::CompoundIdentifier(parts);
}

/// Rewrites the access chain after an operand into nested accesses. Subscripts are left to the engine, and names become field
/// lookups.
fn elements(root: &mut Expr, chain: &mut Vec<AccessExpr>) -> Result<Expr> {
    let mut value = take(root);
    for access in chain.drain(..) {
        value = match access {
            AccessExpr::Dot(Expr::Identifier(name)) => {
                let path = serde_json::Value::from(vec![name.value]).to_string();
                call("__variant_get", vec![value, string(&path)])
            }
            AccessExpr::Dot(other) => {
                let error = Error::invalid(format!("expected a field name after the dot, found '{other}'"))
                    .hint("write value.name, value.1 for the first field of a TUPLE, or value['key']");
                return Err(error);
            }
            subscript => match value {
                Expr::CompoundFieldAccess { root, mut access_chain } => {
                    access_chain.push(subscript);
                    Expr::CompoundFieldAccess { root, access_chain }
                }
                value => Expr::CompoundFieldAccess { root: Box::new(value), access_chain: vec![subscript] },
            },
        };
    }
    Ok(value)
}

/// A string literal that prints in standard SQL.
pub(crate) fn literal(text: &str) -> Value {
    // As with names, the library does not reliably escape embedded quotes. A placeholder is printed verbatim.
    if text.contains('\'') {
        Value::Placeholder(quote::worker_literal(text))
    } else {
        Value::SingleQuotedString(text.to_owned())
    }
}

/// Moves an expression out of its parent.
pub(super) fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::value(Value::Null))
}

pub(in crate::query) fn string(text: &str) -> Expr {
    Expr::Value(ValueWithSpan { value: literal(text), span: Span::empty() })
}

pub(in crate::query) fn call(name: &str, args: Vec<Expr>) -> Expr {
    Expr::Function(Function {
        name: ObjectName(vec![ObjectNamePart::Identifier(Ident::new(name))]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args: args.into_iter().map(|arg| LibArg::Unnamed(FunctionArgExpr::Expr(arg))).collect(),
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}
