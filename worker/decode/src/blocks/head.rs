//! Consumes the lines above a file's records: skipped lines and the header.
//!
//! Takes a growing buffer that starts with the unconsumed part of these lines. Returns the number of bytes consumed, and keeps
//! the header. This happens before the first block is emitted, so every block of the file can carry the header.

use std::sync::Arc;

use stevedore_types::Result;
use stevedore_types::file_format::FileFormat;

use crate::csv::dialect::{Dialect, Ending};
use crate::csv::header::Header;

/// The state of skipped lines and the header for one file.
#[derive(Debug)]
pub(super) struct Head {
    skip: u64,
    wants_header: bool,
    pub(super) header: Option<Arc<Header>>,
    /// An incomplete record is scanned again when the text reaches this length.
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

    /// The state for text that starts after the skipped lines and the header.
    pub(super) fn passed(header: Option<Arc<Header>>) -> Self {
        Self { skip: 0, wants_header: false, header, again_at: 0 }
    }

    /// Whether all skipped lines and the header have been consumed.
    pub(super) fn is_passed(&self) -> bool {
        self.skip == 0 && !self.wants_header
    }

    /// Consumes the complete lines at the start of `text` and returns their size in bytes. `line` is the physical line of the
    /// first byte, and is advanced to that of the first remaining byte.
    ///
    /// # Errors
    /// Bad data if the header cannot be parsed.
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
                // Users count the lines that an editor shows, including empty ones.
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
