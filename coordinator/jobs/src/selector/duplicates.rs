//! Finds the files of a load that have the content of a loaded file, or of an earlier file of the same load.
//!
//! A file whose listing shows no hash is read, but only if another file has its size.

use std::collections::{HashMap, HashSet};

use sha2::{Digest, Sha256};
use stevedore_cluster::replica::Replica;
use stevedore_state::jobs::deliveries::members;
use stevedore_state::ledger::TableLedger;
use stevedore_state::ledger::contents::{Content, Original};
use stevedore_storage::FileTally;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::checksum::Checksum;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::uploaded_file::{split_upload_path, upload_path};

use super::{Load, SelectedFiles};
use crate::planner::content::hash;
use crate::planner::row_sample::RowSampler;

/// Later files of a load are compared with the first ones and with the ledger, but not with each other.
const MAX_REMEMBERED: usize = 200_000;
/// What a load reads of local files if ON_WARNING does not depend on the result. A file counts as at least [`MIN_READ_BYTES`].
const READ_BUDGET: u64 = 64 << 20;
const MIN_READ_BYTES: u64 = 1 << 20;
/// Further duplicates share one note, which does not name their originals.
const MAX_OWN_NOTES: usize = 2;
/// A larger file is assumed to have rows.
const MAX_EMPTY_BYTES: u64 = 64 << 10;
/// `[]` with some white space.
const MAX_EMPTY_ARRAY_BYTES: u64 = 8;

pub(super) struct Duplicates<'a> {
    replica: &'a Replica,
    source: &'a ResolvedSource,
    /// `None` if it has no indexed file, or if FORCE compares the files of the load only with each other.
    ledger: Option<TableLedger>,
    replaces: bool,
    /// Whether uploads of `stevedore load` are compared with files that are read in place.
    compares_routes: bool,
    job: Option<JobId>,
    /// In a preview, which has no claims: the selected files, if they replace their earlier versions.
    selected: HashMap<&'a str, FileIndex>,
    read_budget: u64,
    /// The paths of this load by content and partition.
    seen: HashMap<(Content, String), (FileIndex, String)>,
    /// The sizes of this load's files that have no listed hash, each with its only file while that is unread.
    sizes: HashMap<u64, Option<(FileIndex, FileEntry)>>,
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
    has_rows: HashMap<Content, bool>,
    notes: Vec<Note>,
    others: FileTally,
}

impl<'a> Duplicates<'a> {
    pub(super) fn open(
        load: &'a Load,
        files: &'a SelectedFiles,
        superseded: HashSet<String>,
    ) -> Result<Self> {
        let Load { replica, source, .. } = load;
        let on_warning = &load.rules.on_warning;
        let replaces = load.options.on_change == Some(OnChange::Replace);
        let mut deliveries = HashMap::new();
        let mut selected = HashMap::new();
        match files {
            SelectedFiles::Claimed(job) => {
                deliveries.extend(
                    members(&*replica.local(), *job)?.into_iter().map(|(delivery, file)| (file, delivery)),
                );
            }
            SelectedFiles::Listed(files) if replaces => {
                selected.extend(files.iter().map(|file| file.path.as_str()).zip((0..).map(FileIndex)));
            }
            SelectedFiles::Listed(_) => {}
        }
        let ledger = TableLedger::of(&load.table);
        let has_originals = !load.rule.force && ledger.has_contents(&*replica.local())?;
        let is_local = source.is_internal() || source.identity.kind == StoreKind::Fs.as_str();
        Ok(Self {
            replica,
            source,
            ledger: has_originals.then_some(ledger),
            replaces,
            compares_routes: is_local
                && on_warning.is_strict
                && on_warning.applies_to(&Code::DUPLICATE_CONTENT),
            read_budget: match on_warning.applies_to(&Code::DUPLICATE_CONTENT) {
                true => u64::MAX,
                false if is_local => READ_BUDGET,
                false => 0,
            },
            job: load.job(),
            selected,
            seen: HashMap::new(),
            sizes: HashMap::new(),
            deliveries,
            undecided: Vec::new(),
            moves: Vec::new(),
            superseded,
            sampler: if on_warning.is_strict { load.sampler() } else { None },
            has_rows: HashMap::new(),
            notes: Vec::new(),
            others: FileTally::default(),
        })
    }

    /// Takes the load's next file, and returns a note if it is a duplicate.
    pub(super) async fn check(&mut self, index: FileIndex, file: &FileEntry) -> Result<Option<Note>> {
        let Some(content) = self.content_of(index, file).await? else { return Ok(None) };
        let mut loaded = self.loaded_original(index, file, content)?;
        if loaded.is_none()
            && let Some(content) = self.content_on_other_route(file).await?
        {
            loaded = self.loaded_original(index, file, content)?;
        }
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
        let note = duplicate_note(self.source.name_of(&file.path), &original);
        if self.notes.len() < MAX_OWN_NOTES {
            self.notes.push(note.clone().naming_file(self.shown(&file.path)));
        } else {
            self.others.add(&file.path);
        }
        Ok(Some(note))
    }

    pub(super) fn notes(mut self) -> Vec<Note> {
        let name_of = |path: &str| self.source.name_of(path).to_owned();
        self.notes.extend(self.others.noted(
            Code::DUPLICATE_CONTENT,
            "with the content of another file",
            name_of,
        ));
        self.notes
    }

