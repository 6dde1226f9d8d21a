//! Plans joins, subqueries and set operations.

use std::sync::Arc;

use datafusion::error::Result as DfResult;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::AnalyzerRule;
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::Statement;
use stevedore_types::Result;

use super::names::Relations;
use super::not_in::NotIn;
use super::recursive_cte;
use super::scalar_subqueries::ScalarSubqueries;
use super::simplifier_guards::SimplifierGuards;

/// Rewrites a statement whose names are resolved.
pub(crate) fn prepare(statement: &mut Statement, _: &SessionState, _: &Relations) -> Result<()> {
    recursive_cte::name_columns(statement)
}

/// Returns the plan of a statement, before its types are coerced.
pub(crate) async fn plan(state: &SessionState, statement: Statement) -> DfResult<LogicalPlan> {
    state.statement_to_plan(DfStatement::Statement(Box::new(statement))).await
}

/// The rules that run after types are coerced.
pub(crate) fn rules() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    vec![Arc::new(ScalarSubqueries::default()), Arc::new(NotIn), Arc::new(SimplifierGuards)]
}
