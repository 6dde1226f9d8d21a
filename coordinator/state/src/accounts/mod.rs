//! Accounts: users, roles, and what they may do to which object.
//!
//! Owns: who there is, which roles have which others, grants and the ownership of objects, and the one answer to «may
//! this one do that to this object» ([`Rights::may`]). Grants and ownership name objects by their ids: a table that is
//! dropped and created again is another one, and one that comes back by UNDROP has the grants that it had.
//!
//! As long as there is no user, everything is open. The first one is an administrator, and the last administrator stays:
//! both are checked after each command, so that no order of them locks everybody out. Passwords are here as hashes only.
//! Must never know what a statement needs: that is the engine's to say.

mod command;
mod define;
mod grants;
mod object;
mod read;
mod rights;
mod seen;
mod tokens;

use std::collections::BTreeSet;
use std::fmt;

pub(crate) use command::run;
pub use command::{AccountCommand, UserChange};
pub(crate) use define::end_all_sessions;
pub(crate) use grants::own;
pub use object::{Kind, Object};
pub use read::*;
pub use rights::{ActiveRoles, Identity, Principal, Rights};
pub use seen::{Seen, whole};
use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::privilege::Privilege;
pub use tokens::{AccessToken, MAX_LIFE_MS, NewToken, access_token, access_tokens};

pub use crate::compat::in_accounts::*;

/// The role that may do everything.
pub const ACCOUNT_ADMIN: &str = "account_admin";
/// The role that everybody has.
pub const PUBLIC: &str = "public";
/// The roles that nobody made and nobody drops.
pub const BUILT_IN_ROLES: [&str; 2] = [ACCOUNT_ADMIN, PUBLIC];

/// The hash of a password, as its algorithm writes it. Its Debug form hides it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PasswordHash(pub String);

impl PasswordHash {
    /// That of a user who has no password, and signs in with tokens of the issuer that the operator trusts.
    pub const NONE: Self = Self(String::new());

    /// Whether there is no password.
    pub fn is_none(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(stevedore_types::secret::MASK)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub name: String,
    /// What the password is compared with.
    pub password: PasswordHash,
    /// Another number after each change that ends the user's sessions, and for each user of a name.
    pub stamp: u64,
    /// Tells the files of `@~` from those of earlier users of the name; none: the name has had no other user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<u64>,
    /// Roles that were granted, without those that they have themselves.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub roles: BTreeSet<String>,
    /// The role that a session begins with; none: `public`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_role: Option<String>,
    /// Whether the user may not sign in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
    /// When the user was created.
    pub created_on_ms: UnixMillis,
}

/// A role that somebody made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    pub name: String,
    /// Roles that were granted to it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub roles: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
    /// When it was created.
    pub created_on_ms: UnixMillis,
}

/// Who has a privilege, or an object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Grantee {
    /// All who have the role.
    Role(String),
    User(String),
}

impl Grantee {
    pub fn name(&self) -> &str {
        match self {
            Self::Role(name) | Self::User(name) => name,
        }
    }

    /// ROLE or USER.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Role(_) => "ROLE",
            Self::User(_) => "USER",
        }
    }
}

impl fmt::Display for Grantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} '{}'", self.kind().to_lowercase(), self.name())
    }
}

/// What somebody may do to an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub object: Object,
    /// Who.
    pub to: Grantee,
    /// What, without ownership.
    pub privileges: BTreeSet<Privilege>,
}

/// Who has an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owned {
    pub object: Object,
    /// Who.
    pub by: Grantee,
}

/// Who asked for a job, in a cluster that has users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requester {
    /// The user, or the owner of the task whose statement it is.
    pub by: Grantee,
    /// Whose a table is that the job creates.
    pub owner: Grantee,
}
