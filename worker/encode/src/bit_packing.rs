//! Parquet's encodings for small integers: bit packing and the RLE/bit-packing hybrid.

use arrow::datatypes::ToByteSlice;
use stevedore_types::varint;

/// The number of values packed together, which is also the minimum run length.
pub(crate) const GROUP: usize = 32;
/// The number of groups under one header, chosen so that the header fits in one byte.
const GROUPS_PER_RUN: usize = 15;

pub(crate) fn write_zigzag(value: i64, out: &mut Vec<u8>) {
    varint::write((value << 1 ^ value >> 63).cast_unsigned(), out);
}

/// Packs values of at most `width` bits, with the first value in the lowest bits.
pub(crate) fn pack<T: Copy + Into<u64>>(values: &[T; GROUP], width: u32, out: &mut Vec<u8>) {
    let mut words = [0; GROUP];
    // With a constant width, the loop compiles to branch-free shifts.
    macro_rules! by_width {
        ($($width:literal)*) => {
            match width {
                $($width => pack_words(values, $width, &mut words),)*
                _ => pack_words(values, width, &mut words),
            }
        };
    }
    by_width!(
        1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24
        25 26 27 28 29 30 31 32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47 48
    );
    out.extend_from_slice(&words.to_byte_slice()[..GROUP * width as usize / 8]);
}

#[inline(always)]
fn pack_words<T: Copy + Into<u64>>(values: &[T; GROUP], width: u32, words: &mut [u64; GROUP]) {
    for (place, value) in values.iter().enumerate() {
        let (value, bit): (u64, _) = ((*value).into(), place * width as usize);
        words[bit / 64] |= value << (bit % 64);
        if bit % 64 + width as usize > 64 {
            words[bit / 64 + 1] = value >> (64 - bit % 64);
        }
    }
}

pub(crate) fn write_run(value: u32, length: usize, width: u32, out: &mut Vec<u8>) {
    varint::write((length as u64) << 1, out);
    out.extend_from_slice(&value.to_le_bytes()[..width.div_ceil(8) as usize]);
}

/// Writes the header of a bit-packed run.
fn write_packed_header(values: usize, out: &mut Vec<u8>) {
    varint::write((values.div_ceil(8) as u64) << 1 | 1, out);
}

/// Writes a bitmap as one-bit values.
pub(crate) fn write_bitmap(bitmap: &[u8], out: &mut Vec<u8>) {
    for bytes in bitmap.chunks(GROUPS_PER_RUN * GROUP / 8) {
        write_packed_header(8 * bytes.len(), out);
        out.extend_from_slice(bytes);
    }
}

/// Writes a page's values as indexes into a dictionary with `entries` entries.
pub(crate) fn write_indexes(indexes: &[u32], entries: usize, out: &mut Vec<u8>) {
    let width = entries.max(2).next_power_of_two().ilog2();
    out.push(width as u8);
    write_hybrid(indexes, width, out);
}

/// A dictionary index or a level.
pub(crate) trait Small: Copy + Default + Eq + Into<u32> + Into<u64> {}
impl Small for u8 {}
impl Small for u32 {}

/// Writes values of `width` bits as repeated and bit-packed runs.
pub(crate) fn write_hybrid<T: Small>(mut values: &[T], width: u32, out: &mut Vec<u8>) {
    let is_run_of = |first: T, group: &[T]| group.iter().fold(true, |all, value| all & (*value == first));
    while let Some(&first) = values.first() {
        let mixed = values.chunks(GROUP).take(GROUPS_PER_RUN).take_while(|group| !is_run_of(group[0], group));
        let mut length = mixed.map(<[T]>::len).sum();
        if length == 0 {
            let (groups, _) = values.as_chunks::<GROUP>();
            length = GROUP * groups.iter().take_while(|group| is_run_of(first, *group)).count();
            length += values[length..].iter().take_while(|value| **value == first).count();
            write_run(first.into(), length, width, out);
        } else {
            write_packed(&values[..length], width, out);
        }
        values = &values[length..];
    }
}

fn write_packed<T: Small>(values: &[T], width: u32, out: &mut Vec<u8>) {
    write_packed_header(values.len(), out);
    let end = out.len() + values.len().div_ceil(8) * width as usize;
    let (groups, rest) = values.as_chunks::<GROUP>();
    groups.iter().for_each(|group| pack(group, width, out));
    if !rest.is_empty() {
        let mut group = [T::default(); GROUP];
        group[..rest.len()].copy_from_slice(rest);
        pack(&group, width, out);
        out.truncate(end);
    }
}
