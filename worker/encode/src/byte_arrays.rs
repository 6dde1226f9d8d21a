//! Encodes the values of BYTE_ARRAY pages: strings and binary.

use std::hash::{BuildHasher, Hasher};
use std::hint::black_box;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, GenericByteArray};
use arrow::datatypes::{ArrowNativeType, ByteArrayType, DataType, UInt32Type};
use foldhash::fast::RandomState;
use parquet::basic::Encoding;
use stevedore_decode::Padded;
use stevedore_decode::parquet::{ColumnStats, Extremes};

use crate::bit_packing::write_indexes;
use crate::compress::Content;
use crate::leaf::{DICTIONARY_BYTES, PAGE_BYTES, Values, each_valid};
use crate::sample::LeafEncoding;

/// Values with this average size count as long text.
const LONG_BYTES: usize = 256;
/// Long text gets larger pages, because the compressor must relearn its vocabulary in each page.
const LONG_PAGE_BYTES: usize = 1 << 20;
/// A dictionary of strings may exceed [`DICTIONARY_BYTES`] up to these limits, while it saves a third of their bytes. With more
/// entries, its hash table would leave the CPU's caches.
const LARGE_DICTIONARY_BYTES: usize = 8 << 20;
const LARGE_DICTIONARY_ENTRIES: usize = 48 << 10;

pub(crate) struct ByteArrays {
    dictionary: Dictionary,
    /// Whether the current page uses `indexes` rather than `plain`.
    indexed: bool,
    indexes: Vec<u32>,
    plain: Vec<u8>,
    /// The size of the dictionary before the current page.
    known_bytes: usize,
    /// Counted over the whole chunk.
    values: usize,
    value_bytes: usize,
    /// The entries of the last dictionary array, and their indexes in our dictionary. An index is [`FREE`] until a row uses the
    /// entry.
    source: Option<ArrayRef>,
    source_places: Vec<u32>,
}

impl ByteArrays {
    pub(crate) fn new(encoding: LeafEncoding) -> Self {
        Self {
            dictionary: Dictionary::default(),
            indexed: encoding == LeafEncoding::Dictionary,
            indexes: Vec::new(),
            plain: Vec::new(),
            known_bytes: 0,
            values: 0,
            value_bytes: 0,
            source: None,
            source_places: Vec::new(),
        }
    }

    fn is_long_text(&self) -> bool {
        !self.indexed && self.value_bytes >= self.values.max(1) * LONG_BYTES
    }

    fn take_of<T: ByteArrayType>(
        &mut self,
        array: &GenericByteArray<T>,
        rows: Range<usize>,
        room: usize,
        facts: &mut ColumnStats,
    ) -> usize {
        let (data, offsets) = (array.value_data(), array.value_offsets());
        let limit = offsets[rows.start].as_usize() + room;
        let taken = offsets[rows.clone()].partition_point(|start| start.as_usize() < limit);
        let rows = rows.start..rows.start + taken;
        let value = |row: usize| Padded::new(data, offsets[row].as_usize()..offsets[row + 1].as_usize());
        let (mut extremes, mut values, mut bytes) = (Extremes::default(), 0, 0);
        if self.indexed {
            self.dictionary.table.warm_for(taken);
            each_valid(
                array,
                rows,
                #[inline(always)]
                |row| {
                    let value = value(row);
                    (values, bytes) = (values + 1, bytes + value.bytes().len());
                    self.indexes.push(self.dictionary.intern(value, &mut extremes));
                },
            );
        } else {
            self.plain.reserve(offsets[rows.end].as_usize() - offsets[rows.start].as_usize() + 4 * taken);
            each_valid(
                array,
                rows,
                #[inline(always)]
                |row| {
                    let value = value(row);
                    (values, bytes) = (values + 1, bytes + value.bytes().len());
                    extremes.include(value.bytes());
                    write_plain(value, &mut self.plain);
                },
            );
        }
        facts.bytes(extremes.range());
        self.values += values;
        self.value_bytes += bytes;
        taken
    }

