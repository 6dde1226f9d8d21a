//! Lets the queries of one load plan share a listing, and pass over archived files.
//!
//! They are ordinary statements, so the listing reaches them through their task. Each is still authorized on its own.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use stevedore_tables::stores::{ResolvedSource, SourcePlan};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::{Error, ErrorKind, Result};

/// The number of files among which readable ones are sought.
const MAX_PROBED_FILES: usize = 1_000;
const PROBE_CONCURRENCY: usize = 256;

tokio::task_local! {
    static SHARED: Arc<SharedListing>;
}

/// The latest listing of a plan's queries.
#[derive(Default)]
pub struct SharedListing(Mutex<Option<Listed>>);

#[derive(Clone)]
struct Listed {
    plan: SourcePlan,
    source: ResolvedSource,
    files: Arc<[FileEntry]>,
    /// Whether no query gets further files.
    is_complete: bool,
}

impl SharedListing {
    /// Runs a statement that uses this listing.
    pub fn scope<F: Future>(self: &Arc<Self>, statement: F) -> impl Future<Output = F::Output> + use<F> {
        SHARED.scope(Arc::clone(self), statement)
    }

    /// `files` are the first ones that are not empty.
    pub fn keep(
        &self,
        plan: &SourcePlan,
        source: &ResolvedSource,
        files: Arc<[FileEntry]>,
        is_complete: bool,
    ) {
        *self.0.lock() =
            Some(Listed { plan: selection_of(plan), source: source.clone(), files, is_complete });
    }

    fn first(&self, plan: &SourcePlan, max: usize) -> Option<Vec<FileEntry>> {
        let listed = self.0.lock().clone().filter(|listed| listed.plan == selection_of(plan))?;
        let has_enough = listed.is_complete || listed.files.len() >= max;
        has_enough.then(|| listed.files.iter().take(max).cloned().collect())
    }

    /// If `error` comes from an archived file, limits the listing to files that can be read. Returns whether it has changed.
    ///
    /// Listings do not show which files are archived. Old ones are, so only the last names are tried.
    pub async fn skip_archived(&self, error: &Error) -> Result<bool> {
        let listed = self.0.lock().clone().filter(|_| may_be_archived(error));
        let Some(Listed { plan, source, files, .. }) = listed else { return Ok(false) };
        let Some(failed) = files.iter().find(|file| error.file() == Some(source.name_of(&file.path))) else {
            return Ok(false);
        };
        if unless_archived(&source, failed.clone()).await.is_some() {
            return Ok(false);
        }
        let (mut listing, mut last) = (source.data_files()?, VecDeque::new());
        while let Some(file) = listing.next().await? {
            if file.version.size > 0 {
                last.push_back(file);
            }
            if last.len() > MAX_PROBED_FILES {
                last.pop_front();
            }
        }
        let probes: Vec<_> = last.into_iter().map(|file| unless_archived(&source, file)).collect();
        let probed: Vec<Option<FileEntry>> = stream::iter(probes).buffered(PROBE_CONCURRENCY).collect().await;
        let files: Arc<[FileEntry]> = probed.into_iter().flatten().collect();
        let has_files = !files.is_empty();
        if has_files {
            self.keep(&plan, &source, files, true);
        }
        Ok(has_files)
    }
}

/// What decides which files are listed.
fn selection_of(plan: &SourcePlan) -> SourcePlan {
    SourcePlan { folder_columns: None, ..plan.clone() }
}

fn may_be_archived(error: &Error) -> bool {
    error.kind() == ErrorKind::Unsupported
}

/// Other errors are left to the query that reads the file.
async fn unless_archived(source: &ResolvedSource, file: FileEntry) -> Option<FileEntry> {
    let read = match source.store.open(&file.path, &file.version).await {
        Ok(opened) if opened.can_split() => opened.read_range(0..1).await.map(drop),
        opened => opened.map(drop),
    };
    (!read.is_err_and(|error| may_be_archived(&error))).then_some(file)
}

/// Lists the first files that are not empty, unless the statement shares a listing that has them.
pub(super) async fn first_files(
    plan: &SourcePlan,
    source: &ResolvedSource,
    max: usize,
) -> Result<Vec<FileEntry>> {
    let shared = SHARED.try_with(Arc::clone).ok();
    if let Some(files) = shared.as_ref().and_then(|shared| shared.first(plan, max)) {
        return Ok(files);
    }
    let (mut listing, mut files) = (source.data_files()?, Vec::new());
    while files.len() < max
        && let Some(file) = listing.next().await?
    {
        if file.version.size > 0 {
            files.push(file);
        }
    }
    if let Some(shared) = shared {
        shared.keep(plan, source, files.as_slice().into(), files.len() < max);
    }
    Ok(files)
}
