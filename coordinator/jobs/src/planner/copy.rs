//! What the claims of a COPY leave in the state. [`crate::selector`] decides which files it claims.

use std::time::Duration;

use stevedore_cluster::replica::Replica;
use stevedore_state::command::{CHUNK_BYTES, Command};
use stevedore_state::jobs::{self, Job};
use stevedore_state::ledger::{Comparison, LedgerChange, LoadId, LoadStep, LoadedBy};
use stevedore_state::view::ReadView;
use stevedore_types::diagnostic::Note;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use super::screening::Screened;

/// Commands in flight per statement. The log syncs several of them at once.
pub(crate) const PROPOSAL_CONCURRENCY: usize = 4;

/// A summary of a job's claims. The files themselves are in the state.
#[derive(Debug)]
pub struct Claimed {
    pub(crate) files: u32,
    pub(crate) took: Duration,
    /// Notes about the files, for the user.
    pub(crate) notes: Vec<Note>,
}

impl Claimed {
    /// Whether there is nothing to load.
    pub fn is_empty(&self) -> bool {
        self.files == 0
    }
}

pub(crate) fn record_of(view: &dyn ReadView, job: JobId) -> Result<Job> {
    jobs::job(view, job)?.ok_or_else(|| Error::not_found(format!("job {job} no longer exists")))
}

/// What the screening has found out, to be recorded in the ledger so that each file is examined only once.
#[derive(Default)]
pub(crate) struct Findings {
    /// Earlier loads under other names, by listed path.
    loads: Vec<(String, LoadedBy)>,
    comparisons: Vec<(LoadId, Comparison)>,
    superseded: Vec<(String, LoadId)>,
    /// The paths that ON_WARNING skips.
    skipped: Vec<(String, Note)>,
    bytes: usize,
}

impl Findings {
    pub(crate) fn add(
        &mut self,
        path: &str,
        Screened { earlier_load, comparisons, superseded, .. }: Screened,
    ) {
        if let Some(load) = earlier_load {
            self.add_load(path, load);
        }
        self.bytes += superseded.map_or(0, |_| path.len() + 100) + comparisons.len() * 400;
        self.superseded.extend(superseded.map(|load| (path.to_owned(), load)));
        self.comparisons.extend(comparisons);
    }

    pub(crate) fn add_held(&mut self, path: String, reason: Note) {
        self.bytes += path.len() + reason.text.len() + 100;
        self.skipped.push((path, Note::new(reason.diagnostic.code, reason.text)));
    }

    pub(super) fn add_load(&mut self, path: &str, load: LoadedBy) {
        self.bytes += path.len() + 400;
        self.loads.push((path.to_owned(), load));
    }

    pub(crate) async fn propose_if_full(&mut self, replica: &Replica, job: JobId) -> Result<()> {
        if self.bytes >= CHUNK_BYTES { self.propose(replica, job).await } else { Ok(()) }
    }

    pub(crate) async fn propose(&mut self, replica: &Replica, job: JobId) -> Result<()> {
        let Self { loads, comparisons, superseded, skipped, .. } = std::mem::take(self);
        if !skipped.is_empty() {
            replica.propose(Command::LoadStep { job, step: LoadStep::SkipListed(skipped) }).await?;
        }
        if !superseded.is_empty() {
            replica.propose(Command::LoadStep { job, step: LoadStep::Supersede(superseded) }).await?;
        }
        if !loads.is_empty() {
            change_ledger(replica, job, LedgerChange::AdoptLoads(loads)).await?;
        }
        if !comparisons.is_empty() {
            change_ledger(replica, job, LedgerChange::RecordComparisons(comparisons)).await?;
        }
        Ok(())
    }
}

pub(crate) async fn change_ledger(replica: &Replica, job: JobId, change: LedgerChange) -> Result<()> {
    replica.propose(Command::ChangeLedger { job, change }).await?;
    Ok(())
}
