//! Gives the verdict on each listed file, from the ledger and the load's options. Keeps no list of the files.

use std::collections::VecDeque;

use stevedore_cluster::supervisor::blocking;
use stevedore_state::jobs::SkipReason;
use stevedore_state::ledger::StoreLedger;
use stevedore_state::pipes::batch_files;
use stevedore_state::result::ClaimOutcome;
use stevedore_storage::DataFiles;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::location::directory_of;
use stevedore_types::{Error, Result};

use super::{Load, Purpose, Selector, ties, unwanted_files};
use crate::loads::reload::ReloadPlan;
use crate::planner::deliveries::Deliveries;
use crate::planner::ledger_paths::complete_listing_plan;
use crate::planner::screening::{Screened, Screening, changed_error};

/// The limit per statement.
const MAX_FILES: usize = 10_000_000;
const MAX_EXPLAINED_FILES: usize = 1_000_000;

struct Candidate {
    file: FileEntry,
    /// The manifest that lists the file.
    manifest: Option<String>,
}

enum Candidates {
    Listing(Box<DataFiles>),
    /// A pipe, a reload or a correction has selected the files and knows their versions.
    Batch(std::vec::IntoIter<FileEntry>),
}

impl Candidates {
    fn listed(&self) -> Option<&DataFiles> {
        match self {
            Self::Listing(files) => Some(files),
            Self::Batch(_) => None,
        }
    }

    async fn next(&mut self) -> Result<Option<FileEntry>> {
        match self {
            Self::Listing(files) => files.next().await,
            Self::Batch(files) => Ok(files.next()),
        }
    }
}

/// The files of a job that lists none.
async fn batch_of(load: &Load) -> Result<Option<Vec<FileEntry>>> {
    let Some(job) = load.job() else { return Ok(None) };
    if let (Some(reader), true) = (&load.reader, load.rules.is_reload) {
        return Ok(Some(ReloadPlan::load(&reader.context, job).await?.into_reloaded_files()));
    }
    if let Some(correction) = &load.rules.correction {
        return Ok(Some(correction.files.clone()));
    }
    let Some(pipe) = load.options.pipe else { return Ok(None) };
    let view = load.replica.local();
    let batch = blocking(move || batch_files(&*view, pipe, job)).await??;
    Ok(Some(batch.into_iter().map(|file| file.entry).collect()))
}

pub(super) struct Listing<'a> {
    pub(super) selector: Selector<'a>,
    pub(super) screening: Screening<'a>,
    /// Under ON_ERROR = SKIP_DELIVERY.
    pub(super) deliveries: Option<Deliveries<'a>>,
    candidates: Candidates,
    /// Taken from `candidates`, and not judged yet.
    ahead: VecDeque<Candidate>,
    has_ended: bool,
    omits_unwanted: bool,
    pub(super) listed: usize,
}

impl<'a> Listing<'a> {
    pub(super) async fn open(load: &'a Load) -> Result<Self> {
        Self::of_files(load, batch_of(load).await?).await
    }

    /// Lists the location unless there is a `batch`.
    pub(super) async fn of_files(load: &'a Load, batch: Option<Vec<FileEntry>>) -> Result<Self> {
        let Load { replica, table, source, options, .. } = load;
        let mut selector = Selector::new(load);
        selector.require(ties::check(load))?;
        let mut deliveries = None;
        // A validation also reads the files of deliveries that would not load.
        if load.rules.skips_deliveries && load.purpose != Purpose::Validation {
            deliveries =
                Some(Deliveries::survey(replica, table, source, (load.rule, options), batch.clone()).await?);
        }
        let fingerprint = async { load.fingerprint() };
        let screening = Screening::open(replica, table, source, load.rule, options, fingerprint).await?;
        let candidates = match (batch, &deliveries) {
            (Some(files), _) => Candidates::Batch(files.into_iter()),
            (None, Some(deliveries)) => Candidates::Listing(Box::new(deliveries.listing()?)),
            (None, None) => {
                let ledger =
                    StoreLedger::open(&*replica.local(), table, std::slice::from_ref(&source.identity))?;
                let plan = complete_listing_plan(replica, ledger, &source.prefix);
                Candidates::Listing(Box::new(source.files_to_load(options.manifest, plan)?))
            }
        };
        Ok(Self {
            // A delivery is taken whole.
            omits_unwanted: deliveries.is_none() && unwanted_files::matter_to(load)?,
            selector,
            screening,
            deliveries,
            candidates,
            ahead: VecDeque::new(),
            has_ended: false,
            listed: 0,
        })
    }

    /// The next file that is ready, with its verdict for a load that has `taken` files so far.
    pub(super) async fn next(&mut self, taken: u32) -> Result<Option<(FileEntry, Screened)>> {
        while let Some(Candidate { file, manifest }) = self.next_candidate().await? {
            self.count_file()?;
            let waits = self.screening.holds_back(&file).await?;
            let admitted = match &mut self.deliveries {
                Some(deliveries) => deliveries.admit(&file, manifest.as_deref(), waits)?,
                None if waits => None,
                None => Some(taken),
            };
            if let Some(taken) = admitted {
                let screened = self.judge(&file, taken).await?;
                return Ok(Some((file, screened)));
            }
        }
        Ok(None)
    }

