//! Locates the paths of `$1` while a run of records is validated.

use std::ops::Range;

use crate::json::paths::{Location, PathScanner};
use crate::json::scan::skip_space;
use crate::json::unescape::replace_lone_surrogates;
use crate::spec::DecodeSpec;

#[derive(Debug)]
pub(super) struct RowPaths {
    scanner: PathScanner,
    /// Those of each record in turn, starting with its own.
    locations: Vec<Location>,
}

impl RowPaths {
    pub(super) fn of(spec: &DecodeSpec) -> Option<Self> {
        Some(Self {
            scanner: PathScanner::new(spec.row_paths.as_ref()?, spec.max_nesting),
            locations: Vec::new(),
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
            && (text.is_ascii() || encoding_rs::Encoding::utf8_valid_up_to(text) == text.len())
            && replace_lone_surrogates(text).is_none();
        if !is_valid {
            self.locations[first] = Location::default();
        }
        is_valid
    }

    #[inline]
    pub(super) fn of_row(&self, row: usize) -> Option<&[Location]> {
        let locations = &self.locations[row * self.scanner.width()..];
        locations[0].range().map(|_| locations)
    }
}
