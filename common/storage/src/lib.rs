//! Object stores: construction from a resolved location, listing, pinned reads, writes, and the adapter that lets the `iceberg`
//! crate use the same stack.
//!
//! Takes a [`StorageSpec`] (root, parameters, secrets, policy) and returns a [`Store`], which is cheap to clone. Paths are
//! relative to the root and were joined in [`stevedore_types::location`]. Every path is checked again before it reaches a
//! store, so nothing outside the root is read or written. Errors name the file, the store and a remedy, and never contain a
//! secret. Transient failures are retried with jitter, within a time budget.

mod backend;
pub mod buffers;
mod cached;
mod data_files;
mod destination;
mod directory;
pub mod early_sync;
pub mod egress;
mod error_chain;
mod failure;
mod file_tally;
mod fs;
mod http;
mod hub;
mod iceberg;
mod immutable_file;
mod ipfs;
mod list;
mod list_plan;
mod listing_response;
pub mod manifests;
mod markers;
mod object;
mod pinned;
mod prefetch;
pub mod queue;
mod reply;
mod response_document;
mod retry;
mod retry_after;
pub mod service;
mod sftp;
mod single_object;
mod source_reads;
mod store_cache;
pub mod table_scope;
mod table_uri;
#[cfg(test)]
mod tests;
mod throttling;
mod warehouse;
mod web;
mod xml;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub use backend::Presigned;
use backend::{Backend, BackendWriter};
use bytes::Bytes;
pub use cached::CachedRange;
pub use data_files::DataFiles;
use destination::Destination;
pub use directory::DirectoryPage;
use egress::EgressPolicy;
use failure::StoreLabel;
pub use file_tally::{FileTally, SKIPPED_CHANGED, SKIPPED_PARTIAL, SKIPPED_REVERTED, skipped_changed};
use fs::FsBackend;
pub use fs::protected::protect_local_path;
pub use fs::protected::{enters_allowed_directory, protect_credential_files, protected_local_paths};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use http::HttpBackend;
use hub::HubBackend;
pub use iceberg::MAX_METADATA_BYTES;
pub use iceberg::file_io;
pub use immutable_file::ImmutableFile;
use ipfs::IpfsBackend;
pub use list::{ListOptions, UNFINISHED};
pub use list_plan::{KnownPaths, ListPlan, RequestCount};
pub use markers::{Marker, MarkerFiles};
pub use object::SSE_TYPE;
pub use object::renewable;
pub use object::request_signer::RequestSigner;
pub use object::vending::{CredentialVendor, VendedCredentials};
use object::{ObjectBackend, Signing};
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::memory::InMemory;
pub use pinned::{PinnedFile, ReadAhead};
pub use sftp::LeaseArbiter;
use sftp::SftpBackend;
use sha2::{Digest, Sha256};
use stevedore_types::connection_options::{self, USE_MACHINE_IDENTITY};
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::location::{Location, check_store_path};
use stevedore_types::secret::Secret;
use stevedore_types::store_kind::StoreKind;
pub use store_cache::Stores;
use table_scope::{Access, TableScope};
pub use table_uri::canonical as canonical_uri;
pub use throttling::timeout_unless_throttled;
use tokio::sync::Semaphore;
pub use warehouse::Warehouse;

/// The operator's restrictions on what a store may access.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StoragePolicy {
    /// Whether network stores may be at loopback, private and link-local addresses.
    pub allow_private_network: bool,
    /// The directories under which `fs://` may read and write.
    pub allowed_fs_roots: Vec<PathBuf>,
    /// Whether connections may use the identity of the machine.
    pub allow_ambient_credentials: bool,
}

impl StoragePolicy {
    /// Returns the network part of the policy.
    pub fn egress(&self) -> EgressPolicy {
        EgressPolicy { allow_private_network: self.allow_private_network }
    }
}

/// Everything needed to build a store.
#[derive(Clone, PartialEq, Eq)]
pub struct StorageSpec {
    /// A directory, or a whole bucket, file system or host.
    pub root: Location,
    /// `endpoint_url`, `region`, … in lower case.
    pub params: BTreeMap<String, String>,
    /// `access_key_id`, `secret_access_key`, … in lower case.
    pub secrets: BTreeMap<String, Secret<String>>,
    pub policy: StoragePolicy,
}

