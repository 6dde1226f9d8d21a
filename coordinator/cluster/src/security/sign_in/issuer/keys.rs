//! A cache of the issuer's keys. Cached keys are used while the issuer is unreachable. They are fetched again when they are
//! old, or when a token names an unknown key.

use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::{DecodingKey, Header};
use parking_lot::Mutex;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, Result};

use super::source::{KeySource, PublicKey};

/// Keys are fetched again at this age, because the issuer may have withdrawn one.
const OLD_AFTER_MS: i64 = 3_600_000;
/// The pause between fetches. It doubles whenever a fetch finds nothing new, since anyone can name a key that does not exist.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), MAX_PAUSE);
const MAX_PAUSE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
struct Known {
    keys: Vec<PublicKey>,
    fetched_ms: UnixMillis,
    tried_ms: UnixMillis,
    pause: Duration,
    /// Whether the last fetch has failed.
    is_unreachable: bool,
}

#[derive(Debug)]
pub(super) struct Keys {
    source: KeySource,
    known: Mutex<Known>,
    /// Held during a fetch.
    fetching: tokio::sync::Mutex<()>,
}

impl Keys {
    pub(super) fn new(source: KeySource) -> Arc<Self> {
        Arc::new(Self { source, known: Mutex::default(), fetching: tokio::sync::Mutex::default() })
    }

    fn fitting(&self, header: &Header) -> Vec<DecodingKey> {
        let known = self.known.lock();
        known.keys.iter().filter(|key| key.fits(header)).map(|key| key.key.clone()).collect()
    }

    /// The keys that may have signed a token with this header; at least one.
    ///
    /// # Errors
    /// Unauthenticated if the issuer has no such key; unavailable if it cannot be reached.
    pub(super) async fn of(
        self: &Arc<Self>,
        header: &Header,
        now_ms: UnixMillis,
    ) -> Result<Vec<DecodingKey>> {
        self.refresh_if_old(now_ms).await;
        let found = self.fitting(header);
        if !found.is_empty() {
            return Ok(found);
        }
        let turn = self.fetching.lock().await;
        // Another call may have fetched them while this one waited.
        if self.fitting(header).is_empty() {
            self.fetch(now_ms).await;
        }
        drop(turn);
        let found = self.fitting(header);
        match self.known.lock().is_unreachable {
            _ if !found.is_empty() => Ok(found),
            true => {
                Err(Error::unavailable("the token cannot be checked: the issuer's keys cannot be fetched")
                    .hint("the coordinator's log has the details"))
            }
            false => {
                Err(Error::unauthenticated("the token is signed with a key that the issuer does not have"))
            }
        }
    }

    /// Returns the matching keys after a new fetch. The fetch is skipped if there was one very recently.
    pub(super) async fn fetched_again(&self, header: &Header, now_ms: UnixMillis) -> Vec<DecodingKey> {
        let _turn = self.fetching.lock().await;
        self.fetch(now_ms).await;
        self.fitting(header)
    }

    /// Refreshes old keys before they are used. The caller does not wait if the issuer was recently unreachable.
    async fn refresh_if_old(self: &Arc<Self>, now_ms: UnixMillis) {
        let was_just_away = {
            let known = self.known.lock();
            if known.keys.is_empty() || now_ms - known.fetched_ms < OLD_AFTER_MS {
                return;
            }
            known.is_unreachable && now_ms - known.tried_ms < 2 * MAX_PAUSE.as_millis() as i64
        };
        let keys = self.clone();
        // Runs in a separate task, so that it continues if the caller is cancelled.
        let fetching = tokio::spawn(async move {
            let seen_ms = keys.known.lock().tried_ms;
            let _turn = keys.fetching.lock().await;
            let is_tried_since = keys.known.lock().tried_ms != seen_ms;
            if !is_tried_since {
                keys.fetch(now_ms).await;
            }
        });
        if !was_just_away {
            let _ = fetching.await;
        }
    }

