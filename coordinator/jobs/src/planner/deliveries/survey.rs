//! Finds the deliveries that have files to load, and decides which of them a COPY takes.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use futures::TryStreamExt;
use stevedore_cluster::replica::Replica;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{ClaimRule, LoadOptions};
use stevedore_state::ledger::{LoadOutcome, Verdicts, VersionStatus};
use stevedore_state::result::ClaimOutcome;
use stevedore_storage::{DataFiles, FileTally, ListOptions, MarkerFiles};
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::file_selector::{FileSelector, StagePattern};
use stevedore_types::location::is_temporary;

use crate::planner::ledger_paths::complete_listing_plan;
use crate::planner::readiness::settled_until_ms;
use crate::planner::source_ledger::SourceLedger;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    Ready,
    /// SETTLE_TIME has not passed for one of its files.
    Settling,
    OverMaxFiles,
}

pub(super) struct Survey<'a> {
    pub(super) replica: &'a Replica,
    pub(super) source: &'a ResolvedSource,
    pub(super) options: &'a LoadOptions,
    rule: ClaimRule,
    verdicts: Arc<Verdicts>,
    markers: Option<MarkerFiles>,
    /// Indexes into `found`, by the path of the directory or manifest.
    numbers: BTreeMap<String, usize>,
    /// Each with its number of files that count toward MAX_FILES.
    found: Vec<(Standing, u32)>,
    /// New data files in the directories of ready deliveries that the load does not select.
    pub(super) unselected: FileTally,
    /// The deliveries that have such files, each with the first.
    pub(super) partial: HashMap<u32, String>,
    /// Likewise for files that still have a temporary name.
    pub(super) unfinished: HashMap<u32, String>,
}

impl<'a> Survey<'a> {
    pub(super) fn new(
        replica: &'a Replica,
        table: &Table,
        source: &'a ResolvedSource,
        rule: ClaimRule,
        options: &'a LoadOptions,
    ) -> Result<Self> {
        let verdicts = Arc::new(SourceLedger::open(&*replica.local(), table, source)?.verdicts);
        let markers = options
            .marker_file
            .as_ref()
            .map(|name| MarkerFiles::new(source.store.clone(), &source.prefix, name));
        Ok(Self {
            replica,
            source,
            options,
            rule,
            verdicts,
            markers,
            numbers: BTreeMap::new(),
            found: Vec::new(),
            unselected: FileTally::default(),
            partial: HashMap::new(),
            unfinished: HashMap::new(),
        })
    }

    pub(super) fn listing(&self) -> Result<DataFiles> {
        let (replica, verdicts) = (self.replica.clone(), self.verdicts.clone());
        // A manifest outlives the files that PURGE deletes.
        let was_loaded = move |path: &str| {
            Ok(verdicts
                .ledger()
                .loads(&*replica.local(), path)?
                .iter()
                .any(|load| load.outcome == LoadOutcome::Loaded))
        };
        let plan = complete_listing_plan(self.replica, self.verdicts.ledger().clone(), &self.source.prefix);
        Ok(self.source.files_to_load(self.options.manifest, plan)?.collecting_faults(Box::new(was_loaded)))
    }

    pub(super) async fn run(&mut self, batch: Option<Vec<FileEntry>>) -> Result<()> {
        if let Some(files) = batch {
            for file in &files {
                self.add(file, None, None).await?;
            }
            return self.find_unselected(Some(files.into_iter().map(|file| file.path).collect())).await;
        }
        let (cutoff_ms, mut listing) =
            (settled_until_ms(self.options, self.replica.clock()), self.listing()?);
        while let Some(file) = listing.next().await? {
            let manifest = listing.manifest();
            self.add(&file, manifest, cutoff_ms).await?;
        }
        let mut left = self.rule.max_files.unwrap_or(u32::MAX);
        for (standing, files) in self.found.iter_mut().filter(|(standing, _)| *standing == Standing::Ready) {
            if left == 0 {
                *standing = Standing::OverMaxFiles;
            }
            left = left.saturating_sub(*files);
        }
        self.find_unselected(None).await
    }

