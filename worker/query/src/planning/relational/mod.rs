//! Plans the joins, subqueries and set operations for which DataFusion would return other rows than SQL defines.

pub(super) mod dependencies;
mod multisets;
pub(crate) mod nodes;
pub(super) mod repeated_items;
pub(super) mod shared;
mod subqueries;
pub(super) mod syntax;
mod volatile_ctes;

use std::sync::Arc;

use datafusion::execution::session_state::SessionState;
use datafusion::optimizer::AnalyzerRule;
use datafusion::sql::sqlparser::ast::Statement;
use stevedore_compute::error::from_datafusion;
use stevedore_types::Result;

use super::simplifier_guards::SimplifierGuards;

/// Rewrites a statement whose names are resolved, and prepares its session to plan it.
pub(crate) fn prepare(statement: &mut Statement, state: &mut SessionState) -> Result<()> {
    repeated_items::name(statement);
    volatile_ctes::mark(statement, state)?;
    state
        .register_relation_planner(Arc::new(volatile_ctes::VolatileCtes))
        .and_then(|()| state.register_relation_planner(Arc::new(dependencies::VerifiedRelations::default())))
        .map_err(|e| from_datafusion(&e))
}

/// The rules that run after types are coerced.
pub(crate) fn rules() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    vec![Arc::new(multisets::Multisets), Arc::new(subqueries::Subqueries), Arc::new(SimplifierGuards)]
}
