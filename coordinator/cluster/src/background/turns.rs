//! Limits how many pipes, tasks or keyed tables work at once. A turn expires, so that a slow load or a store that hangs does not
//! block the others.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

#[derive(Clone)]
pub struct Turns {
    permits: Arc<Semaphore>,
    lifetime: Duration,
}

/// Ends when it is dropped or expires.
pub struct Turn {
    _expiry: AbortOnDropHandle<()>,
}

impl Turns {
    /// A statement holds several copies of its table's metadata, and a thousand may be due at the start of an hour.
    pub fn for_statements() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self::new((8 * cores).clamp(16, 64), Duration::from_secs(4))
    }

    pub fn new(count: usize, lifetime: Duration) -> Self {
        Self { permits: Arc::new(Semaphore::new(count)), lifetime }
    }

    /// Callers get their turns in the order of their calls.
    pub async fn take(&self) -> Turn {
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        let lifetime = self.lifetime;
        let expiry = tokio::spawn(async move {
            tokio::time::sleep(lifetime).await;
            drop(permit);
        });
        Turn { _expiry: AbortOnDropHandle::new(expiry) }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::time::timeout;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn a_caller_waits_until_another_ends_its_turn() {
        let turns = Turns::new(2, 10 * DEADLINE);
        let first = turns.take().await;
        let _second = turns.take().await;
        assert!(turns.take().now_or_never().is_none());
        drop(first);
        assert!(timeout(DEADLINE, turns.take()).await.is_ok());
    }

    #[tokio::test]
    async fn a_turn_that_is_kept_expires() {
        let turns = Turns::new(1, Duration::from_millis(1));
        let _kept = turns.take().await;
        assert!(timeout(DEADLINE, turns.take()).await.is_ok());
    }
}