    /// Lists the ready directories for files that the statement, or a pipe's `batch`, leaves out.
    async fn find_unselected(&mut self, batch: Option<HashSet<String>>) -> Result<()> {
        let ResolvedSource { store, prefix, .. } = self.source;
        let store_kind = store.root().kind();
        if self.markers.is_none() || store_kind.is_http() {
            return Ok(());
        }
        let selector = FileSelector::new(store_kind, prefix, self.source.list_options()?.pattern);
        let is_selected =
            |path: &str| batch.as_ref().map_or_else(|| selector.selects(path), |batch| batch.contains(path));
        // With a pattern, temporary names are selected.
        let any = StagePattern::new(".*")?;
        for (directory, number) in &self.numbers {
            if self.found[*number].0 != Standing::Ready {
                continue;
            }
            let data = FileSelector::new(store_kind, directory, Some(any.clone()));
            let mut files = store.list(directory, ListOptions::default());
            while let Some(FileEntry { path, version }) = files.try_next().await? {
                if is_selected(&path)
                    || !data.selects(&path)
                    || self.is_marker(&path)
                    || !self.is_unread(&path, &version)?
                {
                    continue;
                }
                if final_name(&path).is_some_and(|name| selector.selects(name)) {
                    self.unfinished.entry(*number as u32).or_insert(path);
                } else if version.size > 0 {
                    self.unselected.add(&path);
                    self.partial.entry(*number as u32).or_insert(path);
                }
            }
        }
        Ok(())
    }

    async fn add(&mut self, file: &FileEntry, manifest: Option<&str>, cutoff_ms: Option<i64>) -> Result<()> {
        if self.is_marker(&file.path) || self.is_loaded(file)? {
            return Ok(());
        }
        let delivery = match &mut self.markers {
            Some(markers) => markers.directory_of(&file.path).await?,
            None => manifest,
        };
        let Some(delivery) = delivery else { return Ok(()) };
        let number = *self.numbers.entry(delivery.to_owned()).or_insert_with(|| {
            self.found.push((Standing::Ready, 0));
            self.found.len() - 1
        });
        if cutoff_ms.is_some_and(|cutoff| file.version.last_modified_ms > cutoff) {
            self.found[number].0 = Standing::Settling;
        }
        self.found[number].1 += u32::from(self.rule.max_files.is_some() && self.is_first_attempt(file)?);
        Ok(())
    }

    /// Other files do not count toward MAX_FILES, or a failed delivery would keep the later ones from loading.
    fn is_first_attempt(&self, FileEntry { path, version }: &FileEntry) -> Result<bool> {
        let view = &*self.replica.local();
        let status = self.verdicts.of(view, path, version)?.status;
        Ok(matches!(
            self.rule.decide(self.options.on_change, status, &[], version, 0),
            ClaimOutcome::Claimed(_)
        ) && self.verdicts.attempts(view, path, version, LoadOutcome::Failed)?.is_empty()
            && self.verdicts.attempts(view, path, version, LoadOutcome::Empty)?.is_empty())
    }

    fn is_unread(&self, path: &str, version: &FileVersion) -> Result<bool> {
        let view = &*self.replica.local();
        Ok(self.verdicts.of(view, path, version)?.status == VersionStatus::New
            && self.verdicts.attempts(view, path, version, LoadOutcome::Empty)?.is_empty())
    }

    fn is_marker(&self, path: &str) -> bool {
        self.markers.as_ref().is_some_and(|markers| markers.is_marker(path))
    }

    pub(super) fn is_loaded(&self, file: &FileEntry) -> Result<bool> {
        let verdict = || self.verdicts.of_own_path(&*self.replica.local(), &file.path, &file.version);
        Ok(!self.rule.force && verdict()?.status == VersionStatus::Loaded)
    }

    /// The number and standing of a file's delivery, if the survey has found it.
    pub(super) fn delivery_of(&self, path: &str, manifest: Option<&str>) -> Option<(u32, Standing)> {
        let number = match manifest {
            Some(manifest) => self.numbers.get(manifest),
            None if self.is_marker(path) => None,
            None => {
                let directories = path.match_indices('/').map(|(slash, _)| &path[..=slash]);
                std::iter::once("").chain(directories).find_map(|directory| self.numbers.get(directory))
            }
        };
        number.map(|number| (*number as u32, self.found[*number].0))
    }
}

/// The path without its temporary ending, if it has one.
fn final_name(path: &str) -> Option<&str> {
    path.strip_suffix('~').or_else(|| Some(path.rsplit_once('.')?.0)).filter(|_| is_temporary(path))
}
