//! Users, roles and what is granted to them.

use std::time::Duration;

use stevedore_types::privilege::Privilege;
use stevedore_types::secret::Secret;

use super::{CreateMode, ObjectRef};

/// IDENTIFIED: what a user shows to sign in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Identified {
    /// BY: a password.
    By(Secret<String>),
    /// WITH jwt: a token of the issuer that the operator trusts.
    WithJwt,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateUser {
    pub name: String,
    /// What to do when it exists.
    pub mode: CreateMode,
    pub identified: Identified,
    /// DEFAULT_ROLE.
    pub default_role: Option<String>,
    pub disabled: bool,
}

/// ALTER USER: what is `None` stays.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterUser {
    /// Name; none is `USER()`: whoever asks.
    pub name: Option<String>,
    pub if_exists: bool,
    pub identified: Option<Identified>,
    /// DEFAULT_ROLE.
    pub default_role: Option<String>,
    pub disabled: Option<bool>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateToken {
    pub name: String,
    /// What to do when it exists.
    pub mode: CreateMode,
    /// FOR USER; none: whoever asks.
    pub user: Option<String>,
    /// EXPIRES_IN.
    pub lives_for: Option<Duration>,
    pub comment: String,
}

/// Who gets, has or loses something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Grantee {
    Role(String),
    User(String),
}

/// What a privilege is on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrantedOn {
    Everything,
    /// `database.*`; none is the current one.
    Database(Option<String>),
    /// A table or a stream.
    Relation(ObjectRef),
    Stage(String),
    /// A named file format.
    FileFormat(String),
    Connection(String),
    Warehouse(String),
    Task(String),
}

/// What GRANT gives and REVOKE takes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Granted {
    Role(String),
    Ownership(GrantedOn),
    Privileges {
        /// Which; none is ALL.
        privileges: Vec<Privilege>,
        /// On what.
        on: GrantedOn,
    },
}

/// GRANT and REVOKE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    pub what: Granted,
    /// Who.
    pub grantee: Grantee,
}

/// Which grants SHOW GRANTS lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrantsFilter {
    /// Those of whoever asks.
    Own,
    Of(Grantee),
    On(GrantedOn),
    /// OF ROLE: who has the role.
    Holders(String),
}
