//! The claiming phase of a job that marks files as loaded without reading them (ADOPT, and SWAP WITH).
//!
//! The files come from the load history of another table, or from a listing. Loads of the job's own table are not copied but
//! linked, so that REVERT and VERIFY still find their rows. A new leader repeats the phase from its start.

use std::sync::Arc;

use chrono::{DateTime, SecondsFormat};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::command::{CHUNK_BYTES, Command, ListedFile};
use stevedore_state::jobs::{self, Job};
use stevedore_state::ledger::{
    AdoptedFile, Adoption, FileLoad, LedgerChange, LoadHistory, LoadOutcome, LoadStep, LoadedBy, TableLedger,
    Verdicts,
};
use stevedore_state::pipes;
use stevedore_state::view::ReadView;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::checksum::FileChecksum;
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::{Error, Result};

use super::copy::{Findings, change_ledger, record_of};

/// Files read from the state, and accepted, at a time.
const PAGE: usize = 300;
/// Each may have 12 kB of ranges.
const PARTIAL_CHECKSUMS_PER_COMMAND: usize = 4;

/// Claims and accepts the files, and seals the job. Returns `false` if the job is no adoption.
///
/// # Errors
/// Invalid input if the table may lack the rows of some loads; listing errors; rejected commands.
pub(crate) async fn run(replica: &Replica, source: &ResolvedSource, job: JobId) -> Result<bool> {
    let record = record_of(&*replica.local(), job)?;
    let Some(histories) = Histories::open(&*replica.local(), source, &record)?.map(Arc::new) else {
        return Ok(false);
    };
    let (view, checked) = (replica.local(), histories.clone());
    blocking(move || checked.check_removals(&*view)).await??;
    let mut claims = Claims { replica, source, job, chunk: 0, files: Vec::new(), bytes: 0 };
    for (index, earlier) in histories.all.iter().enumerate().filter(|(_, earlier)| !earlier.has_moved) {
        match earlier.is_own {
            true => {
                change_ledger(replica, job, LedgerChange::LinkStores(vec![earlier.history.store.clone()]))
                    .await?
            }
            false => claims.add_loads(&histories, index).await?,
        }
        if histories.adoption.pipe.is_none() {
            let aliases = earlier.history.aliases(&*replica.local())?;
            if !aliases.is_empty() {
                change_ledger(replica, job, LedgerChange::LinkStores(aliases)).await?;
            }
        }
    }
    if histories.all.is_empty() || histories.all.iter().any(|earlier| earlier.has_moved) {
        claims.add_listed(&histories).await?;
    }
    claims.flush().await?;
    loop {
        let view = replica.read().await?;
        let Job { files, planned_files, slices, .. } = record_of(&*view, job)?;
        if planned_files == files {
            return replica
                .propose(Command::SealJob { job, files, slices, notes: Vec::new() })
                .await
                .map(|_| true);
        }
        let histories = histories.clone();
        let page = blocking(move || {
            let page = jobs::job_files(&*view, job, planned_files.checked_sub(1).map(FileIndex), PAGE)?;
            page.iter()
                .map(|(_, file)| histories.adopted(&*view, &file.path, &file.version))
                .collect::<Result<Vec<_>>>()
        });
        let (files, partial): (Vec<_>, Vec<_>) = page.await??.into_iter().unzip();
        // First, because a new leader continues after the accepted files.
        let partial: Vec<_> = (planned_files..)
            .zip(partial)
            .filter_map(|(file, checksum)| Some((FileIndex(file), checksum?)))
            .collect();
        for checksums in partial.chunks(PARTIAL_CHECKSUMS_PER_COMMAND) {
            let step = LoadStep::RecordPartialChecksums(checksums.to_vec());
            replica.propose(Command::LoadStep { job, step }).await?;
        }
        let step = LoadStep::AcceptAdopted { first: FileIndex(planned_files), files };
        replica.propose(Command::LoadStep { job, step }).await?;
    }
}

struct Earlier {
    history: LoadHistory,
    verdicts: Verdicts,
    /// It belongs to the job's table.
    is_own: bool,
    /// The files had another bucket or directory, so only identical ones count.
    has_moved: bool,
}

