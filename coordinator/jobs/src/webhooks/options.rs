//! Validates and displays WATCH, EVENTS, GROUP_INTERVAL, WEBHOOK_BODY_TEMPLATE and WEBHOOK_SECRET.

use std::collections::BTreeSet;

use serde_json::Value;
use stevedore_parser::ast::{AlertOption, WatchScope, duration_text};
use stevedore_state::alerts::{self, AlertOptions, Kind, Watch};
use stevedore_state::sealing::SecretLocation;
use stevedore_state::{ReadView, problems};
use stevedore_tables::stores::Stores;
use stevedore_types::clock::DAY_MS;
use stevedore_types::secret::MASK;
use stevedore_types::{Error, Result};

use super::{template, timestamp};

/// Applies the clauses of CREATE or ALTER.
pub fn changed(
    stores: &Stores,
    integration: &str,
    mut options: AlertOptions,
    changes: &[AlertOption],
) -> Result<AlertOptions> {
    for change in changes {
        match change {
            AlertOption::Events(names) => options.events = events(names)?,
            AlertOption::GroupInterval(Some(ms)) if *ms > DAY_MS.unsigned_abs() => {
                return Err(Error::invalid("GROUP_INTERVAL must be at most 24 HOUR"));
            }
            AlertOption::GroupInterval(ms) => options.group_interval_ms = *ms,
            AlertOption::BodyTemplate(text) => {
                text.as_deref().map(template::check).transpose()?;
                options.body_template.clone_from(text);
            }
            AlertOption::Secret(secret) => {
                let owner = SecretLocation::webhook_secret(integration).owner();
                options.secret = secret.as_ref().map(|secret| stores.seal(&owner, secret)).transpose()?;
            }
            AlertOption::Watch(scope) => {
                options.watch = scope.as_ref().map(|scope| match scope {
                    WatchScope::Cluster => Watch::Cluster,
                    WatchScope::Database(name) => Watch::Database(name.clone()),
                });
            }
        }
    }
    if options.secret.is_none() && has_placeholder(&options, "SECRET") {
        return Err(Error::invalid("WEBHOOK_BODY_TEMPLATE uses the secret, but the webhook has none")
            .hint("set WEBHOOK_SECRET = '…', or remove the placeholder from the template"));
    }
    Ok(options)
}

pub(super) fn has_placeholder(options: &AlertOptions, name: &str) -> bool {
    options.body_template.as_deref().is_some_and(|text| template::uses(text, name))
}

fn events(names: &[String]) -> Result<BTreeSet<Kind>> {
    let known = AlertOptions::EVENTS.map(|(name, _)| name);
    if let Some(name) = names.iter().find(|name| *name != "ALL" && !known.contains(&name.as_str())) {
        return Err(Error::invalid(format!("EVENTS has the unknown event {name}"))
            .hint(format!("allowed: ALL, {}; failures are always sent", known.join(", "))));
    }
    let is_named = |event: &str| names.iter().any(|name| name == event || name == "ALL");
    Ok(AlertOptions::EVENTS.into_iter().filter(|(name, _)| is_named(name)).map(|(_, kind)| kind).collect())
}

/// The options that are in effect, and why deliveries fail, for SHOW and DESC.
pub fn shown(view: &dyn ReadView, integration: &str) -> Result<Vec<(String, Value)>> {
    let options = alerts::options(view, integration)?;
    let failure = problems::delivery_failure(view, integration)?;
    let received = AlertOptions::EVENTS.into_iter().filter(|(_, kind)| options.receives(*kind));
    let events: Vec<&str> = received.map(|(name, _)| name).collect();
    let watch = options.watch.as_ref().map(|watch| match watch {
        Watch::Cluster => "CLUSTER".to_owned(),
        Watch::Database(name) => format!("DATABASE {name}"),
    });
    // A webhook that selects nothing shows only what it was created with.
    let selects = !options.events.is_empty() || watch.is_some();
    let shows_interval = selects || options.group_interval_ms.is_some();
    let values: [(&str, Option<Value>); 7] = [
        ("events", selects.then(|| events.into())),
        ("group_interval", shows_interval.then(|| duration_text(options.interval_ms()).into())),
        ("body_template", options.body_template.as_deref().map(Value::from)),
        ("secret", options.secret.as_ref().map(|_| MASK.into())),
        ("watch", watch.map(Value::from)),
        ("failing_since", failure.as_ref().map(|failure| timestamp(failure.since_ms))),
        ("last_failure", failure.map(|failure| failure.error.into())),
    ];
    Ok(values.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect())
}
