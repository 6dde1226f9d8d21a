//! Finds out where an open file is.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The real path of a file that was opened as `opened_as`. `None` if it cannot be confirmed.
pub(super) fn find(file: &File, opened_as: &Path) -> Option<PathBuf> {
    ask_kernel(file).or_else(|| resolve_again(file, opened_as))
}

/// Like [`Path::canonicalize`], which makes one system call for each directory.
pub(super) fn canonicalize(path: &Path) -> std::io::Result<PathBuf> {
    #[cfg(target_os = "linux")]
    {
        use rustix::fs::{Mode, OFlags, open};
        // Does not open the file itself, which may be a device or a pipe.
        let handle = File::from(open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?);
        // The kernel marks the path of a file that was replaced in the meantime.
        let is_current = |real: &PathBuf| !real.as_os_str().as_encoded_bytes().ends_with(b" (deleted)");
        if let Some(real) = ask_kernel(&handle).filter(|real| real.is_absolute() && is_current(real)) {
            return Ok(real);
        }
    }
    path.canonicalize()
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
    fn paths_resolve_as_in_the_standard_library() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        std::fs::create_dir(root.join("in")).unwrap();
        std::fs::write(root.join("in/a (deleted)"), "").unwrap();
        std::fs::write(root.join("target"), "").unwrap();
        for (link, target) in [("in/out", "../target"), ("up", ".."), ("loop", "loop"), ("broken", "none")] {
            std::os::unix::fs::symlink(target, root.join(link)).unwrap();
        }
        for name in ["in", "in/", "in/out", "in/a (deleted)", "up", "loop", "broken", "target/below"] {
            let path = root.join(name);
            let expected = path.canonicalize().map_err(|error| error.kind());
            assert_eq!(canonicalize(&path).map_err(|error| error.kind()), expected, "{name}");
        }
    }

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
