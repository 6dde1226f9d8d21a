//! Converts the command of a CREATE into one that changes the existing object.

use std::collections::BTreeMap;

use stevedore_bind::formats::copy_options_of;
use stevedore_parser::stored_text::normalized;
use stevedore_state::accounts::AccountCommand;
use stevedore_state::alerts::{self, AlertOptions};
use stevedore_state::catalog::views::{ViewChange, ViewCommand};
use stevedore_state::catalog::{Stage, StageKind, StageSource};
use stevedore_state::command::{Command, StageChange};
use stevedore_state::event_sources::{Channel, EventSource, EventSourceCommand};
use stevedore_state::keyed;
use stevedore_state::pipes::{Pipe, PipeCommand, PipeDefinition};
use stevedore_state::procedures::ProcedureCommand;
use stevedore_state::redefine::Redefinition;
use stevedore_state::sealing::{SecretLocation, connection_owner, stage_owner};
use stevedore_state::streams::StreamCommand;
use stevedore_state::tasks::{NotificationIntegration, TaskCommand};
use stevedore_state::view::ReadView;
use stevedore_tables::stores::Stores;
use stevedore_types::secret::Sealed;
use stevedore_types::{Error, Result};

use crate::{Stored, Target};

pub struct InPlace<'a> {
    pub view: &'a dyn ReadView,
    pub stores: &'a Stores,
    pub target: &'a Target,
}

