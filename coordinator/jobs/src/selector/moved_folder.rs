//! Refuses files that continue a feed in a directory that sorts before the loaded one.
//!
//! A keyed table without SEQUENCE BY orders changes by path, so it would ignore them for good. A backfill from such a directory
//! must lose in just that way, and a second feed may have other keys. Only names, times and the order of loads tell them apart.

use stevedore_state::jobs::JobFile;
use stevedore_state::ledger::{FileLoad, LoadedBy, StoreLedger};
use stevedore_state::view::ReadView;
use stevedore_tables::file_versions::display_name;
use stevedore_types::uploaded_file::split_upload_path;
use stevedore_types::{Error, Result};

const PAGE: usize = 1_000;

/// A file that was read in place, and whose rows are in the table.
struct LoadedFile {
    path: String,
    /// What its name is relative to.
    folder: String,
    by: LoadedBy,
}

impl LoadedFile {
    fn read(view: &dyn ReadView, ledger: &StoreLedger, path: &str) -> Result<Option<Self>> {
        if split_upload_path(path).is_some() {
            return Ok(None);
        }
        for FileLoad { by, .. } in ledger.loads(view, path)?.into_iter().filter(FileLoad::is_live) {
            if let Some(details) = ledger.table().details(view, by.job)? {
                return Ok(Some(Self { path: path.to_owned(), folder: details.naming.folder, by }));
            }
        }
        Ok(None)
    }

    fn name(&self) -> &str {
        self.path.strip_prefix(&self.folder).unwrap_or(&self.path)
    }
}

/// The end of a feed that may have moved to the folder of a load.
pub(super) struct FormerFeed {
    last: LoadedFile,
}

impl FormerFeed {
    /// Returns `None` if no loaded file sorts after the folder, or if the folder has a feed of its own.
    pub(super) fn find(view: &dyn ReadView, ledger: &StoreLedger, folder: &str) -> Result<Option<Self>> {
        let end_of_folder = format!("{folder}{}", char::MAX);
        let Some(next) = first_loaded(view, ledger, "", Some(&end_of_folder))? else { return Ok(None) };
        let own = first_loaded(view, ledger, folder, None)?;
        // A move may bring along the files that are already loaded.
        if let Some(own) = &own {
            let original = LoadedFile::read(view, ledger, &format!("{}{}", next.folder, own.name()))?;
            if original.is_none_or(|original| original.by.version.size != own.by.version.size) {
                return Ok(None);
            }
        }
        let last = last_loaded(view, ledger, next)?;
        let are_both_alive = own.is_some_and(|own| own.by.commit_number < last.by.commit_number);
        Ok((!are_both_alive).then_some(Self { last }))
    }

    pub(super) fn check(&self, file: &JobFile) -> Result<()> {
        let last = &self.last;
        let is_newer = file.version.last_modified_ms >= last.by.version.last_modified_ms;
        if !is_newer || file.name.as_str() <= last.name() || differ_in_number(&file.path, &last.path) {
            return Ok(());
        }
        let message = format!(
            "'{}' is newer than the loaded '{}', but its directory sorts earlier, so a keyed table without SEQUENCE BY would ignore its changes",
            display_name(&file.name),
            display_name(last.name())
        );
        let hint = "use a directory that sorts after the earlier one, or truncate the change table and load all files from one \
                    directory; if these changes are meant to lose, load them from a directory that contains both";
        Err(Error::invalid(message).with_file(file.name.as_str()).hint(hint))
    }
}

/// Directories such as `2025/` and `2026/` state their order themselves.
fn differ_in_number(path: &str, other: &str) -> bool {
    let difference = path.bytes().zip(other.bytes()).find(|(own, other)| own != other);
    difference.is_some_and(|(own, other)| own.is_ascii_digit() && other.is_ascii_digit())
}

fn first_loaded(
    view: &dyn ReadView,
    ledger: &StoreLedger,
    prefix: &str,
    after: Option<&str>,
) -> Result<Option<LoadedFile>> {
    let mut paths = ledger.paths(view, prefix, after, PAGE)?;
    while let Some(last) = paths.last() {
        if let Some(found) = find_loaded(view, ledger, paths.iter())? {
            return Ok(Some(found));
        }
        paths = ledger.paths(view, prefix, Some(last), PAGE)?;
    }
    Ok(None)
}

fn last_loaded(view: &dyn ReadView, ledger: &StoreLedger, from: LoadedFile) -> Result<LoadedFile> {
    let mut paths = ledger.paths(view, "", Some(&from.path), PAGE)?;
    let mut found = from;
    while let Some(last) = paths.last() {
        found = find_loaded(view, ledger, paths.iter().rev())?.unwrap_or(found);
        paths = ledger.paths(view, "", Some(last), PAGE)?;
    }
    Ok(found)
}

fn find_loaded<'a>(
    view: &dyn ReadView,
    ledger: &StoreLedger,
    mut paths: impl Iterator<Item = &'a String>,
) -> Result<Option<LoadedFile>> {
    paths.find_map(|path| LoadedFile::read(view, ledger, path).transpose()).transpose()
}
