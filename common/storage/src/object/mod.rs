//! Stores backed by `object_store`: S3 and S3-compatible services, Azure Blob Storage, Google Cloud Storage, and an in-memory
//! store for tests.
//!
//! The submodules build a store from a spec; all other code is shared. No store uses the machine's identity unless the operator
//! allows it ([`super::StoragePolicy`]).

pub(crate) mod api;
mod assume_role;
mod azblob;
mod bucket_client;
mod cloud_store;
mod conditional_delete;
mod conditional_move;
mod directory;
mod gcs;
pub(crate) mod identity;
mod listing;
mod pages;
pub mod renewable;
pub(crate) mod request_signer;
mod s3;
mod s3_region;
mod stored_encoding;
mod token_client;
pub(crate) mod vending;
mod writer;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use api::Api;
pub(crate) use assume_role::AssumedRole;
use async_trait::async_trait;
pub(crate) use azblob::azblob;
use bucket_client::{BucketClient, Header};
use bytes::Bytes;
use cloud_store::CloudStore;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
pub(crate) use gcs::gcs;
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::signer::Signer;
use object_store::{
    BackoffConfig, GetOptions, GetRange, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutOptions,
    RetryConfig,
};
pub use s3::SSE_TYPE;
pub(crate) use s3::{cos, oss, region_of, s3, s3_of_any_region};
use stevedore_types::diagnostic::Code;
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::secret::Secret;
use tokio::sync::Semaphore;
use writer::{ObjectWriter, PartSizes};

use super::StorageSpec;
use super::backend::{Backend, BackendFile, BackendWriter, Presigned};
use super::egress::backoff;
use super::failure::{StoreLabel, changed, status_of};
use super::pinned::{PinnedFile, ReadAhead};
use crate::destination::Destination;
use crate::directory::{DirectoryPage, PageRequest};
use crate::list_plan::ListPlan;
use crate::listing_response;

/// How long to wait for an asynchronous server-side copy.
const COPY_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Bounds the memory of the copies and comparisons that stream through this process. It is never closed.
static STREAMED_FILES: Semaphore = Semaphore::const_new(4);

/// An `object_store` store, together with its raw-prefix listing and its URL signer.
#[derive(Clone)]
pub(crate) struct ObjectBackend {
    pub(crate) store: Arc<dyn ObjectStore>,
    /// `None` for the in-memory store.
    pub(crate) pages: Option<Arc<dyn PaginatedListStore>>,
    /// `None` for the in-memory store.
    pub(crate) bucket: Option<Arc<BucketClient>>,
    /// The library omits from a listing the object whose name equals the prefix.
    pub(crate) hides_prefix: bool,
    /// The store may acknowledge a copy before it is complete.
    pub(crate) copies_later: bool,
    /// The headers that encrypt a copy as the connection demands. `None` if only the library can request a copy.
    pub(crate) copy_headers: Option<Vec<Header>>,
    /// The store has refused a conditional delete, and accepted a plain one.
    pub(crate) refuses_conditions: Arc<AtomicBool>,
    pub(crate) signing: Signing,
    pub(crate) label: StoreLabel,
}

/// How URLs of a store are signed.
#[derive(Clone)]
pub(crate) enum Signing {
    With {
        signer: Arc<dyn Signer>,
        /// Headers that an upload must carry. `None` if a signed upload would bypass the connection's KMS key.
        upload_headers: Option<&'static [(&'static str, &'static str)]>,
        /// The assumed role, if any. Its credentials may expire before a URL signed with them does.
        role: Option<Arc<AssumedRole>>,
    },
    /// There is no key to sign with.
    NoKey,
    /// Every request needs the customer's encryption key.
    CustomerKey,
    /// The library can sign only for this host, but the store is at a different one.
    OnlyFor(&'static str),
}

impl Signing {
    pub(crate) fn with(signer: Option<Arc<dyn Signer>>) -> Self {
        signer.map_or(Self::NoKey, |signer| Self::With { signer, upload_headers: Some(&[]), role: None })
    }
}

impl fmt::Debug for ObjectBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ObjectBackend").field(&self.label.place).finish()
    }
}

impl ObjectBackend {
    fn new<S: ObjectStore + PaginatedListStore + MultipartStore>(
        store: Arc<S>,
        bucket: BucketClient,
        signing: Signing,
    ) -> Self {
        let bucket = Arc::new(bucket);
        Self {
            store: Arc::new(CloudStore {
                store: store.clone(),
                uploads: store.clone(),
                bucket: Arc::clone(&bucket),
            }),
            pages: Some(store),
            hides_prefix: false,
            copies_later: false,
            copy_headers: Some(Vec::new()),
            refuses_conditions: Arc::default(),
            signing,
            label: bucket.label.clone(),
            bucket: Some(bucket),
        }
    }

