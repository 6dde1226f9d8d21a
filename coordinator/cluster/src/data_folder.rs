//! Creates the coordinator's data directory, and protects its contents from other accounts and from stages.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use stevedore_storage::{Warehouse, protect_credential_files, protect_local_path};
use stevedore_types::local_file::create_private_directory;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

/// The files that the coordinator, a co-located worker and the Python module store there.
const OWN_FILES: [&str; 15] = [
    "raft",
    "audit",
    "sealing.key",
    "unused-files",
    "backup.partial",
    "worker",
    "warehouse",
    "warehouse-root",
    "warehouse-url",
    "warehouse-origin",
    "last-start",
    "founding",
    "first-user-owed",
    "server.address",
    "server.log",
];
/// Begins the name under which a removed coordinator keeps its former state.
pub(crate) const REMOVED_STATE_PREFIX: &str = "raft-of-removed-";

/// Creates the directory, and hides the server's files in it and the machine's credentials from `fs://`.
pub fn prepare(folder: &Path) -> Result<()> {
    let in_folder =
        |e: std::io::Error| Error::from(e).context(format!("data directory '{}'", folder.display()));
    create_private_directory(folder).map_err(in_folder)?;
    OWN_FILES.iter().for_each(|name| protect_local_path(&folder.join(name)));
    for entry in std::fs::read_dir(folder).map_err(in_folder)? {
        let entry = entry.map_err(in_folder)?;
        if entry.file_name().to_string_lossy().starts_with(REMOVED_STATE_PREFIX) {
            protect_local_path(&entry.path());
        }
    }
    protect_credential_files();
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
