//! SHA-256 (FIPS 180-4) of several values at once.

use sha2::{Digest, Sha256};
use wide::u32x8;

use super::lanes::LaneHash;

/// The first 32 fractional bits of the cube roots of the first primes.
const ROOTS: [u32; 64] = [
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
];

/// Whether the library uses the processor's SHA instructions, which make lanes unnecessary.
pub(super) fn is_library_accelerated() -> bool {
    #[cfg(target_arch = "x86_64")]
    {
        std::arch::is_x86_feature_detected!("sha")
    }
    #[cfg(not(target_arch = "x86_64"))]
    {
        false
    }
}

pub(super) struct Sha256Lanes;

impl LaneHash<8> for Sha256Lanes {
    const INITIAL_STATE: [u32; 8] =
        [0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19];
    const IS_BIG_ENDIAN: bool = true;

    fn compress(mut state: [u32x8; 8], mut words: [u32x8; 16]) -> [u32x8; 8] {
        for (step, root) in ROOTS.into_iter().enumerate() {
            if step >= 16 {
                let early = words[(step - 15) % 16];
                let late = words[(step - 2) % 16];
                let added = words[(step - 7) % 16]
                    + (rotate_right(early, 7) ^ rotate_right(early, 18) ^ (early >> 3_u32))
                    + (rotate_right(late, 17) ^ rotate_right(late, 19) ^ (late >> 10_u32));
                words[step % 16] += added;
            }
            let [a, b, c, d, e, f, g, h] = state;
            let choice = g ^ (e & (f ^ g));
            let majority = (a & b) | (c & (a | b));
            let mixed_e = rotate_right(e, 6) ^ rotate_right(e, 11) ^ rotate_right(e, 25);
            let mixed_a = rotate_right(a, 2) ^ rotate_right(a, 13) ^ rotate_right(a, 22);
            let sum = h + mixed_e + choice + u32x8::splat(root) + words[step % 16];
            state = [sum + mixed_a + majority, a, b, c, d + sum, e, f, g];
        }
        state
    }

    fn hash_alone(value: &[u8], digest: &mut [u8]) {
        digest.copy_from_slice(&Sha256::digest(value));
    }
}

#[inline(always)]
fn rotate_right(word: u32x8, bits: u32) -> u32x8 {
    (word >> bits) ^ (word << (32 - bits))
}