    /// Takes dictionary-encoded strings, looking up each entry only once.
    fn take_entries(
        &mut self,
        array: &DictionaryArray<UInt32Type>,
        rows: Range<usize>,
        room: usize,
        facts: &mut ColumnStats,
    ) -> usize {
        /// The number of rows between checks of the remaining capacity.
        const STEP: usize = 256;
        let entries = array.values().as_string::<i32>();
        if !self.source.as_ref().is_some_and(|source| Arc::ptr_eq(source, array.values())) {
            (self.source, self.source_places) = (Some(array.values().clone()), vec![FREE; entries.len()]);
        }
        let (keys, data, offsets) = (array.keys().values(), entries.value_data(), entries.value_offsets());
        let (limit, mut end, mut extremes) = (self.page_bytes() + room, rows.start, Extremes::default());
        while end < rows.end && self.page_bytes() < limit {
            let step = end..rows.end.min(end + STEP);
            end = step.end;
            each_valid(
                array,
                step,
                #[inline(always)]
                |row| {
                    let key = keys[row] as usize;
                    let value = Padded::new(data, offsets[key].as_usize()..offsets[key + 1].as_usize());
                    (self.values, self.value_bytes) =
                        (self.values + 1, self.value_bytes + value.bytes().len());
                    if !self.indexed {
                        extremes.include(value.bytes());
                        return write_plain(value, &mut self.plain);
                    }
                    let place = &mut self.source_places[key];
                    if *place == FREE {
                        *place = self.dictionary.intern(value, &mut extremes);
                    }
                    self.indexes.push(*place);
                },
            );
        }
        facts.bytes(extremes.range());
        end - rows.start
    }
}

#[inline(always)]
fn write_plain(value: Padded<'_>, out: &mut Vec<u8>) {
    out.extend_from_slice(&(value.bytes().len() as u32).to_le_bytes());
    value.append_to(out);
}

impl Values for ByteArrays {
    fn take(&mut self, array: &dyn Array, rows: Range<usize>, room: usize, facts: &mut ColumnStats) -> usize {
        match array.data_type() {
            DataType::Utf8 => self.take_of(array.as_string::<i32>(), rows, room, facts),
            DataType::Dictionary(..) => self.take_entries(array.as_dictionary(), rows, room, facts),
            DataType::Binary => self.take_of(array.as_binary::<i32>(), rows, room, facts),
            _ => self.take_of(array.as_binary::<i64>(), rows, room, facts),
        }
    }

    /// Includes new dictionary entries, so that the dictionary exceeds its limit by at most one page.
    fn page_bytes(&self) -> usize {
        self.plain.len() + 2 * self.indexes.len() + self.dictionary.plain.len() - self.known_bytes
    }

    fn full_page_bytes(&self) -> usize {
        if self.is_long_text() { LONG_PAGE_BYTES } else { PAGE_BYTES }
    }

    fn end_page(&mut self, page: &mut Vec<u8>, _: &mut ColumnStats) -> (Encoding, Content) {
        if !self.indexed {
            // A buffer that doubled would take the memory of two uncompressed pages.
            page.reserve_exact(self.plain.len());
            page.append(&mut self.plain);
            return (Encoding::PLAIN, if self.is_long_text() { Content::LongText } else { Content::Text });
        }
        write_indexes(&self.indexes, self.dictionary.entries, page);
        self.indexes.clear();
        self.known_bytes = self.dictionary.plain.len();
        let may_grow = self.known_bytes < LARGE_DICTIONARY_BYTES
            && self.dictionary.entries < LARGE_DICTIONARY_ENTRIES
            && 3 * self.known_bytes <= 2 * self.value_bytes;
        if self.known_bytes >= DICTIONARY_BYTES && !may_grow {
            (self.indexed, self.dictionary.table) = (false, Table::default());
        }
        (Encoding::RLE_DICTIONARY, Content::Numbers)
    }

    fn dictionary(&self) -> Option<(&[u8], usize)> {
        let Dictionary { plain, entries, .. } = &self.dictionary;
        (self.indexed || *entries > 0).then_some((plain, *entries))
    }

    fn byte_array_bytes(&self) -> Option<usize> {
        Some(self.value_bytes)
    }

    fn memory_bytes(&self) -> usize {
        let Dictionary { plain, table, .. } = &self.dictionary;
        self.plain.capacity()
            + 4 * self.indexes.capacity()
            + plain.capacity()
            + 4 * table.slots.len()
            + size_of::<Entry>() * table.entries.capacity()
    }
}

#[derive(Default)]
struct Dictionary {
    /// The entries as stored in the dictionary page.
    plain: Vec<u8>,
    entries: usize,
    table: Table,
    hasher: RandomState,
}

