//! A bitmap that is appended to one word at a time. Used for boolean values and validity.

use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};

#[derive(Debug, Default)]
pub(super) struct Bitmap {
    words: Vec<u64>,
    len: usize,
}

impl Bitmap {
    pub(super) fn with_capacity(bits: usize) -> Self {
        Self { words: Vec::with_capacity(bits.div_ceil(64)), len: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn push(&mut self, bit: bool) {
        self.push_word(bit.into(), 1);
    }

    /// Appends the lowest `bits` (1 to 64) bits of a word. The other bits must be 0.
    #[inline]
    pub(super) fn push_word(&mut self, word: u64, bits: usize) {
        let used = self.len % 64;
        self.len += bits;
        match self.words.last_mut().filter(|_| used > 0) {
            None => self.words.push(word),
            Some(last) => {
                *last |= word << used;
                self.words.extend((used + bits > 64).then(|| word >> (64 - used)));
            }
        }
    }

    /// Returns the bits and leaves the bitmap empty.
    pub(super) fn finish(&mut self) -> BooleanBuffer {
        let Self { words, len } = std::mem::take(self);
        BooleanBuffer::new(Buffer::from_vec(words), 0, len)
    }

    pub(super) fn finish_nulls(&mut self) -> Option<NullBuffer> {
        Some(NullBuffer::new(self.finish())).filter(|nulls| nulls.null_count() > 0)
    }
}
