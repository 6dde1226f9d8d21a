//! Authentication: passwords, session tokens, tokens from an issuer, and throttling of guesses.
//!
//! Takes a call's `authorization` header and its source address. Returns the [`Caller`], or the reason for rejecting the call.
//! Users are stored in the replicated state. Session tokens are encrypted and self-contained, so every coordinator accepts
//! the others' tokens. Authentication may use slightly stale state: the code that executes a request checks its permissions
//! again on the latest state.

pub mod access_tokens;
mod attempts;
pub mod first_user;
mod issuer;
pub mod passwords;
mod tokens;

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde::{Deserialize, Serialize};
use stevedore_state::accounts::{self, AccountCommand, Identity, Principal, User};
use stevedore_state::command::Command;
use stevedore_state::sealing::sealing_keys;
use stevedore_state::view::ReadView;
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};

use self::access_tokens::is_access_token;
use self::attempts::Attempts;
pub use self::issuer::{Issued, Issuer};
use self::passwords::Passwords;
use self::tokens::Tokens;
pub use self::tokens::{SESSION_LIFE_MS, SessionToken, is_session_token};
use crate::replica::Replica;
use crate::security::key_ring::KeyRing;

/// Go drivers omit the padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The credential with which a user signed in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Credential {
    Password,
    /// The access token with this id.
    AccessToken(u64),
    /// A token from the issuer, with what it asserts about the user.
    Issuer(Issued),
}

impl Credential {
    fn issued(&self) -> Option<&Issued> {
        match self {
            Self::Issuer(issued) => Some(issued),
            Self::Password | Self::AccessToken(_) => None,
        }
    }
}

/// The identity behind a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// The cluster has no accounts: every caller has full access, under the name that they claim.
    Anybody,
    /// A user who has signed in.
    User {
        name: String,
        /// The session whose token the call presented; `None` if it presented the password.
        session: Option<SessionToken>,
        credential: Credential,
    },
}

impl Caller {
    /// The identity that the call acts as, with the user's default roles.
    pub fn who(&self) -> Identity {
        match self {
            Self::User { name, credential, .. } => Identity {
                principal: Principal::User(name.clone()),
                by_token: matches!(credential, Credential::AccessToken(_)),
                of_session: credential.issued().map(|issued| issued.roles.clone()).unwrap_or_default(),
                ..Identity::default()
            },
            Self::Anybody => Identity::default(),
        }
    }

    /// The user's name, if the cluster has accounts.
    pub fn user(&self) -> Option<&str> {
        match self {
            Self::User { name, .. } => Some(name),
            Self::Anybody => None,
        }
    }
}

/// Authenticates callers.
pub struct SignIn {
    replica: Replica,
    tokens: Tokens,
    passwords: Passwords,
    attempts: Attempts,
    /// The external issuer whose tokens are accepted in addition to the cluster's own.
    issuer: Option<Issuer>,
    /// Reject all callers until a user exists.
    waits_for_users: bool,
}

