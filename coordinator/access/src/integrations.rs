//! Who may use a notification integration, and who may change where a webhook's messages go.

use stevedore_parser::ast::GivenName;
use stevedore_state::accounts::sponsors::Access;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::alerts::{AlertOptions, options};
use stevedore_state::event_sources::event_source;
use stevedore_state::tasks::{self, Webhook};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use super::dependents::users_of;
use super::{FoundObject, denied};

pub(crate) fn check_events(rights: &Rights, integration: &GivenName) -> Result<()> {
    let name =
        integration.resolve(|name| event_source(&**rights.view(), name).map(|source| source.is_some()))?;
    if Access::Events(name.clone()).is_held_by(rights)? {
        return Ok(());
    }
    let who = rights.shown();
    Err(Error::denied(format!("{who} may not receive the events of notification integration '{name}'"))
        .about(name)
        .hint("this requires ACCESS CONNECTION on the connection of its queue, or SUPER on *.*"))
}

/// The statement itself reports a webhook that does not exist.
pub(crate) fn check_alerts(rights: &Rights, integration: &GivenName) -> Result<()> {
    let exists = |name: &str| tasks::integration(&**rights.view(), name).map(|webhook| webhook.is_some());
    let name = integration.resolve(exists)?;
    if !exists(&name)? || Access::Webhook(name.clone()).is_held_by(rights)? {
        return Ok(());
    }
    Err(denied(rights, Privilege::Usage, &found(&name)))
}

/// A new URL receives errors that can quote rows, and a new host receives the header unless that is replaced too. A template
/// or a secret can name a channel or a recipient, so they count as part of the URL. WATCH uses the owner's privileges.
pub fn check_redirection(rights: &Rights, name: &str, new: &Webhook, alerts: &AlertOptions) -> Result<()> {
    let (view, found) = (&**rights.view(), found(name));
    let Some(old) = tasks::integration(view, name)?.map(|known| known.webhook) else { return Ok(()) };
    let old_alerts = options(view, name)?;
    let is_watching = old_alerts.watch.is_some() || alerts.watch.is_some();
    let is_same = old.url == new.url
        && old_alerts.body_template == alerts.body_template
        && old_alerts.secret == alerts.secret
        && (!is_watching || (old == *new && old_alerts.watch == alerts.watch));
    if is_same || rights.may(Privilege::Ownership, &found.object)? {
        return Ok(());
    }
    let refused = |why: &str| Err(denied(rights, Privilege::Ownership, &found).context(why));
    if is_watching {
        return refused("only the owner can change WATCH, or where a webhook with WATCH sends to");
    }
    if alerts.secret.is_some() && alerts.secret == old_alerts.secret {
        return refused("the stored WEBHOOK_SECRET would be sent to another URL or in another template");
    }
    let keeps_header =
        new.authorization_header.is_some() && new.authorization_header == old.authorization_header;
    if keeps_header && old.shown_url != new.shown_url {
        return refused("the stored authorization_header would be sent to another host");
    }
    for sender in users_of(view, &Access::Webhook(name.to_owned()), &[])?.into_iter().flatten() {
        let shows_errors = match sender {
            Object::Pipe(_) => Privilege::Monitor,
            Object::Table(_) => Privilege::Ownership,
            _ => Privilege::Usage,
        };
        if !rights.may(shows_errors, &sender)? {
            return refused("the errors of other users' tasks, pipes or tables would be sent to another URL");
        }
    }
    Ok(())
}

pub(crate) fn found(name: &str) -> FoundObject {
    FoundObject::new(Object::Integration(name.to_owned()), &[name])
}
