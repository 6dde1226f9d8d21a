//! Limits on the memory and time that a text file may use, with the names of the operator's settings.
//!
//! The decompressor and the block splitter enforce them. Each error names the limit that was reached.

use stevedore_types::{Error, Result};

/// How many bytes of an archive format detection and schema inference pass over in search of further members.
pub(crate) const ARCHIVE_SAMPLE_BYTES: u64 = 64 << 20;

/// Limits on the expansion of a compressed stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecompressLimits {
    /// `max_decompressed_bytes`: the maximum decompressed size of one file.
    pub max_output_bytes: u64,
    /// `max_decompression_ratio`: the maximum output bytes per input byte, once the output exceeds
    /// [`DecompressLimits::RATIO_FLOOR`].
    pub max_ratio: u64,
}

impl DecompressLimits {
    /// The ratio limit does not apply to output below this size.
    pub(crate) const RATIO_FLOOR: u64 = 256 << 20;

    /// Checks a stream that has turned `read` bytes into `written` bytes.
    pub(crate) fn check(&self, stream: &str, read: u64, written: u64) -> Result<()> {
        let problem = if written > self.max_output_bytes {
            format!("is larger than {} bytes (limit max_decompressed_bytes)", self.max_output_bytes)
        } else if written > Self::RATIO_FLOOR && written / self.max_ratio.max(1) > read {
            format!("expands more than {}-fold (limit max_decompression_ratio)", self.max_ratio)
        } else {
            return Ok(());
        };
        Err(Error::exhausted(format!("{} stream {problem}", stream.to_ascii_lowercase())))
    }
}

impl Default for DecompressLimits {
    fn default() -> Self {
        Self { max_output_bytes: 1 << 40, max_ratio: 1000 }
    }
}

/// Limits for splitting text into blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TextLimits {
    /// The approximate size of a block. A block always has at least one record, however large.
    pub block_bytes: usize,
    /// `max_record_bytes`: the maximum size of a record.
    pub max_record_bytes: usize,
}

impl TextLimits {
    /// A hard limit on record size. Offsets within a block are 32-bit, and the top bit holds flags.
    pub(crate) const LARGEST_RECORD: usize = 1 << 30;

    /// The effective limit on record size.
    pub(crate) fn record_bytes(&self) -> usize {
        self.max_record_bytes.clamp(1, Self::LARGEST_RECORD)
    }
}

impl Default for TextLimits {
    fn default() -> Self {
        Self { block_bytes: 1 << 20, max_record_bytes: 64 << 20 }
    }
}