struct Histories {
    adoption: Adoption,
    all: Vec<Earlier>,
    folder: String,
    prefix: String,
}

impl Histories {
    fn open(view: &dyn ReadView, source: &ResolvedSource, job: &Job) -> Result<Option<Self>> {
        let facts = TableLedger::of_job(job).map(|ledger| ledger.facts(view, job.id)).transpose()?;
        let Some(adoption) = facts.and_then(|facts| facts.adoption) else { return Ok(None) };
        let (store, folder, prefix) = match adoption.from.first().filter(|_| adoption.pipe.is_none()) {
            Some(whole) => (whole.store.clone(), String::new(), String::new()),
            None => (source.identity.clone(), source.naming().folder, source.prefix.clone()),
        };
        let mut all = Vec::new();
        for history in &adoption.from {
            let verdicts =
                history.open(view)?.ok_or_else(|| Error::conflict("the earlier table was truncated"))?;
            let (is_own, has_moved) =
                (Some(history.table) == job.table, !history.has_location(&store, &folder));
            all.push(Earlier { history: history.clone(), verdicts, is_own, has_moved });
        }
        Ok(Some(Self { adoption, all, folder, prefix }))
    }

    /// The ledger does not show what a history was before its loads were removed.
    fn check_removals(&self, view: &dyn ReadView) -> Result<()> {
        for earlier in self.all.iter().filter(|earlier| !earlier.is_own) {
            if let Some(job) = earlier.history.removal_since(view, self.adoption.before_ms)? {
                return Err(Error::invalid(format!(
                    "the table may have rows that job {job} has since reverted or replaced in the earlier table"
                ))
                .hint("copy the rows again; if they were copied after that job, give that time as BEFORE"));
            }
        }
        Ok(())
    }

    /// Whether the rows of another table's load count as copied.
    fn is_in_time(&self, path: &str, load: &FileLoad) -> Result<bool> {
        if self.adoption.through_commit.is_some_and(|last| load.by.commit_number > last) {
            return Ok(false);
        }
        let is_in_time = load.by.loaded_on_ms < self.adoption.before_ms;
        if is_in_time || !self.adoption.is_strict {
            return Ok(is_in_time);
        }
        let time = |ms| {
            DateTime::from_timestamp_millis(ms)
                .unwrap_or_default()
                .to_rfc3339_opts(SecondsFormat::Millis, true)
        };
        let name = path.strip_prefix(&self.folder).unwrap_or(path);
        Err(Error::invalid(format!(
            "the table may lack the rows of '{name}': the earlier table loaded them at {}, after this one was begun",
            time(load.by.loaded_on_ms)
        ))
        .hint(format!(
            "add BEFORE with the time at which the rows were copied, probably BEFORE '{}'; later files then load again, unless they were purged",
            time(self.adoption.before_ms)
        )))
    }

    /// The last load of a path in a history of the same location.
    fn last_load(&self, view: &dyn ReadView, earlier: &Earlier, path: &str) -> Result<Option<FileLoad>> {
        let mut loads = earlier.verdicts.ledger().loads(view, path)?;
        loads.sort_by_key(|load| load.by.commit_number);
        for load in loads.into_iter().rev().filter(|load| load.outcome == LoadOutcome::Loaded) {
            if self.is_in_time(path, &load)? {
                return Ok(Some(load));
            }
        }
        Ok(None)
    }

    fn find(
        &self,
        view: &dyn ReadView,
        path: &str,
        version: &FileVersion,
    ) -> Result<Option<(&Earlier, FileLoad)>> {
        for earlier in self.all.iter().filter(|earlier| !earlier.has_moved && !earlier.is_own) {
            if let Some(load) = self.last_load(view, earlier, path)? {
                return Ok(Some((earlier, load)));
            }
        }
        for earlier in self.all.iter().filter(|earlier| earlier.has_moved) {
            let verdict = earlier.verdicts.of(view, &earlier.history.path_of(&self.folder, path), version)?;
            if let Some(load) = verdict.original_of(version)
                && (earlier.is_own || self.is_in_time(path, load)?)
            {
                return Ok(Some((earlier, load.clone())));
            }
        }
        Ok(None)
    }

