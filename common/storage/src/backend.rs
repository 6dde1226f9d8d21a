//! The operations that each kind of store implements. Paths are absolute (from the top of the bucket or file system) and have
//! been checked by [`super::Store`].

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::secret::Secret;

use super::CachedRange;
use super::destination::Destination;
use super::directory::{DirectoryPage, PageRequest, page_of_listing};
use super::list_plan::ListPlan;
use super::table_scope::TableScope;

#[async_trait]
pub(crate) trait Backend: fmt::Debug + Send + Sync + 'static {
    /// Checks that the operator allows this path, as far as that can be determined without network access.
    fn check_allowed(&self, _path: &str) -> Result<()> {
        Ok(())
    }

    /// A backend that also applies a scope to the targets of links. `None` if the store has no links.
    fn confined(&self, _scope: &Arc<TableScope>) -> Option<Arc<dyn Backend>> {
        None
    }

    /// Checks that no link leads this path out of the writable part of the scope.
    fn check_writable(&self, _path: &str) -> Result<()> {
        Ok(())
    }

    async fn follow_links(&self, path: &str) -> Result<String> {
        Ok(path.to_owned())
    }

    /// Lists all files whose path starts with `prefix`, page by page, in the store's order.
    fn list(&self, prefix: String) -> BoxStream<'static, Result<FileEntry>>;

    /// Like [`Backend::list`], and may omit the paths that the plan does not need.
    fn list_with(&self, prefix: String, _plan: ListPlan) -> BoxStream<'static, Result<FileEntry>> {
        self.list(prefix)
    }

    /// Lists a page of one directory level.
    async fn list_directory(&self, request: PageRequest) -> Result<DirectoryPage> {
        page_of_listing(self.list(request.prefix.clone()), &request).await
    }

    /// Returns the current version of a file.
    async fn head(&self, path: &str) -> Result<FileEntry>;

    /// Opens a file for reading, pinned to a version.
    async fn open(&self, path: &str, version: &FileVersion) -> Result<Arc<dyn BackendFile>>;

    /// Reads small files whole. Returns `None` if the store has no faster way than opening each one.
    async fn read_at_once(&self, _files: Vec<(String, FileVersion)>) -> Option<Vec<Result<Bytes>>> {
        None
    }

    /// Reads the current version of a file in one request. `None` if it exceeds `limit`, or must be opened for another reason.
    async fn read_current(&self, _path: &str, _limit: u64) -> Result<Option<Bytes>> {
        Ok(None)
    }

    /// The error for writes and deletes. Only called on read-only stores.
    fn read_only(&self) -> Error {
        Error::not_supported("writing to locations of this kind")
    }

    /// Writes a file in one step. With `new`, fails if the file already exists.
    async fn put(&self, _path: &str, _bytes: Bytes, _new: bool) -> Result<()> {
        Err(self.read_only())
    }

    /// Writes a file in chunks. The file becomes visible only when the writer is finished.
    async fn writer(&self, _path: &str) -> Result<Box<dyn BackendWriter>> {
        Err(self.read_only())
    }

    /// Renames a file, replacing any existing file with the new name.
    async fn rename(&self, _from: &str, _to: &str) -> Result<()> {
        Err(self.read_only())
    }

    /// Deletes a file. A missing file is not an error.
    async fn delete(&self, _path: &str) -> Result<()> {
        Err(self.read_only())
    }

    /// Deletes, or moves to a destination, the version that [`Backend::head`] has just returned, and no later one. Returns false
    /// if it was kept.
    async fn remove_version(
        &self,
        _path: &str,
        _version: &FileVersion,
        _to: Option<&Destination>,
    ) -> Result<bool> {
        Err(self.read_only())
    }

    /// Completes or undoes a [`Backend::remove_version`] that a crash interrupted.
    async fn resume_removal(
        &self,
        _path: &str,
        _version: &FileVersion,
        _to: Option<&Destination>,
    ) -> Result<()> {
        Ok(())
    }

    /// Returns a time-limited URL that needs no credentials.
    async fn presign(&self, _upload: bool, _path: &str, _expires: Duration) -> Result<Presigned> {
        Err(Error::not_supported("PRESIGN in locations of this kind"))
    }
}

/// A time-limited URL for either downloading or uploading that needs no credentials.
#[derive(Debug)]
pub struct Presigned {
    /// Anyone who has this URL can access the file.
    pub url: Secret<String>,
    /// Headers that the request must carry.
    pub headers: Vec<(&'static str, &'static str)>,
}

/// A file pinned to one version. Every read fails with a conflict once that version no longer exists.
#[async_trait]
pub(crate) trait BackendFile: fmt::Debug + Send + Sync + 'static {
    /// Whether separately read ranges are guaranteed to come from the same version.
    fn can_split(&self) -> bool;

    /// Reads a range, which must be within the file.
    async fn read(&self, range: Range<u64>) -> Result<Bytes>;

    /// Returns the range if it is in the page cache.
    fn cached(&self, _range: Range<u64>) -> Option<CachedRange> {
        None
    }

    /// Streams the whole file in one pass.
    async fn stream(&self) -> Result<BoxStream<'static, Result<Bytes>>>;
}

/// A file that is being written.
#[async_trait]
pub(crate) trait BackendWriter: Send + 'static {
    async fn write(&mut self, bytes: Bytes) -> Result<()>;
    /// Makes the file durable and visible.
    async fn finish(&mut self) -> Result<()>;
    async fn abort(&mut self) -> Result<()>;
}
