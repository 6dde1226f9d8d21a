//! The `*` in the SELECT of a COPY. It supplies the target columns that the other expressions do not.
//!
//! It expands to the fields that a COPY without a SELECT would load into those target columns.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{Expr, Ident, SelectItem, SetExpr, Statement};
use stevedore_decode::names::NameIndex;
use stevedore_decode::spec::{ColumnSource, DecodeSpec};
use stevedore_query::planning::names::mentioned;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::{Error, Result};

use super::TransformRequest;

pub(super) struct Star {
    /// The index of the first target column that it supplies.
    pub(super) start: usize,
    /// The number of those columns.
    pub(super) width: usize,
    /// Whether the SELECT also reads a field such as `$2`.
    pub(super) is_beside_positions: bool,
}

/// Expands the `*`, if there is one.
///
/// # Errors
/// Invalid input if the other expressions leave no column.
pub(super) fn expand(
    statement: &mut Statement,
    request: &TransformRequest<'_>,
    targets: &[&Column],
) -> Result<Option<Star>> {
    let mentioned = mentioned(statement);
    let Statement::Query(query) = statement else { return Ok(None) };
    let SetExpr::Select(select) = query.body.as_mut() else { return Ok(None) };
    let is_star =
        |item: &SelectItem| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
    let Some(start) = select.projection.iter().position(is_star) else { return Ok(None) };
    let width = (targets.len() + 1).saturating_sub(select.projection.len());
    if width == 0 {
        return Err(Error::invalid(
            "the other expressions in the SELECT of the COPY leave no target column for *",
        )
        .hint("the target needs a column for each field of the files and for each expression"));
    }
    let supplied: Vec<&str> =
        targets.iter().skip(start).take(width).map(|column| column.name.as_str()).collect();
    let mentioned: Vec<&str> = mentioned.iter().map(String::as_str).collect();
    let spellings = NameIndex::new(mentioned.iter().copied());
    let mut items = Vec::new();
    for (number, column) in (1..).zip(supplied) {
        let name = match spellings.in_any_case(column).first() {
            _ if request.format.is_positional() => format!("${number}"),
            // A JSON field is decoded under only one spelling of its name.
            Some(spelling) if !request.case_sensitive => mentioned[*spelling].to_owned(),
            _ => column.to_owned(),
        };
        let alias = Ident::with_quote('"', format!("__star_{number}"));
        items.push(SelectItem::ExprWithAlias { expr: Expr::Identifier(Ident::with_quote('"', name)), alias });
    }
    select.projection.splice(start..=start, items);
    let is_beside_positions = mentioned.iter().any(|name| name.starts_with('$'));
    Ok(Some(Star { start, width, is_beside_positions }))
}

/// Makes a decoder treat the fields that a `*` of `width` columns does not load as it does without a SELECT, so that none
/// is dropped silently.
pub(super) fn check_other_fields(spec: &mut DecodeSpec, width: usize, table: &TableSchema) {
    if spec.format.is_positional() {
        spec.record_fields = Some(width);
        return;
    }
    let fields = spec.columns.iter().map(|column| match &column.source {
        ColumnSource::Name(name) => Some(name.clone()),
        // These may load a field of any name.
        ColumnSource::Position(_) | ColumnSource::WholeRow => None,
    });
    let known = fields.chain(table.columns.iter().map(|column| Some(column.name.clone())));
    spec.table = known.collect::<Option<_>>().map(Arc::new);
    spec.of_table = spec.table.is_some();
}
