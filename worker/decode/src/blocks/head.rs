//! What stands above the records of a file: lines to skip, and the header.
//!
//! Comes in: text that begins with what is left of it, and grows at its end. Goes out: how much of the text it is, and
//! the header. It is taken before the first block leaves, so that each block of the file can have the header with it.

use std::sync::Arc;

use stevedore_types::Result;
use stevedore_types::file_format::FileFormat;

use crate::csv::dialect::{Dialect, Ending};
use crate::csv::header::Header;

/// The top of one file.
#[derive(Debug)]
pub(super) struct Head {
    skip: u64,
    wants_header: bool,
    /// The record that named the columns.
    pub(super) header: Option<Arc<Header>>,
    /// A record that has no end yet is looked at again when there is so much text.
    again_at: usize,
}

impl Head {
    pub(super) fn new(format: &FileFormat) -> Self {
        let is_delimited = format.kind.is_delimited();
        Self {
            skip: if is_delimited { format.skip_header } else { 0 },
            wants_header: is_delimited && format.parse_header,
            header: None,
            again_at: 0,
        }
    }

    /// For a text that begins in the middle of a file.
    pub(super) fn skip_nothing(&mut self) {
        self.skip = 0;
    }

    /// Whether records follow.
    pub(super) fn is_passed(&self) -> bool {
        self.skip == 0 && !self.wants_header
    }

    /// Takes what is whole at the beginning of `text`; answers how many bytes. `line` is the physical line of the
    /// first byte, and then of the first one that is left.
    ///
    /// # Errors
    /// Bad data for a header that cannot be taken apart.
    pub(super) fn take(
        &mut self,
        dialect: &Dialect,
        text: &[u8],
        at_end: bool,
        line: &mut u64,
    ) -> Result<usize> {
        if text.len() < self.again_at && !at_end {
            return Ok(0);
        }
        let mut at = 0;
        while !self.is_passed() && at < text.len() {
            let (mut fields, mut last) = (0, at);
            let record = dialect.walk(text, at, |end| {
                fields += 1;
                last = end;
            });
            if record.ending != Ending::Delimiter && !at_end {
                break;
            }
            let next_line = *line + record.lines();
            let is_blank = fields == 1 && text[at..last].trim_ascii().is_empty();
            if self.skip > 0 {
                // People count the lines that an editor shows, those that hold nothing too.
                self.skip -= 1;
            } else if fields > 0 && !is_blank {
                let header = Header::parse(dialect, &text[at..record.next], *line, next_line)?;
                self.header = Some(Arc::new(header));
                self.wants_header = false;
            }
            *line = next_line;
            at = record.next;
        }
        self.again_at = 2 * (text.len() - at);
        Ok(at)
    }
}
