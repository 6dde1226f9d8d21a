//! The first phase of a COPY: proposes the selector's verdicts. Its slices are planned afterwards ([`crate::planner::planning`]).
//!
//! Runs on the leader and needs only the job's plan, so a new leader repeats it from the start. A file that the job already
//! holds keeps its index. Files that the ledger shows as loaded are not sent through the log individually, so a COPY that
//! runs every minute over a large directory costs only the listing and one lookup per name.
//!
//! The listing is claimed as it streams in, so only held files take memory. No view of the state is kept in the meantime, since
//! a view would pin overwritten data in memory.

use std::collections::BTreeMap;
use std::time::Instant;

use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use stevedore_cluster::replica::Replica;
use stevedore_state::command::{CHUNK_BYTES, Command, ListedFile};
use stevedore_state::jobs::deliveries::DeliveryStep;
use stevedore_state::jobs::{self, MAX_SKIPPED_NAMES, SkipReason, SkippedFiles};
use stevedore_state::keyed::KeyedCommand;
use stevedore_state::ledger::{LedgerChange, LoadStep, StoreLedger};
use stevedore_state::result::ClaimOutcome;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Result, remedy};

use super::listing::Listing;
use super::symlinks::changed_links;
use super::{Load, SelectedFiles, Selector};
use crate::planner::copy::{Claimed, Findings, PROPOSAL_CONCURRENCY, change_ledger, record_of};
use crate::planner::deliveries;
use crate::planner::screening::Screened;

/// Byte limit for the names of files that are skipped without a claim. They are sent in a single command.
const UNSENT_NAME_BYTES: usize = 32 << 10;
const COPIES_PER_COMMAND: usize = 1_000;

/// Lists the source's files and claims them.
///
/// # Errors
/// Listing errors, which name the location; rejected commands (the job was cancelled in the meantime).
pub(crate) async fn claim_files(load: &Load, job: JobId) -> Result<Claimed> {
    let started = Instant::now();
    let replica = &load.replica;
    if load.rules.skips_deliveries {
        deliveries::propose(replica, job, DeliveryStep::Begin).await?;
    }
    let mut selector = Claims::open(load, job).await?.claim_all().await?;
    selector.check(&SelectedFiles::Claimed(job)).await?;
    record_checks(&mut selector, job).await?;
    metrics::histogram!("stevedore_load_phase_seconds", "phase" => "listing").record(started.elapsed());
    // Includes files that a previous leader claimed from its own listing, since they belong to the job too.
    let files = record_of(&*replica.read().await?, job)?.files;
    if files > 0 && load.stops_copies() && !load.rule.force {
        replica.propose(Command::LoadStep { job, step: LoadStep::GuardAgainstCopies }).await?;
    }
    Ok(Claimed { files, took: started.elapsed(), notes: selector.notes })
}

async fn record_checks(selector: &mut Selector<'_>, job: JobId) -> Result<()> {
    let replica = &selector.load.replica;
    if let Some(base) = selector.base_folder.take() {
        replica.propose(Command::Keyed(KeyedCommand::SetBaseFolder { job, base: Box::new(base) })).await?;
    }
    for moves in selector.moves.chunks(COPIES_PER_COMMAND) {
        deliveries::propose(replica, job, DeliveryStep::RecordMoves(moves.to_vec())).await?;
    }
    for copies in selector.undecided_copies.chunks(COPIES_PER_COMMAND) {
        deliveries::propose(replica, job, DeliveryStep::RecordCopies(copies.to_vec())).await?;
    }
    let mut findings = Findings::default();
    move_holds(selector, &mut findings, job).await?;
    findings.propose(replica, job).await
}

async fn move_holds(selector: &mut Selector<'_>, findings: &mut Findings, job: JobId) -> Result<()> {
    while let Some((path, mut reasons)) = selector.held.pop_first() {
        findings.add_held(path, reasons.swap_remove(0));
        findings.propose_if_full(&selector.load.replica, job).await?;
    }
    Ok(())
}

/// Sends a listing through the log, in chunks.
struct Claims<'a> {
    load: &'a Load,
    job: JobId,
    listing: Listing<'a>,
    ledger: StoreLedger,
    findings: Findings,
    unsent: Unsent,
    chunk: Vec<ListedFile>,
    chunk_bytes: usize,
    /// The local files of the chunk that are not loaded under their own paths.
    new_paths: Vec<String>,
    /// They are first polled in this order, so the commands are proposed and applied in this order.
    proposed: FuturesOrdered<BoxFuture<'a, Result<Vec<ClaimOutcome>>>>,
    chunks: u32,
    /// The number of files that are certainly claimed.
    taken: u32,
    /// Files that seemed new, but are already loaded under another path.
    linked_files: u64,
}

impl<'a> Claims<'a> {
    async fn open(load: &'a Load, job: JobId) -> Result<Self> {
        let Load { replica, table, source, .. } = load;
        let listing = Listing::open(load).await?;
        let ledger = StoreLedger::open(&*replica.local(), table, std::slice::from_ref(&source.identity))?;
        for alias in listing.screening.aliases() {
            if !ledger.covers(&*replica.local(), alias)? {
                change_ledger(replica, job, LedgerChange::LinkStores(vec![alias.clone()])).await?;
            }
        }
        Ok(Self {
            load,
            job,
            listing,
            ledger,
            findings: Findings::default(),
            unsent: Unsent::default(),
            chunk: Vec::new(),
            chunk_bytes: 0,
            new_paths: Vec::new(),
            proposed: FuturesOrdered::new(),
            chunks: 0,
            taken: 0,
            linked_files: 0,
        })
    }

