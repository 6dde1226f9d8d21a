//! Splits a stream of text into blocks of whole records that can be decoded independently.
//!
//! Takes decompressed UTF-8 in pieces of any size. Returns [`TextBlock`]s of about `block_bytes`, each with the physical line
//! of its first record. The *record* number is not computed here: quoted line breaks make that expensive, and the decoder
//! counts records anyway. The caller adds up the counts in file order ([`crate::text::RowNumbering`]).
//!
//! Shared bytes are split in place ([`BlockSplitter::push_shared`]), and only a record that continues in the next piece is
//! copied. Other bytes are buffered until they fill a block. `record_ends` finds record boundaries, and `head` consumes skipped
//! lines and the header. Line breaks are counted once, when a block is emitted.
//!
//! Buffers at most one block and one record, plus what `footer` holds back. A record larger than
//! `max_record_bytes` fails the file.

mod blank_lines;
pub(crate) mod elements;
mod footer;
mod head;
mod parts;
mod record_ends;
mod row_count;
mod skipped_values;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use footer::Footer;
pub use footer::MAX_FOOTER_BYTES;
pub(crate) use footer::footer_regex;
use head::Head;
pub use parts::{FileHead, ParsedHead, guess_record_start, has_quoted_line_breaks};
use record_ends::{RecordEnds, ends_record};
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};

use crate::charset::BOM;
use crate::csv::dialect::{Dialect, Ending};
use crate::csv::header::Header;
use crate::findings::Findings;
use crate::limits::TextLimits;
use crate::spec::DecodeSpec;

/// Whole records, in file order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TextBlock {
    /// The records. The last record of a file may lack its delimiter.
    pub bytes: Bytes,
    /// The 1-based physical line of the first record within the file or part.
    pub first_line: u64,
    /// The physical line of the last byte.
    pub last_line: u64,
    /// The stored input bytes attributed to this block by [`BlockSplitter::count_input`].
    pub input_bytes: u64,
    /// For JSON, the start and end of each element in `bytes`. `None` for formats whose records end at delimiters.
    pub elements: Option<Vec<(u32, u32)>>,
    /// For CSV and TSV with PARSE_HEADER, the header, which all blocks of the file share. A file without a header has no
    /// records either. For a load by position, the verdict on the file's first lines.
    pub header: Option<Arc<Header>>,
}

impl TextBlock {
    /// An upper bound for preallocation: each record is an element or takes at least one line.
    pub(crate) fn max_records(&self) -> usize {
        let lines = self.last_line.saturating_sub(self.first_line) as usize + 1;
        self.elements.as_ref().map_or(lines, Vec::len)
    }

    /// Returns the records from `position` onward, or `None` if there are none. `line` is the physical line at `position`,
    /// `input_bytes` is the remaining input, and `elements` are the remaining JSON elements.
    pub(crate) fn rest(
        &self,
        position: usize,
        line: u64,
        input_bytes: u64,
        elements: Option<&[(u32, u32)]>,
    ) -> Option<Self> {
        if position >= self.bytes.len() || elements.is_some_and(<[_]>::is_empty) {
            return None;
        }
        let before = u32::try_from(position).unwrap_or(u32::MAX);
        Some(Self {
            bytes: self.bytes.slice(position..),
            first_line: line,
            last_line: self.last_line,
            input_bytes,
            elements: elements
                .map(|elements| elements.iter().map(|(start, end)| (start - before, end - before)).collect()),
            header: self.header.clone(),
        })
    }
}

/// Returns the physical line of the last byte of `bytes`. `line` is the line number after counting all of their line breaks.
pub(crate) fn last_line(line: u64, bytes: &[u8], line_end: u8) -> u64 {
    line - 1 + u64::from(bytes.last().is_some_and(|byte| *byte != line_end))
}

/// The number of bytes read before a part's start to check whether a line break there is escaped (TSV).
const LOOK_BACK: u64 = 4096;
/// Larger blocks bring no benefit, and offsets within a block are 32-bit.
pub(crate) const LARGEST_BLOCK: usize = 1 << 28;
/// Input is consumed in pieces of this size, so that blocks stay close to their target size.
pub(crate) const PIECE: usize = 64 << 10;
/// The size of the first piece that is searched for the end of an incomplete record.
const FIRST_PIECE: usize = 1 << 10;

