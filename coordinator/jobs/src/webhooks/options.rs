//! Validates and displays EVENTS, GROUP_INTERVAL and WEBHOOK_BODY_TEMPLATE.

use std::collections::BTreeSet;

use serde_json::Value;
use stevedore_parser::ast::{AlertOption, duration_text};
use stevedore_state::alerts::{AlertOptions, Kind};
use stevedore_types::clock::DAY_MS;
use stevedore_types::{Error, Result};

use super::template;

/// Applies the clauses of CREATE or ALTER.
pub fn changed(mut options: AlertOptions, changes: &[AlertOption]) -> Result<AlertOptions> {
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
        }
    }
    Ok(options)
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

/// The options that are in effect, for SHOW and DESC.
pub fn shown(options: &AlertOptions) -> impl Iterator<Item = (String, Value)> + use<> {
    let events = AlertOptions::EVENTS.into_iter().filter(|(_, kind)| options.events.contains(kind));
    let values: [(&str, Option<Value>); 3] = [
        ("events", (!options.events.is_empty()).then(|| events.map(|(name, _)| name).collect())),
        ("group_interval", options.interval_ms().map(|ms| duration_text(ms).into())),
        ("body_template", options.body_template.as_deref().map(Value::from)),
    ];
    values.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)))
}
