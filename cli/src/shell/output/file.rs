//! A file that results are written to.

use std::fs::{File, Permissions};
use std::io::{BufWriter, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use stevedore_types::{Error, Result};
use tempfile::NamedTempFile;

/// Permissions of a new file, before the umask is applied.
const MODE: u32 = 0o666;

/// A file that replaces any existing one only when it is complete.
#[derive(Debug)]
pub struct OutputFile {
    target: OutputTarget,
    path: PathBuf,
}

#[derive(Debug)]
enum OutputTarget {
    /// A temporary file next to the one that it will replace.
    New(BufWriter<NamedTempFile>),
    /// A pipe or device, which is written directly.
    Special(File),
}

impl OutputFile {
    /// Opens the output. An existing file is unchanged until [`OutputFile::finish`].
    ///
    /// # Errors
    /// I/O errors, with the path.
    pub fn create(path: &Path) -> Result<Self> {
        let path = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let about = |error: std::io::Error| Error::from(error).context(format!("file '{}'", path.display()));
        let is_special = std::fs::metadata(&path).is_ok_and(|metadata| !metadata.is_file());
        let target = if is_special {
            OutputTarget::Special(File::options().write(true).open(&path).map_err(about)?)
        } else {
            let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
            let permissions = match std::fs::metadata(&path) {
                Ok(metadata) => metadata.permissions(),
                Err(_) => Permissions::from_mode(MODE),
            };
            let file = tempfile::Builder::new()
                .permissions(permissions)
                .tempfile_in(folder.unwrap_or(Path::new(".")))
                .map_err(about)?;
            OutputTarget::New(BufWriter::new(file))
        };
        Ok(Self { target, path })
    }

    /// Moves the file to its final path.
    ///
    /// # Errors
    /// I/O errors, with the path.
    pub fn finish(self) -> Result<()> {
        let OutputTarget::New(file) = self.target else { return Ok(()) };
        let placed = file
            .into_inner()
            .map_err(std::io::IntoInnerError::into_error)
            .and_then(|file| file.persist(&self.path).map_err(|error| error.error));
        placed
            .map(drop)
            .map_err(|error| Error::from(error).context(format!("file '{}'", self.path.display())))
    }
}

impl Write for OutputFile {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        match &mut self.target {
            OutputTarget::New(file) => file.write(bytes),
            OutputTarget::Special(file) => file.write(bytes),
        }
    }

    fn flush(&mut self) -> std::io::Result<()> {
        match &mut self.target {
            OutputTarget::New(file) => file.flush(),
            OutputTarget::Special(file) => file.flush(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_file_is_replaced_when_the_new_one_is_complete() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rows.csv");
        std::fs::write(&path, "old").unwrap();
        let mut failed = OutputFile::create(&path).unwrap();
        failed.write_all(b"half").unwrap();
        drop(failed);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "old");
        let mut file = OutputFile::create(&path).unwrap();
        file.write_all(b"new").unwrap();
        file.finish().unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_device_stays_one() {
        let mut null = OutputFile::create(Path::new("/dev/null")).unwrap();
        null.write_all(b"gone").unwrap();
        null.finish().unwrap();
        assert!(!std::fs::metadata("/dev/null").unwrap().is_file());
    }
}
