//! Checks a page's claimed value count where the library would allocate for it before reading: string and binary values in the
//! delta encodings, which store their lengths in a separate list.
//!
//! Takes a decompressed page and returns an error if the count is implausible. Damage that costs no memory is left for the
//! library to report.

use ::parquet::basic::Encoding;
use ::parquet::column::page::Page;
use ::parquet::schema::types::ColumnDescriptor;

use super::deltas::Deltas;
use super::footer_shape::Walk;

/// A page of any size may claim this many values, which is 4 MiB of lengths.
const FEW: u64 = 1 << 20;
/// Above that, a page needs one byte for this many values. Common writers pack 26 to 52 equal lengths into a byte.
const VALUES_PER_BYTE: u64 = 64;

/// Checks a page of a column.
///
/// # Errors
/// Fails if the page claims more values than it has.
pub(super) fn check(page: &Page, column: &ColumnDescriptor) -> Result<(), String> {
    let lists = match page_encoding(page) {
        Some(Encoding::DELTA_LENGTH_BYTE_ARRAY) => 1,
        // The prefix lengths, then the suffix lengths.
        Some(Encoding::DELTA_BYTE_ARRAY) => 2,
        _ => return Ok(()),
    };
    let Some(values) = values_of(page, column) else { return Ok(()) };
    let mut walk = Walk::new(values);
    let bytes = page.buffer().len() as u64;
    for list in 1..=lists {
        let Ok(header) = Deltas::read(&mut walk) else { return Ok(()) };
        let values = u64::from(page.num_values());
        if header.count > values || (header.count > FEW && header.count / VALUES_PER_BYTE > bytes) {
            let count = header.count;
            return Err(format!(
                "a page of {bytes} bytes and {values} values claims to have {count} lengths"
            ));
        }
        if list < lists && header.skip(&mut walk).is_none() {
            return Ok(());
        }
    }
    Ok(())
}

pub(super) fn page_encoding(page: &Page) -> Option<Encoding> {
    match page {
        Page::DataPage { encoding, .. } | Page::DataPageV2 { encoding, .. } => Some(*encoding),
        Page::DictionaryPage { .. } => None,
    }
}

/// Returns the bytes after the levels of a data page.
pub(super) fn values_of<'a>(page: &'a Page, column: &ColumnDescriptor) -> Option<&'a [u8]> {
    match page {
        Page::DataPage { buf, num_values, rep_level_encoding, def_level_encoding, .. } => {
            let mut rest: &[u8] = buf;
            let levels = [
                (column.max_rep_level(), *rep_level_encoding),
                (column.max_def_level(), *def_level_encoding),
            ];
            for (greatest, encoding) in levels {
                if greatest > 0 {
                    split_levels(&mut rest, greatest, encoding, *num_values)?;
                }
            }
            Some(rest)
        }
        Page::DataPageV2 { buf, def_levels_byte_len, rep_levels_byte_len, .. } => {
            buf.get((*def_levels_byte_len as usize).checked_add(*rep_levels_byte_len as usize)?..)
        }
        Page::DictionaryPage { .. } => None,
    }
}

/// Splits the levels off the start of a version 1 data page.
pub(super) fn split_levels<'a>(
    page: &mut &'a [u8],
    greatest: i16,
    encoding: Encoding,
    count: u32,
) -> Option<&'a [u8]> {
    #[expect(deprecated, reason = "old files have such levels")]
    let packed = Encoding::BIT_PACKED;
    let length = match encoding {
        Encoding::RLE => {
            let (length, rest) = page.split_first_chunk::<4>()?;
            *page = rest;
            u64::from(u32::from_le_bytes(*length))
        }
        encoding if encoding == packed => {
            (u64::from(i16::BITS - greatest.leading_zeros()) * u64::from(count)).div_ceil(8)
        }
        _ => return None,
    };
    let (levels, rest) = page.split_at_checked(usize::try_from(length).ok()?)?;
    *page = rest;
    Some(levels)
}

