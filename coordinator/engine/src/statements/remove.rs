//! REMOVE.
//!
//! The list of files is saved before the first one is deleted. A retry of an interrupted REMOVE continues with that list, so
//! it never deletes a file that was added or replaced later.

use futures::TryStreamExt;
use serde::{Deserialize, Serialize};
use stevedore_bind::columns::statements::REMOVED;
use stevedore_bind::execution::Execution;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::pause_point::pause_point;
use stevedore_parser::ast::ListFiles;
use stevedore_storage::Store;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::{ErrorKind, Result};
use uuid::Uuid;

use crate::core::Engine;

#[derive(Serialize, Deserialize)]
struct Removal {
    /// The run of the statement that listed the files.
    listed_by: Uuid,
    /// Each file with the name that the result shows.
    files: Vec<(String, FileEntry)>,
}

impl Removal {
    fn into_rows(self) -> Result<Execution> {
        let rows: Vec<Vec<Value>> = self.files.into_iter().map(|(name, _)| vec![name.into()]).collect();
        Ok(Execution::rows(REMOVED, &rows)?.with_affected(rows.len() as i64))
    }
}

/// Whether the file still exists as it was listed. The same content uploaded again counts as a different file.
async fn is_unchanged(store: &Store, listed: &FileEntry) -> Result<bool> {
    // Some stores report milliseconds in a listing, and seconds for a single file.
    let seconds = |file: &FileEntry| file.version.last_modified_ms.div_euclid(1_000);
    match store.head(&listed.path).await {
        Ok(now) => Ok(now.version.same_content(&listed.version) && seconds(&now) == seconds(listed)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

impl Engine {
    pub(crate) async fn remove_files(&self, handle: &StatementHandle, list: &ListFiles) -> Result<Execution> {
        let source = {
            let view = self.replica.read().await?;
            let (plan, _) =
                self.stores.plan(&*view, &handle.user, &list.location, None, list.pattern.clone())?;
            self.stores.resolve(&*view, &plan)?
        };
        let run = Uuid::new_v4();
        let removal = match self.proposer.saved::<Removal>(handle).await? {
            Some(removal) => removal,
            None => {
                let files = source.list()?.map_ok(|file| (source.name_of(&file.path).to_owned(), file));
                let own = Removal { listed_by: run, files: files.try_collect().await? };
                self.proposer.save(handle, &own).await?;
                // A concurrent run may have saved its list first.
                self.proposer.saved(handle).await?.unwrap_or(own)
            }
        };
        for (_, file) in &removal.files {
            if removal.listed_by == run || is_unchanged(&source.store, file).await? {
                source.store.delete(&file.path).await?;
            }
            pause_point("remove-next-file").await;
        }
        removal.into_rows()
    }

    /// The rows of a REMOVE that has run.
    pub(crate) async fn repeated_remove(&self, handle: &StatementHandle) -> Result<Option<Execution>> {
        self.proposer.saved(handle).await?.map(Removal::into_rows).transpose()
    }
}