/// Splits text into blocks of whole records.
#[derive(Debug)]
pub struct BlockSplitter {
    dialect: Dialect,
    limits: TextLimits,
    head: Head,
    footer: Option<Footer>,
    /// Whether the last non-empty record, if any, had several fields. Used by formats in which empty lines are records.
    after_fields: Option<bool>,
    buffer: Vec<u8>,
    /// The line of the buffer's first byte.
    line: u64,
    /// Record ends in the buffer.
    ends: RecordEnds,
    input_bytes: u64,
    part: Option<Part>,
}

/// A byte range of a file whose records are read.
#[derive(Debug)]
struct Part {
    /// The offset in the file of the buffer's first byte.
    buffer_at: u64,
    start: u64,
    end: u64,
    found_start: bool,
    found_end: bool,
}

impl BlockSplitter {
    /// Creates a splitter for a whole file or stream.
    pub fn new(format: &FileFormat, limits: TextLimits) -> Self {
        Self {
            dialect: Dialect::of(format),
            limits: TextLimits { block_bytes: limits.block_bytes.clamp(1, LARGEST_BLOCK), ..limits },
            head: Head::new(format),
            footer: Footer::of(format),
            after_fields: None,
            buffer: Vec::new(),
            line: 1,
            ends: RecordEnds::new(limits.record_bytes()),
            input_bytes: 0,
            part: None,
        }
    }

    /// Creates a splitter for the records that start in a range of a CSV, TSV or NDJSON file. Push bytes from
    /// [`BlockSplitter::read_from`] until [`BlockSplitter::is_done`]. Together, the parts of a file contain each record exactly once.
    /// If the format [has quoted line breaks](has_quoted_line_breaks), the range must start at 0 or exactly at a record. Line numbers
    /// continue after `lines_before`.
    pub fn for_part(
        format: &FileFormat,
        limits: TextLimits,
        head: &FileHead,
        range: Range<u64>,
        lines_before: u64,
    ) -> Self {
        let whole = Self::new(format, limits);
        // The first record always belongs to the first part.
        let end = range.end.max(head.records_at + 1);
        let (start, lines_before, found_start) = match range.start {
            0 => (head.records_at, head.lines, true),
            start if whole.dialect.quote.is_some() => (start, lines_before, true),
            start => (start.max(head.records_at + 1), lines_before, false),
        };
        let look_back = if whole.dialect.backslash { LOOK_BACK } else { 1 };
        let buffer_at = if found_start { start } else { start.saturating_sub(look_back) };
        let part = Part { buffer_at, start, end, found_start, found_end: start >= end || range.is_empty() };
        Self { head: Head::passed(head.header.clone()), line: 1 + lines_before, part: Some(part), ..whole }
    }

    /// For a part that ends before the file's footer can begin.
    #[must_use]
    pub fn without_footer(self) -> Self {
        Self { footer: None, ..self }
    }

    /// For a file's last part, whose footer may state the row count of the whole file.
    #[must_use]
    pub fn reporting_footer(mut self, head: &FileHead, findings: Option<Arc<Findings>>) -> Self {
        if let Some(footer) = &mut self.footer {
            (footer.first_line, footer.findings) = (Some(head.lines + 1), findings);
        }
        self
    }

    /// The offset in the file of the first byte to push. After [`BlockSplitter::finish`], the offset at which the part ended.
    pub fn read_from(&self) -> u64 {
        self.part.as_ref().map_or(0, |part| part.buffer_at)
    }

    /// Whether the part is complete. Further bytes are ignored.
    pub fn is_done(&self) -> bool {
        self.part.as_ref().is_some_and(|part| part.found_end)
    }

    /// Adds stored input bytes, which are attributed to the next block.
    pub fn count_input(&mut self, bytes: u64) {
        self.input_bytes += bytes;
    }

    /// Consumes bytes and emits the completed blocks.
    ///
    /// # Errors
    /// A record exceeds the limit, or `each` fails.
    pub fn push(&mut self, data: &[u8], each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        for piece in data.chunks(PIECE) {
            if self.is_done() {
                return Ok(());
            }
            if self.buffer.capacity() == 0 {
                self.buffer.reserve(self.limits.block_bytes + PIECE);
            }
            if self.gather(piece)? && self.buffer.len() >= self.limits.block_bytes {
                self.ends.scan(&self.dialect, &self.buffer);
                if self.ends.last_end > 0 {
                    self.cut(each)?;
                }
            }
            self.check_record(&self.buffer)?;
        }
        Ok(())
    }

