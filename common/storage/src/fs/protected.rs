//! The server's own files, which `fs://` does not reach just because a folder above them is allowed.

use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};

/// Real paths. They belong to the process, whichever store is asked.
static PROTECTED: RwLock<Vec<PathBuf>> = RwLock::new(Vec::new());

/// Hides a file or folder, which need not exist yet, from the local stores of this process. A store still reaches it through an
/// allowed folder that is this path or lies within it.
pub fn protect_local_path(path: &Path) {
    let within_parent = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    let Some(real) = path.canonicalize().ok().or_else(within_parent) else { return };
    let mut protected = PROTECTED.write().unwrap_or_else(PoisonError::into_inner);
    if !protected.contains(&real) {
        protected.push(real);
    }
}

/// Whether an allowed folder gives access to a real path.
pub(super) fn reaches(root: &Path, real: &Path) -> bool {
    let is_between = |protected: &PathBuf| real.starts_with(protected) && !root.starts_with(protected);
    real.starts_with(root) && !PROTECTED.read().unwrap_or_else(PoisonError::into_inner).iter().any(is_between)
}

/// Whether a folder has a protected file directly in it.
pub(super) fn is_parent(folder: &Path) -> bool {
    PROTECTED.read().unwrap_or_else(PoisonError::into_inner).iter().any(|path| path.parent() == Some(folder))
}
