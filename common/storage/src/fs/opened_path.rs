//! Finds out where an open file is.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The real path of a file that was opened as `opened_as`. `None` if it cannot be confirmed.
pub(super) fn find(file: &File, opened_as: &Path) -> Option<PathBuf> {
    ask_kernel(file).or_else(|| resolve_again(file, opened_as))
}

#[cfg(not(target_os = "macos"))]
fn ask_kernel(file: &File) -> Option<PathBuf> {
    use std::os::fd::AsRawFd as _;
    std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).ok()
}

#[cfg(target_os = "macos")]
fn ask_kernel(file: &File) -> Option<PathBuf> {
    use std::os::unix::ffi::OsStringExt as _;
    Some(std::ffi::OsString::from_vec(rustix::fs::getpath(file).ok()?.into_bytes()).into())
}

/// For systems without `/proc`. Weaker, because it takes two steps.
fn resolve_again(file: &File, path: &Path) -> Option<PathBuf> {
    let real = path.canonicalize().ok()?;
    let (opened, named) = (file.metadata().ok()?, real.symlink_metadata().ok()?);
    ((opened.dev(), opened.ino()) == (named.dev(), named.ino())).then_some(real)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_link_that_was_replaced_after_opening_does_not_hide_its_target() {
        let folder = tempfile::tempdir().unwrap();
        let [target, link] = ["target", "link"].map(|name| folder.path().canonicalize().unwrap().join(name));
        std::fs::write(&target, "").unwrap();
        std::os::unix::fs::symlink(&target, &link).unwrap();
        let file = File::open(&link).unwrap();
        assert_eq!(resolve_again(&file, &link).as_ref(), Some(&target));
        std::fs::remove_file(&link).unwrap();
        std::fs::write(&link, "").unwrap();
        assert_eq!(resolve_again(&file, &link), None);
        assert_eq!(find(&file, &link), Some(target));
    }
}
