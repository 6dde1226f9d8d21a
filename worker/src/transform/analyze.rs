//! Resolves and types the SELECT of a COPY.
//!
//! DataFusion searches all columns for each name that it meets. So that planning is linear in the number of columns, a long
//! select list is planned in parts, each over the columns that it mentions.

use std::sync::Arc;

use arrow::datatypes::{Field, Schema};
use datafusion::catalog::{MemorySchemaProvider, SchemaProvider};
use datafusion::datasource::empty::EmptyTable;
use datafusion::execution::session_state::SessionState;
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, Expr, Ident, SelectItem, SetExpr, Statement, Value};
use stevedore_compute::error::from_datafusion;
use stevedore_compute::functions::cast::FieldFormat;
use stevedore_query::flatten::syntax;
use stevedore_query::planning::coercion::text::of_text_file;
use stevedore_query::planning::grouping::reject_ignored_clauses;
use stevedore_query::planning::names::{RelationColumns, Relations};
use stevedore_query::planning::{coercion, fields, names, with_tables};
use stevedore_types::Result;

use super::TransformRequest;
use super::select::{Select, qualify_element_columns};
use super::sources::{SourceColumn, Sources};

const PART_ITEMS: usize = 128;

/// The expressions of the SELECT, with types coerced, and the formats of its results.
type Analyzed = (Select, Vec<Option<FieldFormat>>);

pub(super) async fn analyze(
    state: &SessionState,
    mut statement: Statement,
    request: &TransformRequest<'_>,
    sources: &Sources,
) -> Result<Analyzed> {
    qualify_element_columns(&mut statement, request.source_columns);
    match plan_in_parts(state, statement.clone(), request, sources).await? {
        Some(analyzed) => Ok(analyzed),
        None => plan(state, &mut statement, request, sources).await,
    }
}

/// Returns `None` if the select list is short, or if several parts call `unnest`, whose lists are read side by side.
async fn plan_in_parts(
    state: &SessionState,
    mut statement: Statement,
    request: &TransformRequest<'_>,
    sources: &Sources,
) -> Result<Option<Analyzed>> {
    let items = select_of(&mut statement).and_then(|select| listed_items(select, sources));
    let Some(items) = items.filter(|items| items.len() > PART_ITEMS) else { return Ok(None) };
    set_items(&mut statement, &[SelectItem::UnnamedExpr(Expr::value(Value::Null))]);
    let (mut whole, _) = plan_part(state, &statement, request, sources).await?;
    whole.projection.clear();
    if let Some(select) = select_of(&mut statement) {
        select.selection = None;
    }
    let (levels_of_from, mut formats) = (whole.levels.len(), Vec::new());
    for items in items.chunks(PART_ITEMS) {
        set_items(&mut statement, items);
        let (part, part_formats) = plan_part(state, &statement, request, sources).await?;
        if part.levels.len() > levels_of_from && whole.levels.len() > levels_of_from {
            return Ok(None);
        }
        whole.levels.extend(part.levels.into_iter().skip(levels_of_from));
        whole.projection.extend(part.projection);
        formats.extend(part_formats);
    }
    Ok(Some((whole, formats)))
}

fn select_of(statement: &mut Statement) -> Option<&mut ast::Select> {
    let Statement::Query(query) = statement else { return None };
    let SetExpr::Select(select) = query.body.as_mut() else { return None };
    Some(select)
}

fn set_items(statement: &mut Statement, items: &[SelectItem]) {
    if let Some(select) = select_of(statement) {
        select.projection = items.to_vec();
    }
}

/// The select list with `*` expanded, or `None` if that is left to DataFusion.
fn listed_items(select: &ast::Select, sources: &Sources) -> Option<Vec<SelectItem>> {
    let has_one_relation = matches!(&select.from[..], [only] if only.joins.is_empty());
    let mut items = Vec::new();
    for item in &select.projection {
        match item {
            SelectItem::Wildcard(options) if has_one_relation && *options == Default::default() => {
                let columns = sources.iter().filter(|(name, column)| sources.is_in_star(name, column));
                items.extend(columns.map(|(name, _)| {
                    SelectItem::UnnamedExpr(Expr::Identifier(Ident::with_quote('"', name)))
                }));
            }
            SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..) => return None,
            _ => items.push(item.clone()),
        }
    }
    Some(items)
}

async fn plan_part(
    state: &SessionState,
    statement: &Statement,
    request: &TransformRequest<'_>,
    sources: &Sources,
) -> Result<Analyzed> {
    if let Ok(part) =
        plan(state, &mut statement.clone(), request, &sources.named(&names::mentioned(statement))).await
    {
        return Ok(part);
    }
    // The error may list the available columns.
    plan(state, &mut statement.clone(), request, sources).await
}

async fn plan(
    state: &SessionState,
    statement: &mut Statement,
    request: &TransformRequest<'_>,
    sources: &Sources,
) -> Result<Analyzed> {
    let error = |e| from_datafusion(&e);
    let field = |(name, column): &(String, SourceColumn)| {
        let field = column.sql_type().to_field(name, true);
        let is_text = request.format.kind.is_delimited() && matches!(column, SourceColumn::Decoded(_));
        if is_text { of_text_file(field, None) } else { field }
    };
    let fields: Vec<Field> = sources.iter().map(field).collect();
    let hidden = sources
        .iter()
        .filter(|(name, column)| !sources.is_in_star(name, column))
        .map(|(name, _)| name.clone())
        .collect();
    let columns = RelationColumns {
        columns: fields.iter().map(|field| field.name().clone()).collect(),
        hidden,
        is_of_files: true,
    };
    let relations: Relations = [(request.relation.to_owned(), columns)].into();
    names::resolve_transform(statement, &relations, state)?;
    reject_ignored_clauses(statement, state)?;
    syntax::lower(statement, true);
    let tables = MemorySchemaProvider::new();
    let table = Arc::new(EmptyTable::new(Arc::new(Schema::new(fields))));
    tables.register_table(request.relation.to_owned(), table).map_err(error)?;
    let state = with_tables(state.clone(), tables)?;
    let mut marked = Box::new(statement.clone());
    coercion::prepare(marked.as_mut());
    let plan = state.statement_to_plan(DfStatement::Statement(marked)).await.map_err(error)?;
    let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {}).map_err(error)?;
    let format = FieldFormat::loaded(request.format);
    let (plan, formats) =
        fields::apply(plan, &state, &|_, name| sources.origin(name, format.as_ref())).map_err(error)?;
    Ok((Select::of(&plan).map_err(error)?, formats))
}
