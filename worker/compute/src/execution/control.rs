//! State shared by all threads of one query: whether it must stop, and how much memory it has allocated.

use std::cell::RefCell;
use std::sync::{Arc, OnceLock};

use datafusion::error::Result as DfResult;
use stevedore_types::{Error, Result};
use tokio_util::sync::CancellationToken;

use super::allocator::Usage;
use crate::error::to_datafusion;

thread_local! {
    /// The query that this thread is planning.
    static PLANNED: RefCell<Option<Arc<Control>>> = const { RefCell::new(None) };
}

#[derive(Debug)]
pub struct Control {
    pub(crate) usage: Usage,
    reason: OnceLock<Error>,
    stopped: CancellationToken,
}

impl Control {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { usage: Usage::new(), reason: OnceLock::new(), stopped: CancellationToken::new() })
    }

    /// Makes the query fail with this error, unless it is already stopped.
    pub(crate) fn stop(&self, reason: Error) {
        let _ = self.reason.set(reason);
        self.stopped.cancel();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.reason.get().is_some()
    }

    /// Fails once the query is stopped.
    pub(crate) fn check(&self) -> DfResult<()> {
        self.reason.get().map_or(Ok(()), |reason| Err(to_datafusion(reason.clone())))
    }

    /// Awaits `work`, or drops it and fails once the query is stopped.
    pub async fn unless_stopped<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let finished = self.stopped.run_until_cancelled(work).await;
        finished.unwrap_or_else(|| Err(self.reason.get().cloned().unwrap_or_else(cancelled)))
    }

    /// Runs `work` on this thread as part of planning the query. Its memory is counted, and [`check_planning`] can fail.
    pub(crate) fn plan<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        struct Planning;
        impl Drop for Planning {
            fn drop(&mut self) {
                PLANNED.set(None);
            }
        }
        PLANNED.set(Some(Arc::clone(self)));
        let _planning = Planning;
        self.usage.count_all(work)
    }
}

/// Fails if the query that this thread is planning has been stopped. DataFusion's planner never yields, so our rules and
/// functions call this.
pub fn check_planning() -> DfResult<()> {
    PLANNED.with_borrow(|control| control.as_ref().map_or(Ok(()), |control| control.check()))
}

fn cancelled() -> Error {
    Error::cancelled("the query was cancelled")
}

/// Held by the caller that waits for the query. Dropping it stops the query.
#[derive(Debug)]
pub struct StopOnDrop(pub Arc<Control>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop(cancelled());
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use datafusion::common::DFSchema;
    use datafusion::logical_expr::{ExprSchemable, lit};

    use super::*;
    use crate::functions;

    #[test]
    fn deriving_the_type_of_a_call_fails_once_the_query_is_stopped() {
        let all = functions::all(&Default::default());
        for (name, arguments) in [(functions::DIVIDE, vec![lit(1), lit(2)]), ("md5", vec![lit("a")])] {
            let call = all.iter().find(|function| function.name() == name).unwrap().call(arguments);
            let control = Control::new();
            let derive_type = || control.plan(|| call.to_field(&DFSchema::empty()));
            assert!(derive_type().is_ok(), "{name}");
            control.stop(cancelled());
            assert!(derive_type().is_err(), "{name}");
        }
    }
}
