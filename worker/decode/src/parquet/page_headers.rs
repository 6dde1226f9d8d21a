//! Reads page headers before the library does, to check that a page's claimed size is possible and that the page matches its
//! index entry.
//!
//! Takes the bytes of a chunk or page and the chunk's limits. Returns the header's fields, or a description of the problem. For
//! Snappy and LZ4, the library fills a buffer of the claimed size, up to 2 GiB, before it decompresses. These codecs have a
//! maximum compression ratio, so the compressed size exposes a false claim. A header that cannot be parsed here is rejected,
//! because the library accepts some damaged headers, such as those with overlong varints.

use ::parquet::basic::{Compression, Type};
use ::parquet::file::metadata::ColumnChunkMetaData;

use super::footer_shape::Walk;

/// Uncompressed sizes up to this are exempt from the compression ratio check.
const SMALL: i64 = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PageKind {
    Data,
    DataV2,
    Dictionary,
    Other,
}

/// The fields of a page header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PageHeader {
    pub(super) kind: PageKind,
    pub(super) uncompressed: i64,
    pub(super) compressed: i64,
    /// For a data page, the number of levels.
    pub(super) values: i64,
    /// The numeric id of the values' encoding.
    pub(super) encoding: i64,
    /// For a version 2 data page, the total bytes of repetition and definition levels.
    pub(super) levels: i64,
    /// For a version 2 data page, whether the values are compressed.
    pub(super) is_compressed: bool,
    /// The offset of the `is_compressed` flag in the header, if it is present.
    pub(super) compressed_at: Option<usize>,
    /// The CRC-32 of the stored bytes after the header, if the writer has added one.
    crc: Option<u32>,
    /// The size of the header in bytes.
    pub(super) length: usize,
}

/// Limits on the pages of a chunk.
#[derive(Debug, Clone, Copy)]
pub(super) struct PageLimits {
    codec: Compression,
    /// The minimum size of a value in a non-empty dictionary.
    value_bytes: i64,
    /// The maximum uncompressed size of a page.
    largest: usize,
    /// The chunk's value count, if the pages end at the last value.
    values: Option<i64>,
}

impl PageLimits {
    pub(super) fn of(chunk: &ColumnChunkMetaData, largest: usize, ends_by_values: bool) -> Self {
        let value_bytes = match chunk.column_type() {
            Type::BOOLEAN => 0,
            Type::INT32 | Type::FLOAT => 4,
            Type::INT64 | Type::DOUBLE => 8,
            Type::INT96 => 12,
            // The length prefix.
            Type::BYTE_ARRAY => 4,
            Type::FIXED_LEN_BYTE_ARRAY => i64::from(chunk.column_descr().type_length()),
        };
        let values = ends_by_values.then(|| chunk.num_values());
        Self { codec: chunk.compression(), value_bytes, largest, values }
    }
}

/// A codec's maximum compression ratio, or `None` if the library writes its output incrementally.
fn max_compression_ratio(codec: Compression) -> Option<i64> {
    match codec {
        // Three bytes expand to at most 64.
        Compression::SNAPPY => Some(22),
        // One byte expands to at most 255.
        Compression::LZ4 | Compression::LZ4_RAW => Some(256),
        _ => None,
    }
}

/// Checks the headers of all pages of a chunk.
///
/// # Errors
/// Describes what is wrong with a header.
pub(super) fn check(chunk: &[u8], limits: PageLimits) -> Result<(), String> {
    let mut rest = chunk;
    let mut values = 0;
    while !rest.is_empty() && limits.values.is_none_or(|all| values < all) {
        let header = PageHeader::first(rest, limits)?;
        if matches!(header.kind, PageKind::Data | PageKind::DataV2) {
            values += header.values;
        }
        let after = usize::try_from(header.compressed).ok().and_then(|size| size.checked_add(header.length));
        let Some(after) = after.and_then(|after| rest.get(after..)) else { return Ok(()) };
        rest = after;
    }
    Ok(())
}

impl PageHeader {
    /// Reads and checks the header at the start of `bytes`.
    ///
    /// # Errors
    /// Describes what is wrong with the header.
    pub(super) fn first(bytes: &[u8], limits: PageLimits) -> Result<Self, String> {
        let header = Self::read(bytes).ok_or("the header of a page is damaged")?;
        header.check(limits)?;
        header.check_crc(bytes)?;
        Ok(header)
    }

