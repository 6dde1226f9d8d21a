//! How a load reads its source files. Errors of the store get their own codes, which tell them from errors in the
//! content. A load that can skip such files also stops waiting for them early.
//!
//! A slow read is not abandoned for being slow. It only triggers a request for one byte, and the file is given up if that fails
//! too. The load's other files are probed at the same time, so that their delays do not add up. A request that waits for its turn
//! at a throttling store is not slow.

use std::collections::HashMap;
use std::ops::Range;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use stevedore_types::diagnostic::{Code, Diagnostic};
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::Store;
use super::backend::{Backend, BackendFile};
use super::cached::CachedRange;
use super::prefetch::StoreIdentity;
use super::throttling::timeout_unless_throttled;

const SLOW_READ: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
const PROBE_CONCURRENCY: usize = 256;

impl Store {
    /// A read-only view for one load. `skippable` lists the load's files, if it can do without those that are not delivered.
    pub fn for_load(&self, skippable: Option<Vec<(String, FileVersion)>>) -> Self {
        let full = |(path, version): (String, _)| Some((self.full_path(&path).ok()?, version));
        // Gateways and hubs can be slow to begin every response, and an SFTP read may wait for a connection.
        let may_be_slow =
            matches!(self.root.kind(), StoreKind::Sftp | StoreKind::Fs | StoreKind::Ipfs | StoreKind::Hf);
        let watchdog = skippable.filter(|_| !may_be_slow).map(|files| {
            Arc::new(Watchdog {
                prober: Prober { backend: Arc::clone(&self.backend), given_up: watch::Sender::default() },
                files: files.into_iter().filter_map(full).collect(),
                survey: OnceLock::new(),
            })
        });
        Self {
            backend: Arc::new(Source {
                inner: Arc::clone(&self.backend),
                identity: self.identity(),
                watchdog,
            }),
            ..self.clone()
        }
    }
}

fn unreadable(error: Error) -> Error {
    use ErrorKind::{Conflict, NotFound, PermissionDenied, Storage, Unavailable, Unsupported};
    let code = match error.kind() {
        NotFound | Conflict | PermissionDenied | Unsupported => Code::UNREADABLE_FILE,
        Storage | Unavailable => Code::STORE_UNAVAILABLE,
        _ => return error,
    };
    let known = error.diagnostic().cloned().unwrap_or_default();
    error.diagnosed(Diagnostic { code, ..known })
}

#[derive(Debug, Clone)]
struct Prober {
    backend: Arc<dyn Backend>,
    /// By path. The errors are not retryable.
    given_up: watch::Sender<HashMap<String, Error>>,
}

impl Prober {
    async fn probe(&self, path: &str, version: &FileVersion) {
        let read = async {
            let file = self.backend.open(path, version).await?;
            match file.can_split() {
                true => file.read(version.size.saturating_sub(1)..version.size).await.map(drop),
                false => file.stream().await?.try_next().await.map(drop),
            }
        };
        let result = timeout_unless_throttled(PROBE_TIMEOUT, read).await.unwrap_or_else(|| {
            Err(Error::storage("the store keeps failing or does not respond when the file is requested"))
        });
        if let Err(error) = result {
            self.given_up.send_modify(|files| drop(files.insert(path.to_owned(), error.retryable(false))));
        }
    }

    async fn until_given_up(&self, path: &str) -> Option<Error> {
        self.given_up.subscribe().wait_for(|files| files.contains_key(path)).await.ok()?.get(path).cloned()
    }
}

#[derive(Debug)]
struct Watchdog {
    prober: Prober,
    files: Vec<(String, FileVersion)>,
    /// Probes all files, once. It ends with the load.
    survey: OnceLock<JoinSet<()>>,
}

impl Watchdog {
    async fn suspect(&self, path: &str, version: &FileVersion) {
        self.survey.get_or_init(|| {
            let (prober, files, mut task) = (self.prober.clone(), self.files.clone(), JoinSet::new());
            task.spawn(futures::stream::iter(files).for_each_concurrent(
                PROBE_CONCURRENCY,
                move |(path, version)| {
                    let prober = prober.clone();
                    async move { prober.probe(&path, &version).await }
                },
            ));
            task
        });
        self.prober.probe(path, version).await;
    }

    async fn run<T>(
        &self,
        path: &str,
        version: &FileVersion,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let watched = async {
            let mut request = pin!(request);
            if let Some(result) = timeout_unless_throttled(SLOW_READ, request.as_mut()).await {
                return result;
            }
            tokio::select! {
                biased;
                result = request.as_mut() => result,
                () = self.suspect(path, version) => request.await,
            }
        };
        let result = tokio::select! {
            biased;
            Some(error) = self.prober.until_given_up(path) => Err(error),
            result = watched => result,
        };
        if result.as_ref().is_err_and(Error::is_retryable) {
            self.suspect(path, version).await;
        }
        result
    }
}

