//! Which files of the warehouse a user may register as a table. SUPER covers only those that belong to nobody.

use std::collections::{BTreeSet, HashMap};

use stevedore_state::accounts::{Object, Rights};
use stevedore_state::catalog;
use stevedore_state::catalog::external::table_directory;
use stevedore_storage::Store;
use stevedore_types::ids::{StageId, TableId};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

/// Paths are relative to the warehouse. Errors do not name the object that has a file, which the user may not see.
pub struct WarehouseFiles {
    rights: Rights,
    /// The last table that each directory has had, even if it was dropped. Keys end with a slash.
    tables: HashMap<String, TableId>,
}

impl WarehouseFiles {
    pub fn new(rights: Rights, warehouse: &Store) -> Result<Self> {
        let tables = catalog::past_and_present_tables(&**rights.view())?
            .into_iter()
            .filter_map(|table| {
                Some((warehouse.path_of_uri(table_directory(&table.metadata_location)).ok()?, table.id))
            })
            .collect();
        Ok(Self { rights, tables })
    }

    /// A new table reads and deletes the files in its directory, and prevents the UNDROP of an earlier one.
    pub fn require_directory(&self, path: &str) -> Result<()> {
        let path = format!("{path}/");
        for (_, table) in
            self.tables.iter().filter(|(own, _)| own.starts_with(&path) || path.starts_with(*own))
        {
            let may = |privilege| self.rights.may(privilege, &Object::Table(*table));
            if !may(Privilege::Select)? || !may(Privilege::Drop)? {
                return Err(self.denied("the directory of a dropped table", "SELECT and DROP on that table"));
            }
        }
        Ok(())
    }

    pub fn require_readable<'a>(&self, paths: impl IntoIterator<Item = &'a String>) -> Result<()> {
        let needs: BTreeSet<_> = paths.into_iter().filter_map(|path| self.need_of(path)).collect();
        for (privilege, object) in needs {
            if !self.rights.may(privilege, &object)? {
                return Err(self.denied(
                    "the files of another table or of a stage",
                    "SELECT on that table, or READ on that stage",
                ));
            }
        }
        Ok(())
    }

    fn need_of(&self, path: &str) -> Option<(Privilege, Object)> {
        // A local warehouse ignores empty segments.
        let segments: Vec<&str> = path.split('/').filter(|segment| !matches!(*segment, "" | ".")).collect();
        let path = segments.join("/");
        let table = path.rmatch_indices('/').find_map(|(end, _)| self.tables.get(&path[..=end]));
        let administrators_only = Some((Privilege::Ownership, Object::Everything));
        match (table, &segments[..]) {
            _ if segments.contains(&"..") => administrators_only,
            (Some(table), _) => Some((Privilege::Select, Object::Table(*table))),
            (None, ["stages", stage, ..]) if let Ok(id) = stage.parse() => {
                Some((Privilege::Read, Object::Stage(StageId(id))))
            }
            (None, ["stages" | "_stevedore", ..]) => administrators_only,
            (None, _) => None,
        }
    }

    fn denied(&self, what: &str, needed: &str) -> Error {
        Error::denied(format!("{} may not register {what}", self.rights.shown()))
            .hint(format!("this requires {needed}; an administrator can also do it"))
    }
}
