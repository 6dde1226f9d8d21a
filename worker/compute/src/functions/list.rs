//! `__functions()` lists a session's functions as a table, which coordinators expose as `system.functions`.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, RecordBatch, StringArray};
use datafusion::catalog::{TableFunctionImpl, TableProvider};
use datafusion::datasource::MemTable;
use datafusion::error::Result as DfResult;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::Expr;

/// The functions that a query may call, each with a flag for aggregates.
pub fn of(state: &SessionState) -> BTreeMap<String, bool> {
    let others = state.scalar_functions().keys().chain(state.window_functions().keys());
    let aggregates = state.aggregate_functions().keys().map(|name| (name.clone(), true));
    others
        .map(|name| (name.clone(), false))
        .chain(aggregates)
        .filter(|(name, _)| !name.starts_with("__"))
        .collect()
}

/// Adds the table function to a session. All other functions must already be registered.
pub fn added_to(mut state: SessionState) -> SessionState {
    state.register_udtf("__functions", Arc::new(List(of(&state))));
    state
}

#[derive(Debug)]
struct List(BTreeMap<String, bool>);

impl TableFunctionImpl for List {
    fn call(&self, _: &[Expr]) -> DfResult<Arc<dyn TableProvider>> {
        let names: ArrayRef = Arc::new(StringArray::from_iter_values(self.0.keys()));
        let kinds: ArrayRef = Arc::new(BooleanArray::from(self.0.values().copied().collect::<Vec<_>>()));
        let batch = RecordBatch::try_from_iter([("name", names), ("is_aggregate", kinds)])?;
        Ok(Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]])?))
    }
}
