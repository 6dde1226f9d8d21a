//! `system.transactions`.

use stevedore_bind::results::Value;
use stevedore_bind::rows::MAX_ROWS;
use stevedore_state::transactions::{self, ClientTransaction};
use stevedore_state::view::ReadView;
use stevedore_types::Result;

/// The rows of `system.transactions`, at most one more than fit in a result. The tables that a transaction changed remain known
/// for a while after it ends.
pub(crate) fn transaction_rows(view: &dyn ReadView) -> Result<Vec<Vec<Value>>> {
    let row = |record: ClientTransaction| -> Result<Vec<Value>> {
        let tables = transactions::transaction_tables(view, record.id)?;
        let tables: Vec<&str> = tables.iter().map(|own| own.name.as_str()).collect();
        Ok(vec![
            record.id.to_string().into(),
            record.user.into(),
            record.phase.as_str().into(),
            Value::Int(record.begun_on_ms),
            Value::Int(record.active_on_ms),
            record.ended_on_ms.map_or(Value::Null, Value::Int),
            u64::from(record.jobs).into(),
            tables.join(", ").into(),
            record.error.map(|error| error.to_string()).into(),
        ])
    };
    transactions::transactions(view, MAX_ROWS + 1)?.into_iter().map(row).collect()
}
