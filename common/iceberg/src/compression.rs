//! Decompresses metadata up to a limit, because anyone who can write a table's files can write a decompression bomb.

use std::io::Read;

use crate::invalid;

/// The maximum size of a metadata file, a manifest list or a manifest after decompression.
pub(crate) const MAX_BYTES: usize = 256 << 20;

pub(crate) fn too_large() -> iceberg::Error {
    invalid(format!("the file is larger than {} MiB when decompressed", MAX_BYTES >> 20))
}

pub(crate) fn corrupt(error: impl std::fmt::Display) -> iceberg::Error {
    invalid(format!("the file cannot be decompressed: {error}"))
}

/// Reads a decoder to its end. `limit` is what remains of [`MAX_BYTES`].
pub(crate) fn read_bounded(decoder: impl Read, limit: usize) -> iceberg::Result<Vec<u8>> {
    let (mut decoder, mut bytes) = (decoder.take(limit as u64), Vec::new());
    decoder.read_to_end(&mut bytes).map_err(corrupt)?;
    match decoder.into_inner().read(&mut [0]).map_err(corrupt)? {
        0 => Ok(bytes),
        _ => Err(too_large()),
    }
}
