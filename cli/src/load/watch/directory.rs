//! Scans a watched directory. It is polled, because network file systems send no change notifications.
//!
//! These functions block.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use stevedore_types::location::is_temporary;
use stevedore_types::{Error, ErrorKind, Result};

use super::Watch;
use crate::load::manifest;
use crate::load::selection::{Exclusions, is_lock_file};
use crate::local_files::{LocalFile, about, exclusion, find_where, selector_of};
use crate::source::FileSource;

#[derive(Debug, Clone)]
pub(super) struct Directory {
    pub(super) source: FileSource,
    path: PathBuf,
    marker_file: Option<String>,
    /// What the command itself writes, relative to `path`.
    outputs: Vec<PathBuf>,
    exclusions: Exclusions,
}

#[derive(Debug, Default)]
pub(super) struct Scan {
    /// The files that load together or not at all: those below one marker file, or else each by itself.
    pub(super) deliveries: Vec<Vec<LocalFile>>,
    /// Why other files are not being loaded.
    pub(super) notes: Vec<String>,
}

impl Directory {
    /// # Errors
    /// Unless the arguments are one existing local directory, or a glob in one.
    pub(super) fn open(arguments: &[String], watch: &Watch, exclusions: Exclusions) -> Result<Self> {
        let not_a_directory = || {
            Error::invalid("--watch needs one directory or one glob")
                .hint("quote a glob, so that the shell does not expand it: 'incoming/*.csv'")
        };
        let source = match arguments {
            [argument] if argument != "-" => FileSource::parse(argument, &std::env::current_dir()?)?,
            _ => return Err(not_a_directory()),
        };
        let is_stage = |path: &PathBuf| {
            let named =
                if source.pattern.as_deref() == Some("") { path.join(&source.path) } else { path.clone() };
            arguments[0].starts_with('@') && !named.exists()
        };
        let Some(path) = source.local.clone().filter(|path| !is_stage(path)) else {
            return Err(Error::invalid("--watch needs a local directory")
                .hint("CREATE PIPE loads from a bucket continuously"));
        };
        if source.pattern.as_deref() == Some("") {
            let file = path.join(&source.path);
            return Err(file.metadata().map_or_else(about(&file), |_| not_a_directory()));
        }
        let real = path.canonicalize().map_err(about(&path))?;
        let below = |output: &PathBuf| Some(resolved(output)?.strip_prefix(&real).ok()?.to_owned());
        let outputs: Vec<PathBuf> = watch.outputs.iter().filter_map(below).collect();
        if outputs.contains(&PathBuf::new()) {
            return Err(Error::invalid("--watch cannot load from the directory that the command writes to"));
        }
        Ok(Self { source, path, marker_file: watch.marker_file.clone(), outputs, exclusions })
    }

    /// Finds the files that may be loaded once they have settled.
    ///
    /// # Errors
    /// If the directory is missing, or contains a table of Delta Lake, Hudi or Iceberg.
    pub(super) fn scan(&self) -> Result<Scan> {
        self.path.read_dir().map_err(about(&self.path))?;
        let (mut notes, selector) = (Vec::new(), selector_of(&self.source)?.continuous());
        let is_wanted = |below: &str| {
            let is_output = self.outputs.iter().any(|output| output == Path::new(below));
            // A local directory can be renamed when it is complete.
            let is_unfinished = is_temporary(below) && self.path.join(below).is_dir();
            Ok(!is_output
                && !is_unfinished
                && !is_lock_file(below)
                && exclusion(&self.source, &selector, below)?.is_none())
        };
        let mut files = find_where(&self.source, usize::MAX, is_wanted, |error| {
            notes.extend((error.kind() != ErrorKind::NotFound).then(|| format!("skipping {error}")));
            Ok(())
        })?;
        files.retain(|file| file.size > 0 && !self.exclusions.matches(&file.path.to_string_lossy()));
        let manifests = files.extract_if(.., |file| manifest::read_local(file).is_some());
        notes.extend(
            manifests.map(|file| format!("skipping the Redshift manifest '{}'", self.name_of(&file))),
        );
        let Some(marker) = &self.marker_file else {
            return Ok(Scan { deliveries: files.into_iter().map(|file| vec![file]).collect(), notes });
        };
        let mut marked_directories: HashMap<PathBuf, Option<PathBuf>> = HashMap::new();
        let mut deliveries: BTreeMap<PathBuf, Vec<LocalFile>> = BTreeMap::new();
        for file in files.into_iter().filter(|file| !file.path.ends_with(marker)) {
            let Some(parent) = file.path.parent() else { continue };
            let marked = marked_directories.entry(parent.to_owned()).or_insert_with(|| {
                let mut above = parent.ancestors().take_while(|above| above.starts_with(&self.path));
                above.find(|above| above.join(marker).is_file()).map(ToOwned::to_owned)
            });
            if let Some(directory) = marked {
                deliveries.entry(directory.clone()).or_default().push(file);
            }
        }
        let unmarked = marked_directories.into_iter().filter(|(_, marked)| marked.is_none());
        notes.extend(unmarked.map(|(path, _)| format!("waiting for '{marker}' in '{}'", path.display())));
        Ok(Scan { deliveries: deliveries.into_values().collect(), notes })
    }

    /// The name of a file in messages.
    pub(super) fn name_of<'a>(&self, file: &'a LocalFile) -> std::path::Display<'a> {
        file.path.strip_prefix(&self.path).unwrap_or(&file.path).display()
    }
}

/// The absolute path without symbolic links. Its last component need not exist yet.
fn resolved(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    path.canonicalize().ok().or_else(|| Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?)))
}
