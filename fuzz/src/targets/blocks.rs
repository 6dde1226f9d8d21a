//! The block splitter: concatenating the blocks reproduces the file, also when the file is read in parts.

use arbitrary::Unstructured;
use stevedore_decode::blocks::{BlockSplitter, FileHead, TextBlock, has_quoted_line_breaks};
use stevedore_decode::limits::TextLimits;
use stevedore_types::Result;
use stevedore_types::file_format::{FileFormat, FormatKind};

use crate::{knobs, split};

fn cut(mut cutter: BlockSplitter, file: &[u8], piece: usize) -> Result<Vec<TextBlock>> {
    let mut blocks = Vec::new();
    let mut each = |block| {
        blocks.push(block);
        Ok(())
    };
    for bytes in file[(cutter.read_from() as usize).min(file.len())..].chunks(piece) {
        if cutter.is_done() {
            break;
        }
        cutter.push(bytes, &mut each)?;
    }
    cutter.finish(&mut each)?;
    Ok(blocks)
}

/// Lines end at the last byte of the record delimiter, unless it is a long one without a line feed.
fn check_blocks(format: &FileFormat, blocks: &[TextBlock]) {
    if format.has_long_record_delimiter() && !format.record_delimiter.ends_with('\n') {
        return;
    }
    let end = match format.kind {
        FormatKind::Ndjson => b'\n',
        _ => format.record_delimiter.bytes().last().unwrap_or(b'\n'),
    };
    let mut line = blocks.first().map_or(1, |block| block.first_line);
    for block in blocks {
        assert_eq!(block.first_line, line);
        line += block.bytes.iter().filter(|byte| **byte == end).count() as u64;
    }
}

fn target(input: &[u8]) -> arbitrary::Result<()> {
    let (chosen, file) = split(input);
    let mut u = Unstructured::new(chosen);
    let kind = *u.choose(&[FormatKind::Csv, FormatKind::Tsv, FormatKind::Ndjson])?;
    let (piece, block, parts): (u8, u8, u8) = u.arbitrary()?;
    let format = FileFormat {
        skip_header: 0,
        parse_header: false,
        skip_footer: 0,
        header_pattern: String::new(),
        footer_pattern: String::new(),
        ..knobs::format(&mut u, kind)?
    };
    let limits = TextLimits { block_bytes: usize::from(block) + 1, max_record_bytes: 1 << 20 };
    let piece = usize::from(piece) + 1;
    let Ok(blocks) = cut(BlockSplitter::new(&format, limits), file, piece) else { return Ok(()) };
    check_blocks(&format, &blocks);
    let bytes: Vec<u8> = blocks.into_iter().flat_map(|block| block.bytes).collect();
    let end = file.strip_prefix(&bytes[..]).expect("the blocks are the file");
    // Empty lines at the end of a TSV file may not count as records.
    let is_blank = |byte: &u8| *byte == b'\r' || format.record_delimiter.as_bytes().contains(byte);
    assert!(end.is_empty() || kind == FormatKind::Tsv && end.iter().all(is_blank));
    if has_quoted_line_breaks(&format) {
        return Ok(());
    }
    let size = file.len() as u64;
    let step = (size / (u64::from(parts % 8) + 1)).max(1);
    let mut together = Vec::new();
    let mut start = 0;
    while start < size {
        let end = (start + step).min(size);
        let cutter = BlockSplitter::for_part(&format, limits, &FileHead::default(), start..end, 0);
        let blocks = cut(cutter, file, piece).expect("what the whole file did");
        check_blocks(&format, &blocks);
        together.extend(blocks.into_iter().flat_map(|block| block.bytes));
        start = end;
    }
    assert_eq!(together, bytes);
    Ok(())
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let _ = target(input);
}
