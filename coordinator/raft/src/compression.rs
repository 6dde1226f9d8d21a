//! Compression of state blocks, log entries and snapshots. Each member compresses for itself, so the output need not be the same
//! on all of them.

use std::cell::RefCell;
use std::io;

use stevedore_state::level::feature_level;
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use zstd::bulk::{Compressor, Decompressor};

pub(crate) const ZSTD_LEVEL: i32 = 1;

thread_local! {
    // Creating a context costs more than using it for a small block.
    static COMPRESSOR: RefCell<Compressor<'static>> = RefCell::default();
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// Below feature level 2, a version that cannot decompress may still open this member's disk or receive its snapshots.
pub(crate) fn is_allowed(view: &dyn ReadView) -> Result<bool> {
    Ok(feature_level(view)? >= 2)
}

pub(crate) fn compress(data: &[u8]) -> io::Result<Vec<u8>> {
    COMPRESSOR.with_borrow_mut(|compressor| {
        compressor.set_compression_level(ZSTD_LEVEL)?;
        compressor.compress(data)
    })
}

pub(crate) fn decompress(data: &[u8]) -> io::Result<Vec<u8>> {
    /// Far more than any block or log entry.
    const MAX_BYTES: u64 = 16 << 20;
    match zstd::zstd_safe::get_frame_content_size(data) {
        Ok(Some(size @ ..=MAX_BYTES)) => {
            DECOMPRESSOR.with_borrow_mut(|decompressor| decompressor.decompress(data, size as usize))
        }
        _ => Err(io::Error::other("the compression header is invalid")),
    }
}
