//! Writes local files. A file gets its name only when all its bytes are on the disk, so a failure leaves the earlier one as it was.
//!
//! Everything here blocks.

use std::fs::File;
use std::io::{self, BufWriter, IntoInnerError, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use atomic_write_file::unix::OpenOptionsExt as _;
use atomic_write_file::{AtomicWriteFile, OpenOptions};

use crate::Result;
use crate::error::ResultExt;

/// Dropping it without [`NewFile::finish`] discards what was written.
#[derive(Debug)]
pub struct NewFile {
    target: Target,
    path: PathBuf,
}

#[derive(Debug)]
enum Target {
    Regular(BufWriter<AtomicWriteFile>),
    /// A pipe or device, which is written directly.
    Special(File),
}

impl NewFile {
    /// It keeps the permissions of a file that it replaces, and a symbolic link to that file stays one.
    pub fn create(path: &Path) -> Result<Self> {
        Self::open(path, &OpenOptions::new())
    }

    /// Only its owner can read it.
    pub fn create_private(path: &Path) -> Result<Self> {
        Self::open(path, OpenOptions::new().preserve_mode(false).mode(0o600))
    }

    fn open(path: &Path, options: &OpenOptions) -> Result<Self> {
        let path = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let target = match std::fs::metadata(&path) {
            Ok(metadata) if !metadata.is_file() => {
                File::options().write(true).open(&path).map(Target::Special)
            }
            _ => options.open(&path).map(BufWriter::new).map(Target::Regular),
        };
        Ok(Self { target: target.context(|| writing(&path))?, path })
    }

    /// Locks the file before it has its name. The lock lasts while the returned handle is open.
    pub fn lock(&self) -> Result<File> {
        let file = match &self.target {
            Target::Regular(file) => file.get_ref().as_file(),
            Target::Special(file) => file,
        };
        file.lock().and_then(|()| file.try_clone()).context(|| writing(&self.path))
    }

    pub fn finish(self) -> Result<()> {
        let Target::Regular(file) = self.target else { return Ok(()) };
        let file = file.into_inner().map_err(IntoInnerError::into_error);
        file.and_then(AtomicWriteFile::commit).context(|| writing(&self.path))
    }

    /// Writes the rest of the file, and finishes it.
    pub fn finish_with(mut self, bytes: impl AsRef<[u8]>) -> Result<()> {
        self.write_all(bytes.as_ref()).context(|| writing(&self.path))?;
        self.finish()
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.target {
            Target::Regular(file) => file.write(bytes),
            Target::Special(file) => file.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.target {
            Target::Regular(file) => file.flush(),
            Target::Special(file) => file.flush(),
        }
    }
}

pub fn write(path: &Path, bytes: impl AsRef<[u8]>) -> Result<()> {
    NewFile::create(path)?.finish_with(bytes)
}

/// The file that a [`NewFile`] becomes, if `path` is the name that it has while it is written.
pub fn finished_path(path: &Path) -> Option<PathBuf> {
    let (name, _random) = path.file_name()?.to_str()?.strip_prefix('.')?.rsplit_once('.')?;
    Some(path.with_file_name(name))
}

/// Creates a directory that only its owner can enter, and its missing parents. One that has files keeps its mode.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    // An empty directory with the usual mode was just made for this purpose. Some volumes have fixed modes.
    if std::fs::metadata(path)?.permissions().mode() & 0o007 == 0o005
        && std::fs::read_dir(path)?.next().is_none()
    {
        let _ = std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o700));
    }
    Ok(())
}

fn writing(path: &Path) -> String {
    format!("writing '{}'", path.display())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_file_is_replaced_when_the_new_one_is_complete() {
        let folder = tempfile::tempdir().unwrap();
        let (path, link) = (folder.path().join("rows.csv"), folder.path().join("link"));
        NewFile::create_private(&path).unwrap().finish_with("old").unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();
        let mut failed = NewFile::create(&path).unwrap();
        failed.write_all(b"half").and_then(|()| failed.flush()).unwrap();
        drop(failed);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "old");
        write(&link, "new").unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 2);
    }

    #[test]
    fn a_device_stays_one() {
        write(Path::new("/dev/null"), "gone").unwrap();
        assert!(!std::fs::metadata("/dev/null").unwrap().is_file());
    }
}
