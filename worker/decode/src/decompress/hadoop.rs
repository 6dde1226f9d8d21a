//! Hadoop's framing of LZ4 and Snappy: each uncompressed length is followed by the blocks that add up to it.

use std::io::{self, BufRead, Cursor, Read};

use stevedore_types::file_format::Compression;

/// The maximum size of a block, compressed or not. Hadoop's default is 256 KiB.
const MAX_BLOCK: usize = 16 << 20;
const MAX_LZ4_RATIO: usize = 255;

pub(super) struct HadoopBlocks<R> {
    codec: Compression,
    pub(super) input: R,
    block: Cursor<Vec<u8>>,
    /// What the next blocks must still add up to.
    left: usize,
}

impl<R: BufRead> HadoopBlocks<R> {
    pub(super) fn new(codec: Compression, input: R) -> Self {
        Self { codec, input, block: Cursor::default(), left: 0 }
    }

    fn read_length(&mut self) -> io::Result<usize> {
        let mut bytes = [0; 4];
        self.input.read_exact(&mut bytes)?;
        Ok(u32::from_be_bytes(bytes) as usize)
    }

    /// Returns false at the end of the stream.
    fn next_block(&mut self) -> io::Result<bool> {
        let mut was_empty = false;
        while self.left == 0 {
            if self.input.fill_buf()?.is_empty() {
                return Ok(false);
            }
            self.left = self.read_length()?;
            // Hadoop may end a stream with one empty block. More are a sign of lost data.
            if self.left == 0 && std::mem::replace(&mut was_empty, true) {
                return Err(io::Error::other("expected a block, found zeros"));
            }
        }
        let length = self.read_length()?;
        if length > MAX_BLOCK {
            return Err(io::Error::other(format!(
                "expected a framed or Hadoop block of at most {MAX_BLOCK} bytes"
            )));
        }
        let mut data = vec![0; length];
        self.input.read_exact(&mut data)?;
        let max_bytes = MAX_BLOCK.min(self.left);
        let block = self.block.get_mut();
        let written = if self.codec == Compression::Lz4 {
            block.resize(max_bytes.min(MAX_LZ4_RATIO * length), 0);
            lz4_flex::block::decompress_into(&data, block).map_err(io::Error::other)?
        } else {
            block.resize(max_bytes.min(snap::raw::decompress_len(&data)?), 0);
            snap::raw::Decoder::new().decompress(&data, block)?
        };
        block.truncate(written);
        self.block.set_position(0);
        self.left -= written;
        Ok(true)
    }
}

impl<R: BufRead> Read for HadoopBlocks<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.block.fill_buf()?.is_empty() && self.next_block()? {}
        self.block.read(buffer)
    }
}
