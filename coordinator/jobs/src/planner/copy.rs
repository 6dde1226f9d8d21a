//! The first phase of a COPY: listing and claiming files. Its slices are planned afterwards ([`super::planning`]).
//!
//! Runs on the leader and needs only the job's plan, so a new leader repeats it from the start. A file that the job already
//! holds keeps its index. Files that the ledger shows as loaded are not sent through the log individually, so a COPY that
//! runs every minute over a large directory costs only the listing and one lookup per name. Claimed files can be inspected
//! between claiming and planning.
//!
//! Memory use does not grow with the number of files, because the listing is claimed as it streams in. No view of the state
//! is held in the meantime, since a view would pin overwritten data in memory.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::catalog;
use stevedore_state::command::{CHUNK_BYTES, Command, ListedFile};
use stevedore_state::external_catalogs;
use stevedore_state::jobs::deliveries::DeliveryStep;
use stevedore_state::jobs::{
    self, ClaimRule, Job, JobFile, JobKind, MAX_SKIPPED_NAMES, SkipReason, SkippedFiles,
};
use stevedore_state::ledger::{
    Comparison, LedgerChange, LoadId, LoadStep, LoadedBy, StoreLedger, TableLedger,
};
use stevedore_state::pipes::batch_files;
use stevedore_state::result::ClaimOutcome;
use stevedore_state::transactions;
use stevedore_state::view::ReadView;
use stevedore_storage::{DataFiles, FileTally};
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::diagnostic::warnings::OnWarning;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::load_rules::LoadRules;
use stevedore_types::location::directory_of;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

use super::deliveries::{self, Deliveries};
use super::duplicates::Duplicates;
use super::reruns::Reruns;
use super::row_sample::RowSampler;
use super::screening::{Screened, Screening, changed_error};
use super::symlinks::changed_links;
use super::{name_order, other_routes, ties};

/// The limit per statement.
const MAX_FILES: usize = 10_000_000;
/// Commands in flight per statement. The log syncs several of them at once.
pub(super) const PROPOSAL_CONCURRENCY: usize = 4;
/// Byte limit for the names of files that are skipped without a claim. They are sent in a single command.
const UNSENT_NAME_BYTES: usize = 32 << 10;

/// A summary of a job's claims. The files themselves are in the state.
#[derive(Debug)]
pub struct Claimed {
    files: u32,
    pub(super) took: Duration,
    /// Notes about the files, for the user.
    pub(crate) notes: Vec<Note>,
    /// The directories in which the listing has shown a loaded file.
    pub(crate) intact_directories: HashSet<String>,
}

impl Claimed {
    /// Whether there is nothing to load.
    pub fn is_empty(&self) -> bool {
        self.files == 0
    }
}

/// Lists the source's files and claims them.
///
/// # Errors
/// Listing errors, which name the location; rejected commands (the job was cancelled in the meantime).
pub async fn list_and_claim(replica: &Replica, source: &ResolvedSource, job: JobId) -> Result<Claimed> {
    claim_files(replica, source, job, &LoadRules::default(), None, None, async { Ok(None) }).await
}

/// Like [`list_and_claim`], but skips files in which a load with this fingerprint has rejected every row. A reload gives its
/// files as `selected`, and nothing is listed.
pub(crate) async fn claim_files(
    replica: &Replica,
    source: &ResolvedSource,
    job: JobId,
    rules: &LoadRules,
    selected: Option<Vec<FileEntry>>,
    sampler: Option<&RowSampler<'_>>,
    fingerprint: impl Future<Output = Result<Option<String>>>,
) -> Result<Claimed> {
    let started = Instant::now();
    ties::check(&*replica.local(), job, rules)?;
    let mut intact_directories = HashSet::new();
    let mut notes =
        claim(replica, job, source, rules, selected, fingerprint, &mut intact_directories).await?;
    notes.extend(name_order::check(replica, job, &source.identity).await?);
    notes.extend(check_contents(replica, job, source, rules, sampler).await?);
    // These notes are about files that are new to the table.
    notes.retain(|note| !rules.is_reload && rules.on_warning.reports(&note.diagnostic.code));
    metrics::histogram!("stevedore_load_phase_seconds", "phase" => "listing").record(started.elapsed());
    // Includes files that a previous leader claimed from its own listing, since they belong to the job too.
    let files = record_of(&*replica.read().await?, job)?.files;
    Ok(Claimed { files, took: started.elapsed(), notes, intact_directories })
}

