//! Pairs the files at a location with a table's loads of them, for VERIFY and ALTER PIPE … RELOAD.
//!
//! The location is listed first. The ledger is then read at one point of the log, at which the caller also reads the table.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_cluster::replica::Replica;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{ClaimRule, LoadOptions};
use stevedore_state::ledger::{Comparison, FileLoad, LoadId, LoadOutcome, LoadedBy, StoreLedger};
use stevedore_state::view::ReadView;
use stevedore_tables::file_versions::{FileVersions, local_store};
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::file_identity::{FileEntry, FileVersion, OnChange, StoreIdentity};
use stevedore_types::file_selector::{FileSelector, StagePattern};
use stevedore_types::{Error, Result};

use crate::planner::screening::{Screened, Screening};

/// Bounds the coordinator's memory: a file takes about 1 kB.
const MAX_FILES: usize = 1_000_000;

pub struct InventoryFile {
    /// `None` if only the ledger has the file.
    pub listed: Option<FileVersion>,
    pub loads: Vec<FileLoad>,
    /// One of its live loads has read only a part of the file.
    pub is_incomplete: bool,
}

pub struct Inventory {
    /// The name of the statement, for errors.
    statement: &'static str,
    selector: FileSelector,
    /// Applies in addition to the source's own PATTERN.
    pattern: Option<StagePattern>,
    /// By path.
    files: BTreeMap<String, InventoryFile>,
    stores: Vec<StoreIdentity>,
    /// The loads that have the content of the listed file, although their versions differ.
    identical: BTreeMap<LoadId, Comparison>,
    /// The loads whose files PURGE had left, and a new delivery has overwritten.
    superseded: BTreeSet<LoadId>,
    started_ms: i64,
}

impl Inventory {
    pub async fn list(
        replica: &Replica,
        statement: &'static str,
        table: &Table,
        source: &ResolvedSource,
        pattern: Option<StagePattern>,
    ) -> Result<Self> {
        // With any ON_CHANGE, the screening compares checksums.
        let options = LoadOptions { on_change: Some(OnChange::Skip), ..LoadOptions::default() };
        let mut screening =
            Screening::open(replica, table, source, ClaimRule::default(), &options, async { Ok(None) })
                .await?;
        let store_kind = source.store.root().kind();
        let mut inventory = Self {
            statement,
            selector: FileSelector::new(store_kind, &source.prefix, source.list_options()?.pattern),
            pattern,
            files: BTreeMap::new(),
            stores: screening.aliases().iter().chain([&source.identity]).cloned().collect(),
            identical: BTreeMap::new(),
            superseded: BTreeSet::new(),
            started_ms: replica.now_ms(),
        };
        let mut files = source.data_files()?;
        let mut ahead = Vec::new();
        while let Some(file) = files.next().await? {
            if inventory.matches_pattern(&file.path) {
                ahead.push(file);
            }
            if ahead.len() >= screening.look_ahead() {
                inventory.add_listed(&mut screening, std::mem::take(&mut ahead)).await?;
            }
        }
        inventory.add_listed(&mut screening, ahead).await?;
        Ok(inventory)
    }

    async fn add_listed(&mut self, screening: &mut Screening<'_>, files: Vec<FileEntry>) -> Result<()> {
        if screening.look_ahead() > 0 {
            screening.read_ahead(&files).await?;
        }
        for file in files {
            let Screened { earlier_load, comparisons, superseded, .. } = screening.screen(&file, 0).await?;
            self.superseded.extend(superseded);
            let of_upload = |load: LoadedBy| {
                (load.id(), Comparison { is_same: load.version == file.version, version: load.version })
            };
            self.identical.extend(
                comparisons
                    .into_iter()
                    .chain(earlier_load.map(of_upload))
                    .filter(|(_, compared)| compared.is_same),
            );
            self.add(file.path, Some(file.version))?;
        }
        Ok(())
    }

    fn matches_pattern(&self, path: &str) -> bool {
        let Some(pattern) = &self.pattern else { return true };
        path.strip_prefix(self.selector.prefix()).is_some_and(|rest| pattern.matches(rest))
    }

    fn add(&mut self, path: String, listed: Option<FileVersion>) -> Result<()> {
        self.files.entry(path).or_insert(InventoryFile { listed, loads: Vec::new(), is_incomplete: false });
        if self.files.len() <= MAX_FILES {
            return Ok(());
        }
        Err(Error::exhausted(format!("{} examines at most {MAX_FILES} files", self.statement))
            .hint("narrow the path, or add PATTERN"))
    }

    /// Adds the loads of each file, and the loaded files that the listing should have had. Returns them by path. Blocks.
    pub fn with_loads(
        mut self,
        view: &dyn ReadView,
        table: &Table,
    ) -> Result<BTreeMap<String, InventoryFile>> {
        let ledger = StoreLedger::open(view, table, &self.stores)?;
        let prefix = self.selector.prefix().to_owned();
        ledger.visit_paths(view, &prefix, &mut |path| {
            let is_selected = self.selector.selects(path) && self.matches_pattern(path);
            if is_selected { self.add(path.to_owned(), None) } else { Ok(()) }
        })?;
        let mut versions = FileVersions::open(view, table)?;
        let is_local = self.stores.contains(&local_store()?);
        for (path, file) in &mut self.files {
            file.loads = versions.loads(&ledger, is_local, path)?;
            file.loads.shrink_to_fit();
            for load in &mut file.loads {
                load.by.purged |= self.superseded.contains(&load.by.id());
                file.is_incomplete |= load.is_live() && ledger.table().unread_of(view, &load.by)?.is_some();
                if let Some(compared) = self.identical.get(&load.by.id()) {
                    load.compared = Some(compared.clone());
                    // An upload was purged, but the local file was not.
                    load.by.purged = false;
                }
            }
        }
        let was_loaded =
            |load: &FileLoad| load.outcome == LoadOutcome::Loaded && load.by.loaded_on_ms <= self.started_ms;
        self.files.retain(|_, file| file.listed.is_some() || file.loads.iter().any(was_loaded));
        Ok(self.files)
    }
}
