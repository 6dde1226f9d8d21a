//! Decodes all or some rows of flat columns with common types and encodings.
//!
//! Takes a column chunk and a row selection. Returns the same arrays as the library, except that dictionary-encoded strings
//! stay dictionary-encoded. Values of unselected rows are never copied. Damaged data yields `None`, never an error: the library
//! then decodes the row group and reports the problem.

mod entries;
mod pages;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::{Arc, LazyLock};

use ::parquet::basic::{Encoding, Type as PhysicalType};
use ::parquet::file::metadata::ColumnChunkMetaData;
use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, UInt32Array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::take;
use arrow::datatypes::DataType;

use self::entries::Entries;
use self::pages::DataPage;
pub(super) use self::pages::{DictionaryPage, FlatPages, prefixed};
use super::chunks::GroupBytes;
use super::runs::{are_below, read_bits, read_runs};
use crate::spec::DecodeSpec;

/// A page is decoded all at once, and a few bytes can claim any number of rows.
pub(super) const MAX_PAGE_ROWS: usize = 1 << 20;

/// Whether this module can read a chunk as `ty`, judging by the footer.
pub(super) fn can_read(chunk: &ColumnChunkMetaData, ty: &DataType) -> bool {
    use Encoding::{DELTA_BINARY_PACKED, PLAIN, PLAIN_DICTIONARY, RLE, RLE_DICTIONARY};
    let is_same = matches!(
        (chunk.column_type(), ty),
        (PhysicalType::BOOLEAN, DataType::Boolean)
            | (PhysicalType::INT32, DataType::Int32 | DataType::Date32)
            | (PhysicalType::INT64, DataType::Int64 | DataType::Timestamp(..))
            | (PhysicalType::FLOAT, DataType::Float32)
            | (PhysicalType::DOUBLE, DataType::Float64)
            | (PhysicalType::BYTE_ARRAY, DataType::Utf8 | DataType::Binary)
    );
    // Old writers list BIT_PACKED for levels that do not exist.
    #[expect(deprecated, reason = "old files have it")]
    let is_known = |used| {
        matches!(used, PLAIN | PLAIN_DICTIONARY | RLE_DICTIONARY | DELTA_BINARY_PACKED | RLE)
            || used == Encoding::BIT_PACKED && chunk.encodings().any(|other| other == RLE)
    };
    is_same && chunk.column_descr().max_def_level() <= 1 && chunk.encodings().all(is_known)
}

/// Yields the batches of a chunk, or a `None` item where it finds damage.
pub(super) struct FlatReader {
    ty: DataType,
    batch_rows: usize,
    pages: FlatPages,
    dictionary: Option<Entries>,
    /// The dictionary's entries, if they are strings.
    texts: Option<ArrayRef>,
    /// The selected rows of the remaining pages. `None` means all.
    wanted: Option<BooleanBuffer>,
    page: Option<Page>,
}

/// The selected rows of a page that have not been returned yet.
struct Page {
    /// `None` means that the page uses the dictionary's entries.
    entries: Option<Entries>,
    /// The entry index of each row. `None` means that the entries are the rows.
    places: Option<UInt32Array>,
    left: Range<usize>,
}

impl FlatReader {
    /// The chunk must satisfy [`can_read`]. `wanted` has one bit per row.
    pub(super) fn new(
        chunk: &ColumnChunkMetaData,
        bytes: &GroupBytes,
        rows: u64,
        ty: &DataType,
        wanted: Option<BooleanBuffer>,
        spec: &DecodeSpec,
    ) -> Option<Self> {
        let (pages, dictionary) = FlatPages::open(chunk, bytes, rows, spec.max_block_bytes)?;
        let dictionary = match dictionary {
            Some(_) if *ty == DataType::Boolean => return None,
            Some(page) => Some(Entries::read(ty, Encoding::PLAIN, page.values, page.count)?),
            None => None,
        };
        let texts = match &dictionary {
            Some(entries) if *ty == DataType::Utf8 => {
                Some(entries.take(&(0..entries.len() as u32).collect())?)
            }
            _ => None,
        };
        Some(Self {
            ty: ty.clone(),
            batch_rows: spec.batch_rows.max(1),
            pages,
            dictionary,
            texts,
            wanted,
            page: None,
        })
    }

