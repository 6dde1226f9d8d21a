//! Writes a zstd frame (RFC 8878, 3.1.1) of matches that were found elsewhere. Literals stay as they are.
//!
//! The library takes such matches only through its unstable C interface.

use super::fse::{BitWriter, Table};

/// What a block may hold.
pub(super) const BLOCK_BYTES: usize = 128 << 10;
/// Fewer would not pay for their tables. From here on their number takes two bytes.
const MIN_SEQUENCES: usize = 128;
/// Tables are fitted to one of so many sequences.
const SAMPLE_STEP: usize = 13;
/// More than three tables and the last states take, and than a sequence does.
const TABLES_BYTES: usize = 256;
const SEQUENCE_BYTES: usize = 10;
const SHORTEST_MATCH: u8 = 3;
const MAX_MATCH: u8 = 8;
/// Offsets are written so much higher: the numbers up to it stand for recent ones.
const RECENT_OFFSETS: u32 = 3;

/// Literals, and a match after them.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sequence {
    pub(super) literals: u32,
    pub(super) offset: u32,
    /// From 5, so that two bytes can count those of a block, to [`MAX_MATCH`].
    pub(super) length: u8,
}

/// A number as a symbol for its range, and its place in that.
#[derive(Clone, Copy)]
struct Code {
    symbol: u8,
    bits: u8,
    extra: u32,
}

impl Code {
    /// Ranges that double.
    #[inline(always)]
    const fn doubling(value: u32, first_symbol: u8) -> Self {
        let bits = (value | 1).ilog2() as u8;
        Self { symbol: first_symbol + bits, bits, extra: value ^ 1 << bits }
    }

    #[inline(always)]
    fn of_offset(offset: u32) -> Self {
        Self::doubling(offset + RECENT_OFFSETS, 0)
    }

    #[inline(always)]
    fn of_literals(count: u32) -> Self {
        const fn code(count: u32) -> Code {
            let (first_symbol, first, bits) = match count {
                0..16 => (0, 0, 0),
                16..24 => (16, 16, 1),
                24..32 => (20, 24, 2),
                32..48 => (22, 32, 3),
                48..64 => (24, 48, 4),
                _ => return Code::doubling(count, 19),
            };
            Code { symbol: first_symbol + ((count - first) >> bits) as u8, bits, extra: count % (1 << bits) }
        }
        static FEW: [Code; 256] = {
            let (mut codes, mut count) = ([code(0); 256], 0);
            while count < codes.len() {
                codes[count] = code(count as u32);
                count += 1;
            }
            codes
        };
        FEW.get(count as usize).copied().unwrap_or_else(|| code(count))
    }
}

#[derive(Clone, Copy)]
enum BlockType {
    Raw = 0,
    Compressed = 2,
}

/// One frame after the other, in the same memory.
#[derive(Default)]
pub(super) struct Frame {
    bytes: Vec<u8>,
    /// Bytes of the content that no block has yet.
    left: usize,
    /// For literal lengths, offsets and match lengths.
    tables: [Table; 3],
    coded: Vec<u8>,
}

