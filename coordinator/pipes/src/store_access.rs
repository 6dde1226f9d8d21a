//! Asks a store whether the credentials of a stage can see the files that events name.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use stevedore_state::pipes::PipeId;
use stevedore_storage::{ListOptions, StorageSpec};
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::{Error, ErrorKind, Result};

/// The events of other pipes wait for the response.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long the outcome of a listing is reused.
const LIFETIME: Duration = Duration::from_secs(60);
const HEAD_CONCURRENCY: usize = 16;

struct Probe {
    spec: StorageSpec,
    prefix: String,
    time: Instant,
    may_list: Result<bool>,
}

#[derive(Default)]
pub(crate) struct StoreAccess {
    probes: Mutex<HashMap<PipeId, Probe>>,
    /// For the pipes that cannot list.
    last_readable_files: Mutex<HashMap<PipeId, (StoreIdentity, String)>>,
}

impl StoreAccess {
    /// Those of the paths that the pipe must not learn from events.
    ///
    /// # Errors
    /// Transient, if the store is unavailable or has stopped accepting the credentials.
    pub(crate) async fn hidden_paths(
        &self,
        pipe: PipeId,
        source: &ResolvedSource,
        paths: Vec<String>,
    ) -> Result<HashSet<String>> {
        if self.may_list(pipe, source).await? {
            return Ok(HashSet::new());
        }
        // Credentials that can only read are enough for a pipe with events.
        let checks = stream::iter(paths.clone()).map(|path| path_if_unreadable(source, path));
        let hidden: Vec<Option<String>> = checks.buffer_unordered(HEAD_CONCURRENCY).try_collect().await?;
        let hidden: HashSet<String> = hidden.into_iter().flatten().collect();
        let readable = paths.into_iter().find(|path| !hidden.contains(path));
        if let Some(path) = readable {
            self.last_readable_files.lock().insert(pipe, (source.identity.clone(), path));
        } else {
            self.check_credentials(pipe, source).await?;
        }
        Ok(hidden)
    }

    /// Distinguishes a file that is hidden from credentials that have stopped working, as during a rotation of keys.
    async fn check_credentials(&self, pipe: PipeId, source: &ResolvedSource) -> Result<()> {
        let last_readable = self.last_readable_files.lock().get(&pipe).cloned();
        let Some((_, path)) = last_readable.filter(|(store, _)| *store == source.identity) else {
            return Ok(());
        };
        match with_timeout(source.store.head(&path)).await {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(Error::unavailable("the store of a pipe no longer accepts its credentials"))
            }
            _ => Ok(()),
        }
    }

    async fn may_list(&self, pipe: PipeId, source: &ResolvedSource) -> Result<bool> {
        if let Some(probe) = self.probes.lock().get(&pipe)
            && probe.time.elapsed() < LIFETIME
            && probe.spec == source.spec
            && probe.prefix == source.prefix
        {
            return probe.may_list.clone();
        }
        let mut files = source.store.list(&source.prefix, ListOptions::default());
        let may_list = match with_timeout(files.try_next()).await {
            Ok(_) => Ok(true),
            Err(error) if error.is_transient() => Err(error),
            Err(_) => Ok(false),
        };
        let probe = Probe {
            spec: source.spec.clone(),
            prefix: source.prefix.clone(),
            time: Instant::now(),
            may_list: may_list.clone(),
        };
        let mut probes = self.probes.lock();
        probes.retain(|_, probe| probe.time.elapsed() < LIFETIME);
        probes.insert(pipe, probe);
        may_list
    }
}

/// Those of the paths of which the store reports in time that they do not exist.
pub(crate) async fn absent_paths(source: &ResolvedSource, paths: Vec<String>) -> HashSet<String> {
    let checks =
        stream::iter(paths).map(|path| path_if_absent(source, path)).buffer_unordered(HEAD_CONCURRENCY);
    let absent: Vec<Option<String>> = checks.take_until(tokio::time::sleep(TIMEOUT)).collect().await;
    absent.into_iter().flatten().collect()
}

async fn path_if_absent(source: &ResolvedSource, path: String) -> Option<String> {
    match source.store.head(&path).await {
        Err(error) if error.kind() == ErrorKind::NotFound => Some(path),
        _ => None,
    }
}

async fn path_if_unreadable(source: &ResolvedSource, path: String) -> Result<Option<String>> {
    match with_timeout(source.store.head(&path)).await {
        Ok(_) => Ok(None),
        Err(error) if error.is_transient() => Err(error),
        Err(_) => Ok(Some(path)),
    }
}

async fn with_timeout<T>(request: impl Future<Output = Result<T>>) -> Result<T> {
    let response = tokio::time::timeout(TIMEOUT, request).await;
    response.map_err(|_| Error::unavailable("the store of a pipe did not respond"))?
}
