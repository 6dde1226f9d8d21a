//! What a reader must know to start in the middle of a text file: the file's header, and where a record begins.
//!
//! In NDJSON and TSV, the bytes next to a line break show whether it ends a record. In CSV, only everything before it does,
//! because the line break may be inside quotes. A part's first record is therefore guessed (speculative parsing, after Ge et
//! al., SIGMOD 2019). The caller must check the guess against the end of the previous part.

use std::sync::Arc;

use stevedore_types::file_format::FileFormat;
use stevedore_types::splitting::is_plain_utf8;

use super::head::Head;
use crate::charset::{BOM, refuse_unmarked_utf_16, utf_16};
use crate::csv::dialect::{CarriageReturn, Dialect, Ending};
use crate::csv::header::Header;
use crate::decompress::is_plain;
use crate::spec::DecodeSpec;

/// What precedes the first record of a file: a byte order mark, skipped lines and the header.
#[derive(Debug, Clone, Default)]
pub struct FileHead {
    /// The offset of the first record.
    pub(super) records_at: u64,
    /// The number of line breaks before it.
    pub(super) lines: u64,
    pub(super) header: Option<Arc<Header>>,
}

/// The result of [`FileHead::parse`].
#[derive(Debug)]
pub enum ParsedHead {
    Complete(FileHead),
    /// The head continues after the bytes.
    Incomplete,
    /// The file must be read as a whole: it needs transcoding, or a read fails before the first record.
    Indivisible,
}

impl FileHead {
    /// Parses the head from the first bytes of a file.
    pub fn parse(spec: &DecodeSpec, bytes: &[u8]) -> ParsedHead {
        let format = &spec.format;
        if !is_plain_utf8(format)
            || utf_16(bytes).is_some()
            || refuse_unmarked_utf_16(bytes).is_err()
            || !is_plain(bytes)
        {
            return ParsedHead::Indivisible;
        }
        let mark = if bytes.starts_with(BOM) { BOM.len() } else { 0 };
        let (mut head, mut line) = (Head::new(format), 1);
        head.judge_for(spec);
        match head.take(&Dialect::of(format), &bytes[mark..], false, &mut line) {
            Err(_) => ParsedHead::Indivisible,
            Ok(_) if !head.is_passed() => ParsedHead::Incomplete,
            Ok(taken) if std::str::from_utf8(&bytes[..mark + taken]).is_err() => ParsedHead::Indivisible,
            Ok(taken) => ParsedHead::Complete(Self {
                records_at: (mark + taken) as u64,
                lines: line - 1,
                header: head.header,
            }),
        }
    }
}

/// Whether a line break can be inside a quoted field, so that a part must start exactly at a record.
pub fn has_quoted_line_breaks(format: &FileFormat) -> bool {
    Dialect::of(format).quote.is_some()
}

/// Guesses the offset of the first record that starts at or after `position`. `text` may begin anywhere in a file. Returns
/// `None` if no record seems to start in the rest of it.
///
/// The text is parsed from its first line break, once for each state that a parser can be in there. Wrong states usually fall
/// into step at the next quote, and then all agree. Otherwise the one that finds the fewest malformed records wins.
pub fn guess_record_start(format: &FileFormat, text: &[u8], position: usize) -> Option<usize> {
    let dialect = Dialect::of(format);
    let line = dialect.find_line_end(text)?.end;
    // Each prefix puts the parser into one of the states: between records, in quotes, or in an unquoted field.
    let mut prefixes = vec![Vec::new()];
    prefixes.extend(dialect.quote.map(|quote| [dialect.delimiter.as_slice(), &[quote]].concat()));
    if dialect.carriage_return == CarriageReturn::Required {
        prefixes.push(vec![dialect.record_end]);
    } else if dialect.backslash {
        prefixes.push(vec![dialect.escape_byte(), dialect.record_end]);
    }
    let parse = |prefix: Vec<u8>| {
        let text = [prefix.as_slice(), &text[line..]].concat();
        let wanted = position.saturating_sub(line) + prefix.len();
        let (mut at, mut malformed) = (0, 0);
        while at < wanted {
            let record = dialect.walk(&text, at, |_| ());
            if record.ending != Ending::Delimiter {
                return None;
            }
            malformed += usize::from(record.malformed_field.is_some());
            at = record.next;
        }
        Some((malformed, line + at - prefix.len()))
    };
    prefixes.into_iter().filter_map(parse).min_by_key(|(malformed, _)| *malformed).map(|(_, start)| start)
}

#[cfg(test)]
mod tests {
    use stevedore_types::file_format::FormatKind;

    use super::*;

    #[test]
    fn the_guess_is_right_at_every_position_of_ordinary_csv() {
        let format = FileFormat::defaults(FormatKind::Csv);
        let records = [
            "1,plain,2\n",
            "3,\"two\nlines\",4\r\n",
            "5,\"a \"\"quote\"\"\n6,7,8\n\",9\n",
            "\"\",\"\",\"\"\n",
        ];
        let (mut text, mut starts) = (String::new(), Vec::new());
        for record in records.iter().cycle().take(40) {
            starts.push(text.len());
            text.push_str(record);
        }
        for position in 200..text.len() - 100 {
            let from = position - 200;
            let guess = guess_record_start(&format, &text.as_bytes()[from..], 200).map(|at| from + at);
            assert_eq!(guess, starts.iter().copied().find(|start| *start >= position), "{position}");
        }
    }

    #[test]
    fn a_head_is_complete_once_its_last_line_has_ended() {
        let format =
            FileFormat { skip_header: 1, parse_header: true, ..FileFormat::defaults(FormatKind::Csv) };
        let text = "\u{feff}title\n\"a\nb\",c\n1,2\n".as_bytes();
        assert!(matches!(
            FileHead::parse(&DecodeSpec::new(format.clone(), Vec::new()), &text[..14]),
            ParsedHead::Incomplete
        ));
        let ParsedHead::Complete(head) = FileHead::parse(&DecodeSpec::new(format.clone(), Vec::new()), text)
        else {
            panic!()
        };
        assert_eq!((head.records_at, head.lines), (17, 3));
        assert!(matches!(
            FileHead::parse(&DecodeSpec::new(format.clone(), Vec::new()), b"\xff\xfea\0\n\0"),
            ParsedHead::Indivisible
        ));
    }
}
