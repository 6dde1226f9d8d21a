//! Rewrites conditions into a form that is safe for DataFusion's `PruningPredicate`. Every condition that is evaluated against
//! the statistics of data files, row groups or pages passes through here.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, LikeExpr, Literal, lit};
use datafusion::physical_optimizer::pruning::{PruningPredicate, PruningPredicateBuilder};
use stevedore_compute::canonical::canonical_argument;

/// An equivalent condition for which pruning never skips a matching row.
///
/// DataFusion takes a LIKE pattern up to its first `_` or `%` as a prefix, escapes included; `starts_with` is planned as such
/// a pattern. So `s LIKE 'user\_%'` becomes `s LIKE 'user%' AND (s LIKE 'user\_%') = true`, of which only the first part prunes.
pub(crate) fn guarded(condition: Arc<dyn PhysicalExpr>) -> DfResult<Arc<dyn PhysicalExpr>> {
    let guard = |expr: Arc<dyn PhysicalExpr>| {
        let Some(like) = expr.downcast_ref::<LikeExpr>() else { return Ok(Transformed::no(expr)) };
        let literal = like.pattern().downcast_ref::<Literal>().map(Literal::value);
        let pattern = literal.and_then(|literal| literal.try_as_str().flatten());
        if like.case_insensitive() || pattern.is_some_and(|pattern| !pattern.contains('\\')) {
            return Ok(Transformed::no(expr));
        }
        let mut guarded = binary(Arc::clone(&expr), Operator::Eq, lit(true));
        if let (Some(literal), Some((prefix, _)), false) =
            (literal, pattern.and_then(|pattern| pattern.split_once('\\')), like.negated())
        {
            let wider = ScalarValue::from(format!("{prefix}%")).cast_to(&literal.data_type())?;
            let wider = LikeExpr::new(false, false, Arc::clone(like.expr()), lit(wider));
            guarded = binary(Arc::new(wider), Operator::And, guarded);
        }
        Ok(Transformed::yes(guarded))
    };
    condition.transform_up(guard).data()
}

/// The pruning predicate of a condition, for statistics whose float bounds are canonical and are missing where there may be a NaN.
pub(crate) fn predicate(condition: Arc<dyn PhysicalExpr>, schema: SchemaRef) -> DfResult<PruningPredicate> {
    let is_column = |expr: &&Arc<dyn PhysicalExpr>| {
        let uncast = expr.downcast_ref::<CastExpr>().map_or(*expr, CastExpr::expr);
        uncast.is::<Column>()
    };
    let plain = condition.transform_up(|expr| {
        let column = canonical_argument(&expr).filter(is_column).cloned();
        Ok(column.map_or(Transformed::no(expr), Transformed::yes))
    });
    PruningPredicateBuilder::new().with_file_schema(schema).try_build(guarded(plain.data()?)?)
}

fn binary(left: Arc<dyn PhysicalExpr>, op: Operator, right: Arc<dyn PhysicalExpr>) -> Arc<dyn PhysicalExpr> {
    Arc::new(BinaryExpr::new(left, op, right))
}
