//! Rejects tar archives. They store files uncompressed, so a text decoder would load the headers and padding as data.

use std::ops::Range;

use stevedore_types::{Error, Result};

use super::sniff;

/// The size of a header. The size of an archive is a multiple of it.
pub const BLOCK_BYTES: usize = 512;
/// The header's checksum field, in octal digits. The checksum is computed with this field set to spaces.
const CHECKSUM: Range<usize> = 148..156;

/// Uses the checksum, because the oldest archives have no magic bytes.
fn is_header(head: &[u8]) -> bool {
    let Some(header) = head.get(..BLOCK_BYTES) else { return false };
    let digits = std::str::from_utf8(&header[CHECKSUM]).unwrap_or_default().trim_matches([' ', '\0']);
    let Ok(stated) = u32::from_str_radix(digits, 8) else { return false };
    let byte = |(at, byte): (usize, &u8)| u32::from(if CHECKSUM.contains(&at) { b' ' } else { *byte });
    header.contains(&0) && header.iter().enumerate().map(byte).sum::<u32>() == stated
}

/// Checks the first bytes of a file.
///
/// # Errors
/// Bad data for a tar archive, including a compressed one whose extension (`.tgz`) selects no codec.
pub fn refuse(head: &[u8]) -> Result<()> {
    let unpacked = sniff::codec(head).and_then(|codec| sniff::decompress_head(codec, head, BLOCK_BYTES).ok());
    if is_header(head) || unpacked.is_some_and(|(head, _)| is_header(&head)) {
        return Err(
            Error::bad_data("it is a tar archive, not tabular data").hint("extract it and load the files")
        );
    }
    Ok(())
}

/// Applies [`refuse`] to a stream that arrives in pieces. A tar header has no line break, so no record can complete before the
/// check.
#[derive(Debug, Default)]
pub(crate) struct TarCheck {
    head: Vec<u8>,
    is_done: bool,
}

impl TarCheck {
    /// Consumes the next bytes of the stream.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<()> {
        if self.is_done {
            return Ok(());
        }
        self.is_done = self.head.len() + bytes.len() >= BLOCK_BYTES;
        if self.is_done && self.head.is_empty() {
            return refuse(bytes);
        }
        self.head.extend_from_slice(&bytes[..bytes.len().min(BLOCK_BYTES)]);
        refuse(&self.head)
    }
}
