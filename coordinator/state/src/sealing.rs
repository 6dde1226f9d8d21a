//! Tracks the sealing keys that encrypt the cluster's secrets, and their rotation.
//!
//! Owns the id of the current key and the ids of older keys that may still be in use. The coordinators hold the keys
//! themselves. A rotation starts with [`SealingCommand::Use`]. The leader then re-encrypts each secret and retires the older
//! key. Never retires a key that a stored secret is encrypted with, and never accepts a secret encrypted with a retired key.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::secret::Sealed;
use stevedore_types::{Error, Result};

use crate::catalog::{self, StageKind, StageSource};
use crate::event_sources::{self, Channel};
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{alerts, external_catalogs, keys, tasks};

/// The ids of the sealing keys in use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealingKeys {
    /// The current key, which encrypts new secrets.
    pub key_id: String,
    /// When it became the current key.
    pub since_ms: UnixMillis,
    /// Older keys that are still needed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub older: Vec<String>,
}

impl SealingKeys {
    /// All key ids, starting with the current one.
    pub fn all(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.key_id).chain(&self.older)
    }
}

/// Where a secret is stored in the state.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SecretLocation {
    /// A secret option of a connection.
    Connection {
        name: String,
        /// The option name, such as `secret_access_key`.
        key: String,
    },
    /// A secret option given in a stage's definition.
    Stage {
        name: String,
        /// The option name, such as `secret_access_key`.
        key: String,
    },
    /// The URL of a notification integration's webhook.
    WebhookUrl { integration: String },
    /// The authorization header of a notification integration's webhook.
    WebhookHeader { integration: String },
    /// A secret option of an external catalog.
    Catalog { name: String, key: String },
    /// The token of a notification integration of type HTTP.
    EventToken { integration: String },
    /// The WEBHOOK_SECRET of a notification integration. Feature level 4.
    WebhookSecret { integration: String },
    /// The SQL of a task that has a signed URL. Feature level 7.
    Task { name: String, part: String },
}

impl SecretLocation {
    /// The URL of an integration's webhook.
    pub fn webhook_url(integration: &str) -> Self {
        Self::WebhookUrl { integration: integration.to_owned() }
    }

    /// The authorization header of an integration's webhook.
    pub fn webhook_header(integration: &str) -> Self {
        Self::WebhookHeader { integration: integration.to_owned() }
    }

    pub fn webhook_secret(integration: &str) -> Self {
        Self::WebhookSecret { integration: integration.to_owned() }
    }

    pub fn event_token(integration: &str) -> Self {
        Self::EventToken { integration: integration.to_owned() }
    }

    /// The owner string that the encrypted secret is bound to.
    pub fn owner(&self) -> String {
        match self {
            Self::Connection { name, key } => format!("{}/{key}", connection_owner(name)),
            Self::Stage { name, key } => format!("{}/{key}", stage_owner(name)),
            Self::Task { name, part } => format!("{}/{part}", task_owner(name)),
            Self::Catalog { name, key } => format!("{}/{key}", external_catalogs::secret_owner(name)),
            Self::WebhookUrl { integration } => format!("notification/{integration}/url"),
            Self::WebhookHeader { integration } => format!("notification/{integration}/authorization_header"),
            Self::WebhookSecret { integration } => format!("notification/{integration}/secret"),
            Self::EventToken { integration } => format!("notification/{integration}/token"),
        }
    }

    /// The user-facing name of the object that holds the secret.
    pub fn object(&self) -> String {
        match self {
            Self::Connection { name, key: _ } => format!("connection '{name}'"),
            Self::Stage { name, key: _ } => format!("stage '{name}'"),
            Self::Task { name, part: _ } => format!("task '{name}'"),
            Self::Catalog { name, key: _ } => format!("catalog '{name}'"),
            Self::WebhookUrl { integration }
            | Self::WebhookHeader { integration }
            | Self::WebhookSecret { integration }
            | Self::EventToken { integration } => {
                format!("notification integration '{integration}'")
            }
        }
    }
}

/// The owner prefix for the secrets of a connection. Each secret appends a slash and its option name.
pub fn connection_owner(name: &str) -> String {
    format!("connection/{name}")
}