impl Frame {
    /// Begins one whose blocks will hold so many bytes, at least one. All of them are its window.
    pub(super) fn begin(&mut self, content_bytes: u32) {
        const MAGIC: u32 = 0xFD2F_B528;
        const ONE_SEGMENT_AND_SIZE_OF_FOUR_BYTES: u8 = 0b1010_0000;
        self.bytes.clear();
        self.bytes.extend(MAGIC.to_le_bytes());
        self.bytes.push(ONE_SEGMENT_AND_SIZE_OF_FOUR_BYTES);
        self.bytes.extend(content_bytes.to_le_bytes());
        self.left = content_bytes as usize;
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Adds content as it is.
    pub(super) fn add_raw(&mut self, content: &[u8]) {
        for block in content.chunks(BLOCK_BYTES) {
            self.begin_block(BlockType::Raw, block.len(), block.len());
            self.bytes.extend_from_slice(block);
        }
    }

    /// Adds a block whose content is these sequences, and the literals that they leave over.
    pub(super) fn add_block(&mut self, content: &[u8], literals: &[u8], sequences: &[Sequence]) {
        const RAW_AND_SIZE_OF_20_BITS: usize = 0b1100;
        const THREE_TABLES: u8 = 0b1010_1000;
        const HEADERS_BYTES: usize = 6;
        if sequences.len() < MIN_SEQUENCES {
            return self.add_raw(content);
        }
        let coded = self.code(sequences);
        let size = HEADERS_BYTES + literals.len() + coded;
        if size >= content.len() {
            return self.add_raw(content);
        }
        self.begin_block(BlockType::Compressed, size, content.len());
        self.bytes.extend(&(literals.len() << 4 | RAW_AND_SIZE_OF_20_BITS).to_le_bytes()[..3]);
        self.bytes.extend_from_slice(literals);
        self.bytes.extend((0x8000 | sequences.len() as u16).to_be_bytes());
        self.bytes.push(THREE_TABLES);
        self.bytes.extend_from_slice(&self.coded[..coded]);
    }

    fn begin_block(&mut self, ty: BlockType, size: usize, content_bytes: usize) {
        self.left -= content_bytes;
        self.bytes.extend(&(size << 3 | (ty as usize) << 1 | usize::from(self.left == 0)).to_le_bytes()[..3]);
    }

    /// Fills `coded` with tables and sequences, and says how far. Readers take the sequences' bits from the end.
    #[inline(never)]
    fn code(&mut self, sequences: &[Sequence]) -> usize {
        let Some((last, others)) = sequences.split_last() else { return 0 };
        let [literals, offsets, lengths] = &mut self.tables;
        let sample = || sequences.iter().step_by(SAMPLE_STEP);
        // Upper bounds: no value is greater than the bits of all together.
        let (most, farthest) =
            sequences.iter().fold((1, 1), |(a, b), next| (a | next.literals, b | next.offset));
        literals.fit(
            Code::of_literals(most).symbol,
            sample().map(|next| Code::of_literals(next.literals).symbol),
        );
        offsets
            .fit(Code::of_offset(farthest).symbol, sample().map(|next| Code::of_offset(next.offset).symbol));
        lengths.fit(MAX_MATCH - SHORTEST_MATCH, sample().map(|next| next.length - SHORTEST_MATCH));

        self.coded.resize(self.coded.len().max(TABLES_BYTES + SEQUENCE_BYTES * sequences.len()), 0);
        let mut out = BitWriter::new(&mut self.coded);
        for table in [&literals, &offsets, &lengths] {
            table.describe(&mut out);
        }
        let (count, offset) = (Code::of_literals(last.literals), Code::of_offset(last.offset));
        let (mut literals, mut offsets) = (literals.begin(count.symbol), offsets.begin(offset.symbol));
        let mut lengths = lengths.begin(last.length - SHORTEST_MATCH);
        out.push(count.extra, count.bits.into());
        out.push(offset.extra, offset.bits.into());
        out.flush();
        for sequence in others.iter().rev() {
            let (count, offset) = (Code::of_literals(sequence.literals), Code::of_offset(sequence.offset));
            offsets.push(offset.symbol, &mut out);
            lengths.push(sequence.length - SHORTEST_MATCH, &mut out);
            literals.push(count.symbol, &mut out);
            out.push(count.extra, count.bits.into());
            // The three states may have taken 24 of the 56 bits that fit between two flushes.
            if count.bits + offset.bits > 32 {
                out.flush();
            }
            out.push(offset.extra, offset.bits.into());
            out.flush();
        }
        lengths.finish(&mut out);
        offsets.finish(&mut out);
        literals.finish(&mut out);
        out.push(1, 1);
        out.align()
    }
}