    /// The files to claim among the next paths of a history, and the last of those paths.
    fn page(
        &self,
        view: &dyn ReadView,
        index: usize,
        after: Option<&str>,
    ) -> Result<(Vec<FileEntry>, Option<String>)> {
        let paths = self.all[index].verdicts.ledger().paths(view, &self.prefix, after, PAGE)?;
        let (mut files, last) = (Vec::new(), paths.last().cloned());
        for path in paths {
            // A newer history takes precedence.
            if let Some(load) = self.last_load(view, &self.all[index], &path)?
                && self.find(view, &path, &load.by.version)?.is_some_and(|(_, found)| found == load)
            {
                let identical = load.compared.filter(|compared| compared.is_same);
                files.push(FileEntry {
                    path,
                    version: identical.map_or(load.by.version, |compared| compared.version),
                });
            }
        }
        Ok((files, last))
    }

    /// Also returns the checksum of a file that was fetched in part.
    fn adopted(
        &self,
        view: &dyn ReadView,
        path: &str,
        version: &FileVersion,
    ) -> Result<(AdoptedFile, Option<FileChecksum>)> {
        let Some((earlier, load)) = self.find(view, path, version)? else {
            return Ok((AdoptedFile::default(), None));
        };
        let ledger = earlier.verdicts.ledger().table();
        let file = AdoptedFile {
            rows: load.by.rows,
            errors: load.by.errors,
            checksum: ledger.checksum(view, load.by.id())?,
            unread: ledger.unread_of(view, &load.by)?,
            is_reverted: load.is_reverted,
            is_purged: load.by.purged,
        };
        Ok((file, ledger.partial_checksum(view, load.by.id())?))
    }
}

/// Proposes the job's claims in chunks.
struct Claims<'a> {
    replica: &'a Replica,
    source: &'a ResolvedSource,
    job: JobId,
    chunk: u32,
    files: Vec<ListedFile>,
    bytes: usize,
}

impl Claims<'_> {
    async fn add_loads(&mut self, histories: &Arc<Histories>, index: usize) -> Result<()> {
        let mut after = None;
        loop {
            let (view, histories) = (self.replica.local(), histories.clone());
            let (files, last) =
                blocking(move || histories.page(&*view, index, Option::<String>::as_deref(&after))).await??;
            for file in files {
                self.add(file).await?;
            }
            if last.is_none() {
                return Ok(());
            }
            after = last;
        }
    }

    async fn add_listed(&mut self, histories: &Histories) -> Result<()> {
        let before_ms = self.replica.clock().to_real_ms(histories.adoption.before_ms);
        let (mut files, mut findings) = (self.source.data_files()?, Findings::default());
        while let Some(file) = files.next().await? {
            let found = histories.find(&*self.replica.local(), &file.path, &file.version)?;
            match found {
                None if histories.all.is_empty() && file.version.last_modified_ms < before_ms => {
                    // A file that the pipe has failed to load stays in its list, also if it is queued again.
                    let record = match histories.adoption.pipe {
                        Some(pipe) => pipes::file(&*self.replica.local(), pipe, &file.path)?,
                        None => None,
                    };
                    if record
                        .is_none_or(|record| record.attempts == 0 && record.origin != pipes::Origin::Retry)
                    {
                        self.add(file).await?;
                    }
                }
                Some((earlier, load)) if earlier.is_own => {
                    findings.add_load(&file.path, LoadedBy { version: file.version, ..load.by });
                    findings.propose_if_full(self.replica, self.job).await?;
                }
                Some((earlier, _)) if earlier.has_moved => self.add(file).await?,
                _ => {}
            }
        }
        findings.propose(self.replica, self.job).await
    }

    async fn add(&mut self, FileEntry { path, version }: FileEntry) -> Result<()> {
        self.bytes += 2 * path.len() + 200;
        self.files.push(ListedFile { name: self.source.name_of(&path).to_owned(), path, version });
        if self.bytes < CHUNK_BYTES / 2 { Ok(()) } else { self.flush().await }
    }

    async fn flush(&mut self) -> Result<()> {
        let claim =
            Command::ClaimFiles { job: self.job, chunk: self.chunk, files: std::mem::take(&mut self.files) };
        (self.chunk, self.bytes) = (self.chunk + 1, 0);
        self.replica.propose(claim).await.map(drop)
    }
}
