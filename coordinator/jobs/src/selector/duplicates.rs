//! Finds the files of a load that have the content of a loaded file, or of an earlier file of the same load.

use std::collections::{HashMap, HashSet};

use stevedore_state::jobs::{self, deliveries::members};
use stevedore_state::ledger::TableLedger;
use stevedore_state::ledger::contents::{Content, ContentIndex, Original, partition_of};
use stevedore_storage::FileTally;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::uploaded_file::{name_in_upload, split_upload_path};

use super::digests::Digests;
use super::{Load, SelectedFiles};
use crate::planner::content::hash;
use crate::planner::row_sample::RowSampler;

/// Later files of a load are compared with the first ones and with the ledger, but not with each other.
pub(super) const MAX_REMEMBERED: usize = 200_000;
/// Further duplicates share one note, which does not name their originals.
const MAX_OWN_NOTES: usize = 2;
/// A larger file is assumed to have rows.
const MAX_EMPTY_BYTES: u64 = 64 << 10;
/// `[]` with some white space.
const MAX_EMPTY_ARRAY_BYTES: u64 = 8;

/// When files are compared, which determines what is known of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Timing {
    /// No checksums of workers will follow, as in a preview.
    Prediction,
    /// Only by the listing, so that a job need not read an evident copy.
    AtClaim,
    AfterLoad(JobId),
}

pub(super) struct Duplicates<'a> {
    load: &'a Load,
    timing: Timing,
    digests: Digests<'a>,
    /// `None` if it has no file, or if FORCE compares the files of the load only with each other.
    index: Option<ContentIndex>,
    /// The job's store, if the files of other local stores were compared when it claimed its own.
    route: Option<u32>,
    /// In a preview, which has no claims: the selected files, if they replace their earlier versions.
    selected: HashMap<&'a str, FileIndex>,
    /// The first files of this load with their contents and partitions, and their paths.
    first_files: Vec<(FileIndex, String)>,
    /// Positions in `first_files`, by size, digest and partition.
    seen: HashMap<(u64, u64, String), usize>,
    /// Empty unless ON_ERROR is SKIP_DELIVERY.
    deliveries: HashMap<FileIndex, u32>,
    /// Files with the content of a file in another delivery, which may yet fail.
    pub(super) undecided: Vec<(FileIndex, FileIndex)>,
    /// Files with the content of a file that the job replaces, which may also fail.
    pub(super) moves: Vec<(FileIndex, FileIndex)>,
    /// The paths of loaded files that have vanished, and whose rows this load removes.
    superseded: HashSet<String>,
    /// Files without rows do not count as copies of each other. Without a sampler, only `[]` is known to have none.
    sampler: Option<RowSampler<'a>>,
    /// Of files in `first_files`.
    has_rows: HashMap<FileIndex, bool>,
    notes: Vec<Note>,
    others: FileTally,
}

impl<'a> Duplicates<'a> {
    pub(super) fn open(
        load: &'a Load,
        files: &'a SelectedFiles,
        timing: Timing,
        superseded: HashSet<String>,
    ) -> Result<Self> {
        let view = &*load.replica.local();
        let mut deliveries = HashMap::new();
        let mut selected = HashMap::new();
        match files {
            SelectedFiles::Claimed(job) => {
                deliveries.extend(members(view, *job)?.into_iter().map(|(delivery, file)| (file, delivery)));
            }
            SelectedFiles::Listed(files) if load.options.on_change == Some(OnChange::Replace) => {
                selected.extend(files.iter().map(|file| file.path.as_str()).zip((0..).map(FileIndex)));
            }
            SelectedFiles::Listed(_) => {}
        }
        let index =
            ContentIndex::open(view, TableLedger::of(&load.table), load.job())?.filter(|_| !load.rule.force);
        let route = match timing {
            Timing::AfterLoad(job) if load.is_local() && !load.stops_copies() => {
                jobs::job(view, job)?.map(|job| job.store)
            }
            _ => None,
        };
        Ok(Self {
            load,
            timing,
            digests: Digests::open(load, files, timing, index.clone())?,
            index,
            route,
            selected,
            first_files: Vec::new(),
            seen: HashMap::new(),
            deliveries,
            undecided: Vec::new(),
            moves: Vec::new(),
            superseded,
            sampler: load.sampler(),
            has_rows: HashMap::new(),
            notes: Vec::new(),
            others: FileTally::default(),
        })
    }

    /// Takes the load's next files, and returns a note for each duplicate.
    pub(super) async fn check(
        &mut self,
        files: &[(FileIndex, FileEntry)],
    ) -> Result<HashMap<FileIndex, Note>> {
        let mut notes = HashMap::new();
        for ((index, file), content) in files.iter().zip(self.digests.of_files(files).await?) {
            if content.size > 0
                && content.digests().next().is_some()
                && let Some(note) = self.check_file(*index, file, &content).await?
            {
                notes.insert(*index, note);
            }
            tokio::task::consume_budget().await;
        }
        Ok(notes)
    }

