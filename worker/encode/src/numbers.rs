//! Encodes the values of INT32, INT64, FLOAT and DOUBLE pages.

use std::hash::BuildHasher;
use std::ops::Range;

use arrow::array::{Array, AsArray};
use arrow::datatypes::{ArrowNativeType, Decimal128Type, ToByteSlice};
use foldhash::fast::RandomState;
use parquet::basic::Encoding;
use stevedore_decode::parquet::ColumnStats;

use crate::bit_packing::write_indexes;
use crate::compress::Content;
use crate::delta::write_deltas;
use crate::leaf::{DICTIONARY_BYTES, Values, each_valid};
use crate::sample::LeafEncoding;

const _: () = assert!(cfg!(target_endian = "little"), "plain encoding requires a little-endian target");

pub(crate) trait Number: ArrowNativeType {
    /// The bit pattern, which distinguishes different NaNs and the two zeros.
    fn bits(self) -> u64;
    /// Converts a decimal whose precision fits this type.
    fn of_decimal(value: i128) -> Self;
    fn widen_bounds(values: &[Self], facts: &mut ColumnStats);
    /// Writes integers with delta encoding. Floats do not support it.
    fn write_deltas(values: &[Self], page: &mut Vec<u8>) -> Encoding {
        write_plain(values, page)
    }
}

fn write_plain<T: Number>(values: &[T], page: &mut Vec<u8>) -> Encoding {
    page.extend_from_slice(values.to_byte_slice());
    Encoding::PLAIN
}

macro_rules! integers {
    ($($ty:ty),*) => {$(
        impl Number for $ty {
            fn bits(self) -> u64 { self as u64 }
            fn of_decimal(value: i128) -> Self { value as Self }
            fn widen_bounds(values: &[Self], facts: &mut ColumnStats) {
                let widen = |(least, greatest): (Self, Self), value: &Self| (least.min(*value), greatest.max(*value));
                let (least, greatest) = values.iter().fold((Self::MAX, Self::MIN), widen);
                facts.integers((least <= greatest).then_some((least.into(), greatest.into())));
            }
            fn write_deltas(values: &[Self], page: &mut Vec<u8>) -> Encoding {
                write_deltas(values, page);
                Encoding::DELTA_BINARY_PACKED
            }
        }
    )*};
}
integers!(i32, i64);

macro_rules! floats {
    ($($ty:ty: $widen:ident);*) => {$(
        impl Number for $ty {
            fn bits(self) -> u64 { self.to_bits().into() }
            fn of_decimal(value: i128) -> Self { value as Self }
            fn widen_bounds(values: &[Self], facts: &mut ColumnStats) { facts.$widen(values.iter().copied()) }
        }
    )*};
}
floats!(f32: floats; f64: doubles);

/// Appends the non-NULL values in `rows`. The array must hold decimals or values as wide as `T`.
pub(crate) fn gather<T: Number>(array: &dyn Array, rows: Range<usize>, out: &mut Vec<T>) {
    if let Some(decimals) = array.as_primitive_opt::<Decimal128Type>() {
        let values = decimals.values();
        return each_valid(array, rows, |row| out.push(T::of_decimal(values[row])));
    }
    let data = array.to_data();
    let values = data.buffer::<T>(0);
    match array.null_count() {
        0 => out.extend_from_slice(&values[rows]),
        _ => each_valid(array, rows, |row| out.push(values[row])),
    }
}

pub(crate) struct Numbers<T> {
    encoding: LeafEncoding,
    values: Vec<T>,
    entries: Vec<T>,
    places: Places,
}

/// Finds the index of an entry by its bit pattern. Open addressing, so sparse that the first probe nearly always succeeds.
#[derive(Default)]
struct Places {
    /// Entry indexes, or [`FREE`]. The length is 0 or a power of two.
    slots: Vec<u32>,
    hasher: RandomState,
}

const FREE: u32 = u32::MAX;
const MIN_SLOTS_PER_ENTRY: usize = 4;

impl Places {
    /// The slot that has the value, or the free one where it belongs.
    #[inline(always)]
    fn slot<T: Number>(&self, value: T, entries: &[T]) -> usize {
        let mask = self.slots.len() - 1;
        let mut slot = self.hasher.hash_one(value.bits()) as usize & mask;
        while entries.get(self.slots[slot] as usize).is_some_and(|entry| entry.bits() != value.bits()) {
            slot = (slot + 1) & mask;
        }
        slot
    }

    /// Makes room for one more entry.
    #[inline(never)]
    fn reserve<T: Number>(&mut self, entries: &[T]) {
        let needed = MIN_SLOTS_PER_ENTRY * (entries.len() + 1);
        if self.slots.len() >= needed {
            return;
        }
        self.slots = vec![FREE; (2 * needed).next_power_of_two().max(64)];
        for (place, entry) in (0..).zip(entries) {
            let slot = self.slot(*entry, entries);
            self.slots[slot] = place;
        }
    }
}

impl<T: Number> Numbers<T> {
    pub(crate) fn new(encoding: LeafEncoding) -> Self {
        Self { encoding, values: Vec::new(), entries: Vec::new(), places: Places::default() }
    }

    fn write_indexes(&mut self, page: &mut Vec<u8>) {
        let Self { values, entries, places, .. } = self;
        places.reserve(entries);
        let mut indexes = vec![0; values.len()];
        for (value, index) in values.iter().zip(&mut indexes) {
            let slot = places.slot(*value, entries);
            *index = places.slots[slot];
            if *index == FREE {
                *index = entries.len() as u32;
                places.slots[slot] = *index;
                entries.push(*value);
                places.reserve(entries);
            }
        }
        write_indexes(&indexes, entries.len(), page);
        if size_of_val(entries.as_slice()) >= DICTIONARY_BYTES {
            (self.encoding, self.places) = (LeafEncoding::Plain, Places::default());
        }
    }
}

impl<T: Number> Values for Numbers<T> {
    fn take(&mut self, array: &dyn Array, rows: Range<usize>, room: usize, _: &mut ColumnStats) -> usize {
        let taken = rows.len().min(room.div_ceil(size_of::<T>()));
        gather(array, rows.start..rows.start + taken, &mut self.values);
        taken
    }

    fn page_bytes(&self) -> usize {
        size_of_val(self.values.as_slice())
    }

    fn end_page(&mut self, page: &mut Vec<u8>, facts: &mut ColumnStats) -> (Encoding, Content) {
        T::widen_bounds(&self.values, facts);
        let encoding = match self.encoding {
            LeafEncoding::Dictionary => {
                self.write_indexes(page);
                Encoding::RLE_DICTIONARY
            }
            LeafEncoding::Delta => T::write_deltas(&self.values, page),
            LeafEncoding::Plain => write_plain(&self.values, page),
        };
        self.values.clear();
        (encoding, Content::Numbers)
    }

    fn dictionary(&self) -> Option<(&[u8], usize)> {
        let is_used = self.encoding == LeafEncoding::Dictionary || !self.entries.is_empty();
        is_used.then(|| (self.entries.to_byte_slice(), self.entries.len()))
    }

    fn memory_bytes(&self) -> usize {
        (self.values.capacity() + self.entries.capacity()) * size_of::<T>()
            + size_of_val(self.places.slots.as_slice())
    }
}
