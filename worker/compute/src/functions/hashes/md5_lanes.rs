//! MD5 (RFC 1321) of several values at once.

use md5::{Digest, Md5};
use wide::u32x8;

use super::lanes::LaneHash;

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

pub(super) struct Md5Lanes;

impl LaneHash<4> for Md5Lanes {
    const INITIAL_STATE: [u32; 4] = [0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476];
    const IS_BIG_ENDIAN: bool = false;

    fn compress(mut state: [u32x8; 4], block: [u32x8; 16]) -> [u32x8; 4] {
        round::<0>(&mut state, &block);
        round::<1>(&mut state, &block);
        round::<2>(&mut state, &block);
        round::<3>(&mut state, &block);
        state
    }

    fn hash_alone(value: &[u8], digest: &mut [u8]) {
        digest.copy_from_slice(&Md5::digest(value));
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