impl InPlace<'_> {
    pub fn command(&self, stored: &Stored, create: Command) -> Result<Command> {
        Ok(match (stored, create) {
            (Stored::Database(_), _) => Command::Noop,
            (Stored::Role(_), Command::Account(AccountCommand::CreateRole { name, comment, .. })) => {
                Command::Redefine(Redefinition::Role { name, comment })
            }
            (
                Stored::Connection(old),
                Command::CreateConnection { name, storage_type, params, mut secrets, .. },
            ) => {
                self.keep_secrets(&connection_owner(&name), &old.secrets, &mut secrets);
                Command::CreateConnection {
                    name,
                    storage_type,
                    params,
                    secrets,
                    if_not_exists: false,
                    or_replace: true,
                }
            }
            (Stored::Procedure(_), Command::Procedure(ProcedureCommand::Create { definition, .. })) => {
                Command::Procedure(ProcedureCommand::Create {
                    definition,
                    if_not_exists: false,
                    or_replace: true,
                })
            }
            (Stored::FileFormat(_), Command::CreateFileFormat { name, format, .. }) => {
                Command::CreateFileFormat { name, format, if_not_exists: false, or_replace: true }
            }
            (
                Stored::Stage(old),
                Command::CreateStage { name, kind, file_format, copy_options, comment, .. },
            ) => {
                let mut changes = self.location_changes(old, kind)?;
                changes.push(file_format.map_or(StageChange::UnsetFileFormat, StageChange::SetFileFormat));
                changes.push(StageChange::SetComment(comment));
                // Releases store equal options in different orders.
                if copy_options_of(&copy_options)? != copy_options_of(&old.copy_options)? {
                    changes.push(StageChange::SetCopyOptions(copy_options));
                }
                Command::AlterStage { name, if_exists: false, changes }
            }
            (
                Stored::View(old),
                Command::View(ViewCommand { change: ViewChange::Create { definition, .. }, .. }),
            ) => Command::Redefine(Redefinition::View { id: old.id, definition }),
            (Stored::Stream(old), Command::Stream(StreamCommand::Create { stream, .. })) => {
                if stream.table != old.table {
                    let table = keyed::record(self.view, old.table)?;
                    return Err(self.target.needs_replacement(match table.dropped_on_ms {
                        Some(_) => "its table was dropped or replaced, so it would lose its offset",
                        None => "it is on another table, so it would lose its offset",
                    }));
                }
                Command::Redefine(Redefinition::Stream {
                    id: old.id,
                    append_only: stream.append_only,
                    comment: stream.comment,
                })
            }
            (
                Stored::Pipe(old),
                Command::Pipe(PipeCommand::Create { name, user, mut definition, scope, .. }),
            ) => {
                definition.is_paused = old.definition.is_paused;
                if loads_alike(&old.definition, &definition) {
                    Command::Pipe(PipeCommand::Alter { name, id: old.id, version: old.version, definition })
                } else {
                    let pipe = Pipe { user, definition: *definition, scope, ..old.clone() };
                    Command::Redefine(Redefinition::Pipe(Box::new(pipe)))
                }
            }
            (Stored::Webhook(old), Command::Task(create)) => Command::Task(self.webhook(old, &create)?),
            (
                Stored::EventSource(old),
                Command::EventSource(EventSourceCommand::Create { enabled, mut channel, comment, .. }),
            ) if channel.type_name() == old.channel.type_name() => {
                if let (Channel::Http { token: known }, Channel::Http { token }) =
                    (&old.channel, &mut channel)
                {
                    self.keep_secret(&SecretLocation::event_token(&old.name).owner(), known, token);
                }
                Command::EventSource(EventSourceCommand::Alter(EventSource {
                    enabled,
                    channel,
                    comment,
                    ..old.clone()
                }))
            }
            _ => return Err(self.target.needs_replacement("it has another type")),
        })
    }

    /// Omits what is unchanged, which keeps its sponsors.
    fn location_changes(&self, old: &Stage, new: StageKind) -> Result<Vec<StageChange>> {
        match (&old.kind, new) {
            (StageKind::Internal, StageKind::Internal) => Ok(Vec::new()),
            (
                StageKind::External { url: old_url, source: old_source },
                StageKind::External { url, mut source },
            ) => {
                if let (StageSource::Inline { secrets: known, .. }, StageSource::Inline { secrets, .. }) =
                    (old_source, &mut source)
                {
                    self.keep_secrets(&stage_owner(&old.name), known, secrets);
                }
                let is_same = url == *old_url && source == *old_source;
                Ok(if is_same {
                    Vec::new()
                } else {
                    vec![StageChange::SetUrl(url), StageChange::SetSource(source)]
                })
            }
            (StageKind::Internal, _) => {
                Err(self.target.needs_replacement("it is internal, and would lose its files"))
            }
            _ => Err(self.target.needs_replacement("it has a URL, and would become an empty internal stage")),
        }
    }

    fn webhook(&self, old: &NotificationIntegration, create: &TaskCommand) -> Result<TaskCommand> {
        let TaskCommand::CreateIntegration { name, enabled, mut webhook, comment, .. } =
            create.without_alert_options().clone()
        else {
            return Err(Error::internal(format!("{} does not create a webhook", create.name())));
        };
        self.keep_secret(&SecretLocation::webhook_url(&name).owner(), &old.webhook.url, &mut webhook.url);
        if let (Some(known), Some(header)) =
            (&old.webhook.authorization_header, &mut webhook.authorization_header)
        {
            self.keep_secret(&SecretLocation::webhook_header(&name).owner(), known, header);
        }
        let mut options = match create {
            TaskCommand::WithAlertOptions { options, .. } => options.clone(),
            _ => AlertOptions::default(),
        };
        let old_options = alerts::options(self.view, &old.name)?;
        if let (Some(known), Some(secret)) = (&old_options.secret, &mut options.secret) {
            self.keep_secret(&SecretLocation::webhook_secret(&name).owner(), known, secret);
        }
        let alter = TaskCommand::AlterIntegration { name, version: old.version, enabled, webhook, comment };
        Ok(alter.with_alert_options(&old_options, options))
    }

    /// Encryption is randomized. An unchanged secret keeps its ciphertext, so that definitions can be compared without keys.
    fn keep_secret(&self, owner: &str, old: &Sealed, new: &mut Sealed) {
        if let (Ok(before), Ok(after)) = (self.stores.open(owner, old), self.stores.open(owner, new))
            && before == after
        {
            new.clone_from(old);
        }
    }

    fn keep_secrets(&self, owner: &str, old: &BTreeMap<String, Sealed>, new: &mut BTreeMap<String, Sealed>) {
        for (key, secret) in new {
            if let Some(known) = old.get(key) {
                self.keep_secret(&format!("{owner}/{key}"), known, secret);
            }
        }
    }
}

/// Whether two definitions select and read files in the same way. Otherwise the pipe lists them again, and retries failed ones.
pub(crate) fn loads_alike(old: &PipeDefinition, new: &PipeDefinition) -> bool {
    normalized(&old.statement) == normalized(&new.statement)
        && old.settings == new.settings
        && old.auto_ingest == new.auto_ingest
}
