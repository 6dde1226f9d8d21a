//! Alerts that have yet to be delivered to a pipe's ERROR_INTEGRATION.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

use super::progress::Changes;
use super::{PipeId, keys};
use crate::keys::read_all;
use crate::view::ReadView;

/// While this many alerts of a pipe are undelivered, further ones are dropped.
const MAX_ALERTS: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// Unique within the pipe.
    pub number: u64,
    pub integration: String,
    pub created_on_ms: UnixMillis,
    pub kind: AlertKind,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlertKind {
    /// Names and errors.
    FilesFailed(Vec<(String, String)>),
    Stalled {
        error: String,
    },
    Idle {
        since_ms: UnixMillis,
    },
}

/// Oldest first.
pub fn alerts(view: &dyn ReadView, pipe: PipeId) -> Result<Vec<Alert>> {
    read_all(view, &keys::alerts(pipe))
}

impl Changes<'_, '_> {
    /// A command raises at most one alert.
    pub(super) fn alert(&mut self, kind: AlertKind) -> Result<()> {
        let Some(integration) = self.pipe.definition.error_integration.clone() else { return Ok(()) };
        let (all, number) = (keys::alerts(self.pipe.id), self.progress.revision);
        if self.writes.view().scan(&all, None, MAX_ALERTS)?.len() == MAX_ALERTS {
            return Ok(());
        }
        self.writes
            .put(all.u64(number), &Alert { number, integration, created_on_ms: self.writes.now_ms, kind })
    }
}