    /// `page` starts with this header. The library reports a truncated page.
    pub(super) fn check_crc(&self, page: &[u8]) -> Result<(), String> {
        let body = page.get(self.length..self.length + self.compressed as usize);
        body.map_or(Ok(()), |body| self.check_body(body))
    }

    pub(super) fn check_body(&self, body: &[u8]) -> Result<(), String> {
        match self.crc {
            Some(crc) if crc != crc32fast::hash(body) => Err("a page does not match its checksum".to_owned()),
            _ => Ok(()),
        }
    }

    /// Reads the header at the start of `bytes`. Returns `None` if it is not a valid header.
    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        let mut walk = Walk::new(bytes);
        let mut header = Self {
            kind: PageKind::Other,
            uncompressed: 0,
            compressed: 0,
            values: 0,
            encoding: 0,
            levels: 0,
            is_compressed: true,
            compressed_at: None,
            crc: None,
            length: 0,
        };
        let mut last = 0;
        while let Some((id, kind)) = walk.field(last).ok()? {
            last = id;
            match id {
                1 => {
                    header.kind = match walk.zigzag().ok()? {
                        0 => PageKind::Data,
                        2 => PageKind::Dictionary,
                        3 => PageKind::DataV2,
                        _ => PageKind::Other,
                    }
                }
                2 => header.uncompressed = size(&mut walk)?,
                3 => header.compressed = size(&mut walk)?,
                4 => header.crc = Some(walk.zigzag().ok()? as u32),
                5 | 7 | 8 => header.of_kind(id, &mut walk)?,
                _ => walk.skip_field(kind).ok()?,
            }
        }
        header.length = bytes.len() - walk.rest().len();
        Some(header)
    }

    /// Reads the nested header of a data page (field 5, or 8 for version 2) or a dictionary page (field 7).
    fn of_kind(&mut self, of: i16, walk: &mut Walk<'_>) -> Option<()> {
        let mut last = 0;
        loop {
            let start = walk.position();
            let Some((id, kind)) = walk.field(last).ok()? else { return Some(()) };
            last = id;
            match (of, id) {
                (5 | 7 | 8, 1) => self.values = size(walk)?,
                (5 | 7, 2) | (8, 4) => self.encoding = walk.zigzag().ok()?,
                (8, 5 | 6) => self.levels += size(walk)?,
                // A boolean's value is encoded in its type.
                (8, 7) => (self.is_compressed, self.compressed_at) = (kind == 1, Some(start)),
                _ => walk.skip_field(kind).ok()?,
            }
        }
    }

    /// Checks that the claimed uncompressed size is possible and within the limit. For a dictionary, also checks that the
    /// claimed value count is possible, because the library allocates for all values before reading them.
    ///
    /// # Errors
    /// Describes the impossible claim or the exceeded limit.
    pub(super) fn check(&self, limits: PageLimits) -> Result<(), String> {
        let PageLimits { codec, value_bytes, largest, .. } = limits;
        let Self { uncompressed, compressed, values, .. } = self;
        if usize::try_from(*uncompressed).is_ok_and(|bytes| bytes > largest) {
            return Err(format!(
                "a page decompresses to {uncompressed} bytes; the limit is {largest} (max_block_bytes)"
            ));
        }
        let is_full = |bytes: i64| bytes > *uncompressed;
        if self.kind == PageKind::Dictionary && values.checked_mul(value_bytes).is_none_or(is_full) {
            return Err(format!("a dictionary of {uncompressed} bytes claims to have {values} values"));
        }
        match max_compression_ratio(codec) {
            Some(most) if *uncompressed > SMALL && uncompressed / most > *compressed => {
                Err(format!("a page of {compressed} bytes claims an uncompressed size of {uncompressed}"))
            }
            _ => Ok(()),
        }
    }
}

