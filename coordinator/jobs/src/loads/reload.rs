//! Decides which files ALTER PIPE … RELOAD loads again, and reports what became of each.
//!
//! A file is reloaded only if the table has exactly the rows that one load of its present content wrote. Replacing them then loses
//! nothing and undoes nothing. The job checks that again before it commits.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::{Deserialize, Serialize};
use stevedore_cluster::supervisor::blocking;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{self, FileStatus, FileStatusKind, Job, JobPhase};
use stevedore_state::ledger::{FileLoad, LoadId, LoadOutcome, TableLedger, VersionStatus, latest_live};
use stevedore_state::pipes::OptionChange;
use stevedore_state::view::ReadView;
use stevedore_tables::committer::seals::Seals;
use stevedore_tables::context::Context;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::file_selector::StagePattern;
use stevedore_types::ids::JobId;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, ErrorKind, Result};

use super::earlier_formats::EarlierFormats;
use super::inventory::{Inventory, InventoryFile};
use super::removal_plan::{RemovalPlan, Targets};
use super::row_counts::{RowCounter, RowCounts};
use crate::planner::spec::written_table;

/// Files read from the state at a time.
const PAGE: usize = 1_000;
const MAX_STORED_BYTES: u64 = 1 << 30;
const NO_RECORDS: &str =
    "the pipe's WHERE excludes its directory, or its format finds no records; REVERT FILE removes the rows";
const DISCARD_EDITS: &str = "to accept that, run REVERT FILE … FORGET ON_UPDATED = DELETE and ALTER PIPE … REFRESH, \
                             or for all files the pipe's COPY with FORCE = TRUE ON_CHANGE = REPLACE \
                             ON_WARNING = ABORT EXCEPT (undone_delete)";
const REREAD: &str = "if it was misread, run REVERT FILE … FORGET and ALTER PIPE … REFRESH, \
                      or for all files the pipe's COPY with FORCE = TRUE ON_CHANGE = REPLACE";

/// Why a file keeps its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Obstacle {
    Reverted,
    Gone,
    Changed,
    TimeChanged,
    ReusedName,
    Sealed,
    UnknownSource,
    RowsDeleted,
    RowsUpdated,
}

