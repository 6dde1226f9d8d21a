//! Whether a table has loaded a client's local files: as uploads, or because the server read them in place.

use stevedore_proto::v1::{LocalFile, LocalFileStatus};
use stevedore_state::ledger::{LedgerEntry, LoadedBy, StoreLedger};
use stevedore_state::view::ReadView;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::location::Location;
use stevedore_types::privilege::Privilege;
use stevedore_types::uploaded_file::{upload_path, upload_prefix};
use stevedore_types::{Error, Result};

use crate::engine::access::Needs;
use crate::engine::core::Engine;
use crate::engine::session::handle::StatementHandle;
use crate::security::audit::Entry;

impl Engine {
    /// The status of each file in the ledger of a table.
    pub(crate) async fn check_local_files(
        &self,
        handle: &StatementHandle,
        table: &str,
        files: &[LocalFile],
    ) -> Result<Vec<LocalFileStatus>> {
        let name = stevedore_sql::parse_table_name(table)?;
        let mut needs = Needs::default();
        needs.relation(Privilege::Insert, &name);
        self.require(handle, &needs, &mut Entry::default()).await?;
        let view = &*self.replica.read().await?;
        let table = self.resolve_table(view, handle, &name).await?;
        let uploads = StoreLedger::of_uploads(view, &table)?;
        let local_store = Location::parse("fs:///")?.identity(&Default::default());
        let in_place = StoreLedger::open(view, &table, &[local_store])?;
        files.iter().map(|file| status(view, &uploads, &in_place, file)).collect()
    }
}

fn status(
    view: &dyn ReadView,
    uploads: &StoreLedger,
    in_place: &StoreLedger,
    file: &LocalFile,
) -> Result<LocalFileStatus> {
    let of_load = |loaded: &LoadedBy| match loaded.errors {
        0 => LocalFileStatus::Loaded,
        _ => LocalFileStatus::PartiallyLoaded,
    };
    if let Some(loaded) = uploads.entry(view, &upload_path(&file.path, &file.sha256))?.loaded_by {
        return Ok(of_load(&loaded));
    }
    let mut entry = LedgerEntry::default();
    if let Some(path) = file.given_path.strip_prefix('/') {
        entry.merge(in_place.entry(view, path)?);
    }
    if let Some(path) = file.path.strip_prefix('/') {
        entry.merge(in_place.entry_with_links(view, path)?);
    }
    let is_same = |version: &FileVersion| {
        (version.size, version.last_modified_ms) == (file.size, file.last_modified_ms)
    };
    if let Some(loaded) = entry.loaded_by.as_ref().filter(|loaded| is_same(&loaded.version)) {
        return Ok(of_load(loaded));
    }
    if let Some(claim) = entry.claims.first() {
        return Err(Error::conflict(format!("job {} is loading '{}'", claim.job, file.path))
            .hint("load the file again when that job has ended"));
    }
    let was_uploaded = uploads.first_under(view, &upload_prefix(&file.path))?;
    Ok(if was_uploaded.is_some_and(|entry| entry.loaded_by.is_some()) {
        LocalFileStatus::NewContent
    } else if entry.loaded_by.is_some_and(|loaded| !loaded.purged) {
        LocalFileStatus::Changed
    } else {
        LocalFileStatus::New
    })
}
