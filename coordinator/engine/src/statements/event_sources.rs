//! Notification integrations that receive events for pipes.

use std::ops::RangeInclusive;

use stevedore_bind::execution::Execution;
use stevedore_bind::names::{mode_flags, require_integration};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{CreateMode, EventChannelOptions, EventSourceOptions};
use stevedore_pipes::events::open_queue;
use stevedore_state::catalog::require_connection;
use stevedore_state::command::Command;
use stevedore_state::event_sources::{Channel, EventSource, EventSourceCommand, event_source};
use stevedore_state::sealing::SecretLocation;
use stevedore_state::view::ReadView;
use stevedore_types::{Error, ErrorKind, Result};

use crate::core::Engine;

/// Requests with a wrong token are not throttled, so a token must be too long to guess.
const TOKEN_LENGTHS: RangeInclusive<usize> = 16..=1024;

pub(super) fn type_mismatch(name: &str, actual: &str) -> Error {
    Error::invalid(format!("notification integration '{name}' is of type {actual}"))
        .hint("use CREATE OR REPLACE NOTIFICATION INTEGRATION to change the type")
}

pub(super) fn alter_command(source: EventSource, enabled: Option<bool>, comment: Option<&String>) -> Command {
    let (enabled, comment) = (enabled.unwrap_or(source.enabled), comment.cloned().unwrap_or(source.comment));
    Command::EventSource(EventSourceCommand::Alter(EventSource { enabled, comment, ..source }))
}

impl Engine {
    /// Validates a channel without contacting its queue.
    fn event_channel(&self, view: &dyn ReadView, options: &EventSourceOptions) -> Result<Channel> {
        match &options.channel {
            EventChannelOptions::Queue { kind, url, connection } => {
                let queue = open_queue(&self.stores, *kind, url, &require_connection(view, connection)?)?;
                Ok(Channel::Queue {
                    kind: *kind,
                    url: queue.url().to_owned(),
                    connection: connection.clone(),
                })
            }
            EventChannelOptions::Http { token } => {
                let bytes = token.expose().as_bytes();
                if !TOKEN_LENGTHS.contains(&bytes.len()) || !bytes.iter().all(u8::is_ascii_graphic) {
                    let (min, max) = TOKEN_LENGTHS.into_inner();
                    let message =
                        format!("the token must have {min} to {max} ASCII characters and no spaces");
                    return Err(Error::invalid(message).hint("generate one with: openssl rand -hex 16"));
                }
                Ok(Channel::Http {
                    token: self.stores.seal(&SecretLocation::event_token(&options.name).owner(), token)?,
                })
            }
        }
    }

    pub(crate) async fn bind_event_source(
        &self,
        options: &EventSourceOptions,
        mode: CreateMode,
    ) -> Result<Command> {
        let (if_not_exists, or_replace) = mode_flags(mode);
        let command = EventSourceCommand::Create {
            channel: self.event_channel(&*self.replica.read().await?, options)?,
            name: options.name.clone(),
            enabled: options.enabled.unwrap_or(true),
            comment: options.comment.clone().unwrap_or_default(),
            if_not_exists,
            or_replace,
        };
        Ok(Command::EventSource(command))
    }

    pub(crate) async fn alter_event_source(
        &self,
        handle: &StatementHandle,
        options: &EventSourceOptions,
        if_exists: bool,
    ) -> Result<Execution> {
        self.read_and_propose(handle, |view| {
            let Some(source) = event_source(view, &options.name)? else {
                return match require_integration(view, &options.name) {
                    Ok(webhook) => Err(type_mismatch(&webhook.name, "WEBHOOK")),
                    Err(error) if if_exists && error.kind() == ErrorKind::NotFound => Ok(None),
                    Err(error) => Err(error),
                };
            };
            let channel = self.event_channel(view, options)?;
            if channel.type_name() != source.channel.type_name() {
                return Err(type_mismatch(&source.name, source.channel.type_name()));
            }
            Ok(Some(alter_command(
                EventSource { channel, ..source },
                options.enabled,
                options.comment.as_ref(),
            )))
        })
        .await
    }
}