    fn decode(&mut self, page: DataPage) -> Option<Page> {
        let DataPage { rows, levels, encoding, values, count } = page;
        if rows > MAX_PAGE_ROWS {
            return None;
        }
        let (entries, mut places) = match encoding {
            Encoding::RLE_DICTIONARY | Encoding::PLAIN_DICTIONARY => {
                let (width, runs) = values.split_first()?;
                let places = read_runs(runs, (*width).into(), count)?;
                let dictionary = self.dictionary.as_ref()?;
                if !are_below(&places, dictionary.len()) {
                    return None;
                }
                match (dictionary, places.first()) {
                    // Values that never repeat have the same order in the dictionary as in the rows.
                    (Entries::Array(array), Some(first)) if count_up(&places) => {
                        (Some(Entries::Array(array.slice(*first as usize, count))), None)
                    }
                    _ => (None, Some(UInt32Array::from(places))),
                }
            }
            _ => (Some(Entries::read(&self.ty, encoding, values, count)?), None),
        };
        if count < rows {
            places = Some(with_nulls(places, read_bits(&levels, rows)?));
        }
        if let Some(wanted) = &mut self.wanted {
            let later = wanted.len().checked_sub(rows)?;
            let picked = set_bit_positions(&wanted.slice(0, rows));
            *wanted = wanted.slice(rows, later);
            places = Some(match places {
                Some(places) => take(&places, &picked, None).ok()?.as_primitive().clone(),
                None => picked,
            });
        }
        let left = 0..places.as_ref().map_or(rows, Array::len);
        Some(Page { entries, places, left })
    }

    fn next_batch(&mut self) -> Option<ArrayRef> {
        let page = self.page.as_mut()?;
        let entries = page.entries.as_ref().or(self.dictionary.as_ref())?;
        let (first, rows) = (page.left.start, page.left.len().min(self.batch_rows).min(entries.max_rows()));
        page.left.start += rows;
        let places = match (&page.places, entries) {
            (Some(places), _) => places.slice(first, rows),
            (None, Entries::Array(array)) => return Some(array.slice(first, rows)),
            (None, Entries::Bytes(_)) => (first as u32..(first + rows) as u32).collect(),
        };
        match (&page.entries, &self.texts) {
            (None, Some(texts)) => Some(Arc::new(DictionaryArray::try_new(places, texts.clone()).ok()?)),
            _ => entries.take(&places),
        }
    }
}

impl Iterator for FlatReader {
    type Item = Option<ArrayRef>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.page.as_ref().is_none_or(|page| page.left.is_empty()) {
            // Free the page so that the next one can reuse its memory.
            self.page = None;
            let Some(page) = self.pages.next()?.and_then(|page| self.decode(page)) else { return Some(None) };
            self.page = Some(page);
        }
        Some(self.next_batch())
    }
}

/// Whether the indexes are consecutive. It does not exit early, so the comparison can be vectorized.
fn count_up(places: &[u32]) -> bool {
    let steps = places.iter().zip(places.get(1..).unwrap_or_default());
    steps.fold(true, |all, (place, next)| all & (place.wrapping_add(1) == *next))
}

/// Expands the indexes of the non-NULL rows to one index per row. `None` means 0, 1, 2 and so on.
fn with_nulls(places: Option<UInt32Array>, valid: BooleanBuffer) -> UInt32Array {
    let mut spread = vec![0; valid.len()];
    match places {
        Some(places) => {
            valid.set_indices().zip(places.values()).for_each(|(row, place)| spread[row] = *place)
        }
        None => valid.set_indices().zip(0..).for_each(|(row, place)| spread[row] = place),
    }
    UInt32Array::new(spread.into(), Some(NullBuffer::new(valid)))
}

/// Returns the positions of the set bits. Each byte writes eight positions, and the next byte overwrites the surplus.
fn set_bit_positions(bits: &BooleanBuffer) -> UInt32Array {
    static OF_BYTE: LazyLock<[([u32; 8], usize); 256]> = LazyLock::new(|| {
        std::array::from_fn(|byte| {
            let mut set = (0..8).filter(|bit| byte >> bit & 1 == 1);
            (std::array::from_fn(|_| set.next().unwrap_or(0)), byte.count_ones() as usize)
        })
    });
    let (of_byte, mut places, mut found) = (&*OF_BYTE, vec![0; bits.count_set_bits() + 8], 0);
    for (first, word) in (0u32..).step_by(64).zip(bits.bit_chunks().iter_padded()) {
        for (first, byte) in (first..).step_by(8).zip(word.to_le_bytes()) {
            let (set, count) = &of_byte[usize::from(byte)];
            places[found..found + 8].copy_from_slice(&set.map(|bit| first + bit));
            found += count;
        }
    }
    places.truncate(found);
    places.into()
}