/// Applies ON_WARNING to the claimed files that are copies of others or rewrite a delivery, and returns the notes on them.
async fn check_contents(
    replica: &Replica,
    job: JobId,
    source: &ResolvedSource,
    rules: &LoadRules,
    sampler: Option<&RowSampler<'_>>,
) -> Result<Vec<Note>> {
    const PAGE: usize = 1_000;
    let on_warning = &rules.on_warning;
    let of_other_routes = other_routes::check(replica, job, source).await?;
    let is_forced = jobs::job_spec(&*replica.local(), job)?.is_some_and(|spec| spec.force);
    let on_change = jobs::load_options(&*replica.local(), job)?.on_change;
    let record = record_of(&*replica.local(), job)?;
    let Some(ledger) = TableLedger::of_job(&record) else { return Ok(Vec::new()) };
    if is_forced && !(on_change == Some(OnChange::Append) && follows_delete(&*replica.local(), &record)?) {
        return Ok(Vec::new());
    }
    let members = jobs::deliveries::members(&*replica.local(), job)?;
    let mut duplicates =
        Duplicates::open(replica, ledger, source, on_change, on_warning)?.in_job(job, &members);
    duplicates.sampler = sampler;
    if is_forced {
        duplicates.ignore_loaded_files();
    }
    let mut reruns = Reruns::default();
    if (rules.is_strict() || rules.skips_deliveries) && on_change != Some(OnChange::Append) {
        reruns = Reruns::of_job(replica, source, &record).await?;
    }
    if rules.is_strict() && on_change == Some(OnChange::Replace) {
        duplicates.superseded = std::mem::take(&mut reruns).superseded.into_keys().collect();
    }
    let mut of_reruns = None;
    let (mut copies, mut findings, mut after) = (FileTally::default(), Findings::default(), None);
    loop {
        let page = jobs::job_files(&*replica.local(), job, after, PAGE)?;
        let Some((last, _)) = page.last() else { break };
        after = Some(*last);
        for (index, JobFile { path, name, version }) in page {
            if rules.skips_deliveries && jobs::deliveries::is_withheld(&*replica.local(), job, index)? {
                continue;
            }
            let file = FileEntry { path, version };
            let note = if of_other_routes.contains(&file.path) {
                copies.add(&file.path);
                Some(Note::new(Code::DUPLICATE_CONTENT, other_routes::COPY_NOTE))
            } else if on_warning.reports(&Code::DUPLICATE_CONTENT) {
                duplicates.check(index, &file).await?
            } else {
                None
            };
            let of_rerun = reruns.note_for(&file.path);
            if let Some(Note { diagnostic, text, .. }) = &of_rerun {
                of_reruns.get_or_insert_with(|| {
                    Note::new(diagnostic.clone().with_file(&name), text).naming_file(&name)
                });
            }
            let notes: Vec<Note> = of_rerun.into_iter().chain(note).collect();
            findings.apply(on_warning, (&file.path, &name), &notes)?;
            findings.propose_if_full(replica, job).await?;
        }
        if !duplicates.moves.is_empty() {
            let step = DeliveryStep::RecordMoves(std::mem::take(&mut duplicates.moves));
            deliveries::propose(replica, job, step).await?;
        }
        if !duplicates.undecided.is_empty() {
            let step = DeliveryStep::RecordCopies(std::mem::take(&mut duplicates.undecided));
            deliveries::propose(replica, job, step).await?;
        }
        tokio::task::yield_now().await;
    }
    findings.propose(replica, job).await?;
    let of_copies = copies
        .noted(Code::DUPLICATE_CONTENT, other_routes::COPY_NOTE, |path| source.name_of(path).to_owned());
    Ok(of_copies.into_iter().chain(of_reruns).chain(duplicates.notes()).collect())
}

