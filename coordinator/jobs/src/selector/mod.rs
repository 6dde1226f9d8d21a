//! Decides which files a load takes, skips or holds, for COPY, pipes, EXPLAIN and VALIDATION_MODE.
//!
//! The `listing` judges each file by the ledger, and `Selector::check` then examines the selected files together. Neither
//! changes anything: a job proposes the result in `claims`, and a [`Preview`] only returns it. A new check belongs in one of
//! those two steps, where it reaches every route.

pub(crate) mod claims;
mod client_facts;
mod contents;
mod digests;
pub(crate) mod duplicates;
mod listing;
mod load;
mod moved_folder;
mod name_order;
mod other_routes;
mod overwrites;
mod preview;
mod reruns;
pub mod snapshots;
mod symlinks;
mod ties;
mod unwanted_files;
pub mod validation;

use std::collections::{BTreeMap, HashSet};
use std::slice;

use futures::FutureExt;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::jobs::{self, FileStatus, FileStatusKind, Job, JobFile};
use stevedore_state::keyed::BaseFolder;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::FileIndex;
use stevedore_types::{Error, Result};

pub use self::client_facts::ClientFacts;
pub(crate) use self::contents::Copies;
use self::load::SelectedFiles;
pub use self::load::{Load, Purpose, Reader};
use self::overwrites::Action;
pub use self::preview::{Prediction, Preview};
use self::reruns::Reruns;
use self::snapshots::Snapshots;
use crate::loads::corrections::loaded_files;
use crate::loads::rollbacks;

/// What is decided about the files of one load.
struct Selector<'a> {
    load: &'a Load,
    /// The reasons for which ON_WARNING stops files, by path. A job moves them to the state.
    held: BTreeMap<String, Vec<Note>>,
    /// The other reasons for which the load would fail. A job fails at the first, so it has none.
    errors: Vec<Error>,
    notes: Vec<Note>,
    /// Whether any listed file was ready.
    has_ready_files: bool,
    /// The directories in which the listing has shown a loaded file.
    intact_directories: HashSet<String>,
    /// The paths of the files that replace vanished ones.
    successors: HashSet<String>,
    /// What the table's first load from this store must record.
    base_folder: Option<BaseFolder>,
    /// Copies of files that the load replaces, and of files in its other deliveries. They depend on whether those load.
    moves: Vec<(FileIndex, FileIndex)>,
    undecided_copies: Vec<(FileIndex, FileIndex)>,
}

impl<'a> Selector<'a> {
    fn new(load: &'a Load) -> Self {
        Self {
            load,
            held: BTreeMap::new(),
            errors: Vec::new(),
            notes: Vec::new(),
            has_ready_files: false,
            intact_directories: HashSet::new(),
            successors: HashSet::new(),
            base_folder: None,
            moves: Vec::new(),
            undecided_copies: Vec::new(),
        }
    }

    /// Examines the files that the listing has selected.
    async fn check(&mut self, files: &SelectedFiles) -> Result<()> {
        let load = self.load;
        let on_warning = &load.rules.on_warning;
        let ordered = name_order::check(self, files).await;
        self.require(ordered)?;

        // Before the search for copies, because a rewritten file may have the content of the one that it replaces.
        let overwrites = load.ask_workers(|| overwrites::find(self, files).boxed()).await?;
        let mut superseded = overwrites::apply(self, &overwrites)?;
        let mut reruns = Reruns::default();
        if load.checks_reruns() && !load.rule.force && load.options.on_change != Some(OnChange::Append) {
            reruns = Reruns::find(load, files, false).await?;
        }
        if load.options.on_change == Some(OnChange::Replace) {
            let replaced = std::mem::take(&mut reruns);
            superseded.extend(replaced.superseded.into_keys());
            self.successors.extend(replaced.new_paths);
        }
        let of_other_routes = other_routes::check(load, files, &superseded).await;
        let of_other_routes = self.require(of_other_routes)?;
        contents::check(self, files, &reruns, &of_other_routes, superseded).await?;

        // So far, the notes are about files that are new to the table.
        self.notes.retain(|note| !load.rules.is_reload && on_warning.reports(&note.diagnostic.code));
        self.note_rollbacks().await;
        self.check_notes()?;
        self.check_snapshots(files).await?;
        let warning = overwrites::warning(self, overwrites)?;
        self.notes.extend(warning);
        Ok(())
    }

    async fn note_rollbacks(&mut self) {
        // FORCE skips no file, so it also loads those whose rows are gone.
        let may_skip = self.has_ready_files && !self.load.rule.force;
        let (Some(reader), true) = (&self.load.reader, may_skip) else { return };
        let view = self.load.replica.local();
        let table = self.load.table.id;
        let metadata = reader.metadata.clone();
        match blocking(move || rollbacks::note(&*view, table, &metadata)).await.and_then(|note| note) {
            Ok(note) => self.notes.extend(note),
            Err(error) => tracing::debug!(%error, "the table was not checked for rollbacks"),
        }
    }

