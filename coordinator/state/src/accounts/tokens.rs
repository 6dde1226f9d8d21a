//! Access tokens: what programs show in the place of a user's password. Only the hash of each is here.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, Result};

use super::define::new_stamp;
use super::{Grantee, missing_grantee, user};
use crate::catalog::objects::check_name;
use crate::keys;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};

const DAY_MS: i64 = 24 * 3_600 * 1_000;
/// The longest life of an access token, ms.
pub const MAX_LIFE_MS: i64 = 366 * DAY_MS;
/// Tokens that a user has at a time.
const MAX_PER_USER: usize = 100;
/// One that has expired is listed for so long.
const LISTED_AFTER_MS: i64 = 30 * DAY_MS;

/// An access token of a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessToken {
    /// Its number, which is part of its text: another token of the same name has another one.
    pub id: u64,
    /// Another number after each change that ends the sessions that began with it.
    pub stamp: u64,
    /// Whose it is.
    pub user: String,
    /// The name, one of its kind among those of the user.
    pub name: String,
    /// The SHA-256 of its secret.
    pub hash: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
    /// When it was made.
    pub created_on_ms: UnixMillis,
    /// From when on it is refused.
    pub ends_on_ms: UnixMillis,
}

/// What CREATE TOKEN makes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewToken {
    /// Whose it is to be.
    pub user: String,
    pub name: String,
    /// The SHA-256 of its secret.
    pub hash: String,
    #[serde(default)]
    pub comment: String,
    /// How long it is taken, ms.
    pub lives_ms: i64,
}

/// The access token of this number.
pub fn access_token(view: &dyn ReadView, id: u64) -> Result<Option<AccessToken>> {
    keys::read(view, &keys::access_token(id))
}

/// All access tokens, the oldest first.
pub fn access_tokens(view: &dyn ReadView) -> Result<Vec<AccessToken>> {
    keys::read_all(view, &keys::access_tokens())
}

fn of_user(view: &dyn ReadView, user: &str) -> Result<Vec<AccessToken>> {
    Ok(access_tokens(view)?.into_iter().filter(|token| token.user == user).collect())
}

fn put(writes: &mut WriteSet<'_>, token: &AccessToken) -> Outcome<()> {
    Ok(writes.put(keys::access_token(token.id), token)?)
}

/// One that has expired is in nobody's way.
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

/// A user goes, and all his tokens with him.
pub(super) fn drop_all(writes: &mut WriteSet<'_>, of: &str) -> Outcome<()> {
    for token in of_user(writes.view(), of)? {
        writes.delete(keys::access_token(token.id));
    }
    Ok(())
}

/// Ends the sessions that began with tokens; the tokens go on.
pub(super) fn end_sessions(writes: &mut WriteSet<'_>) -> Outcome<()> {
    for mut token in access_tokens(writes.view())? {
        token.stamp = new_stamp(writes)?;
        put(writes, &token)?;
    }
    Ok(())
}
