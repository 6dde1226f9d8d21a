//! A value together with the bytes that follow it in its buffer.
//!
//! Reading or copying a fixed number of bytes and discarding the excess avoids a loop over the value's length, whose exit the
//! CPU would mispredict every few rows. Nothing is read beyond the buffer: values near its end take an exact-length path.

use std::ops::Range;

/// A value and the bytes that follow it.
#[derive(Debug, Clone, Copy)]
pub struct Padded<'a> {
    rest: &'a [u8],
    len: usize,
}

impl<'a> Padded<'a> {
    /// Creates the value for a range of the buffer.
    #[inline(always)]
    pub fn new(buffer: &'a [u8], value: Range<usize>) -> Self {
        Self { rest: &buffer[value.start..], len: value.end - value.start }
    }

    /// The value without padding.
    #[inline(always)]
    pub fn bytes(self) -> &'a [u8] {
        &self.rest[..self.len]
    }

    /// Returns `N` bytes that start with the whole value, and the value's length.
    #[inline(always)]
    pub(crate) fn within<const N: usize>(self) -> Option<(&'a [u8; N], usize)> {
        self.rest.first_chunk().filter(|_| self.len <= N).map(|bytes| (bytes, self.len))
    }

    /// The first `N` bytes from the start of the value, whatever its length.
    #[inline(always)]
    pub(crate) fn first<const N: usize>(self) -> Option<&'a [u8; N]> {
        self.rest.first_chunk()
    }

    /// The first 24 bytes of the value, zero-padded.
    #[inline(always)]
    pub fn head(self) -> [u64; 3] {
        static MASKS: [[u8; 24]; 2] = [[0xff; 24], [0; 24]];
        let len = self.len.min(24);
        let words = |bytes: &[u8]| [0, 1, 2].map(|word| u64::from_le_bytes(bytes[..24].as_chunks().0[word]));
        if self.rest.len() >= 24 {
            let (words, masks) = (words(self.rest), words(&MASKS.as_flattened()[24 - len..]));
            return [words[0] & masks[0], words[1] & masks[1], words[2] & masks[2]];
        }
        let mut bytes = [0; 24];
        bytes[..len].copy_from_slice(self.bytes());
        words(&bytes)
    }

    /// Appends the value.
    #[inline(always)]
    pub fn append_to(self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.bytes());
    }
}

impl<'a> From<&'a [u8]> for Padded<'a> {
    #[inline(always)]
    fn from(value: &'a [u8]) -> Self {
        Self { rest: value, len: value.len() }
    }
}
