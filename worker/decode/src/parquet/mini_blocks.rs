//! Makes DELTA_BINARY_PACKED pages skippable. The format allows any multiple of 32 values in a mini-block and DuckDB writes 256,
//! but parquet 58 can skip values only in mini-blocks of 32 or 64.
//!
//! A large mini-block has the same bytes as several of 32 values with the same bit width. So only the header and the lists of bit
//! widths are rewritten; no value is decoded.

use ::parquet::basic::Encoding;
use ::parquet::column::page::Page;
use ::parquet::schema::types::ColumnDescriptor;

use super::footer_shape::Walk;
use super::value_counts::{page_encoding, values_of};

/// Values in a rewritten mini-block.
const VALUES: u64 = 32;
/// The maximum bytes of bit widths in a rewritten page. This allows 500 million values.
const MAX_WIDTH_BYTES: u64 = 16 << 20;

/// Splits the large mini-blocks of a page. Other pages, including damaged ones, are passed to the library unchanged.
pub(super) fn make_skippable(page: &mut Page, column: &ColumnDescriptor) {
    if page_encoding(page) != Some(Encoding::DELTA_BINARY_PACKED) {
        return;
    }
    let rewritten = values_of(page, column).and_then(|values| {
        let levels = page.buffer().get(..page.buffer().len() - values.len())?;
        split(levels, values)
    });
    if let (Some(rewritten), Page::DataPage { buf, .. } | Page::DataPageV2 { buf, .. }) = (rewritten, page) {
        *buf = rewritten.into();
    }
}

/// Returns `levels`, followed by `values` rewritten in mini-blocks of [`VALUES`].
fn split(levels: &[u8], values: &[u8]) -> Option<Vec<u8>> {
    let mut walk = Walk::new(values);
    let per_block = walk.varint().ok()?;
    let block_size = values.get(..walk.position())?;
    let mini_blocks = walk.varint().ok()?;
    let per_mini_block = per_block.checked_div(mini_blocks)?;
    if per_mini_block <= 2 * VALUES || !per_block.is_multiple_of(mini_blocks * VALUES) {
        return None;
    }
    let rest_of_header = walk.position();
    // The first value is in the header.
    let blocks = walk.varint().ok()?.saturating_sub(1).div_ceil(per_block);
    walk.zigzag().ok()?;
    let width_bytes =
        blocks.max(1).checked_mul(per_block / VALUES).filter(|bytes| *bytes <= MAX_WIDTH_BYTES)?;

    let mut page = Vec::with_capacity(levels.len() + values.len() + width_bytes as usize);
    page.extend_from_slice(levels);
    page.extend_from_slice(block_size);
    push_varint(&mut page, per_block / VALUES);
    page.extend_from_slice(values.get(rest_of_header..walk.position())?);
    for _ in 0..blocks {
        let minimum = walk.position();
        walk.zigzag().ok()?;
        page.extend_from_slice(values.get(minimum..walk.position())?);
        let (widths, packed) = walk.rest().split_at_checked(mini_blocks as usize)?;
        for width in widths {
            page.extend(std::iter::repeat_n(*width, (per_mini_block / VALUES) as usize));
        }
        // The last block may list bit widths for mini-blocks that are absent.
        let bytes: u64 = widths.iter().map(|width| u64::from(*width) * per_mini_block / 8).sum();
        let bytes = bytes.min(packed.len() as u64);
        page.extend_from_slice(packed.get(..bytes as usize)?);
        walk.skip(mini_blocks + bytes).ok()?;
    }
    Some(page)
}

fn push_varint(bytes: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}

#[cfg(test)]
mod tests {
    use super::super::deltas::read_deltas;
    use super::*;

    /// 300 values starting at 5, in one block with two mini-blocks of 256. The deltas are 1 to 256, then 1.
    fn large_mini_blocks() -> Vec<u8> {
        [0x80, 4, 2, 0xAC, 2, 10, 2, 8, 0].into_iter().chain(0..=255).collect()
    }

    #[test]
    fn split_mini_blocks_have_the_same_values() {
        let large = large_mini_blocks();
        let small = split(&[7], &large).unwrap_or_default();
        assert_eq!(small[..4], [7, 0x80, 4, 16]);
        let values = read_deltas(&large, 300, i64::from);
        assert!(values.is_some());
        assert_eq!(read_deltas(&small[1..], 300, i64::from), values);
        assert_eq!(split(&[], &small[1..]), None, "they are small enough");
    }

    #[test]
    fn damaged_pages_are_left_alone() {
        let large = large_mini_blocks();
        assert!((0..9).all(|length| split(&[], &large[..length]).is_none()));
        let huge_block = [0x80, 0x80, 0x80, 0x80, 0x80, 0x20, 1, 9, 0, 0, 0];
        assert_eq!(split(&[], &huge_block), None);
    }
}
