//! Notification integrations as rows.

use std::collections::BTreeMap;

use serde_json::json;
use stevedore_bind::columns::statements::INTEGRATIONS;
use stevedore_bind::execution::Execution;
use stevedore_bind::names::require_integration;
use stevedore_bind::results::Value;
use stevedore_jobs::webhooks::options::shown;
use stevedore_state::ReadView;
use stevedore_state::event_sources::{Channel, EventSource, event_source, event_sources};
use stevedore_state::tasks::{self, NotificationIntegration};
use stevedore_types::Result;
use stevedore_types::queue_kind::QueueKind;
use stevedore_types::secret::MASK;

use super::Listings;
use super::like::Like;

fn webhook_row(view: &dyn ReadView, integration: &NotificationIntegration) -> Result<Vec<Value>> {
    let webhook = &integration.webhook;
    let mut options = json!({ "url": webhook.shown_url, "method": webhook.method });
    if let Some(options) = options.as_object_mut() {
        options.extend(
            webhook.authorization_header.as_ref().map(|_| ("authorization_header".into(), MASK.into())),
        );
        options.extend(shown(view, &integration.name)?);
    }
    Ok(vec![
        integration.created_on_ms.into(),
        integration.name.as_str().into(),
        "WEBHOOK".into(),
        integration.enabled.into(),
        options.to_string().into(),
        integration.comment.as_str().into(),
    ])
}

fn source_row(source: &EventSource) -> Vec<Value> {
    let options = match &source.channel {
        Channel::Queue { kind: QueueKind::PubSub, url, connection } => {
            let (endpoint, subscription) = url.split_once("/v1/").unwrap_or_default();
            json!({ "connection_name": connection, "endpoint_url": endpoint, "subscription": subscription })
        }
        Channel::Queue { kind: _, url, connection } => json!({ "connection_name": connection, "url": url }),
        Channel::Http { token: _ } => json!({ "token": MASK }),
    };
    vec![
        source.created_on_ms.into(),
        source.name.as_str().into(),
        source.channel.type_name().into(),
        source.enabled.into(),
        options.to_string().into(),
        source.comment.as_str().into(),
    ]
}

impl Listings {
    pub(crate) async fn show_notifications(&self, like: Option<&str>) -> Result<Execution> {
        let (view, like) = (self.context.replica.read().await?, Like::new(like)?);
        let (webhooks, sources) = (tasks::integrations(&*view)?, event_sources(&*view)?);
        let mut rows: BTreeMap<_, _> = webhooks
            .iter()
            .map(|webhook| Ok((&webhook.name, webhook_row(&*view, webhook)?)))
            .collect::<Result<_>>()?;
        rows.extend(sources.iter().map(|source| (&source.name, source_row(source))));
        rows.retain(|name, _| like.matches(name));
        Execution::rows(INTEGRATIONS, &rows.into_values().collect::<Vec<_>>())
    }

    pub(crate) async fn desc_notification(&self, name: &str) -> Result<Execution> {
        let view = self.context.replica.read().await?;
        let row = match event_source(&*view, name)? {
            Some(source) => source_row(&source),
            None => webhook_row(&*view, &require_integration(&*view, name)?)?,
        };
        Execution::rows(INTEGRATIONS, &[row])
    }
}