/// Like [`connection_owner`], for a stage.
pub fn stage_owner(name: &str) -> String {
    format!("stage/{name}")
}

/// Like [`connection_owner`], for a task.
pub fn task_owner(name: &str) -> String {
    format!("task/{name}")
}

/// A step of sealing key rotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SealingCommand {
    /// Makes this the current key.
    Use { key_id: String },
    /// Replaces a secret with its re-encrypted value, unless the secret has changed in the meantime.
    Reseal {
        place: SecretLocation,
        /// The nonce of the encrypted value to replace.
        nonce: String,
        /// The re-encrypted secret.
        sealed: Sealed,
    },
    /// Declares that nothing outside the catalog is still encrypted with these older keys.
    Retire {
        /// The key that was current when this was checked.
        key_id: String,
        /// The ids of the keys to retire.
        older: Vec<String>,
    },
}

impl SealingCommand {
    /// The command's name in logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Use { .. } => "use_sealing_key",
            Self::Reseal { .. } => "reseal_secret",
            Self::Retire { .. } => "retire_sealing_keys",
        }
    }
}

/// Returns the keys in use, or `None` if none has been set yet.
pub fn sealing_keys(view: &dyn ReadView) -> Result<Option<SealingKeys>> {
    keys::read(view, &keys::sealing_keys())
}

/// Returns all secrets except those in job plans.
pub fn secrets(view: &dyn ReadView) -> Result<Vec<(SecretLocation, Sealed)>> {
    let mut found = Vec::new();
    for connection in catalog::connections(view)? {
        for (key, sealed) in connection.secrets {
            found.push((SecretLocation::Connection { name: connection.name.clone(), key }, sealed));
        }
    }
    for stage in catalog::stages(view)? {
        if let StageKind::External { source: StageSource::Inline { secrets, .. }, .. } = stage.kind {
            for (key, sealed) in secrets {
                found.push((SecretLocation::Stage { name: stage.name.clone(), key }, sealed));
            }
        }
    }
    for catalog in external_catalogs::catalogs(view)? {
        for (key, sealed) in catalog.secrets {
            found.push((SecretLocation::Catalog { name: catalog.name.clone(), key }, sealed));
        }
    }
    for task in tasks::tasks(view)? {
        for (part, sealed) in task.definition.sealed {
            found.push((SecretLocation::Task { name: task.name.clone(), part }, sealed));
        }
    }
    for integration in tasks::integrations(view)? {
        let name = integration.name;
        if let Some(header) = integration.webhook.authorization_header {
            found.push((SecretLocation::WebhookHeader { integration: name.clone() }, header));
        }
        if let Some(secret) = alerts::options(view, &name)?.secret {
            found.push((SecretLocation::webhook_secret(&name), secret));
        }
        found.push((SecretLocation::WebhookUrl { integration: name }, integration.webhook.url));
    }
    for source in event_sources::event_sources(view)? {
        if let Channel::Http { token } = source.channel {
            found.push((SecretLocation::event_token(&source.name), token));
        }
    }
    Ok(found)
}

/// Refuses secrets encrypted with a key that is no longer in use. The proposer learned of the rotation a moment too late.
pub(crate) fn check<'a>(writes: &WriteSet<'_>, secrets: impl IntoIterator<Item = &'a Sealed>) -> Outcome<()> {
    let Some(keys) = sealing_keys(writes.view())? else { return Ok(()) };
    let is_in_use = |sealed: &&Sealed| keys.all().any(|key| *key == sealed.key_id);
    match secrets.into_iter().find(|sealed| !is_in_use(sealed)) {
        None => Ok(()),
        Some(sealed) => refuse(
            Error::conflict(format!(
                "a secret is sealed with key {}, and the cluster uses key {}",
                sealed.key_id, keys.key_id
            ))
            .retryable(true)
            .hint("the sealing key has just changed: run the statement again"),
        ),
    }
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &SealingCommand) -> Outcome<CommandResult> {
    match command {
        SealingCommand::Use { key_id } => use_key(writes, key_id)?,
        SealingCommand::Reseal { place, nonce, sealed } => reseal(writes, place, nonce, sealed)?,
        SealingCommand::Retire { key_id, older } => retire(writes, key_id, older)?,
    }
    Ok(CommandResult::Done)
}

