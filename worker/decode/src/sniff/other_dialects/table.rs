//! Whether the records that another dialect gives are a table, and not a list or prose.

use stevedore_types::file_format::FileFormat;

use super::SEPARATORS;
use crate::sniff::cells::Class;
use crate::sniff::records::Record;
use crate::sniff::separators::splits_times;
use crate::sniff::spaces;
use crate::sniff::table_top::{FirstRecord, first_record, text as cell_text};
use crate::sniff::title::is_typed;

/// These join the parts of dates, paths, addresses and codes.
const JOINERS: &str = r".-_/\+:@";

/// The records of a text in another format, if nearly all have the same number of fields.
pub(super) struct Table<'a> {
    pub(super) format: FileFormat,
    pub(super) titles: usize,
    pub(super) records: Vec<Record<'a>>,
}

impl Table<'_> {
    pub(super) fn width(&self) -> usize {
        self.records[0].width()
    }

    pub(super) fn has_header(&self) -> bool {
        first_record(&self.records[0], &self.records[1..]) == FirstRecord::NamesAboveValues
    }

    fn has_column_of_values(&self) -> bool {
        (0..self.width()).any(|column| is_typed(&self.records, column))
    }

    /// Whether the delimiter may also join the parts of one value.
    pub(super) fn is_joined(&self) -> bool {
        let is_word = |text: &str| text.contains(|c: char| c.is_alphabetic() && !c.is_ascii_hexdigit());
        let has_words = || self.records.iter().any(|record| is_word(record.text));
        match self.format.field_delimiter.as_str() {
            "@" => self.width() == 2,
            "::" => self.width() == 2 || !self.has_column_of_values(),
            ":" => self.width() == 2 || !has_words() || splits_times(&self.records),
            other => JOINERS.contains(other) && other.len() == 1,
        }
    }

    /// Whether the delimiter separates fields, and is neither punctuation nor a part of the values in a list.
    pub(super) fn has_fields(&self, text: &str) -> bool {
        let delimiter = self.format.field_delimiter.as_str();
        let is_address = |record: &Record<'_>| {
            let is_scheme = |scheme: &str| scheme.chars().all(|c| c.is_ascii_alphanumeric());
            record.text.split_once("://").is_some_and(|(scheme, _)| is_scheme(scheme))
        };
        if delimiter.starts_with(|c: char| SEPARATORS.contains(c) || c.is_control()) {
            let is_punctuation = matches!(delimiter, "," | ";") && spaces::follow_every(delimiter, text);
            return !is_punctuation && self.records.len() >= self.titles;
        }
        if self.records.iter().any(|record| record.cells.iter().any(|cell| cell.is_quoted())) {
            return true;
        }
        if self.is_joined() {
            return self.titles == 0 && self.has_header();
        }
        let is_in_addresses = "?&=#%".contains(delimiter) && self.records.iter().all(is_address);
        let is_list = is_in_addresses || spaces::follow_every(delimiter, text);
        // Below the name of a list, the symbol may belong to a unit: `12°C`.
        let varies = |column: usize| {
            self.records.iter().any(|row| cell_text(row, column) != cell_text(&self.records[0], column))
        };
        self.has_header() || !is_list && (self.titles == 0 || self.width() > 2 || varies(0) && varies(1))
    }

    /// Whether the quote encloses every text of several columns.
    pub(super) fn has_enclosed_columns(&self) -> bool {
        // In `a~|~b~|~c`, the bars seem to enclose `~b~`.
        let is_text = |text: &str| {
            text.contains(char::is_alphanumeric) && !text.starts_with(&self.format.field_delimiter)
        };
        let is_enclosed = |column: &usize| {
            let cells = || self.records.iter().filter_map(|record| record.cells.get(*column));
            cells().any(|cell| cell.is_quoted() && is_text(&cell.text()))
                && cells().all(|cell| cell.is_quoted() || cell.class() != Class::Text)
        };
        let mut cells = self.records.iter().flat_map(|record| &record.cells);
        !cells.any(|cell| cell.is_broken()) && (0..self.width()).filter(is_enclosed).count() > 1
    }
}
