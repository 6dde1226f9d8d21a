//! The local file of `--rejects`. Loads only append to it, because a later run cannot reproduce the rows of an earlier one.
//!
//! These functions block.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use stevedore_types::error::ResultExt;
use stevedore_types::rejects::COLUMNS;
use stevedore_types::{Error, Result};

use super::remedies::client_text;
use super::sources::Sources;

fn header() -> String {
    COLUMNS.map(|(name, _)| name).join(",") + "\n"
}

/// Fails if rejected rows cannot be appended to the path. Changes nothing.
pub(super) fn check(path: &Path, sources: &Sources) -> Result<()> {
    let checked = match path.metadata() {
        Ok(metadata) if metadata.is_file() || metadata.is_dir() => check_existing(path, sources),
        // A pipe or device.
        Ok(_) => Ok(()),
        Err(_) if path.to_string_lossy().ends_with('/') => Err(Error::invalid("expected the name of a file")),
        Err(_) => {
            let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
            tempfile::tempfile_in(folder.unwrap_or(Path::new("."))).map(drop).map_err(Error::from)
        }
    };
    checked.context(|| client_text!("`--rejects` {}", path.display()))
}

fn check_existing(path: &Path, sources: &Sources) -> Result<()> {
    let (header, mut start) = (header(), Vec::new());
    File::options().read(true).append(true).open(path)?.take(header.len() as u64).read_to_end(&mut start)?;
    if !start.is_empty() && start != header.as_bytes() {
        return Err(Error::invalid("the file exists, and does not have the header of rejected rows")
            .hint("name another file, or remove this one"));
    }
    let Sources::Local(local) = sources else { return Ok(()) };
    let path = path.canonicalize()?;
    if local.files()?.iter().any(|file| file.path.canonicalize().is_ok_and(|source| source == path)) {
        return Err(Error::invalid("the file is among those to load").hint("move it to another directory"));
    }
    Ok(())
}

/// Appends the contents of `csv`, without its header if the file has one.
pub(super) fn append(path: &Path, mut csv: File) -> Result<()> {
    let mut file = File::options().create(true).append(true).open(path)?;
    // Keeps concurrent loads apart, on file systems that support locks.
    let _ = file.lock();
    let length = file.metadata()?.len();
    csv.seek(SeekFrom::Start(if length == 0 { 0 } else { header().len() as u64 }))?;
    io::copy(&mut csv, &mut file).inspect_err(|_| drop(file.set_len(length)))?;
    Ok(())
}
