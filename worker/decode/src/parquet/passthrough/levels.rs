//! Converts the chunk of a required column into the chunk of an optional column.
//!
//! Takes a flat chunk without levels and returns the same values in version 2 pages. These store their levels uncompressed
//! before the values, here as one run that marks every value as present. A page without levels contains only values, so they
//! are kept as they are, compressed and encoded. Returns `None` if a chunk cannot be converted, and its values are then
//! re-encoded.

use ::parquet::basic::Encoding;
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::file::reader::ChunkReader;
use bytes::Bytes;

use super::encodings::read_header;
use crate::parquet::chunks::GroupBytes;
use crate::parquet::page_headers::{PageHeader, PageKind};

/// Encoding ids from the Parquet format.
const PLAIN_DICTIONARY: i64 = 2;
const RLE_DICTIONARY: i64 = 8;

/// A chunk with levels added. Offsets are relative to its bytes.
#[derive(Debug)]
pub(super) struct Leveled {
    pub(super) bytes: Bytes,
    pub(super) dictionary_page_offset: Option<i64>,
    pub(super) data_page_offset: i64,
    pub(super) uncompressed_size: i64,
    pub(super) encodings: Vec<Encoding>,
}

/// Adds levels to a chunk that has none.
pub(super) fn with_levels(chunk: &ColumnChunkMetaData, bytes: &GroupBytes) -> Option<Leveled> {
    let (start, length) = chunk.byte_range();
    let (mut at, end) = (start, start.checked_add(length)?);
    let mut out = Vec::with_capacity(usize::try_from(length).ok()?);
    let (mut dictionary, mut first_data, mut uncompressed) = (None, None, 0i64);
    while at < end {
        let (header, head) = read_header(bytes, at, end)?;
        let body_at = at.checked_add(header.length as u64)?;
        let size = u64::try_from(header.compressed).ok()?;
        at = body_at.checked_add(size).filter(|at| *at <= end)?;
        let body = bytes.get_bytes(body_at, usize::try_from(size).ok()?).ok()?;
        let position = i64::try_from(out.len()).ok()?;
        match header.kind {
            PageKind::Dictionary if dictionary.is_none() && first_data.is_none() => {
                dictionary = Some(position);
                out.extend_from_slice(&head);
                uncompressed = uncompressed.checked_add(header.uncompressed)?;
            }
            // A version 2 page must not have levels already.
            PageKind::Data | PageKind::DataV2 if header.levels == 0 => {
                first_data.get_or_insert(position);
                let levels = all_there(u32::try_from(header.values).ok()?);
                write_header(&header, &levels, &mut out)?;
                out.extend_from_slice(&levels);
                uncompressed =
                    uncompressed.checked_add(header.uncompressed)?.checked_add(levels.len() as i64)?;
            }
            _ => return None,
        }
        uncompressed = uncompressed.checked_add(i64::try_from(out.len()).ok()? - position)?;
        out.extend_from_slice(&body);
    }
    let renamed =
        |encoding| if encoding == Encoding::PLAIN_DICTIONARY { Encoding::RLE_DICTIONARY } else { encoding };
    let mut encodings: Vec<Encoding> = chunk.encodings().map(renamed).collect();
    encodings.push(Encoding::RLE);
    Some(Leveled {
        bytes: out.into(),
        dictionary_page_offset: dictionary,
        data_page_offset: first_data?,
        uncompressed_size: uncompressed,
        encodings,
    })
}

/// The definition levels of `values` non-NULL values: one run of ones.
fn all_there(values: u32) -> Vec<u8> {
    let mut levels = Vec::with_capacity(6);
    if values > 0 {
        stevedore_types::varint::write(u64::from(values) << 1, &mut levels);
        levels.push(1);
    }
    levels
}

/// Writes the header of a version 2 page that holds `levels` and the values of `page`.
fn write_header(page: &PageHeader, levels: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let length = levels.len() as i64;
    // DATA_PAGE_V2, then both sizes.
    integer(3, out)?;
    integer(page.uncompressed.checked_add(length)?, out)?;
    integer(page.compressed.checked_add(length)?, out)?;
    // The version 2 header, at a field id delta of five.
    out.push(0x5C);
    integer(page.values, out)?;
    // No NULLs, and as many rows as values.
    integer(0, out)?;
    integer(page.values, out)?;
    integer(if page.encoding == PLAIN_DICTIONARY { RLE_DICTIONARY } else { page.encoding }, out)?;
    // The byte lengths of the definition and repetition levels.
    integer(length, out)?;
    integer(0, out)?;
    let is_compressed = page.kind == PageKind::Data || page.is_compressed;
    out.extend([if is_compressed { 0x11 } else { 0x12 }, 0, 0]);
    Some(())
}

/// Writes a non-negative integer as the next field of a struct.
fn integer(value: i64, out: &mut Vec<u8>) -> Option<()> {
    out.push(0x15);
    let value = i32::try_from(value).ok().and_then(|value| u32::try_from(value).ok())?;
    stevedore_types::varint::write(u64::from(value) << 1, out);
    Some(())
}
