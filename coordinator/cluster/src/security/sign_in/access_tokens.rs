//! Access tokens, which programs present instead of a password, with or without a user name.
//!
//! A token contains its id and a secret of 256 random bits. A plain hash is therefore enough to verify it, and a valid token
//! is never throttled because of other failed attempts.

use std::net::IpAddr;

use chrono::{DateTime, SecondsFormat};
use rand::Rng;
use sha2::{Digest, Sha256};
use stevedore_state::accounts::{self, AccessToken};
use stevedore_state::view::ReadView;
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};

use super::{Caller, Credential, SignIn, enabled, known_user};

/// Makes access tokens recognizable wherever they appear.
const PREFIX: &str = "stevedore_token_";

/// Generates a secret. Returns it with the hash to store.
pub fn new_secret() -> (Secret<String>, String) {
    let mut bytes = [0; 32];
    rand::rng().fill_bytes(&mut bytes);
    let secret = hex::encode(bytes);
    let hash = hash_of(&secret);
    (Secret::new(secret), hash)
}

/// The token string that the user receives.
pub fn text_of(id: u64, secret: &Secret<String>) -> Secret<String> {
    Secret::new(format!("{PREFIX}{id}_{}", secret.expose()))
}

/// Whether a string looks like an access token.
pub(crate) fn is_access_token(text: &str) -> bool {
    text.starts_with(PREFIX)
}

fn hash_of(secret: &str) -> String {
    hex::encode(Sha256::digest(secret))
}

/// Splits a token into its id and its secret.
fn parts_of(text: &str) -> Option<(u64, &str)> {
    let (id, secret) = text.strip_prefix(PREFIX)?.split_once('_')?;
    Some((id.parse().ok()?, secret))
}

fn known_token(view: &dyn ReadView, text: &str) -> Result<Option<AccessToken>> {
    let Some((id, secret)) = parts_of(text) else { return Ok(None) };
    Ok(accounts::access_token(view, id)?.filter(|token| token.hash == hash_of(secret)))
}

/// Rejects a token that has expired, or whose user may not sign in.
pub(super) fn check_usable(view: &dyn ReadView, token: &AccessToken, now_ms: i64) -> Result<()> {
    if token.ends_on_ms <= now_ms {
        let ended = DateTime::from_timestamp_millis(token.ends_on_ms).unwrap_or_default();
        let ended = ended.to_rfc3339_opts(SecondsFormat::Secs, true);
        return Err(Error::unauthenticated(format!(
            "token '{}' of user '{}' expired at {ended}",
            token.name, token.user
        ))
        .hint("sign in with the password and run CREATE TOKEN to get a new one"));
    }
    match accounts::user(view, &token.user)? {
        Some(user) => enabled(&user).map(drop),
        None => Err(Error::unauthenticated(format!("user '{}' no longer exists", token.user))),
    }
}

impl SignIn {
    /// Authenticates an access token, presented alone or as the password for a user name.
    pub(super) async fn of_access_token(
        &self,
        text: &str,
        name: Option<&str>,
        from: Option<IpAddr>,
    ) -> Result<Caller> {
        let mut known = known_token(&*self.replica.local(), text)?;
        if known.is_none() {
            let tried = parts_of(text).map_or_else(|| "a token".to_owned(), |(id, _)| format!("token {id}"));
            self.replica.timer().sleep(self.attempts.begin(&tried, from, self.replica.now_ms())?).await;
            // It may have just been created on another coordinator.
            known = known_token(&*self.replica.read().await?, text)?;
            if known.is_some() {
                self.attempts.succeeded(&tried, from);
            }
        }
        let view = self.replica.local();
        let failed = |error: Error| {
            metrics::counter!("stevedore_failed_sign_ins_total").increment(1);
            tracing::warn!(%error, ?from, "a sign-in failed");
            error
        };
        let Some(token) = known else {
            return Err(failed(
                Error::unauthenticated("this access token was dropped, or was not issued by this cluster")
                    .hint("SHOW TOKENS lists your tokens; CREATE TOKEN creates a new one"),
            ));
        };
        if let Some(name) = name
            && known_user(&*view, name)?.is_none_or(|user| user.name != token.user)
        {
            // The error is logged, so omit the supplied name, which may be a mistyped password.
            let owner = &token.user;
            return Err(failed(
                Error::unauthenticated(format!(
                    "this access token belongs to user '{owner}', not to the specified user"
                ))
                .hint("specify the user who owns the token"),
            ));
        }
        check_usable(&*view, &token, self.replica.now_ms()).map_err(failed)?;
        Ok(Caller::User { name: token.user, session: None, credential: Credential::AccessToken(token.id) })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn token_string_contains_id_and_secret() {
        let (secret, hash) = new_secret();
        let text = text_of(7, &secret);
        assert!(is_access_token(text.expose()) && !format!("{text:?}").contains(secret.expose()));
        let (id, found) = parts_of(text.expose()).unwrap();
        assert_eq!((id, hash_of(found)), (7, hash));
        assert_ne!(new_secret().0.expose(), secret.expose());
        for bad in ["", PREFIX, "stevedore_token_7", "stevedore_token_x_1", "stevedore_token_-1_1", "7_1"] {
            assert_eq!(parts_of(bad), None, "{bad}");
        }
    }
}
