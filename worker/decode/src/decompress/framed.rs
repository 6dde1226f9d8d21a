//! LZ4 and Snappy streams. Both consist of blocks, in the codec's own frame format or in Hadoop's.
//!
//! The libraries pull their input and cannot resume inside a block. This module finds where each header or block ends, and
//! hands it over whole.

use std::collections::VecDeque;
use std::io::{BufRead, Read};

use stevedore_types::file_format::Compression;

use super::Step;
use super::pending::{big_endian, little_endian};

pub(super) const LZ4_MAGIC: &[u8] = b"\x04\x22\x4d\x18";
pub(super) const SNAPPY_MAGIC: &[u8] = b"\xff\x06\0\0sNaPpY";
/// The maximum size of a block, compressed or not. Hadoop's default is 256 KiB, and LZ4 frames allow 4 MiB.
const MAX_BLOCK: usize = 16 << 20;
/// Every header or block starts with a magic number or a length of this size.
const PREFIX: usize = 4;
const MAX_LZ4_RATIO: usize = 255;

/// Flags of an LZ4 frame.
const HAS_DICTIONARY: u8 = 1;
const HAS_CHECKSUM: u8 = 4;
const HAS_SIZE: u8 = 8;
const HAS_BLOCK_CHECKSUMS: u8 = 16;

/// Whether `head` starts a frame without content, as defined by both LZ4 and zstd.
pub(super) fn is_skippable_frame(head: &[u8]) -> bool {
    matches!(head, [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..])
}

enum Framing {
    Unknown,
    BetweenLz4Frames,
    Lz4 {
        decoder: Box<lz4_flex::frame::FrameDecoder<VecDeque<u8>>>,
        flags: u8,
    },
    Snappy(Box<snap::read::FrameDecoder<VecDeque<u8>>>),
    /// An uncompressed length is followed by the blocks that add up to it. `left` is what they still lack.
    Hadoop {
        left: usize,
        was_empty: bool,
    },
}

pub(super) struct Framed {
    is_lz4: bool,
    framing: Framing,
    /// The start of the next header or block.
    unit: Vec<u8>,
    block: Vec<u8>,
    /// How much of `block` has been emitted.
    emitted: usize,
}

impl Framed {
    pub(super) fn new(codec: Compression) -> Self {
        let is_lz4 = codec == Compression::Lz4;
        Self { is_lz4, framing: Framing::Unknown, unit: Vec::new(), block: Vec::new(), emitted: 0 }
    }

    /// Whether the stream may end here.
    pub(super) fn is_complete(&self) -> bool {
        self.unit.is_empty()
            && !matches!(self.framing, Framing::Lz4 { .. } | Framing::Hadoop { left: 1.., .. })
    }

    pub(super) fn step(&mut self, input: &[u8], output: &mut [u8]) -> Result<Step, String> {
        let mut read = 0;
        while self.emitted == self.block.len() {
            let missing = self.unit_bytes()? - self.unit.len();
            if missing == 0 {
                self.block.clear();
                self.emitted = 0;
                self.decode_unit().map_err(|error| error.to_string())?;
            } else if read < input.len() {
                let end = input.len().min(read + missing);
                self.unit.extend_from_slice(&input[read..end]);
                read = end;
            } else {
                break;
            }
        }
        let written = output.len().min(self.block.len() - self.emitted);
        output[..written].copy_from_slice(&self.block[self.emitted..][..written]);
        self.emitted += written;
        Ok(Step { read, written, ended: false })
    }