/// Reads a 31-bit size or value count. The library would truncate a larger number to its low 32 bits.
fn size(walk: &mut Walk<'_>) -> Option<i64> {
    let size = walk.zigzag().ok()?;
    (0..=i64::from(i32::MAX)).contains(&size).then_some(size)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn limits(codec: Compression, largest: usize) -> PageLimits {
        PageLimits { codec, value_bytes: 4, largest, values: None }
    }

    /// A 4-byte page: type 0, the given uncompressed size, compressed size 4, and a data page header.
    fn page(uncompressed: u32) -> Vec<u8> {
        let mut bytes = vec![0x15, 0, 0x15];
        let mut size = u64::from(uncompressed) << 1;
        while size >= 0x80 {
            bytes.push(size as u8 | 0x80);
            size >>= 7;
        }
        bytes.push(size as u8);
        bytes.extend([0x15, 8, 0x2c, 0x15, 2, 0x15, 0, 0x11, 0, 0, 1, 2, 3, 4]);
        bytes
    }

    #[test]
    fn a_page_claims_no_more_than_its_codec_can_give() {
        let lie = Err("a page of 4 bytes claims an uncompressed size of 2000000000".to_owned());
        let pages = [page(100), page(2_000_000_000)].concat();
        for codec in [Compression::SNAPPY, Compression::LZ4_RAW] {
            assert_eq!(check(&pages, limits(codec, usize::MAX)), lie);
            assert_eq!(check(&page(1000).repeat(3), limits(codec, 1000)), Ok(()));
            // The library reports truncated pages.
            assert_eq!(check(&pages[..page(100).len() - 2], limits(codec, usize::MAX)), Ok(()));
            let error = check(&pages[..5], limits(codec, usize::MAX)).unwrap_err();
            assert_eq!(error, "the header of a page is damaged");
        }
        assert_eq!(check(&pages, limits(Compression::UNCOMPRESSED, usize::MAX)), Ok(()));
        let error = check(&page(1000), limits(Compression::UNCOMPRESSED, 999)).unwrap_err();
        assert!(error.contains("the limit is 999 (max_block_bytes)"), "{error}");
    }

    #[test]
    fn a_dictionary_has_no_more_values_than_bytes_for_them() {
        // A PLAIN dictionary of 40 bytes with 10 values.
        let dictionary = |values: u8| [0x15, 4, 0x15, 80, 0x15, 80, 0x4c, 0x15, values << 1, 0x15, 0, 0, 0];
        for (value_bytes, most) in [(4, 10), (8, 5), (12, 3), (0, 60)] {
            let limits = PageLimits { value_bytes, ..limits(Compression::ZSTD(Default::default()), 1000) };
            assert_eq!(check(&dictionary(most), limits), Ok(()));
            if value_bytes > 0 {
                let error = check(&dictionary(most + 1), limits).unwrap_err();
                assert_eq!(error, format!("a dictionary of 40 bytes claims to have {} values", most + 1));
            }
        }
    }

    #[test]
    fn numbers_of_too_many_bytes_and_sizes_of_more_than_31_bits_are_damage() {
        let limits = limits(Compression::SNAPPY, 1000);
        let dictionary =
            |values: &[u8]| [&[0x15, 4, 0x15, 80, 0x15, 80, 0x4c, 0x15], values, &[0x15, 0, 0, 0]].concat();
        assert_eq!(check(&dictionary(&[0x80, 0]), limits), Ok(()));
        let too_long = [&[0xa9; 15][..], &[4]].concat();
        // Includes -1, and 2^32 + 1, whose low bits are a valid size.
        for values in [&too_long[..], &[1], &[0x82, 0x80, 0x80, 0x80, 0x20]] {
            assert_eq!(check(&dictionary(values), limits).unwrap_err(), "the header of a page is damaged");
        }
    }

    #[test]
    fn headers_say_what_a_page_is() {
        // 300 values, RLE_DICTIONARY (8), levels in RLE (3), and statistics with a NULL count.
        let data = [
            0x15, 0, 0x15, 20, 0x15, 16, 0x2c, 0x15, 0xd8, 4, 0x15, 16, 0x15, 6, 0x15, 6, 0x1c, 0x36, 2, 0,
            0, 0,
        ];
        let header = PageHeader::read(&[&data[..], b"body"].concat()).unwrap();
        assert_eq!((header.kind, header.uncompressed, header.compressed), (PageKind::Data, 10, 8));
        assert_eq!((header.values, header.encoding, header.length), (300, 8, data.len()));
        // Version 2: 5 values, 1 NULL, 4 rows, PLAIN, 3 bytes of levels and 2, not compressed.
        let data = [
            0x15, 6, 0x15, 40, 0x15, 40, 0x5c, 0x15, 10, 0x15, 2, 0x15, 8, 0x15, 0, 0x15, 6, 0x15, 4, 0x12,
            0, 0,
        ];
        let header = PageHeader::read(&data).unwrap();
        assert_eq!((header.kind, header.values, header.levels), (PageKind::DataV2, 5, 5));
        assert!(!header.is_compressed && header.length == data.len());
        for cut in 0..data.len() {
            assert_eq!(PageHeader::read(&data[..cut]), None);
        }
    }
}
