//! VERIFY: reconciles the files at a location with a table's ledger and its rows. Changes nothing.
//!
//! The location is listed first. The ledger and the table are then read at one point of the log, so a concurrent commit is seen
//! in both or in neither.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_cluster::supervisor::blocking;
use stevedore_jobs::loads::row_counts::{RowCounter, RowCounts};
use stevedore_jobs::planner::screening::{Screened, Screening};
use stevedore_parser::ast::{ListFiles, ObjectRef, RelationRef, RelationTarget};
use stevedore_state::catalog::{self, Table};
use stevedore_state::jobs::{ClaimRule, LoadOptions};
use stevedore_state::ledger::{
    Comparison, FileLoad, LoadId, LoadOutcome, LoadedBy, StoreLedger, VersionStatus, latest_live,
};
use stevedore_state::view::ReadView;
use stevedore_storage::StagePattern;
use stevedore_tables::committer::seals::Seals;
use stevedore_tables::file_versions::{FileVersions, local_store};
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::file_identity::{FileVersion, OnChange, StoreIdentity};
use stevedore_types::file_selector::FileSelector;
use stevedore_types::{Error, Result};

use crate::columns::statements::VERIFY;
use crate::core::Engine;
use crate::execution::Execution;
use crate::results::Value;
use crate::session::handle::StatementHandle;

/// Bounds the coordinator's memory: a file takes about 1 kB.
const MAX_FILES: usize = 1_000_000;

struct File {
    /// `None` if only the ledger has the file.
    listed: Option<FileVersion>,
    loads: Vec<FileLoad>,
    /// One of its live loads has read only a part of the file.
    is_incomplete: bool,
}

struct Listing {
    /// By path.
    files: BTreeMap<String, File>,
    stores: Vec<StoreIdentity>,
    /// The loads that have the content of the listed file, although their versions differ.
    identical: BTreeMap<LoadId, Comparison>,
    /// The loads whose files PURGE had left, and a new delivery has overwritten.
    superseded: BTreeSet<LoadId>,
    started_ms: i64,
}

impl Engine {
    pub(crate) async fn verify(
        &self,
        handle: &StatementHandle,
        name: &ObjectRef,
        at: &ListFiles,
    ) -> Result<Execution> {
        self.replica.require_level(2, "VERIFY")?;
        let view = self.replica.read().await?;
        let table = self.tables.resolve_table(&*view, handle, name).await?.into_record();
        let (plan, _) = self.stores.plan(&*view, &handle.user, &at.location, None, at.pattern.clone())?;
        let source = self.stores.resolve(&*view, &plan)?;
        drop(view);
        let listing = self.list_for_verify(&table, &source).await?;

        let view = self.replica.read().await?;
        // An external table has no record before its first load.
        let table = catalog::table_by_id(&*view, table.id)?.unwrap_or(table);
        let pattern = at.pattern.as_deref().map(StagePattern::new).transpose()?;
        let (record, selector) =
            (table.clone(), FileSelector::new(source.store.root().storage_type(), &source.prefix, pattern));
        let files = blocking(move || listing.with_loads(&*view, &record, &selector)).await??;

        let (context, group) = (self.context(), handle.group()?);
        let mut counter = RowCounter::new(&context, &group, &table);
        if table.is_external() {
            let relation = RelationRef { name: String::new(), target: RelationTarget::Table(name.clone()) };
            let planned = self.plan_relations_of(handle, &[relation]).await?.pop();
            counter.version = planned.ok_or_else(|| Error::internal("the table was not planned"))?.target;
        }
        let loads: Vec<&FileLoad> = files.values().flat_map(|file| &file.loads).collect();
        let counts = counter.with_unknown(&loads).await?;
        let seals = Seals::load(&context.committer, &table).await?;
        Ok(Execution::streamed(
            VERIFY,
            files.into_iter().map(move |(path, file)| file.row(source.name_of(&path), &counts, &seals)),
        ))
    }

    async fn list_for_verify(&self, table: &Table, source: &ResolvedSource) -> Result<Listing> {
        // With any ON_CHANGE, the screening compares checksums.
        let options = LoadOptions { on_change: Some(OnChange::Skip), ..LoadOptions::default() };
        let mut screening =
            Screening::open(&self.replica, table, source, ClaimRule::default(), &options, async { Ok(None) })
                .await?;
        let stores = screening.aliases().iter().chain([&source.identity]).cloned().collect();
        let mut listing = Listing {
            files: BTreeMap::new(),
            stores,
            identical: BTreeMap::new(),
            superseded: BTreeSet::new(),
            started_ms: self.replica.now_ms(),
        };
        let mut files = source.data_files()?;
        while let Some(file) = files.next().await? {
            let Screened { earlier_load, comparisons, superseded, .. } = screening.screen(&file, 0).await?;
            listing.superseded.extend(superseded);
            let of_upload = |load: LoadedBy| {
                (load.id(), Comparison { is_same: load.version == file.version, version: load.version })
            };
            listing.identical.extend(
                comparisons
                    .into_iter()
                    .chain(earlier_load.map(of_upload))
                    .filter(|(_, compared)| compared.is_same),
            );
            listing.add(file.path, Some(file.version))?;
        }
        Ok(listing)
    }
}

