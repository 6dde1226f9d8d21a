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

/// CREATE USER.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateUser {
    /// Name.
    pub name: String,
    /// What to do when it exists.
    pub mode: CreateMode,
    /// IDENTIFIED.
    pub identified: Identified,
    /// DEFAULT_ROLE.
    pub default_role: Option<String>,
    /// DISABLED.
    pub disabled: bool,
}

/// ALTER USER: what is `None` stays.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterUser {
    /// Name; none is `USER()`: whoever asks.
    pub name: Option<String>,
    /// IF EXISTS.
    pub if_exists: bool,
    /// IDENTIFIED.
    pub identified: Option<Identified>,
    /// DEFAULT_ROLE.
    pub default_role: Option<String>,
    /// DISABLED.
    pub disabled: Option<bool>,
}

/// CREATE TOKEN.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateToken {
    /// Name.
    pub name: String,
    /// What to do when it exists.
    pub mode: CreateMode,
    /// FOR USER; none: whoever asks.
    pub user: Option<String>,
    /// EXPIRES_IN.
    pub lives_for: Option<Duration>,
    /// COMMENT.
    pub comment: String,
}

/// Who gets, has or loses something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Grantee {
    /// A role.
    Role(String),
    /// A user.
    User(String),
}

/// What a privilege is on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrantedOn {
    /// `*.*`.
    Everything,
    /// `database.*`; none is the current one.
    Database(Option<String>),
    /// A table or a stream.
    Relation(ObjectRef),
    /// A stage.
    Stage(String),
    /// A named file format.
    FileFormat(String),
    /// A connection.
    Connection(String),
    /// A warehouse.
    Warehouse(String),
    /// A task.
    Task(String),
}

/// What GRANT gives and REVOKE takes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Granted {
    /// A role.
    Role(String),
    /// Ownership.
    Ownership(GrantedOn),
    /// Privileges.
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
    /// What.
    pub what: Granted,
    /// Who.
    pub grantee: Grantee,
}

/// Which grants SHOW GRANTS lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrantsFilter {
    /// Those of whoever asks.
    Own,
    /// FOR.
    Of(Grantee),
    /// ON.
    On(GrantedOn),
    /// OF ROLE: who has the role.
    Holders(String),
}
