//! Finds the matches among plain doubles with one look for each, where a general compressor takes one for each byte.
//!
//! Most doubles in files are decimal fractions: prices, coordinates, readings. In binary these are periodic, so the lower five
//! bytes have few patterns (5ⁿ for n decimal places), and the highest byte hardly changes. In a page that byte lies just before the
//! next value's lower ones. So the page is cut into words that begin one byte early, and words match by their first six bytes.

use std::hint::select_unpredictable;

use super::frame::{BLOCK_BYTES, Frame, Sequence};

const WORD: usize = 8;
const BLOCK_WORDS: usize = BLOCK_BYTES / WORD;
const KEY_BYTES: u32 = 6;
const SLOTS: usize = 1 << 16;
/// The largest page: the places of its words have 16 bits.
pub(super) const MAX_BYTES: usize = WORD << u16::BITS;

#[derive(Default)]
pub(super) struct Matcher {
    /// By the hash of a key, the place of the last word that had it.
    places: Vec<u16>,
    literals: Vec<u8>,
    sequences: Vec<Sequence>,
}

impl Matcher {
    /// Adds a page to a frame. Any bytes will do; they become fewer if they end with doubles.
    pub(super) fn compress(&mut self, page: &[u8], frame: &mut Frame) {
        let (rest, tail) = page.split_at(page.len().saturating_sub(1));
        let (head, words) = rest.as_rchunks::<WORD>();
        self.places.clear();
        self.places.resize(SLOTS, 0);
        self.literals.resize(BLOCK_BYTES + WORD, 0);
        self.sequences.resize(BLOCK_WORDS, Sequence::default());
        // The first word has nothing to match.
        frame.add_raw(&rest[..rest.len().min(head.len() + WORD)]);
        for first in (1..words.len()).step_by(BLOCK_WORDS) {
            let words = &words[..words.len().min(first + BLOCK_WORDS)];
            let (literals, sequences) = self.find(words, first);
            frame.add_block(words[first..].as_flattened(), literals, sequences);
        }
        frame.add_raw(tail);
    }

    /// The words from `first` on as literals and sequences. Whether a word matches cannot be guessed, so nothing branches on it:
    /// each is written both ways, and what does not count is overwritten.
    #[inline(never)]
    fn find(&mut self, words: &[[u8; WORD]], first: usize) -> (&[u8], &[Sequence]) {
        let places = &mut self.places[..SLOTS];
        let (literals, sequences) =
            (&mut self.literals[..BLOCK_BYTES + WORD], &mut self.sequences[..BLOCK_WORDS]);
        let (mut written, mut found, mut in_sequences) = (0, 0, 0);
        for place in first..words.len() {
            let word = u64::from_le_bytes(words[place]);
            let before = usize::from(std::mem::replace(&mut places[slot(word)], place as u16));
            let alike = (word ^ u64::from_le_bytes(words[before])).trailing_zeros() / 8;
            let is_match = alike >= KEY_BYTES;
            let length = select_unpredictable(is_match, alike, 0);
            sequences[found % BLOCK_WORDS] = Sequence {
                literals: (written - in_sequences) as u32,
                offset: ((place - before) * WORD) as u32,
                length: length as u8,
            };
            found += usize::from(is_match);
            in_sequences = select_unpredictable(is_match, written, in_sequences);
            let unmatched = word.wrapping_shr(8 * length);
            literals[written % BLOCK_BYTES..][..WORD].copy_from_slice(&unmatched.to_le_bytes());
            written += WORD - length as usize;
        }
        (&literals[..written], &sequences[..found])
    }
}

#[inline(always)]
fn slot(word: u64) -> usize {
    let key = word << (64 - 8 * KEY_BYTES);
    (key.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> (64 - SLOTS.ilog2())) as usize
}
