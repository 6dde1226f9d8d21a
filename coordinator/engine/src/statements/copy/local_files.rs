//! Whether a table has loaded a client's local files: as uploads, or because the server read them in place.

use stevedore_access::Needs;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_proto::v1::{LocalFile, LocalFileStatus};
use stevedore_state::ledger::{FileLoad, LedgerEntry, StoreLedger, latest_live};
use stevedore_state::view::ReadView;
use stevedore_tables::file_versions::local_store;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::privilege::Privilege;
use stevedore_types::uploaded_file::{upload_path, upload_prefix};
use stevedore_types::{Error, Result};

use crate::client_writes::has_uncommitted_version;
use crate::core::Engine;

impl Engine {
    /// The status of each file in the ledger of a table.
    pub async fn check_local_files(
        &self,
        handle: &StatementHandle,
        table: &str,
        files: &[LocalFile],
    ) -> Result<Vec<LocalFileStatus>> {
        let name = stevedore_parser::parse_table_name(table)?;
        let mut needs = Needs::default();
        needs.relation(Privilege::Insert, &name);
        self.access.require(handle, &needs, &mut Entry::default()).await?;
        let view = &*self.replica.read().await?;
        let table = self.tables.resolve_table(view, handle, &name).await?;
        let uploads = StoreLedger::of_uploads(view, &table)?;
        let in_place = StoreLedger::open(view, &table, &[local_store()?])?;
        files.iter().map(|file| status(view, &uploads, &in_place, file)).collect()
    }
}

fn status(
    view: &dyn ReadView,
    uploads: &StoreLedger,
    in_place: &StoreLedger,
    file: &LocalFile,
) -> Result<LocalFileStatus> {
    let (mut entry, mut read_in_place) = (LedgerEntry::default(), Vec::new());
    for path in [&file.given_path, &file.path].into_iter().filter_map(|path| path.strip_prefix('/')) {
        entry.merge(in_place.entry_with_links(view, path)?);
        read_in_place.extend(in_place.loads(view, path)?);
    }
    let is_same = |version: &FileVersion| {
        (version.size, version.last_modified_ms) == (file.size, file.last_modified_ms)
    };
    let has_content = |load: &FileLoad| {
        is_same(&load.by.version)
            || load.compared.as_ref().is_some_and(|other| other.is_same && is_same(&other.version))
    };
    let upload = upload_path(&file.path, &file.sha256);
    let mut same = uploads.loads(view, &upload)?;
    for load in &read_in_place {
        let is_comparable = file.checksum.is_some() && load.by.version.size == file.size;
        if has_content(load)
            || (is_comparable && in_place.table().checksum(view, load.by.id())? == file.checksum)
        {
            same.push(load.clone());
        }
    }
    match latest_live(&same) {
        Some(load) if load.by.errors > 0 => return Ok(LocalFileStatus::PartiallyLoaded),
        Some(_) => return Ok(LocalFileStatus::Loaded),
        None if same.iter().any(FileLoad::is_excluded) => return Ok(LocalFileStatus::Reverted),
        None => {}
    }
    if let Some(claim) = entry.claims.first() {
        return Err(Error::conflict(format!("job {} is loading '{}'", claim.job, file.path))
            .hint("load the file again when that job has ended"));
    }
    let has_version = uploads.loads_under(view, &upload_prefix(&file.path))?.iter().any(FileLoad::is_live);
    Ok(if has_version || has_uncommitted_version(view, uploads, &upload)? {
        LocalFileStatus::NewContent
    } else if latest_live(&read_in_place).is_some_and(|load| !load.by.purged) {
        LocalFileStatus::Changed
    } else {
        LocalFileStatus::New
    })
}
