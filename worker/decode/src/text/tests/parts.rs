//! A file read in parts equals the file read from start to end, whatever its quoting.

use std::ops::Range;

use super::*;
use crate::blocks::{FileHead, ParsedHead, guess_record_start, has_quoted_line_breaks};

const LIMITS: TextLimits = TextLimits { block_bytes: 24, max_record_bytes: 1 << 20 };

/// Returns the blocks of a part, and the offset at which it ended.
fn read_part(
    format: &FileFormat,
    input: &Bytes,
    head: &FileHead,
    range: Range<u64>,
    lines_before: u64,
    piece: usize,
) -> (Vec<TextBlock>, u64) {
    let mut splitter = BlockSplitter::for_part(format, LIMITS, head, range, lines_before);
    let mut blocks = Vec::new();
    let mut each = |block| {
        blocks.push(block);
        Ok(())
    };
    for at in (splitter.read_from() as usize..input.len()).step_by(piece) {
        splitter.push_shared(&input.slice(at..input.len().min(at + piece)), &mut each).unwrap();
    }
    splitter.finish(&mut each).unwrap();
    (blocks, splitter.read_from())
}

/// Reads each part from a guessed start, and again from the end of the previous part if the two differ.
fn decode_in_parts(
    spec: &DecodeSpec,
    input: &str,
    cuts: &[u64],
    piece: usize,
    window: usize,
) -> Option<Decoded> {
    let (format, input) = (&spec.format, Bytes::from(input.to_owned()));
    let ParsedHead::Complete(head) = FileHead::parse(&DecodeSpec::new(format.clone(), Vec::new()), &input)
    else {
        return None;
    };
    let size = input.len() as u64;
    let mut bounds: Vec<u64> = cuts.iter().map(|cut| cut % (size + 1)).chain([0, size]).collect();
    bounds.sort_unstable();
    bounds.dedup();
    let (mut blocks, mut next_start) = (Vec::<TextBlock>::new(), 0);
    for part in bounds.windows(2) {
        let lines = blocks.last().map_or(0, |block| block.last_line);
        let read = |start| read_part(format, &input, &head, start..part[1], lines, piece);
        let mut start = part[0];
        if start > 0 && has_quoted_line_breaks(format) {
            let from = (start as usize).saturating_sub(window);
            let guess = guess_record_start(format, &input[from..], start as usize - from);
            start = guess.map_or(start, |guess| (from + guess) as u64);
            if start != next_start {
                // Reading from a wrong start must be harmless.
                read(start);
                start = next_start;
            }
        }
        let (more, end) = read(start);
        blocks.extend(more);
        next_start = end;
    }
    collect(&*text_decoder(Arc::new(spec.clone())).unwrap(), blocks, usize::MAX).ok()
}

/// Text in which quotes, delimiters and line breaks follow each other in any order.
fn tangled_text() -> impl Strategy<Value = String> {
    let pieces = [
        "1",
        "x",
        "a",
        "b",
        ",",
        ",",
        "\t",
        "\n",
        "\n",
        "\r\n",
        "\r\n",
        "\"",
        "\"\"",
        "\\",
        " ",
        "#",
        "é",
        "\"\n\"",
        "\",\"",
        "\"\n1,2\n3,4\n\"",
        ",\"\r\n",
        "\"q\",1\n",
        "a text of sixty-four bytes or more, which takes the vectorized path",
    ];
    proptest::collection::vec(proptest::sample::select(pieces.to_vec()), 0..150)
        .prop_map(|pieces| pieces.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, ..ProptestConfig::default() })]

    #[test]
    fn rows_numbers_lines_and_errors_equal_a_sequential_read(
        text in tangled_text(), cuts in proptest::collection::vec(any::<u64>(), 0..8),
        piece in 1usize..200, window in 1usize..100, skip_header in 0u64..3,
        [is_tsv, bom, header, escape, trim, wide, crlf, comments]: [bool; 8],
    ) {
        let mut spec = if is_tsv { tsv(&["a VARCHAR", "b VARCHAR"]) } else { csv(&["a VARCHAR", "b VARCHAR"]) };
        let format = &mut spec.format;
        (format.skip_header, format.parse_header, format.trim_space) = (skip_header, header, trim);
        if escape && !is_tsv { format.escape = Some('\\'); }
        if wide && !is_tsv { format.field_delimiter = ",,".into(); }
        if crlf { format.record_delimiter = "\r\n".into(); }
        if comments { format.comment_prefix = "#".into(); }
        let mut head = if bom { "\u{feff}".to_owned() } else { String::new() };
        if header {
            head += &format!("{}b{}a\r\n", "title\r\n".repeat(skip_header as usize), format.field_delimiter);
            spec.columns.iter_mut().for_each(|column| column.source = ColumnSource::Name(column.name.clone()));
        }
        let text = head + &text;
        let whole = decode_with(&spec, text.as_bytes(), 1 << 20, 1 << 20).unwrap();
        match decode_in_parts(&spec, &text, &cuts, piece, window) {
            Some(parts) => prop_assert_eq!(parts, Decoded { input_bytes: 0, ..whole }),
            // The skipped lines do not end.
            None => prop_assert!(whole.rows.is_empty() && whole.errors.is_empty()),
        }
    }
}