/// An open-addressing hash table, sparse enough that the first probe nearly always succeeds.
struct Table {
    /// Entry indexes, or [`FREE`]. The length is a power of two.
    slots: Vec<u32>,
    entries: Vec<Entry>,
}

const FREE: u32 = u32::MAX;
const MIN_SLOTS_AN_ENTRY: usize = 6;

impl Default for Table {
    fn default() -> Self {
        Self { slots: vec![FREE], entries: Vec::new() }
    }
}

impl Table {
    /// Reads the table sequentially if `lookups` lookups would touch all of it. It has left the CPU caches since the column's
    /// previous rows, so each lookup would otherwise be a cache miss.
    fn warm_for(&self, lookups: usize) {
        const LINE_BYTES: usize = 64;
        if size_of_val(self.slots.as_slice()) <= lookups * LINE_BYTES {
            let slots = self.slots.iter().step_by(LINE_BYTES / size_of::<u32>());
            let entries = self.entries.iter().step_by(LINE_BYTES / size_of::<Entry>());
            black_box(slots.chain(entries.map(|entry| &entry.bytes.start)).fold(0, |all, next| all ^ next));
        }
    }

    /// Returns the first slot for `hash` that is free or holds the wanted entry.
    #[inline(always)]
    fn slot(&self, hash: u64, is_wanted: impl Fn(&Entry) -> bool) -> usize {
        let mask = self.slots.len() - 1;
        let mut slot = hash as usize & mask;
        while let Some(entry) = self.entries.get(self.slots[slot] as usize)
            && !is_wanted(entry)
        {
            slot = (slot + 1) & mask;
        }
        slot
    }
}

/// Most repeated values are short. They are hashed and compared as three words, whatever their length.
type Head = [u64; 3];

struct Entry {
    head: Head,
    bytes: Range<u32>,
}

impl Entry {
    #[inline(always)]
    fn value<'a>(&self, plain: &'a [u8]) -> &'a [u8] {
        &plain[self.bytes.start as usize..self.bytes.end as usize]
    }

    #[inline(always)]
    fn is(&self, head: Head, value: &[u8], plain: &[u8]) -> bool {
        (self.head[0] ^ head[0]) | (self.head[1] ^ head[1]) | (self.head[2] ^ head[2]) == 0
            && self.bytes.len() == value.len()
            && (value.len() <= size_of::<Head>() || self.value(plain) == value)
    }
}

#[inline(always)]
fn hash(hasher: &RandomState, head: Head, value: &[u8]) -> u64 {
    let mut hasher = hasher.build_hasher();
    match value.len() <= size_of::<Head>() {
        true => head.into_iter().for_each(|word| hasher.write_u64(word)),
        false => hasher.write(value),
    }
    hasher.finish()
}

impl Dictionary {
    /// Returns the index of a value. Only a new value can widen the bounds.
    #[inline(always)]
    fn intern<'a>(&mut self, value: Padded<'a>, extremes: &mut Extremes<'a>) -> u32 {
        let (head, bytes) = (value.head(), value.bytes());
        let hash = hash(&self.hasher, head, bytes);
        let slot = self.table.slot(
            hash,
            #[inline(always)]
            |entry| entry.is(head, bytes, &self.plain),
        );
        match self.table.slots[slot] {
            FREE => self.add(slot, value, extremes),
            place => place,
        }
    }

    #[inline(never)]
    fn add<'a>(&mut self, slot: usize, value: Padded<'a>, extremes: &mut Extremes<'a>) -> u32 {
        extremes.include(value.bytes());
        write_plain(value, &mut self.plain);
        let (place, end) = (self.entries as u32, self.plain.len() as u32);
        self.entries += 1;
        let table = &mut self.table;
        table.entries.push(Entry { head: value.head(), bytes: end - value.bytes().len() as u32..end });
        table.slots[slot] = place;
        if table.slots.len() < MIN_SLOTS_AN_ENTRY * self.entries {
            table.slots = vec![FREE; (MIN_SLOTS_AN_ENTRY * self.entries).next_power_of_two()];
            for (place, entry) in (0..).zip(&table.entries) {
                let slot = table.slot(hash(&self.hasher, entry.head, entry.value(&self.plain)), |_| false);
                table.slots[slot] = place;
            }
        }
        place
    }
}
