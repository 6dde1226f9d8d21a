//! Lists a prefix page by page, and requests later pages early if known paths predict where they begin.
//!
//! Predicted pages overlap, and one is used only if it contains the last path of the page before it. So the result is that of a
//! sequential listing, even if the store ignores the start of a request, or sorts differently, as Azure Data Lake Storage does.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::RemoteHandle;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::FileEntry;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::list_plan::{KnownPaths, ListPlan, RequestCount};

const MAX_PREDICTIONS: usize = 32;
/// Until a prediction has been right, and at most as many may be wrong.
const TRIAL_PREDICTIONS: usize = 4;
/// The share of a page that the next one repeats, which leaves room for unknown files.
const OVERLAP_DIVISOR: usize = 25;
/// Bounds the predicted pages of all listings, at about 300 kB each. Without a permit, a listing is sequential.
static PREDICTED_PAGES: Semaphore = Semaphore::const_new(4 * MAX_PREDICTIONS);

#[derive(Debug, Clone)]
pub(super) struct Position {
    /// Some stores ignore it.
    pub(super) after: Option<String>,
    /// Continues a request with the same `after`.
    pub(super) token: Option<String>,
}

pub(super) struct Page {
    pub(super) entries: Vec<FileEntry>,
    pub(super) next: Option<Position>,
}

#[async_trait]
pub(super) trait PageSource: Send + Sync + 'static {
    async fn page(&self, position: Position) -> Result<Page>;
}

pub(super) fn list(source: Arc<dyn PageSource>, plan: ListPlan) -> BoxStream<'static, Result<FileEntry>> {
    let pages = Pages {
        source,
        known: plan.known,
        requests: plan.requests,
        next: Some(Position { after: plan.after, token: None }),
        last_path: None,
        predictions: VecDeque::new(),
        paths_per_page: 0,
        right: 0,
        wrong: 0,
    };
    let pages = stream::try_unfold(pages, |mut pages| async move {
        let entries = pages.next_page().await?;
        Ok::<_, Error>(entries.map(|entries| (stream::iter(entries).map(Ok), pages)))
    });
    pages.try_flatten().boxed()
}

struct Prediction {
    after: String,
    /// A task, so that the request does not time out while the consumer is busy. Dropping it cancels the request.
    page: RemoteHandle<Result<Page>>,
    _memory: SemaphorePermit<'static>,
}

struct Pages {
    source: Arc<dyn PageSource>,
    known: Option<Arc<dyn KnownPaths>>,
    requests: RequestCount,
    /// `None` after the last page.
    next: Option<Position>,
    last_path: Option<String>,
    predictions: VecDeque<Prediction>,
    /// The known paths from the start of one predicted page to that of the next.
    paths_per_page: usize,
    right: usize,
    wrong: usize,
}

impl Pages {
    async fn next_page(&mut self) -> Result<Option<Vec<FileEntry>>> {
        let Some(position) = self.next.take() else { return Ok(None) };
        let (page, repeated) = match self.take_predicted().await {
            Some(predicted) => predicted,
            None => {
                self.requests.increment();
                (self.source.page(position).await?, 0)
            }
        };
        let Page { mut entries, next } = page;
        if let Some(last) = entries.last() {
            self.last_path = Some(last.path.clone());
        }
        if next.is_some() && self.wrong < TRIAL_PREDICTIONS + self.right / 4 {
            self.predict(&entries).await?;
        }
        self.next = next;
        entries.drain(..repeated);
        Ok(Some(entries))
    }

    /// A page that continues the listing, and the number of its entries that were already listed.
    async fn take_predicted(&mut self) -> Option<(Page, usize)> {
        let last_path = self.last_path.as_ref()?;
        while let Some(prediction) = self.predictions.pop_front_if(|next| next.after < *last_path) {
            match prediction.page.await {
                Ok(page) => {
                    if let Some(index) = page.entries.iter().position(|entry| entry.path == *last_path)
                        && (index + 1 < page.entries.len() || page.next.is_none())
                    {
                        self.right += 1;
                        return Some((page, index + 1));
                    }
                }
                // If the store is at fault, the sequential request fails too.
                Err(error) => tracing::debug!(%error, "a page could not be listed early"),
            }
            self.wrong += 1;
        }
        None
    }

    /// Requests the pages that probably follow this one.
    async fn predict(&mut self, entries: &[FileEntry]) -> Result<()> {
        let Some(known) = self.known.clone() else { return Ok(()) };
        let limit = if self.right == 0 { TRIAL_PREDICTIONS } else { MAX_PREDICTIONS };
        while self.predictions.len() < limit {
            let Ok(memory) = PREDICTED_PAGES.try_acquire() else { break };
            let after = match self.predictions.back() {
                Some(last) => {
                    let paths = known.after(&last.after, self.paths_per_page).await?;
                    paths.into_iter().nth(self.paths_per_page - 1)
                }
                None => self.measure(&*known, entries).await?,
            };
            let Some(after) = after else { break };
            let source = self.source.clone();
            let position = Position { after: Some(after.clone()), token: None };
            let (request, page) = async move { source.page(position).await }.remote_handle();
            tokio::spawn(request);
            self.requests.increment();
            self.predictions.push_back(Prediction { after, page, _memory: memory });
        }
        Ok(())
    }