/// An upper bound on the length of DELTA_BYTE_ARRAY values: the longest prefix plus the longest suffix. Returns `None` if the
/// lengths cannot be read.
pub(super) fn delta_lengths(values: &[u8]) -> Option<u64> {
    let mut walk = Walk::new(values);
    let mut longest = || u64::try_from(Deltas::read(&mut walk).ok()?.greatest(&mut walk)?).ok();
    Some(longest()?.saturating_add(longest()?))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use ::parquet::basic::Type as PhysicalType;
    use ::parquet::schema::types::{ColumnPath, Type};

    use super::*;

    fn column(levels: i16) -> ColumnDescriptor {
        let ty = Type::primitive_type_builder("c", PhysicalType::BYTE_ARRAY).build().unwrap();
        ColumnDescriptor::new(Arc::new(ty), levels, 0, ColumnPath::new(vec!["c".into()]))
    }

    /// A list of `count` lengths of 1: the header, then blocks of four zero-width mini-blocks.
    fn ones(count: u32) -> Vec<u8> {
        let mut bytes = vec![0x80, 1, 4];
        let mut left = count;
        while left >= 0x80 {
            bytes.push(left as u8 | 0x80);
            left >>= 7;
        }
        bytes.extend([left as u8, 2]);
        bytes.extend([0, 0, 0, 0, 0].repeat(count.saturating_sub(1).div_ceil(128) as usize));
        bytes
    }

    fn page(values: &[u8], num_values: u32, encoding: Encoding) -> Page {
        Page::DataPage {
            buf: values.to_vec().into(),
            num_values,
            encoding,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        }
    }

    #[test]
    fn lengths_are_no_more_than_the_values_of_their_page() {
        let (delta, both) = (Encoding::DELTA_LENGTH_BYTE_ARRAY, Encoding::DELTA_BYTE_ARRAY);
        let lie =
            |count: u32| Err(format!("a page of 12 bytes and 300 values claims to have {count} lengths"));
        let claims = |count: u32| [&ones(count)[..], &[0; 12]].concat()[..12].to_vec();
        assert_eq!(check(&page(&ones(300), 300, delta), &column(0)), Ok(()));
        assert_eq!(check(&page(&claims(800_000_000), 300, delta), &column(0)), lie(800_000_000));
        assert_eq!(check(&page(&claims(301), 300, delta), &column(0)), lie(301));
        // The second list follows the first, whose last blocks may contain anything.
        let two = [ones(300), ones(300), vec![0; 300]].concat();
        assert_eq!(check(&page(&two, 300, both), &column(0)), Ok(()));
        let two = [ones(300), ones(800_000_000)[..12].to_vec()].concat();
        let told = check(&page(&two, 300, both), &column(0)).unwrap_err();
        assert!(told.ends_with("300 values claims to have 800000000 lengths"), "{told}");
        // The levels come first. Here they are a run of three bytes.
        let levels = [&[3, 0, 0, 0, 0xD8, 4, 1][..], &claims(301)].concat();
        assert!(check(&page(&levels, 300, delta), &column(1)).is_err());
        // Other encodings and truncated pages are left to the library.
        assert_eq!(check(&page(&claims(301), 300, Encoding::PLAIN), &column(0)), Ok(()));
        assert_eq!(check(&page(&claims(301)[..4], 300, delta), &column(0)), Ok(()));
    }

    #[test]
    fn many_lengths_take_bytes() {
        let delta = Encoding::DELTA_LENGTH_BYTE_ARRAY;
        // The count agrees with the page header and the file, but the page has none of the values.
        let claims = ones(800_000_000)[..100].to_vec();
        assert!(check(&page(&claims, 800_000_000, delta), &column(0)).is_err());
        let many = ones(3 << 20);
        assert_eq!(check(&page(&many, 3 << 20, delta), &column(0)), Ok(()));
    }

    #[test]
    fn version_2_keeps_its_levels_apart() {
        let values = [&[9, 9, 9][..], &ones(301)].concat();
        let page = |num_values| Page::DataPageV2 {
            buf: values.clone().into(),
            num_values,
            encoding: Encoding::DELTA_LENGTH_BYTE_ARRAY,
            num_nulls: 0,
            num_rows: num_values,
            def_levels_byte_len: 2,
            rep_levels_byte_len: 1,
            is_compressed: false,
            statistics: None,
        };
        assert!(check(&page(300), &column(1)).is_err());
        assert_eq!(check(&page(301), &column(1)), Ok(()));
    }
}
