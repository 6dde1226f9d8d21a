//! Builds a job's load record from the state: the list of loaded files that is stored with its commit.

use stevedore_state::jobs::{self, FileStatusKind, Job, JobKind, JobSpec};
use stevedore_state::ledger::aliases::Aliases;
use stevedore_state::ledger::{self, JobFacts, LoadId, TableLedger};
use stevedore_state::restore::LedgerUpdate;
use stevedore_state::view::ReadView;
use stevedore_types::{Error, Result};

use crate::committer::Loads;
use crate::committer::load_record::{Line, LineWriter, LoadedFile};
use crate::context::Context;

/// Files read from the state at a time.
const PAGE: usize = 1_000;

/// The load record of a job whose slices are accepted.
pub async fn loads_of(context: &Context, job: &Job, spec: &JobSpec) -> Result<Loads> {
    let marks_loads = job.kind == JobKind::Revert || jobs::drops_sources(&*context.replica.local(), job.id)?;
    if job.files == 0 && spec.consumes.is_empty() && !marks_loads {
        return Ok(Loads::None);
    }
    let (view, now_ms) = (context.replica.local(), context.replica.now_ms());
    let (job, spec) = (job.clone(), spec.clone());
    // A load may have a million files.
    let read = tokio::task::spawn_blocking(move || lines(&*view, &job, &spec, now_ms));
    read.await.map_err(|e| Error::internal(format!("reading the files of a job: {e}")))?
}

fn lines(view: &dyn ReadView, job: &Job, spec: &JobSpec, now_ms: i64) -> Result<Loads> {
    let mut lines = LineWriter::new()?;
    lines.add(&Line::Job { id: job.id, store: spec.store.clone(), on_ms: now_ms })?;
    for consumed in &spec.consumes {
        lines.add(&Line::Stream(*consumed))?;
    }
    for update in ledger_updates(view, job)? {
        lines.add(&Line::Ledger(update))?;
    }

    if let Some(aliases) = Aliases::of_store(view, job)? {
        lines.add(&Line::Aliases(aliases))?;
    }
    // The ledger, if any of the job's files may have a mark in it.
    let mut marks = None;
    // Likewise for partial checksums.
    let mut partial = None;
    if let Some(ledger) = TableLedger::of_job(job) {
        let mut facts = ledger.facts(view, job.id)?;
        facts.purges |= spec.purge;
        marks = (facts.adoption.is_some() || ledger.has_unread(view)?).then_some(ledger);
        partial = ledger.has_partial_checksums(view)?.then_some(ledger);
        if facts != JobFacts::default() {
            lines.add(&Line::Facts(facts))?;
        }
    }
    let (mut after, mut has_more) = (None, job.files > 0);
    while has_more {
        let page = jobs::file_statuses(view, job, after, PAGE)?;
        after = page.last().map(|file| file.file);
        has_more = page.len() == PAGE;
        if let Some(aliases) = Aliases::of_files(view, job, page.iter().map(|file| file.path.as_str()))? {
            lines.add(&Line::Aliases(aliases))?;
        }
        for file in page {
            let entry = LoadedFile {
                index: file.file,
                path: file.path,
                version: file.version,
                rows: file.rows,
                errors: file.errors,
                purged: spec.purge && file.status == FileStatusKind::Loaded
                    || file.purge.is_some_and(jobs::PurgeOutcome::is_gone),
            };
            match file.status {
                FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded => {
                    let load = LoadId { job: job.id, file: file.file };
                    if let Some(ledger) = partial
                        && let Some(checksum) = ledger.partial_checksum(view, load)?
                    {
                        lines.add(&Line::PartialChecksum(file.file, checksum))?;
                    }
                    lines.add(&Line::File(entry))?;
                    if let Some(ledger) = marks {
                        add_marks(view, ledger, load, &mut lines)?;
                    }
                }
                FileStatusKind::Failed => {
                    let rejection = ledger::rejection(view, job, &entry.path)?;
                    lines.add(&Line::Ledger(LedgerUpdate::Failed(entry.into(), rejection)))?;
                }
                FileStatusKind::Empty | FileStatusKind::Pending => {}
            }
        }
    }
    lines.finish().map(Loads::Of)
}

fn add_marks(view: &dyn ReadView, ledger: TableLedger, load: LoadId, lines: &mut LineWriter) -> Result<()> {
    if let Some(unread) = ledger.unread(view, load)? {
        lines.add(&Line::Unread(load.file, unread))?;
    }
    // An adoption also takes over reverted loads.
    if let Some(removal) = ledger.removal(view, load)? {
        lines.add(&Line::Ledger(LedgerUpdate::Removed(removal, vec![load])))?;
    }
    Ok(())
}

fn ledger_updates(view: &dyn ReadView, job: &Job) -> Result<Vec<LedgerUpdate>> {
    let mut updates = Vec::from_iter(jobs::load_details(view, job)?.map(LedgerUpdate::Details));
    updates.extend(jobs::drops_sources(view, job.id)?.then_some(LedgerUpdate::SourcesDropped));
    if let Some(ledger) = TableLedger::of_job(job) {
        updates.extend(ledger.checksums(view, job.id)?.into_iter().map(LedgerUpdate::Checksums));
    }
    if let Some(round) = jobs::job_removal(view, job.id)? {
        for loads in jobs::removed_loads(view, job.id)?.chunks(PAGE) {
            updates.push(LedgerUpdate::Removed(round.removal, loads.iter().map(|load| load.id).collect()));
        }
    }
    Ok(updates)
}
