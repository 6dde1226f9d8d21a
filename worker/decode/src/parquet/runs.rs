//! Decodes runs of small integers (levels, dictionary indexes) in Parquet's RLE/bit-packing hybrid encoding.
//!
//! Takes the bytes of a page and returns each run as a repeated value or as bit-packed values. Anything unexpected yields
//! `None`, and the caller then falls back to the library.

use arrow::array::BooleanBufferBuilder;
use arrow::buffer::BooleanBuffer;

use super::bit_packing::{GROUP, unpack};

/// A run of consecutive values.
pub(super) enum Run<'a> {
    /// A value and its repeat count.
    Same(u32, usize),
    /// Bit-packed values and their count.
    Packed(Packed<'a>, usize),
}

/// Values of `width` bits each, least significant bit first, and any bytes after them.
#[derive(Clone, Copy)]
pub(super) struct Packed<'a> {
    bytes: &'a [u8],
    width: u32,
}

impl Packed<'_> {
    /// Passes the first `count` values to `take`, several at a time.
    pub(super) fn each(self, count: usize, mut take: impl FnMut(&[u32]) -> Option<()>) -> Option<()> {
        const STEP: usize = 128;
        let mut groups = [[0; GROUP]; STEP / GROUP];
        for first in (0..count).step_by(STEP) {
            let length = STEP.min(count - first);
            let bytes = self.bytes.get(first / GROUP * self.width as usize..)?;
            unpack_narrow(bytes, self.width, &mut groups[..length.div_ceil(GROUP)]);
            take(&groups.as_flattened()[..length])?;
        }
        Some(())
    }
}

#[inline(never)]
fn unpack_narrow(bytes: &[u8], width: u32, groups: &mut [[u32; GROUP]]) {
    unpack(bytes, width.min(u32::BITS), groups, |value| value as u32);
}

/// Counts the ones among the first `count` bits, least significant bit first.
pub(super) fn ones_of(bits: &[u8], count: usize) -> Option<usize> {
    let (words, rest) = bits.get(..count / 8)?.as_chunks::<8>();
    let mut ones: usize = words.iter().map(|word| u64::from_le_bytes(*word).count_ones() as usize).sum();
    ones += rest.iter().map(|byte| byte.count_ones() as usize).sum::<usize>();
    if !count.is_multiple_of(8) {
        ones += (bits.get(count / 8)? & ((1 << (count % 8)) - 1)).count_ones() as usize;
    }
    Some(ones)
}

/// Visits the runs of `count` values of `width` bits. Trailing bytes are ignored.
pub(super) fn each_run<'a>(
    mut bytes: &'a [u8],
    width: u32,
    count: usize,
    mut take: impl FnMut(Run<'a>) -> Option<()>,
) -> Option<()> {
    if width > 32 {
        return None;
    }
    let mut left = count;
    while left > 0 {
        // The library treats a header of 0 as the end.
        let header = varint(&mut bytes).filter(|header| *header != 0)?;
        let length = (header >> 1) as usize;
        if header & 1 == 0 {
            let size = width.div_ceil(8) as usize;
            let (value, rest) = bytes.split_at_checked(size)?;
            let mut whole = [0; 4];
            whole[..size].copy_from_slice(value);
            bytes = rest;
            let value = u32::from_le_bytes(whole);
            if u64::from(value) >> width != 0 {
                return None;
            }
            let length = length.min(left);
            take(Run::Same(value, length))?;
            left -= length;
        } else {
            let packed = Packed { bytes, width };
            bytes = bytes.get(length.checked_mul(width as usize)?..)?;
            let length = length.saturating_mul(8).min(left);
            take(Run::Packed(packed, length))?;
            left -= length;
        }
    }
    Some(())
}

/// Reads `count` values of `width` bits.
pub(super) fn read_runs(bytes: &[u8], width: u32, count: usize) -> Option<Vec<u32>> {
    let mut values = Vec::with_capacity(count);
    each_run(bytes, width, count, |run| {
        match run {
            Run::Same(value, length) => values.extend(std::iter::repeat_n(value, length)),
            Run::Packed(packed, length) => packed.each(length, |next| {
                values.extend_from_slice(next);
                Some(())
            })?,
        }
        Some(())
    })?;
    Some(values)
}

/// Whether all indexes are less than `entries`. It is branch-free so that it can be vectorized.
pub(super) fn are_below(places: &[u32], entries: usize) -> bool {
    let entries = u32::try_from(entries).unwrap_or(u32::MAX);
    places.iter().fold(true, |all, place| all & (*place < entries))
}

