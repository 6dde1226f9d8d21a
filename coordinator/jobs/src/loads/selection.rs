//! Selects the loads that a statement removes from a table. Reads the ledger, and blocks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use stevedore_parser::ast::Deliveries;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{self, FileStatusKind, Job};
use stevedore_state::ledger::{FileLoad, LoadId, LoadOutcome, StoreLedger, TableLedger, VersionStatus};
use stevedore_state::view::ReadView;
use stevedore_tables::committer::sweep::file_name;
use stevedore_tables::file_versions::{FileVersions, local_store};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::ids::JobId;
use stevedore_types::location::directory_of;
use stevedore_types::uploaded_file::split_upload_path;
use stevedore_types::{Error, Result};

use crate::loads::addresses;
use crate::planner::plan::{FileToRevert, LoadsToRevert};

/// Files read from the state at a time.
const PAGE: usize = 1_000;
/// The deliveries that an error names.
const LISTED_JOBS: usize = 5;
const LISTED_NAMES: usize = 5;

/// Loads, each with the name of its file.
pub(crate) type Selected = BTreeMap<LoadId, (String, FileLoad)>;

pub struct Selection<'a> {
    view: &'a dyn ReadView,
    table: &'a Table,
    versions: FileVersions<'a>,
    local: StoreIdentity,
}

/// How well a name given to REVERT FILE matches a path. Only the best matches count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Match {
    /// The name in the load history.
    Exact,
    /// The local name of an upload, a name with more of its directories, or the end of a path whose name is no longer known.
    Inferred,
}

impl<'a> Selection<'a> {
    pub(crate) fn open(view: &'a dyn ReadView, table: &'a Table) -> Result<Self> {
        Ok(Self { view, table, versions: FileVersions::open(view, table)?, local: local_store()? })
    }

    /// The loads of all versions of the file at a path, that wrote any rows.
    pub(crate) fn at(&mut self, store: &StoreIdentity, path: &str) -> Result<Vec<FileLoad>> {
        let ledger = StoreLedger::open(self.view, self.table, std::slice::from_ref(store))?;
        let loads = self.versions.loads(&ledger, *store == self.local, path)?;
        self.with_rows(loads)
    }

    /// Drops the attempts that wrote neither rows nor rejected rows.
    fn with_rows(&self, loads: Vec<FileLoad>) -> Result<Vec<FileLoad>> {
        let mut kept = Vec::new();
        for load in loads {
            if TableLedger::of(self.table).wrote_rows(self.view, load.by.job, load.outcome)? {
                kept.push(load);
            }
        }
        Ok(kept)
    }

    /// The earlier loads of the files that a job has read. A version that failed replaces only earlier failures.
    pub(crate) fn replaced_by(&mut self, job: &Job, store: &StoreIdentity) -> Result<Selected> {
        let (mut selected, mut after) = (Selected::new(), None);
        loop {
            let page = jobs::file_statuses(self.view, job, after, PAGE)?;
            let Some(last) = page.last() else { return Ok(selected) };
            after = Some(last.file);
            for file in page {
                let mut earlier = self.at(store, &file.path)?;
                if VersionStatus::of(&earlier, &file.version) == VersionStatus::Reverted {
                    return Err(Error::conflict(format!(
                        "file '{}' was reverted while it was being reloaded",
                        file.name
                    ))
                    .hint("nothing was changed; run the statement again"));
                }
                earlier.retain(|load| {
                    !load.is_reverted
                        && match file.status {
                            FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded => true,
                            FileStatusKind::Failed => load.outcome == LoadOutcome::Failed,
                            FileStatusKind::Empty | FileStatusKind::Pending => false,
                        }
                });
                selected.extend(earlier.into_iter().map(|load| (load.by.id(), (file.name.clone(), load))));
            }
        }
    }

