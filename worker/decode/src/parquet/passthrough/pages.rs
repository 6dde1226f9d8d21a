//! Verifies the pages of a flat column without building arrays. Every value is decompressed and checked, dictionary values only
//! once.
//!
//! Takes a column chunk and the table's descriptor for it. Returns [`ColumnStats`] if every page is valid and readable by
//! Iceberg's vectorized reader, which supports fewer encodings than the Parquet library and needs bit-packed runs to be padded.
//! Otherwise returns `None`, never an error, and the chunk is re-encoded.

use ::parquet::basic::{ConvertedType, Encoding, LogicalType, Type as PhysicalType};
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::schema::types::ColumnDescriptor;
use bytes::Bytes;

use super::ColumnEncoders;
use super::encodings::allows_page;
use super::stats::{ColumnStats, Extremes};
use crate::parquet::chunks::GroupBytes;
use crate::parquet::deltas::delta_bounds;
use crate::parquet::flat::{DictionaryPage, FlatPages, prefixed};
use crate::parquet::runs::{Run, are_below, each_run, ones_of};

/// The physical representation of a column's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Boolean,
    Int32,
    Int64,
    Float,
    Double,
    /// A big-endian integer of this many bytes.
    Decimal(usize),
    /// UTF-8 strings.
    Text,
    Bytes,
}

impl Kind {
    fn of(column: &ColumnDescriptor) -> Option<Self> {
        Some(match column.physical_type() {
            PhysicalType::BOOLEAN => Self::Boolean,
            PhysicalType::INT32 => Self::Int32,
            PhysicalType::INT64 => Self::Int64,
            PhysicalType::FLOAT => Self::Float,
            PhysicalType::DOUBLE => Self::Double,
            PhysicalType::FIXED_LEN_BYTE_ARRAY => {
                let decimal = matches!(column.logical_type_ref(), Some(LogicalType::Decimal { .. }));
                let length = usize::try_from(column.type_length()).ok()?;
                if !decimal || !(1..=16).contains(&length) {
                    return None;
                }
                Self::Decimal(length)
            }
            PhysicalType::BYTE_ARRAY => match (column.logical_type_ref(), column.converted_type()) {
                (Some(LogicalType::String), _) | (None, ConvertedType::UTF8) => Self::Text,
                (None, ConvertedType::NONE) => Self::Bytes,
                _ => return None,
            },
            PhysicalType::INT96 => return None,
        })
    }
}

/// Verifies a chunk's pages and returns their statistics, or `None` if the chunk must not be copied.
pub(super) fn verify_pages(
    chunk: &ColumnChunkMetaData,
    bytes: &GroupBytes,
    target: &ColumnDescriptor,
    rows: u64,
    largest_page: usize,
    encoders: &dyn ColumnEncoders,
) -> Option<ColumnStats> {
    let kind = Kind::of(target)?;
    let (pages, dictionary) = FlatPages::open(chunk, bytes, rows, largest_page)?;
    let mut column = Column { kind, facts: ColumnStats::default(), dictionary: None };
    if let Some(DictionaryPage { values, count }) = dictionary {
        column.dictionary = Some(Dictionary::read(kind, values, count)?);
    }
    for page in pages {
        let page = page.filter(|page| allows_page(encoders, chunk, page.encoding))?;
        column.facts.add_nulls(page.rows - page.count);
        column.page(&page.values, page.encoding, page.count)?;
    }
    let Column { mut facts, dictionary, .. } = column;
    if let Some(dictionary) = dictionary {
        dictionary.add_to_stats(&mut facts)?;
    }
    Some(facts)
}

struct Column {
    kind: Kind,
    facts: ColumnStats,
    dictionary: Option<Dictionary>,
}

impl Column {
    /// Verifies the values of a page.
    fn page(&mut self, values: &[u8], encoding: Encoding, count: usize) -> Option<()> {
        match encoding {
            Encoding::DELTA_BINARY_PACKED => self.deltas(values, count),
            _ if count == 0 => Some(()),
            Encoding::PLAIN => self.plain(values, count),
            Encoding::RLE_DICTIONARY | Encoding::PLAIN_DICTIONARY => {
                self.dictionary.as_mut()?.use_values(values, count)
            }
            _ => None,
        }
    }

