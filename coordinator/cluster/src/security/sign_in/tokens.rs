//! Session tokens. They are encrypted, so they cannot be read or forged without the cluster's key, and every coordinator
//! accepts the others' tokens.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stevedore_state::sealing::SealingKeys;
use stevedore_types::clock::UnixMillis;
use stevedore_types::secret::{Sealed, SealingKey, Secret};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::Credential;
use crate::security::key_ring::KeyRing;

/// How long a token is valid. Clients that pick up renewed tokens stay signed in.
pub const SESSION_LIFE_MS: i64 = 24 * 3_600 * 1_000;
/// Makes session tokens recognizable wherever they appear.
const PREFIX: &str = "stevedore-session-";
const OWNER: &str = "session";

/// The content of a session token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionToken {
    /// Identifies the session. It is not secret.
    pub id: Uuid,
    pub user: String,
    /// The credential that started the session.
    pub(super) credential: Credential,
    /// The stamp that the user, or the access token, had when the session began.
    pub(super) stamp: u64,
    ends_on_ms: UnixMillis,
    /// The token was encrypted with a key that may be retired before the token expires.
    #[serde(skip)]
    is_of_older_key: bool,
}

/// Whether a string looks like a session token.
pub fn is_session_token(text: &str) -> bool {
    text.starts_with(PREFIX)
}

/// Passwords and access tokens set no limit here, because each call checks that they are still valid.
fn latest_end(credential: &Credential) -> UnixMillis {
    credential.issued().map_or(UnixMillis::MAX, |issued| issued.ends_on_ms)
}

/// The expiry time of a token that is issued now.
fn end(credential: &Credential, now_ms: UnixMillis) -> UnixMillis {
    latest_end(credential).min(now_ms + SESSION_LIFE_MS)
}

impl SessionToken {
    pub(super) fn new(user: &str, stamp: u64, credential: Credential, now_ms: UnixMillis) -> Self {
        let (id, user, ends_on_ms) = (Uuid::new_v4(), user.to_owned(), end(&credential, now_ms));
        Self { id, user, credential, stamp, ends_on_ms, is_of_older_key: false }
    }

    /// The same session with a token that is valid for `life_ms` from now, or until its credential expires.
    pub(super) fn with_lifetime(&self, life_ms: i64, now_ms: UnixMillis) -> Self {
        Self { ends_on_ms: end(&self.credential, now_ms).min(now_ms + life_ms), ..self.clone() }
    }

    /// The same session with a token that is valid for as long as its credential, even if it is not used.
    pub(super) fn without_idle_limit(&self) -> Self {
        Self { ends_on_ms: latest_end(&self.credential), ..self.clone() }
    }

    /// Renews the token if half of its lifetime has passed, or the sealing key has changed.
    pub(super) fn renewed(&self, now_ms: UnixMillis) -> Option<Self> {
        let ends_on_ms = end(&self.credential, now_ms).max(self.ends_on_ms);
        let is_half_over = self.ends_on_ms - now_ms < SESSION_LIFE_MS / 2 && ends_on_ms > self.ends_on_ms;
        let is_due = self.is_of_older_key || is_half_over;
        is_due.then(|| Self { ends_on_ms, is_of_older_key: false, ..self.clone() })
    }
}

/// Encrypts and decrypts tokens.
pub(super) struct Tokens(Arc<KeyRing>);

/// Tokens have their own key, which every coordinator derives from the cluster's key.
fn derived(key: &SealingKey) -> SealingKey {
    key.derive_key("tokens of sessions")
}

impl Tokens {
    pub(super) fn new(keys: Arc<KeyRing>) -> Self {
        Self(keys)
    }

    pub(super) fn seal(&self, session: &SessionToken) -> Result<String> {
        let text = serde_json::to_string(session)
            .map_err(|e| Error::internal(format!("a session cannot be encoded: {e}")))?;
        Ok(format!("{PREFIX}{}", derived(&self.0.sealing()).seal(OWNER, &Secret::new(text))?.data))
    }