    /// Counts the known paths in a page, and returns one near its end. `None` if too few are known to predict anything.
    async fn measure(&mut self, known: &dyn KnownPaths, entries: &[FileEntry]) -> Result<Option<String>> {
        let Some(first) = entries.first() else { return Ok(None) };
        let paths = known.after(&first.path, 2 * entries.len()).await?;
        let is_last_known_page = paths.last() <= self.last_path.as_ref();
        if is_last_known_page {
            return Ok(None);
        }
        let listed: HashSet<&str> = entries.iter().map(|entry| entry.path.as_str()).collect();
        let in_page: Vec<usize> =
            (0..paths.len()).filter(|index| listed.contains(paths[*index].as_str())).collect();
        let overlap = in_page.len() / OVERLAP_DIVISOR;
        if overlap == 0 {
            return Ok(None);
        }
        self.paths_per_page = in_page[in_page.len() - overlap];
        Ok(paths.into_iter().nth(self.paths_per_page - 1))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::atomic::{AtomicU64, Ordering};

    use stevedore_types::file_identity::FileVersion;

    use super::*;

    const PAGE: usize = 100;
    const FILES: usize = 5_000;

    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Start {
        Honored,
        Ignored,
        Refused,
    }

    struct Bucket {
        /// In the order of its listings.
        paths: Vec<String>,
        start: Start,
        /// The requests that had a token, and so had waited for the page before.
        continuations: AtomicU64,
    }

    #[async_trait]
    impl PageSource for Bucket {
        async fn page(&self, Position { after, token }: Position) -> Result<Page> {
            self.continuations.fetch_add(u64::from(token.is_some()), Ordering::Relaxed);
            let first = match (token, &after, self.start) {
                (Some(token), ..) => token.parse().unwrap(),
                (None, Some(_), Start::Refused) => return Err(Error::invalid("no start-after")),
                (None, Some(after), Start::Honored) => {
                    self.paths.iter().position(|path| path > after).unwrap_or(self.paths.len())
                }
                _ => 0,
            };
            let end = self.paths.len().min(first + PAGE);
            let version = FileVersion { size: 1, etag: None, version: None, last_modified_ms: 0 };
            let entries = self.paths[first..end].iter();
            Ok(Page {
                entries: entries
                    .map(|path| FileEntry { path: path.clone(), version: version.clone() })
                    .collect(),
                next: (end < self.paths.len()).then(|| Position { after, token: Some(end.to_string()) }),
            })
        }
    }

    #[async_trait]
    impl KnownPaths for Vec<String> {
        async fn after(&self, path: &str, limit: usize) -> Result<Vec<String>> {
            Ok(self.iter().filter(|known| known.as_str() > path).take(limit).cloned().collect())
        }
    }

    fn paths(is_included: fn(usize) -> bool) -> Vec<String> {
        (0..FILES).filter(|number| is_included(*number)).map(|number| format!("{number:05}")).collect()
    }

    /// Checks the result, and returns the numbers of requests and of continuations.
    async fn list_all(paths: Vec<String>, known: Vec<String>, start: Start) -> (u64, u64) {
        let bucket = Arc::new(Bucket { paths, start, continuations: AtomicU64::new(0) });
        let plan = ListPlan { known: Some(Arc::new(known)), ..ListPlan::default() };
        let listed = list(bucket.clone(), plan.clone()).map_ok(|entry| entry.path);
        assert_eq!(listed.try_collect::<Vec<_>>().await.unwrap(), bucket.paths);
        (plan.requests.get(), bucket.continuations.load(Ordering::Relaxed))
    }

    #[tokio::test]
    async fn known_paths_save_round_trips_and_never_change_the_result() {
        let all = paths(|_| true);
        let mut other_order = all.clone();
        other_order[250..].reverse();
        for (case, listed, known, start, max_requests, max_continuations) in [
            ("all are known", all.clone(), all.clone(), Start::Honored, 54, 1),
            ("half are known", all.clone(), paths(|n| n % 2 == 0), Start::Honored, 56, 1),
            ("none is known", all.clone(), Vec::new(), Start::Honored, 50, 49),
            ("the last are new", all.clone(), paths(|n| n < 4_000), Start::Honored, 54, 11),
            ("some are late", all.clone(), paths(|n| n / 500 != 4), Start::Honored, 56, 8),
            ("the first have expired", paths(|n| n >= 3_000), all.clone(), Start::Honored, 23, 1),
            ("some were deleted", paths(|n| n / 500 != 4), all.clone(), Start::Honored, 54, 2),
            ("all were purged", paths(|n| n % 2 == 1), paths(|n| n % 2 == 0), Start::Honored, 25, 24),
            ("the start is ignored", all.clone(), all.clone(), Start::Ignored, 60, 49),
            ("the start is refused", all.clone(), all.clone(), Start::Refused, 60, 49),
            ("another order", other_order, all.clone(), Start::Honored, 100, 49),
        ] {
            let (requests, continuations) = list_all(listed, known, start).await;
            assert!(requests <= max_requests, "{case}: {requests} requests");
            assert!(continuations <= max_continuations, "{case}: {continuations} continuations");
        }
    }
}
