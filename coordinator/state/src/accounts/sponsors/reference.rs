//! The options by which one object uses another, and their sponsors.

use std::fmt;

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::ids::TableId;

use super::Access;
use crate::accounts::{self, Grantee, Object};
use crate::external_catalogs::{self, CONNECTION_NAME};
use crate::keys::{self, Key};
use crate::view::ReadView;
use crate::{catalog, event_sources, keyed, pipes, tasks};

/// The numbers are part of keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReferenceKind {
    StageSource = 1,
    StageRejects = 2,
    PipeEvents = 3,
    PipeAlerts = 4,
    TaskAlerts = 5,
    CatalogConnection = 6,
    QueueConnection = 7,
    /// Its sponsors may change the address.
    CatalogAddress = 8,
    /// Named by the table's id.
    KeyedAlerts = 9,
}

impl ReferenceKind {
    pub fn of(self, name: &str) -> Reference {
        Reference { kind: self, name: name.to_owned() }
    }
}

/// An option of the object with this name. Each statement that sets the option replaces its sponsors.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reference {
    pub kind: ReferenceKind,
    pub name: String,
}

/// The object that has a reference.
#[derive(Default)]
pub struct Referrer {
    /// `None` if it cannot have an owner.
    pub object: Option<Object>,
    /// `None` if the option is not set, or if what it needs depends on the load.
    pub access: Option<Access>,
    creator: String,
}

impl Referrer {
    pub fn owner(&self, view: &dyn ReadView) -> Result<Option<Grantee>> {
        self.object.as_ref().map_or(Ok(None), |object| accounts::owner(view, object))
    }
}

impl Reference {
    pub fn keyed_alerts(table: TableId) -> Self {
        ReferenceKind::KeyedAlerts.of(&table.0.to_string())
    }

    /// The references that are in use.
    pub fn all(view: &dyn ReadView) -> Result<Vec<(Self, Referrer)>> {
        use ReferenceKind as K;
        let mut possible = Vec::new();
        for stage in catalog::stages(view)? {
            possible.push(K::StageSource.of(&stage.name));
            possible.extend(stage.copy_options.first().map(|_| K::StageRejects.of(&stage.name)));
        }
        for pipe in pipes::pipes(view)? {
            possible.extend([K::PipeEvents.of(&pipe.name), K::PipeAlerts.of(&pipe.name)]);
        }
        possible.extend(tasks::tasks(view)?.iter().map(|task| K::TaskAlerts.of(&task.name)));
        possible.extend(keyed::keyed_tables(view)?.iter().map(|keyed| Self::keyed_alerts(keyed.table)));
        for catalog in external_catalogs::catalogs(view)? {
            possible.extend([K::CatalogConnection.of(&catalog.name), K::CatalogAddress.of(&catalog.name)]);
        }
        possible.extend(event_sources::event_sources(view)?.iter().map(|of| K::QueueConnection.of(&of.name)));
        let mut all = Vec::new();
        for reference in possible {
            let referrer = reference.referrer(view)?;
            if referrer.access.is_some() || matches!(reference.kind, K::StageRejects | K::CatalogAddress) {
                all.push((reference, referrer));
            }
        }
        Ok(all)
    }

    pub fn referrer(&self, view: &dyn ReadView) -> Result<Referrer> {
        use ReferenceKind as K;
        let owned = |object, creator, access| Referrer { object: Some(object), access, creator };
        let shared = |access| Referrer { access, ..Referrer::default() };
        let name = &self.name;
        let found = match self.kind {
            K::StageSource => catalog::stage(view, name)?.map(|stage| {
                owned(Object::Stage(stage.id), stage.creator, Access::of_stage_definition(&stage.kind))
            }),
            K::StageRejects => {
                catalog::stage(view, name)?.map(|stage| owned(Object::Stage(stage.id), stage.creator, None))
            }
            K::PipeEvents => pipes::pipe(view, name)?.map(|pipe| {
                owned(Object::Pipe(pipe.id), pipe.user, pipe.definition.integration.map(Access::Events))
            }),
            K::PipeAlerts => pipes::pipe(view, name)?.map(|pipe| {
                owned(
                    Object::Pipe(pipe.id),
                    pipe.user,
                    pipe.definition.error_integration.map(Access::Webhook),
                )
            }),
            K::TaskAlerts => tasks::task(view, name)?.map(|task| {
                owned(
                    Object::Task(task.id),
                    task.owner,
                    task.definition.error_integration.map(Access::Webhook),
                )
            }),
            K::CatalogConnection => external_catalogs::catalog(view, name)?
                .map(|catalog| shared(catalog.params.get(CONNECTION_NAME).cloned().map(Access::Connection))),
            K::CatalogAddress => None,
            K::KeyedAlerts => {
                name.parse().map_or(Ok(None), |id| keyed::keyed_table(view, TableId(id)))?.map(|keyed| {
                    owned(
                        Object::Table(keyed.table),
                        String::new(),
                        keyed.options.error_integration.map(Access::Webhook),
                    )
                })
            }
            K::QueueConnection => event_sources::event_source(view, name)?
                .map(|source| shared(Access::of_channel(&source.channel))),
        };
        Ok(found.unwrap_or_default())
    }

    /// The privileges of any one of them suffice.
    pub fn sponsors(&self, view: &dyn ReadView) -> Result<Vec<Grantee>> {
        self.recorded(view)?.map_or_else(|| self.inferred(view), Ok)
    }

    pub(crate) fn recorded(&self, view: &dyn ReadView) -> Result<Option<Vec<Grantee>>> {
        keys::read(view, &self.key())
    }

    /// The sponsors of an option that was set before the first user, or by a release that did not record them.
    fn inferred(&self, view: &dyn ReadView) -> Result<Vec<Grantee>> {
        let referrer = self.referrer(view)?;
        let Some(owner) = referrer.owner(view)? else { return Ok(vec![Grantee::administrators()]) };
        let has_access =
            |who| referrer.access.as_ref().map_or(Ok(false), |access| access.is_granted_to(view, who));
        if has_access(&owner)? || self.kind == ReferenceKind::KeyedAlerts {
            return Ok(vec![owner]);
        }
        let creator = Grantee::User(referrer.creator.clone());
        // It is common for an administrator to set the integration of another user's pipe.
        let is_unknown = accounts::user(view, creator.name())?.is_none()
            || self.kind == ReferenceKind::PipeEvents && !has_access(&creator)?;
        Ok(vec![owner, if is_unknown { Grantee::administrators() } else { creator }])
    }

    pub(super) fn key(&self) -> Key {
        keys::sponsors(self.kind as u8, &self.name)
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            ReferenceKind::StageSource | ReferenceKind::StageRejects => "stage",
            ReferenceKind::PipeEvents | ReferenceKind::PipeAlerts => "pipe",
            ReferenceKind::TaskAlerts => "task",
            ReferenceKind::KeyedAlerts => "keyed table",
            ReferenceKind::CatalogConnection | ReferenceKind::CatalogAddress => "catalog",
            ReferenceKind::QueueConnection => "notification integration",
        };
        write!(f, "{kind} '{}'", self.name)
    }
}