    async fn next_candidate(&mut self) -> Result<Option<Candidate>> {
        let load = self.selector.load;
        while self.ahead.is_empty() && !self.has_ended {
            let look_ahead = self.screening.look_ahead();
            let count =
                if self.omits_unwanted { unwanted_files::FILES_PER_REQUEST } else { look_ahead.max(1) };
            while !self.has_ended && self.ahead.len() < count {
                match self.candidates.next().await? {
                    Some(file) => {
                        let manifest =
                            self.candidates.listed().and_then(DataFiles::manifest).map(str::to_owned);
                        self.ahead.push_back(Candidate { file, manifest });
                    }
                    None => self.has_ended = true,
                }
            }
            if self.omits_unwanted && !self.ahead.is_empty() {
                let names = unwanted_files::among(load, &self.files_ahead()).await?;
                self.ahead.retain(|candidate| !names.contains(load.source.name_of(&candidate.file.path)));
                self.listed += names.len();
            }
            if look_ahead > 0 {
                let files = self.files_ahead();
                self.screening.read_ahead(&files).await?;
            }
        }
        Ok(self.ahead.pop_front())
    }

    fn files_ahead(&self) -> Vec<FileEntry> {
        self.ahead.iter().map(|candidate| candidate.file.clone()).collect()
    }

    fn count_file(&mut self) -> Result<()> {
        self.listed += 1;
        let (limit, hint) = match self.selector.load.purpose {
            Purpose::Explanation => (
                MAX_EXPLAINED_FILES,
                "EXPLAIN examines no more than that; narrow the path, or add PATTERN or FILES",
            ),
            _ => (MAX_FILES, "narrow the path, or set MAX_FILES and repeat the statement"),
        };
        if self.listed > limit {
            return Err(Error::exhausted(format!("more than {limit} files match")).hint(hint));
        }
        Ok(())
    }

    async fn judge(&mut self, file: &FileEntry, taken: u32) -> Result<Screened> {
        let load = self.selector.load;
        let name = load.source.name_of(&file.path);
        let mut screened = self.screening.screen(file, taken).await.map_err(|error| error.with_file(name))?;
        if let ClaimOutcome::ClaimedBy(other) = screened.outcome
            && Some(other) != load.job()
            && load.rules.correction.is_some()
        {
            // The pipe tries a held file again after each change of its table, and would only hold it again.
            load.replica.wait_for_job(other).await?;
            screened = self.screening.screen(file, taken).await.map_err(|error| error.with_file(name))?;
        }
        self.selector.has_ready_files = true;
        let intact = &mut self.selector.intact_directories;
        if screened.skip == Some(SkipReason::AlreadyLoaded) && !intact.contains(directory_of(&file.path)) {
            intact.insert(directory_of(&file.path).to_owned());
        }
        if load.rules.is_reload {
            // The table has accepted the file before.
            screened.notes.clear();
        }
        if let Some(deliveries) = &mut self.deliveries {
            deliveries.screened(&file.path, &screened, &load.rules.on_warning);
        }
        if self.selector.apply(&file.path, &screened.notes)? {
            // Otherwise the next COPY would load it without the warning.
            screened.superseded = None;
        }
        Ok(screened)
    }

    /// # Errors
    /// The verdict on a file fails the whole load.
    pub(super) fn check_verdict(&self, file: &FileEntry, screened: &Screened) -> Result<()> {
        let load = self.selector.load;
        let on_change = load.rules.on_change_for(load.options.on_change, &file.version);
        if screened.skip == Some(SkipReason::Changed) && on_change == Some(OnChange::Error) {
            return Err(changed_error(load.source.name_of(&file.path), load.table.is_external()));
        }
        Ok(())
    }

    /// The notes that sum up the files so far.
    pub(super) fn file_notes(&self) -> Vec<Note> {
        let source = &self.selector.load.source;
        let mut notes = self.screening.notes();
        if let Some(files) = self.candidates.listed() {
            notes.extend(files.typed_notes(|path| source.name_of(path).to_owned()));
        }
        notes
    }

    /// Adds the notes of a listing that has ended.
    pub(super) async fn finish(mut self) -> (Selector<'a>, Option<Deliveries<'a>>) {
        let mut notes = Vec::new();
        if let Some(deliveries) = &mut self.deliveries {
            notes = deliveries.conclude(self.candidates.listed());
        }
        let load = self.selector.load;
        if self.listed == 0 {
            notes.push(Note::new(Code::NO_MATCHING_FILE, load.source.no_match_note().await));
        }
        notes.extend(self.file_notes());
        self.selector.notes.extend(notes);
        (self.selector, self.deliveries)
    }
}