    async fn claim_all(mut self) -> Result<Selector<'a>> {
        let Self { load, job, .. } = self;
        let replica = &load.replica;
        let listed = metrics::counter!("stevedore_listed_files_total");
        let mut counted = 0;
        loop {
            let next = self.listing.next(self.taken).await?;
            listed.increment((self.listing.listed - counted) as u64);
            counted = self.listing.listed;
            let Some((file, screened)) = next else { break };
            self.add(file, screened).await?;
            if self.chunk_bytes >= CHUNK_BYTES - 4096 {
                self.flush(false).await?;
            }
        }
        self.flush(true).await?;
        // If a previous leader recorded a listing with more chunks, clear the extra ones so that they no longer count.
        let earlier_chunks = jobs::job(&*replica.local(), job)?.map_or(0, |job| job.chunks);
        for chunk in self.chunks..earlier_chunks {
            replica.propose(Command::SkipFiles { job, chunk, skipped: Vec::new() }).await?;
        }
        if self.linked_files > 0 && self.ledger.has_links(&*replica.local())? {
            self.listing.selector.notes.push(skipped_links_note(load, self.linked_files));
        }
        let (selector, deliveries) = self.listing.finish().await;
        if let Some(deliveries) = deliveries {
            deliveries.record(job, &load.rules.on_warning).await?;
        }
        Ok(selector)
    }

    async fn add(&mut self, file: FileEntry, screened: Screened) -> Result<()> {
        let load = self.load;
        let name = load.source.name_of(&file.path);
        let skip = screened.skip;
        let checked = self.listing.check_verdict(&file, &screened);
        self.findings.add(&file.path, screened);
        move_holds(&mut self.listing.selector, &mut self.findings, self.job).await?;
        if checked.is_err() {
            // The next COPY need not compare the file again.
            self.findings.propose(&load.replica, self.job).await?;
            return checked;
        }
        self.findings.propose_if_full(&load.replica, self.job).await?;
        match skip {
            // With FORCE, this job may already hold the file.
            Some(SkipReason::OverMaxFiles) if load.rule.force && self.listing.deliveries.is_none() => {}
            // TRUNCATE would end this load. After a concurrent REVERT … FORGET, the next COPY loads the file.
            Some(
                reason @ (SkipReason::AlreadyLoaded
                | SkipReason::OverMaxFiles
                | SkipReason::Rejected
                | SkipReason::Reverted),
            ) => {
                self.unsent.add(reason, name);
                return Ok(());
            }
            None if load.source.identity.kind == StoreKind::Fs.as_str() => {
                self.new_paths.push(file.path.clone())
            }
            Some(SkipReason::Changed | SkipReason::Claimed | SkipReason::Empty) | None => {}
        }
        if let Some(deliveries) = &mut self.listing.deliveries {
            deliveries.sent(&file.path);
        }
        let name = name.to_owned();
        self.chunk_bytes += file.path.len() + name.len() + 160;
        self.chunk.push(ListedFile { path: file.path, name, version: file.version });
        Ok(())
    }

    /// Proposes the chunk, and takes the outcomes that have arrived. After the last chunk, it waits for all of them.
    async fn flush(&mut self, is_last: bool) -> Result<()> {
        let Self { load, job, .. } = *self;
        self.findings.propose(&load.replica, job).await?;
        if !self.new_paths.is_empty() {
            record_links(&load.replica, job, &self.ledger, std::mem::take(&mut self.new_paths)).await?;
        }
        if is_last && !self.unsent.skipped.is_empty() {
            let skipped = std::mem::take(&mut self.unsent.skipped).into_values().collect();
            self.propose(Command::SkipFiles { job, chunk: self.chunks, skipped });
        }
        if !self.chunk.is_empty() {
            let files = std::mem::take(&mut self.chunk);
            self.propose(Command::ClaimFiles { job, chunk: self.chunks, files });
            self.chunk_bytes = 0;
        }
        loop {
            let response = match is_last || self.proposed.len() >= PROPOSAL_CONCURRENCY {
                true => self.proposed.next().await,
                false => self.proposed.next().now_or_never().flatten(),
            };
            let Some(response) = response else { return Ok(()) };
            for outcome in response? {
                if let Some(deliveries) = &mut self.listing.deliveries {
                    deliveries.claimed(&outcome);
                }
                self.linked_files += u64::from(outcome == ClaimOutcome::AlreadyLoaded);
                // A path that is listed twice (FILES, overlapping globs) is one file.
                if let ClaimOutcome::Claimed(FileIndex(index)) = outcome {
                    self.taken = self.taken.max(index.saturating_add(1));
                }
            }
        }
    }

    fn propose(&mut self, chunk: Command) {
        self.proposed.push_back(self.load.replica.propose_for(chunk).boxed());
        self.chunks += 1;
    }
}

fn skipped_links_note(load: &Load, count: u64) -> Note {
    let files = if count == 1 { "1 path".to_owned() } else { format!("{count} paths") };
    let text = format!("{files} skipped because a symbolic link and its target are one file");
    if load.options.on_change == Some(OnChange::Replace) {
        return Note::new(Code::SKIPPED_LINK, text);
    }
    Note::suggesting(Code::SKIPPED_LINK, remedy!("{} (`FORCE = TRUE` loads each path)", text))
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
