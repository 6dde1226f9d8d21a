//! Hashes several values at once. Each step of a hash waits for the previous one, so only separate values can fill the vector
//! registers.

use wide::u32x8;

const LANES: usize = 8;
const BLOCK_BYTES: usize = 64;
/// Longer values are hashed alone, because all lanes take as long as the longest.
const MAX_BLOCKS: usize = 4;

/// A hash with blocks of 64 bytes, whose digest is its final state.
pub(super) trait LaneHash<const WORDS: usize> {
    const INITIAL_STATE: [u32; WORDS];
    const IS_BIG_ENDIAN: bool;

    /// Returns what a block adds to the state.
    fn compress(state: [u32x8; WORDS], block: [u32x8; 16]) -> [u32x8; WORDS];

    fn hash_alone(value: &[u8], digest: &mut [u8]);
}

/// The digests of some consecutive rows.
pub(super) struct RowDigests<const WORDS: usize> {
    rows: std::ops::Range<usize>,
    digests: [[[u8; 4]; WORDS]; LANES],
}

impl<const WORDS: usize> RowDigests<WORDS> {
    pub(super) fn new() -> Self {
        Self { rows: 0..0, digests: [[[0; 4]; WORDS]; LANES] }
    }

    /// The digest of a row. `value` is also called for later rows, which may not exist.
    #[inline]
    pub(super) fn get<'a, H: LaneHash<WORDS>>(
        &mut self,
        row: usize,
        value: impl Fn(usize) -> &'a [u8],
    ) -> &[u8] {
        if !self.rows.contains(&row) {
            self.rows = row..row + LANES;
            self.hash::<H>(std::array::from_fn(|lane| value(row + lane)));
        }
        self.digests[row - self.rows.start].as_flattened()
    }

    fn hash<H: LaneHash<WORDS>>(&mut self, values: [&[u8]; LANES]) {
        let mut blocks = 0;
        for (value, digest) in values.iter().zip(&mut self.digests) {
            match last_block(value) {
                last @ ..MAX_BLOCKS => blocks = blocks.max(last + 1),
                _ => H::hash_alone(value, digest.as_flattened_mut()),
            }
        }
        let mut state = H::INITIAL_STATE.map(u32x8::splat);
        for block in 0..blocks {
            let added = H::compress(state, padded_block(&values, block, H::IS_BIG_ENDIAN));
            for (word, added) in state.iter_mut().zip(added) {
                *word += added;
            }
            for lane in (0..LANES).filter(|lane| last_block(values[*lane]) == block) {
                for (bytes, word) in self.digests[lane].iter_mut().zip(&state) {
                    let word = word.as_array()[lane];
                    *bytes = if H::IS_BIG_ENDIAN { word.to_be_bytes() } else { word.to_le_bytes() };
                }
            }
        }
    }
}

/// A value is followed by the byte 0x80, zeros, and eight bytes with its length in bits.
fn last_block(value: &[u8]) -> usize {
    (value.len() + 8) / BLOCK_BYTES
}

#[inline(always)]
fn padded_block(values: &[&[u8]; LANES], block: usize, is_big_endian: bool) -> [u32x8; 16] {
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
            let bits = 8 * value.len() as u64;
            let bits = if is_big_endian { bits.to_be_bytes() } else { bits.to_le_bytes() };
            bytes[BLOCK_BYTES - 8..].copy_from_slice(&bits);
        }
    }
    let read = |bytes| if is_big_endian { u32::from_be_bytes(bytes) } else { u32::from_le_bytes(bytes) };
    std::array::from_fn(|word| u32x8::new(std::array::from_fn(|lane| read(padded[lane].as_chunks().0[word]))))
}

#[cfg(test)]
mod tests {
    use sha2::Digest;

    use super::super::md5_lanes::Md5Lanes;
    use super::super::sha256_lanes::Sha256Lanes;
    use super::*;

    #[test]
    fn digests_are_those_of_the_libraries() {
        let bytes: Vec<u8> = (0..1000_u32).map(|n| (n * n / 7) as u8).collect();
        // Every length up to 300 occurs, beside both similar and different ones.
        for stride in [1, 97] {
            let value = |row: usize| &bytes[row..][..row * stride % 301];
            let mut md5 = RowDigests::new();
            let mut sha256 = RowDigests::new();
            for row in (0..602).filter(|row| row % 11 > 0) {
                assert_eq!(md5.get::<Md5Lanes>(row, value), &md5::Md5::digest(value(row))[..]);
                assert_eq!(sha256.get::<Sha256Lanes>(row, value), &sha2::Sha256::digest(value(row))[..]);
            }
        }
    }
}
