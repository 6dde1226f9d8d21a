//! Keeps `$1` of a file with a schema, and the elements of a flattened ARRAY, in their own types instead of JSON text.

use arrow::datatypes::{Field, Schema};
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::Expr;
use stevedore_compute::expand::ElementColumn;
use stevedore_compute::functions::variant::typed::TypedVariant;
use stevedore_query::scans::stage_scan::WHOLE_ROW;
use stevedore_types::sql_type::SqlType;

use super::TransformRequest;
use super::select::{PlannedLevel, Select};
use super::sources::{SourceColumn, Sources};

/// `select` must be pruned.
pub(super) fn keep_types(
    select: &mut Select,
    sources: &mut Sources,
    request: &TransformRequest<'_>,
    timezone: &str,
) -> DfResult<()> {
    if let Some(SourceColumn::Decoded(row)) = sources.get_mut(WHOLE_ROW)
        && let Some(tuple) = row_type(request)
    {
        let readers = readers_of(select.filter.as_mut(), &mut select.levels, &mut select.projection);
        if try_rewrite(&TypedVariant::new(tuple.to_arrow(), timezone), WHOLE_ROW, readers)? {
            row.ty = Some(tuple);
        }
    }
    let mut fields: Vec<Field> =
        sources.iter().map(|(name, column)| column.sql_type().to_field(name, true)).collect();
    let mut levels = &mut select.levels[..];
    while let Some((level, later)) = levels.split_first_mut() {
        expand_typed_list(level, &DFSchema::try_from(Schema::new(fields))?, later, &mut select.projection)?;
        fields = level.fields.clone();
        levels = later;
    }
    Ok(())
}

/// LOSSLESS names the type of `$1` in its errors, and a CHANGE_FORMAT omits some of the columns.
fn row_type(request: &TransformRequest<'_>) -> Option<SqlType> {
    let columns = request.source_columns;
    let is_known = request.format.kind.says_columns() && !columns.is_empty();
    let is_shadowed = columns.iter().any(|(name, _)| name == WHOLE_ROW);
    (is_known && !is_shadowed && !request.lossless && request.format.change_format.is_none())
        .then(|| SqlType::Tuple(columns.to_vec()))
}

fn expand_typed_list(
    level: &mut PlannedLevel,
    input: &DFSchema,
    later: &mut [PlannedLevel],
    projection: &mut [Expr],
) -> DfResult<()> {
    let [argument] = &mut level.arguments[..] else { return Ok(()) };
    let Some((list, value)) = TypedVariant::from_flatten(&level.expansion, argument, input) else {
        return Ok(());
    };
    if let Some(index) = level.expansion.outputs.iter().position(|output| *output == ElementColumn::Value) {
        let field = &mut level.fields[index];
        if !try_rewrite(&value, field.name(), readers_of(level.filter.as_mut(), later, projection))? {
            return Ok(());
        }
        *field = Field::new(field.name(), value.data_type, true);
    }
    *argument = list;
    Ok(())
}

/// A filter, and the expressions that read the same columns.
fn readers_of<'a>(
    filter: Option<&'a mut Expr>,
    later: &'a mut [PlannedLevel],
    projection: &'a mut [Expr],
) -> Vec<&'a mut Expr> {
    match later.first_mut() {
        Some(next) => {
            next.repeated.iter_mut().map(|(_, expr)| expr).chain(&mut next.arguments).chain(filter).collect()
        }
        None => projection.iter_mut().chain(filter).collect(),
    }
}

/// Returns whether the readers now expect the typed column.
fn try_rewrite(value: &TypedVariant, name: &str, readers: Vec<&mut Expr>) -> DfResult<bool> {
    let column = Column::new_unqualified(name);
    if !value.saves_work(&column, readers.iter().map(|expr| &**expr))? {
        return Ok(false);
    }
    for expr in readers {
        *expr = value.rewrite(&column, std::mem::take(expr))?.data;
    }
    Ok(true)
}
