//! Finds keys in large data files without reading them, so that a refresh costs as much as its changes and not as the table.
//!
//! A *segment* is a range of a file's rows. The worker's cache holds an entry for each row of a segment: the digest of its key,
//! with the row's number in its lowest bits. Entries are grouped into buckets of about 4 KiB by their highest bits, and a search
//! reads only the buckets of its keys. Deleted rows have entries too, so entries never change. A file with a segment that is not
//! cached is scanned instead.

use std::ops::Range;
use std::sync::{Arc, LazyLock};

use arrow::array::RecordBatch;
use futures::{StreamExt, TryStreamExt, stream};
use iceberg::spec::DataContentType;
use stevedore_files::range_cache::CachedRanges;
use stevedore_query::scans::positions::{Position, Positions, ScanScope};
use stevedore_query::scans::table_scan::DataFileInfo;
use stevedore_types::Result;
use stevedore_types::schema::Column;

use super::Keyed;
use super::columns::Rules;
use super::encoding::encode;
use super::groups::Digester;
use super::pass::Pass;
use super::scans::Table;

/// This leaves 109 bits of the digest. Among ten billion rows, the probability that any of a trillion searches finds another key
/// is below 10^-10.
const ROW_BITS: u32 = 19;
const SEGMENT_ROWS: u64 = 1 << ROW_BITS;
const BUCKET_ROWS: u64 = 256;
const ENTRY_BYTES: usize = size_of::<u128>();
/// A smaller file is scanned about as fast.
const MIN_FILE_ROWS: u64 = 1 << 16;
/// More keys would read every bucket, and their digests would need memory that a pass has not reserved.
const MAX_KEYS: usize = 1 << 16;
/// Scanning a key of fixed width is faster than reading all its entries, so there must be this many rows for each wanted key.
const MIN_ROWS_PER_NUMERIC_KEY: u64 = 4 * BUCKET_ROWS;

/// It lasts as long as any cache of this process.
static DIGESTER: LazyLock<Digester> = LazyLock::new(Digester::random);

/// The entry of a key in row 0.
fn entry_of(encoded_key: &[u8]) -> u128 {
    DIGESTER.digest(encoded_key) >> ROW_BITS << ROW_BITS
}

/// The entries of the wanted keys in ascending order, each with the number of its key.
type Wanted = Arc<[(u128, usize)]>;

#[derive(Clone)]
struct Segment {
    /// Its name in the cache.
    name: String,
    file: u32,
    rows: Range<u64>,
}

impl Segment {
    fn buckets(&self) -> u64 {
        (self.rows.end - self.rows.start).div_ceil(BUCKET_ROWS)
    }

    /// Ascends with the entry.
    fn bucket_of(&self, entry: u128) -> usize {
        (((entry >> 96) as u64 * self.buckets()) >> 32) as usize
    }

    fn into_buckets(self, entries: &[u128]) -> Vec<Vec<u8>> {
        let mut sizes = vec![0; self.buckets() as usize];
        entries.iter().for_each(|entry| sizes[self.bucket_of(*entry)] += ENTRY_BYTES);
        let mut buckets = Vec::from_iter(sizes.into_iter().map(Vec::with_capacity));
        entries
            .iter()
            .for_each(|entry| buckets[self.bucket_of(*entry)].extend_from_slice(&entry.to_le_bytes()));
        buckets
    }

    /// Returns `None` if the segment is not cached. Blocks.
    fn search(&self, cache: &CachedRanges, wanted: &[(u128, usize)]) -> Option<Vec<(Position, usize)>> {
        let buckets = cache.parts(&self.name)?;
        let (mut found, mut buffer) = (Vec::new(), Vec::new());
        for keys in wanted.chunk_by(|a, b| self.bucket_of(a.0) == self.bucket_of(b.0)) {
            for entry in buckets.read(self.bucket_of(keys[0].0), &mut buffer)?.as_chunks::<ENTRY_BYTES>().0 {
                let entry = u128::from_le_bytes(*entry);
                let row = entry as u64 % SEGMENT_ROWS;
                if let Some((_, key)) = keys.iter().find(|(wanted, _)| *wanted == entry - u128::from(row)) {
                    found.push((Position::new(self.file, self.rows.start + row), *key));
                }
            }
        }
        Some(found)
    }
}