    /// The keys that may decrypt tokens besides the active one. These are newer keys, to which other coordinators may have
    /// switched already, and the previous key until all of its tokens have expired. `used` comes from the replicated state.
    fn other_keys(
        &self,
        sealing: &SealingKey,
        used: Option<&SealingKeys>,
        now_ms: UnixMillis,
    ) -> Vec<SealingKey> {
        let mut held = self.0.all().into_iter();
        let mut keys: Vec<SealingKey> = held.by_ref().take_while(|key| key.id() != sealing.id()).collect();
        if used.is_none_or(|used| used.key_id != sealing.id() || now_ms - used.since_ms < SESSION_LIFE_MS) {
            keys.extend(held.next());
        }
        keys
    }

    /// Decrypts a token, if this cluster issued it and it has not expired.
    pub(super) fn open(
        &self,
        token: &str,
        used: Option<&SealingKeys>,
        now_ms: UnixMillis,
    ) -> Result<SessionToken> {
        let foreign = || {
            Error::unauthenticated("the token was not issued by this cluster")
                .hint("sign in to get a new one")
        };
        let data = token.strip_prefix(PREFIX).ok_or_else(foreign)?;
        let with = |key: &SealingKey| {
            let key = derived(key);
            key.open(OWNER, &Sealed { key_id: key.id().to_owned(), data: data.to_owned() }).ok()
        };
        let sealing = self.0.sealing();
        let (text, is_of_older_key) = match with(&sealing) {
            Some(text) => (text, false),
            None => {
                let text = self.other_keys(&sealing, used, now_ms).iter().find_map(with);
                (text.ok_or_else(foreign)?, true)
            }
        };
        let session: SessionToken = serde_json::from_str(text.expose()).map_err(|_| foreign())?;
        let session = SessionToken { is_of_older_key, ..session };
        if session.ends_on_ms <= now_ms {
            return Err(Error::unauthenticated("the session token is no longer valid").hint("sign in again"));
        }
        Ok(session)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::Issued;
    use super::*;

    fn key() -> SealingKey {
        SealingKey::from_text(SealingKey::generate_text().expose()).unwrap()
    }

    fn tokens() -> Tokens {
        Tokens::new(KeyRing::new(vec![key()]).unwrap())
    }

    fn session(ends_on_ms: i64) -> SessionToken {
        SessionToken { ends_on_ms, ..SessionToken::new("ada", 3, Credential::Password, 0) }
    }

    #[test]
    fn token_is_accepted_with_the_same_key_until_expiry() {
        // A short name could occur in the random text by chance.
        let user = "administrator";
        let session = SessionToken { ends_on_ms: 10, ..SessionToken::new(user, 3, Credential::Password, 0) };
        let tokens = tokens();
        let token = tokens.seal(&session).unwrap();
        assert!(!token.contains(user));
        assert_eq!(tokens.open(&token, None, 9).unwrap(), session);
        assert!(tokens.open(&token, None, 10).unwrap_err().to_string().contains("is no longer valid"));
    }

    #[test]
    fn a_short_token_ends_before_the_long_one_of_its_session() {
        let (tokens, session) = (tokens(), session(10));
        let [short, long] =
            [100, SESSION_LIFE_MS].map(|life| tokens.seal(&session.with_lifetime(life, 5)).unwrap());
        assert_eq!(tokens.open(&short, None, 104).unwrap().id, tokens.open(&long, None, 105).unwrap().id);
        assert!(tokens.open(&short, None, 105).is_err());
    }

    #[test]
    fn foreign_cut_and_changed_tokens_are_refused_alike() {
        let tokens = tokens();
        let token = tokens.seal(&session(10)).unwrap();
        let foreign = self::tokens().seal(&session(10)).unwrap();
        let mut changed = token.clone();
        let last = if changed.pop() == Some('A') { 'B' } else { 'A' };
        changed.push(last);
        for bad in ["", "x", PREFIX, &token[..token.len() - 4], &changed, &foreign, &"a".repeat(1 << 20)] {
            let error = tokens.open(bad, None, 0).unwrap_err();
            assert!(error.to_string().contains("not issued by this cluster"), "{error}");
        }
    }

    #[test]
    fn sessions_survive_sealing_key_rotation() {
        let (old, new) = (key(), key());
        let keys = KeyRing::new(vec![new.clone(), old]).unwrap();
        let tokens = Tokens::new(keys.clone());
        let session = session(SESSION_LIFE_MS);
        let token = tokens.seal(&session).unwrap();
        assert_eq!(tokens.open(&token, None, 0).unwrap().renewed(0), None);
        keys.take_over(vec![new.id().to_owned()]);
        let renewed = tokens.open(&token, None, 0).unwrap().renewed(0).unwrap();
        let token = tokens.seal(&renewed).unwrap();
        let without_old = Tokens::new(KeyRing::new(vec![new]).unwrap());
        assert_eq!(without_old.open(&token, None, 0).unwrap().id, session.id);
        assert_eq!(tokens.open(&token, None, 0).unwrap().renewed(0), None);
    }

    #[test]
    fn token_is_renewed_in_the_second_half_of_its_lifetime() {
        let session = session(SESSION_LIFE_MS);
        assert_eq!(session.renewed(SESSION_LIFE_MS / 2 - 1), None);
        let renewed = session.renewed(SESSION_LIFE_MS / 2 + 1).unwrap();
        assert_eq!((renewed.id, renewed.ends_on_ms), (session.id, SESSION_LIFE_MS / 2 + 1 + SESSION_LIFE_MS));
        // A session ends when its credential expires.
        let issued = Issued { roles: Default::default(), ends_on_ms: SESSION_LIFE_MS + 5 };
        let limited = SessionToken { credential: Credential::Issuer(issued), ..session };
        let renewed = limited.renewed(SESSION_LIFE_MS - 1).unwrap();
        assert_eq!(renewed.ends_on_ms, SESSION_LIFE_MS + 5);
        assert_eq!(renewed.renewed(SESSION_LIFE_MS), None);
    }

    #[test]
    fn token_without_idle_limit_stays_valid_and_keeps_that_under_a_new_key() {
        let tokens = tokens();
        let token = tokens.seal(&session(10).without_idle_limit()).unwrap();
        let opened = tokens.open(&token, None, 30 * SESSION_LIFE_MS).unwrap();
        assert_eq!(opened.renewed(30 * SESSION_LIFE_MS), None);
        let of_older_key = SessionToken { is_of_older_key: true, ..opened.clone() };
        assert_eq!(of_older_key.renewed(30 * SESSION_LIFE_MS), Some(opened));
    }

    #[test]
    fn previous_key_is_accepted_for_one_token_lifetime() {
        let held = vec![key(), key(), key(), key()];
        let keys = KeyRing::new(held.clone()).unwrap();
        let used = SealingKeys { key_id: held[1].id().to_owned(), since_ms: 5, older: Vec::new() };
        keys.take_over(vec![used.key_id.clone()]);
        let tokens = Tokens::new(keys);
        for (now_ms, expected) in [
            (SESSION_LIFE_MS + 4, [true, true, true, false]),
            (SESSION_LIFE_MS + 5, [true, true, false, false]),
        ] {
            for (key, is_taken) in held.iter().zip(expected) {
                let token =
                    Tokens::new(KeyRing::new(vec![key.clone()]).unwrap()).seal(&session(i64::MAX)).unwrap();
                assert_eq!(tokens.open(&token, Some(&used), now_ms).is_ok(), is_taken, "{now_ms}");
            }
        }
    }
}
