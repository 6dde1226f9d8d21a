//! Chooses the sponsors for the options that a command sets: see [`stevedore_state::accounts::sponsors`].

use stevedore_state::accounts::sponsors::{self, Access, AccessChange, Reference, ReferenceKind as K};
use stevedore_state::accounts::{AccountCommand, Grantee, Object, Requester, Rights};
use stevedore_state::catalog::{self, StageKind};
use stevedore_state::command::{Command, StageChange};
use stevedore_state::event_sources::{EventSource, EventSourceCommand};
use stevedore_state::external_catalogs::{CONNECTION_NAME, CatalogCommand};
use stevedore_state::keyed::KeyedCommand;
use stevedore_state::pipes::{PipeCommand, PipeDefinition};
use stevedore_state::redefine::Redefinition;
use stevedore_state::tasks::{self, TaskCommand};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;

/// What must be recorded with a command that the holder of `rights` may propose.
pub fn changes(rights: &Rights, command: &Command) -> Result<Vec<AccessChange>> {
    let view = &**rights.view();
    if let Command::Task(command) = command
        && let TaskCommand::CreateIntegration { name, .. } = command.without_alert_options()
        && tasks::integration(view, name)?.is_none()
    {
        let owner = rights.asked_by().filter(|_| !rights.is_unlimited()).map(|asked| asked.owner);
        return Ok(vec![AccessChange::Webhook { name: name.clone(), owner }]);
    }
    let Some(asked) = rights.asked_by() else { return Ok(Vec::new()) };
    let mut choice =
        Choice { rights, view, asked, creates: command.creates_an_object(), changes: Vec::new() };
    choice.command(command)?;
    Ok(choice.changes)
}

struct Choice<'a> {
    rights: &'a Rights,
    view: &'a dyn ReadView,
    asked: Requester,
    /// Whether the command creates an object that has an owner.
    creates: bool,
    changes: Vec<AccessChange>,
}

