//! Users, roles, GRANT and REVOKE, SET ROLE.

pub(crate) mod tokens;

use std::collections::BTreeSet;
use std::sync::Arc;

use stevedore_access::{Authorizer, granted_object};
use stevedore_bind::execution::{Execution, SessionChange};
use stevedore_bind::names::{grantee_of, mode_flags, require_integration};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::sign_in::passwords;
use stevedore_parser::ast::{
    AlterUser, CreateUser, Grant, Granted, GrantedOn, Identified, IntegrationAccess, IntegrationGrant,
};
use stevedore_state::accounts::{
    self, AccountCommand, Grantee, Kind, Object, PasswordHash, Principal, Rights, UserChange,
    missing_grantee, role_exists,
};
use stevedore_state::command::Command;
use stevedore_state::event_sources::event_source;
use stevedore_state::result::CommandResult;
use stevedore_tables::stores::Stores;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result, quote};

use crate::statement_results::Proposer;

/// The privileges that a statement names for an object of this kind.
fn privileges_on(kind: Kind, named: &[Privilege]) -> Result<BTreeSet<Privilege>> {
    let possible: Vec<Privilege> =
        kind.privileges().iter().copied().filter(|privilege| *privilege != Privilege::Ownership).collect();
    if named.is_empty() && !possible.is_empty() {
        return Ok(possible.into_iter().collect());
    }
    let names: Vec<&str> = possible.iter().map(|privilege| privilege.as_str()).collect();
    let allowed = match names.is_empty() {
        true => format!("all users may use a {}; only OWNERSHIP can be granted", kind.as_str()),
        false => format!("allowed: {}", names.join(", ")),
    };
    match named.iter().find(|privilege| !possible.contains(privilege)) {
        None if !named.is_empty() => Ok(named.iter().copied().collect()),
        wrong => {
            let what = wrong.map_or("ALL", |privilege| privilege.as_str());
            Err(Error::invalid(format!("{what} cannot be granted on a {}", kind.as_str())).hint(allowed))
        }
    }
}

/// Hashes a new password for later verification.
async fn password_hash(identified: &Identified) -> Result<PasswordHash> {
    match identified {
        Identified::By(password) => passwords::hash(password).await,
        Identified::WithJwt => Ok(PasswordHash::NONE),
    }
}

/// Prevents users from switching between issuer sign-in and password sign-in. With a password, they could avoid being locked
/// out at the issuer.
fn check_way_to_sign_in(rights: &Rights, identified: &Identified) -> Result<()> {
    let user = accounts::user(&**rights.view(), rights.name())?;
    let has_password = user.is_some_and(|user| !user.password.is_none());
    if rights.is_unlimited() || (has_password && matches!(identified, Identified::By(_))) {
        return Ok(());
    }
    Err(Error::denied("only an administrator can change whether a user signs in with a password or a token"))
}

/// Runs the statements for users, roles, grants and tokens.
pub(crate) struct AccountStatements {
    pub(crate) replica: Replica,
    pub(crate) stores: Arc<Stores>,
    pub(crate) access: Arc<Authorizer>,
    pub(crate) proposer: Arc<Proposer>,
}

impl AccountStatements {
    async fn account(&self, handle: &StatementHandle, command: AccountCommand) -> Result<Execution> {
        self.proposer.command(handle, Command::Account(command)).await
    }

    /// Proposes a command that may drop or replace a user, and deletes the files in that user's `@~` if it did.
    async fn propose_for_user(
        &self,
        handle: &StatementHandle,
        name: &str,
        command: AccountCommand,
    ) -> Result<CommandResult> {
        let before = accounts::user(&*self.replica.read().await?, name)?;
        let result = self.proposer.propose_once(handle, Command::Account(command)).await?;
        // The user is dropped even if deleting the files fails; any remaining files are unreachable.
        if let Some(before) = before
            && let Err(error) = self.delete_files_if_gone(&before).await
        {
            tracing::warn!(user = name, %error, "failed to delete the files of a dropped user");
        }
        Ok(result)
    }

    async fn delete_files_if_gone(&self, user: &accounts::User) -> Result<()> {
        let now = accounts::user(&*self.replica.read().await?, &user.name)?;
        if now.is_some_and(|now| now.stage == user.stage) {
            return Ok(());
        }
        self.stores.delete_user_stage(user).await
    }

    pub(crate) async fn create_user(
        &self,
        handle: &StatementHandle,
        create: &CreateUser,
    ) -> Result<Execution> {
        let (if_not_exists, or_replace) = mode_flags(create.mode);
        let command = AccountCommand::CreateUser {
            name: create.name.clone(),
            password: password_hash(&create.identified).await?,
            default_role: create.default_role.clone(),
            disabled: create.disabled,
            if_not_exists,
            or_replace,
        };
        let made = self.propose_for_user(handle, &create.name, command).await?;
        let by_nobody = handle.who.principal == Principal::Nobody;
        if by_nobody && matches!(made, CommandResult::Created { created: true, .. }) {
            return Ok(Execution::changing(SessionChange::SignedIn(create.name.clone())));
        }
        Ok(Execution::nothing())
    }

