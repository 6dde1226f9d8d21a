//! Reads listed files to find out whether they have the content of earlier loads.

use std::ops::Range;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::ledger::{FileLoad, LoadedBy, TableLedger, Unread};
use stevedore_state::view::ReadView;
use stevedore_storage::{ReadAhead, Store};
use stevedore_types::Result;
use stevedore_types::checksum::{Checksum, FileChecksum};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::uploaded_file::split_upload_path;

/// Such files are read whole, with one request each.
const SMALL_BYTES: u64 = 256 << 10;
/// Limits for the files that are read at the same time.
const GROUP_BYTES: u64 = 48 << 20;
pub(crate) const GROUP_FILES: usize = 256;

/// A file and the ranges of it to hash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChecksumRead {
    pub(crate) file: FileEntry,
    pub(crate) ranges: Vec<Range<u64>>,
}

impl ChecksumRead {
    fn is_small(&self) -> bool {
        let size = self.file.version.size;
        size <= SMALL_BYTES && self.ranges == FileChecksum::whole_file(size)
    }

    fn memory_bytes(&self) -> u64 {
        let ReadAhead { chunk_bytes, ahead } = ReadAhead::default();
        self.file.version.size.min(chunk_bytes * ahead as u64)
    }
}

/// How a listed version of a file compares with one of its loads.
pub(super) enum Evidence {
    Same,
    /// The file must be read to tell.
    Checksum(FileChecksum),
}

/// Returns `None` if size and ETag tell, or if nothing can.
pub(super) fn evidence(
    view: &dyn ReadView,
    ledger: TableLedger,
    file: &FileEntry,
    load: &FileLoad,
) -> Result<Option<Evidence>> {
    if load.has_content_of(&file.version).is_some() {
        return Ok(None);
    }
    // An upload's path has a hash of its content, and two version ids may have one ETag.
    if split_upload_path(&file.path).is_some()
        || (file.version.etag.is_some() && file.version.etag == load.by.version.etag)
    {
        return Ok(Some(Evidence::Same));
    }
    Ok(ledger.file_checksum(view, load.by.id(), load.by.version.size)?.map(Evidence::Checksum))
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
    let Some(loaded) = ledger.file_checksum(&*replica.local(), load.id(), load.version.size)? else {
        return Ok(ledger.unread_of(&*replica.local(), load)? == Some(Unread::Rest));
    };
    Ok(checksum(store, file, &loaded.ranges).await? == loaded.value)
}

/// Reads many files concurrently, in bounded memory. Returns a checksum for each, in order.
pub(crate) async fn checksums(store: &Store, reads: &[ChecksumRead]) -> Result<Vec<Result<u64>>> {
    let mut all = Vec::with_capacity(reads.len());
    while all.len() < reads.len() {
        let rest = &reads[all.len()..];
        let mut bytes = 0;
        let fits = |read: &&ChecksumRead| {
            bytes += read.memory_bytes();
            bytes <= GROUP_BYTES
        };
        let count = rest.iter().take(GROUP_FILES).take_while(fits).count();
        all.extend(checksums_of_group(store, &rest[..count.max(1)]).await?);
    }
    Ok(all)
}

async fn checksums_of_group(store: &Store, reads: &[ChecksumRead]) -> Result<Vec<Result<u64>>> {
    let (mut small, mut large) = (Vec::new(), Vec::new());
    for read in reads {
        if read.is_small() {
            small.push((read.file.path.clone(), read.file.version.clone()));
        } else {
            large.push(checksum(store, &read.file, &read.ranges));
        }
    }
    let (small, large) = futures::join!(store.read_small(small), join_all(large));
    let small: Vec<Result<u64>> =
        blocking(move || small.into_iter().map(|bytes| Ok(Checksum::of(&bytes?))).collect()).await?;
    let (mut small, mut large) = (small.into_iter(), large.into_iter());
    Ok(reads.iter().filter_map(|read| if read.is_small() { small.next() } else { large.next() }).collect())
}

pub(super) async fn checksum(store: &Store, file: &FileEntry, ranges: &[Range<u64>]) -> Result<u64> {
    let file = store.open(&file.path, &file.version).await?;
    let mut checksum = Checksum::default();
    for batch in batches(ranges, ReadAhead::default()) {
        let mut chunks = match batch.as_slice() {
            [range] => file.chunks(range.clone(), ReadAhead::default()).boxed(),
            ranges => stream::iter(file.read_ranges(ranges).await?).map(Ok).boxed(),
        };
        while let Some(chunk) = chunks.try_next().await? {
            checksum = blocking(move || {
                checksum.update(&chunk);
                checksum
            })
            .await?;
        }
    }
    Ok(checksum.value())
}

/// Groups the ranges that fit in memory together. A larger range stands alone.
fn batches(ranges: &[Range<u64>], limit: ReadAhead) -> Vec<Vec<Range<u64>>> {
    let mut batches: Vec<Vec<Range<u64>>> = Vec::new();
    let mut bytes = 0;
    for range in ranges {
        bytes += range.end - range.start;
        match batches.last_mut() {
            Some(last) if bytes <= limit.chunk_bytes * limit.ahead as u64 => last.push(range.clone()),
            _ => {
                bytes = range.end - range.start;
                batches.push(vec![range.clone()]);
            }
        }
    }
    batches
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
