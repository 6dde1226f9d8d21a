//! Users, roles and grants.

use std::time::Duration;

use stevedore_types::privilege::Privilege;
use stevedore_types::secret::Secret;

use super::{CreateMode, ObjectRef};

/// IDENTIFIED: how a user authenticates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Identified {
    /// BY: a password.
    By(Secret<String>),
    /// WITH jwt: a token from the issuer that the operator trusts.
    WithJwt,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateUser {
    pub name: String,
    pub mode: CreateMode,
    pub identified: Identified,
    pub default_role: Option<String>,
    pub disabled: bool,
}

/// ALTER USER. Fields that are `None` are left unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterUser {
    /// `None` means `USER()`, the current user.
    pub name: Option<String>,
    pub if_exists: bool,
    pub identified: Option<Identified>,
    pub default_role: Option<String>,
    pub disabled: Option<bool>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateToken {
    pub name: String,
    pub mode: CreateMode,
    /// FOR USER; `None` means the current user.
    pub user: Option<String>,
    /// EXPIRES_IN.
    pub lives_for: Option<Duration>,
    pub comment: String,
}

/// The user or role that a grant applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Grantee {
    Role(String),
    User(String),
}

/// The object that a privilege applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrantedOn {
    Everything,
    /// `database.*`; `None` means the current database.
    Database(Option<String>),
    /// A table or a stream.
    Relation(ObjectRef),
    Stage(String),
    /// A named file format.
    FileFormat(String),
    Connection(String),
    Warehouse(String),
    Task(String),
    /// An external catalog.
    Catalog(String),
    Pipe(String),
}

/// What is granted or revoked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Granted {
    Role(String),
    Ownership(GrantedOn),
    Privileges {
        /// Empty means ALL.
        privileges: Vec<Privilege>,
        on: GrantedOn,
    },
}

/// GRANT and REVOKE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    pub what: Granted,
    pub grantee: Grantee,
}

/// GRANT and REVOKE on a notification integration or a procedure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IntegrationGrant {
    pub name: String,
    pub access: IntegrationAccess,
    pub grantee: Grantee,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IntegrationAccess {
    GrantUsage,
    RevokeUsage,
    GrantOwnership,
}

/// Which grants SHOW GRANTS lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrantsFilter {
    /// The grants of the current user.
    Own,
    Of(Grantee),
    On(GrantedOn),
    /// OF ROLE: the holders of the role.
    Holders(String),
}