    /// Fetches the keys, unless that was done very recently.
    async fn fetch(&self, now_ms: UnixMillis) {
        {
            let mut known = self.known.lock();
            // A clock that was set back does not block the fetch.
            if (0..known.pause.as_millis() as i64).contains(&(now_ms - known.tried_ms)) {
                return;
            }
            known.tried_ms = now_ms;
        }
        let fetched = self.source.keys().await;
        let mut known = self.known.lock();
        known.pause = BACKOFF.after(known.pause);
        known.is_unreachable = fetched.is_err();
        match fetched {
            Ok(keys) => {
                if keys.iter().any(|key| known.keys.iter().all(|old| old.id != key.id)) {
                    known.pause = BACKOFF.exponential(0);
                }
                known.keys = keys;
                known.fetched_ms = now_ms;
            }
            Err(error) => {
                tracing::warn!(%error, known = known.keys.len(), "the issuer's keys cannot be fetched");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use jsonwebtoken::Algorithm;
    use stevedore_types::ErrorKind;

    use super::*;

    fn header(key: &str) -> Header {
        Header { kid: Some(key.to_owned()), ..Header::new(Algorithm::ES256) }
    }

    struct File(tempfile::NamedTempFile);

    impl File {
        fn write(&self, keys: &[&str]) {
            let key = |id: &&str| format!(r#"{{"kty":"EC","crv":"P-256","x":"AA","y":"AA","kid":"{id}"}}"#);
            let keys: Vec<_> = keys.iter().map(key).collect();
            std::fs::write(self.0.path(), format!(r#"{{"keys":[{}]}}"#, keys.join(","))).unwrap();
        }
    }

    fn keys(known: &[&str]) -> (File, Arc<Keys>) {
        let file = File(tempfile::NamedTempFile::new().unwrap());
        file.write(known);
        let keys = Keys::new(KeySource::File(file.0.path().to_owned()));
        (file, keys)
    }

    #[tokio::test]
    async fn fetches_for_unknown_keys_are_rate_limited() {
        let (file, keys) = keys(&["a"]);
        assert_eq!(keys.of(&header("a"), 0).await.unwrap().len(), 1);
        file.write(&["a", "b"]);
        let unknown = keys.of(&header("b"), 999).await.unwrap_err();
        assert_eq!(unknown.kind(), ErrorKind::Unauthenticated);
        assert_eq!(keys.of(&header("b"), 1_000).await.unwrap().len(), 1);
        // Unknown key ids make the pauses longer.
        file.write(&["a", "b", "c"]);
        for (now_ms, is_found) in [(1_999, false), (2_000, true)] {
            assert_eq!(keys.of(&header("c"), now_ms).await.is_ok(), is_found, "{now_ms}");
        }
        assert!(keys.of(&header("d"), 3_000).await.is_err());
        file.write(&["d"]);
        for (now_ms, is_found) in [(4_999, false), (5_000, true)] {
            assert_eq!(keys.of(&header("d"), now_ms).await.is_ok(), is_found, "{now_ms}");
        }
        assert!(keys.of(&header("a"), 5_000).await.is_err());
    }

    #[tokio::test]
    async fn a_wrong_signature_has_the_keys_fetched_again_after_the_pause() {
        let (file, keys) = keys(&["a"]);
        keys.of(&header("a"), 0).await.unwrap();
        file.write(&["b"]);
        assert_eq!(keys.fetched_again(&header("a"), 999).await.len(), 1);
        assert!(keys.fetched_again(&header("a"), 1_000).await.is_empty());
    }

    #[tokio::test]
    async fn cached_keys_survive_issuer_outage_and_withdrawn_keys_are_dropped() {
        let (file, keys) = keys(&["a"]);
        keys.of(&header("a"), 0).await.unwrap();
        std::fs::write(file.0.path(), "no keys").unwrap();
        let unknown = keys.of(&header("b"), 2_000).await.unwrap_err();
        assert_eq!(unknown.kind(), ErrorKind::Unavailable);
        keys.of(&header("a"), OLD_AFTER_MS).await.unwrap();
        file.write(&["b"]);
        // A withdrawn key is not accepted even once, however long the cache was idle.
        let withdrawn = keys.of(&header("a"), 2 * OLD_AFTER_MS).await.unwrap_err();
        assert_eq!(withdrawn.kind(), ErrorKind::Unauthenticated);
    }
}
