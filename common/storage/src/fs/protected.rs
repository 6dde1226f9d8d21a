//! Protects the server's own files: allowing a parent directory does not make them accessible through `fs://`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};

/// Canonical paths, shared by all stores in the process.
static PROTECTED: RwLock<BTreeSet<PathBuf>> = RwLock::new(BTreeSet::new());

/// Hides a file or directory, which need not exist yet, from the local stores of this process. It remains accessible through an
/// allowed directory that is this path or is inside it.
pub fn protect_local_path(path: &Path) {
    let within_parent = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    let Some(real) = path.canonicalize().ok().or_else(within_parent) else { return };
    PROTECTED.write().unwrap_or_else(PoisonError::into_inner).insert(real);
}

/// Whether the allowed directory `root` grants access to the canonical path `real`.
pub(super) fn reaches(root: &Path, real: &Path) -> bool {
    let protected = PROTECTED.read().unwrap_or_else(PoisonError::into_inner);
    let mut between = real.ancestors().take_while(|path| *path != root);
    real.starts_with(root) && !between.any(|path| protected.contains(path))
}

/// Whether a directory directly contains a protected file.
pub(super) fn is_parent(folder: &Path) -> bool {
    PROTECTED.read().unwrap_or_else(PoisonError::into_inner).iter().any(|path| path.parent() == Some(folder))
}