    /// # Errors
    /// Not found if a file or the job has no load; invalid input if a name matches several files or deliveries.
    pub fn reverted(&mut self, loads: &LoadsToRevert, deliveries: Option<Deliveries>) -> Result<Selected> {
        match loads {
            LoadsToRevert::Job(job) => self.of_job(*job),
            LoadsToRevert::Files(files) => self.of_files(files, deliveries),
        }
    }

    fn of_job(&self, job: JobId) -> Result<Selected> {
        let mut selected = Selected::new();
        let mut add = |ledger: &StoreLedger, path: &str| {
            for load in
                self.with_rows(ledger.loads(self.view, path)?)?.into_iter().filter(|load| load.by.job == job)
            {
                let name = self.name_of(&load, path)?.unwrap_or_else(|| path.to_owned());
                selected.entry(load.by.id()).or_insert((name, load));
            }
            Ok(())
        };
        if let Some(store) = jobs::job_spec(self.view, job)?.and_then(|spec| spec.store) {
            let (ledger, mut after) = (StoreLedger::open(self.view, self.table, &[store])?, None);
            while let page @ [.., (last, _)] = &jobs::job_files(self.view, job, after, PAGE)?[..] {
                after = Some(*last);
                page.iter().try_for_each(|(_, file)| add(&ledger, &file.path))?;
            }
        } else {
            // The job's record has expired, or was lost in a restore.
            for ledger in StoreLedger::all(self.view, self.table)? {
                ledger.visit_paths(self.view, "", &mut |path| add(&ledger, path))?;
            }
        }
        if selected.is_empty() {
            return Err(Error::not_found(format!("table '{}' has no files that job {job} loaded", self.table.name)).diagnosed(Code::MISSING_TABLE)
                .hint("only a committed COPY can be reverted, unless its files were replaced or forgotten since; source$job shows the job of a row"));
        }
        Ok(selected)
    }

    fn of_files(&mut self, files: &[FileToRevert], deliveries: Option<Deliveries>) -> Result<Selected> {
        let ledgers = StoreLedger::all(self.view, self.table)?;
        let candidates = self.candidates(&ledgers, files)?;
        let mut selected = Selected::new();
        for FileToRevert { name, location } in files {
            if name.ends_with('/') {
                selected.extend(self.of_directory(name, deliveries)?);
                continue;
            }
            let addressed = addresses::resolve(self.view, self.table, name)?;
            let similar = candidates.get(file_name(name)).map(Vec::as_slice).unwrap_or_default();
            let loads = match location.as_ref().or(addressed.as_ref()) {
                Some((store, path)) => self.at(store, path)?,
                None => self.named(name, similar)?,
            };
            if loads.is_empty() {
                return Err(Error::not_found(format!(
                    "table '{}' has not loaded a file named '{name}'",
                    self.table.name
                ))
                .diagnosed(Code::MISSING_TABLE)
                .hint(self.hint_of_names(similar)?));
            }
            let loads = self.of_deliveries(name, loads, deliveries)?;
            selected.extend(loads.into_iter().map(|load| (load.by.id(), (name.clone(), load))));
        }
        Ok(selected)
    }

    /// The loads of one job whose files are directly in a directory. `/` is the one that their names are relative to.
    fn of_directory(&self, directory: &str, deliveries: Option<Deliveries>) -> Result<Selected> {
        let Some(Deliveries::OfJob(job)) = deliveries else {
            return Err(Error::not_found(format!("'{directory}' is a directory, not a file"))
                .diagnosed(Code::MISSING_TABLE)
                .hint("add OF JOB with the source$job of its rows, or name its files"));
        };
        let wanted = directory.trim_start_matches('/');
        let mut selected = self.of_job(job)?;
        selected.retain(|_, (name, _)| directory_of(name) == wanted);
        if selected.is_empty() {
            return Err(Error::not_found(format!("job {job} has not loaded a file in '{directory}'"))
                .diagnosed(Code::MISSING_TABLE)
                .hint("write the directory as source$file shows it"));
        }
        Ok(selected)
    }

