//! Hides the functional dependencies that DataFusion derives incorrectly.
//!
//! If it believes that some columns determine the others, its planner adds group keys and ignores ties in window frames, and its
//! optimizer removes group keys. Correct dependencies stay, because they allow selecting a column that the group keys determine.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::common::{Dependency, FunctionalDependencies};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use datafusion::sql::sqlparser::ast::TableFactor;

/// Returns a plan with the same rows whose schema declares no doubtful dependency.
pub(crate) fn verified(plan: Arc<LogicalPlan>) -> DfResult<Arc<LogicalPlan>> {
    if are_correct(&plan) {
        return Ok(plan);
    }
    let schema =
        plan.schema().as_ref().clone().with_functional_dependencies(FunctionalDependencies::empty())?;
    Ok(Arc::new(LogicalPlan::Projection(Projection::new_from_schema(plan, Arc::new(schema)))))
}

fn are_correct(plan: &LogicalPlan) -> bool {
    let declared = plan.schema().functional_dependencies();
    let is_derived_correctly = match plan {
        _ if declared.is_empty() => return true,
        // These keep the unique keys of their first input.
        LogicalPlan::Unnest(_) | LogicalPlan::RecursiveQuery(_) | LogicalPlan::Union(_) => false,
        LogicalPlan::Aggregate(aggregate)
            if declared.iter().all(|key| key.source_indices.len() == aggregate.group_expr.len()) =>
        {
            return true;
        }
        // A key that determines some columns of the input is taken to determine all of the output.
        LogicalPlan::Aggregate(aggregate) => aggregate
            .input
            .schema()
            .functional_dependencies()
            .iter()
            .all(|key| key.mode == Dependency::Single),
        // Positions are counted without the computed items.
        LogicalPlan::Projection(projection) => {
            let plain = projection.expr.iter().take_while(|item| is_column(item)).count();
            declared.iter().all(|key| {
                let targets = key.target_indices.iter().filter(|_| key.mode == Dependency::Multi);
                key.source_indices.iter().chain(targets).all(|index| *index < plain)
            })
        }
        _ => true,
    };
    is_derived_correctly && plan.inputs().into_iter().all(are_correct)
}

fn is_column(item: &Expr) -> bool {
    match item {
        Expr::Alias(alias) => matches!(*alias.expr, Expr::Column(_)),
        other => matches!(other, Expr::Column(_)),
    }
}

/// Verifies each relation in the FROM clauses of one statement. It must be the first relation planner.
#[derive(Debug, Default)]
pub(super) struct VerifiedRelations {
    /// Set while a relation is passed on to the other planners, which offers it to this one again.
    is_delegating: AtomicBool,
}

impl RelationPlanner for VerifiedRelations {
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> DfResult<RelationPlanning> {
        if self.is_delegating.fetch_not(Ordering::Relaxed) {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        }
        let plan = Arc::unwrap_or_clone(verified(Arc::new(context.plan(relation)?))?);
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, None))))
    }
}