impl fmt::Debug for StorageSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StorageSpec")
            .field("root", &self.root.to_string())
            .field("params", &self.params)
            .field("secrets", &self.secrets)
            .field("policy", &self.policy)
            .finish()
    }
}

impl StorageSpec {
    /// A spec without parameters and secrets.
    pub fn new(root: Location, policy: StoragePolicy) -> Self {
        Self { root, params: BTreeMap::new(), secrets: BTreeMap::new(), policy }
    }

    /// Builds a spec from a root in string form, as sent in messages between components.
    ///
    /// # Errors
    /// Same as [`Location::parse`]. Also fails if the root is not a directory.
    pub fn from_parts(
        root: &str,
        params: BTreeMap<String, String>,
        secrets: BTreeMap<String, Secret<String>>,
        policy: StoragePolicy,
    ) -> Result<Self> {
        let root = Location::parse(root)?;
        if !root.is_folder() {
            return Err(Error::invalid(format!("the root '{root}' of a store must be a directory")));
        }
        Ok(Self { root, params, secrets, policy })
    }

    /// The spec of the bucket or file system that holds a URI of Iceberg metadata, without credentials.
    ///
    /// # Errors
    /// Unsupported for stores other than S3, GCS, Azure and local directories.
    pub fn of_table_uri(uri: &str, policy: StoragePolicy) -> Result<Self> {
        let mut params = BTreeMap::new();
        let root = match table_uri::AzureUri::has_scheme(uri) {
            true => warehouse::azure_location(table_uri::top(uri), &mut params)?,
            false => Location::parse_root(table_uri::top(&table_uri::canonical(uri)))?,
        };
        match root.kind() {
            StoreKind::S3 | StoreKind::Gcs | StoreKind::Azblob | StoreKind::Fs => {
                Ok(Self { params, ..Self::new(root.store_root(), policy) })
            }
            other => Err(Error::not_supported(format!("tables in stores of type {other}"))),
        }
    }

    /// Asks an S3 bucket for its region.
    ///
    /// # Errors
    /// Storage, if the bucket does not respond.
    pub async fn detect_region(&self) -> Result<Option<String>> {
        object::region_of(self).await.map_err(|e| {
            Error::storage(format!(
                "cannot detect the region of '{}': {}",
                self.root,
                error_chain::root_cause(&e)
            ))
            .retryable(true)
        })
    }

    /// Returns the spec with a different root in the same store, such as an internal stage under the warehouse.
    #[must_use]
    pub fn at(&self, root: Location) -> Self {
        Self { root, ..self.clone() }
    }

    /// Fills in missing S3 settings from the standard `AWS_*` environment variables. Use only for the operator's own stores,
    /// such as the warehouse.
    #[must_use]
    pub(crate) fn with_aws_environment(mut self) -> Self {
        if self.root.kind() != StoreKind::S3 {
            return self;
        }
        let env = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        for (key, names) in [
            ("endpoint_url", ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
            ("region", ["AWS_REGION", "AWS_DEFAULT_REGION"]),
        ] {
            if let Some(value) = names.iter().find_map(|name| env(name)) {
                self.params.entry(key.into()).or_insert(value);
            }
        }
        if self.value("access_key_id").is_none()
            && self.value(USE_MACHINE_IDENTITY).as_deref() != Some("true")
        {
            for (key, name) in [
                ("access_key_id", "AWS_ACCESS_KEY_ID"),
                ("secret_access_key", "AWS_SECRET_ACCESS_KEY"),
                ("session_token", "AWS_SESSION_TOKEN"),
            ] {
                if let Some(value) = env(name) {
                    self.secrets.insert(key.into(), Secret::new(value));
                }
            }
        }
        self
    }

    /// Checks a spec whose options a user chose.
    ///
    /// # Errors
    /// Permission denied if it would disclose the machine's access token.
    pub fn check_untrusted(&self) -> Result<()> {
        object::identity::check_token_endpoint(self)
    }

    /// Returns a parameter or secret. Empty values count as absent.
    fn value(&self, key: &str) -> Option<String> {
        let secret = self.secrets.get(key).map(|secret| secret.expose().clone());
        secret.or_else(|| self.params.get(key).cloned()).filter(|value| !value.is_empty())
    }

    /// Hashes the whole spec, including secrets, as the cache key for [`Stores`].
    fn digest(&self) -> [u8; 32] {
        let mut hash = Sha256::new();
        let mut field = |text: &str| {
            hash.update((text.len() as u64).to_le_bytes());
            hash.update(text.as_bytes());
        };
        field(&self.root.to_string());
        for (key, value) in &self.params {
            field("p");
            field(key);
            field(value);
        }
        for (key, value) in &self.secrets {
            field("s");
            field(key);
            field(value.expose());
        }
        field(if self.policy.allow_private_network { "private" } else { "public" });
        field(if self.policy.allow_ambient_credentials { "ambient" } else { "own" });
        for root in &self.policy.allowed_fs_roots {
            field(&root.to_string_lossy());
        }
        hash.finalize().into()
    }
}

/// How many small files all users of a store read at a time, each on its own connection. At 30 ms per request, 256 reach the
/// request rate that object stores allow. Other servers get fewer.
fn small_file_concurrency(storage: StoreKind) -> usize {
    use StoreKind::{Azblob, Cos, Gcs, Oss, S3};
    if matches!(storage, S3 | Azblob | Gcs | Oss | Cos) { 256 } else { 96 }
}

/// A store at a root. Paths are relative to the root and use `/`.
#[derive(Clone)]
pub struct Store {
    backend: Arc<dyn Backend>,
    object: Option<ObjectBackend>,
    root: Arc<Location>,
    /// The top of the bucket or file system, as written in Iceberg metadata.
    top_uri: Arc<str>,
    scope: Option<Arc<TableScope>>,
    small_reads: Arc<Semaphore>,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.root.to_string()).finish()
    }
}

