//! Throttles password guessing.
//!
//! Failures are counted per user and address, and per user. Further attempts for that user are then rejected for a while. An
//! address from which many names have failed is only slowed down, since a load balancer puts all users behind one address.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, Result};

/// Failures older than this no longer count.
const FORGOTTEN_AFTER_MS: i64 = 15 * 60 * 1_000;
/// The maximum number of tracked entries.
const MAX_ENTRIES: usize = 20_000;
/// The number of names that may fail from an address before it is slowed down, and the interval between attempts after that.
const FREE_NAMES: u32 = 20;
const PACE_MS: i64 = 100;
/// An attempt that would have to queue for longer is rejected.
const MAX_QUEUED_MS: i64 = 10_000;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Key {
    /// A user at an address.
    Both(String, Option<IpAddr>),
    Address(IpAddr),
    User(String),
}

/// Normalizes a name, because it may be as long as a header, and it matches its user case-insensitively.
fn normalized(user: &str) -> String {
    user.chars().take(100).collect::<String>().to_lowercase()
}

#[derive(Debug, Clone, Copy, Default)]
struct Tries {
    count: u32,
    last_ms: UnixMillis,
    next_ms: UnixMillis,
}

impl Tries {
    /// Counts an attempt, and returns the new count.
    fn add(&mut self, now_ms: UnixMillis) -> u32 {
        if now_ms - self.last_ms >= FORGOTTEN_AFTER_MS {
            *self = Self::default();
        }
        (self.count, self.last_ms) = (self.count + 1, now_ms);
        self.count
    }
}

#[derive(Debug, Default)]
pub(super) struct Attempts {
    tries: Mutex<HashMap<Key, Tries>>,
    /// Striped locks, selected by the hash of the name.
    name_locks: [tokio::sync::Mutex<()>; 32],
    hasher: RandomState,
}

fn too_many(wait_ms: i64) -> Error {
    Error::unauthenticated(format!(
        "too many sign-ins have failed: try again in {} s",
        (wait_ms + 999) / 1_000
    ))
    .retryable(true)
}

