//! Reads a listed file to find out whether it has the content of an earlier load.

use futures::TryStreamExt;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::ledger::{Comparison, FileLoad, LoadId, LoadedBy, TableLedger, Unread};
use stevedore_storage::{ReadAhead, Store};
use stevedore_types::Result;
use stevedore_types::checksum::Checksum;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::uploaded_file::split_upload_path;

/// Compares a file with those of `loads` for which size and ETag do not tell, and updates them. Returns the new comparisons.
/// Reads the file at most once.
pub(super) async fn compare(
    replica: &Replica,
    ledger: TableLedger,
    (store, file): (&Store, &FileEntry),
    loads: Vec<&mut FileLoad>,
) -> Result<Vec<(LoadId, Comparison)>> {
    let (mut comparisons, mut checksum) = (Vec::new(), None);
    for load in loads {
        if load.has_content_of(&file.version).is_some() {
            continue;
        }
        // An upload's path has a hash of its content, and two version ids may have one ETag.
        let is_evident = split_upload_path(&file.path).is_some()
            || (file.version.etag.is_some() && file.version.etag == load.by.version.etag);
        let loaded = ledger.checksum(&*replica.local(), load.by.id())?;
        if !is_evident && loaded.is_none() {
            continue;
        }
        if !is_evident && checksum.is_none() {
            checksum = Some(hash(store, file, Checksum::default(), Checksum::update).await?.value());
        }
        let compared =
            Comparison { version: file.version.clone(), is_same: is_evident || checksum == loaded };
        comparisons.push((load.by.id(), load.compared.insert(compared).clone()));
    }
    Ok(comparisons)
}

/// Whether a file begins with the content that a load has read. Without a checksum, that is assumed if the load ended early.
pub(super) async fn may_continue(
    replica: &Replica,
    ledger: TableLedger,
    (store, file): (&Store, &FileEntry),
    load: &LoadedBy,
) -> Result<bool> {
    if file.version.size < load.version.size {
        return Ok(false);
    }
    let Some(loaded) = ledger.checksum(&*replica.local(), load.id())? else {
        return Ok(ledger.unread_of(&*replica.local(), load)? == Some(Unread::Rest));
    };
    let update = |(checksum, left): &mut (Checksum, u64), bytes: &[u8]| {
        let taken = (*left).min(bytes.len() as u64);
        checksum.update(&bytes[..taken as usize]);
        *left -= taken;
    };
    Ok(hash(store, file, (Checksum::default(), load.version.size), update).await?.0.value() == loaded)
}

/// Feeds a file's bytes to a hash.
pub(crate) async fn hash<H: Send + 'static>(
    store: &Store,
    file: &FileEntry,
    mut hash: H,
    update: fn(&mut H, &[u8]),
) -> Result<H> {
    let mut chunks =
        store.open(&file.path, &file.version).await?.chunks(0..file.version.size, ReadAhead::default());
    while let Some(chunk) = chunks.try_next().await? {
        hash = blocking(move || {
            update(&mut hash, &chunk);
            hash
        })
        .await?;
    }
    Ok(hash)
}
