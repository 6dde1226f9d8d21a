//! What an object uses, and the privileges that allow it.

use stevedore_types::Result;
use stevedore_types::connection_options::wants_machine_identity;
use stevedore_types::ids::DatabaseId;
use stevedore_types::privilege::Privilege;
use stevedore_types::store_kind::StoreKind;

use super::LEVEL;
use crate::accounts::rights::grantee_may;
use crate::accounts::{Grantee, Object, Rights};
use crate::catalog::{self, StageKind, StageSource};
use crate::event_sources::{Channel, event_source};
use crate::level::feature_level;
use crate::view::ReadView;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Access {
    Connection(String),
    /// Local files or the machine's identity, which need these privileges on the cluster.
    Server(Vec<Privilege>),
    /// The events of an integration, which reveal the names of files.
    Events(String),
    Webhook(String),
    NewTable(DatabaseId),
}

impl Access {
    /// Returns `None` for a stage that is internal or has its own keys.
    pub(super) fn of_stage(kind: &StageKind, privileges: &[Privilege], allows_ambient: bool) -> Option<Self> {
        let StageKind::External { url, source } = kind else { return None };
        match source {
            StageSource::Named(connection) => Some(Self::Connection(connection.clone())),
            StageSource::Inline { params, secrets, .. } => {
                let storage_type = StoreKind::of_uri(url).ok()?;
                let value = |key: &str| params.get(key).cloned().or(secrets.get(key).map(|_| String::new()));
                (storage_type == StoreKind::Fs
                    || allows_ambient && wants_machine_identity(storage_type, &value))
                .then(|| Self::Server(privileges.to_vec()))
            }
        }
    }

    /// All that a stage may come to need, whatever the coordinators' configuration.
    pub fn of_stage_definition(kind: &StageKind) -> Option<Self> {
        Self::of_stage(kind, &[Privilege::Read, Privilege::Write], true)
    }

    pub fn of_channel(channel: &Channel) -> Option<Self> {
        match channel {
            Channel::Queue { connection, .. } => Some(Self::Connection(connection.clone())),
            Channel::Http { .. } => None,
        }
    }

    pub fn is_held_by(&self, rights: &Rights) -> Result<bool> {
        self.is_allowed(&**rights.view(), &|privilege, object| rights.may(privilege, object))
    }

    pub fn is_granted_to(&self, view: &dyn ReadView, grantee: &Grantee) -> Result<bool> {
        self.is_allowed(view, &|privilege, object| grantee_may(view, grantee, privilege, object))
    }

    fn is_allowed(
        &self,
        view: &dyn ReadView,
        may: &dyn Fn(Privilege, &Object) -> Result<bool>,
    ) -> Result<bool> {
        let is_super = || may(Privilege::Super, &Object::Everything);
        match self {
            Self::Connection(name) => catalog::connection(view, name)?
                .map_or(Ok(false), |found| may(Privilege::AccessConnection, &Object::Connection(found.id))),
            Self::Server(privileges) => {
                privileges.iter().try_fold(true, |all, one| Ok(all && may(*one, &Object::Everything)?))
            }
            Self::Events(name) => {
                let queue = event_source(view, name)?.and_then(|source| Self::of_channel(&source.channel));
                Ok(is_super()? || queue.map_or(Ok(false), |connection| connection.is_allowed(view, may))?)
            }
            Self::Webhook(name) => Ok(feature_level(view)? < LEVEL
                || may(Privilege::Usage, &Object::Integration(name.clone()))?
                || is_super()?),
            Self::NewTable(database) => may(Privilege::Create, &Object::Database(*database)),
        }
    }

    /// What is used, and what a GRANT must give for it.
    pub(super) fn describe(&self) -> (&'static str, &'static str) {
        match self {
            Self::Connection(_) => ("its connection", "ACCESS CONNECTION ON CONNECTION …"),
            Self::Server(_) => ("the server's own permissions", "READ, WRITE ON *.*"),
            Self::Events(_) => ("its INTEGRATION", "SUPER ON *.*"),
            Self::Webhook(_) => ("its ERROR_INTEGRATION", "USAGE ON INTEGRATION …"),
            Self::NewTable(_) => ("the database of its REJECTS", "CREATE ON DATABASE …"),
        }
    }
}