    /// Like [`BlockSplitter::push`], but blocks are zero-copy slices of `data` where possible.
    ///
    /// # Errors
    /// Same as [`BlockSplitter::push`].
    pub fn push_shared(&mut self, data: &Bytes, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        let (mut at, mut step) = (0, FIRST_PIECE);
        while at < data.len() && !self.is_done() {
            let sharable = self.sharable(data.len() - at);
            if sharable > 0 && self.buffer.is_empty() {
                self.cut_shared(data.slice(at..at + sharable), each)?;
                at += sharable;
                continue;
            }
            // The buffered record continues. Search for its end in pieces of growing size.
            let piece = &data[at..data.len().min(at + step)];
            at += piece.len();
            step = (2 * step).min(PIECE);
            if self.gather(piece)? && (sharable > 0 || self.buffer.len() >= self.limits.block_bytes) {
                self.ends.scan(&self.dialect, &self.buffer);
                if self.ends.last_end > 0 {
                    let after = self.buffer.len() - self.ends.last_end;
                    self.cut(each)?;
                    if sharable > 0 && after <= at && !self.is_done() {
                        // Everything after the record is in `data`.
                        at -= after;
                        self.buffer.clear();
                        self.ends.restart();
                    }
                }
            }
            self.check_record(&self.buffer)?;
        }
        Ok(())
    }

    /// Ends the stream with its last bytes. If they are the whole stream and fit in a block, they become a single block.
    ///
    /// # Errors
    /// Same as [`BlockSplitter::push`].
    pub fn finish_with(&mut self, data: &Bytes, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        if !self.buffer.is_empty() || self.part.is_some() || data.len() > self.limits.block_bytes {
            self.push_shared(data, each)?;
            return self.finish(each);
        }
        let skipped = self.head.take(&self.dialect, data, true, &mut self.line)?;
        let end = self.end_of_records(&data[skipped..]) + skipped;
        if skipped < end || self.input_bytes > 0 {
            self.emit(data.slice(skipped..end), each)?;
        }
        self.footer.as_mut().map_or(Ok(()), |footer| footer.finish(&self.dialect, each))
    }

    /// Ends the stream and emits the rest.
    ///
    /// # Errors
    /// Same as [`BlockSplitter::push`].
    pub fn finish(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        self.find_part(true)?;
        self.skip_held(true)?;
        if !self.is_done() {
            let end = self.end_of_records(&self.buffer);
            self.buffer.truncate(end);
            self.ends.restart();
        }
        if !self.buffer.is_empty() || self.input_bytes > 0 {
            self.ends.last_end = self.buffer.len();
            self.cut(each)?;
        }
        self.footer.as_mut().map_or(Ok(()), |footer| footer.finish(&self.dialect, each))
    }

    /// Emits the complete records in the buffer. Called when the stream is damaged and nothing more will arrive.
    ///
    /// # Errors
    /// Errors from `each`.
    pub fn rescue(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        if self.head.is_passed() && self.part.is_none() {
            self.ends.scan_all(&self.dialect, &self.buffer);
            if self.ends.last_end > 0 {
                self.cut(each)?;
            }
        }
        self.footer.as_mut().map_or(Ok(()), |footer| footer.release(each))
    }

    /// Sets the load that judges the first lines, and where a skipped footer is reported.
    pub(crate) fn read_for(&mut self, spec: &DecodeSpec) {
        self.head.judge_for(spec);
        if let Some(footer) = &mut self.footer {
            footer.findings.clone_from(&spec.findings);
        }
    }

    /// Buffers more bytes. Returns whether the buffer has reached the records to read.
    fn gather(&mut self, piece: &[u8]) -> Result<bool> {
        self.buffer.extend_from_slice(piece);
        self.find_part(false)?;
        if self.part.as_ref().is_some_and(|part| !part.found_start) {
            return Ok(false);
        }
        self.skip_held(false)?;
        Ok(self.head.is_passed())
    }

    /// Returns how many of the next bytes can be split in place: those that are inside the part and not skipped.
    fn sharable(&self, bytes: usize) -> usize {
        match &self.part {
            _ if !self.head.is_passed() => 0,
            None => bytes,
            Some(part) if !part.found_start => 0,
            Some(part) => {
                let before_end = part.end.saturating_sub(part.buffer_at + self.buffer.len() as u64 + 1);
                usize::try_from(before_end).unwrap_or(usize::MAX).min(bytes)
            }
        }
    }

