//! Converts the `StorageAccess` of a message to a [`StorageSpec`], with its secrets wrapped. The access policy is the
//! operator's, as sent by the coordinator.

use std::path::PathBuf;

use stevedore_proto::v1::StorageAccess;
use stevedore_storage::{StoragePolicy, StorageSpec};
use stevedore_types::Result;
use stevedore_types::secret::Secret;

/// Builds the spec of a store.
///
/// # Errors
/// Fails if the root is not a directory.
pub fn storage_spec(access: &StorageAccess) -> Result<StorageSpec> {
    let policy = StoragePolicy {
        allow_private_network: access.allow_private_network,
        allowed_fs_roots: access.allowed_fs_roots.iter().map(PathBuf::from).collect(),
        allow_ambient_credentials: access.allow_ambient_credentials,
    };
    let params = access.params.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
    let secrets =
        access.secrets.iter().map(|(key, value)| (key.clone(), Secret::new(value.clone()))).collect();
    StorageSpec::from_parts(&access.root, params, secrets, policy)
}
