//! Locates the paths of `$1` while a run of records is validated.

use std::ops::Range;

use crate::json::paths::{Location, PathScanner};
use crate::json::scan::skip_space;
use crate::json::unescape::replace_lone_surrogates;
use crate::spec::DecodeSpec;

/// Text is checked this far ahead, because starting a search costs more than searching a short record.
const LOOKAHEAD_BYTES: usize = 8 << 10;

#[derive(Debug)]
pub(super) struct RowPaths {
    scanner: PathScanner,
    /// Those of each record in turn, starting with its own.
    locations: Vec<Location>,
    /// The block is UTF-8 from the last valid record to here.
    utf8_end: usize,
    /// It has no backslash from that record to here.
    unescaped_end: usize,
}

impl RowPaths {
    pub(super) fn of(spec: &DecodeSpec) -> Option<Self> {
        Some(Self {
            scanner: PathScanner::new(spec.row_paths.as_ref()?, spec.max_nesting),
            locations: Vec::new(),
            utf8_end: 0,
            unescaped_end: 0,
        })
    }

    pub(super) fn clear(&mut self) {
        self.locations.clear();
        self.scanner.elements.clear();
    }

    pub(super) fn elements(&self) -> &[Location] {
        &self.scanner.elements
    }

    /// Adds a record. Returns whether it is certainly valid as a whole row, including the parts that no path reads.
    #[inline(never)]
    pub(super) fn add(&mut self, block: &[u8], record: Range<usize>) -> bool {
        let (text, first) = (&block[record.clone()], self.locations.len());
        self.locations.resize(first + self.scanner.width(), Location::default());
        let end = self.scanner.scan(block, record.clone(), &mut self.locations[first..]);
        let is_valid = end.is_some_and(|end| skip_space(&block[..record.end], end) == record.end)
            && text.starts_with(b"{")
            && self.is_unicode(block, record);
        if !is_valid {
            self.locations[first] = Location::default();
        }
        is_valid
    }

    /// Whether a record is UTF-8 and has no unpaired surrogate. Records must come in order.
    #[inline(always)]
    fn is_unicode(&mut self, block: &[u8], record: Range<usize>) -> bool {
        let ahead = &block[record.start..block.len().min(record.end + LOOKAHEAD_BYTES)];
        if self.utf8_end < record.end {
            self.utf8_end = record.start + encoding_rs::Encoding::utf8_valid_up_to(ahead);
        }
        if self.unescaped_end < record.end {
            self.unescaped_end = record.start + memchr::memchr(b'\\', ahead).unwrap_or(ahead.len());
        }
        record.end <= self.utf8_end
            && (record.end <= self.unescaped_end
                || replace_lone_surrogates(&block[self.unescaped_end..record.end]).is_none())
    }

    #[inline]
    pub(super) fn of_row(&self, row: usize) -> Option<&[Location]> {
        let locations = &self.locations[row * self.scanner.width()..];
        locations[0].range().map(|_| locations)
    }
}
