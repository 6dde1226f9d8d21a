//! When the server reads local files in place, finds those that the table has already loaded as uploads.

use sha2::{Digest, Sha256};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::catalog::Table;
use stevedore_state::ledger::{LoadedBy, StoreLedger, latest_live};
use stevedore_state::view::ReadView;
use stevedore_storage::Store;
use stevedore_tables::file_versions::resolved_folder;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::uploaded_file::{upload_path, upload_prefix};
use stevedore_types::{Error, Result};

use super::content::hash;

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

    /// Finds the load of an upload from the file's path, after the load that the path itself has. If the content is the same, the
    /// result has the file's own version.
    pub(super) async fn load_of(
        &mut self,
        replica: &Replica,
        store: &Store,
        file: &FileEntry,
        known: Option<&LoadedBy>,
    ) -> Result<Option<LoadedBy>> {
        let local_path = self.local_path(&file.path).await?;
        let prefix = upload_prefix(&local_path);
        let mut loads = self.ledger.loads_under(&*replica.local(), &prefix)?;
        loads.retain(|load| known.is_none_or(|known| known.commit_number < load.by.commit_number));
        if loads.is_empty()
            && (known.is_some() || self.ledger.first_under(&*replica.local(), &prefix)?.is_none())
        {
            return Ok(None);
        }
        let sha256 = hash(store, file, Sha256::new(), |hash, bytes| hash.update(bytes)).await?.finalize();
        let same = self.ledger.entry(&*replica.local(), &upload_path(&local_path, &sha256))?;
        let loaded = same.loaded_by.filter(|loaded| loads.iter().any(|load| load.by.id() == loaded.id()));
        match (loaded, same.claims.first()) {
            (Some(loaded), _) => {
                Ok(Some(LoadedBy { version: file.version.clone(), purged: false, ..loaded }))
            }
            (None, Some(claim)) => {
                Err(Error::conflict(format!("job {} is loading an upload of '{local_path}'", claim.job))
                    .hint("run the statement again when that job has ended")
                    .retryable(true))
            }
            (None, None) => Ok(latest_live(&loads).map(|load| load.by.clone())),
        }
    }

    /// The path by which `stevedore load` identifies an upload.
    async fn local_path(&mut self, path: &str) -> Result<String> {
        let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
        let (_, resolved) = match self.folder.take().filter(|(listed, _)| listed == folder) {
            Some(known) => self.folder.insert(known),
            None => {
                let listed = folder.to_owned();
                self.folder.insert((listed.clone(), blocking(move || resolved_folder(&listed)).await?))
            }
        };
        Ok(format!("{resolved}/{name}"))
    }
}