#[derive(Debug, Clone)]
struct Source {
    inner: Arc<dyn Backend>,
    identity: StoreIdentity,
    watchdog: Option<Arc<Watchdog>>,
}

impl Source {
    async fn run<T>(
        &self,
        path: &str,
        version: &FileVersion,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        match &self.watchdog {
            Some(watchdog) => watchdog.run(path, version, request).await,
            None => request.await,
        }
        .map_err(unreadable)
    }
}

#[async_trait]
impl Backend for Source {
    fn check_allowed(&self, path: &str) -> Result<()> {
        self.inner.check_allowed(path)
    }

    fn list(&self, prefix: String) -> BoxStream<'static, Result<FileEntry>> {
        self.inner.list(prefix)
    }

    async fn head(&self, path: &str) -> Result<FileEntry> {
        self.inner.head(path).await
    }

    async fn open(&self, path: &str, version: &FileVersion) -> Result<Arc<dyn BackendFile>> {
        if let Some(file) = self.identity.take_recent(path, version) {
            return Ok(file);
        }
        let inner = self.run(path, version, self.inner.open(path, version)).await?;
        Ok(Arc::new(SourceFile {
            inner,
            source: self.clone(),
            path: path.to_owned(),
            version: version.clone(),
        }))
    }

    async fn read_at_once(&self, files: Vec<(String, FileVersion)>) -> Option<Vec<Result<Bytes>>> {
        Some(self.inner.read_at_once(files).await?.into_iter().map(|read| read.map_err(unreadable)).collect())
    }
}

#[derive(Debug)]
struct SourceFile {
    inner: Arc<dyn BackendFile>,
    source: Source,
    path: String,
    version: FileVersion,
}

#[async_trait]
impl BackendFile for SourceFile {
    fn can_split(&self) -> bool {
        self.inner.can_split()
    }

    async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        self.source.run(&self.path, &self.version, self.inner.read(range)).await
    }

    fn cached(&self, range: Range<u64>) -> Option<CachedRange> {
        self.inner.cached(range)
    }

    async fn stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        Ok(self.source.run(&self.path, &self.version, self.inner.stream()).await?.map_err(unreadable).boxed())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::FutureExt;

    use super::*;

    /// Delivers only the file `slow`, and only single bytes quickly.
    #[derive(Debug)]
    struct Stalling {
        is_served: bool,
    }

    #[async_trait]
    impl Backend for Stalling {
        fn list(&self, _: String) -> BoxStream<'static, Result<FileEntry>> {
            unreachable!()
        }

        async fn head(&self, _: &str) -> Result<FileEntry> {
            unreachable!()
        }

        async fn open(&self, path: &str, _: &FileVersion) -> Result<Arc<dyn BackendFile>> {
            Ok(Arc::new(Self { is_served: path == "slow" }))
        }
    }

    #[async_trait]
    impl BackendFile for Stalling {
        fn can_split(&self) -> bool {
            true
        }

        async fn read(&self, range: Range<u64>) -> Result<Bytes> {
            if !self.is_served {
                return std::future::pending().await;
            }
            if range.end - range.start > 1 {
                tokio::time::sleep(2 * SLOW_READ + PROBE_TIMEOUT).await;
            }
            Ok(Bytes::new())
        }

        async fn stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
            unreachable!()
        }
    }

    #[tokio::test]
    #[ignore = "slow"]
    async fn stalled_files_are_given_up_together_and_slow_ones_are_read() {
        let inner: Arc<dyn Backend> = Arc::new(Stalling { is_served: false });
        let version = FileVersion { size: 2, etag: None, version: None, last_modified_ms: 0 };
        let prober = Prober { backend: Arc::clone(&inner), given_up: watch::Sender::default() };
        let files = ["a", "slow", "b"].map(|path| (path.to_owned(), version.clone())).into();
        let source = Source {
            inner,
            identity: Store::in_memory().identity(),
            watchdog: Some(Arc::new(Watchdog { prober, files, survey: OnceLock::new() })),
        };
        let read = async |path| source.open(path, &version).await?.read(0..2).await;
        let (stalled, slow) = tokio::join!(read("a"), read("slow"));
        let error = stalled.unwrap_err();
        assert!(error.has_code(&Code::STORE_UNAVAILABLE) && !error.is_retryable());
        slow.unwrap();
        assert_eq!(read("b").now_or_never(), Some(Err(error)));
    }
}
