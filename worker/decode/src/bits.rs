//! Searches 64 bytes at a time, producing the bit masks that the tokenizers use.
//!
//! Takes 64 bytes and returns a `u64` in which bit i describes byte i. Comparisons use the target's baseline SIMD (SSE2, NEON),
//! so there is no run-time feature detection. Never reads beyond the given bytes, and cannot fail.

use wide::u8x16;

/// 64 bytes loaded for comparison.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Chunk([u8x16; 4]);

impl Chunk {
    #[inline(always)]
    pub(crate) fn load(bytes: &[u8; 64]) -> Self {
        let (lanes, _) = bytes.as_chunks::<16>();
        Self([
            u8x16::from_array(lanes[0]),
            u8x16::from_array(lanes[1]),
            u8x16::from_array(lanes[2]),
            u8x16::from_array(lanes[3]),
        ])
    }

    /// Returns the chunk with `bit` ORed into every byte.
    #[inline(always)]
    pub(crate) fn with_bit(&self, bit: u8) -> Self {
        let bit = u8x16::splat(bit);
        Self(self.0.map(|lane| lane | bit))
    }

    /// Returns the mask of bytes that equal `byte`.
    #[inline(always)]
    pub(crate) fn eq(&self, byte: u8) -> u64 {
        let wanted = u8x16::splat(byte);
        let mask = |i: usize| u64::from(self.0[i].simd_eq(wanted).to_bitmask());
        mask(0) | mask(1) << 16 | mask(2) << 32 | mask(3) << 48
    }
}

/// Returns the 64 bytes starting at `at`, zero-padded at the end, and the mask of those that are not padding.
#[inline(always)]
pub(crate) fn chunk_at(bytes: &[u8], at: usize) -> (Chunk, u64) {
    match bytes[at..].first_chunk::<64>() {
        Some(chunk) => (Chunk::load(chunk), u64::MAX),
        None => last_chunk(&bytes[at..]),
    }
}

#[cold]
fn last_chunk(rest: &[u8]) -> (Chunk, u64) {
    let mut padded = [0; 64];
    padded[..rest.len()].copy_from_slice(rest);
    (Chunk::load(&padded), (1 << rest.len()) - 1)
}

/// Bit i of the result is the parity of bits 0…i. For a quote mask, it is set from an opening quote up to, but not including,
/// the closing one.
#[inline(always)]
pub(crate) fn prefix_xor(mut mask: u64) -> u64 {
    mask ^= mask << 1;
    mask ^= mask << 2;
    mask ^= mask << 4;
    mask ^= mask << 8;
    mask ^= mask << 16;
    mask ^ mask << 32
}

/// Returns the mask of escaped bytes: those after an odd number of backslashes. `carry` is whether the previous chunk escapes
/// byte 0, and is updated for the next chunk.
#[inline(always)]
pub(crate) fn escaped(backslashes: u64, carry: &mut bool) -> u64 {
    if backslashes == 0 {
        let first = u64::from(*carry);
        *carry = false;
        return first;
    }
    let mut escaped = 0;
    let mut rest = backslashes;
    if *carry {
        escaped = 1;
        rest &= !1;
    }
    *carry = false;
    // Backslashes are rare enough to visit one by one. An escaped backslash escapes nothing.
    while rest != 0 {
        let at = rest.trailing_zeros();
        rest &= rest - 1;
        if at == 63 {
            *carry = true;
        } else {
            escaped |= 1 << (at + 1);
            rest &= !(1 << (at + 1));
        }
    }
    escaped
}

