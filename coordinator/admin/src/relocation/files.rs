//! Rewrites the files of a moved warehouse that contain locations. Everything here blocks.

use std::collections::{BTreeSet, HashMap};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use stevedore_iceberg::relocation::{self, Relocation};
use stevedore_jobs::maintenance::descriptions;
use stevedore_storage::canonical_uri;
use stevedore_types::{Error, Result, local_file};

use super::position_deletes;

pub(super) struct Files {
    root: String,
    /// The current root and the former ones, as absolute paths that end with a slash.
    roots: BTreeSet<String>,
    /// The sizes of the table's rewritten delete files. Many manifests list the same file.
    delete_sizes: HashMap<String, Option<i64>>,
    /// Why a delete file could not be read or written.
    failure: Option<Error>,
}

impl Files {
    pub(super) fn new(root: String, roots: BTreeSet<String>) -> Self {
        Self { root, roots, delete_sizes: HashMap::new(), failure: None }
    }

    pub(super) fn root(&self) -> &str {
        &self.root
    }

    pub(super) fn rewrite(mut self, metadata_folders: &BTreeSet<PathBuf>, journal: &Path) -> Result<()> {
        for folder in metadata_folders {
            self.rewrite_table(folder)?;
        }
        for path in list(&Path::new(&self.root).join(descriptions::FOLDER), &[".json"])? {
            edit(&path, |bytes| relocation::json(&bytes, &self))?;
        }
        edit(journal, |bytes| {
            let lines = bytes
                .split(|byte| *byte == b'\n')
                .map(|line| relocation::json(line, &self).ok().flatten().unwrap_or_else(|| line.to_owned()));
            Ok::<_, Error>(Some(lines.collect::<Vec<_>>().join(&b'\n')))
        })
    }

    /// Each kind of file records the sizes of the kind before it.
    fn rewrite_table(&mut self, folder: &Path) -> Result<()> {
        self.delete_sizes.clear();
        let avro_files = list(folder, &[".avro"])?;
        for path in &avro_files {
            edit(path, |bytes| relocation::manifest(&bytes, self))?;
            self.failure.take().map_or(Ok(()), Err)?;
        }
        for path in &avro_files {
            edit(path, |bytes| relocation::manifest_list(&bytes, self))?;
        }
        for path in list(folder, &[".json", ".json.gz"])? {
            edit(&path, |bytes| relocation::json(&bytes, self))?;
        }
        Ok(())
    }

    fn relocate_deletes(&self, bytes: Vec<u8>) -> Result<Option<Vec<u8>>, Box<dyn std::error::Error>> {
        if bytes.starts_with(relocation::PUFFIN_MAGIC) {
            return Ok(relocation::puffin(&bytes, self)?);
        }
        Ok(position_deletes::relocate(bytes.into(), self)?)
    }

    /// `None` for a location outside the warehouse.
    fn path(&self, location: &str) -> Option<PathBuf> {
        let location = canonical_uri(location);
        let path = location.strip_prefix("file://")?;
        (path.starts_with(&self.root) && !path.contains("/../")).then(|| path.into())
    }
}

impl Relocation for Files {
    fn moved(&self, location: &str) -> Option<String> {
        let location = canonical_uri(location);
        let path = location.strip_prefix("file://")?;
        // One root may be inside another, and the longer one sorts later.
        let former =
            self.roots.iter().rfind(|root| path.starts_with(*root)).filter(|root| **root != self.root)?;
        Some(format!("file://{}{}", self.root, &path[former.len()..]))
    }

    fn rewrite_deletes(&mut self, location: &str) -> Option<i64> {
        if !self.delete_sizes.contains_key(location) {
            let rewritten = edit(&self.path(location)?, |bytes| self.relocate_deletes(bytes));
            self.failure = self.failure.take().or(rewritten.err());
            self.delete_sizes.insert(location.to_owned(), self.size(location));
        }
        self.delete_sizes[location]
    }

    fn size(&self, location: &str) -> Option<i64> {
        self.path(location)?.metadata().ok()?.len().try_into().ok()
    }
}

/// The files of a directory that have one of the suffixes.
fn list(folder: &Path, suffixes: &[&str]) -> Result<Vec<PathBuf>> {
    let listed =
        std::fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = match listed {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|error| in_file(error, folder))?,
    };
    paths.retain(|path| suffixes.iter().any(|suffix| path.to_string_lossy().ends_with(suffix)));
    Ok(paths)
}

/// Replaces a file with what `change` returns. A missing or corrupt file is left to its readers, of which there may be none.
fn edit<E: std::fmt::Display>(
    path: &Path,
    change: impl FnOnce(Vec<u8>) -> Result<Option<Vec<u8>>, E>,
) -> Result<()> {
    let bytes = match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        read => read.map_err(|error| in_file(error, path))?,
    };
    match change(bytes) {
        Ok(Some(bytes)) => {
            // This comes first, because a start that follows an interruption finds nothing left to change in the file.
            delete_checksums(path)?;
            local_file::write(path, &bytes)?;
        }
        Ok(None) => {}
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "the file is corrupt, and keeps its former locations")
        }
    }
    Ok(())
}

/// Hadoop, and so Spark, writes `.NAME.crc` beside a local file, and refuses to read a file that no longer matches it.
fn delete_checksums(path: &Path) -> Result<()> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let checksums = path.with_file_name(format!(".{name}.crc"));
    match std::fs::remove_file(&checksums) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(in_file(error, &checksums)),
        _ => Ok(()),
    }
}

fn in_file(error: std::io::Error, path: &Path) -> Error {
    Error::from(error).context(format!("file '{}'", path.display()))
}
