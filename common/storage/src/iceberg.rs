//! Implements the `iceberg` crate's storage traits on a [`Store`], so that all I/O uses one storage stack.
//!
//! The traits require serialisation, but handles cannot be serialised and secrets must never be. A deserialised value is
//! therefore unconnected, and every operation on it fails.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use iceberg::io::{
    FileIO, FileIOBuilder, FileMetadata, FileRead, FileWrite, InputFile, OutputFile, Storage, StorageConfig,
    StorageFactory,
};
use serde::{Deserialize, Serialize};
use stevedore_types::error::{Error, ErrorKind};

use super::{PinnedFile, Store, StoreWriter};

type Result<T> = std::result::Result<T, iceberg::Error>;

/// The maximum stored size of a table's metadata file, manifest list, manifest or load record.
pub const MAX_METADATA_BYTES: u64 = 256 << 20;
/// Smaller files are read in one request, without a check of their first bytes.
const UNCHECKED_BYTES: u64 = 16 << 20;
/// JSON, Avro, gzip, Zstandard and Iceberg's encryption.
const METADATA_MAGIC: [&[u8]; 5] = [b"{", b"Obj\x01", b"\x1f\x8b", b"\x28\xb5\x2f\xfd", b"AGS1"];

/// Returns a `FileIO` for a store. Paths are absolute URIs under the store's root, as returned by [`Store::uri`].
pub fn file_io(store: &Store) -> FileIO {
    // Caches keep the files of differently configured `FileIO`s apart.
    let scope = store.scope.as_ref().map(|scope| ("scope", scope.digest()));
    FileIOBuilder::new(Arc::new(StoreFactory { store: Some(store.clone()) })).with_props(scope).build()
}

/// Refuses a table's file that is too large to be read whole. Only metadata is read that way.
async fn check_size(file: &PinnedFile, uri: &str) -> stevedore_types::Result<()> {
    let refuse = |reason: &str| Err(Error::bad_data(format!("'{uri}' has {} bytes, {reason}", file.size())));
    if file.size() > MAX_METADATA_BYTES {
        return refuse(&format!("but the limit for metadata is {} MiB", MAX_METADATA_BYTES >> 20));
    }
    if file.size() > UNCHECKED_BYTES {
        let start = file.read_range(0..64).await?;
        if !METADATA_MAGIC.iter().any(|magic| start.trim_ascii_start().starts_with(magic)) {
            return refuse("and is not a metadata file");
        }
    }
    Ok(())
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct StoreFactory {
    #[serde(skip)]
    store: Option<Store>,
}

#[typetag::serde(name = "stevedore")]
impl StorageFactory for StoreFactory {
    fn build(&self, _config: &StorageConfig) -> Result<Arc<dyn Storage>> {
        Ok(Arc::new(StoreStorage { store: self.store.clone() }))
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct StoreStorage {
    #[serde(skip)]
    store: Option<Store>,
}

fn explain(e: Error) -> iceberg::Error {
    let kind = match e.kind() {
        ErrorKind::InvalidInput | ErrorKind::NotFound | ErrorKind::BadData => iceberg::ErrorKind::DataInvalid,
        ErrorKind::Unsupported => iceberg::ErrorKind::FeatureUnsupported,
        _ => iceberg::ErrorKind::Unexpected,
    };
    let retryable = e.is_retryable();
    iceberg::Error::new(kind, e.to_string()).with_retryable(retryable).with_source(e)
}

impl StoreStorage {
    fn locate(&self, uri: &str) -> Result<(&Store, String)> {
        let store = self.store.as_ref().ok_or_else(|| {
            iceberg::Error::new(
                iceberg::ErrorKind::Unexpected,
                "a deserialised storage handle is not connected to a store",
            )
        })?;
        let path = store.path_of_uri(uri).map_err(explain)?;
        Ok((store, path))
    }
}

#[async_trait]
#[typetag::serde(name = "stevedore")]
impl Storage for StoreStorage {
    async fn exists(&self, path: &str) -> Result<bool> {
        let (store, path) = self.locate(path)?;
        match store.head(&path).await {
            Ok(_) => Ok(true),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(false),
            Err(e) => Err(explain(e)),
        }
    }

    async fn metadata(&self, path: &str) -> Result<FileMetadata> {
        let (store, path) = self.locate(path)?;
        let entry = store.head(&path).await.map_err(explain)?;
        Ok(FileMetadata { size: entry.version.size })
    }

    async fn read(&self, path: &str) -> Result<Bytes> {
        let (store, path) = self.locate(path)?;
        let full_path = store.path_to_read(&path).await.map_err(explain)?;
        if let Some(bytes) = store.backend.read_current(&full_path, UNCHECKED_BYTES).await.map_err(explain)? {
            return Ok(bytes);
        }
        let file = store.open_current(&path).await.map_err(explain)?;
        if store.scope.is_some() {
            check_size(&file, &store.uri(&path)).await.map_err(explain)?;
        }
        file.read_all(file.size()).await.map_err(explain)
    }

    async fn reader(&self, path: &str) -> Result<Box<dyn FileRead>> {
        let (store, path) = self.locate(path)?;
        let file = store.open_current(&path).await.map_err(explain)?;
        Ok(Box::new(StoreRead(file)))
    }

    async fn write(&self, path: &str, bytes: Bytes) -> Result<()> {
        let (store, path) = self.locate(path)?;
        store.put(&path, bytes).await.map_err(explain)
    }

    async fn writer(&self, path: &str) -> Result<Box<dyn FileWrite>> {
        let (store, path) = self.locate(path)?;
        let writer = store.writer(&path).await.map_err(explain)?;
        Ok(Box::new(StoreWrite { writer: Some(writer), size: 0 }))
    }

    async fn delete(&self, path: &str) -> Result<()> {
        let (store, path) = self.locate(path)?;
        store.delete(&path).await.map_err(explain)
    }

    async fn delete_prefix(&self, path: &str) -> Result<()> {
        let (store, mut path) = self.locate(path)?;
        if !path.ends_with('/') {
            path.push('/');
        }
        store.delete_folder(&path).await.map_err(explain).map(|_| ())
    }

    async fn delete_stream(&self, mut paths: BoxStream<'static, String>) -> Result<()> {
        while let Some(path) = paths.next().await {
            self.delete(&path).await?;
        }
        Ok(())
    }

    fn new_input(&self, path: &str) -> Result<InputFile> {
        self.locate(path)?;
        Ok(InputFile::new(Arc::new(self.clone()), path.to_owned()))
    }

    fn new_output(&self, path: &str) -> Result<OutputFile> {
        self.locate(path)?;
        Ok(OutputFile::new(Arc::new(self.clone()), path.to_owned()))
    }
}

struct StoreRead(PinnedFile);

#[async_trait]
impl FileRead for StoreRead {
    async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        self.0.read_range(range).await.map_err(explain)
    }
}

struct StoreWrite {
    writer: Option<StoreWriter>,
    size: u64,
}

fn closed() -> iceberg::Error {
    iceberg::Error::new(iceberg::ErrorKind::Unexpected, "the file is already closed")
}

#[async_trait]
impl FileWrite for StoreWrite {
    async fn write(&mut self, bytes: Bytes) -> Result<()> {
        self.size += bytes.len() as u64;
        self.writer.as_mut().ok_or_else(closed)?.write(bytes).await.map_err(explain)
    }

    async fn close(&mut self) -> Result<FileMetadata> {
        self.writer.take().ok_or_else(closed)?.finish().await.map_err(explain)?;
        Ok(FileMetadata { size: self.size })
    }
}
