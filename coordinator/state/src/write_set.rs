//! The context of command handlers: the pending writes of one command, and the means to refuse it.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, Result, quote};

use crate::accounts::Grantee;
use crate::keys::{self, Key};
use crate::level;
use crate::overlay::Overlay;
use crate::view::ReadView;

/// Why a step of apply stops.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The command is not allowed.
    Refused(Error),
    /// The state cannot be read.
    Failed(Error),
}

impl Stop {
    pub(crate) fn context(self, what: String) -> Self {
        match self {
            Self::Refused(error) => Self::Refused(error.context(what)),
            failed => failed,
        }
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// The result of a step of apply.
pub(crate) type Outcome<T> = Result<T, Stop>;

/// Refuses the command.
pub(crate) fn refuse<T>(error: Error) -> Outcome<T> {
    Err(Stop::Refused(error))
}

/// The writes of one command.
pub(crate) struct WriteSet<'a> {
    pub(crate) overlay: Overlay<'a>,
    pub(crate) now_ms: UnixMillis,
    /// The owner of any objects that the command creates.
    pub(crate) owner: Option<Grantee>,
}

/// Counters for ids that are never reused. The first id of each is 1.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Counters {
    pub(crate) databases: u64,
    pub(crate) tables: u64,
    pub(crate) connections: u64,
    pub(crate) stages: u64,
    pub(crate) file_formats: u64,
    pub(crate) jobs: u64,
    pub(crate) commits: u64,
    pub(crate) stores: u32,
    pub(crate) streams: u64,
    pub(crate) tasks: u64,
    pub(crate) task_runs: u64,
    pub(crate) transactions: u64,
}

impl<'a> WriteSet<'a> {
    pub(crate) fn new(view: &'a dyn ReadView, now_ms: UnixMillis) -> Self {
        Self { overlay: Overlay::new(view), now_ms, owner: None }
    }

    pub(crate) fn view(&self) -> &dyn ReadView {
        &self.overlay
    }

    pub(crate) fn read<T: DeserializeOwned>(&self, key: &Key) -> Result<Option<T>> {
        keys::read(&self.overlay, key)
    }

    /// The current feature level. Behaviour of higher levels must not be applied yet.
    pub(crate) fn level(&self) -> Result<u32> {
        level::feature_level(&self.overlay)
    }

    /// A name for the SQL in a hint. Refusals are stored, so released levels keep it unquoted.
    pub(crate) fn sql_name(&self, name: &str) -> Result<String> {
        Ok(if self.level()? < 3 { name.to_owned() } else { quote::identifier(name) })
    }

    pub(crate) fn put<T: Serialize>(&mut self, key: Key, record: &T) -> Result<()> {
        let value = keys::encode(&key, record)?;
        self.overlay.put(key, value);
        Ok(())
    }

    pub(crate) fn put_bytes(&mut self, key: Key, value: impl Into<Bytes>) {
        self.overlay.put(key, value);
    }

    pub(crate) fn delete(&mut self, key: impl Into<Bytes>) {
        self.overlay.delete(key);
    }

    /// Allocates a number from the counters.
    pub(crate) fn count<T: Copy>(&mut self, next: impl FnOnce(&mut Counters) -> T) -> Result<T> {
        let mut counters: Counters = self.read(&keys::counters())?.unwrap_or_default();
        let number = next(&mut counters);
        self.put(keys::counters(), &counters)?;
        Ok(number)
    }
}

/// Increments a counter and returns its new value.
pub(crate) fn next(counter: &mut u64) -> u64 {
    *counter += 1;
    *counter
}