    fn shown<'p>(&self, path: &'p str) -> &'p str {
        split_upload_path(path).map_or_else(|| address(self.source.name_of(path)), |(_, name)| name)
    }

    /// Equal files in different partition directories give different rows.
    fn partition(path: &str) -> String {
        path.split_inclusive('/').filter(|part| part.ends_with('/') && part.contains('=')).collect()
    }

    fn loaded_original(
        &mut self,
        index: FileIndex,
        file: &FileEntry,
        content: Content,
    ) -> Result<Option<Original>> {
        let Some(ledger) = self.ledger else { return Ok(None) };
        let view = self.replica.local();
        ledger.original(&*view, content, &mut |original| {
            let is_replaceable = self.replaces && !original.is_reverted;
            if original.path == file.path {
                return !is_replaceable && !original.is_reverted;
            }
            // A URL that was signed again has its own warning.
            if address(&original.path) == address(&file.path)
                || self.superseded.contains(&original.path)
                || Self::partition(&original.path) != Self::partition(&file.path)
            {
                return false;
            }
            let claim = original.claims.iter().find(|claim| Some(claim.job) == self.job);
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
        content: Content,
    ) -> Option<(FileIndex, String)> {
        let original = self.remember(index, file, content)?;
        let has_rows = match self.has_rows.get(&content) {
            Some(known) => *known,
            None => !self.is_empty(file).await,
        };
        self.has_rows.insert(content, has_rows);
        has_rows.then_some(original)
    }

    /// Whether a file certainly has no rows.
    async fn is_empty(&self, file: &FileEntry) -> bool {
        match &self.sampler {
            Some(sampler) if file.version.size <= MAX_EMPTY_BYTES => {
                let rows = sampler.first_rows(file, 1).await;
                rows.is_ok_and(|rows| rows.iter().all(|batch| batch.num_rows() == 0))
            }
            None if file.version.size <= MAX_EMPTY_ARRAY_BYTES => {
                let text = hash(&self.source.store, file, Vec::<u8>::new(), Vec::extend_from_slice).await;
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
        content: Content,
    ) -> Option<(FileIndex, String)> {
        let key = (content, Self::partition(&file.path));
        let earlier = self.seen.get(&key).cloned();
        if earlier.is_none() && self.seen.len() < MAX_REMEMBERED {
            self.seen.insert(key, (index, file.path.clone()));
        }
        earlier.filter(|(_, path)| *path != file.path)
    }

    /// Returns `None` if the content is unknown, or cannot be that of another file.
    async fn content_of(&mut self, index: FileIndex, file: &FileEntry) -> Result<Option<Content>> {
        let (size, listed) = (file.version.size, Content::of_listed(&file.path, &file.version));
        if size == 0 {
            return Ok(None);
        }
        if listed.is_some() || size.max(MIN_READ_BYTES) > self.read_budget {
            return Ok(listed);
        }
        let is_loaded = |ledger: TableLedger| ledger.has_content_of_size(&*self.replica.local(), size);
        if !self.sizes.contains_key(&size) && !self.ledger.map_or(Ok(false), is_loaded)? {
            if self.sizes.len() < MAX_REMEMBERED {
                self.sizes.insert(size, Some((index, file.clone())));
            }
            return Ok(None);
        }
        if let Some((index, first)) = self.sizes.get_mut(&size).and_then(Option::take)
            && let Some(content) = self.read(&first).await?
        {
            self.remember(index, &first, content);
        }
        self.read(file).await
    }

    /// The ledger indexes an upload by its hash, and a file that is read in place by its checksum. Returns the one that the file's
    /// own route does not use, or `None` if no loaded file can have it.
    async fn content_on_other_route(&mut self, file: &FileEntry) -> Result<Option<Content>> {
        let Some(ledger) = self.ledger.filter(|_| self.compares_routes) else { return Ok(None) };
        let is_size_loaded = ledger.has_content_of_size(&*self.replica.local(), file.version.size)?;
        if !is_size_loaded {
            return Ok(None);
        }
        if split_upload_path(&file.path).is_some() {
            return self.read(file).await;
        }
        let sha256 = self.read_into(file, Sha256::new(), |hash, bytes| hash.update(bytes)).await?;
        let Some(sha256) = sha256 else { return Ok(None) };
        let as_upload = upload_path(&file.path, &sha256.finalize());
        Ok(Content::of_listed(&as_upload, &file.version))
    }

    async fn read(&mut self, file: &FileEntry) -> Result<Option<Content>> {
        let checksum = self.read_into(file, Checksum::default(), Checksum::update).await?;
        Ok(checksum.map(|checksum| Content { size: file.version.size, digest: checksum.value() }))
    }

    /// Feeds a file to a hash, and charges the budget. Returns `None` if the file cannot be read.
    async fn read_into<H: Send + 'static>(
        &mut self,
        file: &FileEntry,
        hasher: H,
        update: fn(&mut H, &[u8]),
    ) -> Result<Option<H>> {
        let is_needed = self.read_budget > READ_BUDGET;
        self.read_budget = self.read_budget.saturating_sub(file.version.size.max(MIN_READ_BYTES));
        match hash(&self.source.store, file, hasher, update).await {
            Ok(hasher) => Ok(Some(hasher)),
            Err(error) if is_needed && error.is_retryable() => {
                Err(error.with_file(self.source.name_of(&file.path)))
            }
            // The load reports it, under its ON_ERROR.
            Err(_) => Ok(None),
        }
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