impl Choice<'_> {
    fn command(&mut self, command: &Command) -> Result<()> {
        match command {
            Command::CreateStage { name, kind, copy_options, .. } => {
                if !copy_options.is_empty() {
                    self.record_requester(K::StageRejects.of(name));
                }
                self.set(K::StageSource.of(name), Access::of_stage_definition(kind))
            }
            Command::Redefine(Redefinition::Pipe(pipe)) => self.pipe(&pipe.name, &pipe.definition),
            Command::AlterStage { name, changes, .. } => self.alter_stage(name, changes),
            Command::Pipe(
                PipeCommand::Create { name, definition, .. } | PipeCommand::Alter { name, definition, .. },
            ) => self.pipe(name, definition),
            Command::Task(
                TaskCommand::Create { name, definition, .. }
                | TaskCommand::Alter { name, definition, .. }
                | TaskCommand::AlterAs { name, definition, .. },
            ) => self.set_if_new(
                K::TaskAlerts.of(name),
                definition.error_integration.clone().map(Access::Webhook),
            ),
            Command::Keyed(KeyedCommand::Create { options, .. }) => {
                self.set(K::KeyedAlerts.of(""), options.error_integration.clone().map(Access::Webhook))
            }
            Command::Keyed(KeyedCommand::SetOptions { table, to, .. }) => self.set_if_new(
                Reference::keyed_alerts(*table),
                to.error_integration.clone().map(Access::Webhook),
            ),
            Command::Catalog(CatalogCommand::Create { name, params, .. }) => {
                if super::catalogs::may_redirect(self.rights, name)? {
                    self.record_requester(K::CatalogAddress.of(name));
                }
                self.set(
                    K::CatalogConnection.of(name),
                    params.get(CONNECTION_NAME).cloned().map(Access::Connection),
                )
            }
            Command::EventSource(EventSourceCommand::Create { name, channel, .. }) => {
                self.set(K::QueueConnection.of(name), Access::of_channel(channel))
            }
            Command::EventSource(EventSourceCommand::Alter(EventSource { name, channel, .. })) => {
                self.set_if_new(K::QueueConnection.of(name), Access::of_channel(channel))
            }
            Command::Account(AccountCommand::GiveOwnership {
                object: object @ (Object::Stage(_) | Object::Pipe(_) | Object::Task(_) | Object::Table(_)),
                to,
            }) => self.transfer(object, to),
            Command::DropConnection { name, .. } => self.detach_revoked_stages(name),
            _ => Ok(()),
        }
    }

    fn pipe(&mut self, name: &str, definition: &PipeDefinition) -> Result<()> {
        let PipeDefinition { integration, error_integration, .. } = definition;
        self.set_if_new(K::PipeEvents.of(name), integration.clone().map(Access::Events))?;
        self.set_if_new(K::PipeAlerts.of(name), error_integration.clone().map(Access::Webhook))
    }

    fn alter_stage(&mut self, name: &str, changes: &[StageChange]) -> Result<()> {
        let Some(mut stage) = catalog::stage(self.view, name)? else { return Ok(()) };
        for change in changes {
            match (change, &mut stage.kind) {
                (StageChange::SetUrl(new), StageKind::External { url, .. }) => url.clone_from(new),
                (StageChange::SetSource(new), StageKind::External { source, .. }) => source.clone_from(new),
                (StageChange::SetCopyOptions(_), _) => self.record_requester(K::StageRejects.of(name)),
                _ => {}
            }
        }
        let is_set =
            changes.iter().any(|change| matches!(change, StageChange::SetUrl(_) | StageChange::SetSource(_)));
        self.set(K::StageSource.of(name), Access::of_stage_definition(&stage.kind).filter(|_| is_set))
    }

    /// For commands that also repeat the options that they do not change.
    fn set_if_new(&mut self, reference: Reference, access: Option<Access>) -> Result<()> {
        let is_new = self.creates || reference.referrer(self.view)?.access != access;
        self.set(reference, access.filter(|_| is_new))
    }

    /// The sponsor is the owner. If the owner lacks the privilege, the user or role from which the requester has it is one too.
    fn set(&mut self, reference: Reference, access: Option<Access>) -> Result<()> {
        let Some(access) = access else { return Ok(()) };
        let Requester { by, owner: current } = self.asked.clone();
        let owner = if self.creates {
            Some(current.clone())
        } else {
            reference.referrer(self.view)?.owner(self.view)?
        };
        let mut sponsors = Vec::from_iter(owner.clone());
        // Single sign-on gives a session roles that its user does not have.
        let roles = self.rights.roles().into_iter().map(Grantee::Role);
        for candidate in owner.into_iter().chain([current, by]).chain(roles) {
            if access.is_granted_to(self.view, &candidate)? {
                sponsors.push(candidate);
                break;
            }
        }
        self.record(reference, sponsors);
        Ok(())
    }

    /// A new owner who has the privilege replaces the sponsors, but only if the requester may decide that.
    fn transfer(&mut self, object: &Object, to: &Grantee) -> Result<()> {
        for (reference, referrer) in Reference::all(self.view)? {
            if referrer.object.as_ref() != Some(object) {
                continue;
            }
            let mut sponsors = reference.sponsors(self.view)?;
            if self.rights.includes(to) || self.rights.may(Privilege::Grant, &Object::Everything)? {
                let takes_over =
                    referrer.access.map_or(Ok(false), |access| access.is_granted_to(self.view, to))?;
                sponsors.retain(|sponsor| !takes_over && sponsor != to);
                sponsors.insert(0, to.clone());
            }
            self.record(reference, sponsors);
        }
        Ok(())
    }

    fn detach_revoked_stages(&mut self, connection: &str) -> Result<()> {
        let access = Access::Connection(connection.to_owned());
        for stage in catalog::stages(self.view)? {
            if stage.connection() == Some(connection)
                && !sponsors::is_allowed(self.view, &K::StageSource.of(&stage.name), &access)?
            {
                self.changes.push(AccessChange::Detach { stage: stage.name });
            }
        }
        Ok(())
    }

    fn record_requester(&mut self, reference: Reference) {
        self.record(reference, vec![self.asked.owner.clone(), self.asked.by.clone()]);
    }

    fn record(&mut self, reference: Reference, mut sponsors: Vec<Grantee>) {
        sponsors.dedup();
        self.changes.push(AccessChange::Sponsor { reference, sponsors });
    }
}
