//! Unpacks bit-packed integers, least significant bit first.

/// A group of this many values ends on a byte boundary at any bit width.
pub(super) const GROUP: usize = 8;
/// The number of bytes loaded for a value, starting at its first byte.
const WORD_BYTES: usize = size_of::<u128>();

/// Fills `out` with values of at most 64 bits. Missing bytes count as zeros. It is faster if more bytes follow the values.
pub(super) fn unpack<T>(bytes: &[u8], width: u32, out: &mut [[T; GROUP]], narrow: impl Fn(u64) -> T + Copy) {
    let width = width as usize;
    let direct = out.len().min(bytes.len().saturating_sub(WORD_BYTES) / width.max(1));
    let (first, last) = out.split_at_mut(direct);
    // With a constant width, a group compiles to branch-free shifts.
    macro_rules! by_width {
        ($($width:literal)*) => {
            match width {
                $($width => unpack_groups(bytes, $width, first, narrow),)*
                _ => unpack_groups(bytes, width, first, narrow),
            }
        };
    }
    by_width!(
        0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24
        25 26 27 28 29 30 31 32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47 48
    );
    for (place, group) in (direct..).zip(last.chunks_mut(1)) {
        let mut padded = [0; 64 + WORD_BYTES];
        let rest = bytes.get(place * width..).unwrap_or_default();
        let length = rest.len().min(width);
        padded[..length].copy_from_slice(&rest[..length]);
        unpack_groups(&padded, width, group, narrow);
    }
}

#[inline(always)]
fn unpack_groups<T>(bytes: &[u8], width: usize, out: &mut [[T; GROUP]], narrow: impl Fn(u64) -> T) {
    let mask = ((1u128 << width) - 1) as u64;
    for (place, group) in out.iter_mut().enumerate() {
        let bytes = &bytes[place * width..][..width + WORD_BYTES];
        for (place, value) in group.iter_mut().enumerate() {
            let (bytes, shift) = (&bytes[place * width / 8..], place * width % 8);
            let word = match shift + width <= 64 {
                true => u64::from_le_bytes(bytes.as_chunks().0[0]) >> shift,
                false => (u128::from_le_bytes(bytes.as_chunks().0[0]) >> shift) as u64,
            };
            *value = narrow(word & mask);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_every_width_are_read_whether_or_not_bytes_follow() {
        for width in 0..=64 {
            let value = |n: u64| n.wrapping_mul(0x9E37_79B9_7F4A_7C15).checked_shr(64 - width).unwrap_or(0);
            let expected: Vec<u64> = (0..64).map(value).collect();
            let bits: Vec<u8> = expected
                .iter()
                .flat_map(|value| (0..width).map(move |bit| (value >> bit & 1) as u8))
                .collect();
            let bytes: Vec<u8> =
                bits.chunks(8).map(|bits| bits.iter().rev().fold(0, |byte, bit| byte << 1 | bit)).collect();
            for following in [0, 5, 40] {
                let mut values = [[1; GROUP]; 8];
                unpack(&[bytes.clone(), vec![0xFF; following]].concat(), width, &mut values, |value| value);
                assert_eq!(values.as_flattened(), expected, "{width}");
            }
        }
    }
}