impl Store {
    /// Builds the store for a spec. The only I/O is resolving the allowed local roots.
    ///
    /// # Errors
    /// Invalid parameters; a location that the policy blocks; an unsupported feature.
    pub fn build(spec: &StorageSpec) -> Result<Self> {
        Self::build_with(spec, None)
    }

    fn build_with(spec: &StorageSpec, arbiter: Option<&Arc<dyn LeaseArbiter>>) -> Result<Self> {
        if let Some((spec, scope)) = spec.split_scope()? {
            return Ok(Self::build_with(&spec, arbiter)?.confined(scope));
        }
        if !spec.root.is_folder() {
            return Err(Error::invalid(format!("the root '{}' of a store must be a directory", spec.root)));
        }
        connection_options::check(spec.root.kind(), &|option| spec.value(option))?;
        let of_object = |object| Ok(Self::of_object(object, spec));
        let backend: Arc<dyn Backend> = match spec.root.kind() {
            StoreKind::S3 if spec.value("region").is_some() => return of_object(object::s3(spec)?),
            StoreKind::S3 => object::s3_of_any_region(spec)?,
            StoreKind::Azblob => return of_object(object::azblob(spec)?),
            StoreKind::Gcs => return of_object(object::gcs(spec)?),
            StoreKind::Oss => return of_object(object::oss(spec)?),
            StoreKind::Cos => return of_object(object::cos(spec)?),
            StoreKind::Hf => Arc::new(HubBackend::new(spec)?),
            StoreKind::Ipfs => Arc::new(IpfsBackend::new(spec)?),
            StoreKind::Fs => Arc::new(FsBackend::new(&spec.policy.allowed_fs_roots)?),
            StoreKind::Http | StoreKind::Https => {
                Arc::new(HttpBackend::new(&spec.root, spec.secrets.clone(), spec.policy.egress())?)
            }
            StoreKind::Sftp => Arc::new(SftpBackend::new(spec, arbiter)?),
            StoreKind::Memory => return Err(Error::not_supported("in-memory stores outside of tests")),
        };
        Ok(Self::new(backend, spec))
    }

    /// Creates an in-memory store, for tests.
    pub fn in_memory() -> Self {
        let object = ObjectBackend {
            refuses_conditions: Arc::default(),
            store: Arc::new(InMemory::new()),
            pages: None,
            bucket: None,
            hides_prefix: false,
            copies_later: false,
            copy_headers: None,
            signing: Signing::NoKey,
            label: StoreLabel { bucket: None, place: "the in-memory store".into(), keys: "" },
        };
        Self::of_object(object, &StorageSpec::new(Location::memory(), StoragePolicy::default()))
    }

