//! Predicts what a load would do with its files. It claims none, so it keeps the selected ones in memory.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use stevedore_state::jobs::{JobFile, SkipReason};
use stevedore_state::ledger::VersionStatus;
use stevedore_state::result::ClaimOutcome;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::FileIndex;
use stevedore_types::{Error, Result};

use super::listing::Listing;
use super::{Load, Purpose, SelectedFiles, Selector};
use crate::planner::deliveries::{Deliveries, Fault, by_fault};
use crate::planner::screening::Screened;

/// The limit for errors, and for held files that are reported as problems.
pub(super) const MAX_PROBLEMS: usize = 100;

pub struct Preview<'a> {
    pub(super) listing: Listing<'a>,
    files: Vec<JobFile>,
}

pub struct Prediction {
    /// The files that the load would claim. Those that are `held` load no row.
    pub files: Arc<[JobFile]>,
    /// The first reason for each held file, by its path.
    pub held: BTreeMap<String, Note>,
    /// The paths of the files that would replace the rows of earlier ones.
    pub replacing: HashSet<String>,
    /// Why the load would fail, or would hold files.
    pub problems: Vec<Error>,
    pub notes: Vec<Note>,
}

impl<'a> Preview<'a> {
    pub async fn open(load: &'a Load) -> Result<Self> {
        Ok(Self { listing: Listing::open(load).await?, files: Vec::new() })
    }

    /// The first reason for which the load would hold a file that arrives alone, without reading its rows.
    pub async fn reason_to_hold(load: &'a Load, file: &FileEntry) -> Result<Option<Note>> {
        let mut preview =
            Self { listing: Listing::of_files(load, Some(vec![file.clone()])).await?, files: Vec::new() };
        preview.next().await?;
        Ok(preview.finish().await?.held.remove(&file.path))
    }

    /// The next file, with the verdict of the ledger. Only [`Self::finish`] tells whether a selected file is held.
    pub async fn next(&mut self) -> Result<Option<(FileEntry, Screened)>> {
        let index = FileIndex(self.files.len() as u32);
        let Some((file, screened)) = self.listing.next(index.0).await? else { return Ok(None) };
        let checked = self.listing.check_verdict(&file, &screened);
        let selector = &mut self.listing.selector;
        selector.require(checked)?;
        if screened.skip.is_none() {
            self.files.push(selector.load.job_file(file.clone()));
            let replaces = selector.load.options.on_change == Some(OnChange::Replace);
            if replaces && screened.status != VersionStatus::New {
                selector.successors.insert(file.path.clone());
            }
        }
        if let Some(deliveries) = &mut self.listing.deliveries
            && matches!(screened.skip, None | Some(SkipReason::Changed | SkipReason::Claimed))
        {
            let claimed = ClaimOutcome::Claimed(index);
            deliveries.sent(&file.path);
            deliveries.claimed(if screened.skip.is_none() { &claimed } else { &screened.outcome });
        }
        Ok(Some((file, screened)))
    }

    pub async fn finish(self) -> Result<Prediction> {
        let (mut selector, deliveries) = self.listing.finish().await;
        let load = selector.load;
        let files: Arc<[JobFile]> = self.files.into();
        let checked = selector.check(&SelectedFiles::Listed(files.clone())).await;
        if load.purpose == Purpose::Validation {
            checked?;
        } else {
            selector.require(checked)?;
        }
        let mut problems = std::mem::take(&mut selector.errors);
        for (path, reasons) in selector.held.iter().take(MAX_PROBLEMS) {
            for reason in reasons {
                problems.push(load.rules.on_warning.abort_error(reason).in_file(load.source.name_of(path)));
            }
        }
        if let Some(deliveries) = deliveries {
            withhold_failed_deliveries(&mut selector, deliveries, &files);
        }
        let held =
            selector.held.into_iter().map(|(path, mut reasons)| (path, reasons.swap_remove(0))).collect();
        Ok(Prediction { files, held, replacing: selector.successors, problems, notes: selector.notes })
    }
}

/// A job decides this before its commit, when it also knows the files that have bad rows.
fn withhold_failed_deliveries(selector: &mut Selector<'_>, deliveries: Deliveries<'_>, files: &[JobFile]) {
    let (members, mut faults) = deliveries.end(&selector.load.rules.on_warning);
    for (delivery, index) in &members {
        let file = &files[index.0 as usize];
        if let Some(reason) = selector.held.get(&file.path).and_then(|reasons| reasons.first()) {
            faults.entry(*delivery).or_insert_with(|| Fault::new(&file.name, &reason.text));
        }
    }
    for (fault, withheld) in by_fault(members.iter().map(|(_, file)| *file).collect(), &members, &faults) {
        let note = Note::new(Code::FAILED_DELIVERY, fault.map(Fault::to_string).unwrap_or_default());
        for index in withheld {
            selector.held.entry(files[index.0 as usize].path.clone()).or_default().push(note.clone());
        }
    }
}
