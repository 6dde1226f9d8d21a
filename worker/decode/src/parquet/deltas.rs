//! DELTA_BINARY_PACKED: a list of integers stored as deltas between neighbours, in blocks of mini-blocks.

use super::bit_packing::{GROUP, unpack};
use super::footer_shape::{Walk, Walked};

/// The number of deltas unpacked at a time. A mini-block holds a multiple of this.
const STEP: usize = 32;

/// The header of a list.
pub(super) struct Deltas {
    per_block: u64,
    mini_blocks: u64,
    pub(super) count: u64,
    first: i64,
}

/// Deltas that share one bit width.
struct MiniBlock<'a> {
    /// The minimum delta. Deltas are packed as offsets from it.
    least: i64,
    width: u32,
    count: u64,
    /// From the first delta to the end of the page.
    bytes: &'a [u8],
}

impl Deltas {
    pub(super) fn read(walk: &mut Walk<'_>) -> Walked<Self> {
        let (per_block, mini_blocks, count) = (walk.varint()?, walk.varint()?, walk.varint()?);
        Ok(Self { per_block, mini_blocks, count, first: walk.zigzag()? })
    }

    /// Reads the header of a list of `count` values whose block sizes the format allows.
    fn read_regular(walk: &mut Walk<'_>, count: usize) -> Option<Self> {
        let list = Self::read(walk).ok()?;
        let is_regular = list.per_block.is_multiple_of(128)
            && list.per_block.is_multiple_of(list.mini_blocks.checked_mul(STEP as u64)?);
        (is_regular && list.count == count as u64).then_some(list)
    }

    /// Skips the list, as the library does.
    pub(super) fn skip(&self, walk: &mut Walk<'_>) -> Option<()> {
        self.each_mini_block(walk, |_| Some(()))
    }

    /// Consumes the list and returns its maximum.
    pub(super) fn greatest(&self, walk: &mut Walk<'_>) -> Option<i64> {
        let mut greatest = i64::MIN;
        self.each_value::<i64>(walk, |values| greatest = values.iter().copied().fold(greatest, i64::max))?;
        Some(greatest)
    }

    /// Passes the values to `take`, several at a time. Returns `None` if the first value or the deltas do not fit in a `T`.
    fn each_value<T: TryFrom<i64>>(&self, walk: &mut Walk<'_>, mut take: impl FnMut(&[i64])) -> Option<()> {
        let (mut last, mut groups) = (self.first, [[0; GROUP]; STEP / GROUP]);
        T::try_from(last).ok()?;
        take(&[last]);
        self.each_mini_block(walk, |MiniBlock { least, width, count, bytes }| {
            if width as usize > 8 * size_of::<T>() || T::try_from(least).is_err() {
                return None;
            }
            for first in (0..count as usize).step_by(STEP) {
                unpack(bytes.get(first / 8 * width as usize..)?, width, &mut groups, u64::cast_signed);
                let values = groups.as_flattened_mut();
                let mut sum = last;
                for value in values.iter_mut() {
                    sum = sum.wrapping_add(least.wrapping_add(*value));
                    *value = sum;
                }
                let values = &values[..STEP.min(count as usize - first)];
                last = *values.last()?;
                take(values);
            }
            Some(())
        })
    }

    fn each_mini_block(
        &self,
        walk: &mut Walk<'_>,
        mut each: impl FnMut(MiniBlock<'_>) -> Option<()>,
    ) -> Option<()> {
        let per_mini_block = self.per_block.checked_div(self.mini_blocks).filter(|values| *values > 0)?;
        let mini_blocks = usize::try_from(self.mini_blocks).ok()?;
        // The first value is in the header.
        let mut left = self.count.saturating_sub(1);
        while left > 0 {
            let least = walk.zigzag().ok()?;
            let widths = walk.rest().get(..mini_blocks)?;
            walk.skip(self.mini_blocks).ok()?;
            for width in widths {
                // Mini-blocks after the last value are absent, whatever bit width they declare.
                if left == 0 {
                    break;
                }
                let (bytes, count) = (walk.rest(), left.min(per_mini_block));
                // The last mini-block may be truncated after its last value.
                let size = |values: u64| Some(u64::from(*width).checked_mul(values)?.div_ceil(8));
                walk.skip(size(per_mini_block)?.min(bytes.len() as u64).max(size(count)?)).ok()?;
                each(MiniBlock { least, width: (*width).into(), count, bytes })?;
                left -= count;
            }
        }
        Some(())
    }
}

/// Reads a list of `count` values, at least one. Returns `None` for anything that the format does not allow.
pub(super) fn read_deltas<T: TryFrom<i64>>(
    bytes: &[u8],
    count: usize,
    narrow: impl Fn(i64) -> T,
) -> Option<Vec<T>> {
    let mut walk = Walk::new(bytes);
    let list = Deltas::read_regular(&mut walk, count)?;
    let mut values = Vec::with_capacity(count);
    list.each_value::<T>(&mut walk, |next| values.extend(next.iter().copied().map(&narrow)))?;
    Some(values)
}

/// Returns the minimum and maximum of a list of `count` values, which may be empty. Returns `None` for anything that the format
/// does not allow, including an unpadded last mini-block, on which Iceberg's vectorized reader fails.
pub(super) fn delta_bounds<T: TryFrom<i64> + Ord + Copy>(
    bytes: &[u8],
    count: usize,
    narrow: impl Fn(i64) -> T,
) -> Option<Option<(T, T)>> {
    let mut walk = Walk::new(bytes);
    let list = Deltas::read_regular(&mut walk, count)?;
    let bytes_per_bit = list.per_block.checked_div(list.mini_blocks).filter(|values| *values > 0)? / 8;
    list.each_mini_block(&mut Walk::new(walk.rest()), |block| {
        (block.bytes.len() as u64 >= bytes_per_bit.checked_mul(block.width.into())?).then_some(())
    })?;
    let mut bounds = (narrow(list.first), narrow(list.first));
    list.each_value::<T>(&mut walk, |values| {
        let values = values.iter().copied().map(&narrow);
        bounds = values.fold(bounds, |(min, max), value| (min.min(value), max.max(value)));
    })?;
    Some((count > 0).then_some(bounds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_require_a_complete_list() {
        // Blocks of 128 in four mini-blocks. The first value is 5, and the deltas are -2 + (0, 255).
        let mut list = vec![0x80, 1, 4, 3, 10, 3, 8, 0, 0, 0, 0, 255];
        assert_eq!(read_deltas(&list, 3, |value| value), Some(vec![5, 3, 256]));
        assert_eq!(delta_bounds(&list, 3, |value| value), None);
        list.extend([0; 30]);
        assert_eq!(delta_bounds(&list, 3, |value| value), Some(Some((3, 256))));
        assert_eq!(delta_bounds(&list, 4, |value| value), None);
        assert_eq!(delta_bounds(&[0x80, 1, 4, 0, 0], 0, |value| value), Some(None));
        assert_eq!(delta_bounds(&[], 0, |value| value), None);
    }
}