impl Keyed<'_> {
    /// Whether searching a file's digests is possible, and faster than scanning it.
    pub(super) fn suits_digests(&self, file: &DataFileInfo, keys: usize) -> bool {
        let has_fixed_width = self.rules.keys.iter().all(|key| key.ty.to_arrow().is_primitive());
        let min_rows = if has_fixed_width { keys as u64 * MIN_ROWS_PER_NUMERIC_KEY } else { 0 };
        self.key_cache.is_some()
            && !self.rules.with_ties
            && self.work.filter.is_empty()
            && keys <= MAX_KEYS
            && file.rows >= MIN_FILE_ROWS.max(min_rows)
            && file
                .deletes
                .iter()
                .all(|delete| delete.entry.content_type() == DataContentType::PositionDeletes)
    }

    pub(super) fn wanted_digests(pass: &Pass, is_wanted: fn(&Pass, usize) -> bool) -> Wanted {
        let keys = (0..pass.keys.len()).filter(|key| is_wanted(pass, *key));
        let mut wanted = Vec::from_iter(keys.map(|key| (entry_of(pass.keys.encoded(key)), key)));
        wanted.sort_unstable();
        wanted.into()
    }

    /// The live rows of a file that have a wanted key, with its number. `None` if the file must be scanned.
    pub(super) async fn search_digests(
        &self,
        table: &Table,
        index: u32,
        wanted: &Wanted,
    ) -> Result<Option<Vec<(Position, usize)>>> {
        let file = &table.files[index as usize];
        let (Some(cache), Some(columns)) = (&self.key_cache, self.key_columns(table)) else {
            return Ok(None);
        };
        let name = format!("{} {columns}", file.location);
        // A process that refreshes only once, like `stevedore load`, would never use the digests.
        if !cache.has_seen(&name) {
            return Ok(None);
        }
        let segments = Vec::from_iter((0..file.rows).step_by(SEGMENT_ROWS as usize).map(|start| Segment {
            name: format!("{name} {start}"),
            file: index,
            rows: start..file.rows.min(start + SEGMENT_ROWS),
        }));
        let missing = Vec::from_iter(segments.iter().filter(|segment| cache.parts(&segment.name).is_none()));
        let missing_rows: u64 = missing.iter().map(|segment| segment.rows.end - segment.rows.start).sum();
        if !cache.has_room(missing_rows * (ENTRY_BYTES as u64 + 1)) {
            return Ok(None);
        }
        let threads = self.runner.resources.cpu.threads();
        let storing =
            Vec::from_iter(missing.into_iter().map(|segment| self.store_digests(table, segment, cache)));
        stream::iter(storing)
            .buffer_unordered(self.segments_at_once().min(threads))
            .try_collect::<()>()
            .await?;

        let search = |segment: Segment| {
            let (cache, wanted) = (cache.clone(), Arc::clone(wanted));
            self.runner.resources.cpu.run(move || Ok(segment.search(&cache, &wanted)))
        };
        let searches = Vec::from_iter(segments.into_iter().map(search));
        let found: Vec<_> = stream::iter(searches).buffered(threads).try_collect().await?;
        let Some(found) = found.into_iter().collect::<Option<Vec<_>>>() else { return Ok(None) };
        let mut found = found.concat();
        if !found.is_empty() && !file.deletes.is_empty() {
            let deleted = table.table.deleted_positions(file).await?;
            found.retain(|(position, _)| !deleted.contains(position.row()));
        }
        Ok(Some(found))
    }

    /// All that the digests depend on, besides the file.
    fn key_columns(&self, table: &Table) -> Option<String> {
        let describe = |key: &Column| {
            let stored = table.column_like(&key.name)?;
            Some(format!("{} {} {};", stored.id, stored.ty, key.ty))
        };
        self.rules.keys.iter().map(describe).collect()
    }

    fn segments_at_once(&self) -> usize {
        (self.free_shared_memory() / (2 * SEGMENT_ROWS as usize * ENTRY_BYTES)).max(1)
    }

    /// Stores nothing if memory is short.
    async fn store_digests(&self, table: &Table, segment: &Segment, cache: &CachedRanges) -> Result<()> {
        let count = (segment.rows.end - segment.rows.start) as usize;
        let memory = self.runner.engine.reservation("digests of keys");
        if 2 * count * ENTRY_BYTES > self.free_shared_memory()
            || memory.try_grow(2 * count * ENTRY_BYTES).is_err()
        {
            return Ok(());
        }
        let mut rows = Positions::default();
        rows.insert_rows(segment.file, segment.rows.clone());
        // This scope includes deleted rows.
        let (batches, _) = self.read(table, self.rules.select_keyed([]), ScanScope::Rows(rows)).await?;
        let add = |(rules, entries): &mut (Arc<Rules>, Vec<u128>), batch: &RecordBatch| {
            let rows = rules.keyed(batch)?;
            for (key, position) in encode(&rows.keys)?.iter().zip(rows.positions()) {
                entries.push(entry_of(key.data()) | u128::from(position.row() % SEGMENT_ROWS));
            }
            Ok(())
        };
        let (_, entries) =
            self.fold(batches, (Arc::clone(&self.rules), Vec::with_capacity(count)), add).await?;
        let (segment, cache) = (segment.clone(), cache.clone());
        let store = move || {
            if entries.len() == count {
                cache.insert_parts(segment.name.clone(), segment.into_buckets(&entries));
            }
            Ok(())
        };
        self.runner.resources.cpu.run(store).await
    }
}
