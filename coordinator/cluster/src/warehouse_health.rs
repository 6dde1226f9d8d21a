//! Checks with small probe requests whether this coordinator can use the warehouse.

use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use stevedore_server::timer::Timer;
use stevedore_storage::Store;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, ErrorKind};
use tokio::time::{Instant, timeout};

/// An empty file, within the warehouse.
const PROBE_PATH: &str = "_stevedore/probe";
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
const OUTAGE_INTERVAL: Duration = Duration::from_secs(1);
/// Requests that failed during an outage may be reported this long after its end.
const OUTAGE_GRACE_PERIOD: Duration = Duration::from_secs(10);

/// A period in which every probe has failed.
#[derive(Debug, Clone)]
pub struct Outage {
    pub since: Instant,
    /// The error of the latest probe.
    pub error: Error,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Probe {
    Read,
    Write,
}

#[derive(Debug, Default)]
struct State {
    outage: Option<Outage>,
    recovered_at: Option<Instant>,
}

#[derive(Debug)]
pub struct WarehouseHealth {
    warehouse: Store,
    timer: Timer,
    state: Mutex<State>,
    /// The start and kind of the last probe. Locked while one runs, so that concurrent callers share the next.
    last_probe: tokio::sync::Mutex<Option<(Instant, Probe)>>,
}

impl WarehouseHealth {
    pub fn new(warehouse: Store, timer: Timer) -> Self {
        Self { warehouse, timer, state: Mutex::default(), last_probe: tokio::sync::Mutex::default() }
    }

    /// The timer that measures outages.
    pub fn timer(&self) -> &Timer {
        &self.timer
    }

    pub(crate) fn outage(&self) -> Option<Outage> {
        self.state.lock().outage.clone()
    }

    /// The current outage; probes the warehouse if none is known.
    pub async fn check(&self, probe: Probe) -> Option<Outage> {
        let asked_at = self.timer.now();
        if self.outage().is_none() {
            let mut last = self.last_probe.lock().await;
            let is_answered = last.is_some_and(|(started, kind)| started > asked_at && kind >= probe);
            if !is_answered && self.outage().is_none() {
                self.probe(&mut last, probe).await;
            }
        }
        self.outage()
    }

    /// Whether a transient error names the warehouse's bucket or a file in it, or an outage has just ended.
    pub fn may_have_caused(&self, error: &Error) -> bool {
        let root = self.warehouse.root();
        let is_named = !root.authority().is_empty()
            && error.diagnostic().and_then(|found| found.value.as_deref()).is_some_and(|name| {
                // Workers name only the path of a data file that they cannot upload.
                if error.has_code(&Code::UPLOAD_FAILURE) {
                    name.starts_with(root.path())
                } else {
                    name == root.authority()
                }
            });
        (error.is_retryable() && is_named)
            || self.state.lock().recovered_at.is_some_and(|at| self.timer.elapsed(at) < OUTAGE_GRACE_PERIOD)
    }

    /// Probes periodically, until the future is dropped.
    pub(crate) async fn watch(&self) {
        loop {
            let mut last = self.last_probe.lock().await;
            if self.outage().is_some() {
                // Only a write proves that the outage is over.
                self.probe(&mut last, Probe::Write).await;
            } else if last.is_none_or(|(started, _)| self.timer.elapsed(started) >= IDLE_INTERVAL) {
                self.probe(&mut last, Probe::Read).await;
            }
            drop(last);
            self.timer.sleep(OUTAGE_INTERVAL).await;
        }
    }

    async fn probe(&self, last: &mut Option<(Instant, Probe)>, probe: Probe) {
        let started = self.timer.now();
        let request = async {
            match probe {
                Probe::Write => self.warehouse.put(PROBE_PATH, Bytes::new()).await,
                Probe::Read => match self.warehouse.head(PROBE_PATH).await {
                    Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
                    _ => Ok(()),
                },
            }
        };
        let silent = || Error::unavailable(format!("no successful response within {PROBE_TIMEOUT:?}"));
        let result = timeout(PROBE_TIMEOUT, request).await.unwrap_or_else(|_| Err(silent()));
        *last = Some((started, probe));
        let (mut state, warehouse) = (self.state.lock(), self.warehouse.root_uri());
        match (result, state.outage.take()) {
            (Ok(()), None) => {}
            (Ok(()), Some(outage)) => {
                let seconds = self.timer.elapsed(outage.since).as_secs();
                tracing::info!(warehouse, seconds, "the warehouse is available again");
                state.recovered_at = Some(self.timer.now());
            }
            (Err(error), Some(outage)) => state.outage = Some(Outage { error, ..outage }),
            (Err(error), None) => {
                tracing::warn!(warehouse, %error, "the warehouse is unavailable");
                state.outage = Some(Outage { since: started, error });
            }
        }
    }
}
