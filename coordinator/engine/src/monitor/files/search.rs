//! The tables and pipes that one search covers.

use std::collections::BTreeMap;

use stevedore_state::accounts::{Object, Rights, Seen};
use stevedore_state::catalog::Table;
use stevedore_state::jobs;
use stevedore_state::ledger::store_identities;
use stevedore_state::pipes::{self, Pipe};
use stevedore_state::view::ReadView;
use stevedore_tables::stores::Stores;
use stevedore_types::file_fate::FileFate;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::quote::identifier;
use stevedore_types::{Error, Result};

use super::names::Names;
use super::{FileFilter, FileStatus};
use crate::listing::external_catalogs::loaded_tables;
use crate::listing::lookup::Lookup;

pub(super) struct Search<'a> {
    pub(super) rights: &'a Rights,
    pub(super) view: &'a dyn ReadView,
    pub(super) filter: &'a FileFilter,
    fate: Option<FileFate>,
    pub(super) names: Names<'a>,
    pub(super) stores: BTreeMap<u32, StoreIdentity>,
    /// With their databases, sorted.
    pub(super) tables: Vec<(String, Table)>,
    /// Sorted by name.
    pub(super) pipes: Vec<Pipe>,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        rights: &'a Rights,
        filter: &'a FileFilter,
        fate: Option<FileFate>,
        stores: &Stores,
    ) -> Result<Self> {
        let (view, seen) = (&**rights.view(), Seen::by(rights));
        let allows =
            |wanted: &Option<String>, name: &str| wanted.as_deref().is_none_or(|wanted| wanted == name);
        let mut tables = [Lookup::default().tables(&*seen)?, loaded_tables(rights)?].concat();
        tables.retain(|(database, table)| {
            allows(&filter.database, database) && allows(&filter.table, &table.name)
        });
        tables.sort_by_cached_key(|(database, table)| (database.clone(), table.name.clone(), table.id));

        let candidates = match &filter.pipe {
            Some(name) => vec![pipes::require_pipe(&*seen, name)?],
            None => pipes::pipes(view)?,
        };
        let mut pipes = Vec::new();
        for pipe in candidates {
            if rights.may(Privilege::Monitor, &Object::Pipe(pipe.id))? {
                pipes.push(pipe);
            } else if let Some(name) = &filter.pipe {
                return Err(Error::denied(format!("{} has no MONITOR on pipe '{name}'", rights.shown()))
                    .hint(format!(
                        "its owner or an administrator can run GRANT MONITOR ON PIPE {} TO ROLE …",
                        identifier(name)
                    )));
            }
        }
        let names = Names::new(&filter.name, rights, stores)?;
        Ok(Self { rights, view, filter, fate, names, stores: store_identities(view)?, tables, pipes })
    }

    /// Whether the search returns a file with this status and the state that it usually implies.
    pub(super) fn wants(&self, status: FileStatus) -> bool {
        self.accepts(status, status.fate())
    }

    pub(super) fn accepts(&self, status: FileStatus, fate: FileFate) -> bool {
        self.filter.status.is_none_or(|wanted| wanted == status)
            && self.fate.is_none_or(|wanted| wanted == fate)
    }

    pub(super) fn can_open(&self, load: JobId) -> Result<bool> {
        Ok(jobs::job(self.view, load)?.is_some() && self.rights.may_see_job(load)?)
    }
}