fn put(writes: &mut WriteSet<'_>, keys: &SealingKeys) -> Outcome<()> {
    writes.put(keys::sealing_keys(), keys)?;
    Ok(())
}

fn use_key(writes: &mut WriteSet<'_>, key_id: &str) -> Outcome<()> {
    let known = sealing_keys(writes.view())?;
    if known.as_ref().is_some_and(|known| known.key_id == key_id) {
        return Ok(());
    }
    let mut older: BTreeSet<String> =
        secrets(writes.view())?.into_iter().map(|(_, sealed)| sealed.key_id).collect();
    older.extend(known.iter().flat_map(SealingKeys::all).cloned());
    older.remove(key_id);
    let keys = SealingKeys {
        key_id: key_id.to_owned(),
        since_ms: writes.now_ms,
        older: older.into_iter().collect(),
    };
    put(writes, &keys)
}

fn reseal(writes: &mut WriteSet<'_>, place: &SecretLocation, nonce: &str, sealed: &Sealed) -> Outcome<()> {
    check(writes, [sealed])?;
    let takes = |slot: Option<&mut Sealed>| match slot {
        Some(slot) if slot.nonce() == nonce => {
            slot.clone_from(sealed);
            true
        }
        _ => false,
    };
    match place {
        SecretLocation::Connection { name, key } => {
            if let Some(mut connection) = catalog::connection(writes.view(), name)?
                && takes(connection.secrets.get_mut(key))
            {
                writes.put(keys::connection(name), &connection)?;
            }
        }
        SecretLocation::Catalog { name, key } => {
            if let Some(mut catalog) = external_catalogs::catalog(writes.view(), name)?
                && takes(catalog.secrets.get_mut(key))
            {
                writes.put(keys::external_catalog(name), &catalog)?;
            }
        }
        SecretLocation::Stage { name, key } => {
            if let Some(mut stage) = catalog::stage(writes.view(), name)?
                && let StageKind::External { source: StageSource::Inline { secrets, .. }, .. } =
                    &mut stage.kind
                && takes(secrets.get_mut(key))
            {
                writes.put(keys::stage(name), &stage)?;
            }
        }
        SecretLocation::Task { name, part } => {
            if let Some(mut task) = tasks::task(writes.view(), name)?
                && takes(task.definition.sealed.get_mut(part))
            {
                writes.put(keys::task(name), &task)?;
            }
        }
        SecretLocation::EventToken { integration } => {
            if let Some(mut source) = event_sources::event_source(writes.view(), integration)?
                && let Channel::Http { token } = &mut source.channel
                && takes(Some(token))
            {
                writes.put(event_sources::source_key(integration), &source)?;
            }
        }
        SecretLocation::WebhookSecret { integration } => {
            let mut options = alerts::options(writes.view(), integration)?;
            if takes(options.secret.as_mut()) {
                alerts::set_options(writes, integration, &options)?;
            }
        }
        SecretLocation::WebhookUrl { integration } | SecretLocation::WebhookHeader { integration } => {
            if let Some(mut record) = tasks::integration(writes.view(), integration)? {
                let slot = match place {
                    SecretLocation::WebhookUrl { .. } => Some(&mut record.webhook.url),
                    _ => record.webhook.authorization_header.as_mut(),
                };
                if takes(slot) {
                    writes.put(keys::integration(integration), &record)?;
                }
            }
        }
    }
    Ok(())
}

fn retire(writes: &mut WriteSet<'_>, key_id: &str, retired: &[String]) -> Outcome<()> {
    // If the key has changed in the meantime, the older keys may be needed again.
    let Some(mut keys) = sealing_keys(writes.view())?.filter(|keys| keys.key_id == key_id) else {
        return Ok(());
    };
    let needed: BTreeSet<String> =
        secrets(writes.view())?.into_iter().map(|(_, sealed)| sealed.key_id).collect();
    let before = keys.older.len();
    keys.older.retain(|key| needed.contains(key) || !retired.contains(key));
    if keys.older.len() < before { put(writes, &keys) } else { Ok(()) }
}