    /// Suggests the names under which a few of these paths were loaded.
    fn hint_of_names(&self, paths: &[(&StoreLedger, String)]) -> Result<String> {
        let mut names = BTreeSet::new();
        for (ledger, path) in paths.iter().take(LISTED_NAMES) {
            if let Some(load) = self.with_rows(ledger.loads(self.view, path)?)?.first() {
                names.extend(self.name_of(load, path)?.map(|name| stevedore_types::quote::literal(&name)));
            }
        }
        if names.is_empty() {
            return Ok("use the name that source$file or copy_history shows, '@stage/path', or the absolute path of a local file".to_owned());
        }
        Ok(format!("write the whole name, such as {}", Vec::from_iter(names).join(" or ")))
    }

    /// Whether PURGE was to delete the only copy of the file that a load has read.
    pub(super) fn is_delivery(&self, load: &FileLoad) -> Result<bool> {
        let ledger = TableLedger::of(self.table);
        Ok(load.is_live()
            && !self.versions.is_upload(load.by.id())
            && ledger.had_purge(self.view, &load.by)?)
    }

    fn of_deliveries(
        &self,
        name: &str,
        mut loads: Vec<FileLoad>,
        wanted: Option<Deliveries>,
    ) -> Result<Vec<FileLoad>> {
        loads.sort_by_key(|load| Reverse(load.by.commit_number));
        let live: Vec<&FileLoad> = loads.iter().filter(|load| load.is_live()).collect();
        let problem = match wanted {
            Some(Deliveries::OfJob(job)) if loads.iter().any(|load| load.by.job == job) => {
                loads.retain(|load| load.by.job == job);
                return Ok(loads);
            }
            Some(Deliveries::OfJob(job)) => format!("job {job} has not loaded '{name}'"),
            None if live
                .iter()
                .skip(1)
                .try_fold(false, |any, load| self.is_delivery(load).map(|is| any || is))? =>
            {
                format!(
                    "'{name}' was delivered {} times with PURGE, and the earlier files cannot be loaded again",
                    live.len()
                )
            }
            None | Some(Deliveries::All) => return Ok(loads),
        };
        let jobs: Vec<String> =
            live.iter().take(LISTED_JOBS).map(|load| format!("'{}'", load.by.job)).collect();
        Err(Error::invalid(problem).diagnosed(Code::REUSED_NAME).with_file(name).hint(format!(
            "nothing was changed; add ALL DELIVERIES, or OF JOB with the source$job of one (the latest first: {})",
            jobs.join(", ")
        )))
    }