    fn deltas(&mut self, values: &[u8], count: usize) -> Option<()> {
        let bounds = match self.kind {
            Kind::Int32 => {
                delta_bounds(values, count, |value| value as i32)?.map(|(min, max)| (min.into(), max.into()))
            }
            Kind::Int64 => {
                delta_bounds(values, count, |value| value)?.map(|(min, max)| (min.into(), max.into()))
            }
            _ => return None,
        };
        self.facts.integers(bounds);
        Some(())
    }

    fn plain(&mut self, values: &[u8], count: usize) -> Option<()> {
        let facts = &mut self.facts;
        match self.kind {
            Kind::Boolean => {
                let ones = ones_of(values, count)?;
                facts.booleans(Some((ones == count, ones > 0)));
            }
            Kind::Int32 => {
                let range = range(fixed::<4>(values, count)?.iter().map(|v| i32::from_le_bytes(*v)));
                facts.integers(range.map(|(least, greatest)| (least.into(), greatest.into())));
            }
            Kind::Int64 => {
                let range = range(fixed::<8>(values, count)?.iter().map(|v| i64::from_le_bytes(*v)));
                facts.integers(range.map(|(least, greatest)| (least.into(), greatest.into())));
            }
            Kind::Float => facts.floats(fixed::<4>(values, count)?.iter().map(|v| f32::from_le_bytes(*v))),
            Kind::Double => facts.doubles(fixed::<8>(values, count)?.iter().map(|v| f64::from_le_bytes(*v))),
            Kind::Decimal(length) => {
                let values = values.get(..count.checked_mul(length)?)?;
                facts.integers(range(values.chunks_exact(length).map(decimal)));
            }
            Kind::Text | Kind::Bytes => {
                let mut extremes = Extremes::default();
                let mut texts = true;
                // The length prefixes of short values are ASCII too.
                let check = self.kind == Kind::Text && !values.is_ascii();
                each_value(values, count, |value| {
                    texts &= !check || std::str::from_utf8(value).is_ok();
                    extremes.include(value);
                })?;
                if !texts {
                    return None;
                }
                facts.bytes(extremes.range());
            }
        }
        Some(())
    }
}

/// The values that data pages reference by index.
struct Dictionary {
    kind: Kind,
    page: Bytes,
    /// The use count of each value. Once every value has been used, counting continues only for floats, to count NaNs.
    uses: Vec<u64>,
}

impl Dictionary {
    fn read(kind: Kind, page: Bytes, count: usize) -> Option<Self> {
        match kind {
            Kind::Boolean => return None,
            Kind::Int32 | Kind::Float => drop(fixed::<4>(&page, count)?),
            Kind::Int64 | Kind::Double => drop(fixed::<8>(&page, count)?),
            Kind::Decimal(length) => drop(page.get(..count.checked_mul(length)?)?),
            Kind::Text | Kind::Bytes => {
                // Unused values must be valid too, because readers decode the whole dictionary.
                let mut texts = true;
                let check = kind == Kind::Text && !page.is_ascii();
                each_value(&page, count, |value| texts &= !check || std::str::from_utf8(value).is_ok())?;
                if !texts {
                    return None;
                }
            }
        }
        Some(Self { kind, page, uses: vec![0; count] })
    }

    /// Counts a page's references to the dictionary.
    fn use_values(&mut self, places: &[u8], count: usize) -> Option<()> {
        let (width, runs) = places.split_first()?;
        let uses = self.uses.as_mut_slice();
        let is_known =
            !matches!(self.kind, Kind::Float | Kind::Double) && uses.len() <= count && !uses.contains(&0);
        each_run(runs, u32::from(*width), count, |run| {
            match run {
                Run::Same(place, length) => *uses.get_mut(place as usize)? += length as u64,
                Run::Packed(packed, length) if is_known => {
                    packed.each(length, |places| are_below(places, uses.len()).then_some(()))?;
                }
                Run::Packed(packed, length) => packed.each(length, |places| {
                    for place in places {
                        *uses.get_mut(*place as usize)? += 1;
                    }
                    Some(())
                })?,
            }
            Some(())
        })
    }