    /// Splits text that starts at a record boundary, and buffers the incomplete last record.
    fn cut_shared(&mut self, mut text: Bytes, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        while !text.is_empty() {
            // Use blocks of similar size, so that the last one is not a small remainder.
            let most = self.limits.block_bytes;
            let blocks = ((text.len() + most / 2) / most).max(1);
            let mut window = text.len().div_ceil(blocks);
            loop {
                if window == text.len() {
                    self.ends.scan_all(&self.dialect, &text);
                } else {
                    self.ends.scan(&self.dialect, &text[..window]);
                }
                if self.ends.last_end > 0 || window == text.len() {
                    break;
                }
                self.check_record(&text[..window])?;
                window = (2 * window).min(text.len());
            }
            let end = self.ends.last_end;
            self.ends.restart();
            if end == 0 {
                break;
            }
            self.emit(text.split_to(end), each)?;
        }
        self.buffer.extend_from_slice(&text);
        self.check_record(&text)
    }

    /// Emits the buffer up to the last record end.
    fn cut(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        let rest = &self.buffer[self.ends.last_end..];
        let is_full = self.buffer.len() >= self.limits.block_bytes;
        let mut next = Vec::with_capacity(if is_full { self.limits.block_bytes + PIECE } else { rest.len() });
        next.extend_from_slice(rest);
        let mut bytes = std::mem::replace(&mut self.buffer, next);
        bytes.truncate(self.ends.last_end);
        self.ends.cut();
        self.emit(Bytes::from(bytes), each)
    }

    /// Returns the end of the records in a file's final text. Trailing empty lines after multi-field records are not records.
    fn end_of_records(&self, text: &[u8]) -> usize {
        // Editors and Git end a file with a line feed, also if its records end with carriage returns.
        let text = text.strip_suffix(b"\n").filter(|_| self.dialect.line_end() == b"\r").unwrap_or(text);
        if !self.dialect.has_blank_records {
            return text.len();
        }
        let end = blank_lines::before(&self.dialect, text, text.len());
        let header = self.head.header.as_ref().is_some_and(|header| header.fields().len() > 1);
        let after_fields = blank_lines::follow_fields(&self.dialect, &text[..end]);
        if after_fields.or(self.after_fields).unwrap_or(header) { end } else { text.len() }
    }

    /// Emits the next bytes as a block.
    fn emit(&mut self, bytes: Bytes, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        if self.dialect.has_blank_records
            && let Some(after_fields) = blank_lines::follow_fields(&self.dialect, &bytes)
        {
            self.after_fields = Some(after_fields);
        }
        let first_line = self.line;
        self.line += self.dialect.count_lines(&bytes);
        let last_line = last_line(self.line, &bytes, self.dialect.record_end);
        if let Some(part) = &mut self.part {
            part.buffer_at += bytes.len() as u64;
        }
        let input_bytes = std::mem::take(&mut self.input_bytes);
        let block = TextBlock {
            bytes,
            first_line,
            last_line,
            input_bytes,
            elements: None,
            header: self.head.header.clone(),
        };
        match &mut self.footer {
            Some(footer) => footer.push(block, each),
            None => each(block),
        }
    }

    /// Checks the size of the incomplete last record of `text`. `text` starts on the current line.
    fn check_record(&self, text: &[u8]) -> Result<()> {
        let unfinished = self.ends.last_end;
        let limit = self.limits.record_bytes();
        let is_before_part = self.part.as_ref().is_some_and(|part| !part.found_start);
        if is_before_part || text.len() - unfinished <= limit.max(self.limits.block_bytes + PIECE) {
            return Ok(());
        }
        let line = self.line + self.dialect.count_lines(&text[..unfinished]);
        let mut error = Error::exhausted(format!(
            "the record that starts on line {line} is larger than {limit} bytes (limit max_record_bytes)"
        ));
        error = match self.dialect.walk(text, unfinished, |_| ()).ending {
            Ending::Quoted(open) => {
                let line = line + self.dialect.count_lines(&text[unfinished..open]);
                error.hint(format!(
                    "the quoted field that starts on line {line} may be missing its closing quote"
                ))
            }
            _ => error.hint("check RECORD_DELIMITER, or raise max_record_bytes"),
        };
        Err(error)
    }

    /// Removes skipped lines and the header from the buffer.
    fn skip_held(&mut self, at_end: bool) -> Result<()> {
        if self.head.is_passed() {
            return Ok(());
        }
        let skipped = self.head.take(&self.dialect, &self.buffer, at_end, &mut self.line)?;
        self.buffer.drain(..skipped);
        if let Some(part) = &mut self.part {
            part.buffer_at += skipped as u64;
        }
        Ok(())
    }