    /// The paths whose last segment is that of a given name, by that segment. Reads only keys.
    fn candidates<'l>(
        &self,
        ledgers: &'l [StoreLedger],
        files: &'l [FileToRevert],
    ) -> Result<BTreeMap<&'l str, Vec<(&'l StoreLedger, String)>>> {
        let names = files.iter().filter(|file| file.location.is_none());
        let mut found: BTreeMap<_, _> = names.map(|file| (file_name(&file.name), Vec::new())).collect();
        for ledger in if found.is_empty() { &[] } else { ledgers } {
            ledger.visit_paths(self.view, "", &mut |path| {
                for spelling in spellings(path) {
                    if let Some(paths) = found.get_mut(file_name(spelling)) {
                        paths.push((ledger, path.to_owned()));
                    }
                }
                Ok(())
            })?;
        }
        Ok(found)
    }

    fn named(&mut self, name: &str, candidates: &[(&StoreLedger, String)]) -> Result<Vec<FileLoad>> {
        let mut matches = Vec::new();
        for (ledger, path) in candidates {
            for load in self.with_rows(ledger.loads(self.view, path)?)? {
                let known = self.name_of(&load, path)?;
                matches.extend(matching(name, path, known.as_deref()).map(|how| (how, *ledger, path, load)));
            }
        }
        let Some(&(best, ledger, path, _)) = matches.iter().min_by_key(|(how, ..)| *how) else {
            return Ok(Vec::new());
        };
        let mut loads = self.versions.loads(ledger, ledger.covers(self.view, &self.local)?, path)?;
        // The full name of an upload identifies one version.
        if best == Match::Exact && split_upload_path(path).is_some() {
            loads.retain(|load| matches.iter().any(|(.., matched)| matched.by.id() == load.by.id()));
            return Ok(loads);
        }
        let ids: BTreeSet<LoadId> = loads.iter().map(|load| load.by.id()).collect();
        if matches.iter().any(|(how, .., load)| *how == best && !ids.contains(&load.by.id())) {
            return Err(Error::invalid(format!(
                "table '{}' has loaded files named '{name}' from several locations",
                self.table.name
            ))
            .hint(
                "write '@stage/path', the file's URL or an absolute local path instead, or use REVERT JOB",
            ));
        }
        self.with_rows(loads)
    }

    /// The name under which a load has read a path. Older releases recorded it only with the job.
    fn name_of(&self, load: &FileLoad, path: &str) -> Result<Option<String>> {
        // A table that takes over another's history gets only its paths.
        let adoption = TableLedger::of(self.table).facts(self.view, load.by.job)?.adoption;
        if adoption.is_some_and(|adoption| adoption.pipe.is_none() && !adoption.from.is_empty()) {
            return Ok(None);
        }
        if let Some(file) = jobs::job_file(self.view, load.by.job, load.by.file)? {
            return Ok(Some(file.name));
        }
        let details = TableLedger::of(self.table).details(self.view, load.by.job)?;
        Ok(details.map(|details| details.naming.name_of(path).to_owned()))
    }
}

/// A path, the same without a query string, and the local name if it is an upload.
fn spellings(path: &str) -> impl Iterator<Item = &str> {
    let others =
        [path.split_once('?').map(|(address, _)| address), split_upload_path(path).map(|(_, name)| name)];
    std::iter::once(path).chain(others.into_iter().flatten())
}

fn matching(name: &str, path: &str, known: Option<&str>) -> Option<Match> {
    let ends_with_name =
        |path: &str| path.strip_suffix(name).is_some_and(|rest| rest.is_empty() || rest.ends_with('/'));
    let is_inferred = match known {
        Some(known) if known == name => return Some(Match::Exact),
        Some(known) if name.ends_with(known) => ends_with_name(path),
        Some(_) => split_upload_path(path).is_some_and(|(_, local)| local == name),
        None => spellings(path).any(ends_with_name),
    };
    is_inferred.then_some(Match::Inferred)
}

#[cfg(test)]
mod tests {
    use stevedore_types::uploaded_file::upload_path;

    use super::*;

    #[test]
    fn a_name_matches_the_end_of_a_path_unless_the_real_name_is_longer() {
        assert_eq!(matching("day/a.csv", "in/day/a.csv", Some("day/a.csv")), Some(Match::Exact));
        assert_eq!(matching("a.csv", "in/day/a.csv", Some("day/a.csv")), None);
        assert_eq!(matching("a.csv", "in/day/a.csv", None), Some(Match::Inferred));
        assert_eq!(matching("a.csv", "in/a.csv?version=2", None), Some(Match::Inferred));
        assert_eq!(matching("a.csv", "in/data.csv", None), None);
        assert_eq!(matching("day/a.csv", "in/day/a.csv", Some("a.csv")), Some(Match::Inferred));
        assert_eq!(matching("night/a.csv", "in/day/a.csv", Some("a.csv")), None);
    }

    #[test]
    fn an_upload_is_found_by_its_local_name() {
        let path = upload_path("/data/day=1/a.b.csv", &[7; 32]);
        assert_eq!(matching("a.b.csv", &path, Some(&path)), Some(Match::Inferred));
        assert_eq!(matching("b.csv", &path, Some(&path)), None);
    }
}
