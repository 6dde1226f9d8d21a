//! Limits concurrent file transfers through a coordinator, so that one user cannot take all the slots.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use stevedore_types::{Error, Result};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The maximum number of concurrent transfers per port. An upload to an object store buffers some parts in memory.
const MAX_TRANSFERS: usize = 24;
const MAX_TRANSFERS_OF_USER: usize = 8;
/// An upload that sends nothing for this long loses its slot.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) struct Transfers {
    all: Arc<Semaphore>,
    by_user: Mutex<HashMap<String, Weak<Semaphore>>>,
}

/// A transfer slot, released on drop.
pub(crate) struct Transfer {
    _permits: [Option<OwnedSemaphorePermit>; 2],
}

impl Default for Transfers {
    fn default() -> Self {
        Self { all: Arc::new(Semaphore::new(MAX_TRANSFERS)), by_user: Mutex::default() }
    }
}

impl Transfers {
    /// Waits for a slot. Callers who have not signed in, such as those with a presigned link, count as one user.
    pub(crate) async fn begin(&self, user: Option<&str>) -> Transfer {
        let own = {
            let mut by_user = self.by_user.lock();
            by_user.retain(|_, permits| permits.strong_count() > 0);
            let known = by_user.entry(user.unwrap_or_default().to_owned()).or_default();
            let permits = known.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(MAX_TRANSFERS_OF_USER)));
            *known = Arc::downgrade(&permits);
            permits
        };
        // The semaphores are never closed.
        Transfer { _permits: [own.acquire_owned().await.ok(), self.all.clone().acquire_owned().await.ok()] }
    }
}

/// Waits for the next chunk of an upload.
pub(crate) async fn next_piece<T>(piece: impl Future<Output = T>) -> Result<T> {
    tokio::time::timeout(IDLE_TIMEOUT, piece).await.map_err(|_| {
        Error::unavailable(format!("the upload has sent nothing for {} seconds", IDLE_TIMEOUT.as_secs()))
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn per_user_transfer_limit_leaves_capacity_for_others() {
        let transfers = Transfers::default();
        let mut held = Vec::new();
        for _ in 0..MAX_TRANSFERS_OF_USER {
            held.push(transfers.begin(Some("bob")).await);
        }
        assert!(transfers.begin(Some("bob")).now_or_never().is_none());
        assert!(transfers.begin(Some("ada")).now_or_never().is_some());
        held.pop();
        assert!(transfers.begin(Some("bob")).now_or_never().is_some());
    }
}