    /// Applies ON_WARNING = ABORT to the notes that do not merely sum up held files.
    fn check_notes(&mut self) -> Result<()> {
        for note in self.notes.clone() {
            // ON_CHANGE has decided about a changed file.
            let code = &note.diagnostic.code;
            if *code == Code::CHANGED_FILE && !self.load.rules.on_warning.codes.contains(code) {
                continue;
            }
            if self.held.values().flatten().all(|reason| reason.diagnostic.code != *code) {
                self.require(self.load.rules.on_warning.check(&[note]))?;
            }
        }
        Ok(())
    }

    async fn check_snapshots(&mut self, files: &SelectedFiles) -> Result<()> {
        let load = self.load;
        let Some(sampler) = load.sampler() else { return Ok(()) };
        let Some(snapshots) = Snapshots::of_table(&sampler, load.table.id)? else { return Ok(()) };
        let found = load.ask_workers(|| snapshots.check(self, files).boxed()).await?;
        self.notes.extend(found.warnings);
        found.held.into_iter().try_for_each(|(path, note)| self.hold(&path, note))
    }

    /// Applies ON_WARNING to the notes on a file. Returns whether it is held.
    fn apply(&mut self, path: &str, notes: &[Note]) -> Result<bool> {
        let Some(note) = self.load.rules.on_warning.first_of(notes) else { return Ok(false) };
        self.hold(path, note.clone())?;
        Ok(true)
    }

    /// # Errors
    /// In a job, under ON_WARNING = ABORT.
    fn hold(&mut self, path: &str, note: Note) -> Result<()> {
        let on_warning = &self.load.rules.on_warning;
        if self.load.job().is_some() && !on_warning.skips_files() {
            let error = on_warning
                .check(slice::from_ref(&note))
                .err()
                .unwrap_or_else(|| on_warning.abort_error(&note));
            return Err(error.in_file(self.load.source.name_of(path)));
        }
        self.held.entry(path.to_owned()).or_default().push(note);
        Ok(())
    }

    fn is_held(&self, path: &str) -> Result<bool> {
        match self.load.job() {
            _ if self.held.contains_key(path) => Ok(true),
            Some(job) => {
                Ok(jobs::on_warning::listing_note(&*self.load.replica.local(), job, path)?.is_some())
            }
            None => Ok(false),
        }
    }

    /// Fails a job if a check has failed. A preview notes the error, and continues with the next check.
    fn require<T: Default>(&mut self, checked: Result<T>) -> Result<T> {
        match checked {
            Err(error) if self.load.job().is_none() => {
                if self.errors.len() < preview::MAX_PROBLEMS {
                    self.errors.push(error);
                }
                Ok(T::default())
            }
            checked => checked,
        }
    }
}

/// For a job with ON_CHANGE = REPLACE that has read its files: the paths of the vanished files whose rows it removes, each with the
/// path of a successor.
pub(crate) async fn superseded_files(load: &Load, job: &Job) -> Result<BTreeMap<String, String>> {
    // A file that has failed, or has no rows, replaces nothing.
    let loaded = loaded_files(&load.replica, job, |file| file.status != FileStatusKind::Empty)?;
    let files =
        loaded.into_iter().map(|FileStatus { path, name, version, .. }| JobFile { path, name, version });
    let files = SelectedFiles::Listed(files.collect());
    let mut superseded = Reruns::find(load, &files, true).await?.superseded;
    let selector = Selector::new(load);
    for overwrite in load.ask_workers(|| overwrites::find(&selector, &files).boxed()).await? {
        if overwrite.action == Action::Replace {
            superseded.extend(overwrite.gone.keys().map(|path| (path.clone(), overwrite.successor())));
        }
    }
    Ok(superseded)
}

/// Whether a file is held until ON_CHANGE says what becomes of the earlier files of its delivery.
pub async fn is_held_as_rerun(load: &Load, file: &FileEntry) -> Result<bool> {
    let is_decided = matches!(load.options.on_change, Some(OnChange::Append | OnChange::Replace));
    if is_decided || !load.checks_reruns() {
        return Ok(false);
    }
    let files = SelectedFiles::Listed([load.job_file(file.clone())].into());
    let note = Reruns::find(load, &files, false).await?.note_for(&file.path);
    Ok(load.rules.on_warning.first_of(note.as_slice()).is_some())
}

/// The names of the vanished files that ON_CHANGE = REPLACE would replace with this one.
pub async fn overwritten_by(load: &Load, file: &FileEntry) -> Result<Vec<String>> {
    let files = SelectedFiles::Listed([load.job_file(file.clone())].into());
    let mut overwrites = overwrites::find(&Selector::new(load), &files).await?;
    overwrites.retain(|overwrite| matches!(overwrite.action, Action::Ask | Action::Replace));
    let paths = overwrites.iter().flat_map(|overwrite| overwrite.gone.keys());
    Ok(paths.map(|path| load.source.name_of(path).to_owned()).collect())
}
