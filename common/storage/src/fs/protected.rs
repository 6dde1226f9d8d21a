//! Protects the server's own files: allowing a parent directory does not make them accessible through `fs://`.

use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};

/// Canonical paths, shared by all stores in the process.
static PROTECTED: RwLock<Vec<PathBuf>> = RwLock::new(Vec::new());

/// Hides a file or directory, which need not exist yet, from the local stores of this process. It remains accessible through an
/// allowed directory that is this path or is inside it.
pub fn protect_local_path(path: &Path) {
    let within_parent = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    let Some(real) = path.canonicalize().ok().or_else(within_parent) else { return };
    let mut protected = PROTECTED.write().unwrap_or_else(PoisonError::into_inner);
    if !protected.contains(&real) {
        protected.push(real);
    }
}

/// Whether the allowed directory `root` grants access to the canonical path `real`.
pub(super) fn reaches(root: &Path, real: &Path) -> bool {
    let is_between = |protected: &PathBuf| real.starts_with(protected) && !root.starts_with(protected);
    real.starts_with(root) && !PROTECTED.read().unwrap_or_else(PoisonError::into_inner).iter().any(is_between)
}

/// Whether a directory directly contains a protected file.
pub(super) fn is_parent(folder: &Path) -> bool {
    PROTECTED.read().unwrap_or_else(PoisonError::into_inner).iter().any(|path| path.parent() == Some(folder))
}
