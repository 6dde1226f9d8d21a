//! MD5 (RFC 1321) of several values at once. Each step of a hash waits for the previous one, so only separate values can fill
//! the vector registers.

use md5::{Digest, Md5};
use wide::u32x8;

pub(super) const LANES: usize = 8;
const BLOCK_BYTES: usize = 64;
/// Longer values are hashed alone, because all lanes take as long as the longest.
const MAX_BLOCKS: usize = 4;
const INITIAL_STATE: [u32; 4] = [0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476];
/// The integer part of 2³² × |sin(step + 1)|.
const SINES: [u32; 64] = [
    0xd76aa478, 0xe8c7b756, 0x242070db, 0xc1bdceee, 0xf57c0faf, 0x4787c62a, 0xa8304613, 0xfd469501,
    0x698098d8, 0x8b44f7af, 0xffff5bb1, 0x895cd7be, 0x6b901122, 0xfd987193, 0xa679438e, 0x49b40821,
    0xf61e2562, 0xc040b340, 0x265e5a51, 0xe9b6c7aa, 0xd62f105d, 0x02441453, 0xd8a1e681, 0xe7d3fbc8,
    0x21e1cde6, 0xc33707d6, 0xf4d50d87, 0x455a14ed, 0xa9e3e905, 0xfcefa3f8, 0x676f02d9, 0x8d2a4c8a,
    0xfffa3942, 0x8771f681, 0x6d9d6122, 0xfde5380c, 0xa4beea44, 0x4bdecfa9, 0xf6bb4b60, 0xbebfbc70,
    0x289b7ec6, 0xeaa127fa, 0xd4ef3085, 0x04881d05, 0xd9d4d039, 0xe6db99e5, 0x1fa27cf8, 0xc4ac5665,
    0xf4292244, 0x432aff97, 0xab9423a7, 0xfc93a039, 0x655b59c3, 0x8f0ccc92, 0xffeff47d, 0x85845dd1,
    0x6fa87e4f, 0xfe2ce6e0, 0xa3014314, 0x4e0811a1, 0xf7537e82, 0xbd3af235, 0x2ad7d2bb, 0xeb86d391,
];
const ROTATIONS: [[u32; 4]; 4] = [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];

pub(super) fn digests(values: [&[u8]; LANES]) -> [[u8; 16]; LANES] {
    let mut digests = [[0; 16]; LANES];
    let mut blocks = 0;
    for (value, digest) in values.iter().zip(&mut digests) {
        match last_block(value) {
            last @ ..MAX_BLOCKS => blocks = blocks.max(last + 1),
            _ => *digest = Md5::digest(value).into(),
        }
    }
    let mut state = INITIAL_STATE.map(u32x8::splat);
    for block in 0..blocks {
        compress(&mut state, &words_of(&values, block));
        for lane in (0..LANES).filter(|lane| last_block(values[*lane]) == block) {
            for (bytes, word) in digests[lane].as_chunks_mut().0.iter_mut().zip(&state) {
                *bytes = word.as_array()[lane].to_le_bytes();
            }
        }
    }
    digests
}

/// A value is followed by the byte 0x80, zeros, and eight bytes with its length in bits.
fn last_block(value: &[u8]) -> usize {
    (value.len() + 8) / BLOCK_BYTES
}

/// One block of each padded value.
fn words_of(values: &[&[u8]; LANES], block: usize) -> [u32x8; 16] {
    let mut padded = [[0; BLOCK_BYTES]; LANES];
    for (value, bytes) in values.iter().zip(&mut padded) {
        if let Some(rest) = value.get(block * BLOCK_BYTES..) {
            let length = rest.len().min(BLOCK_BYTES);
            bytes[..length].copy_from_slice(&rest[..length]);
            if length < BLOCK_BYTES {
                bytes[length] = 0x80;
            }
        }
        if block == last_block(value) {
            bytes[BLOCK_BYTES - 8..].copy_from_slice(&(8 * value.len() as u64).to_le_bytes());
        }
    }
    std::array::from_fn(|word| {
        u32x8::from_array(std::array::from_fn(|lane| u32::from_le_bytes(padded[lane].as_chunks().0[word])))
    })
}

fn compress(state: &mut [u32x8; 4], words: &[u32x8; 16]) {
    let mut next = *state;
    round::<0>(&mut next, words);
    round::<1>(&mut next, words);
    round::<2>(&mut next, words);
    round::<3>(&mut next, words);
    for (word, added) in state.iter_mut().zip(next) {
        *word += added;
    }
}

#[inline(always)]
fn round<const ROUND: usize>(state: &mut [u32x8; 4], words: &[u32x8; 16]) {
    for quarter in 0..4 {
        for (index, rotation) in ROTATIONS[ROUND].iter().enumerate() {
            let ([a, b, c, d], step) = (*state, 4 * quarter + index);
            let (mixed, word) = match ROUND {
                0 => (d ^ (b & (c ^ d)), step),
                1 => (c ^ (d & (b ^ c)), 5 * step + 1),
                2 => (b ^ (c ^ d), 3 * step + 5),
                _ => (c ^ (b | !d), 7 * step),
            };
            let sum = a + u32x8::splat(SINES[16 * ROUND + step]) + words[word % 16] + mixed;
            *state = [d, b + ((sum << *rotation) | (sum >> (32 - *rotation))), b, c];
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn digests_are_those_of_the_library(
            bytes in proptest::collection::vec(any::<u8>(), 300),
            lengths in proptest::array::uniform8(0..270_usize),
        ) {
            let values = std::array::from_fn(|lane| &bytes[lane..][..lengths[lane]]);
            prop_assert_eq!(digests(values), values.map(|value| <[u8; 16]>::from(Md5::digest(value))));
        }
    }
}
