//! SFTP servers, as sources: listing, reading, deleting and moving.
//!
//! A file's version is its size and its modification time in seconds. Every read compares them after its bytes have arrived, so
//! it returns nothing from a file that has changed.
//!
//! A store has at most one connection, which carries many requests at once and needs a [`lease`] from the leader. Callers never
//! hold it: they submit short operations to the [`dispatcher`].

mod account;
mod deletion;
mod dispatcher;
mod lease;
mod listing;
mod relay;
mod session;
mod sign_in;
mod transport;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::{Error, Result};

use self::account::Account;
use self::dispatcher::Dispatcher;
pub use self::lease::LeaseArbiter;
use crate::backend::{Backend, BackendFile};
use crate::destination::Destination;
use crate::directory::{DirectoryPage, PageRequest};
use crate::{PinnedFile, ReadAhead, StorageSpec};

#[derive(Clone)]
pub(crate) struct SftpBackend(Arc<Dispatcher>);

impl fmt::Debug for SftpBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SftpBackend")
    }
}

impl SftpBackend {
    pub(crate) fn new(spec: &StorageSpec, arbiter: Option<&Arc<dyn LeaseArbiter>>) -> Result<Self> {
        let account = Account::from_spec(spec)?;
        let arbiter =
            arbiter.ok_or_else(|| Error::not_supported("SFTP outside of a coordinator or worker"))?;
        Ok(Self(Dispatcher::new(account, Arc::clone(arbiter))))
    }
}

#[async_trait]
impl Backend for SftpBackend {
    fn list(&self, prefix: String) -> BoxStream<'static, Result<FileEntry>> {
        listing::list(Arc::clone(&self.0), prefix)
    }

    async fn list_directory(&self, request: PageRequest) -> Result<DirectoryPage> {
        listing::list_page(&self.0, &request).await
    }

    async fn head(&self, path: &str) -> Result<FileEntry> {
        let owned = path.to_owned();
        let version = self.0.run(|session| async move { session.version(&owned).await }).await?;
        Ok(FileEntry { path: path.to_owned(), version })
    }

    async fn open(&self, path: &str, version: &FileVersion) -> Result<Arc<dyn BackendFile>> {
        let file = FileEntry { path: path.to_owned(), version: version.clone() };
        Ok(Arc::new(SftpFile { backend: self.clone(), file }))
    }

    fn read_only(&self) -> Error {
        Error::not_supported("writing files to an SFTP server")
    }

    async fn delete(&self, path: &str) -> Result<()> {
        let path = path.to_owned();
        self.0.run(|session| async move { session.remove(&path).await }).await
    }

    async fn remove_version(
        &self,
        path: &str,
        version: &FileVersion,
        to: Option<&Destination>,
    ) -> Result<bool> {
        let file = FileEntry { path: path.to_owned(), version: version.clone() };
        let to = to.cloned();
        self.0.run(|session| async move { deletion::remove(&session, &file, to.as_ref()).await }).await
    }

    async fn resume_removal(
        &self,
        path: &str,
        version: &FileVersion,
        to: Option<&Destination>,
    ) -> Result<()> {
        let file = FileEntry { path: path.to_owned(), version: version.clone() };
        let to = to.cloned();
        self.0.run(|session| async move { deletion::resume(&session, &file, to.as_ref()).await }).await
    }
}

#[derive(Debug, Clone)]
struct SftpFile {
    backend: SftpBackend,
    file: FileEntry,
}

#[async_trait]
impl BackendFile for SftpFile {
    fn can_split(&self) -> bool {
        true
    }

    async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let file = self.file.clone();
        self.backend.0.run(|session| async move { session.read(&file, range).await }).await
    }

    async fn stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        let pinned = PinnedFile::new(Arc::new(self.clone()), &self.file.path, self.file.version.clone());
        Ok(pinned.chunks(0..pinned.size(), ReadAhead::default()))
    }
}
