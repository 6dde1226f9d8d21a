//! Password hashing with argon2id. It is deliberately slow and memory-intensive, so only a few hashes run concurrently, and
//! never on the async threads.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use argon2::Argon2;
use argon2::{PasswordHash as Phc, PasswordHasher, PasswordVerifier};
use parking_lot::Mutex;
use rand::Rng;
use sha2::{Digest, Sha256};
use stevedore_state::accounts::{PasswordHash, User};
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};
use tokio::sync::Semaphore;

use super::access_tokens::is_access_token;

/// Hashes computed concurrently; each takes 19 MiB.
const CONCURRENCY: usize = 2;
static HASH_PERMITS: Semaphore = Semaphore::const_new(CONCURRENCY);
/// The allowed length of a password, in bytes.
const LENGTH: std::ops::RangeInclusive<usize> = 8..=1_024;
/// A verified password is not hashed again for this long, because some clients send it with every call.
const REMEMBERED_FOR: Duration = Duration::from_secs(300);
const MAX_REMEMBERED: usize = 10_000;
/// A dummy hash for unknown users, so that timing does not reveal whether a user exists.
const DUMMY_HASH: &str =
    "$argon2id$v=19$m=19456,t=2,p=1$c3RldmVkb3Jlc3RldmVkbw$4Xkm0aYNyQYZyF2DBmMFCYcXBcEzFCIRwiDb2Y5LBgk";

async fn computed<T: Send + 'static>(compute: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let _turn =
        HASH_PERMITS.acquire().await.map_err(|_| Error::internal("password hashing has shut down"))?;
    tokio::task::spawn_blocking(compute)
        .await
        .map_err(|e| Error::internal(format!("hashing a password: {e}")))?
}

/// Hashes a new password.
///
/// # Errors
/// Invalid input if it is too short or too long.
pub async fn hash(password: &Secret<String>) -> Result<PasswordHash> {
    let length = password.expose().len();
    if !LENGTH.contains(&length) {
        return Err(Error::invalid(format!(
            "the password has {length} bytes; {} to {} are allowed",
            LENGTH.start(),
            LENGTH.end()
        )));
    }
    if is_access_token(password.expose()) {
        return Err(
            Error::invalid("the password is an access token").hint("choose a password that is not a token")
        );
    }
    let password = password.clone();
    computed(move || {
        let failed = |e| Error::internal(format!("hashing a password: {e}"));
        let mut salt = [0; 16];
        rand::rng().fill_bytes(&mut salt);
        let hash =
            Argon2::default().hash_password_with_salt(password.expose().as_bytes(), &salt).map_err(failed)?;
        Ok(PasswordHash(hash.to_string()))
    })
    .await
}

/// A cache of recently verified passwords.
pub(super) struct Passwords {
    key: [u8; 32],
    right: Mutex<HashMap<[u8; 32], Instant>>,
}

impl Default for Passwords {
    fn default() -> Self {
        let mut key = [0; 32];
        rand::rng().fill_bytes(&mut key);
        Self { key, right: Mutex::default() }
    }
}

impl Passwords {
    /// The digest under which a verified password is cached. It reveals nothing without this process's key.
    fn trace(&self, user: &User, password: &Secret<String>) -> [u8; 32] {
        let inner = Sha256::new_with_prefix(self.key)
            .chain_update(user.stamp.to_be_bytes())
            .chain_update(password.expose())
            .finalize();
        Sha256::new_with_prefix(self.key).chain_update(inner).finalize().into()
    }

    /// Whether this password was recently verified for the user, and nothing has changed since.
    pub(super) fn was_right(&self, user: &User, password: &Secret<String>) -> bool {
        let trace = self.trace(user, password);
        self.right.lock().get(&trace).is_some_and(|since| since.elapsed() < REMEMBERED_FOR)
    }

    /// Verifies the user's password.
    pub(super) async fn is_right(&self, user: Option<&User>, password: &Secret<String>) -> Result<bool> {
        if password.expose().len() > *LENGTH.end() {
            return Ok(false);
        }
        let hash = user.map_or_else(|| DUMMY_HASH.to_owned(), |user| user.password.0.clone());
        let given = password.clone();
        let is_right = computed(move || {
            let hash = Phc::new(&hash).map_err(|_| Error::internal("the hash of a password is damaged"))?;
            Ok(Argon2::default().verify_password(given.expose().as_bytes(), &hash).is_ok())
        });
        let is_right = is_right.await?;
        if let Some(user) = user.filter(|_| is_right) {
            let mut right = self.right.lock();
            if right.len() >= MAX_REMEMBERED {
                right.retain(|_, since| since.elapsed() < REMEMBERED_FOR);
            }
            if right.len() < MAX_REMEMBERED {
                right.insert(self.trace(user, password), Instant::now());
            }
        }
        Ok(is_right && user.is_some())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn secret(text: &str) -> Secret<String> {
        Secret::new(text.to_owned())
    }

    #[tokio::test]
    async fn verified_password_is_cached_until_the_user_changes() {
        let hash = hash(&secret("correct horse")).await.unwrap();
        assert!(hash.0.starts_with("$argon2id$") && !format!("{hash:?}").contains("argon2"));
        let user = User {
            name: "ada".into(),
            password: hash,
            stamp: 1,
            stage: None,
            roles: Default::default(),
            default_role: None,
            disabled: false,
            created_on_ms: 0,
        };
        let passwords = Passwords::default();
        assert!(!passwords.is_right(Some(&user), &secret("wrong horse")).await.unwrap());
        assert!(!passwords.was_right(&user, &secret("correct horse")));
        assert!(passwords.is_right(Some(&user), &secret("correct horse")).await.unwrap());
        assert!(passwords.was_right(&user, &secret("correct horse")));
        assert!(!passwords.was_right(&User { stamp: 2, ..user }, &secret("correct horse")));
    }

    #[tokio::test]
    async fn unknown_user_is_rejected_and_password_length_is_limited() {
        let passwords = Passwords::default();
        assert!(!passwords.is_right(None, &secret("anything")).await.unwrap());
        let token = secret("stevedore_token_1_0");
        assert!(hash(&token).await.unwrap_err().to_string().contains("is an access token"));
        for bad in ["short".to_owned(), "x".repeat(1 << 20)] {
            assert!(hash(&secret(&bad)).await.unwrap_err().to_string().contains("8 to 1024 are allowed"));
        }
    }
}
