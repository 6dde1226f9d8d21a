//! Single sign-on: users who show a token of an issuer that the operator trusts (OpenID Connect).
//!
//! Comes in: a signed token (JWT), as bearer or in place of a password. Goes out: the user whom it names, and the roles that
//! its groups stand for. Users are those of the cluster: an administrator has created them without a password. So what
//! they own, their tasks and their grants are like those of anybody else; roles of the issuer last as long as the token,
//! or the session that began with it.

mod claims;
mod keys;
mod signatures;
mod source;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stevedore_state::accounts;
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, ErrorKind, Result};

use self::claims::{Claims, TokenError};
use self::keys::Keys;
use self::source::KeySource;
use super::{Caller, Credential, SignIn, enabled};
use crate::config::IssuerConfig;

/// What an issuer has said of a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    /// Roles that his groups stand for.
    pub(super) roles: BTreeSet<String>,
    /// When it holds no more.
    pub(super) ends_on_ms: UnixMillis,
}

/// Whose tokens are taken, and how they are checked.
pub struct Issuer {
    config: IssuerConfig,
    keys: Arc<Keys>,
}

impl Issuer {
    /// Reads the files that the configuration names. The issuer itself is asked when the first token comes.
    ///
    /// # Errors
    /// Invalid input; not found.
    pub fn new(config: IssuerConfig) -> Result<Self> {
        signatures::install();
        let keys = Keys::new(KeySource::new(&config)?);
        Ok(Self { config, keys })
    }

    /// What a token says, if it is a good one.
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

/// Whether a text is made as tokens of issuers are: three parts, of which the first is a JSON object in base64.
pub(super) fn is_token(text: &str) -> bool {
    text.starts_with("ey") && text.bytes().filter(|byte| *byte == b'.').count() == 2
}

impl SignIn {
    /// The user whom a token names. `named` is whom the call names beside it.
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
                        // No user's name has a colon: whoever guesses at a user's password is counted apart.
                        tokio::time::sleep(self.attempts.begin(&format!("token:{user}"), from, now_ms)?)
                            .await;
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
        let quoted = shown.replace('\'', "''");
        match accounts::user(&*self.replica.local(), &name)? {
            None => Err(Error::unauthenticated(format!("user '{shown}' of the issuer does not exist here"))
                .hint(format!(
                    "an administrator can change that: CREATE USER '{quoted}' IDENTIFIED WITH jwt"
                ))),
            Some(user) if !user.password.is_none() => Err(Error::unauthenticated(format!(
                "user '{shown}' signs in with a password, not with a token"
            ))
            .hint(format!("an administrator can change that: ALTER USER '{quoted}' IDENTIFIED WITH jwt"))),
            Some(user) => Ok(Caller::User {
                name: enabled(&user)?.name,
                session: None,
                credential: Credential::Issuer(issued),
            }),
        }
    }
}
