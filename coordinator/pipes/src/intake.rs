//! Records the files that events and users name. Runs on any coordinator.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, future, stream};
use serde::Serialize;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::CHUNK_BYTES;
use stevedore_state::pipes::{self, FileState, NewFile, Origin, Pipe, PipeChange, PipeFile, PipeStep};
use stevedore_tables::stores::Stores;
use stevedore_types::{Error, Result};

use crate::event_access::{EventAccess, event_access, source_of};
use crate::routes::{RouteCache, Routes};
use crate::selection::Selection;
use crate::store_access::{StoreAccess, absent_paths};

/// Commands in flight. The log syncs several of them at once.
const PROPOSAL_CONCURRENCY: usize = 4;
/// File records read at a time.
const PAGE: usize = 500;

/// The announcement of a new object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectEvent {
    pub(crate) bucket: String,
    /// The possible readings of its key, if it is unknown whether that is encoded.
    pub(crate) keys: Vec<String>,
    /// The object is still being written.
    pub(crate) is_unfinished: bool,
    /// The storage account, which only the events of Azure state.
    pub(crate) account: Option<String>,
}

/// The storage account in a URL of Azure Blob Storage or Data Lake Storage.
pub(crate) fn azure_account(url: &str) -> Option<String> {
    let url = url::Url::parse(url).ok()?;
    let (account, _) = url.host_str()?.strip_suffix(".core.windows.net")?.split_once('.')?;
    Some(account.to_owned())
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// The file is durably pending in every pipe that it belongs to.
    Queued,
    Unmatched,
    /// The event must be delivered again.
    Deferred(Error),
}

/// The events that concern one pipe.
struct Arrivals {
    pipe: Pipe,
    /// Their indexes.
    events: Vec<usize>,
    files: Vec<NewFile>,
    unfinished: Vec<String>,
    access: EventAccess,
    /// Some of the files may be in another store that has a bucket of the same name.
    may_be_foreign: bool,
}

impl Arrivals {
    fn of(routes: &Routes, integration: &str, events: &[ObjectEvent]) -> Vec<Self> {
        let mut by_pipe = BTreeMap::new();
        for (index, event) in events.iter().enumerate() {
            for key in &event.keys {
                for pipe in routes.pipes_for(integration, &event.bucket, key) {
                    let accounts = event.account.as_ref().zip(azure_account(&pipe.scope.store.endpoint));
                    if accounts.as_ref().is_some_and(|(of_event, of_pipe)| *of_event != of_pipe) {
                        continue;
                    }
                    let arrivals = by_pipe.entry(pipe.id).or_insert_with(|| Self::new(pipe));
                    arrivals.may_be_foreign |=
                        accounts.is_none() && routes.is_ambiguous(integration, &event.bucket);
                    arrivals.add(index, event, key.clone());
                }
            }
        }
        by_pipe.into_values().collect()
    }

    fn new(pipe: &Pipe) -> Self {
        Self {
            pipe: pipe.clone(),
            events: Vec::new(),
            files: Vec::new(),
            unfinished: Vec::new(),
            access: EventAccess::Denied,
            may_be_foreign: false,
        }
    }

    fn add(&mut self, index: usize, event: &ObjectEvent, path: String) {
        self.events.push(index);
        if event.is_unfinished {
            return self.unfinished.push(path);
        }
        let origin = if event.keys.len() > 1 { Origin::AmbiguousEvent } else { Origin::Event };
        self.files.push(NewFile { path, origin, version: None });
    }

    fn paths(&self) -> Vec<String> {
        self.files.iter().map(|file| &file.path).chain(&self.unfinished).cloned().collect()
    }

    /// Removes the files whose names the pipe may not learn. Returns whether there were any.
    async fn withhold(&mut self, replica: &Replica, store_access: &StoreAccess) -> Result<bool> {
        let hidden: HashSet<String> = match &self.access {
            EventAccess::Granted => return Ok(false),
            EventAccess::Denied => self.paths().into_iter().collect(),
            EventAccess::IfStoreAllows(source) => {
                match store_access.hidden_paths(self.pipe.id, source, self.paths()).await {
                    Ok(hidden) => hidden,
                    Err(_) if has_listed(replica, &self.pipe)? => self.paths().into_iter().collect(),
                    // No listing may ever find these files, so the events must be delivered again.
                    Err(error) => return Err(error),
                }
            }
        };
        self.remove(&hidden);
        Ok(!hidden.is_empty())
    }

