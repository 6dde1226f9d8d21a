//! Detects a file's codec from its first bytes, and decompresses the start of the file.

use stevedore_types::file_format::Compression;
use stevedore_types::{Error, Result};

use super::Decompressor;
use crate::limits::DecompressLimits;

const MAGIC_BYTES: &[(&[u8], Compression)] = &[
    (b"\x1f\x8b", Compression::Gzip),
    (b"\x28\xb5\x2f\xfd", Compression::Zstd),
    (b"BZh", Compression::Bz2),
    (b"\xfd7zXZ\0", Compression::Xz),
    (b"PK\x03\x04", Compression::Zip),
];

/// The codec whose magic bytes start a file. Brotli and deflate have none.
pub(crate) fn codec(head: &[u8]) -> Option<Compression> {
    MAGIC_BYTES.iter().find(|(magic, _)| head.starts_with(magic)).map(|(_, codec)| *codec)
}

/// Decompresses up to `max_bytes`. The flag is true if all of `head` was decompressed.
///
/// # Errors
/// Bad data for a stream that is damaged from its start. Later damage is left to the reader of the file.
pub(crate) fn decompress_head(codec: Compression, head: &[u8], max_bytes: usize) -> Result<(Vec<u8>, bool)> {
    let mut text = Vec::new();
    let ended = Decompressor::new(codec, DecompressLimits::default())?.push(head, &mut |piece| {
        text.extend_from_slice(&piece[..piece.len().min(max_bytes - text.len())]);
        if text.len() < max_bytes { Ok(()) } else { Err(Error::cancelled("enough text")) }
    });
    match ended {
        Err(error) if text.is_empty() => Err(error),
        ended => Ok((text, ended.is_ok())),
    }
}
