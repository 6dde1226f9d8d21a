//! Accounts: users, roles, and their privileges on objects.
//!
//! Owns users, the role hierarchy, grants, object ownership, and the single authorization check ([`Rights::may`]). Grants and
//! ownership refer to objects by id: a table that is dropped and recreated is a different object, while a table restored by
//! UNDROP keeps its grants.
//!
//! While there are no users, everything is allowed. The first user must be an administrator, and the last administrator cannot
//! be removed. Both rules are checked after each command, so no sequence of commands can lock everyone out. Passwords are
//! stored only as hashes. This module never knows which privileges a statement needs; the engine decides that.

mod command;
mod define;
mod grants;
mod object;
mod read;
mod rights;
mod seen;
pub mod sponsors;
mod tokens;

use std::collections::BTreeSet;
use std::fmt;

pub(crate) use command::run;
pub use command::{AccountCommand, UserChange};
pub(crate) use define::{end_all_sessions, put_role};
pub(crate) use grants::{copy_grants, exchange, forget, own};
pub use object::{Kind, Object};
pub use read::*;
pub use rights::{ActiveRoles, Identity, Principal, Rights};
pub use seen::{Seen, whole};
use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::privilege::Privilege;
pub use tokens::{AccessToken, NewToken, access_token, access_tokens};

/// The role that has all privileges.
pub const ACCOUNT_ADMIN: &str = "account_admin";
/// The role that every user has.
pub const PUBLIC: &str = "public";
/// Roles that always exist and cannot be dropped.
pub const BUILT_IN_ROLES: [&str; 2] = [ACCOUNT_ADMIN, PUBLIC];

/// A password hash in its algorithm's string format. `Debug` hides it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PasswordHash(pub String);

impl PasswordHash {
    /// The value for a user who has no password and signs in with tokens from the issuer that the operator trusts.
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
    pub password: PasswordHash,
    /// Changes whenever the user's sessions must end, and differs between successive users of the same name.
    pub stamp: u64,
    /// Separates the files in `@~` from those of earlier users of the same name. `None` if there were no earlier users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<u64>,
    /// Directly granted roles, excluding inherited ones.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub roles: BTreeSet<String>,
    /// The role that a session starts with. `None` means `public`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_role: Option<String>,
    /// A disabled user cannot sign in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
    pub created_on_ms: UnixMillis,
}

impl User {
    /// Whether the name belonged to another user, and passed to this one after the given time.
    pub fn took_name_after(&self, time_ms: UnixMillis) -> bool {
        self.stage.is_some() && self.created_on_ms > time_ms
    }
}

/// A user-defined role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    pub name: String,
    /// Roles granted to this role.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub roles: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
    pub created_on_ms: UnixMillis,
}

/// A user or role that holds a privilege or owns an object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Grantee {
    /// Everyone who has the role.
    Role(String),
    User(String),
}

impl Grantee {
    pub(crate) fn administrators() -> Self {
        Self::Role(ACCOUNT_ADMIN.to_owned())
    }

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

/// The privileges of one grantee on one object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub object: Object,
    pub to: Grantee,
    /// Excludes ownership.
    pub privileges: BTreeSet<Privilege>,
}

/// Records the owner of an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owned {
    pub object: Object,
    pub by: Grantee,
}

/// The identity that submitted a job, in a cluster that has users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requester {
    /// The user, or the task's owner if a task ran the statement.
    pub by: Grantee,
    /// The owner of any table that the job creates.
    pub owner: Grantee,
}
