//! Which keys the secrets of the cluster are sealed with, and how they come under another one.
//!
//! Owns: the id of the key that seals, and those of older ones that something may still be sealed with. The keys
//! themselves are the coordinators'. A change begins with [`SealingCommand::Use`]; the leader then seals each secret anew
//! and retires the older key. Must never retire one that a secret here lies under, or take a secret under a retired one.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::secret::Sealed;
use stevedore_types::{Error, Result};

use crate::catalog::{self, StageKind, StageSource};
pub use crate::compat::in_sealing::*;
use crate::event::Event;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{keys, tasks};

/// The keys that secrets are sealed with, by their ids.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealingKeys {
    /// The one that seals.
    pub key_id: String,
    /// Since when it does.
    pub since_ms: UnixMillis,
    /// Older ones that are still needed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub older: Vec<String>,
}

impl SealingKeys {
    /// All of them, first the one that seals.
    pub fn all(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.key_id).chain(&self.older)
    }
}

/// Where a secret stands in the state.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SecretLocation {
    /// A key of a connection.
    Connection {
        /// The connection.
        name: String,
        /// As in `secret_access_key`.
        key: String,
    },
    /// A key of a stage's own.
    Stage {
        /// The stage.
        name: String,
        /// As in `secret_access_key`.
        key: String,
    },
    /// The URL of a notification integration's webhook.
    WebhookUrl { integration: String },
    /// The authorization header of a notification integration's webhook.
    WebhookHeader { integration: String },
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

    /// What the secret is sealed for.
    pub fn owner(&self) -> String {
        match self {
            Self::Connection { name, key } => format!("{}/{key}", connection_owner(name)),
            Self::Stage { name, key } => format!("{}/{key}", stage_owner(name)),
            Self::WebhookUrl { integration } => format!("notification/{integration}/url"),
            Self::WebhookHeader { integration } => format!("notification/{integration}/authorization_header"),
        }
    }

    /// The object that has it, as a user names it.
    pub fn object(&self) -> String {
        match self {
            Self::Connection { name, key: _ } => format!("connection '{name}'"),
            Self::Stage { name, key: _ } => format!("stage '{name}'"),
            Self::WebhookUrl { integration } | Self::WebhookHeader { integration } => {
                format!("notification integration '{integration}'")
            }
        }
    }
}

/// What the secrets of a connection are sealed for, each with its key behind a slash.
pub fn connection_owner(name: &str) -> String {
    format!("connection/{name}")
}

/// The same for those of a stage.
pub fn stage_owner(name: &str) -> String {
    format!("stage/{name}")
}

/// What changes the keys that secrets are sealed with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SealingCommand {
    /// From now on this key seals.
    Use { key_id: String },
    /// Puts a secret that was sealed anew in its place, unless that has another one by now.
    Reseal {
        place: SecretLocation,
        /// The nonce of the sealed value that it takes the place of.
        nonce: String,
        /// The secret.
        sealed: Sealed,
    },
    /// Nothing outside of the catalog is sealed with these older keys any more.
    Retire {
        /// The key that sealed when that was found.
        key_id: String,
        /// Their ids.
        older: Vec<String>,
    },
}

impl SealingCommand {
    /// The name, for logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Use { .. } => "use_sealing_key",
            Self::Reseal { .. } => "reseal_secret",
            Self::Retire { .. } => "retire_sealing_keys",
        }
    }
}

/// The keys in use; `None` while nobody has said which.
pub fn sealing_keys(view: &dyn ReadView) -> Result<Option<SealingKeys>> {
    keys::read(view, &keys::sealing_keys())
}

/// All secrets, but those in the plans of jobs.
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
    for integration in tasks::integrations(view)? {
        let name = integration.name;
        if let Some(header) = integration.webhook.authorization_header {
            found.push((SecretLocation::WebhookHeader { integration: name.clone() }, header));
        }
        found.push((SecretLocation::WebhookUrl { integration: name }, integration.webhook.url));
    }
    Ok(found)
}

/// Refuses secrets under a key that is not in use any more: whoever brings them was told so a moment later.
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
    writes.event(Event::SealingKeysChanged);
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
        SecretLocation::Stage { name, key } => {
            if let Some(mut stage) = catalog::stage(writes.view(), name)?
                && let StageKind::External { source: StageSource::Inline { secrets, .. }, .. } =
                    &mut stage.kind
                && takes(secrets.get_mut(key))
            {
                writes.put(keys::stage(name), &stage)?;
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
    // Whoever changed the key meanwhile may need them again.
    let Some(mut keys) = sealing_keys(writes.view())?.filter(|keys| keys.key_id == key_id) else {
        return Ok(());
    };
    let needed: BTreeSet<String> =
        secrets(writes.view())?.into_iter().map(|(_, sealed)| sealed.key_id).collect();
    let before = keys.older.len();
    keys.older.retain(|key| needed.contains(key) || !retired.contains(key));
    if keys.older.len() < before { put(writes, &keys) } else { Ok(()) }
}
