//! DELTA_BINARY_PACKED: integers stored as deltas between neighbours.

use arrow::array::ArrowNativeTypeOp;

use crate::bit_packing::{GROUP, pack, write_zigzag};

const MINIBLOCKS: usize = 4;
const BLOCK: usize = MINIBLOCKS * GROUP;
/// A block whose deltas are all 1: that minimum in zigzag form, and miniblocks of width 0.
const CONSECUTIVE: [u8; 1 + MINIBLOCKS] = [2, 0, 0, 0, 0];

fn write_header(count: usize, first: i64, out: &mut Vec<u8>) {
    for number in [BLOCK, MINIBLOCKS, count] {
        stevedore_types::varint::write(number as u64, out);
    }
    write_zigzag(first, out);
}

/// Like [`write_deltas`] for `count` consecutive integers, without visiting them.
pub(crate) fn write_consecutive(first: i64, count: usize, out: &mut Vec<u8>) {
    write_header(count, first, out);
    (1..count).step_by(BLOCK).for_each(|_| out.extend_from_slice(&CONSECUTIVE));
}

/// Whether each value is one more than its counterpart in `before`. The loop has no branch, so that it is vectorized.
fn is_consecutive<T: ArrowNativeTypeOp + Into<i64>>(before: &[T], block: &[T]) -> bool {
    let differing_bits = |(before, value): (&T, &T)| value.sub_wrapping(*before).into() ^ 1;
    block[block.len() - 1].sub_wrapping(before[0]).into() == block.len() as i64
        && before.iter().zip(block).map(differing_bits).fold(0, |all, bits| all | bits) == 0
}

/// Deltas wrap around within the type, as readers' sums do, so a delta never needs more bits than a value.
pub(crate) fn write_deltas<T: ArrowNativeTypeOp + Into<i64>>(values: &[T], out: &mut Vec<u8>) {
    write_header(values.len(), values.first().map_or(0, |first| (*first).into()), out);
    let mut deltas = [0i64; BLOCK];
    for (before, block) in values.chunks(BLOCK).zip(values.get(1..).unwrap_or_default().chunks(BLOCK)) {
        if is_consecutive(before, block) {
            out.extend_from_slice(&CONSECUTIVE);
            continue;
        }
        let mut least = i64::MAX;
        for ((delta, before), value) in deltas.iter_mut().zip(before).zip(block) {
            *delta = value.sub_wrapping(*before).into();
            least = least.min(*delta);
        }
        deltas[block.len()..].fill(least);
        write_zigzag(least, out);
        let widths = out.len();
        out.extend_from_slice(&[0; MINIBLOCKS]);
        for (place, miniblock) in deltas.as_chunks::<GROUP>().0.iter().enumerate() {
            let above = miniblock.map(|delta| delta.wrapping_sub(least).cast_unsigned());
            let width = 64 - above.iter().fold(0, |bits, delta| bits | delta).leading_zeros();
            if width > 0 {
                out[widths + place] = width as u8;
                pack(&above, width, out);
            }
        }
    }
}
