//! Commands that change accounts.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::privilege::Privilege;
use strum::IntoStaticStr;
use uuid::Uuid;

use super::{Grantee, NewToken, Object, PasswordHash, define, grants, tokens};
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet};

/// A change to users, roles, grants, tokens or sessions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum AccountCommand {
    CreateUser {
        name: String,
        password: PasswordHash,
        /// DEFAULT_ROLE. The role is also granted to the user.
        default_role: Option<String>,
        disabled: bool,
        if_not_exists: bool,
        /// Drops an existing user of the same name first.
        or_replace: bool,
    },
    AlterUser {
        name: String,
        if_exists: bool,
        /// Applied in order.
        changes: Vec<UserChange>,
    },
    DropUser {
        name: String,
        if_exists: bool,
    },
    CreateRole {
        name: String,
        comment: String,
        if_not_exists: bool,
    },
    DropRole {
        name: String,
        if_exists: bool,
    },
    GrantRole {
        role: String,
        to: Grantee,
    },
    RevokeRole {
        role: String,
        from: Grantee,
    },
    Grant {
        object: Object,
        privileges: BTreeSet<Privilege>,
        to: Grantee,
    },
    Revoke {
        object: Object,
        privileges: BTreeSet<Privilege>,
        from: Grantee,
    },
    /// GRANT OWNERSHIP. An object has only one owner.
    GiveOwnership {
        object: Object,
        /// The new owner.
        to: Grantee,
    },
    CreateToken {
        token: NewToken,
        if_not_exists: bool,
        /// Revokes an existing token of the same name.
        or_replace: bool,
    },
    DropToken {
        /// The token's owner.
        user: String,
        name: String,
        if_exists: bool,
    },
    /// Closes a session. Its token is rejected from now on.
    CloseSession {
        session: Uuid,
        /// When the session's last token would have expired.
        ends_on_ms: UnixMillis,
    },
}

/// One change of ALTER USER.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UserChange {
    /// IDENTIFIED BY. Ends the user's sessions.
    Password(PasswordHash),
    /// DEFAULT_ROLE. The user must have the role.
    DefaultRole(String),
    /// DISABLED. Ends the user's sessions.
    Disabled(bool),
}

impl AccountCommand {
    /// The command's name in logs and metrics.
    pub fn name(&self) -> &'static str {
        self.into()
    }
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &AccountCommand) -> Outcome<CommandResult> {
    match command {
        AccountCommand::CreateUser { name, password, default_role, disabled, if_not_exists, or_replace } => {
            let given = (password, default_role.as_deref(), *disabled);
            define::create_user(writes, name, given, *if_not_exists, *or_replace)
        }
        AccountCommand::AlterUser { name, if_exists, changes } => {
            define::alter_user(writes, name, *if_exists, changes)
        }
        AccountCommand::DropUser { name, if_exists } => define::drop_user(writes, name, *if_exists),
        AccountCommand::CreateRole { name, comment, if_not_exists } => {
            define::create_role(writes, name, comment, *if_not_exists)
        }
        AccountCommand::DropRole { name, if_exists } => define::drop_role(writes, name, *if_exists),
        AccountCommand::GrantRole { role, to } => grants::grant_role(writes, role, to),
        AccountCommand::RevokeRole { role, from } => grants::revoke_role(writes, role, from),
        AccountCommand::Grant { object, privileges, to } => grants::grant(writes, object, privileges, to),
        AccountCommand::Revoke { object, privileges, from } => {
            grants::revoke(writes, object, privileges, from)
        }
        AccountCommand::GiveOwnership { object, to } => grants::give(writes, object, to),
        AccountCommand::CreateToken { token, if_not_exists, or_replace } => {
            tokens::create(writes, token, *if_not_exists, *or_replace)
        }
        AccountCommand::DropToken { user, name, if_exists } => tokens::drop(writes, user, name, *if_exists),
        AccountCommand::CloseSession { session, ends_on_ms } => {
            define::close_session(writes, *session, *ends_on_ms)
        }
    }
}
