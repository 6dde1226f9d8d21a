//! Creates the coordinator's data directory, and protects its contents from other accounts and from stages.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use stevedore_storage::{Warehouse, protect_local_path};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

/// The files that the coordinator and a co-located worker store there.
const OWN_FILES: [&str; 9] = [
    "raft",
    "audit",
    "sealing.key",
    "sealing.new",
    "unused-files",
    "backup.partial",
    "worker",
    "warehouse",
    "warehouse-root",
];

/// Creates the directory, and hides the server's files in it from `fs://`.
pub fn prepare(folder: &Path) -> Result<()> {
    std::fs::create_dir_all(folder)
        .map_err(|e| Error::from(e).context(format!("data directory '{}'", folder.display())))?;
    OWN_FILES.iter().for_each(|name| protect_local_path(&folder.join(name)));
    Ok(())
}

/// Hides a local warehouse from `fs://`.
pub fn protect_warehouse(warehouse: &Warehouse) {
    let root = warehouse.store().root();
    if root.kind() == StoreKind::Fs {
        protect_local_path(&Path::new("/").join(root.path()));
    }
}

/// Makes the Raft directory, which contains the password hashes, accessible only to its owner. Some volumes have fixed modes.
pub fn restrict_state(folder: &Path) {
    let raft = folder.join("raft");
    if let Err(error) = std::fs::set_permissions(&raft, Permissions::from_mode(0o700)) {
        tracing::warn!(folder = %raft.display(), %error, "the state directory may be readable by other accounts");
    }
}