    fn new(backend: Arc<dyn Backend>, spec: &StorageSpec) -> Self {
        Self {
            backend,
            object: None,
            root: Arc::new(spec.root.clone()),
            top_uri: table_uri::of_store(spec).into(),
            scope: None,
            small_reads: Arc::new(Semaphore::new(small_file_concurrency(spec.root.kind()))),
        }
    }

    fn of_object(object: ObjectBackend, spec: &StorageSpec) -> Self {
        Self { object: Some(object.clone()), ..Self::new(Arc::new(object), spec) }
    }

    pub fn root(&self) -> &Location {
        &self.root
    }

    /// Checks that the operator's policy allows this path, as far as that can be determined without network access. A local
    /// path must be under an allowed directory.
    pub fn check_allowed(&self, path: &str) -> Result<()> {
        self.backend.check_allowed(&self.full_prefix(path)?)
    }

    /// Returns the store with a different root in the same bucket or file system.
    ///
    /// # Errors
    /// Internal, if the location is in another store.
    pub fn at(&self, root: Location) -> Result<Self> {
        if root.store_root() != self.root.store_root() || !root.is_folder() {
            return Err(Error::internal(format!(
                "'{root}' is not a directory in '{}'",
                self.root.store_root()
            )));
        }
        Ok(Self { root: Arc::new(root), ..self.clone() })
    }

    /// Returns the underlying `ObjectStore` for libraries that need one. It is rooted at the top of the bucket or file system
    /// and takes paths from [`Store::object_path`]. It does not check allowed roots, so use it only for our own files. Returns
    /// `None` if `object_store` does not support this store, or if the region is detected on first use.
    pub fn object_store(&self) -> Option<Arc<dyn ObjectStore>> {
        match (&self.object, self.root.kind()) {
            (Some(object), _) => Some(Arc::clone(&object.store)),
            (None, StoreKind::Fs) => Some(Arc::new(LocalFileSystem::new())),
            _ => None,
        }
    }

    /// Returns the path of a file in [`Store::object_store`].
    ///
    /// # Errors
    /// Invalid input if the path is not a file path under the root.
    pub fn object_path(&self, path: &str) -> Result<object_store::path::Path> {
        let full = self.full_path(path)?;
        if let Some(scope) = &self.scope {
            // Table writers create files below this path without asking the store again.
            let directory = format!("{full}/");
            scope.check(&directory, Access::Write)?;
            self.backend.check_writable(&directory)?;
        }
        listing_response::path(&full).ok_or_else(|| Error::invalid(format!("invalid path '{path}'")))
    }

    /// Returns the absolute URI of the root as written in Iceberg metadata, without a trailing slash: `s3://bucket/wh`,
    /// `file:///data/wh`.
    pub fn root_uri(&self) -> String {
        let root = self.uri("");
        root.strip_suffix('/').map(str::to_owned).unwrap_or(root)
    }

    /// Returns the absolute URI of a path as written in Iceberg metadata.
    pub fn uri(&self, path: &str) -> String {
        format!("{}{}{path}", self.top_uri, self.root.path())
    }

    /// Converts an absolute URI from Iceberg metadata to a path relative to the root.
    ///
    /// # Errors
    /// Invalid input for a URI outside the root.
    pub fn path_of_uri(&self, uri: &str) -> Result<String> {
        let (root, plain) = (self.uri(""), table_uri::canonical(uri));
        let path = plain
            .strip_prefix(&root)
            .ok_or_else(|| Error::invalid(format!("'{uri}' is outside of '{root}'")))?;
        Ok(path.to_owned())
    }

    fn full_path(&self, path: &str) -> Result<String> {
        let full = format!("{}{path}", self.root.path());
        check_store_path(self.root.kind(), &full)?;
        if path.is_empty() {
            return Err(Error::invalid("an empty path names no file"));
        }
        Ok(full)
    }

    async fn path_to_read(&self, path: &str) -> Result<String> {
        let full = self.full_path(path)?;
        self.check_scope(&full, Access::ReadUnowned)?;
        if self.scope.is_some() {
            self.check_unowned(&full).boxed().await?;
        }
        Ok(full)
    }

    fn path_to_write(&self, path: &str) -> Result<String> {
        let full = self.full_path(path)?;
        self.check_scope(&full, Access::Write)?;
        Ok(full)
    }