impl Attempts {
    /// Waits until no other password for this name is being checked, so that the connections of a pool count as one attempt.
    pub(super) async fn lock_of(&self, user: &str) -> tokio::sync::MutexGuard<'_, ()> {
        self.name_locks[self.hasher.hash_one(normalized(user)) as usize % self.name_locks.len()].lock().await
    }

    /// Begins an attempt, which counts as failed until it succeeds. Returns how long it must wait first.
    ///
    /// # Errors
    /// Unauthenticated, with the time to wait, after too many attempts.
    pub(super) fn begin(&self, user: &str, from: Option<IpAddr>, now_ms: UnixMillis) -> Result<Duration> {
        let mut tries = self.tries.lock();
        if tries.len() >= MAX_ENTRIES {
            tries.retain(|_, tries| now_ms - tries.last_ms < FORGOTTEN_AFTER_MS);
        }
        if tries.len() >= MAX_ENTRIES {
            tries.clear();
        }
        let user = normalized(user);
        let (both, address) = (Key::Both(user.clone(), from), from.map(Key::Address));
        let wait_of = |key: &Key| tries.get(key).map_or(0, |tries| (tries.next_ms - now_ms).max(0));
        let queued = address.as_ref().map_or(0, wait_of);
        let wait = wait_of(&both).max(wait_of(&Key::User(user.clone()))).max(queued - MAX_QUEUED_MS);
        if wait > 0 {
            return Err(too_many(wait));
        }
        // `free` is the number of unthrottled attempts, and `longest` the maximum wait in ms.
        let mut count = |key: Key, free: u32, longest: u64| {
            let known = tries.entry(key).or_default();
            if let Some(over) = known.add(now_ms).checked_sub(free) {
                let backoff = Backoff::new(Duration::from_secs(1), Duration::from_millis(longest));
                known.next_ms = now_ms + backoff.exponential(over).as_millis() as i64;
            }
            known.count
        };
        let is_new_name = count(both, 4, 60_000) == 1;
        count(Key::User(user), 50, 5_000);
        if let Some(known) = address.map(|address| tries.entry(address).or_default()) {
            let names = if is_new_name { known.add(now_ms) } else { known.count };
            if names >= FREE_NAMES {
                known.next_ms = now_ms + queued + PACE_MS;
            }
        }
        Ok(Duration::from_millis(queued.unsigned_abs()))
    }

    /// Records a successful attempt.
    pub(super) fn succeeded(&self, user: &str, from: Option<IpAddr>) {
        let (mut tries, user) = (self.tries.lock(), normalized(user));
        tries.remove(&Key::Both(user.clone(), from));
        tries.remove(&Key::User(user));
        // Failures of other names still count: a client that knows one password may be guessing others.
        if let Some(known) = from.and_then(|from| tries.get_mut(&Key::Address(from))) {
            known.count = known.count.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn address(last: u8) -> Option<IpAddr> {
        Some(IpAddr::from([10, 0, 0, last]))
    }

    #[test]
    fn delay_grows_with_each_failed_sign_in() {
        let attempts = Attempts::default();
        for _ in 0..4 {
            attempts.begin("ada", address(1), 0).unwrap();
        }
        let error = attempts.begin("ada", address(1), 0).unwrap_err().to_string();
        assert!(error.contains("in 1 s"), "{error}");
        attempts.begin("ada", address(1), 1_000).unwrap();
        assert!(attempts.begin("ada", address(1), 2_999).unwrap_err().to_string().contains("in 1 s"));
        attempts.begin("ada", address(1), 3_000).unwrap();
        assert!(attempts.begin("ada", address(1), 3_000).unwrap_err().to_string().contains("in 4 s"));
        // Neither the same user at another address nor other users have to wait.
        attempts.begin("ada", address(2), 3_000).unwrap();
        attempts.begin("bob", address(1), 3_000).unwrap();
    }

    #[test]
    fn guessing_at_many_users_is_paced_by_address() {
        let attempts = Attempts::default();
        let begin = |user: u32, from| attempts.begin(&format!("u{user}"), address(from), 0);
        let waits: Vec<u128> = (0..120).map(|user| begin(user, 1).unwrap().as_millis()).collect();
        assert_eq!([waits[19], waits[20], waits[21], waits[119]], [0, 100, 200, 10_000]);
        begin(120, 1).unwrap_err();
        assert_eq!(begin(120, 2).unwrap(), Duration::ZERO);
    }

    #[test]
    fn a_client_with_a_stale_password_does_not_delay_others_at_its_address() {
        let attempts = Attempts::default();
        for now_ms in (0..3_600_000).step_by(500) {
            let _ = attempts.begin("stale", address(1), now_ms);
            assert_eq!(attempts.begin("ada", address(1), now_ms).unwrap(), Duration::ZERO);
            attempts.succeeded("ada", address(1));
        }
    }

    #[test]
    fn failures_reset_after_success_or_expiry() {
        let attempts = Attempts::default();
        for _ in 0..3 {
            attempts.begin("ada", address(1), 0).unwrap();
        }
        attempts.succeeded("ada", address(1));
        for _ in 0..4 {
            attempts.begin("ada", address(1), 1).unwrap();
        }
        attempts.begin("ada", address(1), 1).unwrap_err();
        for _ in 0..4 {
            attempts.begin("ada", address(1), FORGOTTEN_AFTER_MS + 1).unwrap();
        }
    }

    #[test]
    fn all_spellings_of_a_name_count_together() {
        let attempts = Attempts::default();
        for name in ["ada", "Ada", "aDa", "adA"] {
            attempts.begin(name, address(1), 0).unwrap();
        }
        attempts.begin("ADA", address(1), 0).unwrap_err();
    }
}