/// Whether a job's transaction has deleted rows of its table, as that of `stevedore load --replace` does. FORCE then only brings
/// back files whose rows are gone, and does not ask for two copies of them.
fn follows_delete(view: &dyn ReadView, job: &Job) -> Result<bool> {
    let Some(transaction) = job.transaction else { return Ok(false) };
    for entry in transactions::transaction_jobs(view, transaction)? {
        let other = jobs::job(view, entry.job)?;
        if other.is_some_and(|other| other.kind == JobKind::Delete && other.table == job.table) {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn record_of(view: &dyn ReadView, job: JobId) -> Result<Job> {
    jobs::job(view, job)?.ok_or_else(|| Error::not_found(format!("job {job} no longer exists")))
}

/// Proposes a chunk of the listing.
async fn propose_chunk(replica: &Replica, chunk: Command) -> Result<Vec<ClaimOutcome>> {
    replica.propose_for(chunk).await
}

/// The files that a job tries to claim.
enum Candidates {
    Listing(Box<DataFiles>),
    /// A pipe or a reload has selected the files and knows their versions.
    Batch(std::vec::IntoIter<FileEntry>),
}

impl Candidates {
    async fn of(
        replica: &Replica,
        job: JobId,
        options: &jobs::LoadOptions,
        source: &ResolvedSource,
    ) -> Result<Self> {
        let Some(pipe) = options.pipe else {
            return Ok(Self::Listing(Box::new(source.files_to_load(options.manifest)?)));
        };
        let view = replica.local();
        let batch = blocking(move || batch_files(&*view, pipe, job)).await??;
        let files: Vec<FileEntry> = batch.into_iter().map(|file| file.entry).collect();
        Ok(Self::Batch(files.into_iter()))
    }

    /// Surveys the deliveries of the files. A listing then starts again.
    async fn deliveries<'a>(
        &mut self,
        replica: &'a Replica,
        table: &catalog::Table,
        source: &'a ResolvedSource,
        selection: (ClaimRule, &'a jobs::LoadOptions),
    ) -> Result<Deliveries<'a>> {
        let batch = match self {
            Self::Listing(_) => None,
            Self::Batch(files) => Some(files.clone().collect()),
        };
        let deliveries = Deliveries::survey(replica, table, source, selection, batch).await?;
        if let Self::Listing(files) = self {
            **files = deliveries.listing()?;
        }
        Ok(deliveries)
    }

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

    fn notes(&self, source: &ResolvedSource) -> Vec<Note> {
        match self {
            Self::Listing(files) => files.typed_notes(|path| source.name_of(path).to_owned()),
            Self::Batch(_) => Vec::new(),
        }
    }
}

/// Files that need no claim, because the local ledger already shows that they would be skipped.
#[derive(Default)]
struct Unsent {
    skipped: BTreeMap<SkipReason, SkippedFiles>,
    name_bytes: usize,
}

impl Unsent {
    fn add(&mut self, reason: SkipReason, name: &str) {
        let group = self.skipped.entry(reason).or_insert_with(|| SkippedFiles {
            reason,
            by: None,
            count: 0,
            names: Vec::new(),
        });
        group.count += 1;
        if group.count <= MAX_SKIPPED_NAMES && self.name_bytes + name.len() < UNSENT_NAME_BYTES {
            self.name_bytes += name.len() + 8;
            group.names.push(name.to_owned());
        }
    }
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
    fn add(&mut self, path: &str, Screened { earlier_load, comparisons, superseded, .. }: Screened) {
        if let Some(load) = earlier_load {
            self.add_load(path, load);
        }
        self.bytes += superseded.map_or(0, |_| path.len() + 100) + comparisons.len() * 400;
        self.superseded.extend(superseded.map(|load| (path.to_owned(), load)));
        self.comparisons.extend(comparisons);
    }

    /// Applies ON_WARNING to the notes on a file that is to be loaded. Returns whether it is skipped.
    pub(crate) fn apply(
        &mut self,
        on_warning: &OnWarning,
        (path, name): (&str, &str),
        notes: &[Note],
    ) -> Result<bool> {
        on_warning.check(notes).map_err(|error| error.in_file(name))?;
        let Some(note) = on_warning.first_of(notes) else { return Ok(false) };
        self.bytes += path.len() + note.text.len() + 100;
        self.skipped.push((path.to_owned(), Note::new(note.diagnostic.code.clone(), &note.text)));
        Ok(true)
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

/// Below feature level 2 the ledger stays as it is, and only the screening keeps files from being loaded again.
pub(crate) async fn change_ledger(replica: &Replica, job: JobId, change: LedgerChange) -> Result<()> {
    if replica.level()? >= 2 {
        replica.propose(Command::ChangeLedger { job, change }).await?;
    }
    Ok(())
}

/// Records which of these local files are symbolic links, before they are claimed.
async fn record_links(replica: &Replica, job: JobId, ledger: &StoreLedger, paths: Vec<String>) -> Result<()> {
    let mut links = changed_links(replica, ledger, paths).await?;
    while !links.is_empty() {
        let mut bytes = 0;
        let fits = |(path, target): &&(String, Option<String>)| {
            bytes += path.len() + target.as_ref().map_or(0, String::len) + 16;
            bytes < CHUNK_BYTES
        };
        let rest = links.split_off(links.iter().take_while(fits).count().max(1));
        change_ledger(replica, job, LedgerChange::LinkFiles(std::mem::replace(&mut links, rest))).await?;
    }
    Ok(())
}

/// Returns notes about the files, for the user.
async fn claim(
    replica: &Replica,
    job: JobId,
    source: &ResolvedSource,
    rules: &LoadRules,
    selected: Option<Vec<FileEntry>>,
    fingerprint: impl Future<Output = Result<Option<String>>>,
    intact_directories: &mut HashSet<String>,
) -> Result<Vec<Note>> {
    let (table, rule) = {
        let view = replica.local();
        let spec = jobs::job_spec(&*view, job)?
            .ok_or_else(|| Error::internal(format!("job {job} has no specification")))?;
        let table = spec.table.map(|table| catalog::table_by_id(&*view, table)).transpose()?.flatten();
        let table =
            table.ok_or_else(|| Error::not_found(format!("the table of job {job} no longer exists")))?;
        (table, ClaimRule { force: spec.force, max_files: spec.max_files })
    };
    let options = jobs::load_options(&*replica.local(), job)?;
    let mut listing = match selected {
        Some(files) => Candidates::Batch(files.into_iter()),
        None => Candidates::of(replica, job, &options, source).await?,
    };
    let (on_warning, mut deliveries) = (&rules.on_warning, None);
    if rules.skips_deliveries {
        deliveries::propose(replica, job, DeliveryStep::Begin).await?;
        deliveries = Some(listing.deliveries(replica, &table, source, (rule, &options)).await?);
    }
    let mut screening = Screening::open(replica, &table, source, rule, &options, fingerprint).await?;
    let linked = StoreLedger::open(&*replica.local(), &table, std::slice::from_ref(&source.identity))?;
    for alias in screening.aliases() {
        if !linked.covers(&*replica.local(), alias)? {
            change_ledger(replica, job, LedgerChange::LinkStores(vec![alias.clone()])).await?;
        }
    }
    let (mut unsent, mut findings) = (Unsent::default(), Findings::default());
    let counted = metrics::counter!("stevedore_listed_files_total");
    let mut proposed = FuturesOrdered::new();
    let mut chunk: Vec<ListedFile> = Vec::new();
    // The local files of the chunk that are not loaded under their own paths.
    let (is_local, mut new_paths) = (source.identity.kind == StoreKind::Fs.as_str(), Vec::new());
    let (mut bytes, mut number, mut listed) = (0, 0u32, 0usize);
    // The number of files that are certainly claimed.
    let mut taken = 0u32;
    // Files that seemed new, but are already loaded under another path.
    let mut duplicates = 0u64;
    loop {
        let file = listing.next().await?;
        let last = file.is_none();
        if let Some(file) = file {
            listed += 1;
            counted.increment(1);
            if listed > MAX_FILES {
                return Err(Error::exhausted(format!("more than {MAX_FILES} files match"))
                    .hint("narrow the path, or set MAX_FILES and repeat the statement"));
            }
            let name = source.name_of(&file.path);
            let is_held = screening.holds_back(&file).await?;
            let admitted = match &mut deliveries {
                Some(deliveries) => {
                    deliveries.admit(&file, listing.listed().and_then(DataFiles::manifest), is_held)?
                }
                None => (!is_held).then_some(taken),
            };
            let Some(taken) = admitted else { continue };
            let mut screened = screening.screen(&file, taken).await.map_err(|error| error.with_file(name))?;
            if let ClaimOutcome::ClaimedBy(other) = screened.outcome
                && other != job
                && rules.correction.is_some()
            {
                // The pipe tries a held file again after each change of its table, and would only hold it again.
                replica.wait_for_job(other).await?;
                screened = screening.screen(&file, taken).await.map_err(|error| error.with_file(name))?;
            }
            let skip = screened.skip;
            if skip == Some(SkipReason::AlreadyLoaded)
                && !intact_directories.contains(directory_of(&file.path))
            {
                intact_directories.insert(directory_of(&file.path).to_owned());
            }
            if rules.is_reload {
                // The table has accepted the file before.
                screened.notes.clear();
            }
            if let Some(deliveries) = &mut deliveries {
                deliveries.screened(&file.path, &screened, on_warning);
            }
            if findings.apply(on_warning, (&file.path, name), &screened.notes)? {
                // Otherwise the next COPY would load it without the warning.
                screened.superseded = None;
            }
            findings.add(&file.path, screened);
            findings.propose_if_full(replica, job).await?;
            match skip {
                Some(SkipReason::Changed) if options.on_change == Some(OnChange::Error) => {
                    findings.propose(replica, job).await?;
                    let view = replica.local();
                    let table = record_of(&*view, job)?.table;
                    let link = table.map(|table| external_catalogs::link(&*view, table));
                    return Err(changed_error(name, link.transpose()?.flatten().is_some()));
                }
                // With FORCE, this job may already hold the file.
                Some(SkipReason::OverMaxFiles) if rule.force && deliveries.is_none() => {}
                // TRUNCATE would end this load. After a concurrent REVERT … FORGET, the next COPY loads the file.
                Some(
                    reason @ (SkipReason::AlreadyLoaded
                    | SkipReason::OverMaxFiles
                    | SkipReason::Rejected
                    | SkipReason::Reverted),
                ) => {
                    unsent.add(reason, name);
                    continue;
                }
                None if is_local => new_paths.push(file.path.clone()),
                Some(SkipReason::Changed | SkipReason::Claimed | SkipReason::Empty) | None => {}
            }
            if let Some(deliveries) = &mut deliveries {
                deliveries.sent(&file.path);
            }
            let name = name.to_owned();
            bytes += file.path.len() + name.len() + 160;
            chunk.push(ListedFile { path: file.path, name, version: file.version });
        }
        if !last && bytes < CHUNK_BYTES - 4096 {
            continue;
        }
        findings.propose(replica, job).await?;
        if !new_paths.is_empty() {
            record_links(replica, job, &linked, std::mem::take(&mut new_paths)).await?;
        }
        // The futures are first polled below in this order, so the commands are proposed and applied in this order.
        if last && !unsent.skipped.is_empty() {
            let skipped = std::mem::take(&mut unsent.skipped).into_values().collect();
            proposed.push_back(propose_chunk(replica, Command::SkipFiles { job, chunk: number, skipped }));
            number += 1;
        }
        if !chunk.is_empty() {
            let files = std::mem::take(&mut chunk);
            proposed.push_back(propose_chunk(replica, Command::ClaimFiles { job, chunk: number, files }));
            number += 1;
            bytes = 0;
        }
        loop {
            let response = match last || proposed.len() >= PROPOSAL_CONCURRENCY {
                true => proposed.next().await,
                false => proposed.next().now_or_never().flatten(),
            };
            let Some(response) = response else { break };
            for outcome in response? {
                if let Some(deliveries) = &mut deliveries {
                    deliveries.claimed(&outcome);
                }
                duplicates += u64::from(outcome == ClaimOutcome::AlreadyLoaded);
                // A path that is listed twice (FILES, overlapping globs) is one file.
                if let ClaimOutcome::Claimed(FileIndex(index)) = outcome {
                    taken = taken.max(index.saturating_add(1));
                }
            }
        }
        if last {
            break;
        }
    }
    // If a previous leader recorded a listing with more chunks, clear the extra ones so that they no longer count.
    let chunks = jobs::job(&*replica.local(), job)?.map_or(0, |job| job.chunks);
    for chunk in number..chunks {
        replica.propose(Command::SkipFiles { job, chunk, skipped: Vec::new() }).await?;
    }
    let mut notes = Vec::new();
    if let Some(mut deliveries) = deliveries {
        notes = deliveries.conclude(listing.listed());
        deliveries.record(job, on_warning).await?;
    }
    let no_match = if listed == 0 {
        Some(Note::new(Code::NO_MATCHING_FILE, source.no_match_note().await))
    } else {
        None
    };
    let of_links = (duplicates > 0 && linked.has_links(&*replica.local())?).then(|| {
        let files = if duplicates == 1 { "1 path".to_owned() } else { format!("{duplicates} paths") };
        let hint =
            if options.on_change == Some(OnChange::Replace) { "" } else { " (FORCE = TRUE loads each path)" };
        let note = Note::new(
            Code::SKIPPED_LINK,
            format!("{files} skipped because a symbolic link and its target are one file{hint}"),
        );
        if hint.is_empty() { note } else { note.with_option("FORCE = TRUE") }
    });
    Ok(notes
        .into_iter()
        .chain(no_match)
        .chain(of_links)
        .chain(screening.notes())
        .chain(listing.notes(source))
        .collect())
}