/// Reads `count` one-bit values.
pub(super) fn read_bits(bytes: &[u8], count: usize) -> Option<BooleanBuffer> {
    let mut bits = BooleanBufferBuilder::new(count);
    each_run(bytes, 1, count, |run| {
        match run {
            Run::Same(bit, length) => bits.append_n(length, bit == 1),
            Run::Packed(packed, length) => bits.append_packed_range(0..length, packed.bytes),
        }
        Some(())
    })?;
    Some(bits.finish())
}

/// Counts how many of `count` levels equal `max`, which marks a non-NULL value.
pub(super) fn count_greatest(bytes: &[u8], max: u32, count: usize) -> Option<usize> {
    let width = u32::BITS - max.leading_zeros();
    let mut greatest = 0;
    each_run(bytes, width, count, |run| {
        match run {
            Run::Same(level, length) if level == max => greatest += length,
            Run::Same(level, _) if level > max => return None,
            Run::Same(..) => {}
            Run::Packed(packed, length) if max == 1 => greatest += ones_of(packed.bytes, length)?,
            Run::Packed(packed, length) => packed.each(length, |levels| {
                greatest += levels.iter().filter(|level| **level == max).count();
                levels.iter().all(|level| *level <= max).then_some(())
            })?,
        }
        Some(())
    })?;
    Some(greatest)
}

/// Counts the zeros among `count` values of `width` bits.
pub(super) fn count_zeros(bytes: &[u8], width: u32, count: usize) -> Option<usize> {
    let mut zeros = 0;
    each_run(bytes, width, count, |run| {
        match run {
            Run::Same(0, length) => zeros += length,
            Run::Same(..) => {}
            Run::Packed(packed, length) => packed.each(length, |values| {
                zeros += values.iter().filter(|value| **value == 0).count();
                Some(())
            })?,
        }
        Some(())
    })?;
    Some(zeros)
}

fn varint(bytes: &mut &[u8]) -> Option<u32> {
    stevedore_types::varint::read(bytes)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use super::*;

    #[test]
    fn runs_repeat_or_are_packed() {
        // 0 to 7 in three bits, as in the specification's example, then 5 four times.
        let bytes = [0x03, 0b1000_1000, 0b1100_0110, 0b1111_1010, 0x08, 5];
        assert_eq!(read_runs(&bytes, 3, 12).unwrap(), [0, 1, 2, 3, 4, 5, 6, 7, 5, 5, 5, 5]);
        assert_eq!(read_runs(&bytes, 3, 5).unwrap(), [0, 1, 2, 3, 4]);
        assert_eq!(read_runs(&bytes, 3, 13), None);
        assert_eq!(read_runs(&bytes[..3], 3, 3), None);
        // With a bit width of 0, all values are 0.
        assert_eq!(read_runs(&[0x03], 0, 8).unwrap(), [0; 8]);
        assert_eq!(read_runs(&[0x02, 1, 2, 3, 4], 32, 1).unwrap(), [0x0403_0201]);
        assert_eq!(read_runs(&[0x80, 0x80, 0x80, 0x80, 0x7F, 1], 8, 1), None);
        assert_eq!(read_runs(&[], 33, 0), None);
    }

    #[test]
    fn zeros_are_counted() {
        // 0 to 7, then 5 four times, then 0 three times.
        let bytes = [0x03, 0b1000_1000, 0b1100_0110, 0b1111_1010, 0x08, 5, 0x06, 0];
        assert_eq!(count_zeros(&bytes, 3, 15).unwrap(), 4);
        assert_eq!(count_zeros(&bytes, 3, 12).unwrap(), 1);
        assert_eq!(count_zeros(&bytes, 3, 16), None);
    }

    #[test]
    fn the_greatest_levels_are_counted() {
        let bytes = [0x05, 0b0101_0101, 0b1000_0001, 0x06, 1];
        assert_eq!(count_greatest(&bytes, 1, 19).unwrap(), 4 + 2 + 3);
        assert_eq!(count_greatest(&bytes, 1, 9).unwrap(), 5);
        assert_eq!(count_greatest(&[0x06, 2], 2, 3).unwrap(), 3);
        assert_eq!(count_greatest(&[0x06, 3], 2, 3), None);
        assert_eq!(count_greatest(&[0x03, 0b1101_1000, 0], 2, 4), None);
    }
}
