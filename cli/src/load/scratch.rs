//! Temporary objects of a load: stages and file formats with unique names.
//!
//! Each object is recorded before it is created, so that an interrupted load can still drop it. Objects left by a killed load
//! are dropped by a later load after a day; their names contain their creation time.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use stevedore_detect::plan::Files;
use stevedore_parser::quote::literal;
use stevedore_types::error::ResultExt;
use stevedore_types::scratch_names::{PREFIX, creation_time};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::environment::Connection;
use super::job::is_lost;
use super::rows_of;
use crate::client::Client;

/// No load needs its temporary objects for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

/// An older stage is not given to another load, so that it is not taken for abandoned while that runs.
const SHARED_FOR: Duration = Duration::from_secs(60 * 60);

/// The temporary objects of one load.
pub(crate) struct Scratch<'a> {
    client: &'a Client,
    /// Kinds and names, in creation order.
    made: Mutex<Vec<(&'static str, String)>>,
    /// The name and definition of the newest stage.
    last_stage: Mutex<Option<(String, String)>>,
    shared: Option<&'a SharedStage<'a>>,
}

/// The stage that the loads of several tables have in common, if their files are in one directory.
pub(super) struct SharedStage<'a> {
    url: String,
    scratch: Scratch<'a>,
    /// Held while the stage is created.
    creating: tokio::sync::Mutex<()>,
}

impl<'a> SharedStage<'a> {
    /// [`Self::clear`] must follow.
    pub(super) fn new(client: &'a Client, url: String) -> Self {
        Self { url, scratch: Scratch::new(client), creating: tokio::sync::Mutex::default() }
    }

    async fn name(&self, definition: String) -> Result<String> {
        let _creating = self.creating.lock().await;
        let last = self.scratch.last_stage.lock().unwrap_or_else(PoisonError::into_inner).clone();
        match last {
            Some((name, known))
                if known == definition && !is_older_than(&name, SHARED_FOR, SystemTime::now()) =>
            {
                Ok(name)
            }
            _ => self.scratch.own_stage(definition).await,
        }
    }

    pub(super) async fn clear(&self) -> Result<()> {
        self.scratch.clear().await
    }
}

impl<'a> Scratch<'a> {
    pub(crate) fn new(client: &'a Client) -> Self {
        Self { client, made: Mutex::new(Vec::new()), last_stage: Mutex::new(None), shared: None }
    }

    pub(super) fn sharing(client: &'a Client, stage: Option<&'a SharedStage<'a>>) -> Self {
        Self { shared: stage, ..Self::new(client) }
    }

    pub(super) fn client(&self) -> &Client {
        self.client
    }

    /// Creates a stage and returns its name.
    pub(super) async fn stage(&self, url: &str, connection: &Connection) -> Result<String> {
        let definition = format!("URL = {}{}", literal(url), connection.in_sql());
        match self.shared.filter(|shared| shared.url == url) {
            Some(shared) => shared.name(definition).await,
            None => self.own_stage(definition).await,
        }
    }

    async fn own_stage(&self, definition: String) -> Result<String> {
        let name = self.make("STAGE", &definition).await?;
        *self.last_stage.lock().unwrap_or_else(PoisonError::into_inner) = Some((name.clone(), definition));
        Ok(name)
    }

    /// Makes `files` readable again after [`Self::clear`].
    pub(super) async fn reopen(&self, files: &Files) -> Result<Files> {
        let (stage, prefix) = files.stage_and_prefix();
        let last = self.last_stage.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let Some((_, definition)) = last.filter(|(name, _)| name == stage) else { return Ok(files.clone()) };
        if self.made.lock().unwrap_or_else(PoisonError::into_inner).iter().any(|(_, name)| name == stage) {
            return Ok(files.clone());
        }
        let stage = self.make("STAGE", &definition).await?;
        Ok(Files { location: format!("@{stage}/{prefix}"), ..files.clone() })
    }

    async fn make(&self, kind: &'static str, definition: &str) -> Result<String> {
        let name = format!("{PREFIX}{}", Uuid::now_v7().simple());
        self.made.lock().unwrap_or_else(PoisonError::into_inner).push((kind, name.clone()));
        self.client
            .query(&format!("CREATE {kind} {name} {definition}"))
            .await
            .map_err(Error::without_position)?;
        Ok(name)
    }

    /// Drops this load's objects and those abandoned by other loads.
    ///
    /// # Errors
    /// The first failure, after trying to drop all objects. If the server is unreachable, the next call tries again.
    pub(crate) async fn clear(&self) -> Result<()> {
        let made = std::mem::take(&mut *self.made.lock().unwrap_or_else(PoisonError::into_inner));
        if made.is_empty() {
            return Ok(());
        }
        let mut result = Ok(());
        for (kind, name) in made.iter().rev() {
            let dropped = self.drop_object(kind, name).await;
            if dropped.as_ref().is_err_and(is_lost) {
                self.made.lock().unwrap_or_else(PoisonError::into_inner).push((kind, name.clone()));
            }
            result = result.and(dropped);
        }
        result.and(self.drop_abandoned().await)
    }

    async fn drop_abandoned(&self) -> Result<()> {
        let left = format!(
            "SELECT 'STAGE' AS kind, name FROM system.stages WHERE name LIKE '{PREFIX}%' \
             UNION ALL SELECT 'FILE FORMAT', name FROM system.file_formats WHERE name LIKE '{PREFIX}%'"
        );
        for object in rows_of(&self.client.query(&left).await.map_err(Error::without_position)?)? {
            if let [kind, name] = object.as_slice()
                && is_abandoned(name, SystemTime::now())
            {
                self.drop_object(kind, name).await?;
            }
        }
        Ok(())
    }

    async fn drop_object(&self, kind: &str, name: &str) -> Result<()> {
        let dropped = self.client.query(&format!("DROP {kind} IF EXISTS {name}")).await;
        dropped
            .map(drop)
            .map_err(Error::without_position)
            .context(|| format!("dropping temporary object {name}"))
    }
}

/// Whether this is the name of a load's temporary object that is older than `ABANDONED_AFTER`.
pub(super) fn is_abandoned(name: &str, now: SystemTime) -> bool {
    is_older_than(name, ABANDONED_AFTER, now)
}

fn is_older_than(name: &str, max_age: Duration, now: SystemTime) -> bool {
    let Some(made) = creation_time(name) else { return false };
    let (seconds, nanoseconds) = made.to_unix();
    let made = UNIX_EPOCH + Duration::new(seconds, nanoseconds);
    now.duration_since(made).is_ok_and(|age| age > max_age)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_load_has_made_long_ago_is_abandoned() {
        let now = SystemTime::now();
        let later = now + 2 * ABANDONED_AFTER;
        let of_load = format!("{PREFIX}{}", Uuid::now_v7().simple());
        assert!(!is_abandoned(&of_load, now));
        assert!(is_abandoned(&of_load, later));
        let of_user = format!("{PREFIX}{}", Uuid::new_v4().simple());
        for name in ["load_orders", "orders", "load_2024", of_user.as_str()] {
            assert!(!is_abandoned(name, later), "{name}");
        }
    }
}