    fn path(&self, path: &str) -> Result<Path> {
        listing_response::path(path)
            .ok_or_else(|| Error::invalid(format!("the file name '{path}' cannot be used in a request")))
    }

    fn version(&self, meta: &ObjectMeta) -> FileVersion {
        FileVersion {
            size: meta.size,
            etag: meta
                .e_tag
                .as_deref()
                .map(|etag| etag.trim_matches('"').to_owned())
                .filter(|etag| !is_placeholder(etag, meta.size)),
            version: meta.version.clone(),
            last_modified_ms: meta.last_modified.timestamp_millis(),
        }
    }

    fn entry(&self, meta: &ObjectMeta) -> FileEntry {
        FileEntry {
            path: listing_response::raw(meta.location.as_ref()).into_owned(),
            version: self.version(meta),
        }
    }

    /// Whether a listing may omit a file whose name equals `prefix`.
    fn may_hide(&self, prefix: &str) -> bool {
        self.hides_prefix && !prefix.is_empty() && !prefix.ends_with('/')
    }

    async fn find(&self, name: &str) -> Result<Option<FileEntry>> {
        match self.store.head(&self.path(name)?).await {
            Ok(meta) => Ok(Some(self.entry(&meta))),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.label.explain(error, name)),
        }
    }
}

/// A gateway to a file system may give one ETag to all the files that were not uploaded through it: zeros, or the MD5 of no bytes.
fn is_placeholder(etag: &str, size: u64) -> bool {
    let hash = etag.split_once('-').map_or(etag, |(hash, _)| hash);
    etag.is_empty()
        || hash.len() >= 32 && hash.bytes().all(|byte| byte == hash.as_bytes()[0])
        || size > 0 && hash == "d41d8cd98f00b204e9800998ecf8427e"
}

/// The retry policy for transient failures. Retries for a busy store are handled in [`super::egress`].
fn retries() -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig {
            init_backoff: Duration::from_millis(100),
            max_backoff: Duration::from_secs(3),
            base: 2.0,
        },
        max_retries: 6,
        retry_timeout: Duration::from_secs(30),
    }
}

/// Returns ENDPOINT_URL of a spec after checking it against the policy.
pub(crate) fn endpoint_of(spec: &StorageSpec) -> Result<Option<url::Url>> {
    let endpoint = spec.value("endpoint_url").map(|text| endpoint_url("ENDPOINT_URL", &text)).transpose()?;
    if let Some(endpoint) = &endpoint {
        spec.policy.egress().check_host(endpoint.host_str().unwrap_or_default())?;
    }
    Ok(endpoint)
}

/// Parses an endpoint URL. The scheme defaults to `https://`.
pub(crate) fn endpoint_url(option: &str, text: &str) -> Result<url::Url> {
    let text = text.trim();
    let full = if text.contains("://") { text.to_owned() } else { format!("https://{text}") };
    let wrong = |what: &str| {
        Error::invalid(format!("invalid {option}: {what}")).hint("use the form https://host[:port]")
    };
    let url = url::Url::parse(&full).map_err(|e| wrong(&e.to_string()))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(wrong("it must be http or https"));
    }
    if url.host_str().is_none() || !url.username().is_empty() || url.password().is_some() {
        return Err(wrong("it must have a host, and no user name or password"));
    }
    Ok(url)
}