impl Obstacle {
    fn status_and_detail(self) -> (&'static str, &'static str) {
        match self {
            Self::Reverted => ("reverted", "REVERT FILE … FORGET lets the file load again"),
            Self::Gone => ("gone", "the loaded file was purged or deleted"),
            Self::Changed => ("changed", "the file has changed since its load, so ON_CHANGE decides"),
            Self::TimeChanged => (
                "changed",
                "its modification time has changed, and a keyed table orders changes by that time",
            ),
            Self::ReusedName => {
                ("reused_name", "several loads have this name; REVERT FILE … OF JOB removes one of them")
            }
            Self::Sealed => ("sealed", "CHANGE_RETENTION has sealed its load"),
            Self::UnknownSource => (
                "unknown_source",
                "the file was adopted by ADOPT or SWAP WITH, or its rows were written by an older release, another engine or INSERT OVERWRITE",
            ),
            Self::RowsDeleted => {
                ("rows_deleted", "a reload would bring back deleted rows and undo any updates")
            }
            Self::RowsUpdated => ("rows_updated", "a reload would undo updates"),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Decision {
    Reload {
        file: FileEntry,
        replaced: LoadId,
    },
    Keep(Obstacle),
    /// An answer has changed this option for later files. Feature level 6.
    KeepFormat(OptionChange),
}

#[derive(Debug, Serialize, Deserialize)]
struct PlannedFile {
    name: String,
    /// The rows of its live loads that are in the table.
    rows: u64,
    decision: Decision,
}

/// The files that a table has loaded from a location. A job stores it in the warehouse, for as long as its own record lasts.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReloadPlan {
    /// Sorted by path.
    files: Vec<PlannedFile>,
    /// Whether every load to be replaced had PURGE. Otherwise the reload must not delete files that were loaded to be kept.
    pub may_purge: bool,
}

/// A row of the statement's result.
pub struct FileResult {
    pub name: String,
    pub status: &'static str,
    pub rows_before: u64,
    /// Unknown in a dry run.
    pub rows_after: Option<u64>,
    /// Unknown if the file was not read.
    pub errors: Option<u64>,
    pub detail: Option<String>,
}

impl ReloadPlan {
    /// Lists the location, and counts the table's rows on a worker. Changes nothing.
    ///
    /// `orders_by_file_time`: the modification times of the files are the sequence of a keyed table.
    pub async fn survey(
        context: &Context,
        group: &WorkerGroup,
        table: &Table,
        source: &ResolvedSource,
        pattern: Option<&str>,
        orders_by_file_time: bool,
        earlier_formats: &EarlierFormats,
    ) -> Result<Self> {
        let pattern = pattern.map(StagePattern::new).transpose()?;
        let inventory = Inventory::list(&context.replica, "RELOAD", table, source, pattern).await?;
        let view = context.replica.read().await?;
        let table = written_table(&*view, table.id)?;
        let record = table.clone();
        let files = blocking(move || loaded_files(&*view, &record, inventory)).await??;
        let loads: Vec<&FileLoad> = files.values().flat_map(live_loads).collect();
        let counts = RowCounter::new(context, group, &table).with_unknown(&loads).await?;
        let seals = Seals::load(&context.committer, &table).await?;

        let view = context.replica.local();
        let counts_of = |load: &FileLoad| counts.get(&load.by.id()).copied().unwrap_or_default();
        let mut plan = Self { files: Vec::with_capacity(files.len()), may_purge: true };
        for (path, file) in &files {
            let decision = match reloadable(file, counts_of, |load| seals.covers(load)) {
                Ok((load, version)) if orders_by_file_time && !is_same_second(&load.by.version, version) => {
                    Decision::Keep(Obstacle::TimeChanged)
                }
                Ok((load, version)) => match earlier_formats.change_since(&load.by) {
                    Some(change) => Decision::KeepFormat(change),
                    None => {
                        plan.may_purge =
                            plan.may_purge && TableLedger::of(&table).had_purge(&*view, &load.by)?;
                        let file = FileEntry { path: path.clone(), version: version.clone() };
                        Decision::Reload { file, replaced: load.by.id() }
                    }
                },
                Err(obstacle) => Decision::Keep(obstacle),
            };
            let rows = live_loads(file).map(|load| counts_of(load).rows).sum();
            plan.files.push(PlannedFile { name: source.name_of(path).to_owned(), rows, decision });
        }
        Ok(plan)
    }

    /// Its path in the warehouse.
    pub(crate) fn path(job: JobId) -> String {
        format!("jobs/{job}/reload.json")
    }

    /// Returns the job's plan, which is that of an earlier run of the statement if there was one.
    pub async fn store(self, context: &Context, job: JobId) -> Result<Self> {
        let json = serde_json::to_vec(&self)
            .map_err(|e| Error::internal(format!("the files of a reload cannot be encoded: {e}")))?;
        match context.stores.warehouse().store().put_new(&Self::path(job), json.into()).await {
            Ok(()) => Ok(self),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Self::load(context, job).await,
            Err(error) => Err(error.context(format!("writing the plan of job {job}"))),
        }
    }

    pub async fn load(context: &Context, job: JobId) -> Result<Self> {
        let opened = context.stores.warehouse().store().open_current(&Self::path(job)).await;
        let file = opened.map_err(|error| error.context(format!("reading the plan of job {job}")))?;
        let json = file.read_all(MAX_STORED_BYTES).await?;
        blocking(move || serde_json::from_slice::<Self>(&json))
            .await?
            .map_err(|e| Error::internal(format!("the files of a reload cannot be read: {e}")))
    }

    pub fn reloaded_files(&self) -> impl Iterator<Item = &FileEntry> {
        self.files.iter().filter_map(|planned| match &planned.decision {
            Decision::Reload { file, .. } => Some(file),
            Decision::Keep(_) | Decision::KeepFormat(_) => None,
        })
    }

    /// The files that the job claims.
    pub(crate) fn into_reloaded_files(self) -> Vec<FileEntry> {
        let reloaded = self.files.into_iter().filter_map(|planned| match planned.decision {
            Decision::Reload { file, .. } => Some(file),
            Decision::Keep(_) | Decision::KeepFormat(_) => None,
        });
        reloaded.collect()
    }

    /// Fails if the job would remove other rows than the survey found.
    pub(crate) fn check_unchanged(&self, targets: &Targets, removal: &RemovalPlan) -> Result<()> {
        let replaced = self.files.iter().filter_map(|planned| match &planned.decision {
            Decision::Reload { replaced, .. } => Some(*replaced),
            Decision::Keep(_) | Decision::KeepFormat(_) => None,
        });
        let replaced: HashSet<LoadId> = replaced.collect();
        for removed in &removal.loads {
            let Some((name, load)) = targets.loads.get(&removed.id) else { continue };
            let is_as_surveyed =
                replaced.contains(&removed.id) && removed.deleted >= load.by.rows && removed.updated == 0;
            if load.is_live() && !is_as_surveyed {
                let message = format!(
                    "the rows of file '{name}' were deleted, updated or loaded again during the reload"
                );
                return Err(Error::conflict(message)
                    .with_file(name)
                    .hint("nothing was changed; run the statement again"));
            }
        }
        Ok(())
    }

    /// The result of a dry run.
    pub fn into_preview(self) -> Vec<FileResult> {
        self.files.into_iter().map(PlannedFile::into_preview).collect()
    }

    /// The result of the committed job. Blocks.
    pub fn into_results(self, view: &dyn ReadView, job: &Job) -> Result<Vec<FileResult>> {
        let mut statuses = HashMap::new();
        let mut page = jobs::file_statuses(view, job, None, PAGE)?;
        while let Some(last) = page.last().map(|status| status.file) {
            statuses.extend(page.into_iter().map(|status| (status.path.clone(), status)));
            page = jobs::file_statuses(view, job, Some(last), PAGE)?;
        }
        if statuses.len() < job.files as usize {
            return Err(Error::not_found(format!(
                "the files of job {} are no longer in the job history",
                job.id
            )));
        }
        let result_of = |planned: PlannedFile| match &planned.decision {
            Decision::Keep(_) | Decision::KeepFormat(_) => planned.into_preview(),
            Decision::Reload { file, .. } => {
                let status = statuses.remove(&file.path);
                planned.into_result(status)
            }
        };
        Ok(self.files.into_iter().map(result_of).collect())
    }
}

impl PlannedFile {
    fn into_preview(self) -> FileResult {
        match self.decision {
            Decision::Reload { .. } => {
                FileResult { rows_after: None, ..self.unchanged("would_reload", None) }
            }
            Decision::Keep(obstacle) => {
                let (status, detail) = obstacle.status_and_detail();
                let detail = match obstacle {
                    Obstacle::RowsDeleted | Obstacle::RowsUpdated => format!("{detail}; {DISCARD_EDITS}"),
                    _ => detail.to_owned(),
                };
                self.unchanged(status, Some(detail))
            }
            Decision::KeepFormat(OptionChange { ref option, ref before, ref after }) => {
                let detail = format!(
                    "it was loaded with {option} = {before}, and an answer has set {after} only for later files; \
                     {REREAD}"
                );
                self.unchanged("earlier_format", Some(detail))
            }
        }
    }

    /// `status` is `None` if the job could not claim the file.
    fn into_result(self, status: Option<FileStatus>) -> FileResult {
        let Some(FileStatus { status, rows, errors, first_error, .. }) = status else {
            let detail = "another statement was loading or reverting the file; run the reload again";
            return self.unchanged("conflict", Some(detail.to_owned()));
        };
        let detail = Some(first_error).filter(|error| !error.is_empty());
        let result = match status {
            FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded => {
                FileResult { rows_after: Some(rows), ..self.unchanged("reloaded", detail) }
            }
            FileStatusKind::Failed | FileStatusKind::Pending => self.unchanged("failed", detail),
            FileStatusKind::Empty => self.unchanged("empty", detail.or_else(|| Some(NO_RECORDS.to_owned()))),
        };
        FileResult { errors: Some(errors), ..result }
    }

    fn unchanged(self, status: &'static str, detail: Option<String>) -> FileResult {
        FileResult {
            name: self.name,
            status,
            rows_before: self.rows,
            rows_after: Some(self.rows),
            errors: None,
            detail,
        }
    }
}

/// A time from an HTTP header has whole seconds, while listings are often more precise.
fn is_same_second(loaded: &FileVersion, listed: &FileVersion) -> bool {
    loaded.last_modified_ms.div_euclid(1000) == listed.last_modified_ms.div_euclid(1000)
}

fn live_loads(file: &InventoryFile) -> impl Iterator<Item = &FileLoad> {
    file.loads.iter().filter(|load| load.is_live())
}

/// The files of which the table has a live or reverted load, by path.
fn loaded_files(
    view: &dyn ReadView,
    table: &Table,
    inventory: Inventory,
) -> Result<BTreeMap<String, InventoryFile>> {
    let mut purging = HashSet::new();
    for id in jobs::live_jobs(view)? {
        if jobs::job(view, id)?.is_some_and(|job| job.phase == JobPhase::Purging) {
            purging.insert(id);
        }
    }
    let mut files = inventory.with_loads(view, table)?;
    files.retain(|_, file| file.loads.iter().any(|load| load.outcome == LoadOutcome::Loaded));
    for load in files.values_mut().flat_map(|file| &mut file.loads) {
        // The file would disappear before the reload reads it.
        load.by.purged |= purging.contains(&load.by.job) && load.by.errors == 0;
    }
    // A symbolic link and its target are one file.
    let mut seen = HashSet::new();
    files.retain(|_, file| {
        let latest = latest_live(&file.loads).filter(|_| file.listed.is_some());
        latest.is_none_or(|load| seen.insert(load.by.id()))
    });
    Ok(files)
}

/// The load to replace and the version to read.
fn reloadable(
    file: &InventoryFile,
    counts_of: impl Fn(&FileLoad) -> RowCounts,
    is_sealed: impl Fn(&FileLoad) -> bool,
) -> std::result::Result<(&FileLoad, &FileVersion), Obstacle> {
    let load = latest_live(&file.loads).ok_or(Obstacle::Reverted)?;
    let version = file.listed.as_ref().filter(|_| !load.by.purged).ok_or(Obstacle::Gone)?;
    let counts = counts_of(load);
    if VersionStatus::of(&file.loads, version) != VersionStatus::Loaded {
        Err(Obstacle::Changed)
    } else if live_loads(file).count() > 1 {
        Err(Obstacle::ReusedName)
    } else if is_sealed(load) {
        Err(Obstacle::Sealed)
    } else if counts.unknown > 0 {
        Err(Obstacle::UnknownSource)
    } else if counts.rows < load.by.rows {
        Err(Obstacle::RowsDeleted)
    } else if counts.updated > 0 {
        Err(Obstacle::RowsUpdated)
    } else {
        Ok((load, version))
    }
}

#[cfg(test)]
mod tests {
    use stevedore_state::ledger::LoadedBy;
    use stevedore_types::ids::FileIndex;

    use super::*;

    fn version(etag: &str) -> FileVersion {
        FileVersion { size: 1, etag: Some(etag.to_owned()), version: None, last_modified_ms: 0 }
    }

    /// A load of two rows.
    fn load(commit_number: u64, etag: &str) -> FileLoad {
        let by = LoadedBy {
            job: JobId::generate(),
            file: FileIndex(0),
            version: version(etag),
            rows: 2,
            errors: 0,
            loaded_on_ms: 0,
            commit_number,
            purged: false,
        };
        FileLoad { by, outcome: LoadOutcome::Loaded, is_reverted: false, compared: None }
    }

    #[test]
    fn only_the_untouched_rows_of_one_load_of_the_listed_version_are_replaced() {
        let whole = RowCounts { rows: 2, updated: 0, unknown: 0 };
        let reverted = FileLoad { is_reverted: true, ..load(1, "b") };
        let mut purged = load(1, "a");
        purged.by.purged = true;
        // The loads of a file whose listed version is `a`.
        let cases = [
            (vec![load(1, "a")], whole, None),
            (vec![reverted.clone(), load(2, "a")], whole, None),
            (vec![reverted], whole, Some(Obstacle::Reverted)),
            (vec![purged.clone()], whole, Some(Obstacle::Gone)),
            (vec![load(1, "b")], whole, Some(Obstacle::Changed)),
            (vec![load(1, "b"), load(2, "a")], whole, Some(Obstacle::ReusedName)),
            (vec![purged, load(2, "a")], whole, Some(Obstacle::ReusedName)),
            (vec![load(1, "a")], RowCounts { rows: 0, unknown: 2, ..whole }, Some(Obstacle::UnknownSource)),
            (vec![load(1, "a")], RowCounts { rows: 1, ..whole }, Some(Obstacle::RowsDeleted)),
            (vec![load(1, "a")], RowCounts { updated: 1, ..whole }, Some(Obstacle::RowsUpdated)),
        ];
        for (loads, counts, expected) in cases {
            let file = InventoryFile { listed: Some(version("a")), loads, is_incomplete: false };
            assert_eq!(reloadable(&file, |_| counts, |_| false).err(), expected, "{:?}", file.loads);
        }
        let file =
            InventoryFile { listed: Some(version("a")), loads: vec![load(1, "a")], is_incomplete: false };
        assert_eq!(reloadable(&file, |_| whole, |_| true).err(), Some(Obstacle::Sealed));
    }
}
