//! Applies ON_WARNING to the selected files that are copies of others, or rewrite a delivery, and finds the copies among the files
//! that a job has loaded.

use std::collections::HashSet;

use stevedore_cluster::supervisor::blocking;
use stevedore_state::jobs::{self, Job, JobKind};
use stevedore_state::transactions;
use stevedore_storage::FileTally;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::FileIndex;

use super::duplicates::{Duplicates, Timing};
use super::other_routes::COPY_NOTE;
use super::reruns::Reruns;
use super::{Load, SelectedFiles, Selector, superseded_files};

const PAGE: usize = 1_000;

/// `of_other_routes` are known to be copies. The load removes the rows of the `superseded` paths, so those are no originals.
pub(super) async fn check(
    selector: &mut Selector<'_>,
    files: &SelectedFiles,
    reruns: &Reruns,
    of_other_routes: &HashSet<String>,
    superseded: HashSet<String>,
) -> Result<()> {
    let load = selector.load;
    if load.rule.force && !replaces_all_rows(load)? {
        return Ok(());
    }
    let is_checked_later = load.job().is_some();
    let timing = if is_checked_later { Timing::AtClaim } else { Timing::Prediction };
    // A copy that loads anyway is reported only once.
    let compares = if is_checked_later { load.stops_copies() } else { reports_copies(load) };
    let mut duplicates = Duplicates::open(load, files, timing, superseded)?;
    let mut copies = FileTally::default();
    let mut of_reruns = None;
    let mut after = None;
    loop {
        let mut page = Vec::new();
        let claimed = files.entries(&*load.replica.local(), after, PAGE)?;
        let Some((last, _)) = claimed.last() else { break };
        after = Some(*last);
        for (index, file) in claimed {
            if !load.rules.skips_deliveries || !files.is_withheld(&*load.replica.local(), index)? {
                page.push((index, file));
            }
        }
        let compared: Vec<_> = page
            .iter()
            .filter(|(_, file)| compares && !of_other_routes.contains(&file.path))
            .cloned()
            .collect();
        let mut found = duplicates.check(&compared).await?;
        for (index, file) in page {
            let mut notes = Vec::new();
            if let Some(note) = reruns.note_for(&file.path) {
                let name = load.source.name_of(&file.path);
                of_reruns.get_or_insert_with(|| {
                    Note::new(note.diagnostic.clone().with_file(name), &note.text).naming_file(name)
                });
                notes.push(note);
            }
            if of_other_routes.contains(&file.path) {
                copies.add(&file.path);
                notes.push(Note::new(Code::DUPLICATE_CONTENT, COPY_NOTE));
            }
            notes.extend(found.remove(&index));
            selector.apply(&file.path, &notes)?;
        }
        tokio::task::yield_now().await;
    }
    if !is_checked_later {
        selector.moves = std::mem::take(&mut duplicates.moves);
        selector.undecided_copies = std::mem::take(&mut duplicates.undecided);
    }
    let of_copies =
        copies.noted(Code::DUPLICATE_CONTENT, COPY_NOTE, |path| load.source.name_of(path).to_owned());
    selector.notes.extend(of_copies.into_iter().chain(of_reruns).chain(duplicates.notes()));
    Ok(())
}

/// The copies among the files that a job has loaded.
#[derive(Default)]
pub(crate) struct Copies {
    /// Each with the reason, in the order of the files.
    pub(crate) files: Vec<(FileIndex, Note)>,
    /// The same for the user.
    pub(crate) notes: Vec<Note>,
    /// Copies of files that the job replaces, and of files in its other deliveries. They depend on whether those load.
    pub(crate) moves: Vec<(FileIndex, FileIndex)>,
    pub(crate) undecided: Vec<(FileIndex, FileIndex)>,
}

impl Copies {
    /// Compares the files of a job whose slices are accepted, by the workers' checksums.
    pub(crate) async fn find(load: &Load, job: &Job) -> Result<Self> {
        if !reports_copies(load) || (load.rule.force && !replaces_all_rows(load)?) {
            return Ok(Self::default());
        }
        let found = Self::find_except(load, job, HashSet::new()).await?;
        if found.files.is_empty() || load.options.on_change != Some(OnChange::Replace) {
            return Ok(found);
        }
        let superseded = superseded_files(load, job).await?;
        if superseded.is_empty() {
            return Ok(found);
        }
        Self::find_except(load, job, superseded.into_keys().collect()).await
    }

    async fn find_except(load: &Load, job: &Job, superseded: HashSet<String>) -> Result<Self> {
        let files = SelectedFiles::Claimed(job.id);
        let mut duplicates = Duplicates::open(load, &files, Timing::AfterLoad(job.id), superseded)?;
        let mut found = Vec::new();
        let mut after = None;
        loop {
            let (view, record) = (load.replica.local(), job.clone());
            let page = blocking(move || jobs::file_statuses(&*view, &record, after, PAGE)).await??;
            after = page.last().map(|file| file.file);
            let is_last = page.len() < PAGE;
            let loaded: Vec<_> = page
                .into_iter()
                .filter(|file| file.rows > 0)
                .map(|file| (file.file, FileEntry { path: file.path, version: file.version }))
                .collect();
            found.extend(duplicates.check(&loaded).await?);
            if is_last {
                break;
            }
        }
        found.sort_by_key(|(file, _)| *file);
        let moves = std::mem::take(&mut duplicates.moves);
        let undecided = std::mem::take(&mut duplicates.undecided);
        Ok(Self { files: found, notes: duplicates.notes(), moves, undecided })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.moves.is_empty() && self.undecided.is_empty()
    }
}

fn reports_copies(load: &Load) -> bool {
    load.rules.on_warning.reports(&Code::DUPLICATE_CONTENT)
}

/// Whether a load with FORCE appends to a table whose rows its transaction has deleted, as in `stevedore load --replace`. FORCE
/// then only brings back files whose rows are gone, and does not ask for two copies of them.
fn replaces_all_rows(load: &Load) -> Result<bool> {
    // A dry run deletes nothing, and a released client states no facts.
    if load.client_facts()?.replaces_all_rows {
        return Ok(true);
    }
    let (Some(transaction), Some(OnChange::Append)) = (load.transaction, load.options.on_change) else {
        return Ok(false);
    };
    let view = &*load.replica.local();
    for entry in transactions::transaction_jobs(view, transaction)? {
        let other = jobs::job(view, entry.job)?;
        if other.is_some_and(|other| other.kind == JobKind::Delete && other.table == Some(load.table.id)) {
            return Ok(true);
        }
    }
    Ok(false)
}