    fn full_prefix(&self, prefix: &str) -> Result<String> {
        let full = format!("{}{prefix}", self.root.path());
        if !full.is_empty() {
            check_store_path(self.root.kind(), full.trim_end_matches('/'))?;
        }
        self.check_scope(&full, Access::Write)?;
        Ok(full)
    }

    fn below_root(&self, mut entry: FileEntry) -> FileEntry {
        if let Some(below) = entry.path.strip_prefix(self.root.path()) {
            entry.path = below.to_owned();
        }
        entry
    }

    fn list_raw(&self, prefix: &str, plan: ListPlan) -> BoxStream<'static, Result<FileEntry>> {
        let full = match self.full_prefix(prefix) {
            Ok(full) => full,
            Err(e) => return futures::stream::once(async move { Err(e) }).boxed(),
        };
        let this = self.clone();
        self.backend
            .list_with(full, plan.under_root(self.root.path()))
            .map_ok(move |entry| this.below_root(entry))
            .boxed()
    }

    /// Resolves a name from FILES relative to a raw prefix.
    fn join_file(&self, prefix: &str, file: &str) -> Result<String> {
        let joined = self.root.join(prefix)?.join_file(file)?;
        joined
            .path()
            .strip_prefix(self.root.path())
            .map(str::to_owned)
            .ok_or_else(|| Error::internal(format!("'{joined}' left '{}'", self.root)))
    }

    /// Returns the current version of a file.
    ///
    /// # Errors
    /// Not found, naming the file; other store errors.
    pub async fn head(&self, path: &str) -> Result<FileEntry> {
        let entry = self.backend.head(&self.path_to_read(path).await?).await?;
        Ok(self.below_root(entry))
    }

    /// Opens a file for reading, pinned to the version that was listed.
    ///
    /// # Errors
    /// Conflict if the file has already changed. Some stores detect this only on the first read.
    pub async fn open(&self, path: &str, version: &FileVersion) -> Result<PinnedFile> {
        let file = self.backend.open(&self.path_to_read(path).await?, version).await?;
        Ok(PinnedFile::new(file, path, version.clone()))
    }

    /// Reads small files whole, each pinned to the version that was listed. Returns one result per file, in order.
    pub async fn read_small(&self, files: Vec<(String, FileVersion)>) -> Vec<Result<Bytes>> {
        let full = files.iter().map(|(path, version)| Ok((self.full_path(path)?, version.clone())));
        if self.scope.is_none()
            && let Ok(full) = full.collect::<Result<Vec<_>>>()
            && let Some(read) = self.backend.read_at_once(full).await
        {
            return read;
        }
        let reads = files.into_iter().map(|(path, version)| async move {
            // The semaphore is never closed.
            let _permit = self.small_reads.acquire().await;
            self.open(&path, &version).await?.read_all(version.size).await
        });
        futures::future::join_all(reads).await
    }

    /// Opens the current version of a file: calls [`Store::head`], then [`Store::open`].
    pub async fn open_current(&self, path: &str) -> Result<PinnedFile> {
        let entry = self.head(path).await?;
        self.open(path, &entry.version).await
    }

    /// Writes a whole file, replacing any existing one.
    pub async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        self.backend.put(&self.path_to_write(path)?, bytes, false).await
    }

    /// Writes a whole file that must not exist yet.
    ///
    /// # Errors
    /// Already exists; other store errors.
    pub async fn put_new(&self, path: &str, bytes: Bytes) -> Result<()> {
        self.backend.put(&self.path_to_write(path)?, bytes, true).await
    }

    /// Writes a file in chunks. It is visible and durable when [`StoreWriter::finish`] returns.
    pub async fn writer(&self, path: &str) -> Result<StoreWriter> {
        Ok(StoreWriter(self.backend.writer(&self.path_to_write(path)?).await?))
    }

    /// Renames a file within the root, replacing any existing file with the new name. On object stores this is a server-side
    /// copy followed by a delete.
    ///
    /// # Errors
    /// Not found, naming the file; other store errors.
    pub async fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.backend.rename(&self.path_to_write(from)?, &self.path_to_write(to)?).await
    }

    /// Deletes a file. A missing file is not an error.
    pub async fn delete(&self, path: &str) -> Result<()> {
        self.backend.delete(&self.path_to_write(path)?).await
    }

    /// Deletes a file if it still has the given version. Returns whether it was deleted or was already missing.
    ///
    /// A version that arrives during the call is kept, unless the store lacks conditional deletes. On an object store, it counts
    /// as having arrived after the deletion. Repeat a call that a crash has interrupted.
    pub async fn delete_if_unchanged(&self, path: &str, version: &FileVersion) -> Result<bool> {
        self.remove_if_unchanged(&self.path_to_write(path)?, version, None).await
    }

    /// Like [`Store::delete_if_unchanged`], but the file is kept at the path `to`, with a suffix if that is taken. A repeated
    /// call makes no second copy.
    pub async fn move_if_unchanged(&self, file: &FileEntry, to: &str) -> Result<bool> {
        if file.path == to {
            return Err(Error::invalid(format!("cannot move '{to}' to itself")));
        }
        let destination = Destination::new(self.path_to_write(to)?, file);
        let _lock = destination.lock(self.root().authority()).await;
        self.remove_if_unchanged(&self.path_to_write(&file.path)?, &file.version, Some(&destination)).await
    }

    async fn remove_if_unchanged(
        &self,
        full: &str,
        version: &FileVersion,
        to: Option<&Destination>,
    ) -> Result<bool> {
        self.backend.resume_removal(full, version, to).await?;
        match self.backend.head(full).await {
            Ok(entry) if entry.version.same_content(version) => {
                self.backend.remove_version(full, &entry.version, to).await
            }
            Ok(_) => Ok(false),
            Err(e) if e.kind() == stevedore_types::ErrorKind::NotFound => Ok(true),
            Err(e) => Err(e),
        }
    }

    /// Deletes everything under one of our own directories. Returns the number of files deleted.
    ///
    /// # Errors
    /// Store errors; invalid input if the prefix is empty or has no trailing slash.
    pub async fn delete_folder(&self, folder: &str) -> Result<u64> {
        if !folder.ends_with('/') {
            return Err(Error::invalid(format!("'{folder}' is not a directory")));
        }
        let this = self;
        self.list_raw(folder, ListPlan::default())
            .map(|entry| async move {
                this.delete(&entry?.path).await?;
                Ok::<u64, Error>(1)
            })
            .buffer_unordered(8)
            .try_fold(0, |sum, one| std::future::ready(Ok(sum + one)))
            .await
    }

    /// Aborts the unfinished multipart uploads under a raw prefix in one of our own directories. Returns their number.
    pub async fn abort_uploads(&self, prefix: &str) -> Result<u64> {
        match self.object.as_ref().and_then(|object| object.bucket.as_ref()) {
            Some(bucket) => bucket.abort_uploads(&self.full_prefix(prefix)?).await,
            None => Ok(0),
        }
    }

    /// Returns the time that the store reports when it is asked about a path, if it reports one.
    pub async fn time(&self, path: &str) -> Result<Option<chrono::DateTime<chrono::Utc>>> {
        match self.object.as_ref().and_then(|object| object.bucket.as_ref()) {
            Some(bucket) => bucket.time(&self.full_path(path)?).await,
            None => Ok(None),
        }
    }

    /// Returns a time-limited URL with which anyone can download or upload a file.
    ///
    /// # Errors
    /// Not supported if the store cannot sign URLs or has no signing key.
    pub async fn presign(&self, upload: bool, path: &str, expires: Duration) -> Result<Presigned> {
        self.backend.presign(upload, &self.path_to_write(path)?, expires).await
    }
}

/// A file that is being written. Dropping the writer leaves no visible file.
pub struct StoreWriter(Box<dyn BackendWriter>);

impl fmt::Debug for StoreWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StoreWriter")
    }
}

impl StoreWriter {
    /// Appends bytes.
    ///
    /// # Errors
    /// Store errors, after which the file is lost.
    pub async fn write(&mut self, bytes: Bytes) -> Result<()> {
        self.0.write(bytes).await
    }

    /// Makes the file durable and visible.
    ///
    /// # Errors
    /// Store errors, after which it is unknown whether the file exists.
    pub async fn finish(mut self) -> Result<()> {
        self.0.finish().await
    }

    /// Aborts the write and frees the data that the store has received.
    pub async fn abort(mut self) -> Result<()> {
        self.0.abort().await
    }
}
