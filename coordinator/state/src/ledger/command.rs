//! Commands that record in a table's ledger what a COPY has discovered, other than its claims. All require feature level 2.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stevedore_types::Error;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::ids::{FileIndex, JobId};

use super::file_links::FileLinks;
use super::{Checksums, Comparison, LoadId, LoadedBy, Rejection, TableLedger, linked_stores};
use crate::jobs;
use crate::jobs::create::{intern_store, require, wrong_phase};
use crate::keys;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, refuse};

/// Each claim reads one entry for each linked store.
const MAX_LINKED_STORES: usize = 32;

/// A change to the ledger of a job's table, for the store that the job reads. It lasts until TRUNCATE, regardless of the job's
/// outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LedgerChange {
    /// These stores are aliases of the job's store. A file that is loaded or claimed under one of them counts under all.
    LinkStores(Vec<StoreIdentity>),
    /// The files at these paths were loaded by another route. A path that already has a later load keeps it.
    AdoptLoads(Vec<(String, LoadedBy)>),
    /// Pairs of a symbolic link and its target, or `None` if the path is no longer a link. Claims and loads apply to both paths.
    LinkFiles(Vec<(String, Option<String>)>),
    /// All rows of these files of the job were rejected.
    RecordRejections {
        /// See [`Rejection::fingerprint`].
        fingerprint: String,
        files: Vec<FileIndex>,
    },
    /// The checksums of files that the job has read.
    RecordChecksums(Checksums),
    /// Listed versions were compared with the content of these loads.
    RecordComparisons(Vec<(LoadId, Comparison)>),
    /// The job may write loaded rows without their sources: it is an INSERT OVERWRITE, or a worker of an older release runs one of
    /// its slices. Takes effect only if the job commits.
    DropSources,
}

pub(crate) fn run(writes: &mut WriteSet<'_>, id: JobId, change: &LedgerChange) -> Outcome<CommandResult> {
    let job = require(writes, id)?;
    let Some(table) = job.table.filter(|_| job.phase.is_loading()) else {
        return refuse(wrong_phase(&job, "it no longer changes the ledger"));
    };
    let ledger = TableLedger { table, generation: job.ledger_generation };
    match change {
        LedgerChange::DropSources => writes.put(keys::drops_sources(id), &())?,
        LedgerChange::RecordChecksums(checksums) => {
            ledger.put_checksums(writes, id, checksums)?;
            let files = checksums.iter().map(|(file, checksum)| (FileIndex(*file), *checksum));
            super::contents::index_checksums(writes, &job, files)?;
        }
        LedgerChange::RecordComparisons(loads) => {
            for (load, compared) in loads {
                ledger.mark(writes, *load, |marks| marks.compared = Some(compared.clone()))?;
            }
        }
        LedgerChange::LinkStores(stores) => link(writes, ledger, job.store, stores)?,
        LedgerChange::AdoptLoads(files) => {
            for (path, loaded) in files {
                ledger.adopt(writes, (job.store, path), loaded)?;
            }
        }
        LedgerChange::LinkFiles(files) => {
            let links = FileLinks { table, generation: job.ledger_generation, store: job.store };
            for (path, target) in files {
                links.set(writes, path, target.as_deref())?;
            }
        }
        LedgerChange::RecordRejections { fingerprint, files } => {
            for index in files {
                let Some(file) = jobs::job_file(writes.view(), id, *index)? else {
                    return refuse(Error::not_found(format!("job {id} has no file {index}")));
                };
                let key = keys::rejection(table, job.ledger_generation, job.store, &file.path);
                writes.put(key, &Rejection { version: file.version, fingerprint: fingerprint.clone() })?;
            }
        }
    }
    Ok(CommandResult::Done)
}

/// Merges a store, the given stores and all their existing aliases into one group.
pub(super) fn link(
    writes: &mut WriteSet<'_>,
    ledger: TableLedger,
    store: u32,
    stores: &[StoreIdentity],
) -> Outcome<()> {
    let mut group = BTreeSet::from([store]);
    for store in stores {
        group.insert(intern_store(writes, store)?);
    }
    for store in group.clone() {
        group.extend(linked_stores(writes.view(), ledger.table, ledger.generation, store)?);
    }
    if group.len() > MAX_LINKED_STORES {
        return refuse(
            Error::exhausted(format!("a table knows a bucket under at most {MAX_LINKED_STORES} endpoints"))
                .hint(
                    "use an ENDPOINT_URL that the table has loaded from before, or shorten ENDPOINT_ALIASES",
                ),
        );
    }
    for store in &group {
        let others: Vec<u32> = group.iter().copied().filter(|other| other != store).collect();
        writes.put(keys::linked_stores(ledger.table, ledger.generation, *store), &others)?;
    }
    Ok(())
}
