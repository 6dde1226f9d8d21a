//! Refuses files whose names cannot order them, if a keyed table without SEQUENCE BY follows the table.
//!
//! Two deliveries with one name would be mixed record by record, and names below different directories are not comparable.

use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::jobs::{self, JobFile};
use stevedore_state::keyed;
use stevedore_state::ledger::{FileLoad, StoreLedger};
use stevedore_state::view::ReadView;
use stevedore_tables::file_versions::display_name;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::{OnChange, StoreIdentity};
use stevedore_types::ids::JobId;
use stevedore_types::uploaded_file::split_upload_path;
use stevedore_types::{Error, Result};

const PAGE: usize = 1_000;
const REASON: &str = "a keyed table without SEQUENCE BY orders changes by file name";

/// Checks the files that a job has claimed. The error names the file, so a pipe continues with the others.
pub(super) async fn check(replica: &Replica, job: JobId, store: &StoreIdentity) -> Result<()> {
    let view = replica.local();
    let Some(table) = jobs::job(&*view, job)?.and_then(|job| job.table) else { return Ok(()) };
    let mut by_name = keyed::keyed_tables_of(&*view, table)?;
    by_name.retain(|keyed| keyed.definition.sequence.is_empty());
    if by_name.is_empty() {
        return Ok(());
    }
    let (with_ties, store) = (by_name.iter().any(|keyed| keyed.definition.with_ties), store.clone());
    let ledgers = StoreLedger::all(&*view, &keyed::record(&*view, table)?)?;
    blocking(move || EarlierLoads { view: &*view, ledgers, with_ties }.check(job, &store)).await?
}

struct EarlierLoads<'a> {
    view: &'a dyn ReadView,
    ledgers: Vec<StoreLedger>,
    /// Even the same content must not be loaded twice.
    with_ties: bool,
}

impl EarlierLoads<'_> {
    fn check(&self, job: JobId, store: &StoreIdentity) -> Result<()> {
        let options = jobs::load_options(self.view, job)?;
        let replaces = options.on_change == Some(OnChange::Replace);
        let mut page = jobs::job_files(self.view, job, None, PAGE)?;
        // Only the client knows the directory of an upload.
        if let Some((_, file)) = page.first().filter(|(_, file)| !is_upload(&file.path))
            && !self.allows_folder(&options.naming.folder)?
        {
            return Err(other_folder(&file.name));
        }
        while let Some(last) = page.last().map(|(index, _)| *index) {
            for ledger in &self.ledgers {
                let is_own = ledger.covers(self.view, store)?;
                for (_, file) in &page {
                    let is_replaced = replaces && (is_own || is_upload(&file.path));
                    if !is_replaced && self.has_namesake(ledger, file)? {
                        return Err(reused_name(&file.name));
                    }
                }
            }
            page = jobs::job_files(self.view, job, Some(last), PAGE)?;
        }
        Ok(())
    }

    fn has_namesake(&self, ledger: &StoreLedger, file: &JobFile) -> Result<bool> {
        let own = ledger.loads(self.view, &file.path)?;
        let Some((prefix, _)) = split_upload_path(&file.path) else {
            let conflicts =
                |load: &FileLoad| self.with_ties || load.has_content_of(&file.version) != Some(true);
            return Ok(own.iter().any(|load| load.is_live() && conflicts(load)));
        };
        // Each content of an upload has its own path.
        let conflicts = |load: &FileLoad| self.with_ties || !own.contains(load);
        Ok(ledger.loads_under(self.view, prefix)?.iter().any(|load| load.is_live() && conflicts(load)))
    }

    fn allows_folder(&self, folder: &str) -> Result<bool> {
        let mut known = Vec::new();
        for ledger in &self.ledgers {
            known.extend(self.folder_of(ledger)?);
        }
        Ok(known.is_empty() || known.iter().any(|known| known == folder))
    }

    /// What the names in a store are relative to. One load is enough, since each has passed this check.
    fn folder_of(&self, ledger: &StoreLedger) -> Result<Option<String>> {
        let mut paths = ledger.paths(self.view, "", None, PAGE)?;
        while let Some(last) = paths.last().cloned() {
            for path in paths.iter().filter(|path| !is_upload(path)) {
                for load in ledger.loads(self.view, path)?.into_iter().filter(FileLoad::is_live) {
                    if ledger.has_read(self.view, path, load.by.job)?
                        && let Some(details) = ledger.table().details(self.view, load.by.job)?
                    {
                        return Ok(Some(details.naming.folder));
                    }
                }
            }
            paths = ledger.paths(self.view, "", Some(last.as_str()), PAGE)?;
        }
        Ok(None)
    }
}

fn is_upload(path: &str) -> bool {
    split_upload_path(path).is_some()
}

fn reused_name(name: &str) -> Error {
    Error::invalid(format!("a file named '{}' is already loaded, and {REASON}", display_name(name)))
        .diagnosed(Code::REUSED_NAME)
        .with_file(name)
        .hint("give the file a name that sorts later, or replace the earlier rows with ON_CHANGE = REPLACE")
}

fn other_folder(name: &str) -> Error {
    Error::invalid(format!("'{name}' is named relative to another directory than the loaded files, and {REASON}"))
        .with_file(name)
        .hint("always load from the same stage or directory; to switch to one that contains all files, truncate the change table first")
}
