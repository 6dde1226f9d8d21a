//! The queries whose pages this coordinator holds, by user and query id.
//!
//! Their number and memory are bounded, and unfetched results expire. Evicting one never causes a change to be repeated,
//! because the engine recognizes a resent statement by its key.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::pages::Query;

/// Limits on results that have not been read to the end: in total, and per user.
const MAX_OPEN: usize = 256;
const MAX_OPEN_OF_USER: usize = 128;
/// Limits on finished results that keep their final page for a retry: their number, and the bytes of those pages.
const MAX_ENDED: usize = 1_024;
const MAX_ENDED_BYTES: usize = 64 << 20;
const TRIM_EVERY: Duration = Duration::from_millis(500);

struct Kept {
    query: Arc<Query>,
    used: Instant,
}

impl Drop for Kept {
    fn drop(&mut self) {
        self.query.abandoned.cancel();
    }
}

#[derive(Default)]
pub(super) struct OpenQueries(Mutex<HashMap<(String, String), Kept>>);

impl OpenQueries {
    /// Returns the query already sent under this id if it is the same `run`; otherwise creates one with `start`.
    pub(super) fn find_or_start(
        &self,
        user: &str,
        id: &str,
        run: Uuid,
        start: impl FnOnce() -> Query,
    ) -> Result<Arc<Query>> {
        let key = (user.to_owned(), id.to_owned());
        let mut all = self.0.lock();
        match all.get(&key).map(|kept| &kept.query) {
            Some(query) if query.may_run_again() => {}
            Some(query) if query.run == run => return Ok(query.clone()),
            Some(query) if query.final_page_bytes().is_none() => {
                return Err(Error::conflict(format!("the query id {id} is in use by another statement"))
                    .hint("give each statement its own id"));
            }
            // databend-py sends an INSERT under the id of the PRESIGN before it.
            Some(_) | None => {}
        }
        let open = all.iter().filter(|(_, kept)| kept.query.final_page_bytes().is_none());
        let owners: Vec<&str> = open.map(|((owner, _), _)| owner.as_str()).collect();
        if owners.len() >= MAX_OPEN
            || owners.iter().filter(|owner| **owner == user).count() >= MAX_OPEN_OF_USER
        {
            return Err(Error::exhausted(format!(
                "too many open results: the limit is {MAX_OPEN} per coordinator and {MAX_OPEN_OF_USER} per user"
            ))
            .hint("read results to the end, or close them").retryable(true));
        }
        let query = Arc::new(start());
        all.insert(key, Kept { query: query.clone(), used: Instant::now() });
        Ok(query)
    }

    /// Returns a user's query and resets its expiry. Another user's query gets the same error as one that does not exist.
    pub(super) fn touch(&self, user: &str, id: &str) -> Result<Arc<Query>> {
        let mut all = self.0.lock();
        let kept = all.get_mut(&(user.to_owned(), id.to_owned())).ok_or_else(|| {
            Error::not_found(format!("query {id} not found: it has expired, was closed, or is running on another coordinator"))
                .hint("fetch pages sooner or raise http_handler_result_timeout_secs; a load balancer must keep a client on one coordinator")
        })?;
        kept.used = Instant::now();
        Ok(kept.query.clone())
    }

    pub(super) fn forget(&self, user: &str, id: &str) {
        self.0.lock().remove(&(user.to_owned(), id.to_owned()));
    }

    /// Never returns.
    pub(super) async fn keep_trimmed(self: Arc<Self>) {
        loop {
            tokio::time::sleep(TRIM_EVERY).await;
            self.trim();
        }
    }

    fn trim(&self) {
        let mut all = self.0.lock();
        all.retain(|_, kept| {
            if kept.query.is_being_read() {
                kept.used = Instant::now();
            }
            kept.used.elapsed() <= kept.query.timeout + TRIM_EVERY
        });
        let mut ended: Vec<_> = all
            .iter()
            .filter_map(|(key, kept)| Some((kept.used, kept.query.final_page_bytes()?, key.clone())))
            .collect();
        ended.sort_unstable();
        let mut bytes = 0;
        for (newer, (_, page_bytes, key)) in ended.iter().rev().enumerate() {
            bytes += page_bytes;
            if newer >= MAX_ENDED || bytes > MAX_ENDED_BYTES {
                all.remove(key);
            }
        }
    }
}
