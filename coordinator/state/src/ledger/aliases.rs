//! The other names of a job's files, for its load record. A restore needs them to recognize the files under those names.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::file_identity::StoreIdentity;

use super::file_links::FileLinks;
use super::{TableLedger, command, linked_stores, store_identities};
use crate::jobs::Job;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Aliases {
    /// Other endpoints of the job's store.
    Stores(Vec<StoreIdentity>),
    /// Symbolic links, each with its target, or with `None` if the path is no longer a link.
    Files(Vec<(String, Option<String>)>),
}

impl Aliases {
    pub fn of_store(view: &dyn ReadView, job: &Job) -> Result<Option<Self>> {
        let Some(table) = job.table else { return Ok(None) };
        let linked = linked_stores(view, table, job.ledger_generation, job.store)?;
        if linked.is_empty() {
            return Ok(None);
        }
        let mut identities = store_identities(view)?;
        Ok(Some(Self::Stores(linked.iter().filter_map(|store| identities.remove(store)).collect())))
    }

    pub fn of_files<'a>(
        view: &dyn ReadView,
        job: &Job,
        paths: impl Iterator<Item = &'a str>,
    ) -> Result<Option<Self>> {
        let Some(table) = job.table else { return Ok(None) };
        let links = FileLinks { table, generation: job.ledger_generation, store: job.store };
        let mut files = Vec::new();
        if !links.is_empty(view)? {
            for path in paths {
                if links.has(view, path)? {
                    files.push((path.to_owned(), links.target(view, path)?));
                }
            }
        }
        Ok((!files.is_empty()).then_some(Self::Files(files)))
    }

    pub(crate) fn put(&self, writes: &mut WriteSet<'_>, ledger: TableLedger, store: u32) -> Outcome<()> {
        match self {
            Self::Stores(stores) => command::link(writes, ledger, store, stores),
            Self::Files(files) => {
                let links = FileLinks { table: ledger.table, generation: ledger.generation, store };
                Ok(files.iter().try_for_each(|(path, target)| links.set(writes, path, target.as_deref()))?)
            }
        }
    }
}
