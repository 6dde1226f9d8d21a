//! When the server reads local files in place, finds those that the table has already loaded as uploads.

use futures::TryStreamExt;
use sha2::{Digest, Sha256};
use stevedore_state::catalog::Table;
use stevedore_state::ledger::{LoadedBy, StoreLedger};
use stevedore_state::view::ReadView;
use stevedore_storage::{ReadAhead, Store};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::uploaded_file::{upload_path, upload_prefix};
use stevedore_types::{Error, Result};

use crate::cluster::replica::Replica;

/// The uploads of one table.
pub(super) struct EarlierUploads {
    ledger: StoreLedger,
    /// The directory of the last file, as listed and with symbolic links resolved.
    folder: Option<(String, String)>,
}

impl EarlierUploads {
    /// Returns `None` if the table has loaded no uploads.
    pub(super) fn open(view: &dyn ReadView, table: &Table) -> Result<Option<Self>> {
        let ledger = StoreLedger::of_uploads(view, table)?;
        Ok((!ledger.is_empty(view)?).then_some(Self { ledger, folder: None }))
    }

    /// Finds the load of an upload from the file's path. If the content is the same, the result has the file's own version.
    pub(super) async fn load_of(
        &mut self,
        replica: &Replica,
        store: &Store,
        file: &FileEntry,
    ) -> Result<Option<LoadedBy>> {
        let local_path = self.local_path(&file.path).await;
        let Some(any) = self.ledger.first_under(&*replica.local(), &upload_prefix(&local_path))? else {
            return Ok(None);
        };
        let path = upload_path(&local_path, &sha256(store, file).await?);
        let same = self.ledger.entry(&*replica.local(), &path)?;
        match (same.loaded_by, same.claims.first()) {
            (Some(loaded), _) => {
                Ok(Some(LoadedBy { version: file.version.clone(), purged: false, ..loaded }))
            }
            (None, Some(claim)) => {
                Err(Error::conflict(format!("job {} is loading an upload of '{local_path}'", claim.job))
                    .hint("run the statement again when that job has ended")
                    .retryable(true))
            }
            (None, None) => Ok(any.loaded_by),
        }
    }

    /// The path by which `stevedore load` identifies an upload.
    async fn local_path(&mut self, path: &str) -> String {
        let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
        let (_, resolved) = match self.folder.take().filter(|(listed, _)| listed == folder) {
            Some(known) => self.folder.insert(known),
            None => {
                let listed = format!("/{folder}");
                let resolved = tokio::fs::canonicalize(&listed).await;
                let resolved = resolved.map_or(listed, |path| path.to_string_lossy().into_owned());
                self.folder.insert((folder.to_owned(), resolved))
            }
        };
        format!("{}/{name}", resolved.trim_end_matches('/'))
    }
}

async fn sha256(store: &Store, file: &FileEntry) -> Result<Vec<u8>> {
    let mut chunks =
        store.open(&file.path, &file.version).await?.chunks(0..file.version.size, ReadAhead::default());
    let mut hash = Sha256::new();
    while let Some(chunk) = chunks.try_next().await? {
        let updated = tokio::task::spawn_blocking(move || hash.chain_update(chunk)).await;
        hash = updated.map_err(|e| Error::internal(format!("hashing '/{}': {e}", file.path)))?;
    }
    Ok(hash.finalize().to_vec())
}