impl SignIn {
    /// Set `waits_for_users` if the first user is about to be created, so that no caller is admitted before that.
    pub fn new(
        replica: Replica,
        keys: Arc<KeyRing>,
        issuer: Option<Issuer>,
        waits_for_users: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            replica,
            tokens: Tokens::new(keys),
            passwords: Passwords::default(),
            attempts: Attempts::default(),
            issuer,
            waits_for_users,
        })
    }

    /// Authenticates a call by its `authorization` header.
    ///
    /// # Errors
    /// Unauthenticated, with the reason; unavailable while there is no user yet.
    pub async fn caller(&self, authorization: Option<&str>, from: Option<IpAddr>) -> Result<Caller> {
        let shown = authorization.and_then(|header| header.trim().split_once(' '));
        let shown = shown.map(|(scheme, rest)| (scheme.to_ascii_lowercase(), rest.trim()));
        let view = self.replica.local();
        if !accounts::has_users(&*view)? {
            return match self.waits_for_users {
                false => Ok(Caller::Anybody),
                true => Err(Error::unavailable("the cluster's first administrator is being created")),
            };
        }
        // Without an account, the CLI sends a random session id as its bearer token.
        match shown.filter(|(scheme, token)| scheme != "bearer" || uuid::Uuid::try_parse(token).is_err()) {
            None => Err(Error::unauthenticated(
                "this cluster requires authentication, and no credentials were provided",
            )
            .hint("provide a user name and password; on the command line, use --user")),
            Some((scheme, token)) if scheme == "bearer" && is_access_token(token) => {
                drop(view);
                self.of_access_token(token, None, from).await
            }
            Some((scheme, token)) if scheme == "bearer" && issuer::is_token(token) => {
                drop(view);
                self.of_issuer(token, None, from).await
            }
            Some((scheme, token)) if scheme == "bearer" => self.of_token(&*view, token),
            Some((scheme, basic)) if scheme == "basic" => {
                drop(view);
                self.of_password(basic, from).await
            }
            Some(_) => Err(Error::unauthenticated("the authorization header is neither Basic nor Bearer")),
        }
    }

    fn of_token(&self, view: &dyn ReadView, token: &str) -> Result<Caller> {
        let now_ms = self.replica.now_ms();
        let session = self.tokens.open(token, sealing_keys(view)?.as_ref(), now_ms)?;
        let stamp = match session.credential {
            // Such a session survives a password change.
            Credential::AccessToken(id) => {
                let token = accounts::access_token(view, id)?.ok_or_else(|| {
                    Error::unauthenticated("the access token that started this session was dropped")
                })?;
                access_tokens::check_usable(view, &token, now_ms)?;
                Some(token.stamp)
            }
            Credential::Password | Credential::Issuer(_) => {
                accounts::user(view, &session.user)?.filter(|user| !user.disabled).map(|user| user.stamp)
            }
        };
        if stamp != Some(session.stamp) {
            return Err(Error::unauthenticated(format!(
                "user '{}' was changed after this session began: the session token is no longer valid",
                session.user
            ))
            .hint("sign in again"));
        }
        if accounts::is_closed(view, session.id)? {
            return Err(Error::unauthenticated("the session of this token was closed").hint("sign in again"));
        }
        let credential = session.credential.clone();
        Ok(Caller::User { name: session.user.clone(), session: Some(session), credential })
    }

    async fn of_password(&self, basic: &str, from: Option<IpAddr>) -> Result<Caller> {
        let given = basic_text(basic);
        let given = given.as_deref().and_then(|text| text.split_once(':'));
        let Some((name, password)) = given else {
            return Err(Error::unauthenticated(
                "the authorization header does not contain a user name and password",
            ));
        };
        if is_access_token(password) {
            return self.of_access_token(password, Some(name), from).await;
        }
        if self.issuer.is_some() && issuer::is_token(password) {
            return self.of_issuer(password, Some(name), from).await;
        }
        let user = self.check(name, &Secret::new(password.to_owned()), from).await?;
        Ok(Caller::User { name: user.name, session: None, credential: Credential::Password })
    }

    /// Verifies a name and password, and returns the user.
    async fn check(&self, name: &str, password: &Secret<String>, from: Option<IpAddr>) -> Result<User> {
        let user = known_user(&*self.replica.local(), name)?.filter(|user| !user.password.is_none());
        // A recently verified password is not throttled by other clients' guesses.
        let remembered = || user.as_ref().filter(|user| self.passwords.was_right(user, password));
        if let Some(user) = remembered() {
            return enabled(user);
        }
        let _turn = self.attempts.lock_of(name).await;
        if let Some(user) = remembered() {
            return enabled(user);
        }
        self.replica.timer().sleep(self.attempts.begin(name, from, self.replica.now_ms())?).await;
        let is_right = self.passwords.is_right(user.as_ref(), password).await?;
        match user.as_ref().filter(|_| is_right) {
            Some(user) => {
                self.attempts.succeeded(name, from);
                enabled(user)
            }
            None => {
                metrics::counter!("stevedore_failed_sign_ins_total").increment(1);
                // An unknown name may be a password that was typed into the wrong field.
                let known = user.as_ref().map(|user| user.name.as_str());
                tracing::warn!(user = known, ?from, "a sign-in failed");
                Err(Error::unauthenticated(format!(
                    "authentication failed for user '{}': wrong user name or password",
                    name.chars().take(100).collect::<String>()
                )))
            }
        }
    }

    /// Issues a token for a new session of a signed-in user. The session ends when its credential does.
    ///
    /// # Errors
    /// Unauthenticated if the user or the access token was dropped in the meantime.
    pub async fn begin_session(&self, name: &str, credential: Credential) -> Result<String> {
        self.tokens.seal(&self.new_session(name, credential).await?)
    }

    /// Issues a session token that is valid for at most `life_ms` from now.
    ///
    /// # Errors
    /// Internal if the cipher fails.
    pub fn token_lasting(&self, session: &SessionToken, life_ms: i64) -> Result<String> {
        self.tokens.seal(&session.with_lifetime(life_ms, self.replica.now_ms()))
    }

    /// Issues a session token for a client that discards its credential for it, and so cannot sign in again.
    ///
    /// # Errors
    /// Internal if the cipher fails.
    pub fn token_replacing_credential(&self, session: &SessionToken) -> Result<String> {
        self.tokens.seal(&session.without_idle_limit())
    }

    /// Creates a session, without encrypting its token yet.
    ///
    /// # Errors
    /// As [`SignIn::begin_session`].
    pub async fn new_session(&self, name: &str, credential: Credential) -> Result<SessionToken> {
        let view = self.replica.read().await?;
        let stamp = match credential {
            Credential::AccessToken(id) => accounts::access_token(&*view, id)?.map(|token| token.stamp),
            Credential::Password | Credential::Issuer(_) => {
                accounts::user(&*view, name)?.map(|user| user.stamp)
            }
        };
        let stamp = stamp.ok_or_else(|| {
            Error::unauthenticated(format!("user '{name}' or the token was dropped a moment ago"))
        })?;
        Ok(SessionToken::new(name, stamp, credential, self.replica.now_ms()))
    }

    /// A fresh token for the same session, once half of its lifetime has passed. Drivers pick it up from the response to any
    /// call.
    pub fn renewed(&self, session: &SessionToken) -> Option<String> {
        let renewed = session.renewed(self.replica.now_ms())?;
        self.tokens.seal(&renewed).ok()
    }

    /// Ends a session, on all coordinators.
    ///
    /// # Errors
    /// Unavailable; outcome unknown.
    pub async fn close(&self, session: &SessionToken) -> Result<()> {
        let ends_on_ms = self.replica.now_ms() + SESSION_LIFE_MS;
        let command = AccountCommand::CloseSession { session: session.id, ends_on_ms };
        self.replica.propose(Command::Account(command)).await.map(drop)
    }
}

/// Decodes the `user:password` of basic authentication.
pub fn basic_text(shown: &str) -> Option<String> {
    BASE64.decode(shown.trim()).ok().and_then(|text| String::from_utf8(text).ok())
}

fn enabled(user: &User) -> Result<User> {
    if user.disabled {
        return Err(Error::unauthenticated(format!("user '{}' is disabled", user.name)));
    }
    Ok(user.clone())
}

/// Looks up a user by a typed name: exactly, or in lower case, which is how unquoted names are stored.
pub fn known_user(view: &dyn ReadView, name: &str) -> Result<Option<User>> {
    match accounts::user(view, name)? {
        Some(user) => Ok(Some(user)),
        None => accounts::user(view, &name.to_lowercase()),
    }
}
