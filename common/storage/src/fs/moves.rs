//! Moves a local file without replacing another one, also to another file system. All functions block.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, Read, Result};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use sha2::{Digest, Sha256};

use crate::list::UNFINISHED;

/// FAT keeps modification times in steps of two seconds.
const TIME_PRECISION_SECONDS: i64 = 2;

/// Renames a file, unless `to` exists.
pub(super) fn rename_new(from: &Path, to: &Path) -> Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        Ok(()) => Ok(()),
        Err(_) if to.symlink_metadata().is_ok() => Err(ErrorKind::AlreadyExists.into()),
        // NFS does not support the flag.
        Err(_) => std::fs::rename(from, to),
    }
}

/// # Errors
/// [`ErrorKind::AlreadyExists`] if all paths are taken.
pub(super) fn move_to_first_free(file: &Path, paths: &[PathBuf]) -> Result<()> {
    for to in paths {
        match move_new(file, to) {
            Err(e) if e.kind() == ErrorKind::AlreadyExists => {}
            moved => return moved,
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}

fn move_new(file: &Path, to: &Path) -> Result<()> {
    if to.symlink_metadata().is_ok() {
        if !is_earlier_copy(to, file)? {
            return Err(ErrorKind::AlreadyExists.into());
        }
    } else if file.is_symlink() {
        // A relative link would break, and its target may change.
        copy_new(file, to)?;
    } else {
        match rename_new(file, to) {
            Err(e) if e.kind() == ErrorKind::CrossesDevices => copy_new(file, to)?,
            renamed => return renamed,
        }
    }
    if let Some(directory) = to.parent() {
        File::open(directory)?.sync_all()?;
    }
    std::fs::remove_file(file)
}

/// The copy appears only when it is complete. The next attempt removes one that a crash has left unfinished.
fn copy_new(file: &Path, to: &Path) -> Result<()> {
    let digest = Sha256::digest(to.as_os_str().as_encoded_bytes());
    let unfinished = to.with_file_name(format!("{UNFINISHED}copy-{}", hex::encode(&digest[..16])));
    let _ = std::fs::remove_file(&unfinished);
    let copied = write_copy(file, &unfinished).and_then(|()| rename_new(&unfinished, to));
    if copied.is_err() {
        let _ = std::fs::remove_file(&unfinished);
    }
    copied
}

fn write_copy(file: &Path, to: &Path) -> Result<()> {
    let mut source = File::open(file)?;
    let before = source.metadata()?;
    let mut copy = File::create_new(to)?;
    // Mounted buckets support neither permissions nor times.
    let _ = copy.set_permissions(std::fs::Permissions::from_mode(before.mode() & 0o777));
    let size = std::io::copy(&mut source, &mut copy)?;
    if size != before.len() || source.metadata()?.modified()? != before.modified()? {
        return Err(std::io::Error::other("the file changed while it was copied"));
    }
    let _ = copy.set_modified(before.modified()?);
    copy.sync_all()
}

/// A file that is older than the original is an earlier delivery, even if it has the same content.
fn is_earlier_copy(existing: &Path, original: &Path) -> Result<bool> {
    let copy = existing.symlink_metadata()?;
    let meta = original.metadata()?;
    let is_same_file = (copy.dev(), copy.ino()) == (meta.dev(), meta.ino());
    let is_older = copy.mtime() + TIME_PRECISION_SECONDS < meta.mtime();
    if !copy.is_file() || is_same_file || is_older || copy.len() != meta.len() {
        return Ok(false);
    }
    has_same_bytes(File::open(existing)?, File::open(original)?)
}

/// The two have the same size.
fn has_same_bytes(a: File, mut b: File) -> Result<bool> {
    let mut a = BufReader::with_capacity(1 << 18, a);
    let mut of_b = Vec::new();
    loop {
        let of_a = a.fill_buf()?;
        of_b.resize(of_a.len(), 0);
        b.read_exact(&mut of_b)?;
        if of_a != of_b {
            return Ok(false);
        }
        if of_b.is_empty() {
            return Ok(true);
        }
        a.consume(of_b.len());
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_link_is_replaced_by_one_copy_of_its_target() {
        for (existing, expected) in [(None, "first"), (Some("1"), "first"), (Some("2"), "second")] {
            let directory = tempfile::tempdir().unwrap();
            let [target, link, first, second] =
                ["target", "link", "first", "second"].map(|name| directory.path().join(name));
            std::fs::write(&target, "1").unwrap();
            std::os::unix::fs::symlink("target", &link).unwrap();
            if let Some(content) = existing {
                std::fs::write(&first, content).unwrap();
            }
            move_to_first_free(&link, &[first, second.clone()]).unwrap();
            let moved = directory.path().join(expected);
            assert_eq!(std::fs::read_to_string(&moved).unwrap(), "1");
            assert!(target.exists() && !link.is_symlink() && !moved.is_symlink());
            assert_eq!(second.exists(), expected == "second");
        }
    }
}
