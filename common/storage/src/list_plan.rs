//! What a caller knows about a location, so that an object store lists it with fewer requests or round trips.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use stevedore_types::error::Result;

/// Paths that a location probably has. They affect only the speed of a listing, never its result.
#[async_trait]
pub trait KnownPaths: Send + Sync {
    /// The first paths that follow `path`, in order.
    async fn after(&self, path: &str, limit: usize) -> Result<Vec<String>>;
}

/// The default lists everything, one page after another.
#[derive(Clone, Default)]
pub struct ListPlan {
    /// Only paths that sort after this one are listed.
    pub after: Option<String>,
    pub known: Option<Arc<dyn KnownPaths>>,
    pub requests: RequestCount,
}

impl ListPlan {
    /// Converts paths that are relative to a store's root into those of its backend.
    pub(crate) fn under_root(self, root: &str) -> Self {
        let known = self.known.map(|known| Arc::new(UnderRoot { root: root.to_owned(), known }) as _);
        Self { after: self.after.map(|after| format!("{root}{after}")), known, requests: self.requests }
    }
}

/// The pages that were requested from an object store. Other stores do not charge for listings, and count none.
#[derive(Debug, Clone, Default)]
pub struct RequestCount(Arc<AtomicU64>);

impl RequestCount {
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn increment(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

struct UnderRoot {
    root: String,
    known: Arc<dyn KnownPaths>,
}

#[async_trait]
impl KnownPaths for UnderRoot {
    async fn after(&self, path: &str, limit: usize) -> Result<Vec<String>> {
        let mut paths = self.known.after(path.strip_prefix(&self.root).unwrap_or(path), limit).await?;
        for path in &mut paths {
            path.insert_str(0, &self.root);
        }
        Ok(paths)
    }
}
