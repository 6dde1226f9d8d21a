//! Asks the kernel where an open file is.

use std::fs::File;
use std::path::Path;

/// Whether the file's real path passes `check`. True where `/proc` is not mounted.
#[cfg(target_os = "linux")]
pub(super) fn passes(file: &File, check: impl FnOnce(&Path) -> bool) -> bool {
    use std::os::fd::AsRawFd as _;
    std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).ok().is_none_or(|path| check(&path))
}

/// Whether the file's real path is known and passes `check`.
#[cfg(target_os = "macos")]
pub(super) fn passes(file: &File, check: impl FnOnce(&Path) -> bool) -> bool {
    use std::os::unix::ffi::OsStrExt as _;
    rustix::fs::getpath(file).is_ok_and(|path| check(Path::new(std::ffi::OsStr::from_bytes(path.as_bytes()))))
}
