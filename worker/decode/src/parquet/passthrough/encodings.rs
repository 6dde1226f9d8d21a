//! Checks whether a column chunk uses encodings that a table allows.
//!
//! A footer lists the encodings of levels and values together, does not state the page version, and may be incomplete. So the
//! footer can only rule chunks out early, and the pages decide.

use ::parquet::basic::{Encoding, Type as PhysicalType};
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::file::reader::ChunkReader;
use bytes::Bytes;

use super::ColumnEncoders;
use crate::parquet::chunks::GroupBytes;
use crate::parquet::page_headers::{PageHeader, PageKind};

/// Longer headers contain statistics of long strings.
const MAX_HEADER_BYTES: u64 = 64 * 1024;

/// Whether the chunk may be copyable, judging by the footer.
pub(super) fn allows_chunk(encoders: &dyn ColumnEncoders, chunk: &ColumnChunkMetaData) -> bool {
    // RLE is also listed for levels, so RLE booleans are recognized by the absence of PLAIN.
    let has_rle_values =
        chunk.column_type() == PhysicalType::BOOLEAN && !chunk.encodings_mask().is_set(Encoding::PLAIN);
    !has_rle_values && chunk.encodings().all(|encoding| encoders.allow(encoding))
}

/// Whether a data page with values in `encoding` may be copied.
pub(super) fn allows_page(
    encoders: &dyn ColumnEncoders,
    chunk: &ColumnChunkMetaData,
    encoding: Encoding,
) -> bool {
    match encoding {
        Encoding::PLAIN_DICTIONARY | Encoding::RLE_DICTIONARY => encoders.allow(encoding),
        // Readers prune row groups by the dictionary if the footer lists no other encoding.
        Encoding::PLAIN | Encoding::DELTA_BINARY_PACKED => {
            encoders.allow(encoding) && chunk.encodings_mask().is_set(encoding)
        }
        _ => false,
    }
}

/// Whether the chunk's data pages have an allowed version. Writers do not mix versions, so only the first page is checked.
pub(super) fn allows_page_version(
    encoders: &dyn ColumnEncoders,
    chunk: &ColumnChunkMetaData,
    bytes: &GroupBytes,
) -> bool {
    encoders.allow_version_2() || first_data_page(chunk, bytes) == Some(PageKind::Data)
}

fn first_data_page(chunk: &ColumnChunkMetaData, bytes: &GroupBytes) -> Option<PageKind> {
    let (start, length) = chunk.byte_range();
    let end = start.checked_add(length)?;
    let (first, _) = read_header(bytes, start, end)?;
    if first.kind != PageKind::Dictionary {
        return Some(first.kind);
    }
    let next = start.checked_add(first.length as u64)?.checked_add(u64::try_from(first.compressed).ok()?)?;
    Some(read_header(bytes, next, end)?.0.kind)
}

/// Reads the page header at offset `at` of a chunk that ends at `end`. Also returns its bytes.
pub(super) fn read_header(bytes: &GroupBytes, at: u64, end: u64) -> Option<(PageHeader, Bytes)> {
    let length = usize::try_from(end.checked_sub(at)?.min(MAX_HEADER_BYTES)).ok()?;
    let head = bytes.get_bytes(at, length).ok()?;
    let header = PageHeader::read(&head)?;
    Some((header, head.slice(..header.length)))
}