#[async_trait]
impl Backend for ObjectBackend {
    fn list(&self, prefix: String) -> BoxStream<'static, Result<FileEntry>> {
        self.list_with(prefix, ListPlan::default())
    }

    fn list_with(&self, prefix: String, plan: ListPlan) -> BoxStream<'static, Result<FileEntry>> {
        listing::list(self.clone(), prefix, plan)
    }

    async fn list_directory(&self, request: PageRequest) -> Result<DirectoryPage> {
        directory::page(self, request).await
    }

    async fn head(&self, path: &str) -> Result<FileEntry> {
        let meta = self.label.ok(self.store.head(&self.path(path)?).await, path)?;
        Ok(self.entry(&meta))
    }

    async fn open(&self, path: &str, version: &FileVersion) -> Result<Arc<dyn BackendFile>> {
        Ok(Arc::new(ObjectFile {
            path: self.path(path)?,
            name: path.to_owned(),
            backend: self.clone(),
            version: version.clone(),
        }))
    }

    async fn read_current(&self, path: &str, limit: u64) -> Result<Option<Bytes>> {
        let got = self.label.ok(self.store.get_opts(&self.path(path)?, GetOptions::default()).await, path)?;
        let size = got.meta.size;
        if size > limit {
            return Ok(None);
        }
        // The reads of an opened file retry after a broken response.
        Ok(got.bytes().await.ok().filter(|bytes| bytes.len() as u64 == size))
    }

    async fn put(&self, path: &str, bytes: Bytes, new: bool) -> Result<()> {
        let mode = if new { PutMode::Create } else { PutMode::Overwrite };
        let options = PutOptions { mode, ..Default::default() };
        let put = self.store.put_opts(&self.path(path)?, bytes.into(), options).await;
        match put {
            // When two conditional puts race, S3 returns "precondition failed" to the loser.
            Err(object_store::Error::Precondition { .. }) if new => {
                Err(Error::already_exists(format!("file '{path}' already exists in {}", self.label.place)))
            }
            other => self.label.ok(other, path).map(|_| ()),
        }
    }

    async fn writer(&self, path: &str) -> Result<Box<dyn BackendWriter>> {
        let store = Arc::clone(&self.store);
        let sizes = self.bucket.as_ref().map_or(PartSizes::Growing, |bucket| PartSizes::at(&bucket.url));
        Ok(Box::new(ObjectWriter::new(store, self.path(path)?, path, self.label.clone(), sizes)))
    }

    async fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.copy(from, to).await?;
        if self.copies_later && self.find_complete(to).await?.is_none() {
            return Err(Error::storage(format!("{} failed to copy '{from}' to '{to}'", self.label.place))
                .retryable(true));
        }
        self.delete(from).await
    }

    async fn delete(&self, path: &str) -> Result<()> {
        match self.store.delete(&self.path(path)?).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            other => self.label.ok(other, path),
        }
    }

    async fn remove_version(
        &self,
        path: &str,
        version: &FileVersion,
        to: Option<&Destination>,
    ) -> Result<bool> {
        match to {
            Some(to) => conditional_move::move_version(self, path, version, to).await,
            None => conditional_delete::delete(self, path, version).await.map(|()| true),
        }
    }

    async fn presign(&self, upload: bool, path: &str, expires: Duration) -> Result<Presigned> {
        let place = &self.label.place;
        let (signer, upload_headers) = match &self.signing {
            Signing::With { upload_headers: None, .. } if upload => {
                return Err(Error::not_supported(format!("PRESIGN UPLOAD in {place} with SSE_KMS_KEY_ID")));
            }
            Signing::CustomerKey => {
                return Err(Error::not_supported(format!("PRESIGN in {place} with MASTER_KEY")));
            }
            Signing::With { signer, upload_headers, role } => {
                if let Some(role) = role {
                    role.lasts(expires).await?;
                }
                (signer, upload_headers)
            }
            Signing::NoKey => {
                return Err(Error::not_supported(format!("PRESIGN in {place} without a signing key"))
                    .hint("use a connection with access keys, ACCOUNT_KEY on Azure, or CREDENTIAL on GCS"));
            }
            Signing::OnlyFor(host) => {
                return Err(Error::not_supported(format!("PRESIGN in {place}: URLs are signed for {host}"))
                    .hint("remove ENDPOINT_URL from the connection"));
            }
        };
        let expires = self.limit_to_credentials(expires).await?;
        let method = if upload { reqwest::Method::PUT } else { reqwest::Method::GET };
        let url = self.label.ok(signer.signed_url(method, &self.path(path)?, expires).await, path)?;
        let headers = upload_headers.filter(|_| upload).unwrap_or_default().to_vec();
        Ok(Presigned { url: Secret::new(url.to_string()), headers })
    }
}

impl ObjectBackend {
    /// A signed URL ends with the machine's temporary credentials. These rarely have a whole hour left, so a lifetime up to that,
    /// which is the default, is shortened instead of refused.
    async fn limit_to_credentials(&self, wanted: Duration) -> Result<Duration> {
        let Some(Api::S3 { credentials: Some(provider), .. }) =
            self.bucket.as_ref().map(|bucket| &bucket.api)
        else {
            return Ok(wanted);
        };
        match token_client::time_left(&self.label.ok(provider.get_credential().await, "")?.key_id) {
            Some(left) if wanted > left.max(Duration::from_hours(1)) => Err(Error::invalid(format!(
                "the machine's credentials end in {} seconds, and so would a URL for {}",
                left.as_secs(),
                wanted.as_secs()
            ))
            .hint("set a shorter EXPIRE, or use a connection with its own keys")),
            left => Ok(left.map_or(wanted, |left| left.min(wanted))),
        }
    }

