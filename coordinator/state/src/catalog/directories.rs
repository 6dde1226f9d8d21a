//! Gives each new database a directory of its own. Feature level 3.
//!
//! A directory is named after its database, but different names can have the same path, and a name can be used again. Only the first
//! database gets the plain directory; later ones add their id. Databases from before level 3 all keep the plain one.

use stevedore_types::Result;
use stevedore_types::ids::DatabaseId;

use super::Database;
use crate::view::ReadView;
use crate::write_set::WriteSet;
use crate::{catalog, keys};

/// The directories of the warehouse that hold the cluster's own files and internal stages.
pub const RESERVED_DIRECTORIES: [&str; 2] = ["_stevedore/", "stages/"];

/// Equal for names that have the same directory, even on a file system that ignores case.
fn folded(name: &str) -> String {
    let fold = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c.to_ascii_lowercase() } else { '_' };
    name.chars().take(64).map(fold).collect()
}

/// What follows the name in the directory of a database. No plain directory contains a dot.
pub fn suffix(view: &dyn ReadView, database: &Database) -> Result<String> {
    let last: Option<u64> = keys::read(view, &keys::plain_directory(&folded(&database.name)))?;
    let DatabaseId(id) = database.id;
    Ok(if last.is_some_and(|last| last < id) { format!(".{id}") } else { String::new() })
}

/// Decides the directory of a database that is about to be created.
pub(super) fn assign(writes: &mut WriteSet<'_>, name: &str, id: DatabaseId) -> Result<()> {
    let is_reserved = RESERVED_DIRECTORIES.contains(&format!("{}/", folded(name)).as_str());
    close(writes, name, if is_reserved { 0 } else { id.0 })
}

/// Keeps later databases out of the directory of one that is about to be dropped.
pub(super) fn retire(writes: &mut WriteSet<'_>, database: &Database) -> Result<()> {
    close(writes, &database.name, database.id.0)
}

/// Records the last database that has the plain directory of a name: an existing one, or else `first_user`.
fn close(writes: &mut WriteSet<'_>, name: &str, first_user: u64) -> Result<()> {
    let name = folded(name);
    let key = keys::plain_directory(&name);
    if writes.level()? < 3 || writes.read::<u64>(&key)?.is_some() {
        return Ok(());
    }
    let users = catalog::databases(writes.view())?.into_iter().filter(|other| folded(&other.name) == name);
    writes.put(key, &users.map(|database| database.id.0).max().unwrap_or(first_user))
}
