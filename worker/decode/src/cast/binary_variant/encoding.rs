//! Reads the keys, objects and arrays of the binary encoding.
//!
//! parquet-variant 58 rejects keys that are empty or out of order. DuckDB 1.5 keeps the order of the document, and Spark sorts by
//! UTF-16. Neither matters for JSON. The library also recurses without a limit, and follows offsets that share their bytes.

use crate::parse::Reason;

const TRUNCATED: Reason = "an offset is out of bounds";

/// Unsigned little-endian numbers of one width.
#[derive(Clone, Copy)]
struct Numbers<'a> {
    bytes: &'a [u8],
    width: usize,
}

impl<'a> Numbers<'a> {
    /// Removes `count` numbers from the start of `rest`.
    fn take(rest: &mut &'a [u8], count: usize, width: usize) -> Result<Self, Reason> {
        let bytes = rest.split_off(..count * width).ok_or(TRUNCATED)?;
        Ok(Self { bytes, width })
    }

    fn get(self, index: usize) -> Result<usize, Reason> {
        let digits = self.bytes.get(index * self.width..(index + 1) * self.width).ok_or(TRUNCATED)?;
        Ok(digits.iter().rev().fold(0, |sum, digit| sum << 8 | usize::from(*digit)))
    }
}

fn bits(header: u8, first: u32, count: u32) -> usize {
    usize::from(header >> first) & ((1 << count) - 1)
}

/// The dictionary in a value's `metadata`.
#[derive(Clone, Copy)]
pub(super) struct Keys<'a> {
    offsets: Numbers<'a>,
    text: &'a str,
}

impl<'a> Keys<'a> {
    pub(super) fn parse(metadata: &'a [u8]) -> Result<Self, Reason> {
        let (&header, mut rest) = metadata.split_first().ok_or("its metadata is empty")?;
        if bits(header, 0, 4) != 1 {
            return Err("its version is not 1");
        }
        let width = bits(header, 6, 2) + 1;
        let count = Numbers::take(&mut rest, 1, width)?.get(0)?;
        let offsets = Numbers::take(&mut rest, count + 1, width)?;
        let text = rest.get(..offsets.get(count)?).ok_or(TRUNCATED)?;
        Ok(Self { offsets, text: std::str::from_utf8(text).map_err(|_| "a key is not UTF-8")? })
    }

    /// The length of all keys together.
    pub(super) fn total_bytes(self) -> usize {
        self.text.len()
    }

    fn get(self, id: usize) -> Result<&'a str, Reason> {
        self.text.get(self.offsets.get(id)?..self.offsets.get(id + 1)?).ok_or(TRUNCATED)
    }
}

/// An object or an array.
#[derive(Clone, Copy)]
pub(super) struct Container<'a> {
    pub(super) is_object: bool,
    pub(super) len: usize,
    key_ids: Numbers<'a>,
    offsets: Numbers<'a>,
    data: &'a [u8],
}

impl<'a> Container<'a> {
    /// Returns `None` for a scalar.
    pub(super) fn parse(value: &'a [u8]) -> Result<Option<Self>, Reason> {
        const OBJECT: usize = 2;
        const ARRAY: usize = 3;
        let (&header, mut rest) = value.split_first().ok_or("a value is empty")?;
        let (is_large, id_width) = match bits(header, 0, 2) {
            OBJECT => (bits(header, 6, 1) == 1, bits(header, 4, 2) + 1),
            ARRAY => (bits(header, 4, 1) == 1, 0),
            _ => return Ok(None),
        };
        let len = Numbers::take(&mut rest, 1, if is_large { 4 } else { 1 })?.get(0)?;
        let key_ids = Numbers::take(&mut rest, len, id_width)?;
        let offsets = Numbers::take(&mut rest, len + 1, bits(header, 2, 2) + 1)?;
        let data = rest.get(..offsets.get(len)?).ok_or(TRUNCATED)?;
        Ok(Some(Self { is_object: id_width > 0, len, key_ids, offsets, data }))
    }

    pub(super) fn key(self, index: usize, keys: Keys<'a>) -> Result<&'a str, Reason> {
        keys.get(self.key_ids.get(index)?)
    }

    /// The values of an object can be stored in any order, so only their starts are known.
    pub(super) fn element(self, index: usize) -> Result<&'a [u8], Reason> {
        let end = if self.is_object { self.data.len() } else { self.offsets.get(index + 1)? };
        self.data.get(self.offsets.get(index)?..end).ok_or(TRUNCATED)
    }
}
