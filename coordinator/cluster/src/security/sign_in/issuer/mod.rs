//! Single sign-on with tokens from an issuer that the operator trusts (OpenID Connect).
//!
//! Takes a signed token (JWT), sent as a bearer token or instead of a password. Returns the user that it names, and the roles
//! that its groups map to. These are ordinary cluster users, which an administrator has created without a password, so their
//! objects, tasks and grants work like any other user's. Roles from the issuer last as long as the token, or the session that
//! began with it.

mod claims;
mod keys;
mod source;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stevedore_state::accounts;
use stevedore_types::clock::UnixMillis;
use stevedore_types::quote::literal;
use stevedore_types::{Error, ErrorKind, Result};

use self::claims::{Claims, TokenError};
use self::keys::Keys;
use self::source::KeySource;
use super::{Caller, Credential, SignIn, enabled};
use crate::config::IssuerConfig;

/// What an issuer has asserted about a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    /// The roles that the user's groups map to.
    pub(super) roles: BTreeSet<String>,
    /// When the assertion expires.
    pub(super) ends_on_ms: UnixMillis,
}

/// The trusted issuer, and the means to verify its tokens.
pub struct Issuer {
    config: IssuerConfig,
    keys: Arc<Keys>,
}

impl Issuer {
    /// Reads the files that the configuration names. The issuer itself is not contacted until the first token arrives.
    ///
    /// # Errors
    /// Invalid input; not found.
    pub fn new(config: IssuerConfig) -> Result<Self> {
        let keys = Keys::new(KeySource::new(&config)?);
        Ok(Self { config, keys })
    }

    /// Verifies a token, and returns its claims.
    async fn check(&self, token: &str, now_ms: UnixMillis) -> std::result::Result<Claims, TokenError> {
        let header = claims::header(token, &self.config)?;
        let keys = self.keys.of(&header, now_ms).await?;
        match claims::signed(token, &header, &keys, &self.config) {
            // The issuer may have a new key under the same id, or without one.
            Err(refusal) if !refusal.is_genuine => {
                let keys = self.keys.fetched_again(&header, now_ms).await;
                claims::signed(token, &header, &keys, &self.config)
            }
            checked => checked,
        }
    }
}

/// Whether a string looks like a JWT: three parts, the first of which is a JSON object in base64.
pub(super) fn is_token(text: &str) -> bool {
    text.starts_with("ey") && text.bytes().filter(|byte| *byte == b'.').count() == 2
}

impl SignIn {
    /// Authenticates the user that a token names. `named` is the user name that the call sent with it.
    pub(super) async fn of_issuer(
        &self,
        token: &str,
        named: Option<&str>,
        from: Option<IpAddr>,
    ) -> Result<Caller> {
        let Some(issuer) = &self.issuer else {
            return Err(Error::unauthenticated(
                "the token is from an external issuer, but this coordinator has no trusted issuer",
            )
            .hint("the operator can set one in the [issuer] section of the coordinator's configuration"));
        };
        let now_ms = self.replica.now_ms();
        match issuer.check(token, now_ms).await {
            Ok(claims) => self.user_of(claims, named),
            Err(TokenError { error, is_genuine }) => {
                if error.kind() == ErrorKind::Unauthenticated {
                    metrics::counter!("stevedore_failed_sign_ins_total").increment(1);
                    let user = claims::claimed_user(token, &issuer.config);
                    tracing::warn!(user = %user.escape_debug(), ?from, %error, "a token was rejected");
                    if !is_genuine {
                        // User names cannot contain a colon, so these attempts are counted separately from password guesses.
                        let pause = self.attempts.begin(&format!("token:{user}"), from, now_ms)?;
                        self.replica.timer().sleep(pause).await;
                    }
                }
                Err(error)
            }
        }
    }

    fn user_of(&self, Claims { user: name, issued }: Claims, named: Option<&str>) -> Result<Caller> {
        let shown: String = name.chars().take(100).collect();
        if named.is_some_and(|named| named.to_lowercase() != name.to_lowercase()) {
            return Err(Error::unauthenticated(format!(
                "the token belongs to user '{shown}', not to the specified user"
            ))
            .hint("sign in with the user name in the token"));
        }
        let quoted = literal(&shown);
        match accounts::user(&*self.replica.local(), &name)? {
            None => Err(Error::unauthenticated(format!("user '{shown}' of the issuer does not exist here"))
                .hint(format!("an administrator can change that: CREATE USER {quoted} IDENTIFIED WITH jwt"))),
            Some(user) if !user.password.is_none() => Err(Error::unauthenticated(format!(
                "user '{shown}' signs in with a password, not with a token"
            ))
            .hint(format!("an administrator can change that: ALTER USER {quoted} IDENTIFIED WITH jwt"))),
            Some(user) => Ok(Caller::User {
                name: enabled(&user)?.name,
                session: None,
                credential: Credential::Issuer(issued),
            }),
        }
    }
}