impl Listing {
    fn add(&mut self, path: String, listed: Option<FileVersion>) -> Result<()> {
        self.files.entry(path).or_insert(File { listed, loads: Vec::new(), is_incomplete: false });
        if self.files.len() <= MAX_FILES {
            return Ok(());
        }
        Err(Error::exhausted(format!("VERIFY examines at most {MAX_FILES} files"))
            .hint("narrow the path, or add PATTERN"))
    }

    /// Adds the loads of each file, and the loaded files that the listing should have had.
    fn with_loads(
        mut self,
        view: &dyn ReadView,
        table: &Table,
        selector: &FileSelector,
    ) -> Result<BTreeMap<String, File>> {
        let ledger = StoreLedger::open(view, table, &self.stores)?;
        ledger.visit_paths(view, selector.prefix(), &mut |path| {
            if selector.selects(path) { self.add(path.to_owned(), None) } else { Ok(()) }
        })?;
        let (mut versions, is_local) =
            (FileVersions::open(view, table)?, self.stores.contains(&local_store()?));
        for (path, file) in &mut self.files {
            file.loads = versions.loads(&ledger, is_local, path)?;
            file.loads.shrink_to_fit();
            for load in &mut file.loads {
                load.by.purged |= self.superseded.contains(&load.by.id());
                file.is_incomplete |= load.is_live() && ledger.table().unread_of(view, &load.by)?.is_some();
                if let Some(compared) = self.identical.get(&load.by.id()) {
                    // An upload was purged, but the local file was not.
                    (load.compared, load.by.purged) = (Some(compared.clone()), false);
                }
            }
        }
        let was_loaded =
            |load: &FileLoad| load.outcome == LoadOutcome::Loaded && load.by.loaded_on_ms <= self.started_ms;
        self.files.retain(|_, file| file.listed.is_some() || file.loads.iter().any(was_loaded));
        Ok(self.files)
    }
}

impl File {
    fn row(&self, name: &str, counts: &BTreeMap<LoadId, RowCounts>, seals: &Seals) -> Vec<Value> {
        let live = || self.loads.iter().filter(|load| load.is_live());
        let counted = || self.loads.iter().filter_map(|load| counts.get(&load.by.id()));
        let loaded: u64 = live().map(|load| load.by.rows).sum();
        let (found, unknown): (u64, u64) =
            (counted().map(|counts| counts.rows).sum(), counted().map(|counts| counts.unknown).sum());
        let attempt = |outcome| {
            let version = self.listed.as_ref()?;
            self.loads.iter().rfind(|load| load.is_attempt_at(version, outcome))
        };
        let mut rejected: u64 = live().map(|load| load.by.errors).sum();
        let sealed: u64 = live().filter(|load| seals.covers(load)).map(|load| load.by.rows).sum();
        let by_rows = if !(found..=found + unknown + sealed).contains(&loaded) {
            "rows_differ"
        } else if self.is_incomplete {
            "incomplete"
        } else if sealed > 0 {
            "sealed"
        } else if unknown > 0 {
            "uncounted"
        } else {
            "ok"
        };
        // Updated rows may have been kept. Others return if another engine rolls the table back.
        let has_returned = |load: &FileLoad| {
            load.is_reverted && counts.get(&load.by.id()).is_some_and(|counts| counts.rows > counts.updated)
        };
        let reverted = if self.loads.iter().any(has_returned) { "rows_differ" } else { "reverted" };
        let status = match &self.listed {
            None => match latest_live(&self.loads) {
                None => reverted,
                Some(load) if load.by.purged => by_rows,
                Some(_) => "missing_in_stage",
            },
            Some(version) => match (VersionStatus::of(&self.loads, version), attempt(LoadOutcome::Failed)) {
                (VersionStatus::Loaded, _) => by_rows,
                (VersionStatus::Reverted, _) => reverted,
                (_, Some(failed)) => {
                    rejected = failed.by.errors;
                    "failed"
                }
                (VersionStatus::Changed, None) => "changed",
                (VersionStatus::New, None) if version.size == 0 || attempt(LoadOutcome::Empty).is_some() => {
                    by_rows
                }
                (VersionStatus::New, None) => "not_loaded",
            },
        };
        vec![
            name.into(),
            status.into(),
            loaded.into(),
            rejected.into(),
            (unknown == 0).then_some(found).into(),
        ]
    }
}