    /// Finds the bounds of the part in the buffer, and drops the bytes outside them.
    fn find_part(&mut self, at_end: bool) -> Result<()> {
        let Some(part) = &self.part else { return Ok(()) };
        if !part.found_start && part.start == 0 {
            if self.buffer.len() < BOM.len() && !at_end {
                return Ok(());
            }
            let bom = if self.buffer.starts_with(BOM) { BOM.len() } else { 0 };
            self.buffer.drain(..bom);
            if let Some(part) = &mut self.part {
                // The BOM belongs to the first record, so no later part may see a record start right after it.
                part.end = part.end.max(bom as u64 + 1);
                part.buffer_at = bom as u64;
                part.found_start = true;
            }
        } else if !part.found_start {
            match self.boundary(part.start)? {
                Some(at) => {
                    self.buffer.drain(..at);
                    if let Some(part) = &mut self.part {
                        part.buffer_at += at as u64;
                        part.found_start = true;
                        part.found_end = part.buffer_at >= part.end;
                        if part.found_end {
                            self.buffer.clear();
                        }
                    }
                }
                None => {
                    if at_end {
                        self.buffer.clear();
                    } else {
                        self.forget_head()?;
                    }
                    return Ok(());
                }
            }
        }
        let Some(part) = &self.part else { return Ok(()) };
        if part.found_end || part.buffer_at + (self.buffer.len() as u64) < part.end {
            return Ok(());
        }
        let end = match self.dialect.quote {
            Some(_) => self.quoted_boundary(part.end.saturating_sub(part.buffer_at) as usize, at_end),
            None => self.boundary(part.end)?,
        };
        if let (Some(at), Some(part)) = (end, &mut self.part) {
            self.buffer.truncate(at);
            self.ends.restart();
            part.found_end = true;
        }
        Ok(())
    }

    /// For formats with quotes, returns the offset of the first record that starts at or after `offset` in the buffer.
    fn quoted_boundary(&mut self, offset: usize, at_end: bool) -> Option<usize> {
        // The scan is incremental, so a long record is walked only once it is complete.
        self.ends.scan(&self.dialect, &self.buffer);
        if self.ends.last_end < offset && !at_end {
            return None;
        }
        let mut at = 0;
        while at < offset {
            let record = self.dialect.walk(&self.buffer, at, |_| ());
            if record.ending != Ending::Delimiter {
                return None;
            }
            at = record.next;
        }
        Some(at)
    }

    /// Discards the bytes before the part's first record, except those that may escape the next line break.
    fn forget_head(&mut self) -> Result<()> {
        let kept = [self.dialect.escape_byte(), b'\r', b'\n'];
        let run = self.buffer.iter().rev().take_while(|byte| kept.contains(byte)).count();
        let keep = (run + 1).min(self.buffer.len());
        let Some(part) = &mut self.part else { return Ok(()) };
        let end = part.buffer_at + self.buffer.len() as u64;
        if end < part.start || self.buffer.len() < 2 * PIECE {
            return Ok(());
        }
        let drop = self.buffer.len() - keep;
        self.buffer.drain(..drop);
        part.buffer_at += drop as u64;
        Ok(())
    }

    /// Returns the buffer offset of the first record that starts at or after file offset `position`.
    fn boundary(&self, position: u64) -> Result<Option<usize>> {
        let Some(part) = &self.part else { return Ok(None) };
        let with_blank_lines = |end: usize| match self.dialect.has_blank_records {
            true => blank_lines::after(&self.dialect, &self.buffer, end),
            false => Some(end),
        };
        if position <= part.buffer_at && part.found_start {
            return Ok(with_blank_lines(0));
        }
        // A record starts at `position` if the previous byte ends a record.
        let mut from = usize::try_from((position - 1).saturating_sub(part.buffer_at)).unwrap_or(usize::MAX);
        while let Some(rest) = self.buffer.get(from..)
            && let Some(at) = memchr::memchr(self.dialect.record_end, rest)
        {
            let at = from + at;
            let backslashes = self.buffer[..at]
                .iter()
                .rev()
                .take_while(|byte| **byte == self.dialect.escape_byte())
                .count();
            if self.dialect.backslash && backslashes == at && part.buffer_at > 0 && !part.found_start {
                return Err(Error::bad_data(format!(
                    "the file cannot be read in parts: a run of {backslashes} backslashes ends at byte {}",
                    part.buffer_at + at as u64
                )));
            }
            if ends_record(&self.dialect, &self.buffer, at) {
                return Ok(with_blank_lines(at + 1));
            }
            from = at + 1;
        }
        Ok(None)
    }
}
