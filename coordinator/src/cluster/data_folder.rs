//! The coordinator's data folder: creates it, and keeps its contents from other accounts and from stages.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use stevedore_storage::{Warehouse, protect_local_path};
use stevedore_types::storage_type::StorageType;
use stevedore_types::{Error, Result};

/// What the coordinator and a worker beside it keep there.
const OWN_FILES: [&str; 8] =
    ["raft", "audit", "sealing.key", "sealing.new", "unused-files", "backup.partial", "worker", "warehouse"];

/// Creates the folder, and hides the server's files in it from `fs://`.
pub(crate) fn prepare(folder: &Path) -> Result<()> {
    std::fs::create_dir_all(folder)
        .map_err(|e| Error::from(e).context(format!("data directory '{}'", folder.display())))?;
    OWN_FILES.iter().for_each(|name| protect_local_path(&folder.join(name)));
    Ok(())
}

/// Hides a local warehouse from `fs://`.
pub(crate) fn protect_warehouse(warehouse: &Warehouse) {
    let root = warehouse.store().root();
    if root.storage_type() == StorageType::Fs {
        protect_local_path(&Path::new("/").join(root.path()));
    }
}

/// Makes the Raft folder, which has the password hashes, accessible to its owner only. Some volumes have fixed modes.
pub(crate) fn restrict_state(folder: &Path) {
    let raft = folder.join("raft");
    if let Err(error) = std::fs::set_permissions(&raft, Permissions::from_mode(0o700)) {
        tracing::warn!(folder = %raft.display(), %error, "the state directory may be readable by other accounts");
    }
}