    /// Copies the current version of a file, replacing any file with the new name.
    async fn copy(&self, from: &str, to: &str) -> Result<()> {
        match self.store.copy(&self.path(from)?, &self.path(to)?).await {
            // S3 returns these statuses for a copy of more than 5 GB.
            Err(error) if matches!(status_of(&error), Some(400 | 413)) => self.copy_in_parts(from, to).await,
            copied => self.label.ok(copied, from),
        }
    }

    /// Copies a file through this process.
    async fn copy_in_parts(&self, from: &str, to: &str) -> Result<()> {
        let _permit = STREAMED_FILES.acquire().await;
        let version = Backend::head(self, from).await?.version;
        let file = PinnedFile::new(self.open(from, &version).await?, from, version);
        let mut chunks = file.chunks(0..file.size(), ReadAhead::default());
        let mut writer = self.writer(to).await?;
        let copied = async {
            while let Some(chunk) = chunks.try_next().await? {
                writer.write(chunk).await?;
            }
            Ok(())
        };
        match copied.await {
            Ok(()) => writer.finish().await,
            Err(error) => {
                if let Err(left) = writer.abort().await {
                    tracing::debug!(to, %left, "an unfinished copy was left behind");
                }
                Err(error)
            }
        }
    }

    /// Like [`Self::find`], but waits while the file is the target of an asynchronous copy, and deletes it if that has failed.
    /// Neither its size nor its bytes show how far the copy is.
    async fn find_complete(&self, path: &str) -> Result<Option<FileEntry>> {
        let Some(bucket) = self.bucket.as_ref().filter(|_| self.copies_later) else {
            return self.find(path).await;
        };
        let (began, mut attempt) = (Instant::now(), 1);
        while let Some(headers) = bucket.head(self.path(path)?.as_ref()).await? {
            match headers.get("x-ms-copy-status").map(|status| status.as_bytes()) {
                None | Some(b"success") => return self.find(path).await,
                Some(b"pending") if began.elapsed() < COPY_TIMEOUT => {
                    tokio::time::sleep(backoff(attempt)).await
                }
                Some(b"pending") => {
                    let (place, minutes) = (&self.label.place, COPY_TIMEOUT.as_secs() / 60);
                    return Err(Error::unavailable(format!(
                        "{place} did not finish copying to '{path}' within {minutes} minutes"
                    )));
                }
                Some(_) => return self.delete(path).await.map(|()| None),
            }
            attempt += 1;
        }
        Ok(None)
    }
}

#[derive(Debug)]
struct ObjectFile {
    backend: ObjectBackend,
    path: Path,
    name: String,
    version: FileVersion,
}

impl ObjectFile {
    fn options(&self, range: Option<Range<u64>>) -> GetOptions {
        let if_match = self.version.etag.as_deref().map(|etag| format!("\"{etag}\""));
        GetOptions {
            // Requesting a specific version requires a separate permission.
            version: self.version.version.clone().filter(|_| if_match.is_none()),
            if_match,
            range: range.map(GetRange::Bounded),
            ..Default::default()
        }
    }

    async fn get(&self, range: Option<Range<u64>>) -> Result<object_store::GetResult> {
        let got = self.backend.store.get_opts(&self.path, self.options(range)).await;
        let got = match got {
            Err(object_store::Error::NotFound { .. }) => {
                return Err(Error::not_found(format!(
                    "file '{}' no longer exists in {}",
                    self.name, self.backend.label.place
                ))
                .diagnosed(Code::MISSING_FILE));
            }
            other => self.backend.label.ok(other, &self.name)?,
        };
        // Some compatible stores ignore If-Match, so also compare the version in the response. Without a validator, only the
        // size can be compared.
        let sent = self.backend.version(&got.meta);
        let other = |told: &Option<String>, listed: &Option<String>| {
            told.is_some() && listed.is_some() && told != listed
        };
        if sent.size != self.version.size
            || other(&sent.etag, &self.version.etag)
            || other(&sent.version, &self.version.version)
        {
            return Err(changed(&self.name));
        }
        Ok(got)
    }
}

#[async_trait]
impl BackendFile for ObjectFile {
    fn can_split(&self) -> bool {
        self.version.has_validator()
    }

    async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let got = self.get(Some(range)).await?;
        self.backend.label.ok(got.bytes().await, &self.name)
    }

    async fn stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        let got = self.get(None).await?;
        let (label, name) = (self.backend.label.clone(), self.name.clone());
        Ok(got.into_stream().map_err(move |e| label.explain(e, &name)).boxed())
    }
}
