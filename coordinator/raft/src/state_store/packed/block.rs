//! A block: consecutive key-value pairs in one compressed record.
//!
//! The record is a tag and a zstd frame. The frame contains keys and values in turn, each preceded by its length.

use std::io;
use std::ops::Range;

use bytes::BufMut as _;

use crate::state_store::values::BLOCK;
use crate::{MAX_VALUE_BYTES, compression};

const LENGTH_BYTES: usize = 4;
/// Leaves room for the overhead of data that does not compress.
const MAX_BYTES: usize = MAX_VALUE_BYTES - 1024;

/// Uncompressed pairs in key order.
#[derive(Default)]
pub(super) struct Block {
    data: Vec<u8>,
    /// The positions of each key and its value in `data`.
    pairs: Vec<(Range<usize>, Range<usize>)>,
}

pub(super) fn is_block(record: &[u8]) -> bool {
    record.first() == Some(&BLOCK)
}

impl Block {
    /// A plain record is read as a block of one pair.
    pub(super) fn decode(key: &[u8], record: &[u8]) -> io::Result<Self> {
        let mut block = Self::default();
        if !is_block(record) {
            block.push(key, record);
            return Ok(block);
        }
        block.data = compression::decompress(&record[1..])?;
        let mut position = 0;
        while position < block.data.len() {
            let key = block.field_at(position)?;
            let value = block.field_at(key.end)?;
            position = value.end;
            block.pairs.push((key, value));
        }
        Ok(block)
    }

    fn field_at(&self, position: usize) -> io::Result<Range<usize>> {
        let start = position + LENGTH_BYTES;
        let length = self.data[position..].first_chunk().map(|bytes| u32::from_be_bytes(*bytes) as usize);
        let field = length.map(|length| start..start + length).filter(|field| field.end <= self.data.len());
        field.ok_or_else(|| io::Error::other("it is truncated"))
    }

    /// Encodes the pairs as records of similar size, of up to about `block_bytes` each. Returns each with its last key.
    pub(super) fn encode(&self, block_bytes: usize) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let target = self.size().div_ceil(self.size().div_ceil(block_bytes).max(1));
        let (mut records, mut start) = (Vec::new(), 0);
        for (index, (key, value)) in self.pairs.iter().enumerate() {
            let next_fits = self.pairs.get(index + 1).is_some_and(|(_, next)| next.end - start <= MAX_BYTES);
            if !next_fits || value.end >= target * (records.len() + 1) {
                let frame = compression::compress(&self.data[start..value.end])?;
                records.push((self.data[key.clone()].to_vec(), [&[BLOCK], &frame[..]].concat()));
                start = value.end;
            }
        }
        Ok(records)
    }

    /// The key must be greater than all others.
    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) {
        let fields = [key, value].map(|field| {
            self.data.put_u32(field.len() as u32);
            self.data.extend_from_slice(field);
            self.data.len() - field.len()..self.data.len()
        });
        self.pairs.push(fields.into());
    }

    /// The pairs whose keys are not less than `low`.
    pub(super) fn pairs_from(&self, low: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> + use<'_> {
        let first = self.pairs.partition_point(|(key, _)| &self.data[key.clone()] < low);
        self.pairs[first..].iter().map(|(key, value)| (&self.data[key.clone()], &self.data[value.clone()]))
    }

    /// In bytes, before compression.
    pub(super) fn size(&self) -> usize {
        self.data.len()
    }

    pub(super) fn memory(&self) -> usize {
        self.data.capacity() + size_of_val(&self.pairs[..])
    }
}
