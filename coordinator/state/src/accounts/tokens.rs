//! Access tokens, which programs present instead of a user's password. Only their hashes are stored.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::{DAY_MS, UnixMillis};
use stevedore_types::{Error, Result};

use super::define::new_stamp;
use super::{Grantee, missing_grantee, user};
use crate::catalog::objects::check_name;
use crate::keys;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};

/// Maximum lifetime of an access token, in milliseconds.
pub(crate) const MAX_LIFE_MS: i64 = 366 * DAY_MS;
/// Maximum number of unexpired tokens per user.
const MAX_PER_USER: usize = 100;
/// How long an expired token is still listed.
const LISTED_AFTER_MS: i64 = 30 * DAY_MS;

/// An access token of a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessToken {
    /// Part of the token string. A later token of the same name has a different id.
    pub id: u64,
    /// Changes whenever the sessions started with this token must end.
    pub stamp: u64,
    /// The token's owner.
    pub user: String,
    /// Unique among the user's tokens.
    pub name: String,
    /// The SHA-256 of its secret.
    pub hash: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
    pub created_on_ms: UnixMillis,
    /// When the token expires.
    pub ends_on_ms: UnixMillis,
}

/// The arguments of CREATE TOKEN.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewToken {
    /// The token's owner.
    pub user: String,
    pub name: String,
    /// The SHA-256 of its secret.
    pub hash: String,
    #[serde(default)]
    pub comment: String,
    /// The lifetime in milliseconds.
    pub lives_ms: i64,
}

pub fn access_token(view: &dyn ReadView, id: u64) -> Result<Option<AccessToken>> {
    keys::read(view, &keys::access_token(id))
}

/// All access tokens, oldest first.
pub fn access_tokens(view: &dyn ReadView) -> Result<Vec<AccessToken>> {
    keys::read_all(view, &keys::access_tokens())
}

fn of_user(view: &dyn ReadView, user: &str) -> Result<Vec<AccessToken>> {
    Ok(access_tokens(view)?.into_iter().filter(|token| token.user == user).collect())
}

fn put(writes: &mut WriteSet<'_>, token: &AccessToken) -> Outcome<()> {
    Ok(writes.put(keys::access_token(token.id), token)?)
}

/// Creates a token. Expired tokens neither block a name nor count towards the limit.
pub(super) fn create(
    writes: &mut WriteSet<'_>,
    new: &NewToken,
    if_not_exists: bool,
    or_replace: bool,
) -> Outcome<CommandResult> {
    let NewToken { user: of, name, hash, comment, lives_ms } = new;
    check_name("token", name)?;
    if user(writes.view(), of)?.is_none() {
        return refuse(missing_grantee(&Grantee::User(of.clone())));
    }
    if !(1..=MAX_LIFE_MS).contains(lives_ms) {
        return refuse(Error::invalid(format!("a token lives {} days at most", MAX_LIFE_MS / DAY_MS)));
    }
    let now_ms = writes.now_ms;
    let mut live = 0;
    for token in of_user(writes.view(), of)? {
        let is_live = token.ends_on_ms > now_ms;
        if token.name == *name {
            if is_live && if_not_exists {
                return Ok(CommandResult::Created { id: token.id, created: false });
            }
            if is_live && !or_replace {
                let error = Error::already_exists(format!("token '{name}' of user '{of}' exists already"));
                return refuse(
                    error.about(name).hint("CREATE OR REPLACE TOKEN ends it and makes another one"),
                );
            }
            writes.delete(keys::access_token(token.id));
        } else if is_live {
            live += 1;
        } else if token.ends_on_ms + LISTED_AFTER_MS <= now_ms {
            writes.delete(keys::access_token(token.id));
        }
    }
    if live >= MAX_PER_USER {
        return refuse(
            Error::exhausted(format!("user '{of}' has {live} tokens, and there may be no more"))
                .about(name)
                .hint("SHOW TOKENS lists them; DROP TOKEN ends those that nobody uses"),
        );
    }
    let id = new_stamp(writes)?;
    let token = AccessToken {
        id,
        stamp: id,
        user: of.clone(),
        name: name.clone(),
        hash: hash.clone(),
        comment: comment.clone(),
        created_on_ms: now_ms,
        ends_on_ms: now_ms + lives_ms,
    };
    put(writes, &token)?;
    Ok(CommandResult::Created { id, created: true })
}

pub(super) fn drop(
    writes: &mut WriteSet<'_>,
    of: &str,
    name: &str,
    if_exists: bool,
) -> Outcome<CommandResult> {
    let found = of_user(writes.view(), of)?.into_iter().find(|token| token.name == name);
    match found {
        Some(token) => writes.delete(keys::access_token(token.id)),
        None if if_exists => return Ok(CommandResult::Dropped { existed: false }),
        None => {
            let error = Error::not_found(format!("token '{name}' of user '{of}' does not exist"));
            return refuse(error.about(name).hint("SHOW TOKENS lists them"));
        }
    }
    Ok(CommandResult::Dropped { existed: true })
}

/// Deletes all tokens of a user who is being dropped.
pub(super) fn drop_all(writes: &mut WriteSet<'_>, of: &str) -> Outcome<()> {
    for token in of_user(writes.view(), of)? {
        writes.delete(keys::access_token(token.id));
    }
    Ok(())
}

/// Ends all sessions that were started with tokens. The tokens stay valid.
pub(super) fn end_sessions(writes: &mut WriteSet<'_>) -> Outcome<()> {
    for mut token in access_tokens(writes.view())? {
        token.stamp = new_stamp(writes)?;
        put(writes, &token)?;
    }
    Ok(())
}
