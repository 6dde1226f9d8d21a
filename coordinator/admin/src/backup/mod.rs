//! Backups of the replicated state: the catalog, the ledger, jobs, tasks, streams and encrypted secrets.
//!
//! A backup is taken at one applied index while the cluster is running, and is encrypted with the cluster's sealing key. It
//! does not contain table rows. Those are stored in the warehouse, which also records what has happened since the backup
//! (`checkpoint`, `committer::load_record`). `restore` combines the two. Backups in the warehouse are created on demand and
//! on the leader's schedule, and are retained by count and age.

pub(crate) mod checkpoint;
pub mod checkpoint_writer;
pub mod file;
pub mod folder;
pub mod schedule;

use std::fs::File;
use std::io::{BufWriter, Seek};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::key_ring::KeyRing;
use stevedore_storage::Store;
use stevedore_types::{Error, Result};
use tokio_util::io::ReaderStream;
use uuid::Uuid;

use self::file::Header;
use self::folder::Backup;

/// The chunk size in which a backup is sent.
const PIECE_BYTES: usize = 1 << 20;

/// Creates and lists backups.
#[derive(Clone)]
pub struct Backups {
    replica: Replica,
    warehouse: Store,
    keys: Arc<KeyRing>,
    cluster_id: String,
    /// A directory on the coordinator's own disk.
    scratch: PathBuf,
}

/// A backup that has been created but not stored anywhere yet.
#[derive(Debug)]
pub struct UnsavedBackup {
    pub header: Header,
    /// In bytes.
    pub size: u64,
    file: File,
}

impl UnsavedBackup {
    /// Streams the backup's content in chunks.
    pub fn pieces(self) -> impl Stream<Item = Result<Bytes>> {
        ReaderStream::with_capacity(tokio::fs::File::from_std(self.file), PIECE_BYTES).map_err(Error::from)
    }
}

impl Backups {
    /// `scratch` is a directory on this coordinator's disk.
    pub fn new(
        replica: Replica,
        warehouse: Store,
        keys: Arc<KeyRing>,
        cluster_id: String,
        scratch: PathBuf,
    ) -> Self {
        Self { replica, warehouse, keys, cluster_id, scratch }
    }

    /// Lists the backups in the warehouse, newest first.
    pub async fn list(&self) -> Result<Vec<Backup>> {
        folder::list(&self.warehouse).await
    }

    /// Creates a backup of the current state. It is written to this coordinator's disk first, because a view pins its
    /// version of the state in memory for as long as it is being read.
    ///
    /// # Errors
    /// Unavailable; storage.
    pub async fn make(&self) -> Result<UnsavedBackup> {
        self.replica.read().await?;
        let view = self.replica.handle().state_view();
        let key = self.keys.sealing();
        let header = Header {
            cluster_id: self.cluster_id.clone(),
            created_on_ms: self.replica.now_ms(),
            applied: view.applied(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            key_id: key.id().to_owned(),
        };
        let path = self.scratch.join(format!("backup-{}", Uuid::new_v4().simple()));
        let write = move || {
            let file = File::options().read(true).write(true).create_new(true).open(&path)?;
            // Unlinked now, so that the file disappears when it is closed.
            std::fs::remove_file(&path)?;
            file::write(&view, &header, &key, BufWriter::with_capacity(PIECE_BYTES, &file))?;
            let size = (&file).stream_position()?;
            (&file).rewind()?;
            Ok(UnsavedBackup { header, size, file })
        };
        let made = tokio::task::spawn_blocking(write).await;
        made.map_err(|e| Error::internal(format!("creating a backup: {e}")))?
            .map_err(|e: Error| e.context("creating a backup"))
    }

    /// Creates a backup in the warehouse.
    ///
    /// # Errors
    /// As [`Backups::make`].
    pub async fn create(&self) -> Result<Backup> {
        let made = self.make().await?;
        let (header, size, path) =
            (made.header.clone(), made.size, folder::path_of(&folder::name(&made.header)));
        let mut writer = self.warehouse.writer(&path).await?;
        let copied = async {
            let mut pieces = std::pin::pin!(made.pieces());
            while let Some(piece) = pieces.try_next().await? {
                writer.write(piece).await?;
            }
            Ok::<(), Error>(())
        };
        if let Err(error) = copied.await {
            let _ = writer.abort().await;
            return Err(error.context("storing a backup"));
        }
        writer.finish().await?;
        tracing::info!(backup = self.warehouse.uri(&path), size, applied = header.applied, "backup created");
        Ok(Backup { path, size, created_on_ms: header.created_on_ms, applied: header.applied })
    }

    pub fn uri(&self, backup: &Backup) -> String {
        self.warehouse.uri(&backup.path)
    }
}
