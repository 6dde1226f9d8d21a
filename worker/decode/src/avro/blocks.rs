//! Splits the bytes after the header into blocks, and groups small blocks.

use bytes::{Bytes, BytesMut};
use stevedore_types::error::{Error, Result};

use super::header::{AvroHeader, Long, read_long};
use crate::spec::DecodeSpec;

/// Blocks are grouped up to this stored size.
const GROUP_BYTES: u64 = 1 << 20;
/// The maximum record count that a block may declare. If no column is read, records are only counted, so a false count would
/// waste time.
const MAX_RECORDS: u64 = 1 << 24;

/// Consecutive blocks of a file that form one unit of work.
#[derive(Debug, Clone, Default)]
pub struct BlockGroup {
    /// For each block: its 1-based number in the file, its record count and its stored bytes.
    pub(super) blocks: Vec<(u64, usize, Bytes)>,
    /// The total record count.
    pub rows: u64,
    /// The 0-based number of the first record within the file.
    pub first_row: u64,
    /// The size of the blocks in the file.
    pub input_bytes: u64,
}

/// Finds the blocks in a file's bytes, which must be pushed in order.
#[derive(Debug)]
pub struct BlockSplitter {
    sync: [u8; 16],
    group_rows: u64,
    max_block_bytes: usize,
    buffer: BytesMut,
    /// The number of bytes still to skip before the first block.
    skip: usize,
    /// Blocks found so far.
    blocks: u64,
    group: BlockGroup,
}

impl BlockSplitter {
    /// Creates a splitter that expects the file from its first byte. A group ends when its blocks fill a batch.
    pub fn new(header: &AvroHeader, spec: &DecodeSpec) -> Self {
        Self {
            sync: header.sync,
            group_rows: spec.batch_rows.max(1) as u64,
            max_block_bytes: spec.max_block_bytes,
            buffer: BytesMut::new(),
            skip: header.length,
            blocks: 0,
            group: BlockGroup::default(),
        }
    }

    /// For bytes from the middle of a file, whose first block follows after `skip` of them. Blocks and records are numbered from
    /// there.
    #[must_use]
    pub fn starting_after(self, skip: usize) -> Self {
        Self { skip, ..self }
    }

    /// Consumes the next bytes and appends the completed groups, including blocks found before an error.
    ///
    /// # Errors
    /// Bad data. The error names the block.
    pub fn push(&mut self, bytes: &[u8], groups: &mut Vec<BlockGroup>) -> Result<()> {
        let skipped = self.skip.min(bytes.len());
        self.skip -= skipped;
        self.buffer.extend_from_slice(&bytes[skipped..]);
        loop {
            match self.next_block() {
                Ok(true) => {
                    if self.group.rows >= self.group_rows || self.group.input_bytes >= GROUP_BYTES {
                        self.end_group(groups);
                    }
                }
                Ok(false) => return Ok(()),
                Err(error) => {
                    self.end_group(groups);
                    return Err(error);
                }
            }
        }
    }

    /// Signals the end of the file and appends the last group.
    ///
    /// # Errors
    /// Bad data if the file ends inside a block.
    pub fn finish(&mut self, groups: &mut Vec<BlockGroup>) -> Result<()> {
        self.end_group(groups);
        if self.buffer.is_empty() && self.skip == 0 {
            return Ok(());
        }
        Err(Error::bad_data(format!("the Avro file is truncated in block {}", self.blocks + 1)))
    }

    fn end_group(&mut self, groups: &mut Vec<BlockGroup>) {
        let next = BlockGroup { first_row: self.group.first_row + self.group.rows, ..BlockGroup::default() };
        let group = std::mem::replace(&mut self.group, next);
        if group.rows > 0 {
            groups.push(group);
        }
    }

    /// Moves the next block from the buffer to the group. Returns whether there was one.
    fn next_block(&mut self) -> Result<bool> {
        let number = self.blocks + 1;
        let damaged =
            |what: &str| Error::bad_data(format!("block {number} of the Avro file is damaged ({what})"));
        let mut start = 0;
        let mut long = |bytes: &[u8]| match read_long(&bytes[start..]) {
            Long::Value(value, length) => {
                start += length;
                usize::try_from(value).map(Some).map_err(|_| damaged("negative size"))
            }
            Long::More => Ok(None),
            Long::Endless => Err(damaged("invalid size")),
        };
        let Some(records) = long(&self.buffer)? else { return Ok(false) };
        let Some(size) = long(&self.buffer)? else { return Ok(false) };
        if records as u64 > MAX_RECORDS {
            return Err(damaged(&format!("it claims {records} records")));
        }
        if size > self.max_block_bytes {
            return Err(Error::exhausted(format!(
                "block {number} of the Avro file claims {size} bytes; the maximum is {} (limit max_block_bytes)",
                self.max_block_bytes
            )));
        }
        let end = start + size;
        let Some(marker) = self.buffer.get(end..end + self.sync.len()) else { return Ok(false) };
        if marker != self.sync {
            return Err(damaged("its sync marker does not match"));
        }
        let whole = self.buffer.split_to(end + self.sync.len()).freeze();
        self.blocks = number;
        self.group.rows += records as u64;
        self.group.input_bytes += whole.len() as u64;
        if records > 0 {
            self.group.blocks.push((number, records, whole.slice(start..end)));
        }
        Ok(true)
    }
}