    fn remove(&mut self, paths: &HashSet<String>) {
        self.files.retain(|file| !paths.contains(&file.path));
        self.unfinished.retain(|path| !paths.contains(path));
    }

    /// Removes the files that the pipe's own store does not have. If it cannot be asked now, the pipe drops them later.
    async fn remove_foreign(&mut self, replica: &Replica, stores: &Stores) {
        for file in &mut self.files {
            file.origin = Origin::AmbiguousEvent;
        }
        let source = source_of(&*replica.local(), stores, &self.pipe);
        if let Ok(Some(source)) = source {
            let absent = absent_paths(&source, self.paths()).await;
            self.remove(&absent);
        }
    }

    async fn record(mut self, replica: &Replica, stores: &Stores, store_access: &StoreAccess) -> Result<()> {
        // The listing finds withheld files once access returns.
        if self.withhold(replica, store_access).await? {
            replica.propose(self.pipe.step(PipeStep::RequestListing)).await?;
        }
        if self.may_be_foreign {
            self.remove_foreign(replica, stores).await;
        }
        for paths in chunks(self.unfinished) {
            replica.propose(self.pipe.step(PipeStep::BeginUploads(paths))).await?;
        }
        propose_all(replica, &self.pipe, self.files, PipeChange::Enqueue).await
    }
}

/// Whether a listing of the pipe's location has ever succeeded.
fn has_listed(replica: &Replica, pipe: &Pipe) -> Result<bool> {
    Ok(pipes::progress(&*replica.local(), pipe.id)?.listing.is_some_and(|listing| listing.request > 0))
}

/// Gives events to the pipes of an integration. Returns the outcome of each event.
pub(crate) async fn deliver(
    replica: &Replica,
    stores: Arc<Stores>,
    routes: Arc<RouteCache>,
    store_access: &StoreAccess,
    integration: String,
    events: Vec<ObjectEvent>,
) -> Result<Vec<Delivery>> {
    let (view, mut deliveries) = (replica.read().await?, vec![Delivery::Unmatched; events.len()]);
    let shared_stores = Arc::clone(&stores);
    let by_pipe = blocking(move || -> Result<_> {
        let mut by_pipe = Arrivals::of(&*routes.get(&*view)?, &integration, &events);
        for arrivals in &mut by_pipe {
            arrivals.access = event_access(&view, &shared_stores, &arrivals.pipe, &integration)
                .unwrap_or(EventAccess::Denied);
        }
        Ok(by_pipe)
    })
    .await??;
    let stores = &*stores;
    let record = |mut arrivals: Arrivals| async move {
        (std::mem::take(&mut arrivals.events), arrivals.record(replica, stores, store_access).await)
    };
    for (matched, recorded) in future::join_all(by_pipe.into_iter().map(record)).await {
        for index in matched {
            if !matches!(deliveries[index], Delivery::Deferred(_)) {
                deliveries[index] = recorded.clone().map_or_else(Delivery::Deferred, |()| Delivery::Queued);
            }
        }
    }
    Ok(deliveries)
}

/// Returns how many of the files belong to the pipe, and are now pending.
///
/// # Errors
/// Invalid input for a name that leaves the location; resource exhausted while the backlog is full.
pub async fn insert_files(replica: &Replica, pipe: &Pipe, names: &[String]) -> Result<u64> {
    let selection = Selection::of(&pipe.scope)?;
    let mut files = Vec::new();
    for name in names {
        let path = selection.path_of_file(name)?;
        if selection.is_relevant(&path) {
            files.push(NewFile { path, origin: Origin::Request, version: None });
        }
    }
    let count = files.len() as u64;
    propose_all(replica, pipe, files, PipeChange::Enqueue).await?;
    Ok(count)
}