    /// The size of the next header or block, as far as its first bytes show.
    fn unit_bytes(&self) -> Result<usize, String> {
        let unit = &self.unit[..];
        let Some(hadoop_length) = big_endian(unit, 0) else { return Ok(PREFIX) };
        let optional = |flags: u8, flag: u8, bytes: usize| if flags & flag == 0 { 0 } else { bytes };
        let rest = match self.framing {
            Framing::Unknown | Framing::Hadoop { left: 0, .. } => 0,
            Framing::Hadoop { .. } => hadoop_length,
            Framing::Snappy(_) => little_endian(unit, 1, 3) as usize,
            Framing::BetweenLz4Frames if is_skippable_frame(unit) => {
                4 + little_endian(unit, PREFIX, 4) as usize
            }
            Framing::BetweenLz4Frames if unit.starts_with(LZ4_MAGIC) => {
                let flags = little_endian(unit, PREFIX, 1) as u8;
                3 + optional(flags, HAS_SIZE, 8) + optional(flags, HAS_DICTIONARY, 4)
            }
            Framing::BetweenLz4Frames => return Err("unexpected bytes after the end".to_owned()),
            Framing::Lz4 { flags, .. } => match little_endian(unit, 0, PREFIX) as usize {
                0 => optional(flags, HAS_CHECKSUM, 4),
                // The top bit marks an uncompressed block.
                length => (length & 0x7fff_ffff) + optional(flags, HAS_BLOCK_CHECKSUMS, 4),
            },
        };
        if rest > MAX_BLOCK {
            return Err(format!("expected a framed or Hadoop block of at most {MAX_BLOCK} bytes"));
        }
        Ok(PREFIX + rest)
    }

    fn decode_unit(&mut self) -> Result<(), Box<dyn std::error::Error>> {
        let (unit, block) = (&self.unit[..], &mut self.block);
        match &mut self.framing {
            Framing::Unknown => {
                self.framing = match self.is_lz4 {
                    true if unit == LZ4_MAGIC || is_skippable_frame(unit) => Framing::BetweenLz4Frames,
                    false if SNAPPY_MAGIC.starts_with(unit) => {
                        Framing::Snappy(Box::new(snap::read::FrameDecoder::new(VecDeque::new())))
                    }
                    _ => Framing::Hadoop { left: 0, was_empty: false },
                };
                // These bytes also start the first unit.
                return Ok(());
            }
            Framing::BetweenLz4Frames if is_skippable_frame(unit) => {}
            Framing::BetweenLz4Frames => {
                let decoder = Box::new(lz4_flex::frame::FrameDecoder::new(VecDeque::from(unit.to_vec())));
                self.framing = Framing::Lz4 { decoder, flags: unit[PREFIX] };
            }
            // The format allows an uncompressed block without bytes, which the library refuses.
            Framing::Lz4 { .. } if unit.starts_with(&[0, 0, 0, 0x80]) => {}
            Framing::Lz4 { decoder, .. } => {
                decoder.get_mut().extend(unit);
                // This decodes one block. Reading to the end would take the missing next one for a truncation.
                block.extend_from_slice(decoder.fill_buf()?);
                decoder.consume(block.len());
                if unit.starts_with(&[0; PREFIX]) {
                    self.framing = Framing::BetweenLz4Frames;
                }
            }
            Framing::Snappy(decoder) => {
                decoder.get_mut().extend(unit);
                decoder.read_to_end(block)?;
            }
            Framing::Hadoop { left, was_empty } if *left == 0 => {
                *left = big_endian(unit, 0).unwrap_or_default();
                // Hadoop may end a stream with one empty block. More are a sign of lost data.
                if std::mem::replace(was_empty, *left == 0) && *left == 0 {
                    return Err("expected a block, found zeros".into());
                }
            }
            Framing::Hadoop { left, .. } => {
                let (data, max_bytes) = (&unit[PREFIX..], MAX_BLOCK.min(*left));
                let written = if self.is_lz4 {
                    block.resize(max_bytes.min(MAX_LZ4_RATIO * data.len()), 0);
                    lz4_flex::block::decompress_into(data, block)?
                } else {
                    block.resize(max_bytes.min(snap::raw::decompress_len(data)?), 0);
                    snap::raw::Decoder::new().decompress(data, block)?
                };
                block.truncate(written);
                *left -= written;
            }
        }
        self.unit.clear();
        Ok(())
    }
}
