//! ON_ERROR = SKIP_DELIVERY: before a job commits, withholds the files whose delivery has a file that failed.

mod copies;

use std::collections::{BTreeMap, BTreeSet};

use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::jobs::deliveries::{self, Members};
use stevedore_state::jobs::{self, FileStatus, FileStatusKind, Job, JobPhase};
use stevedore_state::ledger::{LoadId, TableLedger};
use stevedore_state::view::ReadView;
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::ids::FileIndex;

use super::removal::with_rows_to_replace;
use crate::planner::deliveries::{Fault, Faults, withhold};
use crate::planner::screening::NOW_EMPTY;

/// Files read from the state at a time.
const PAGE: usize = 1_000;

/// Returns whether the job can commit now. Otherwise slices may run again, and this must be called again.
pub(super) async fn settle(context: &Context, job: &Job) -> Result<bool> {
    let replica = &context.replica;
    if job.phase != JobPhase::Running
        || job.reopening.is_some()
        || !deliveries::has_deliveries(&*replica.local(), job.id)?
    {
        return Ok(true);
    }
    let (view, id) = (replica.read().await?, job.id);
    let Some(current) = jobs::job(&*view, id)?.filter(Job::is_ready) else { return Ok(false) };
    let mut outcomes = blocking(move || Outcomes::read(&*view, &current)).await??;
    for file in std::mem::take(&mut outcomes.empty) {
        if with_rows_to_replace(replica, id, vec![file.file]).await?.count() > 0 {
            outcomes.failed.insert(file.file, FileStatus { first_error: NOW_EMPTY.to_owned(), ..file });
        }
    }
    let mut faults = outcomes.faults();
    copies::settle(context, id, &outcomes, &mut faults).await?;
    let has_withheld = withhold(replica, id, outcomes.loaded, &outcomes.members, &faults).await?;
    if has_withheld {
        pause_point("files-withheld").await;
    }
    Ok(!has_withheld)
}

#[derive(Default)]
struct Outcomes {
    members: Members,
    loaded: BTreeSet<FileIndex>,
    failed: BTreeMap<FileIndex, FileStatus>,
    withheld: BTreeMap<FileIndex, FileStatus>,
    /// Those that were read, and had no records.
    empty: Vec<FileStatus>,
}

impl Outcomes {
    fn read(view: &dyn ReadView, job: &Job) -> Result<Self> {
        let mut outcomes = Self { members: deliveries::members(view, job.id)?, ..Self::default() };
        let mut after = None;
        loop {
            let page = jobs::file_statuses(view, job, after, PAGE)?;
            let Some(last) = page.last() else { return Ok(outcomes) };
            after = Some(last.file);
            page.into_iter().try_for_each(|file| outcomes.add(view, job, file))?;
        }
    }

    fn add(&mut self, view: &dyn ReadView, job: &Job, file: FileStatus) -> Result<()> {
        match file.status {
            FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded => {
                self.loaded.insert(file.file);
            }
            FileStatusKind::Failed | FileStatusKind::Pending => {
                let is_withheld = deliveries::is_withheld(view, job.id, file.file)?;
                if is_withheld { &mut self.withheld } else { &mut self.failed }.insert(file.file, file);
            }
            FileStatusKind::Empty => {
                let load = LoadId { job: job.id, file: file.file };
                let unread = TableLedger::of_job(job).map(|ledger| ledger.unread(view, load)).transpose()?;
                self.empty.extend(unread.flatten().is_none().then_some(file));
            }
        }
        Ok(())
    }

    /// A withheld file is at fault only if the file that had failed has loaded in its second run.
    fn faults(&self) -> Faults {
        let mut faults = Faults::new();
        for files in [&self.failed, &self.withheld] {
            for (delivery, index) in &self.members {
                if let Some(file) = files.get(index) {
                    faults.entry(*delivery).or_insert_with(|| Fault::new(&file.name, &file.first_error));
                }
            }
        }
        faults
    }
}