/// Returns the offset of the first quote, backslash or control character at or after `at` in a JSON string, or the length if
/// there is none.
#[inline(always)]
pub(crate) fn json_string_stop(bytes: &[u8], mut at: usize) -> usize {
    while let Some(block) = bytes.get(at..).and_then(|rest| rest.first_chunk::<16>()) {
        let lane = u8x16::from_array(*block);
        let special = lane.simd_eq(u8x16::splat(b'"')) | lane.simd_eq(u8x16::splat(b'\\'));
        let control = lane.min(u8x16::splat(0x1f)).simd_eq(lane);
        let stop = (special | control).to_bitmask();
        if stop != 0 {
            return at + stop.trailing_zeros() as usize;
        }
        at += 16;
    }
    while at < bytes.len() && !(bytes[at] == b'"' || bytes[at] == b'\\' || bytes[at] < 0x20) {
        at += 1;
    }
    at
}

/// Appends the bytes before the first of `stops`, and returns their number. Made for short runs, such as those between the
/// quotes of JSON in a CSV field.
#[inline(always)]
pub(crate) fn copy_until(bytes: &[u8], stops: [u8; 2], out: &mut Vec<u8>) -> usize {
    let start = out.len();
    let mut at = 0;
    while let Some(block) = bytes[at..].first_chunk::<16>() {
        let lane = u8x16::from_array(*block);
        let found =
            (lane.simd_eq(u8x16::splat(stops[0])) | lane.simd_eq(u8x16::splat(stops[1]))).to_bitmask();
        out.extend_from_slice(block);
        if found != 0 {
            at += found.trailing_zeros() as usize;
            out.truncate(start + at);
            return at;
        }
        at += 16;
    }
    out.extend(bytes[at..].iter().take_while(|byte| **byte != stops[0] && **byte != stops[1]));
    out.len() - start
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_say_where_a_byte_stands() {
        let mut bytes = [0u8; 64];
        for i in [0, 1, 7, 8, 15, 16, 31, 33, 63] {
            bytes[i] = b',';
        }
        bytes[2] = b',' ^ 0x80;
        let expected = bytes.iter().enumerate().fold(0, |m, (i, b)| m | u64::from(*b == b',') << i);
        assert_eq!(Chunk::load(&bytes).eq(b','), expected);
        let (chunk, valid) = chunk_at(b"a,b", 1);
        assert_eq!((chunk.eq(b',') & valid, valid), (1, 0b11));
        assert_eq!(chunk.eq(0) & valid, 0);
    }

    #[test]
    fn quotes_toggle_and_backslashes_pair_up() {
        for mask in [0, 0b1001_0010, u64::MAX, 1 << 63, 0x0123_4567_89ab_cdef] {
            assert_eq!(prefix_xor(mask), reference_xor(mask));
        }
        let mut carry = false;
        // \\n \n: bytes 0,1 are a pair, byte 3 escapes byte 4.
        assert_eq!(escaped(0b1011, &mut carry), 0b10010);
        assert!(!carry);
        assert_eq!(escaped(1 << 63, &mut carry), 0);
        assert!(carry);
        // Byte 0 is escaped by the previous chunk's backslash, so only byte 1 escapes.
        assert_eq!(escaped(0b11, &mut carry), 0b101);
    }

    #[test]
    fn a_copy_ends_before_either_stop() {
        for (stop, at) in b"ab".iter().copied().flat_map(|stop| (0..=40).map(move |at| (stop, at))) {
            let mut text: Vec<u8> = (0..=40).collect();
            text[at] = stop;
            let mut out = vec![0];
            assert_eq!(copy_until(&text[..40], *b"ab", &mut out), at);
            assert_eq!(out[1..], text[..at]);
        }
    }

    fn reference_xor(mask: u64) -> u64 {
        let mut inside = false;
        (0..64).fold(0, |out, i| {
            inside ^= mask >> i & 1 == 1;
            out | u64::from(inside) << i
        })
    }

    #[test]
    fn a_string_run_stops_at_quotes_escapes_and_controls() {
        for stop in [b'"', b'\\', b'\n', 0, 0x1f] {
            for at in [0, 3, 15, 16, 40] {
                let mut text = vec![b'x'; 45];
                text[at] = stop;
                assert_eq!(json_string_stop(&text, 0), at);
            }
        }
        assert_eq!(json_string_stop("größer als €".as_bytes(), 0), "größer als €".len());
    }
}
