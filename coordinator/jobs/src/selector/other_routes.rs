//! Compares a job's claimed files with those that reach the table by another route: read in place, uploaded by `stevedore load`,
//! or put into an internal stage.
//!
//! The routes use different paths, so their claims do not exclude each other. Each job therefore looks at the other route after it
//! has claimed its files. Of two simultaneous jobs, at least one sees the other, and fails.

use std::collections::{HashMap, HashSet};

use stevedore_cluster::supervisor::blocking;
use stevedore_state::catalog::Table;
use stevedore_state::ledger::{FileLoad, StoreLedger, known_stores};
use stevedore_state::view::ReadView;
use stevedore_tables::file_versions::{local_store, prefix_of_uploads};
use stevedore_types::checksum::Checksum;
use stevedore_types::file_identity::{FileEntry, StoreIdentity};
use stevedore_types::location::internal_identity;
use stevedore_types::uploaded_file::{UPLOAD_FOLDER, content_of_upload, name_in_upload, split_upload_path};
use stevedore_types::{Error, Result};

use super::{Load, SelectedFiles};
use crate::planner::content::hash;

/// The number of claimed files that are compared in one pass over the other routes.
const PAGE: usize = 50_000;
/// Bounds the work for many files of one name and size.
const MAX_NAMESAKES: usize = 4;
/// The coordinator reads no more than this for a note.
const MAX_COMPARED_BYTES: u64 = 1 << 30;

/// An earlier load that may have had the content of a claimed file.
struct Candidate {
    file: FileEntry,
    loaded_path: String,
    /// `None` if the content counts as equal without one.
    checksum: Option<u64>,
    /// Whether both are one local file. Otherwise they may be two deliveries.
    is_same_file: bool,
}

pub(super) const COPY_NOTE: &str =
    "counted as new, although the same content was loaded from another location (REVERT undoes a load)";

/// Returns the paths of the copies of loaded files. The load removes the rows of the `superseded` paths, so those are no originals.
///
/// # Errors
/// A retryable conflict if another job has claimed or loaded one of the local files by the other route.
pub(super) async fn check(
    load: &Load,
    files: &SelectedFiles,
    superseded: &HashSet<String>,
) -> Result<HashSet<String>> {
    let source = &load.source;
    if load.rule.force || !source.is_internal() && source.identity != local_store()? {
        return Ok(HashSet::new());
    }
    let view = load.replica.read().await?;
    let (table, store, files) = (load.table.clone(), source.identity.clone(), files.clone());
    let is_pipe = load.options.pipe.is_some();
    let mut candidates =
        blocking(move || candidates(&Routes::open(&*view, &table, &store, is_pipe)?, &files)).await??;
    candidates.retain(|other| other.is_same_file || !superseded.contains(&other.loaded_path));
    let (mut copies, mut bytes) = (HashSet::new(), 0);
    for of_file in candidates.chunk_by(|a, b| a.file.path == b.file.path) {
        let (file, mut checksum) = (&of_file[0].file, None);
        if of_file.iter().any(|other| {
            other.checksum.is_some()
                && (other.is_same_file || bytes + file.version.size <= MAX_COMPARED_BYTES)
        }) {
            bytes += file.version.size;
            checksum = match hash(&source.store, file, Checksum::default(), Checksum::update).await {
                Ok(checksum) => Some(checksum.value()),
                Err(error) if of_file.iter().any(|other| other.is_same_file) => return Err(error),
                // The load reports it, under its ON_ERROR.
                Err(_) => None,
            };
        }
        let equal = of_file.iter().filter(|other| other.checksum.is_none() || other.checksum == checksum);
        match equal.map(|other| other.is_same_file).max() {
            Some(true) => return Err(conflict(&file.path)),
            Some(false) => copies.extend([file.path.clone()]),
            None => {}
        }
    }
    Ok(copies)
}

fn conflict(path: &str) -> Error {
    Error::conflict(format!(
        "two jobs started to load '{}', one in place and one as an upload",
        base_name(path)
    ))
    .hint("nothing was loaded by this one; run it again when the other has ended")
    .retryable(true)
}

fn base_name(path: &str) -> String {
    split_upload_path(path).map_or_else(|| name_in_upload(path), |(_, name)| name.to_owned())
}

/// Sorted by path. Blocks.
fn candidates(routes: &Routes<'_>, selected: &SelectedFiles) -> Result<Vec<Candidate>> {
    let (mut found, mut after) = (Vec::new(), None);
    while !routes.others.is_empty() {
        let page = selected.page(routes.view, after, PAGE)?;
        let Some((last, _)) = page.last() else { break };
        after = Some(*last);
        let files: Vec<FileEntry> =
            page.into_iter().map(|(_, file)| FileEntry { path: file.path, version: file.version }).collect();
        routes.compare(&files, &mut found)?;
    }
    found.sort_by(|a, b| a.file.path.cmp(&b.file.path));
    Ok(found)
}

