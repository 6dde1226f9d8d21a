//! The threads that run queries.
//!
//! DataFusion's work is CPU-bound and would starve tokio's I/O threads, so it runs on a separate runtime with one thread per
//! core. Files are still read on the I/O runtime (see `table_scan`), and results cross over through bounded channels. Planning
//! never yields, so it gets one thread per query.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stevedore_types::{Error, Result};
use tokio::runtime::{Handle, Runtime};
use tokio_util::task::AbortOnDropHandle;

use super::control::Control;

/// DataFusion recurses over plans, and nested views produce deep plans. Only the used part of a stack takes memory.
const STACK_BYTES: usize = 64 << 20;
/// If a runtime starts no task for this long, all its threads are in calls that do not yield.
const BLOCKED_AFTER: Duration = Duration::from_millis(500);

/// The runtime that new queries use.
pub struct CpuThreads {
    threads: usize,
    current: Mutex<Arc<CpuRuntime>>,
}

impl CpuThreads {
    pub fn new(threads: usize) -> Result<Self> {
        Ok(Self { threads, current: Mutex::new(CpuRuntime::new(threads)?) })
    }

    /// Returns the runtime even if it is blocked. Planning does not need the runtime's own threads.
    pub fn current(&self) -> Arc<CpuRuntime> {
        Arc::clone(&self.current.lock())
    }

    /// Returns a runtime that is not blocked. A blocked one is replaced, and shuts down after its last query.
    pub async fn responsive(&self) -> Result<Arc<CpuRuntime>> {
        let probed = self.current();
        if tokio::time::timeout(BLOCKED_AFTER, probed.spawn(async {})).await.is_ok() {
            return Ok(probed);
        }
        let mut current = self.current.lock();
        if Arc::ptr_eq(&current, &probed) {
            tracing::info!(
                "all query threads are busy with long calls: starting new threads for further queries"
            );
            *current = CpuRuntime::new(self.threads)?;
        }
        Ok(Arc::clone(&current))
    }
}

/// A runtime for CPU work. Dropping it stops its tasks without waiting for them.
pub struct CpuRuntime {
    runtime: Option<Runtime>,
    handle: Handle,
}

impl CpuRuntime {
    fn new(threads: usize) -> Result<Arc<Self>> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(threads.max(1))
            .thread_name("stevedore-cpu")
            .thread_stack_size(STACK_BYTES)
            // A task runs for milliseconds at a time, and a new query must not wait for dozens of such polls.
            .global_queue_interval(2)
            .enable_all()
            .build()
            .map_err(|e| Error::internal(format!("cannot start the query threads: {e}")))?;
        let handle = runtime.handle().clone();
        Ok(Arc::new(Self { runtime: Some(runtime), handle }))
    }

    /// Runs a planning step on its own thread. Returns as soon as the query is stopped, and the thread exits at its next check.
    pub async fn plan<T: Send + 'static>(
        self: &Arc<Self>,
        control: &Arc<Control>,
        step: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (runtime, query) = (Arc::clone(self), Arc::clone(control));
        let thread = self
            .handle
            .spawn_blocking(move || query.plan(|| runtime.handle.block_on(query.unless_stopped(step))));
        let joined =
            async { thread.await.map_err(|e| Error::internal(format!("a query task failed: {e}")))? };
        control.unless_stopped(joined).await
    }

    /// Starts a task that stops when its handle is dropped.
    pub fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> AbortOnDropHandle<T> {
        AbortOnDropHandle::new(self.handle.spawn(task))
    }
}

impl Drop for CpuRuntime {
    fn drop(&mut self) {
        // An ordinary drop waits for the threads, which is not allowed on an async thread.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::execution::control::check_planning;

    #[tokio::test]
    async fn a_blocked_runtime_is_replaced() {
        let threads = CpuThreads::new(1).unwrap();
        let (release, released) = std::sync::mpsc::channel::<()>();
        let blocked = threads.current().spawn(async move { released.recv().is_ok() });
        let old = threads.current();
        assert_eq!(threads.responsive().await.unwrap().spawn(async { 1 }).await.unwrap(), 1);
        release.send(()).unwrap();
        assert!(blocked.await.unwrap());
        drop(old);
    }

    #[tokio::test]
    async fn planning_ends_at_its_next_check() {
        let (runtime, control) = (CpuRuntime::new(1).unwrap(), Control::new());
        let (query, (ended, has_ended)) = (Arc::clone(&control), tokio::sync::oneshot::channel());
        let step = async move {
            assert!(check_planning().is_ok());
            query.stop(Error::exhausted("too large"));
            ended.send(check_planning().is_err()).unwrap();
            std::future::pending::<Result<()>>().await
        };
        assert_eq!(runtime.plan(&control, step).await, Err(Error::exhausted("too large")));
        assert!(has_ended.await.unwrap());
    }
}
