//! Notification integrations: the webhooks that receive the alerts of tasks and pipes.

use stevedore_access::integrations::check_redirection;
use stevedore_bind::columns::statements::WEBHOOK_TEST;
use stevedore_bind::execution::Execution;
use stevedore_bind::names::{mode_flags, require_integration};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::webhooks::has_any_placeholder;
use stevedore_jobs::webhooks::options::changed;
use stevedore_jobs::webhooks::send_test;
use stevedore_parser::ast::{
    AlertOption, ConfigureWebhook, CreateMode, NotificationOptions, WatchScope, WebhookAction, WebhookOptions,
};
use stevedore_state::alerts::{self, AlertOptions};
use stevedore_state::command::Command;
use stevedore_state::event_sources::event_source;
use stevedore_state::sealing::SecretLocation;
use stevedore_state::tasks::{TaskCommand, Webhook};
use stevedore_types::secret::{MASK, Secret};
use stevedore_types::{Error, ErrorKind, Result};
use url::Url;

use super::event_sources::{alter_command, type_mismatch};
use crate::core::Engine;

const DEFAULT_METHOD: &str = "POST";

impl Engine {
    /// Validates a webhook's URL and encrypts it.
    fn sealed_url(
        &self,
        integration: &str,
        url: &Secret<String>,
    ) -> Result<(stevedore_types::secret::Sealed, String)> {
        let parsed = Url::parse(url.expose())
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https") && url.has_host())
            .ok_or_else(|| {
                Error::invalid("the url of a webhook must be an http or https URL")
                    .hint("for example, https://hooks.example.com/services/…")
            })?;
        if has_any_placeholder(url.expose()) {
            return Err(Error::not_supported("placeholders in the url of a webhook").hint(
                "write the whole URL, which is stored encrypted; placeholders work in WEBHOOK_BODY_TEMPLATE",
            ));
        }
        self.stores.egress().check_url(&parsed)?;
        let port = parsed.port().map(|port| format!(":{port}")).unwrap_or_default();
        let shown = format!("{}://{}{port}/{MASK}", parsed.scheme(), parsed.host_str().unwrap_or_default());
        Ok((self.stores.seal(&SecretLocation::webhook_url(integration).owner(), url)?, shown))
    }

    /// Returns a webhook with a statement's changes applied.
    fn webhook(&self, name: &str, known: Option<&Webhook>, options: &WebhookOptions) -> Result<Webhook> {
        let (url, shown_url) = match (&options.url, known) {
            (Some(url), _) => self.sealed_url(name, url)?,
            (None, Some(known)) => (known.url.clone(), known.shown_url.clone()),
            (None, None) => return Err(Error::invalid("a webhook needs a url")),
        };
        let authorization_header = match &options.authorization_header {
            Some(header) if header.expose().is_empty() => None,
            Some(header) if header.expose().chars().any(|c| c.is_control() || !c.is_ascii()) => {
                return Err(Error::invalid("the authorization_header of a webhook must be printable ASCII"));
            }
            Some(header) => Some(self.stores.seal(&SecretLocation::webhook_header(name).owner(), header)?),
            None => known.and_then(|known| known.authorization_header.clone()),
        };
        let method = options.method.clone().or_else(|| known.map(|known| known.method.clone()));
        let method = method.unwrap_or_else(|| DEFAULT_METHOD.to_owned());
        Ok(Webhook { url, shown_url, method, authorization_header })
    }

    async fn check_watched_database(&self, changes: &[AlertOption]) -> Result<()> {
        for change in changes {
            if let AlertOption::Watch(Some(WatchScope::Database(name))) = change {
                Box::pin(self.require_database(name)).await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn test_webhook(&self, name: &str) -> Result<Execution> {
        let view = self.replica.read().await?;
        if event_source(&*view, name)?.is_some() {
            let message = format!("notification integration '{name}' is an event source, and sends nothing");
            return Err(Error::invalid(message)
                .about(name)
                .hint("TEST takes an integration of type WEBHOOK"));
        }
        require_integration(&*view, name)?;
        drop(view);
        let reply = send_test(&self.replica, &self.stores, name).await?;
        Execution::rows(WEBHOOK_TEST, &[vec![i64::from(reply.status).into(), reply.excerpt.into()]])
    }

    pub(crate) async fn configure_webhook(
        &self,
        handle: &StatementHandle,
        ConfigureWebhook { options, alerts, action }: &ConfigureWebhook,
    ) -> Result<Execution> {
        match *action {
            WebhookAction::Create(mode) => {
                self.proposer.command(handle, self.bind_webhook(handle, options, alerts, mode).await?).await
            }
            WebhookAction::Alter { if_exists } => {
                self.alter_notification(handle, options, alerts, if_exists).await
            }
        }
    }

    pub(crate) async fn bind_webhook(
        &self,
        handle: &StatementHandle,
        options: &NotificationOptions,
        changes: &[AlertOption],
        mode: CreateMode,
    ) -> Result<Command> {
        let (if_not_exists, or_replace) = mode_flags(mode);
        let webhook = self.webhook(
            &options.name,
            None,
            options.webhook.as_ref().unwrap_or(&WebhookOptions::default()),
        )?;
        let alerts = changed(&self.stores, &options.name, AlertOptions::default(), changes)?;
        self.check_watched_database(changes).await?;
        if or_replace {
            check_redirection(&self.access.rights(&handle.who).await?, &options.name, &webhook, &alerts)?;
        }
        let command = TaskCommand::CreateIntegration {
            name: options.name.clone(),
            enabled: options.enabled.unwrap_or(true),
            webhook,
            comment: options.comment.clone().unwrap_or_default(),
            if_not_exists,
            or_replace,
        };
        Ok(Command::Task(command.with_alert_options(&AlertOptions::default(), alerts)))
    }

    pub(crate) async fn alter_notification(
        &self,
        handle: &StatementHandle,
        options: &NotificationOptions,
        changes: &[AlertOption],
        if_exists: bool,
    ) -> Result<Execution> {
        self.check_watched_database(changes).await?;
        let rights = self.access.rights(&handle.who).await?;
        self.read_and_propose(handle, |view| {
            if let Some(source) = event_source(view, &options.name)? {
                if options.webhook.is_some() {
                    return Err(type_mismatch(&source.name, source.channel.type_name()));
                }
                return Ok(Some(alter_command(source, options.enabled, options.comment.as_ref())));
            }
            let known = match require_integration(view, &options.name) {
                Err(error) if if_exists && error.kind() == ErrorKind::NotFound => return Ok(None),
                known => known?,
            };
            let webhook = match &options.webhook {
                Some(webhook) => self.webhook(&known.name, Some(&known.webhook), webhook)?,
                None => known.webhook,
            };
            let old = alerts::options(view, &known.name)?;
            let alerts = changed(&self.stores, &known.name, old.clone(), changes)?;
            check_redirection(&rights, &known.name, &webhook, &alerts)?;
            let command = TaskCommand::AlterIntegration {
                name: known.name,
                version: known.version,
                enabled: options.enabled.unwrap_or(known.enabled),
                webhook,
                comment: options.comment.clone().unwrap_or(known.comment),
            };
            Ok(Some(Command::Task(command.with_alert_options(&old, alerts))))
        })
        .await
    }
}