    pub(crate) async fn alter_user(&self, handle: &StatementHandle, alter: &AlterUser) -> Result<Execution> {
        let name = match &alter.name {
            Some(name) => name.clone(),
            None => match self.access.rights(&handle.who).await?.name() {
                "" => {
                    return Err(Error::invalid("USER() is undefined: the cluster has no users")
                        .hint("specify the user name"));
                }
                name => name.to_owned(),
            },
        };
        let mut changes = Vec::new();
        if let Some(identified) = &alter.identified {
            check_way_to_sign_in(&self.access.rights(&handle.who).await?, identified)?;
            changes.push(UserChange::Password(password_hash(identified).await?));
        }
        changes.extend(alter.default_role.clone().map(UserChange::DefaultRole));
        changes.extend(alter.disabled.map(UserChange::Disabled));
        self.account(handle, AccountCommand::AlterUser { name, if_exists: alter.if_exists, changes }).await
    }

    pub(crate) async fn drop_user(
        &self,
        handle: &StatementHandle,
        name: String,
        if_exists: bool,
    ) -> Result<Execution> {
        let command = AccountCommand::DropUser { name: name.clone(), if_exists };
        self.propose_for_user(handle, &name, command).await?;
        Ok(Execution::nothing())
    }

    pub(crate) async fn create_role(
        &self,
        handle: &StatementHandle,
        name: String,
        if_not_exists: bool,
        comment: String,
    ) -> Result<Execution> {
        self.account(handle, AccountCommand::CreateRole { name, comment, if_not_exists }).await
    }

    pub(crate) async fn drop_role(
        &self,
        handle: &StatementHandle,
        name: String,
        if_exists: bool,
    ) -> Result<Execution> {
        self.account(handle, AccountCommand::DropRole { name, if_exists }).await
    }

    pub(crate) async fn grant(&self, handle: &StatementHandle, grant: &Grant) -> Result<Execution> {
        let to = grantee_of(&grant.grantee);
        let command = match &grant.what {
            Granted::Role(role) => AccountCommand::GrantRole { role: role.clone(), to },
            Granted::Ownership(GrantedOn::Everything) => {
                return Err(Error::invalid("the cluster has no owner")
                    .hint("GRANT ROLE account_admin TO … makes an administrator"));
            }
            Granted::Ownership(on) => {
                let object = self.object_of(handle, on).await?;
                if let Object::External(_) = object {
                    return Err(Error::not_supported("ownership in an external catalog")
                        .hint("grant privileges instead"));
                }
                AccountCommand::GiveOwnership { object, to }
            }
            Granted::Privileges { privileges, on } => {
                let object = self.object_of(handle, on).await?;
                let privileges = privileges_on(object.kind(), privileges)?;
                AccountCommand::Grant { object, privileges, to }
            }
        };
        self.account(handle, command).await
    }

    pub(crate) async fn revoke(&self, handle: &StatementHandle, grant: &Grant) -> Result<Execution> {
        let from = grantee_of(&grant.grantee);
        let command = match &grant.what {
            Granted::Role(role) => AccountCommand::RevokeRole { role: role.clone(), from },
            Granted::Ownership(_) => return Err(Error::not_supported("REVOKE OWNERSHIP")),
            Granted::Privileges { privileges, on } => {
                let object = self.object_of(handle, on).await?;
                let privileges = privileges_on(object.kind(), privileges)?;
                AccountCommand::Revoke { object, privileges, from }
            }
        };
        self.account(handle, command).await
    }

    pub(crate) async fn grant_on_integration(
        &self,
        handle: &StatementHandle,
        grant: IntegrationGrant,
    ) -> Result<Execution> {
        let name = &grant.name;
        if event_source(&*self.replica.read().await?, name)?.is_some() {
            return Err(Error::not_supported(format!("privileges on '{name}', which is not a webhook"))
                .hint("its events need ACCESS CONNECTION on the connection of its queue, or SUPER on *.*"));
        }
        let object = Object::Integration(require_integration(&*self.replica.local(), name)?.name);
        self.change_access(handle, object, &grant).await
    }

    /// For an object whose only privilege is USAGE.
    pub(crate) async fn change_access(
        &self,
        handle: &StatementHandle,
        object: Object,
        grant: &IntegrationGrant,
    ) -> Result<Execution> {
        let (privileges, grantee) = ([Privilege::Usage].into(), grantee_of(&grant.grantee));
        let command = match grant.access {
            IntegrationAccess::GrantUsage => AccountCommand::Grant { object, privileges, to: grantee },
            IntegrationAccess::RevokeUsage => AccountCommand::Revoke { object, privileges, from: grantee },
            IntegrationAccess::GrantOwnership => AccountCommand::GiveOwnership { object, to: grantee },
        };
        self.account(handle, command).await
    }

    async fn object_of(&self, handle: &StatementHandle, on: &GrantedOn) -> Result<Object> {
        granted_object(&*self.replica.read().await?, handle, on)
    }

    pub(crate) async fn set_role(&self, handle: &StatementHandle, role: String) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        // Roles that the user does not have are treated as nonexistent.
        if !rights.has_role(&role) || !role_exists(&**rights.view(), &role)? {
            let hint = quote::case_hint(&role).unwrap_or_else(|| "SHOW ROLES lists your roles".to_owned());
            return Err(missing_grantee(&Grantee::Role(role)).hint(hint));
        }
        Ok(Execution::changing(SessionChange::Role(role)))
    }
}
