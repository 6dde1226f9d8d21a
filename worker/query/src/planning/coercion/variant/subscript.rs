//! Plans subscripts of VARIANT and TUPLE values.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::planner::{PlannerResult, RawFieldAccessExpr};
use datafusion::logical_expr::{Expr, ExprSchemable, GetFieldAccess, lit};
use stevedore_compute::error::to_datafusion;
use stevedore_compute::functions::VARIANT_GET;
use stevedore_compute::normalize::natural_field;
use stevedore_types::Error;
use stevedore_types::sql_type::SqlType;

use super::Context;

/// `value[n]`, which DataFusion supports only for lists and maps.
pub(crate) fn subscript(
    cx: &Context<'_>,
    expr: RawFieldAccessExpr,
) -> DfResult<PlannerResult<RawFieldAccessExpr>> {
    let RawFieldAccessExpr { expr: value, field_access } = expr;
    let (_, field) = value.to_field(cx.schema)?;
    let ty = SqlType::from_arrow_field(&natural_field(&field));
    let of_tuple = match (&ty, field.data_type()) {
        (Ok(SqlType::Variant), _) => false,
        (_, DataType::Struct(_)) => true,
        (_, data_type) if data_type.is_nested() || *data_type == DataType::Null => {
            return Ok(PlannerResult::Original(RawFieldAccessExpr { expr: value, field_access }));
        }
        _ => {
            let ty = ty.as_ref().map_or_else(|_| field.data_type().to_string(), ToString::to_string);
            let error = Error::invalid(format!("a value of type {ty} has no elements"))
                .hint("use substr(text, 1, 1) to get the first character of a string");
            return Err(to_datafusion(error));
        }
    };
    let path = match &field_access {
        GetFieldAccess::ListIndex { key } => path_of(key, of_tuple),
        _ => None,
    };
    match path {
        Some(path) => Ok(PlannerResult::Planned(cx.call(VARIANT_GET, vec![value, path])?)),
        None => Err(to_datafusion(
            Error::not_supported(
                "subscripting a VARIANT or TUPLE with anything but a literal position or name",
            )
            .hint("write value[0] or value['name']; get(value, index) takes an expression"),
        )),
    }
}

/// Builds the `__variant_get` path for one index, which is 0-based for a VARIANT and 1-based for a TUPLE.
fn path_of(key: &Expr, of_tuple: bool) -> Option<Expr> {
    let Expr::Literal(ScalarValue::Int64(Some(index)), _) = key else { return None };
    let index = u64::try_from(*index).ok()?;
    Some(lit(if of_tuple { format!("[{{\"field\":{index}}}]") } else { format!("[{index}]") }))
}
