//! ON_ERROR = SKIP_DELIVERY: groups the files of a listing by their marker's directory or their manifest.
//!
//! The location is listed twice. A survey decides which deliveries are ready and within MAX_FILES. The listing that is claimed
//! thus begins after their markers were seen, and cannot miss a file that was written before its marker.

mod survey;
mod withholding;

use std::collections::VecDeque;

use stevedore_cluster::replica::Replica;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::deliveries::{DeliveryStep, Members};
use stevedore_state::jobs::{ClaimRule, LoadOptions, SkipReason};
use stevedore_state::ledger::VersionStatus;
use stevedore_state::result::ClaimOutcome;
use stevedore_storage::{DataFiles, FileTally};
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::JobId;
use stevedore_types::load_rules::OnWarning;
use uuid::Uuid;

use self::survey::{Standing, Survey};
pub use self::withholding::Fault;
pub(crate) use self::withholding::{Faults, by_fault, propose, withhold};
use super::screening::{NOW_EMPTY, Screened};

/// Members in one command.
const CHUNK: usize = 1_500;
pub const SKIPPED_EMPTY: &str = "the file is empty, and ON_WARNING applies to empty_file";
const UNSELECTED: &str = "the load does not select it, and ON_WARNING applies to unselected_files";
const CHANGED: &str = "it has changed since it was loaded (ON_CHANGE = REPLACE replaces its rows)";

/// Follows one listing, file by file.
pub struct Deliveries<'a> {
    survey: Survey<'a>,
    /// The delivery of the last admitted file.
    current: Option<u32>,
    /// The delivery and path of each file whose claim is in flight.
    sent: VecDeque<(Option<u32>, String)>,
    members: Members,
    faults: Faults,
    waiting: FileTally,
}

impl<'a> Deliveries<'a> {
    /// `batch` has the files of a pipe, which has listed their directories itself.
    pub async fn survey(
        replica: &'a Replica,
        table: &Table,
        source: &'a ResolvedSource,
        (rule, options): (ClaimRule, &'a LoadOptions),
        batch: Option<Vec<FileEntry>>,
    ) -> Result<Self> {
        let mut survey = Survey::new(replica, table, source, rule, options)?;
        survey.run(batch).await?;
        let (sent, members, faults, waiting) = Default::default();
        Ok(Self { survey, current: None, sent, members, faults, waiting })
    }

    /// A listing in which a faulty manifest fails only its own delivery.
    pub fn listing(&self) -> Result<DataFiles> {
        self.survey.listing()
    }

    /// Returns `None` for a file that waits. Otherwise returns the number of taken files to screen it with, so that MAX_FILES
    /// admits all files of its delivery or none. `is_held` tells whether the file itself is not ready.
    pub fn admit(&mut self, file: &FileEntry, manifest: Option<&str>, is_held: bool) -> Result<Option<u32>> {
        self.current = None;
        Ok(match self.survey.delivery_of(&file.path, manifest) {
            Some((number, Standing::Ready)) => {
                self.current = Some(number);
                if is_held {
                    self.fail(
                        self.current,
                        &file.path,
                        "it or its marker changed while the files were listed",
                    );
                }
                (!is_held).then_some(0)
            }
            _ if is_held => None,
            Some((_, Standing::OverMaxFiles)) => Some(u32::MAX),
            _ if self.survey.is_loaded(file)? => Some(u32::MAX),
            _ => {
                self.waiting.add(&file.path);
                None
            }
        })
    }

    /// Takes the verdict on the last admitted file.
    pub(crate) fn screened(&mut self, path: &str, screened: &Screened, on_warning: &OnWarning) {
        let replaces = self.survey.options.on_change == Some(OnChange::Replace);
        let cause = match screened.skip {
            Some(SkipReason::Rejected) => "it failed in an earlier load (see the rejects table)",
            Some(SkipReason::Empty) if replaces && screened.status == VersionStatus::Changed => NOW_EMPTY,
            Some(SkipReason::Empty) if on_warning.applies_to(&Code::EMPTY_FILE) => SKIPPED_EMPTY,
            _ => return,
        };
        self.fail(self.current, path, cause);
    }

    /// The last admitted file is being claimed.
    pub(crate) fn sent(&mut self, path: &str) {
        self.sent.push_back((self.current, path.to_owned()));
    }

    /// Takes the outcomes of the claims in the order in which they were sent.
    pub(crate) fn claimed(&mut self, outcome: &ClaimOutcome) {
        let Some((delivery, path)) = self.sent.pop_front() else { return };
        match outcome {
            ClaimOutcome::Claimed(file) => self.members.extend(delivery.map(|number| (number, *file))),
            ClaimOutcome::ClaimedBy(job) => self.fail(delivery, &path, &format!("job {job} is loading it")),
            ClaimOutcome::Changed => self.fail(delivery, &path, CHANGED),
            _ => {}
        }
    }

    fn fail(&mut self, delivery: Option<u32>, path: &str, cause: &str) {
        if let Some(number) = delivery {
            self.faults.entry(number).or_insert_with(|| Fault::new(self.survey.source.name_of(path), cause));
        }
    }

    /// The notes for a listing that has ended. Also fails the deliveries of its faulty manifests.
    pub(crate) fn conclude(&mut self, listing: Option<&DataFiles>) -> Vec<Note> {
        let source = self.survey.source;
        let name_of = |path: &str| source.name_of(path).to_owned();
        let what = "not loaded yet because the rest of the delivery is not ready";
        let mut notes = Vec::from_iter(self.waiting.noted(Code::NOT_READY, what, name_of));
        let what = "in the directory of a delivery, but excluded by the path, PATTERN or START_WITH";
        notes.extend(self.survey.unselected.noted(Code::UNSELECTED_FILES, what, name_of));
        for fault in listing.into_iter().flat_map(DataFiles::manifest_faults) {
            let delivery = self.survey.delivery_of(&fault.path, Some(&fault.manifest));
            self.fail(delivery.map(|(number, _)| number), &fault.path, &fault.cause);
            let diagnostic = Diagnostic::from(Code::FAILED_DELIVERY).with_file(name_of(&fault.manifest));
            let fault = Fault::new(source.name_of(&fault.path), &fault.cause);
            notes.push(Note::new(diagnostic, fault.to_string()));
        }
        notes
    }

    /// Returns the claimed files of each delivery, and why some deliveries have failed already.
    pub(crate) fn end(mut self, on_warning: &OnWarning) -> (Members, Faults) {
        for (delivery, path) in std::mem::take(&mut self.survey.unfinished) {
            self.fail(Some(delivery), &path, "its name is temporary, so its upload may not have finished");
        }
        if on_warning.applies_to(&Code::UNSELECTED_FILES) {
            for (delivery, path) in std::mem::take(&mut self.survey.partial) {
                self.fail(Some(delivery), &path, UNSELECTED);
            }
        }
        (self.members, self.faults)
    }

    /// Withholds the files of the deliveries that have failed already, and records the others.
    pub(crate) async fn record(self, job: JobId, on_warning: &OnWarning) -> Result<()> {
        let (replica, listing) = (self.survey.replica, Uuid::new_v4());
        let (mut members, faults) = self.end(on_warning);
        withhold(replica, job, members.iter().map(|(_, file)| *file).collect(), &members, &faults).await?;
        members.retain(|(number, _)| !faults.contains_key(number));
        for (chunk, members) in (0..).zip(members.chunks(CHUNK)) {
            propose(replica, job, DeliveryStep::Record { listing, chunk, members: members.to_vec() }).await?;
        }
        propose(replica, job, DeliveryStep::Complete { listing }).await
    }
}