struct Route {
    ledger: StoreLedger,
    /// Only paths with this prefix belong to it.
    prefix: &'static str,
    is_local: bool,
}

impl Route {
    /// What all versions of one local file share, on either route.
    fn local_identity(&self, path: &str) -> Option<String> {
        match self.is_local {
            true => Some(prefix_of_uploads(path)),
            false => split_upload_path(path).map(|(prefix, _)| prefix.to_owned()),
        }
    }
}

struct Routes<'a> {
    view: &'a dyn ReadView,
    own: Route,
    others: Vec<Route>,
}

impl<'a> Routes<'a> {
    fn open(view: &'a dyn ReadView, table: &Table, own: &StoreIdentity, is_pipe: bool) -> Result<Self> {
        let local = local_store()?;
        let route = |store: &StoreIdentity| -> Result<Route> {
            // A pipe's batches are too frequent for a pass over whole stores.
            let prefix = if is_pipe || store == own { UPLOAD_FOLDER } else { "" };
            let ledger = StoreLedger::open(view, table, std::slice::from_ref(store))?;
            Ok(Route { ledger, prefix, is_local: *store == local })
        };
        let mut others = Vec::new();
        for store in known_stores(view, &internal_identity("").kind)?.iter().chain([&local]) {
            let mut other = route(store)?;
            if other.ledger.first_under(view, other.prefix)?.is_some() {
                // A user's stage holds both kinds of uploads.
                other.prefix = if is_pipe { other.prefix } else { "" };
                others.push(other);
            }
        }
        Ok(Self { view, own: route(own)?, others })
    }

    fn compare(&self, files: &[FileEntry], found: &mut Vec<Candidate>) -> Result<()> {
        let mut by_key: HashMap<String, Vec<&FileEntry>> = HashMap::new();
        for file in files {
            for key in keys(&file.path, self.own.local_identity(&file.path), file.version.size) {
                by_key.entry(key).or_default().push(file);
            }
        }
        let names: HashSet<String> = files.iter().map(|file| base_name(&file.path)).collect();
        for other in &self.others {
            other.ledger.visit_paths(self.view, other.prefix, &mut |path| {
                if !names.contains(&base_name(path))
                    && content_of_upload(path).is_none_or(|content| !by_key.contains_key(content))
                {
                    return Ok(());
                }
                let entry = other.ledger.entry(self.view, path)?;
                // Within one route, claims and ON_CHANGE decide.
                let identity =
                    (other.is_local != self.own.is_local).then(|| other.local_identity(path)).flatten();
                if !entry.claims.is_empty()
                    && identity.as_ref().is_some_and(|identity| by_key.contains_key(identity))
                {
                    return Err(conflict(path));
                }
                let Some(loaded) = entry.loaded_by else { return Ok(()) };
                for key in keys(path, identity, loaded.version.size) {
                    for file in by_key.get(&key).into_iter().flatten().take(MAX_NAMESAKES) {
                        self.add_candidates(file, other, path, found)?;
                    }
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn add_candidates(
        &self,
        file: &FileEntry,
        other: &Route,
        path: &str,
        found: &mut Vec<Candidate>,
    ) -> Result<()> {
        let identity = self.own.local_identity(&file.path);
        let is_same_file = identity.is_some() && identity == other.local_identity(path);
        let contents = content_of_upload(&file.path).zip(content_of_upload(path));
        if contents.is_some_and(|(own, other)| is_same_file || own != other) {
            return Ok(());
        }
        // The verdict on the file has considered the loads up to its own latest.
        let considered =
            self.own.ledger.entry(self.view, &file.path)?.loaded_by.map(|load| load.commit_number);
        for load in other.ledger.loads(self.view, path)?.into_iter().filter(FileLoad::is_live) {
            let checksum =
                other.ledger.table().checksum(self.view, load.by.id())?.filter(|_| contents.is_none());
            // Large Parquet and ORC files have no checksum.
            let is_unmodified = is_same_file && load.by.loaded_on_ms >= file.version.last_modified_ms;
            let is_comparable = contents.is_some()
                || (checksum.is_some() || is_unmodified) && load.by.version.size == file.version.size;
            if is_comparable && considered < Some(load.by.commit_number) {
                found.push(Candidate {
                    file: file.clone(),
                    loaded_path: path.to_owned(),
                    checksum,
                    is_same_file,
                });
            }
        }
        Ok(())
    }
}

/// Two files are compared if they share a key.
fn keys(path: &str, local_identity: Option<String>, size: u64) -> impl Iterator<Item = String> {
    [local_identity, content_of_upload(path).map(str::to_owned), Some(format!("{size}/{}", base_name(path)))]
        .into_iter()
        .flatten()
}