    /// Adds the used values to the statistics.
    fn add_to_stats(self, facts: &mut ColumnStats) -> Option<()> {
        let count = self.uses.len();
        let used = |place: &usize| self.uses.get(*place).is_some_and(|uses| *uses > 0);
        let places = || (0..count).filter(used);
        match self.kind {
            Kind::Boolean => return None,
            Kind::Int32 => {
                let values = fixed::<4>(&self.page, count)?;
                let range = range(places().map(|place| i32::from_le_bytes(values[place])));
                facts.integers(range.map(|(least, greatest)| (least.into(), greatest.into())));
            }
            Kind::Int64 => {
                let values = fixed::<8>(&self.page, count)?;
                let range = range(places().map(|place| i64::from_le_bytes(values[place])));
                facts.integers(range.map(|(least, greatest)| (least.into(), greatest.into())));
            }
            Kind::Float => {
                let values = fixed::<4>(&self.page, count)?;
                let value = |place: usize| f32::from_le_bytes(values[place]);
                facts.floats(places().map(value).filter(|value| !value.is_nan()));
                let nans = places().filter(|place| value(*place).is_nan());
                facts.nans += nans.map(|place| self.uses[place]).sum::<u64>();
            }
            Kind::Double => {
                let values = fixed::<8>(&self.page, count)?;
                let value = |place: usize| f64::from_le_bytes(values[place]);
                facts.doubles(places().map(value).filter(|value| !value.is_nan()));
                let nans = places().filter(|place| value(*place).is_nan());
                facts.nans += nans.map(|place| self.uses[place]).sum::<u64>();
            }
            Kind::Decimal(length) => {
                let value = |place: usize| decimal(&self.page[place * length..(place + 1) * length]);
                facts.integers(range(places().map(value)));
            }
            Kind::Text | Kind::Bytes => {
                let mut extremes = Extremes::default();
                let mut place = 0;
                each_value(&self.page, count, |value| {
                    if used(&place) {
                        extremes.include(value);
                    }
                    place += 1;
                })?;
                facts.bytes(extremes.range());
            }
        }
        Some(())
    }
}

/// Returns `count` fixed-width values.
fn fixed<const WIDTH: usize>(bytes: &[u8], count: usize) -> Option<&[[u8; WIDTH]]> {
    Some(bytes.get(..count.checked_mul(WIDTH)?)?.as_chunks().0)
}

fn range<T: Ord + Copy>(mut values: impl Iterator<Item = T>) -> Option<(T, T)> {
    let first = values.next()?;
    Some(values.fold((first, first), |(least, greatest), value| (least.min(value), greatest.max(value))))
}

/// A big-endian integer of at most 16 bytes.
pub(super) fn decimal(bytes: &[u8]) -> i128 {
    let negative = bytes.first().is_some_and(|byte| byte & 0x80 != 0);
    let mut whole = [if negative { 0xFF } else { 0 }; 16];
    if let Some(start) = whole.len().checked_sub(bytes.len()) {
        whole[start..].copy_from_slice(bytes);
    }
    i128::from_be_bytes(whole)
}

/// Passes each length-prefixed value to `take`.
fn each_value<'a>(mut bytes: &'a [u8], count: usize, mut take: impl FnMut(&'a [u8])) -> Option<()> {
    for _ in 0..count {
        take(prefixed(&mut bytes)?);
    }
    Some(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_place_outside_of_the_dictionary_is_refused_also_once_all_entries_were_used() {
        // Eight two-bit indexes: 0, 1, 2, and then 0 or 3.
        let (within, outside) = ([2, 3, 0b0010_0100, 0], [2, 3, 0b0010_0100, 0b1100_0000]);
        let mut dictionary = Dictionary::read(Kind::Int32, vec![0; 12].into(), 3).unwrap();
        assert_eq!(
            [within, within, outside].map(|page| dictionary.use_values(&page, 8)),
            [Some(()), Some(()), None]
        );
    }
}
