//! Prepares the joins of an optimized plan for DataFusion's physical planner.

use std::sync::Arc;

use arrow::datatypes::Field;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, ExprSchema};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Projection};
use stevedore_compute::functions::variant::encoding::Encoding;
use stevedore_compute::functions::variant::fields::{contains, is_variant};

pub(crate) fn prepare_joins(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    plan.transform_up(|node| {
        let LogicalPlan::Join(mut join) = node else { return Ok(Transformed::no(node)) };
        let mut fields = join.left.schema().fields().iter().chain(join.right.schema().fields());
        if join.on.is_empty() && fields.any(|field| has_nested_variants(field)) {
            return on_plain_strings(join).map(Transformed::yes);
        }
        // A computed key becomes a column, but a conversion has the name of its argument.
        for key in join.on.iter_mut().flat_map(|(left, right)| [left, right]) {
            if matches!(key, Expr::ScalarFunction(_)) {
                *key = key.clone().alias(key.to_string());
            }
        }
        Ok(Transformed::yes(LogicalPlan::Join(join)))
    })
    .data()
}

fn has_nested_variants(field: &Field) -> bool {
    !is_variant(field) && contains(field, is_variant)
}

/// A join without keys repeats values as scalars, which lose the metadata of an array's elements.
fn on_plain_strings(mut join: Join) -> DfResult<LogicalPlan> {
    let (inputs, output) = (merge_schema(&[&join.left, &join.right]), Arc::clone(&join.schema));
    for side in [&mut join.left, &mut join.right] {
        *side = Arc::new(converted(Arc::clone(side), side.schema(), Encoding::encode)?);
    }
    let decode = |expr: Expr| {
        Ok(match expr.try_as_col().and_then(|column| inputs.field_from_column(column).ok()) {
            Some(field) if has_nested_variants(field) => Transformed::yes(Encoding::Json.decode(expr, field)),
            _ => Transformed::no(expr),
        })
    };
    join.filter = join.filter.map(|filter| filter.transform_up(decode).data()).transpose()?;
    converted(Arc::new(LogicalPlan::Join(join).recompute_schema()?), &output, Encoding::decode)
}

fn converted(
    plan: Arc<LogicalPlan>,
    typed: &DFSchema,
    convert: fn(Encoding, Expr, &Field) -> Expr,
) -> DfResult<LogicalPlan> {
    let columns = typed.columns().into_iter().zip(typed.fields()).map(|(name, field)| {
        match has_nested_variants(field) {
            true => {
                convert(Encoding::Json, name.clone().into(), field).alias_qualified(name.relation, name.name)
            }
            false => name.into(),
        }
    });
    Projection::try_new(columns.collect(), plan).map(LogicalPlan::Projection)
}