    async fn check_file(
        &mut self,
        index: FileIndex,
        file: &FileEntry,
        content: &Content,
    ) -> Result<Option<Note>> {
        let loaded = self.loaded_original(index, file, content)?;
        let original = match loaded {
            Some(Original { path, is_reverted: true, .. }) => {
                format!("'{}', which was reverted without FORGET", self.shown(&path))
            }
            Some(Original { path, load, .. }) => {
                format!("'{}', which job {} loaded", self.shown(&path), load.job)
            }
            None => match self.original_in_load(index, file, content).await {
                Some((first, _)) if self.deliveries.get(&first) != self.deliveries.get(&index) => {
                    self.undecided.push((index, first));
                    return Ok(None);
                }
                Some((_, path)) => in_same_load(self.shown(&path)),
                None => return Ok(None),
            },
        };
        let note = duplicate_note(self.load.source.name_of(&file.path), &original);
        if self.notes.len() < MAX_OWN_NOTES {
            self.notes.push(note.clone().naming_file(self.shown(&file.path)));
        } else {
            self.others.add(&file.path);
        }
        Ok(Some(note))
    }

    pub(super) fn notes(mut self) -> Vec<Note> {
        let name_of = |path: &str| self.load.source.name_of(path).to_owned();
        self.notes.extend(self.others.noted(
            Code::DUPLICATE_CONTENT,
            "with the content of another file",
            name_of,
        ));
        self.notes
    }

    fn shown<'p>(&self, path: &'p str) -> &'p str {
        split_upload_path(path).map_or_else(|| address(self.load.source.name_of(path)), |(_, name)| name)
    }

    fn loaded_original(
        &mut self,
        index: FileIndex,
        file: &FileEntry,
        content: &Content,
    ) -> Result<Option<Original>> {
        let Some(contents) = &mut self.index else { return Ok(None) };
        let load = self.load;
        let view = load.replica.local();
        contents.original(&*view, content, &mut |original| {
            let is_replaceable = load.options.on_change == Some(OnChange::Replace) && !original.is_reverted;
            if original.path == file.path {
                return !is_replaceable && !original.is_reverted;
            }
            // A URL that was signed again has its own warning, and so has a file of the same name on another route.
            if address(&original.path) == address(&file.path)
                || (self.route.is_some_and(|own| own != original.store)
                    && local_name(&original.path) == local_name(&file.path))
                || self.superseded.contains(&original.path)
                || partition_of(&original.path) != partition_of(&file.path)
            {
                return false;
            }
            let claim = original.claims.iter().find(|claim| Some(claim.job) == load.job());
            let new_version =
                claim.map(|claim| claim.file).or(self.selected.get(original.path.as_str()).copied());
            match new_version {
                Some(new_version) if is_replaceable => {
                    self.moves.push((index, new_version));
                    false
                }
                _ => true,
            }
        })
    }

    async fn original_in_load(
        &mut self,
        index: FileIndex,
        file: &FileEntry,
        content: &Content,
    ) -> Option<(FileIndex, String)> {
        let (first, path) = self.remember(index, file, content)?;
        let has_rows = match self.has_rows.get(&first) {
            _ if matches!(self.timing, Timing::AfterLoad(_)) => true,
            Some(known) => *known,
            None => !self.is_empty(file).await,
        };
        self.has_rows.insert(first, has_rows);
        has_rows.then_some((first, path))
    }

    /// Whether a file certainly has no rows.
    async fn is_empty(&self, file: &FileEntry) -> bool {
        match &self.sampler {
            Some(sampler) if file.version.size <= MAX_EMPTY_BYTES => {
                let rows = sampler.first_rows(file, 1).await;
                rows.is_ok_and(|rows| rows.iter().all(|batch| batch.num_rows() == 0))
            }
            None if file.version.size <= MAX_EMPTY_ARRAY_BYTES => {
                let text =
                    hash(&self.load.source.store, file, Vec::<u8>::new(), Vec::extend_from_slice).await;
                text.is_ok_and(|text| matches!(text.trim_ascii(), b"[]"))
            }
            _ => false,
        }
    }

    /// Returns the earlier file of this load that has the content.
    fn remember(
        &mut self,
        index: FileIndex,
        file: &FileEntry,
        content: &Content,
    ) -> Option<(FileIndex, String)> {
        let partition = partition_of(&file.path);
        let keys: Vec<_> =
            content.digests().map(|digest| (content.size, digest, partition.clone())).collect();
        if let Some(position) = keys.iter().find_map(|key| self.seen.get(key)) {
            return Some(self.first_files[*position].clone()).filter(|(_, path)| *path != file.path);
        }
        let position = self.first_files.len();
        if position < MAX_REMEMBERED {
            self.seen.extend(keys.into_iter().map(|key| (key, position)));
            self.first_files.push((index, file.path.clone()));
        }
        None
    }
}

pub(crate) fn duplicate_note(name: &str, original: &str) -> Note {
    Note::new(
        Diagnostic::from(Code::DUPLICATE_CONTENT).with_file(name),
        format!("the same content as {original}"),
    )
}

pub(crate) fn in_same_load(name: &str) -> String {
    format!("'{name}' in the same load")
}

/// A path without the query string of a URL.
fn address(path: &str) -> &str {
    path.split_once('?').map_or(path, |(address, _)| address)
}

/// The name of a file, which is the same for its upload.
fn local_name(path: &str) -> String {
    split_upload_path(path).map_or_else(|| name_in_upload(path), |(_, name)| name.to_owned())
}
