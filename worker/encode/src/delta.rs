//! DELTA_BINARY_PACKED: integers stored as deltas between neighbours.

use arrow::array::ArrowNativeTypeOp;

use crate::bit_packing::{GROUP, pack, write_varint, write_zigzag};

const MINIBLOCKS: usize = 4;
const BLOCK: usize = MINIBLOCKS * GROUP;

/// Deltas wrap around within the type, as readers' sums do, so a delta never needs more bits than a value.
pub(crate) fn write_deltas<T: ArrowNativeTypeOp + Into<i64>>(values: &[T], out: &mut Vec<u8>) {
    for number in [BLOCK, MINIBLOCKS, values.len()] {
        write_varint(number as u64, out);
    }
    write_zigzag(values.first().map_or(0, |first| (*first).into()), out);
    let mut deltas = [0i64; BLOCK];
    for (before, block) in values.chunks(BLOCK).zip(values.get(1..).unwrap_or_default().chunks(BLOCK)) {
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