/// Makes the named files pending again, or all that have failed or were skipped and are not dismissed. Returns their number.
///
/// # Errors
/// Not found for a name of which the pipe has no record.
pub async fn retry(replica: &Replica, pipe: &Pipe, names: Option<&[String]>) -> Result<u64> {
    let Some(names) = names else {
        let path = |file: PipeFile| {
            // The state checks it again.
            let is_dismissed =
                || matches!(pipes::is_dismissed(&*replica.local(), pipe.id, &file.path), Ok(true));
            let is_retried = file.state == FileState::Retrying || (file.state.is_final() && !is_dismissed());
            is_retried.then_some(file.path)
        };
        return change_files(replica, pipe, "", path, PipeChange::Retry).await;
    };
    let mut dismissed = Vec::new();
    let mut others = Vec::new();
    for name in names {
        let records = records_named(replica, pipe, name).await?;
        if records.is_empty() {
            return Err(Error::not_found(format!("pipe '{}' has no failed file '{name}'", pipe.name))
                .hint("system.pipe_files lists its files; ALTER PIPE … REFRESH finds new ones"));
        }
        for PipeFile { path, .. } in records {
            if pipes::is_dismissed(&*replica.local(), pipe.id, &path)? {
                dismissed.push(path);
            } else {
                others.push(path);
            }
        }
    }
    let count = dismissed.len() + others.len();
    for paths in chunks(dismissed) {
        replica.propose(pipe.step(PipeStep::RetryDismissed(paths))).await?;
    }
    propose_all(replica, pipe, others, PipeChange::Retry).await?;
    Ok(count as u64)
}

/// The records for a name in FILES. A name that ends in `/` is a directory.
pub async fn records_named(replica: &Replica, pipe: &Pipe, name: &str) -> Result<Vec<PipeFile>> {
    if name.ends_with('/') {
        let directory = Selection::of(&pipe.scope)?.path_of_directory(name)?;
        return records_under(replica, pipe, directory).await;
    }
    let path = Selection::of(&pipe.scope)?.path_of_file(name)?;
    Ok(pipes::file(&*replica.local(), pipe.id, &path)?.into_iter().collect())
}

pub(crate) async fn records_under(replica: &Replica, pipe: &Pipe, prefix: String) -> Result<Vec<PipeFile>> {
    let view = replica.local();
    let id = pipe.id;
    blocking(move || pipes::files(&*view, id, &prefix, None, usize::MAX)).await?
}

/// Proposes a change for each recorded file with a prefix for which `item` returns one. Returns their number.
pub(crate) async fn change_files<T: Serialize>(
    replica: &Replica,
    pipe: &Pipe,
    prefix: &str,
    item: impl Fn(PipeFile) -> Option<T>,
    change: fn(Vec<T>) -> PipeChange,
) -> Result<u64> {
    let (mut after, mut count) = (None, 0);
    loop {
        let page = pipes::files(&*replica.local(), pipe.id, prefix, after.as_deref(), PAGE)?;
        let Some(last) = page.last() else { return Ok(count) };
        after = Some(last.path.clone());
        let items: Vec<T> = page.into_iter().filter_map(&item).collect();
        count += items.len() as u64;
        propose_all(replica, pipe, items, change).await?;
        tokio::task::yield_now().await;
    }
}

/// Proposes items in as many commands as their size requires. After an error, some may have been applied.
pub(crate) async fn propose_all<T: Serialize>(
    replica: &Replica,
    pipe: &Pipe,
    items: Vec<T>,
    change: impl FnMut(Vec<T>) -> PipeChange,
) -> Result<()> {
    let changes: Vec<PipeChange> = chunks(items).into_iter().map(change).collect();
    let propose = |change| async move { replica.propose(pipe.change(change)).await.map(drop) };
    stream::iter(changes).map(Ok).try_for_each_concurrent(PROPOSAL_CONCURRENCY, propose).await
}

/// Splits items into groups that each fit into a command.
pub fn chunks<T: Serialize>(items: Vec<T>) -> Vec<Vec<T>> {
    let (mut chunks, mut bytes) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        let size = serde_json::to_vec(&item).map_or(0, |json| json.len() + 1);
        bytes += size;
        match chunks.last_mut() {
            Some(last) if bytes <= CHUNK_BYTES => last.push(item),
            _ => {
                chunks.push(vec![item]);
                bytes = size;
            }
        }
    }
    chunks
}
